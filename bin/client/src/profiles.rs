//! The logins that `pyralog login` has stored: `~/.config/pyralog/profiles.toml`. Only its owner can read it.

use crate::client::ServerAddress;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::text_file::read_text;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Profiles {
    /// The profile of the last login.
    pub current: Option<String>,
    pub profiles: BTreeMap<String, Profile>,
}

#[derive(Serialize, Deserialize)]
pub struct Profile {
    /// The token goes to no other server.
    pub servers: Vec<String>,
    pub token: String,
    /// The authorities in PEM. `None` stands for those of the system.
    pub ca: Option<String>,
}

/// True if a command without `--server` goes to the servers of a login.
pub fn has_current() -> bool {
    Profiles::load().is_ok_and(|profiles| profiles.current.is_some())
}

fn path() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let config = absolute("XDG_CONFIG_HOME").or_else(|| Some(absolute("HOME")?.join(".config")))?;
    Some(config.join("pyralog/profiles.toml"))
}

impl Profiles {
    pub fn load() -> Result<Profiles, Failure> {
        // A service may run with the home directory of another user, which it cannot enter.
        let Some(path) = path().filter(|path| path.exists()) else {
            return Ok(Profiles::default());
        };
        let text = read_text(&path).map_err(|error| error.to_string());
        // The full error of the parser quotes a line, which may have a token.
        let profiles =
            text.and_then(|text| toml::from_str(&text).map_err(|error| error.message().to_owned()));
        profiles.map_err(|cause| {
            Failure::failed(format!("cannot read {}: {cause}", path.display()))
                .help("correct the file, or delete it and log in again")
        })
    }

    /// Replaces the file as a whole.
    pub fn store(&self) -> Result<(), Failure> {
        let path = path().ok_or_else(|| {
            Failure::failed("there is no home directory for the login")
                .help("set HOME or XDG_CONFIG_HOME, or use PYRALOG_TOKEN")
        })?;
        let text = toml::to_string_pretty(self).map_err(Failure::failed)?;
        let draft = path.with_extension(format!("draft-{}", std::process::id()));
        let write = || -> io::Result<()> {
            DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(&path))?;
            let mut file = OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&draft)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&draft, &path)
        };
        write()
            .map_err(|error| Failure::failed(format!("cannot write {}: {error}", path.display())))
    }

    /// The profile with this name, or else one that has all of `servers`. The current one comes first.
    pub fn select(
        &self,
        name: Option<&str>,
        servers: Option<&[ServerAddress]>,
    ) -> Result<Option<&Profile>, Failure> {
        let fits = |profile: &&Profile| {
            servers.unwrap_or_default().iter().all(|it| profile.servers.contains(&it.to_string()))
        };
        let Some(name) = name else {
            let current = self.current.as_ref().and_then(|name| self.profiles.get(name));
            let others = self.profiles.values().filter(|_| servers.is_some());
            return Ok(current.into_iter().chain(others).find(fits));
        };
        let profile = self.profiles.get(name).ok_or_else(|| {
            Failure::new(FailureStatus::Usage, format!("there is no profile '{name}'"))
                .help(format!("`pyralog login URL --profile {name}` creates it"))
        })?;
        if fits(&profile) {
            return Ok(Some(profile));
        }
        let message =
            format!("the login of profile '{name}' goes only to {}", profile.servers.join(","));
        Err(Failure::new(FailureStatus::Usage, message)
            .help("omit --server, or log in with all servers, comma-separated"))
    }
}
