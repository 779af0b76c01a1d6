//! Reads a `directory.redb`: its snapshot, its commands, and the resulting directory.

use pyralog_directory::{
    BackupCommand, Directory, DirectoryCommand, MirrorCommand, PartitionAssignment, PropertyChange,
};
use pyralog_env::ReadOnlyDisk;
use pyralog_meta::{CommandLog, MetaError};
use pyralog_model::LogicalTime;
use pyralog_text::output;
use std::path::Path;

/// The contents of a command database.
#[derive(Debug)]
pub struct DirectoryHistory {
    /// Last index and size of the snapshot.
    pub snapshot: Option<(u64, usize)>,
    pub snapshot_damage: Option<String>,
    /// Commands after the snapshot.
    pub steps: Vec<DirectoryCommandEntry>,
    /// The directory after the last command that could be applied.
    pub directory: Directory,
}

#[derive(Debug)]
pub struct DirectoryCommandEntry {
    pub index: u64,
    /// The command, or why it cannot be decoded.
    pub command: Result<DirectoryCommand, String>,
    /// Why the directory rejected the command. This is not an error.
    pub refused: Option<String>,
}

/// Reads a database and applies its commands.
///
/// # Errors
/// Fails if the database cannot be opened or a command is missing.
pub fn replay_directory(path: &Path) -> Result<DirectoryHistory, MetaError> {
    let (snapshot, commands) = CommandLog::open_read_only(&ReadOnlyDisk, path)?.load()?;
    let (mut directory, mut damage) = (Directory::default(), None);
    if let Some((index, bytes)) = &snapshot {
        match Directory::restore(bytes) {
            Ok(restored) if restored.last_index() == *index => directory = restored,
            Ok(restored) => {
                let found = restored.last_index();
                damage = Some(format!("the snapshot of index {index} contains index {found}"));
            }
            Err(error) => damage = Some(format!("the snapshot cannot be read: {error}")),
        }
    }
    let mut broken = damage.is_some();
    let mut steps = Vec::with_capacity(commands.len());
    for (index, bytes) in commands {
        let command = DirectoryCommand::decode(&bytes).map_err(|error| error.to_string());
        broken |= command.is_err();
        let applied = match &command {
            Ok(command) if !broken => directory.apply(index, command).map(drop),
            _ => Ok(()),
        };
        steps.push(DirectoryCommandEntry {
            index,
            command,
            refused: applied.err().map(|error| error.to_string()),
        });
    }
    let snapshot = snapshot.map(|(index, bytes)| (index, bytes.len()));
    Ok(DirectoryHistory { snapshot, snapshot_damage: damage, steps, directory })
}

/// Describes a command in one line, without secrets.
pub fn describe_command(command: &DirectoryCommand) -> String {
    match command {
        DirectoryCommand::FoundCluster { cluster } => format!("create cluster {cluster}"),
        DirectoryCommand::RegisterNode { name, store, .. } => {
            format!("register node {name}, store {store}")
        }
        DirectoryCommand::CreateLog { name, partitions, .. } => {
            format!("create log {name} with {}", count(*partitions))
        }
        DirectoryCommand::DeleteLog { number } => format!("delete log {}", number.0),
        DirectoryCommand::AlterLog { number, .. } => {
            format!("alter the settings of log {}", number.0)
        }
        DirectoryCommand::StartNode { name, store, .. } => {
            format!("start node {name}, store {store}")
        }
        DirectoryCommand::LeaseLane { node, incarnation, now, term_ms, .. } => format!(
            "lease a lane to node {} in start {} at {} for {term_ms} ms",
            node.0,
            incarnation.0,
            format_logical_time(*now)
        ),
        DirectoryCommand::ReleaseLane { node, lane, .. } => {
            format!("release lane {} of node {}", lane.number(), node.0)
        }
        DirectoryCommand::CreateCounter { name, mode } => format!("create counter {name}, {mode}"),
        DirectoryCommand::CreateTypedLog { name, partitions, schema, .. } => {
            format!("create log {name} with {}: {schema}", count(*partitions))
        }
        DirectoryCommand::AlterSchema { number, schema } => {
            format!("alter the schema of log {}: {schema}", number.0)
        }
        DirectoryCommand::AddPartitions { number, partitions } => {
            format!("set log {} to {}", number.0, count(*partitions))
        }
        DirectoryCommand::ForgetNode { number } => format!("forget node {}", number.0),
        DirectoryCommand::CreateLocalLog { node, name, partitions, schema, .. } => {
            let schema = schema.as_ref().map(|schema| format!(": {schema}")).unwrap_or_default();
            format!("create log {name} with {} on node {}{schema}", count(*partitions), node.0)
        }
        DirectoryCommand::AddLocalPartitions { node, number, partitions } => {
            format!(
                "set log {} to {}, new partitions on node {}",
                number.0,
                count(*partitions),
                node.0
            )
        }
        DirectoryCommand::CreatePlacedLog { assignment, name, partitions, schema, .. } => {
            let schema = schema.as_ref().map(|schema| format!(": {schema}")).unwrap_or_default();
            let nodes = describe_nodes(assignment);
            format!("create log {name} with {} on {nodes}{schema}", count(*partitions))
        }
        DirectoryCommand::AddPlacedPartitions { assignment, number, partitions } => {
            let nodes = describe_nodes(assignment);
            format!("set log {} to {}, new partitions on {nodes}", number.0, count(*partitions))
        }
        DirectoryCommand::ChangeReplicas { number, partitions, .. } => {
            let count = count(partitions.len() as u32);
            format!("give {count} of log {} other nodes", number.0)
        }
        DirectoryCommand::ContinueMoves { number, partitions, are_copied } => {
            let count = count(partitions.len() as u32);
            let what = if *are_copied { "completely copied to" } else { "taken over by" };
            format!("{count} of log {} {what} the new nodes", number.0)
        }
        DirectoryCommand::RecoverPartitions { number, partitions, node, .. } => {
            let count = count(partitions.len() as u32);
            format!("recover {count} of log {} from the copy on node {}", number.0, node.0)
        }
        DirectoryCommand::RaiseLevel { level } => format!("raise the feature level to {level}"),
        DirectoryCommand::CancelMoves { number, partitions } => {
            format!("cancel the moves of {} of log {}", count(partitions.len() as u32), number.0)
        }
        DirectoryCommand::RevertMoves { number, partitions } => {
            let count = count(partitions.len() as u32);
            format!("{count} of log {} kept by the earlier nodes", number.0)
        }
        DirectoryCommand::SetProperties { changes } => {
            changes.iter().map(describe_property).collect::<Vec<_>>().join("; ")
        }
        DirectoryCommand::ExchangeReplicas { number, exchanges, .. } => {
            format!("the planner changes {} of log {}", count(exchanges.len() as u32), number.0)
        }
        DirectoryCommand::Backup(command) => describe_backup(command),
        DirectoryCommand::Mirror(MirrorCommand::Create(name, _)) => format!("create mirror {name}"),
        DirectoryCommand::Mirror(MirrorCommand::SetState(name, state)) => {
            format!("set mirror {name} to {state:?}")
        }
        DirectoryCommand::Mirror(MirrorCommand::AcceptOtherSchemas(name)) => {
            format!("let mirror {name} accept other schemas")
        }
        DirectoryCommand::Mirror(MirrorCommand::ChangeLogs(name, changes)) => {
            format!("change {} of the logs of mirror {name}", changes.len())
        }
        DirectoryCommand::Access(changes) => {
            changes.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
        }
    }
}

fn describe_backup(command: &BackupCommand) -> String {
    match command {
        BackupCommand::SetBucket { after, .. } => format!("use the bucket {:032x}", after.0),
        BackupCommand::BeginClusterRestore { source, .. } => format!("restore cluster {source}"),
        BackupCommand::RestoreLog { entry, source, .. } => {
            format!("restore log {} of cluster {} as {}", source.log.0, source.cluster, entry.name)
        }
        BackupCommand::RestoreCounters { .. } => "restore counters".to_owned(),
        BackupCommand::RestoreOrigin { number, .. } => {
            format!("restore the origin of log {}", number.0)
        }
        BackupCommand::RecoveriesMissed { coordinators, .. } => {
            format!("coordinators {coordinators:?} have missed a recovery")
        }
        BackupCommand::RecoveriesApplied { coordinator, .. } => {
            format!("coordinator {coordinator} has applied a recovery")
        }
        BackupCommand::AddLostCommits { .. } => "store the ends of recovered partitions".to_owned(),
        BackupCommand::RaiseCounters { .. } => "skip values of counters after a restore".to_owned(),
        BackupCommand::EndListing => "the restore has added all logs and counters".to_owned(),
        BackupCommand::PartitionsFilled { number, .. }
        | BackupCommand::ReplicasFilled { number, .. } => {
            format!("partitions of log {} are restored", number.0)
        }
        BackupCommand::MoveRestores { from, .. } => {
            format!("other nodes take over the restores of node {}", from.0)
        }
        BackupCommand::AddKnownManifests { manifests, .. } => {
            format!("the bucket has {} further manifests", manifests.len())
        }
    }
}

fn describe_property(change: &PropertyChange) -> String {
    match change {
        PropertyChange::RepairAfter(Some(time)) => format!("set repair_after to {time:?}"),
        PropertyChange::RepairAfter(None) => "turn repair off".to_owned(),
        PropertyChange::AutoBalance(is_on) => format!("set auto_balance to {is_on}"),
        PropertyChange::CopyRate(rate) => format!("set copy_rate to {rate} bytes"),
        PropertyChange::Drained(node, true) => format!("drain node {}", node.0),
        PropertyChange::Drained(node, false) => format!("cancel the drain of node {}", node.0),
        PropertyChange::Witness(pair, witness) => {
            let witness = witness.map_or("no node".to_owned(), |node| format!("node {}", node.0));
            let [one, other] = pair.nodes();
            format!("{witness} is the witness of nodes {} and {}", one.0, other.0)
        }
        PropertyChange::Reassigned(id) => {
            format!("exclude partition {} of log {} from balancing", id.partition.0, id.log.0)
        }
        PropertyChange::CounterFloor(counter, floor) => {
            format!("raise counter {} to {floor}", counter.0)
        }
    }
}

fn describe_nodes(assignment: &PartitionAssignment) -> String {
    let mut nodes: Vec<u32> = match assignment {
        PartitionAssignment::Spread(nodes) => nodes.iter().map(|node| node.0).collect(),
        PartitionAssignment::Explicit(partitions) | PartitionAssignment::Repeated(partitions) => {
            partitions.iter().flatten().map(|node| node.0).collect()
        }
    };
    nodes.sort_unstable();
    nodes.dedup();
    let nodes: Vec<String> = nodes.iter().map(u32::to_string).collect();
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, nodes.join(", "))
}

fn count(partitions: u32) -> String {
    output::format_count(partitions.into(), "partition")
}

pub fn format_logical_time(clock: LogicalTime) -> String {
    let unix_ms = i64::try_from(clock.unix_ms()).ok();
    let time = unix_ms.and_then(|unix_ms| jiff::Timestamp::from_millisecond(unix_ms).ok());
    time.map_or_else(|| clock.0.to_string(), |time| format!("{time:.3}"))
}
