//! File systems that can lose their power or fill up.
//!
//! They require root, loop devices and the tools of ext4, so the tests are ignored unless `.ci/test`
//! runs them.

use crate::node::ServerProcess;
use crate::wait;
use anyhow::{Context, Result, bail, ensure};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// How long the kernel may take to detach a loop device.
const DETACH_TIMEOUT: Duration = Duration::from_secs(10);

/// `_IOR('X', 125, u32)`: stops an ext4 as a power cut would.
const EXT4_IOC_SHUTDOWN: u32 = 0x8004_587d;
/// The journal is not flushed first.
const NO_LOG_FLUSH: u32 = 2;

/// The file system of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    /// Overwrites blocks in place.
    Ext4,
    /// Overwrites blocks in place, except those that a copied file shares with the original.
    Xfs,
    /// The file system of a container without a volume. It is on top of an ext4.
    Overlay,
}

impl FileSystem {
    /// Checks that the kernel and the tools support it.
    ///
    /// # Panics
    /// With the reason, if they do not.
    pub fn require(self) {
        let (name, tool) = match self {
            FileSystem::Ext4 => ("ext4", "mkfs.ext4"),
            FileSystem::Xfs => ("xfs", "mkfs.xfs"),
            FileSystem::Overlay => ("overlay", "mkfs.ext4"),
        };
        let known = fs::read_to_string("/proc/filesystems").unwrap_or_default();
        let is_known = known.split_whitespace().any(|word| word == name);
        assert!(is_known && is_installed(tool), "this test needs {name} in the kernel, and {tool}");
    }

    fn format(self, image: &Path) -> Result<()> {
        let (tool, arguments): (_, &[&str]) = match self {
            FileSystem::Ext4 | FileSystem::Overlay => ("mkfs.ext4", &["-q", "-F", "-m", "0"]),
            FileSystem::Xfs => ("mkfs.xfs", &["-q", "-f", "-m", "reflink=1"]),
        };
        run(Command::new(tool).args(arguments).arg(image))
    }
}

/// A file system in a file. Dropping it unmounts the file system.
#[derive(Debug)]
pub struct Volume {
    file_system: FileSystem,
    image: PathBuf,
    mount: PathBuf,
    path: PathBuf,
    mounted: bool,
}

impl Volume {
    /// Creates and mounts an ext4 with this size.
    pub fn create(folder: &Path, bytes: u64) -> Result<Volume> {
        Volume::with(FileSystem::Ext4, folder, bytes)
    }

    /// Creates and mounts a file system with this size.
    pub fn with(file_system: FileSystem, folder: &Path, bytes: u64) -> Result<Volume> {
        let (image, mount) = (folder.join("volume.img"), folder.join("volume"));
        File::create(&image)?.set_len(bytes)?;
        fs::create_dir_all(&mount)?;
        file_system.format(&image)?;
        let path = match file_system {
            FileSystem::Overlay => mount.join("merged"),
            _ => mount.clone(),
        };
        let mut volume = Volume { file_system, image, mount, path, mounted: false };
        volume.mount()?;
        Ok(volume)
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Mounts the file system again, as after a power cut.
    pub fn mount(&mut self) -> Result<()> {
        run(Command::new("mount").args(["-o", "loop"]).arg(&self.image).arg(&self.mount))?;
        self.mounted = true;
        if self.file_system == FileSystem::Overlay {
            for name in ["lower", "upper", "work", "merged"] {
                fs::create_dir_all(self.mount.join(name))?;
            }
            let below = self.mount.display();
            let options =
                format!("lowerdir={below}/lower,upperdir={below}/upper,workdir={below}/work");
            run(Command::new("mount")
                .args(["-t", "overlay", "overlay", "-o", &options])
                .arg(&self.path))?;
        }
        Ok(())
    }

    /// Unmounts the file system.
    pub fn unmount(&mut self) -> Result<()> {
        if self.file_system == FileSystem::Overlay {
            run(Command::new("umount").arg(&self.path))?;
        }
        run(Command::new("umount").arg(&self.mount))?;
        self.mounted = false;
        // A node that another test has started with `ip netns exec` has a copy of this mount.
        // Removing the mount point ends all copies.
        fs::remove_dir(&self.mount)?;
        fs::create_dir(&self.mount)?;
        // The kernel detaches the loop device in the background. A mount that finds it still
        // attached uses it, and then gets I/O errors.
        let is_detached = || {
            let attached = Command::new("losetup").arg("-j").arg(&self.image).output();
            attached.is_ok_and(|output| output.status.success() && output.stdout.is_empty())
        };
        ensure!(wait::holds(DETACH_TIMEOUT, is_detached), "the loop device is still attached");
        Ok(())
    }

    /// Allocates a file that leaves only this many bytes free.
    pub fn leave_free(&self, bytes: u64) -> Result<()> {
        // XFS cannot create the file of `fill` once the disk is nearly full.
        File::create(self.path.join("ballast"))?;
        let free = statvfs(&self.path)?;
        let taken = (free.f_bavail * free.f_frsize).saturating_sub(bytes);
        let file = File::create(self.path.join("taken"))?;
        fallocate(&file, FallocateFlags::empty(), 0, taken)?;
        Ok(file.sync_all()?)
    }

    /// Writes a file until no block is free. Must follow [`Volume::leave_free`].
    pub fn fill(&self) -> Result<()> {
        let mut ballast = File::options().append(true).open(self.path.join("ballast"))?;
        for piece in [1 << 20, 4096, 512] {
            while ballast.write_all(&vec![7; piece]).and_then(|()| ballast.sync_data()).is_ok() {}
        }
        Ok(())
    }

    /// Removes the files of [`Volume::leave_free`] and [`Volume::fill`].
    pub fn free_up(&self) -> Result<()> {
        for name in ["taken", "ballast"] {
            let path = self.path.join(name);
            if path.exists() {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Simulates a power cut for the file system and the node on it. Everything that is not synced
    /// is lost.
    ///
    /// The node is paused first. If a sync is in progress, the kernel reports success although
    /// nothing was written. On a real machine without power, no client would see that response.
    pub fn cut_power(&self, node: &ServerProcess) -> Result<()> {
        node.halt()?;
        let script = "import fcntl, os, struct, sys\n\
            fd = os.open(sys.argv[1], os.O_RDONLY)\n\
            fcntl.ioctl(fd, int(sys.argv[2]), struct.pack('I', int(sys.argv[3])))\n";
        run(Command::new("python3")
            .args(["-c", script])
            .arg(&self.mount)
            .args([EXT4_IOC_SHUTDOWN.to_string(), NO_LOG_FLUSH.to_string()]))
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        if self.mounted {
            // A lazy unmount works even if a process of a failed test still uses the file system.
            if self.path != self.mount {
                let _ = Command::new("umount").arg("-l").arg(&self.path).status();
            }
            let _ = Command::new("umount").arg("-l").arg(&self.mount).status();
        }
    }
}

/// The missing tool or permission for volumes, or `None`.
pub fn missing() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("needs root".into());
    }
    let tools = ["mkfs.ext4", "mount", "umount", "losetup", "python3"];
    let absent = tools.into_iter().find(|tool| !is_installed(tool));
    if let Some(tool) = absent {
        return Some(format!("needs {tool} (e2fsprogs, mount, python3)"));
    }
    let free = Command::new("losetup").arg("-f").output();
    match free {
        Ok(output) if output.status.success() => None,
        _ => Some("needs a free loop device".into()),
    }
}

/// Checks that volumes can be created.
///
/// # Panics
/// With the reason, if they cannot.
pub fn require_volumes() {
    if let Some(why) = missing() {
        panic!("this test {why}");
    }
}

fn is_installed(tool: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/sbin".into(), "/usr/sbin".into()]);
    folders.into_iter().any(|folder| folder.join(tool).is_file())
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}
