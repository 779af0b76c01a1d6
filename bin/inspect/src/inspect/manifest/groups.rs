//! `groups.redb`: the replicated state of the Obelisks and the Raft state of one of them, or the
//! Raft groups of the circles of a Pyramid.

use super::directory::{add_directory_rows, add_row};
use crate::inspect::arguments::InspectArguments;
use crate::inspect::{FieldList, FileReport, InspectOutput};
use crate::offline::{EntryState, ReplicatedEntry, StoredRaftGroup, member_names, store_of};
use pyralog_consensus::inspection::RaftGroupView;
use pyralog_directory::{AllocationLedger, ClusterState};
use pyralog_meta::RaftStore;
use pyralog_text::failure::Failure;
use std::path::Path;

/// Shows the replicated state, and the log entries after its snapshot.
pub(super) fn show(
    path: &Path,
    raft_store: &RaftStore,
    arguments: &InspectArguments,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let store = arguments.store.or_else(|| store_of(path));
    let Some(replicated) = StoredRaftGroup::load(raft_store, store).map_err(Failure::failed)?
    else {
        return show_circles(path, raft_store, output);
    };
    let mut report = output.begin_file(path, DESCRIPTION, header(&replicated))?;
    for damage in &replicated.group.damage {
        report.damage(damage)?;
    }
    let ClusterState { directory, ledger } = &replicated.state;
    add_directory_rows(directory, &mut report)?;
    add_counter_ends(&replicated.state, &mut report)?;
    add_leases(ledger, &mut report)?;
    let from = arguments.from.unwrap_or_default();
    for entry in replicated.entries.iter().filter(|entry| entry.index >= from) {
        add_entry(entry, &mut report)?;
    }
    report.end(
        FieldList::default()
            .with("nodes", directory.nodes().count())
            .with("logs", directory.logs().count())
            .with("counters", directory.counter_count())
            .with("lanes", directory.lanes().count())
            .with("leases", ledger.leases().count())
            .with("entries", replicated.group.entries.len()),
    )
}

/// Shows one row for each Raft group of a Pyramid.
fn show_circles(
    path: &Path,
    raft_store: &RaftStore,
    output: &mut InspectOutput,
) -> Result<u64, Failure> {
    let groups = raft_store.groups().map_err(Failure::failed)?;
    if groups.is_empty() {
        return output
            .begin_file(path, DESCRIPTION, FieldList::default())?
            .end(FieldList::default());
    }
    let mut report = output.begin_file(path, "the Raft groups of circles", FieldList::default())?;
    for &number in &groups {
        let group = RaftGroupView::read(&raft_store.load(number).map_err(Failure::failed)?);
        for damage in &group.damage {
            report.damage(damage)?;
        }
        let row = FieldList::default()
            .with("group", number)
            .with("members", group.members.len())
            .with("term", group.vote.as_ref().map(|vote| vote.term))
            .with("committed_index", group.committed_index)
            .with("snapshot_index", group.snapshot_index)
            .with("entries", group.entries.len());
        report.row("group", row)?;
    }
    report.end(FieldList::default().with("groups", groups.len()))
}

const DESCRIPTION: &str = "the replicated state of the Obelisks";

fn header(replicated: &StoredRaftGroup) -> FieldList {
    let StoredRaftGroup { group, snapshot_bytes, agreed_index, state, .. } = replicated;
    let vote = group.vote.as_ref();
    let voted_for = vote.and_then(|vote| Some(vote.member.as_ref()?.name.clone()));
    let cluster = state.directory.cluster().map(|cluster| cluster.to_string());
    FieldList::default()
        .with("cluster", cluster)
        .with("members", member_names(&group.members))
        .with("term", vote.map(|vote| vote.term))
        .with("voted_for", voted_for)
        .with("elected", vote.map(|vote| vote.is_elected))
        .with("committed_index", group.committed_index)
        .with("agreed_index", *agreed_index)
        .with("snapshot_index", group.snapshot_index)
        .with("snapshot_bytes", *snapshot_bytes)
        .with("directory_index", state.directory.last_index())
}

/// Shows up to which value each counter was allocated to Obelisks.
fn add_counter_ends(state: &ClusterState, report: &mut FileReport<'_>) -> Result<(), Failure> {
    for (number, end) in state.ledger.ends() {
        let counter = state.directory.counter_by_number(number);
        let name = counter.as_ref().map_or("", |counter| counter.name.as_str());
        let detail = format!("allocated up to {end}");
        add_row(report, "values", number.0, name, detail, "ok")?;
    }
    Ok(())
}

/// Holder ids are secret, since they allow renewing the lease.
fn add_leases(ledger: &AllocationLedger, report: &mut FileReport<'_>) -> Result<(), Failure> {
    let now_ms = ledger.lease_clock_ms();
    for lease in ledger.leases() {
        let detail = match lease.until_ms.saturating_sub(now_ms) {
            0 => "ended".to_owned(),
            left_ms => format!("expires in {left_ms} ms"),
        };
        add_row(report, "lease", lease.fence.0, lease.name.as_str(), detail, "ok")?;
    }
    Ok(())
}

fn add_entry(entry: &ReplicatedEntry, report: &mut FileReport<'_>) -> Result<(), Failure> {
    let state = match &entry.state {
        EntryState::InSnapshot => "in the snapshot".to_owned(),
        EntryState::Applied => "ok".to_owned(),
        EntryState::Rejected(reason) => format!("refused: {reason}"),
        EntryState::Uncommitted => "not known to be committed".to_owned(),
        EntryState::AfterDamage => "after damage".to_owned(),
    };
    add_row(report, "proposal", entry.index, "", entry.description.clone(), &state)
}
