//! Gives out producer ids and transaction ids from the durable blocks, and asks for new blocks in time.

use super::AfterTransactionWrite;
use crate::protocol::{TransactionError, TransactionResult};
use crate::record::TransactionRecord;
use crate::state_machine::{CoordinatorEffect, GroupCoordinator};
use pyralog_model::{IdBlocks, TransactionId};
use std::ops::Range;

#[derive(Debug, Default)]
pub(super) struct IdSupply {
    /// Writes in flight may have the ids before these.
    next_producer: u64,
    next_transaction: u64,
    /// The first producer id that was given out after loading.
    first_producer: Option<i64>,
    /// A coordinator writes nothing about transactions before their first use, which raises the feature
    /// level.
    is_used: bool,
    is_leasing: bool,
}

impl IdSupply {
    pub(super) fn take_producer(&mut self, blocks: &IdBlocks) -> Option<i64> {
        self.is_used = true;
        let id = i64::try_from(take(&mut self.next_producer, &blocks.producers)?).ok()?;
        self.first_producer.get_or_insert(id);
        Some(id)
    }

    /// True if an earlier coordinator has given out this producer id.
    pub(super) fn is_inherited(&self, producer: i64) -> bool {
        self.first_producer.is_none_or(|first| producer < first)
    }

    pub(super) fn take_transaction(&mut self, blocks: &IdBlocks) -> Option<TransactionId> {
        self.is_used = true;
        take(&mut self.next_transaction, &blocks.transactions).map(TransactionId)
    }
}

fn take(next: &mut u64, block: &Range<u64>) -> Option<u64> {
    let id = Some(block.start.max(*next)).filter(|id| block.contains(id))?;
    *next = id + 1;
    Some(id)
}

impl GroupCoordinator {
    /// Asks for blocks if that is needed. Fails until the coordinator has enough ids.
    pub(super) fn check_ids(&mut self) -> TransactionResult<()> {
        self.transactions.ids.is_used = true;
        self.lease_ids_if_low();
        if self.stored.transactions.ids.are_low() {
            Err(TransactionError::Concurrent)
        } else {
            Ok(())
        }
    }

    pub(super) fn lease_ids_if_low(&mut self) {
        if self.transactions.ids.is_used && self.stored.transactions.ids.are_low() {
            self.lease_ids();
        }
    }

    /// A coordinator also calls this after loading. If an operator has recovered its log, it may have lost
    /// records with ids of the old blocks.
    pub(super) fn lease_ids(&mut self) {
        if !std::mem::replace(&mut self.transactions.ids.is_leasing, true) {
            self.context
                .effects
                .push(CoordinatorEffect::LeaseIds(self.stored.transactions.ids.clone()));
        }
    }

    pub(in crate::state_machine) fn ids_leased(&mut self, blocks: IdBlocks) {
        self.context.write_transaction_record(
            TransactionRecord::Ids(blocks),
            AfterTransactionWrite::IdsWritten,
        );
    }

    pub(super) fn ids_written(&mut self, stored: bool) {
        self.transactions.ids.is_leasing = false;
        let waiting = self.transactions.by_name.iter().filter(|(_, it)| stored && !it.is_idle());
        for name in waiting.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.advance_transaction(&name);
        }
    }
}
