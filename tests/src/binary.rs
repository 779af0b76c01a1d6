//! Runs the `pyralog` binary.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Command, Output};

/// The path of the binary: `PYRALOG_BIN`, or the one that was built with the running test.
///
/// # Panics
/// The binary does not exist.
pub fn path() -> PathBuf {
    if let Some(path) = std::env::var_os("PYRALOG_BIN") {
        return PathBuf::from(path);
    }
    let this = std::env::current_exe().expect("a process knows its executable");
    // target/debug/build/PACKAGE/HASH/out/main-… or target/debug/pyralog-tools
    let is_test = this.parent().is_some_and(|folder| folder.ends_with("out"));
    let profile = this.ancestors().nth(if is_test { 5 } else { 1 });
    let found = profile.map(|folder| folder.join("pyralog")).filter(|path| path.is_file());
    found.unwrap_or_else(|| {
        panic!(
            "no `pyralog` was built with {}: run `cargo build` first, or set PYRALOG_BIN",
            this.display()
        )
    })
}

/// The result of a finished command.
#[derive(Debug, Clone)]
pub struct FinishedCommand {
    /// The exit code, or -1 after a signal.
    pub code: i32,
    /// Standard output as text.
    pub stdout: String,
    /// Standard error as text.
    pub stderr: String,
}

impl From<Output> for FinishedCommand {
    fn from(output: Output) -> FinishedCommand {
        FinishedCommand {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// A command of the binary, without `PYRALOG_…` variables of this environment. A planted bug stays.
pub fn command<S: AsRef<OsStr>>(arguments: impl IntoIterator<Item = S>) -> Command {
    let mut command = Command::new(path());
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("PYRALOG_") && name != "PYRALOG_BUG" {
            command.env_remove(name);
        }
    }
    command.args(arguments);
    command
}

/// Wraps the command in `launcher`, if there is one.
pub fn launched(launcher: &[String], command: Command) -> Command {
    let Some((program, arguments)) = launcher.split_first() else { return command };
    let mut launched = Command::new(program);
    launched.args(arguments).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => launched.env(name, value),
            None => launched.env_remove(name),
        };
    }
    launched
}

/// Runs the binary until it exits.
pub fn run<S: AsRef<OsStr>>(arguments: impl IntoIterator<Item = S>) -> FinishedCommand {
    command(arguments).output().expect("the binary can be run").into()
}
