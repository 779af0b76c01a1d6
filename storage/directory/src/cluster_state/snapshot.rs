//! Snapshots of the replicated state.
//!
//! ```text
//!   version u16 │ ledger, postcard │ snapshot of the directory
//! ```

use super::ClusterState;
use crate::codec;
use crate::directory::Directory;
use crate::error::DecodeError;
use crate::ledger::{AllocationLedger, LEASES_MAX, LeaseEntry, LeaseTable, RangeEnds};
use crate::mutation::ActiveMutation;
use crate::snapshot::{SNAPSHOT_BYTES_MAX, require};
use pyralog_model::{
    CounterNumber, FencingToken, Incarnation, LogicalTime, NodeNumber, StartToken, take_postcard,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const VERSION: u16 = 1;
/// Maximum length in bytes, half for the ledger and half for the directory.
const BYTES_MAX: usize = 2 * SNAPSHOT_BYTES_MAX;
/// Larger fencing tokens are rejected, so that the counter cannot overflow.
const FENCE_MAX: FencingToken = FencingToken(u64::MAX / 2);

/// The ledger in version 1 of the snapshot.
#[derive(Serialize, Deserialize)]
struct LedgerBody {
    /// The end of the allocated range of each counter.
    ends: Vec<(CounterNumber, u64)>,
    renewals: Vec<(NodeNumber, Incarnation, StartToken)>,
    timestamps: LogicalTime,
    lease_clock_ms: u64,
    last_fence: FencingToken,
    leases: Vec<LeaseEntry>,
}

impl ClusterState {
    /// Encodes the state. Equal states have equal bytes.
    pub fn snapshot(&self) -> Vec<u8> {
        let mut bytes = codec::encode(VERSION, &LedgerBody::of(&self.ledger));
        bytes.extend(self.directory.snapshot());
        bytes
    }

    /// Decodes a snapshot from untrusted bytes.
    ///
    /// # Errors
    /// `TooLong` if there are too many bytes; otherwise the first problem of the encoding.
    pub fn restore(bytes: &[u8]) -> Result<ClusterState, DecodeError> {
        codec::version(bytes, BYTES_MAX, VERSION..=VERSION)?;
        let ((_, body), rest) = take_postcard::<(u16, LedgerBody)>(bytes)?;
        if codec::encode(VERSION, &body) != bytes[..bytes.len() - rest.len()] {
            return Err(DecodeError::NotCanonical);
        }
        let directory = Directory::restore(rest)?;
        body.check(&directory)?;
        Ok(ClusterState { ledger: body.ledger(), directory })
    }
}

impl LedgerBody {
    fn of(ledger: &AllocationLedger) -> LedgerBody {
        let renewals = ledger.renewals.iter();
        LedgerBody {
            ends: ledger.ends.iter().collect(),
            renewals: renewals.map(|(node, (start, token))| (*node, *start, *token)).collect(),
            timestamps: ledger.timestamps,
            lease_clock_ms: ledger.leases.clock_ms,
            last_fence: ledger.leases.last_fence,
            leases: ledger.leases().cloned().collect(),
        }
    }

    /// Checks the invariants on which the ledger relies.
    fn check(&self, directory: &Directory) -> Result<(), DecodeError> {
        let sorted = self.ends.is_sorted_by(|(a, _), (b, _)| a < b);
        let known = |(counter, end): &(_, u64)| directory.has_counter(*counter) && *end > 0;
        require(sorted && self.ends.iter().all(known), "ranges of unknown counters")?;
        let sorted = self.renewals.is_sorted_by(|(a, ..), (b, ..)| a < b);
        let members = self.renewals.iter().all(|(node, ..)| directory.node(*node).is_some());
        require(sorted && members, "renewals of unknown nodes")?;
        require(self.timestamps <= LogicalTime::MAX, "a time after the end of the clock")?;
        require(self.leases.is_sorted_by(|a, b| a.name < b.name), "leases out of order")?;
        require(self.leases.len() <= LEASES_MAX, "too many leases")?;
        let were_assigned = self.leases.iter().all(|lease| lease.fence <= self.last_fence);
        require(
            were_assigned && self.last_fence <= FENCE_MAX,
            "fencing tokens that were never assigned",
        )
    }

    fn ledger(self) -> AllocationLedger {
        let mut ends = RangeEnds::default();
        self.ends.into_iter().for_each(|(counter, end)| ends.set(counter, end));
        let renewals = self.renewals.into_iter();
        let leases = self.leases.into_iter();
        AllocationLedger {
            ends,
            renewals: renewals.map(|(node, start, token)| (node, (start, token))).collect(),
            timestamps: self.timestamps,
            leases: LeaseTable {
                clock_ms: self.lease_clock_ms,
                last_fence: self.last_fence,
                held: Arc::new(leases.map(|lease| (lease.name.clone(), lease)).collect()),
            },
            mutation: ActiveMutation::default(),
        }
    }
}
