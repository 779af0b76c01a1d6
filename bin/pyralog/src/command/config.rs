//! `pyralog config check`: shows and validates the configuration.

use crate::config::{ConfigSettingRow, MachineShares, NodeSettings};
use crate::data_directory::{LostDisks, disk_request};
use crate::node_flags::NodeFlags;
use clap::Subcommand;
use pyralog_client::flags::{OutputFlag, OutputFormat};
use pyralog_partition::readers_for;
use pyralog_text::failure::Failure;
use pyralog_text::output::{self, or_dash};

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Show every key with its value and origin
    Check {
        #[command(flatten)]
        node: NodeFlags,
        #[command(flatten)]
        output: OutputFlag,
    },
}

/// Prints every key. Fails if a node could not start with this configuration.
pub fn check(flags: &NodeFlags, format: OutputFormat) -> Result<(), Failure> {
    let configuration = flags.config_layers(false).read()?;
    let rows = configuration.check_rows();
    let cells = |row: &ConfigSettingRow| {
        vec![row.key.clone(), or_dash(row.value.as_ref()), row.origin.clone()]
    };
    let table = || output::table(&["key", "value", "from"], &[], rows.iter().map(cells));
    format.print(&rows, table)?;
    let settings = NodeSettings::of(&configuration, flags.roles());
    if let (OutputFormat::Table, Some(pyramid)) = (format, &settings.pyramid) {
        let (disks, mut shares) = (1 + pyramid.disks.len(), pyramid.shares);
        shares.journals = pyramid.journals.unwrap_or(shares.journals).max(disks);
        shares.reader_threads = readers_for(shares.reader_threads, disks);
        output::print_note(&describe_threads(shares));
    }
    settings.check()?;
    if let Some(disks) = disk_request(&settings, &LostDisks::default())? {
        disks.check_paths(&settings.data_dir)?;
    }
    // Checks that depend on the role or on the host are only warnings without --role: the
    // configuration may be for a node on another host.
    let mut warnings = settings.warnings();
    warnings.extend(settings.check_reach().err().map(|error| error.to_string()));
    match settings.check_roles() {
        Err(error) if !flags.role.is_empty() => return Err(error.into()),
        outcome => warnings.extend(outcome.err().map(|error| error.to_string())),
    }
    for warning in warnings {
        output::print_note(&format!("warning: {warning}"));
    }
    Ok(())
}

fn describe_threads(shares: MachineShares) -> String {
    let MachineShares {
        runtime_threads,
        connection_threads,
        write_threads,
        reader_threads,
        journals,
        ..
    } = shares;
    format!(
        "threads: {runtime_threads} each for actors, SQL and programs; {connection_threads} for Kafka \
         connections; {write_threads} for large writes; {reader_threads} readers each for consumers, \
         scans and keys; {journals} each for commits, segments and cleanup"
    )
}
