//! Power cuts at any operation of a replica's storage: acknowledged votes and entries survive,
//! and the log has no gaps.

use super::command_history::{History, HistoryMachine};
use crate::command_batch::CommandBatch;
use crate::log_storage::GroupLogStorage;
use crate::mutation::{ActiveMutation, RaftMutation};
use crate::raft_types::LeaderId;
use crate::raft_types::{Entry, LogId, NO_VOTE, SnapshotMeta, StoredMembership, Vote};
use crate::replica::CoreLock;
use crate::state_machine::GroupStateMachine;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::vote::RaftLeaderId;
use openraft::{EntryPayload, RaftLogReader};
use pyralog_disk::{HealthLatch, RaftLogs};
use pyralog_env::sim::{SimDisk, SimEntropy};
use pyralog_env::{Disk, Entropy};
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

/// What must survive.
#[derive(Debug, Clone)]
struct Model {
    vote: Vote,
    /// The acknowledged entries by index, also those that the snapshot covers.
    entries: Vec<LogId>,
    /// The number of entries that the last snapshot covers.
    covered: usize,
}

struct Replica {
    log: GroupLogStorage,
    applied: Option<GroupStateMachine>,
}

fn log_id(term: u64, index: usize) -> LogId {
    LogId::new(LeaderId::new(term, 1), index as u64)
}

async fn open(disk: &SimDisk, mutation: Option<RaftMutation>) -> Option<Replica> {
    let health = HealthLatch::default();
    let logs = RaftLogs::start(Arc::new(disk.clone()), Path::new("/d/groups"), health).ok()?;
    let (disk, stored) = logs.open(1).await.ok()?;
    let (covered, watch_covered) = watch::channel(None);
    let guard = CoreLock::default().acquire().await?;
    let log = GroupLogStorage::new(
        disk.clone(),
        &stored,
        watch_covered,
        ActiveMutation::new(mutation),
        guard.clone(),
    );
    let make = Arc::new(|| Box::new(HistoryMachine(History::default())) as _);
    let applied = GroupStateMachine::new(disk, stored.snapshot.as_ref(), make, covered, guard);
    Some(Replica { log: log.unwrap(), applied: Some(applied.unwrap()) })
}

impl Replica {
    /// Performs one random change, and updates the model when it is acknowledged.
    async fn step(&mut self, model: &mut Model, entropy: &SimEntropy) -> io::Result<()> {
        let (term, last) = (model.vote.leader_id.term, model.entries.len());
        match entropy.next_u64() % 8 {
            0 => {
                let vote = Vote::new(term + 1, 1);
                self.log.save_vote(&vote).await?;
                model.vote = vote;
            }
            1 if last > model.covered => {
                let from = model.covered + entropy.next_u64() as usize % (last - model.covered);
                model.entries.truncate(from);
                self.log.truncate_after(model.entries.last().copied()).await?;
            }
            2 => self.install(model, last + 10 + entropy.next_u64() as usize % 10).await?,
            _ => self.append(model, 1 + entropy.next_u64() as usize % 5).await?,
        }
        Ok(())
    }

    async fn append(&mut self, model: &mut Model, count: usize) -> io::Result<()> {
        let (term, last) = (model.vote.leader_id.term, model.entries.len());
        let ids: Vec<LogId> = (last..last + count).map(|index| log_id(term, index)).collect();
        let payload = || EntryPayload::Normal(CommandBatch::new([&[7u8; 300][..]].into_iter()));
        let entries = ids.iter().map(|log_id| Entry { log_id: *log_id, payload: payload() });
        self.log.blocking_append(entries.collect::<Vec<_>>()).await?;
        model.entries.extend(ids);
        Ok(())
    }

    /// Installs a leader's snapshot like openraft: one task writes it while another one purges the
    /// entries that it covers and appends later ones.
    async fn install(&mut self, model: &mut Model, count: usize) -> io::Result<()> {
        let term = model.vote.leader_id.term;
        let last = log_id(term, count - 1);
        let meta =
            SnapshotMeta { last_log_id: Some(last), last_membership: StoredMembership::default() };
        let mut applied = self.applied.take().expect("one snapshot at a time");
        let installing = tokio::spawn(async move {
            let installed = applied.install_snapshot(&meta, vec![0; 8_000]).await;
            installed.map(|()| applied)
        });
        self.log.purge(last).await?;
        let mut next = Model { covered: count, ..model.clone() };
        next.entries.extend((next.entries.len()..count).map(|index| log_id(term, index)));
        self.append(&mut next, 2).await?;
        *model = next;
        self.applied = Some(installing.await.unwrap()?);
        Ok(())
    }

    /// Compares the stored state with the model.
    async fn check(&mut self, model: &Model) -> Result<(), String> {
        let vote = self.log.tail().read_vote().await.unwrap().unwrap_or(NO_VOTE);
        if vote < model.vote {
            return Err(format!("voted {}, and knows of {vote}", model.vote));
        }
        let (applied, _) = self.applied.as_mut().unwrap().applied_state().await.unwrap();
        let covered = applied.map_or(0, |last| last.index as usize + 1);
        let entries = self.log.tail().try_get_log_entries(0..u64::MAX).await.unwrap();
        let first = entries.first().map_or(covered, |first| first.log_id.index as usize);
        if first > covered {
            return Err(format!("entries from {first} follow on {covered}"));
        }
        for (index, expect) in model.entries.iter().enumerate().skip(covered) {
            let found = entries.iter().find(|entry| entry.log_id.index == index as u64);
            if found.map(|entry| entry.log_id) != Some(*expect) {
                return Err(format!("entry {expect} was answered, there is {found:?}"));
            }
        }
        Ok(())
    }
}

/// Performs random changes until the power is cut, and checks what is stored.
async fn history(seed: u64, mutation: Option<RaftMutation>) -> Result<(), String> {
    let (disk, entropy) = (SimDisk::new(seed), SimEntropy::new(seed));
    disk.create_dir_all(Path::new("/d")).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    let mut replica = open(&disk, mutation).await.unwrap();
    let mut model = Model { vote: NO_VOTE, entries: Vec::new(), covered: 0 };
    disk.arm_crash_at(entropy.next_u64() % 400);
    while replica.step(&mut model, &entropy).await.is_ok() && !disk.is_off() {}
    drop(replica);
    disk.crash(entropy.next_u64());
    open(&disk, mutation).await.ok_or("it does not open")?.check(&model).await
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_changes_survive_power_cuts() {
    for seed in 0..300 {
        history(seed, None).await.unwrap_or_else(|what| panic!("seed {seed}: {what}"));
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn deliberate_bugs_of_durability_are_detected() {
    for (bug, about) in [
        (RaftMutation::VoteNotDurable, "voted"),
        (RaftMutation::EntriesNotDurable, "was answered"),
        (RaftMutation::EntriesBeforeSnapshot, "follow on"),
    ] {
        let mut caught = None;
        for seed in 0..2_000 {
            caught = history(seed, Some(bug)).await.err().filter(|what| what.contains(about));
            if caught.is_some() {
                break;
            }
        }
        assert!(caught.is_some(), "{bug:?} was not detected");
    }
}
