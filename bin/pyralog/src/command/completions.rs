//! `pyralog completions` and `pyralog man`: files that packages install beside the program.

use clap_complete::Shell;
use pyralog_text::failure::Failure;
use std::io::{self, Write};
use std::path::Path;

pub fn print(shell: Shell, mut program: clap::Command) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program, "pyralog", &mut script);
    Ok(io::stdout().lock().write_all(&script)?)
}

pub fn write_manual(folder: &Path, program: clap::Command) -> Result<(), Failure> {
    let written =
        std::fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(program, folder));
    written.map_err(|error| {
        let folder = folder.display();
        Failure::failed(format!("cannot write manual pages to {folder}: {error}"))
    })
}
