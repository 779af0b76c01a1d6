//! The directory in which Pyralog keeps the files of a user, such as the default cookie.

use std::path::PathBuf;

/// `$XDG_STATE_HOME/pyralog`, or else `~/.local/state/pyralog`. `None` without a home directory.
pub fn state_directory() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")));
    Some(state?.join("pyralog"))
}
