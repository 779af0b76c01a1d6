//! The allocation ledger: state that the Obelisks replicate but other nodes do not need,
//! because it changes often.
//!
//! - the end of the allocated range of each counter
//! - the one-time tokens with which running nodes renew their leases
//! - the end of the window for strict timestamps
//! - application leases with their fencing tokens
//!
//! Values, timestamps and tokens are allocated from bounds that only increase, so none is ever
//! allocated twice.

mod command;
mod leases;
mod ranges;
mod renewals;

pub use command::{CounterRange, LedgerCommand, LedgerOutcome, RangeRequest, UnusedRange};
pub use leases::{LEASE_TERM_MS_MAX, LeaseEntry};
pub(crate) use leases::{LEASES_MAX, LeaseTable};
pub use ranges::RANGE_REQUESTS_MAX;
pub(crate) use ranges::RangeEnds;

use crate::directory::Directory;
use crate::error::DirectoryError;
use crate::mutation::{ActiveMutation, DirectoryMutation};
use pyralog_model::{CounterNumber, LeaseName, LogicalTime, NodeNumber};
use renewals::RenewalTokens;

/// Maximum length of a window for strict timestamps.
const WINDOW_MS_MAX: u32 = 60_000;

/// The state of the ledger. Clones share unchanged counters and leases.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllocationLedger {
    pub(crate) ends: RangeEnds,
    pub(crate) renewals: RenewalTokens,
    /// All allocated timestamps are smaller.
    pub(crate) timestamps: LogicalTime,
    pub(crate) leases: LeaseTable,
    pub(crate) mutation: ActiveMutation,
}

impl AllocationLedger {
    /// The end of the allocated range of a counter, or 0. The Obelisk whose local range ends
    /// here holds the last range.
    pub fn end(&self, counter: CounterNumber) -> u64 {
        self.ends.get(counter)
    }

    /// All counters with allocated values, by number, and the end of their ranges.
    pub fn ends(&self) -> impl Iterator<Item = (CounterNumber, u64)> {
        self.ends.iter()
    }

    /// No greater value of this counter was ever issued.
    pub fn bound(&self, directory: &Directory, counter: CounterNumber) -> u64 {
        match counter {
            CounterNumber::FENCING_TOKENS => {
                self.leases.last_fence.0.max(directory.counter_floor(counter))
            }
            CounterNumber::TIME => self.timestamps.unix_ms().max(directory.counter_floor(counter)),
            _ => self.next_range_after(directory, counter),
        }
    }

    /// Raises the end of a counter's allocated range. Lower values are ignored.
    pub fn raise_end(&mut self, counter: CounterNumber, end: u64) {
        if end > self.end(counter) {
            self.ends.set(counter, end);
        }
    }

    /// Applies a command. `directory` is the state of the directory at this point of the log.
    ///
    /// # Errors
    /// The reason for rejecting the command. Nothing has changed then, except the clock of
    /// leases.
    pub(crate) fn apply(
        &mut self,
        directory: &Directory,
        command: &LedgerCommand,
    ) -> Result<LedgerOutcome, DirectoryError> {
        match command {
            LedgerCommand::AllocateRanges { node, incarnation, requests } => {
                directory.check_current_start(*node, *incarnation)?;
                self.take_ranges(directory, requests).map(LedgerOutcome::Ranges)
            }
            &LedgerCommand::RenewToken { node, incarnation, presented, next } => {
                self.renew(directory, (node, incarnation), presented, next)?;
                Ok(LedgerOutcome::Renewed)
            }
            &LedgerCommand::AllocateTimestamps { now, window_ms } => {
                let window_ms = window_ms.clamp(1, WINDOW_MS_MAX);
                let reissued = self.mutation.is(DirectoryMutation::TimestampsReissued);
                let from = if reissued { now } else { now.max(self.timestamps) };
                // The given clock value may be invalid.
                let from = from.min(LogicalTime::MAX);
                self.timestamps = from.plus_ms(u64::from(window_ms));
                Ok(LedgerOutcome::Timestamps { from, to: self.timestamps })
            }
            LedgerCommand::AcquireLease { name, holder, term_ms, now_ms } => {
                self.leases.last_fence.0 = self.bound(directory, CounterNumber::FENCING_TOKENS);
                self.acquire_lease(name, *holder, *term_ms, *now_ms).map(LedgerOutcome::Lease)
            }
            LedgerCommand::RenewLease { name, fence, term_ms, now_ms } => {
                self.renew_lease(name, *fence, *term_ms, *now_ms).map(LedgerOutcome::Lease)
            }
            LedgerCommand::ReleaseLease { name, fence } => {
                self.release_lease(name, *fence)?;
                Ok(LedgerOutcome::LeaseReleased)
            }
        }
    }

    /// The clock of application leases in milliseconds. It stops while there is no leader and
    /// is independent of wall clocks.
    pub fn lease_clock_ms(&self) -> u64 {
        self.leases.clock_ms
    }

    /// The lease with this name, unless it was released. It may have expired.
    pub fn lease(&self, name: &LeaseName) -> Option<&LeaseEntry> {
        self.leases.held.get(name)
    }

    /// All leases that were not released, by name. Some may have expired.
    pub fn leases(&self) -> impl Iterator<Item = &LeaseEntry> {
        self.leases.held.values()
    }

    pub(crate) fn forget_node(&mut self, node: NodeNumber) {
        self.renewals.remove(&node);
    }

    /// Enables a planted bug in this ledger and its clones, to test the tests.
    #[cfg(any(test, debug_assertions))]
    pub fn activate_mutation(&mut self, mutation: Option<DirectoryMutation>) {
        self.mutation = ActiveMutation::new(mutation);
    }
}
