//! `pyralog inspect`: shows the contents of a file, even if it is damaged.
//!
//! ```text
//!  FILE ──▶ kind: magic number, name or argument ──▶ reader of `storage/`
//!                                                          │ rows, damage
//!                                 table, JSON, NDJSON ◀── FileReport
//! ```
//!
//! Files are opened read-only and without a lock, and nothing is written beside them. Damage is
//! shown at its position between the intact rows, and makes the command fail.

mod arena;
mod arguments;
mod field_value;
mod file_kind;
mod file_report;
mod frames;
mod index;
mod keys;
mod manifest;
mod segment;
mod wal;

pub use arguments::InspectArguments;
pub use field_value::FieldList;
pub use file_report::{FileReport, InspectOutput};

use file_kind::FileKind;
use pyralog_env::{Disk, ReadOnlyDisk};
use pyralog_text::failure::Failure;
use std::path::Path;

/// Shows all files. Fails if a file is damaged or cannot be read.
pub fn run(arguments: &InspectArguments) -> Result<(), Failure> {
    let kinds = arguments.files.iter().map(|path| FileKind::of(path, arguments.kind));
    let kinds: Vec<&FileKind> = kinds.collect::<Result<_, _>>()?;
    let mut output = InspectOutput::begin(arguments)?;
    let (mut damaged, mut failed) = (0, None);
    for (path, kind) in arguments.files.iter().zip(kinds) {
        match (kind.show)(path, arguments, &mut output) {
            Ok(damages) => damaged += u64::from(damages > 0),
            Err(failure) if failure.is_broken_pipe() => return Err(failure),
            Err(failure) => {
                output.write_error(path, &failure)?;
                pyralog_text::output::print_note(&format!("{}: {failure}", path.display()));
                failed.get_or_insert(failure.status);
            }
        }
    }
    output.end()?;
    match (damaged, failed) {
        (0, None) => Ok(()),
        (0, Some(status)) => Err(Failure::new(status, "some files could not be read")),
        (1, _) => Err(Failure::failed("a file is damaged")),
        (more, _) => Err(Failure::failed(format!("{more} files are damaged"))),
    }
}

/// Reads a whole file of at most `bytes_max` bytes.
fn read_file(path: &Path, bytes_max: u64) -> Result<Vec<u8>, Failure> {
    let file = ReadOnlyDisk.open(path).map_err(Failure::failed)?;
    let len = file.len().map_err(Failure::failed)?;
    if len > bytes_max {
        return Err(Failure::failed(format!(
            "the file has {len} bytes, but at most {bytes_max} are expected"
        )));
    }
    let mut bytes = vec![0; usize::try_from(len).map_err(Failure::failed)?];
    file.read_exact_at(&mut bytes, 0).map_err(Failure::failed)?;
    Ok(bytes)
}
