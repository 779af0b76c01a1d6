//! The faults of clients, of the coordinator and of its log.

use super::client::{Consumer, Protocol};
use super::{ConsumerSimulation, Expectation, GROUP, LOG};
use crate::checker::CheckResult;
use crate::group_sim::moment;
use pyralog_groups::*;
use pyralog_model::LogNumber;
use std::time::Duration;

const CLIENTS_MAX: usize = 6;

impl ConsumerSimulation {
    pub(super) fn inject_fault(&mut self) -> CheckResult {
        if self.clients.is_empty() {
            self.add_client();
        }
        let at = self.rng.below(self.clients.len() as u64) as usize;
        let duration = Duration::from_millis(self.rng.below(12_000));
        match self.rng.below(100) {
            0..22 if self.clients.len() < CLIENTS_MAX => self.add_client(),
            22..32 => self.stop_client(at)?,
            32..35 => _ = self.clients.remove(at),
            35..39 => self.clients[at].paused_until = self.now + duration,
            39..42 => self.clients[at].never_releases = true,
            42..48 => self.crash()?,
            48..50 => self.refuses_until = self.now + duration / 3,
            50..53 => {
                self.partitions += 1;
                self.announce_log()?;
            }
            53..60 => self.classic_percent = [0, 0, 50, 100][self.rng.below(4) as usize],
            60..62 => {
                self.classic_percent = 100;
                for client in std::mem::take(&mut self.clients) {
                    self.send(client.leave(ConsumerHeartbeat::LEAVE), Expectation::Any)?;
                }
            }
            _ => self.commit_late(at)?,
        }
        Ok(())
    }

    pub(super) fn crash(&mut self) -> CheckResult {
        self.tally.crashes += 1;
        self.tally.torn += u64::from(self.broker.restart(&self.rng, moment(self.now))?);
        self.callers.clear();
        self.announce_log()
    }

    /// A static member starts again with another member id.
    fn stop_client(&mut self, at: usize) -> CheckResult {
        let client = self.clients.remove(at);
        if client.instance.is_none() {
            return self.send(client.leave(ConsumerHeartbeat::LEAVE), Expectation::Any);
        }
        let mut next = Consumer::new(Protocol::Consumer, &self.rng);
        next.instance.clone_from(&client.instance);
        next.paused_until = self.now + Duration::from_millis(self.rng.below(4_000));
        self.clients.push(next);
        self.tally.static_restarts += 1;
        self.send(client.leave(ConsumerHeartbeat::LEAVE_TEMPORARILY), Expectation::Any)
    }

    /// Delivers a commit of an earlier epoch for a partition that another client reads now.
    fn commit_late(&mut self, at: usize) -> CheckResult {
        let client = &self.clients[at];
        let others = self.clients.iter().filter(|other| other.number != client.number);
        let partition = others.flat_map(|other| other.reading(self.now)).next();
        let Some(partition) = partition.filter(|_| client.epoch > 1) else { return Ok(()) };
        let offset = OffsetToCommit {
            partition: TopicPartition { topic: LOG.into(), partition },
            log: LogNumber(1),
            committed: CommittedOffset { offset: 1, leader_epoch: -1, metadata: String::new() },
        };
        let commit = CommitOffsets {
            group: GROUP.into(),
            generation: client.epoch - 1,
            member: client.member.clone(),
            instance: None,
            offsets: vec![offset],
        };
        self.send(GroupRequest::Commit(commit), Expectation::Refusal)
    }
}
