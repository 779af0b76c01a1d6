//! Reads the main file of a program and the files that it requires.

use pyralog_batuta::{ProgramSource, SOURCE_BYTES_MAX, required_files};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::text_file;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The main file first. Names are paths from its folder.
pub fn load(main: &Path) -> Result<Vec<ProgramSource>, Failure> {
    load_below(main.parent().unwrap_or(Path::new("")), main)
}

/// Like [`load`], but names are paths from `root`.
pub fn load_below(root: &Path, main: &Path) -> Result<Vec<ProgramSource>, Failure> {
    let text = read(main).map_err(|error| unreadable(main, &error))?;
    let name = main.strip_prefix(root).unwrap_or(main).to_string_lossy().into_owned();
    with_required(root, ProgramSource { name, text })
}

/// Adds the required files. The compiler reports a missing one at its `require`.
pub fn with_required(root: &Path, main: ProgramSource) -> Result<Vec<ProgramSource>, Failure> {
    let mut wanted = required_files(&main.text);
    let mut bytes = main.text.len();
    let mut sources = vec![main];
    while let Some(name) = wanted.pop().filter(|_| bytes <= SOURCE_BYTES_MAX) {
        if sources.iter().any(|source| source.name == name) {
            continue;
        }
        let path = root.join(&name);
        match read(&path) {
            Ok(text) => {
                bytes += text.len();
                wanted.extend(required_files(&text));
                sources.push(ProgramSource { name, text });
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(unreadable(&path, &error)),
        }
    }
    Ok(sources)
}

fn read(path: &Path) -> io::Result<String> {
    // UTF-16 needs two bytes for each byte of ASCII.
    let bytes_max = 2 * SOURCE_BYTES_MAX + 2;
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        return Err(io::Error::other("a program may have 1 MiB of source"));
    }
    text_file::decode_text(bytes)
}

pub fn unreadable(path: &Path, error: &io::Error) -> Failure {
    let status = match error.kind() {
        io::ErrorKind::NotFound => FailureStatus::NotFound,
        _ => FailureStatus::Failed,
    };
    Failure::new(status, format!("cannot read {}: {error}", path.display()))
}
