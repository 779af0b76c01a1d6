//! The packages of `bin/package/build.py`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

const PYRAMID: &str = include_str!("../../../package/systemd/pyralog-pyramid.service");
const UNITS: [&str; 3] = [
    include_str!("../../../package/systemd/pyralog.service"),
    include_str!("../../../package/systemd/pyralog-obelisk.service"),
    PYRAMID,
];

/// Runs the commands of a unit as systemd does, but with `config check` in place of the node.
const CHECK_UNIT: &str = r#"
set -ea
ln -s "$binary" pyralog
unit=$(sed -z 's|\\\n||g; s|/usr/bin/|./|g; s|/run/pyralog-pyramid/|./|g; s|/etc/default/|./default-|g' <<< "$unit")
values() { sed -n "s/^$1=-\?//p" <<< "$unit"; }
eval "$(values Environment)"
eval "$(values ExecStartPre)"
for file in $(values EnvironmentFile); do [ ! -f "$file" ] || . "$file"; done
./pyralog config check $(values ExecStart | cut -d ' ' -f 2-)
"#;

/// Returns the output of a command that must succeed.
#[track_caller]
fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the words of all lines of a unit that set `key`.
fn values<'a>(unit: &'a str, key: &str) -> Vec<&'a str> {
    let lines = unit.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    lines.flat_map(str::split_whitespace).collect()
}

/// Returns the settings of a service whose configuration file has the text `file`.
#[track_caller]
fn checked_settings(unit: &str, file: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("pyralog.toml"), file).unwrap();
    succeed(
        Command::new("bash")
            .args(["-c", CHECK_UNIT])
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("PYRALOG_CONFIG", "pyralog.toml")
            .env("binary", env!("CARGO_BIN_EXE_pyralog"))
            .env("unit", unit)
            .current_dir(folder.path()),
    )
}

#[test]
#[ignore = "needs Python and dpkg-deb"]
fn the_debian_package_has_the_manual_and_services_whose_flags_are_valid() {
    let folder = tempfile::tempdir().unwrap();
    // Compressing the program itself would take minutes. This script runs it.
    let (program, root) = (folder.path().join("pyralog"), folder.path().join("root"));
    let script =
        format!("#!/bin/sh\n# GLIBC_2.34\nexec '{}' \"$@\"\n", env!("CARGO_BIN_EXE_pyralog"));
    fs::write(&program, script).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let build = concat!(env!("CARGO_MANIFEST_DIR"), "/../package/build.py");
    succeed(
        Command::new("python3")
            .args([build, "--binary"])
            .arg(&program)
            .arg("--out")
            .arg(folder.path()),
    );
    let files = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
    let package = files.into_iter().find(|path| path.extension().is_some_and(|it| it == "deb"));
    succeed(Command::new("dpkg-deb").arg("--raw-extract").arg(package.unwrap()).arg(&root));

    for file in ["DEBIAN/postinst", "usr/share/doc/pyralog/docs/operations.md"] {
        assert!(root.join(file).is_file(), "{file}");
    }
    for service in ["pyralog", "pyralog-obelisk", "pyralog-pyramid"] {
        let unit = fs::read_to_string(root.join(format!("lib/systemd/system/{service}.service")));
        checked_settings(&unit.unwrap(), "");
    }
}

#[test]
#[ignore = "needs bash"]
fn the_pyramid_service_uses_the_local_obelisk_unless_its_file_names_others() {
    for (file, expected) in [
        ("", "127.0.0.1:7070"),
        ("[pyramid]\nrack = 'a'", "127.0.0.1:7070"),
        ("[obelisk]\npharaoh_endpoints = ['localhost:7072']", "127.0.0.1:7070"),
        ("[pyramid]\npharaoh_endpoints = ['localhost:7072']", "localhost:7072"),
    ] {
        let settings = checked_settings(PYRAMID, file);
        let row = settings.lines().find(|row| row.starts_with("pyramid.pharaoh_endpoints "));
        assert_eq!(row.unwrap().split_whitespace().nth(1), Some(expected), "{file}");
    }
}

#[test]
fn services_wait_for_their_mounts_keep_restarting_and_do_not_delay_the_boot() {
    for unit in UNITS {
        let data = values(unit, "ExecStart").into_iter().find(|word| word.starts_with("/var/"));
        assert_eq!(values(unit, "RequiresMountsFor"), [data.unwrap(), "/etc/pyralog"]);
        assert_eq!(values(unit, "StartLimitIntervalSec"), ["0"]);
        if values(unit, "Type") == ["notify"] {
            assert_eq!(values(unit, "DefaultDependencies"), ["no"]);
            // Without these, a shutdown would not wait for a clean stop.
            assert_eq!(values(unit, "Conflicts"), ["shutdown.target"]);
            assert_eq!(values(unit, "Before"), ["shutdown.target"]);
        }
    }
}

#[test]
fn services_are_confined_but_keep_their_folders_and_scheduling_classes() {
    for unit in UNITS {
        for key in ["PrivateDevices", "ProtectKernelTunables", "RestrictNamespaces"] {
            assert_eq!(values(unit, key), ["true"], "{key}");
        }
        assert!(values(unit, "CapabilityBoundingSet").contains(&"CAP_SYS_NICE"));
        assert_eq!(values(unit, "SystemCallFilter"), ["@system-service"]);
        for key in ["ProtectSystem", "ProtectHome", "PrivateTmp", "UMask"] {
            assert!(values(unit, key).is_empty(), "{key} can break an installed service");
        }
    }
}
