//! Arguments of `pyralog inspect`.

use clap::{Args, ValueEnum};
use pyralog_model::StoreId;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct InspectArguments {
    /// Kind of the files
    pub kind: InspectKind,
    /// Files to inspect
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Maximum number of rows per file; damage is always shown [default: 100 for tables, otherwise
    /// all]
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// First offset to show; for an arena the first counter, for a manifest the first command or
    /// entry
    #[arg(long, value_name = "OFFSET")]
    pub from: Option<u64>,
    /// Show the records of each batch (segment, wal) or all versions of each key (.pphm)
    #[arg(long)]
    pub records: bool,
    /// Store id that the checksums contain; read from the data directory if the file is in one
    #[arg(long, value_name = "ID")]
    pub store: Option<StoreId>,
    /// Output format
    #[arg(short = 'o', long = "output", default_value = "table", value_name = "FORMAT")]
    pub format: InspectFormat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum InspectKind {
    /// Segment with records: FILE.segment
    Segment,
    /// Write-ahead log: FILE.wal
    Wal,
    /// Index of a segment: FILE.offsets, FILE.times, FILE.sessions or FILE.pphm
    Index,
    /// Counters and id bounds: arena or lane
    Arena,
    /// Metadata: meta.redb, directory.redb, groups.redb, keys.manifest or node.toml
    Manifest,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum InspectFormat {
    /// Human-readable.
    Table,
    /// One JSON array with an object per file.
    Json,
    /// One JSON object per line: file, rows, damage and summary.
    Ndjson,
}
