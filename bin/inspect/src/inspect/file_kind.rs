//! Detects the kind of a file by its magic number or its name.

use super::arguments::{InspectArguments, InspectKind};
use super::file_report::InspectOutput;
use super::{arena, index, keys, manifest, segment, wal};
use InspectKind::{Arena, Index, Manifest, Segment, Wal};
use clap::ValueEnum;
use pyralog_text::failure::{Failure, FailureStatus};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Shows a file. Returns the number of damaged places.
type ShowFile = fn(&Path, &InspectArguments, &mut InspectOutput) -> Result<u64, Failure>;

/// A kind of file in a data directory.
pub(super) struct FileKind {
    argument: InspectKind,
    /// The first bytes. Empty if the files have none in common.
    magic: &'static [u8],
    /// How the names end.
    name: &'static str,
    description: &'static str,
    pub(super) show: ShowFile,
}

/// The first entry of each argument is its default.
static FILE_KINDS: [FileKind; 13] = [
    kind(Segment, b"PYRASEG1", ".segment", "a segment", segment::show),
    kind(Wal, b"PYRAWAL1", ".wal", "a file of the write-ahead log", wal::show),
    kind(Index, b"PYRAOFFS", ".offsets", "an index of offsets", index::offsets),
    kind(Index, b"PYRATIME", ".times", "an index of times", index::times),
    kind(Index, b"PYRASESS", ".sessions", "a file of producers' sessions", index::sessions),
    kind(Index, b"PYRARESU", ".resume", "the index of a growing segment", index::resume),
    kind(Index, b"PYRAPPHM", ".pphm", "an index of keys", keys::show),
    kind(Arena, b"PYRAARE1", "arena", "an arena of counters", arena::arena),
    kind(Arena, b"PYRABND1", "lane", "an id bound or a saved time", arena::lane),
    kind(Arena, b"PYRABND1", "clock", "an id bound or a saved time", arena::lane),
    kind(Manifest, b"redb\x1a\x0a\xa9\x0d\x0a", ".redb", "a database", manifest::database),
    kind(Manifest, b"PYRAKEYS", "keys.manifest", "a manifest of indexes of keys", manifest::keys),
    kind(Manifest, b"", ".toml", "a node's identity", manifest::node),
];

const fn kind(
    argument: InspectKind,
    magic: &'static [u8],
    name: &'static str,
    description: &'static str,
    show: ShowFile,
) -> FileKind {
    FileKind { argument, magic, name, description, show }
}

impl FileKind {
    /// Determines the kind of a file. Fails if the file is of another kind than the one on the
    /// command line.
    pub(super) fn of(path: &Path, requested: InspectKind) -> Result<&'static FileKind, Failure> {
        let mut begin = Vec::new();
        let read = File::open(path).and_then(|file| file.take(16).read_to_end(&mut begin));
        read.map_err(|error| {
            let status = match error.kind() {
                io::ErrorKind::NotFound => FailureStatus::NotFound,
                _ => FailureStatus::Failed,
            };
            Failure::new(status, format!("cannot read {}: {error}", path.display()))
        })?;
        let has_magic = |kind: &&FileKind| !kind.magic.is_empty() && begin.starts_with(kind.magic);
        if let Some(kind) = FILE_KINDS.iter().find(has_magic) {
            if kind.argument == requested {
                return Ok(kind);
            }
            let message = format!("{} is {}", path.display(), kind.description);
            let argument = kind.argument.to_possible_value().expect("no kind is skipped");
            let help = format!("pyralog inspect {} {}", argument.get_name(), path.display());
            return Err(Failure::new(FailureStatus::Usage, message).help(help));
        }
        // The magic number may be damaged. Then the file name decides, and then the kind on the
        // command line.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let mut kinds = FILE_KINDS.iter().filter(|kind| kind.argument == requested);
        let default = kinds.clone().next().expect("each argument has a kind");
        Ok(kinds.find(|kind| name.ends_with(kind.name)).unwrap_or(default))
    }
}
