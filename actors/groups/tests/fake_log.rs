//! A log of groups in memory. Its appends wait, fail, or have an unknown outcome, and several nodes can
//! lead it in turn.

use crate::members::*;
use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_behaviour::{Supervisor, SupervisorMessage, SupervisorSpec};
use pyralog_env::sim::SimEntropy;
use pyralog_env::{RealClock, WallMillis};
use pyralog_groups::*;
use pyralog_model::{ApiError, ErrorCode, LogNumber};
use pyralog_shen::FencedAppendError;
use ractor::{ActorRef, call_t};
use std::sync::{Arc, Mutex};
use tokio::sync::{Semaphore, watch};

/// The outcome of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendFate {
    Stored,
    Refused,
    /// The records are stored, and the outcome is reported as unknown.
    StoredUnknown,
    /// The records are not stored, and the outcome is reported as unknown.
    LostUnknown,
}

/// The node that leads the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leader {
    Node(u32),
    /// The node that asks is about to lead it.
    Opening,
    /// Another one is being chosen.
    Nobody,
}

/// The copies of the partition. They always have the same records.
#[derive(Debug)]
pub struct FakeLog {
    records: Mutex<Vec<EncodedGroupRecord>>,
    pub appends: Mutex<Vec<usize>>,
    pub fate: Mutex<AppendFate>,
    /// Whether the other replicas confirm the leader.
    pub confirmation: Mutex<Result<(), ApiError>>,
    /// An append waits for a permit.
    append_permits: Semaphore,
    /// The leader, and the number of changes so far.
    leader: watch::Sender<(Leader, u64)>,
}

impl FakeLog {
    pub fn new() -> Arc<FakeLog> {
        Arc::new(FakeLog {
            records: Mutex::default(),
            appends: Mutex::default(),
            fate: Mutex::new(AppendFate::Stored),
            confirmation: Mutex::new(Ok(())),
            append_permits: Semaphore::new(0),
            leader: watch::Sender::new((Leader::Node(0), 0)),
        })
    }

    pub fn set_leader(&self, leader: Leader) {
        self.leader.send_modify(|(present, changes)| (*present, *changes) = (leader, *changes + 1));
    }

    pub fn allow_appends(&self, count: usize) {
        self.append_permits.add_permits(count);
    }
}

/// The log under one leadership.
#[derive(Debug)]
struct LedLog {
    log: Arc<FakeLog>,
    leadership: (Leader, u64),
}

fn moved() -> ApiError {
    ApiError::new(ErrorCode::Elsewhere, "another node leads the partition")
}

impl GroupLog for LedLog {
    fn is_led(&self) -> bool {
        *self.log.leader.borrow() == self.leadership
    }

    fn wait_until_lost(&self) -> BoxFuture<'_, ()> {
        async {
            let _ = self.log.leader.subscribe().wait_for(|now| *now != self.leadership).await;
        }
        .boxed()
    }

    fn bounds(&self) -> Result<(u64, u64), ApiError> {
        Ok((0, self.log.records.lock().unwrap().len() as u64))
    }

    fn append(
        &self,
        records: Vec<EncodedGroupRecord>,
        _: WallMillis,
    ) -> BoxFuture<'_, Result<u64, FencedAppendError>> {
        async move {
            if !self.is_led() {
                return Err(FencedAppendError::Refused(moved()));
            }
            self.log.appends.lock().unwrap().push(records.len());
            tokio::select! {
                // An append of an earlier leader must not take the permit of the next one.
                biased;
                () = self.wait_until_lost() => return Err(FencedAppendError::Unknown(moved())),
                permit = self.log.append_permits.acquire() => permit.unwrap().forget(),
            }
            let fate = std::mem::replace(&mut *self.log.fate.lock().unwrap(), AppendFate::Stored);
            let mut log = self.log.records.lock().unwrap();
            // The leader cannot change while it is borrowed.
            let leader = self.log.leader.borrow();
            if *leader != self.leadership {
                return Err(FencedAppendError::Unknown(moved()));
            }
            let base = log.len() as u64;
            if matches!(fate, AppendFate::Stored | AppendFate::StoredUnknown) {
                log.extend(records);
            }
            let error = ApiError::new(ErrorCode::Timeout, "on purpose");
            match fate {
                AppendFate::Stored => Ok(base),
                AppendFate::Refused => Err(FencedAppendError::Refused(error)),
                AppendFate::StoredUnknown | AppendFate::LostUnknown => {
                    Err(FencedAppendError::Unknown(error))
                }
            }
        }
        .boxed()
    }

    fn read(&self, from: u64) -> BoxFuture<'_, Result<Vec<EncodedGroupRecord>, ApiError>> {
        // Two records at a time, so that a replay needs several reads.
        let records = self.log.records.lock().unwrap();
        let some = records.iter().skip(from as usize).take(2).cloned().collect();
        async { Ok(some) }.boxed()
    }

    fn truncate_before(&self, _: u64) -> BoxFuture<'_, Result<(), ApiError>> {
        async { Ok(()) }.boxed()
    }
}

/// `log` belongs to the coordinator of the group `g`. The others get empty logs of their own.
#[derive(Debug)]
pub struct FakeLogs {
    node: u32,
    log: Arc<FakeLog>,
    pub log_numbers: watch::Sender<LogNumbers>,
}

impl GroupLogs for FakeLogs {
    fn exists(&self) -> Result<bool, ApiError> {
        Ok(true)
    }

    fn create(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        async { Ok(()) }.boxed()
    }

    fn lead(&self, number: u32) -> BoxFuture<'_, Arc<dyn GroupLog>> {
        if number != coordinator_of("g", 16) {
            let log = FakeLog::new();
            let leadership = *log.leader.borrow();
            return std::future::ready(Arc::new(LedLog { log, leadership }) as _).boxed();
        }
        async {
            let mut leader = self.log.leader.subscribe();
            let is_here = |now: &(Leader, u64)| now.0 == Leader::Node(self.node);
            let leadership = *leader.wait_for(is_here).await.unwrap();
            Arc::new(LedLog { log: Arc::clone(&self.log), leadership }) as _
        }
        .boxed()
    }

    fn confirm_leader(&self, _: u32) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(std::future::ready(self.log.confirmation.lock().unwrap().clone()))
    }

    fn check_leader(&self, _: u32) -> Result<(), ApiError> {
        match self.log.leader.borrow().0 {
            Leader::Node(node) if node != self.node => Err(moved()),
            Leader::Nobody => Err(ApiError::unavailable("the coordinator of the group")),
            _ => Ok(()),
        }
    }

    fn catalog(&self) -> Arc<LogCatalog> {
        Arc::default()
    }

    fn enable_consumer_protocol(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async { Ok(()) })
    }

    fn log_number(&self, log: &str) -> Option<LogNumber> {
        self.log_numbers.borrow().get(log).copied()
    }

    fn watch_log_numbers(&self) -> watch::Receiver<LogNumbers> {
        self.log_numbers.subscribe()
    }
}

/// A node with the coordinators of a log.
pub struct Fixture {
    pub log: Arc<FakeLog>,
    pub logs: Arc<FakeLogs>,
    pub groups: Groups,
    pub tree: ActorRef<SupervisorMessage>,
}

impl Fixture {
    /// The only node. It leads the log.
    pub async fn start(settings: GroupSettings) -> Fixture {
        let fixture = Fixture::start_node(0, FakeLog::new(), settings).await;
        fixture.groups.ensure_coordinator("g").await.unwrap();
        fixture
    }

    pub async fn start_node(node: u32, log: Arc<FakeLog>, settings: GroupSettings) -> Fixture {
        let log_numbers = watch::Sender::new(log_numbers(1));
        let logs = Arc::new(FakeLogs { node, log: Arc::clone(&log), log_numbers });
        let (clock, entropy) = (Arc::new(RealClock::default()), Arc::new(SimEntropy::new(1)));
        let groups =
            Groups::with_logs(Arc::clone(&logs) as _, Arc::clone(&clock) as _, entropy, settings);
        let spec = SupervisorSpec::one_for_one(vec![groups_child(&groups)]);
        let (tree, _) = Supervisor::start("root", spec, clock, None).await.unwrap();
        Fixture { log, logs, groups, tree }
    }

    pub fn allow_appends(&self, count: usize) {
        self.log.allow_appends(count);
    }

    /// Waits until this many appends have started.
    pub async fn wait_for_appends(&self, count: usize) {
        eventually("appends begin", async || self.log.appends.lock().unwrap().len() >= count).await;
    }

    pub fn commit(&self, partition: u32, offset: i64) -> tokio::task::JoinHandle<bool> {
        let groups = self.groups.clone();
        tokio::spawn(async move {
            groups.commit(commit_without_member(partition, offset)).await.is_ok()
        })
    }

    pub async fn stop(self) {
        call_t!(self.tree, SupervisorMessage::Shutdown, 20_000).unwrap();
    }
}

/// The numbers of all logs, with this one for `log`.
pub fn log_numbers(log: u64) -> LogNumbers {
    let listed = [("log", LogNumber(log)), (GROUPS_LOG, LogNumber(2))];
    Arc::new(listed.map(|(name, number)| (name.to_owned(), number)).into())
}
