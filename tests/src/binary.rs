//! Runs the `pyralog` binary.

use crate::launcher::{self, ChildProcess};
use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::FileExt;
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
    let mut command =
        Command::new(if launcher::is_simulated() { "pyralog".into() } else { path() });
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
    RunningCommand::start(command(arguments), b"").finish()
}

/// A command whose output goes to files. Dropping it kills its process.
#[derive(Debug)]
pub struct RunningCommand {
    /// Its process.
    pub process: ChildProcess,
    outputs: [File; 2],
}

impl RunningCommand {
    /// `input` is all of its standard input.
    pub fn start(command: Command, input: &[u8]) -> RunningCommand {
        let file = || tempfile::tempfile().expect("a temporary file");
        let (stdin, outputs) = (file(), [file(), file()]);
        stdin.write_all_at(input, 0).expect("the file is writable");
        let [stdout, stderr] =
            outputs.each_ref().map(|file| file.try_clone().expect("a descriptor"));
        let process = ChildProcess::spawn(command, [stdin, stdout, stderr]);
        RunningCommand { process: process.expect("the binary can be run"), outputs }
    }

    /// Its standard output so far.
    pub fn stdout(&self) -> String {
        String::from_utf8_lossy(&content(&self.outputs[0])).into_owned()
    }

    /// Waits for its end.
    pub fn finish(mut self) -> FinishedCommand {
        let status = self.process.wait().expect("the process is a child");
        let [stdout, stderr] = self.outputs.each_ref().map(content);
        Output { status, stdout, stderr }.into()
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        let _ = self.process.kill();
    }
}

fn content(file: &File) -> Vec<u8> {
    let mut bytes = vec![0; file.metadata().expect("the file is open").len() as usize];
    file.read_exact_at(&mut bytes, 0).expect("the file is readable");
    bytes
}
