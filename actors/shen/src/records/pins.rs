//! Holds compaction back for a reader, with pins on the leaders of its partitions.
//!
//! Each replica compacts by itself, so a pin holds only while its node leads. A reader checks its
//! pins after it has read, and before it uses what it has read.

use super::Records;
use super::all_nodes::PartitionHost;
use crate::shen::Shen;
use futures::future::join_all;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_log::PartitionPin;
use pyralog_model::{ApiError, ErrorCode, LeaderEpoch, NodeNumber, Offset, PartitionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::runtime::Handle;

/// The longest time for which a reader that has died holds compaction back.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The pins of one reader. Dropping it releases them.
#[derive(Debug)]
pub struct ReaderPins {
    records: Records,
    by_node: BTreeMap<NodeNumber, Vec<LeaderPin>>,
    unsupported: Vec<PartitionId>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct LeaderPin {
    partition: PartitionId,
    epoch: LeaderEpoch,
    #[serde(with = "PinFields")]
    pin: PartitionPin,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "PartitionPin")]
struct PinFields {
    number: u64,
    end: Offset,
    clean_end: Offset,
}

#[derive(Serialize, Deserialize)]
enum PinRequest {
    Take { partitions: Vec<PartitionId>, lifetime: Duration },
    Check(Vec<LeaderPin>),
    Release(Vec<LeaderPin>),
    CheckUncompacted(Vec<PartitionId>),
}

impl NodeRequest for PinRequest {
    const SERVICE: CallServiceId = CallServiceId::Pins;
    /// The new pins.
    type Response = Result<Vec<LeaderPin>, ApiError>;
}

impl ReaderPins {
    /// The partitions without a pin, because their leader runs an earlier release.
    pub fn unsupported(&self) -> &[PartitionId] {
        &self.unsupported
    }

    /// Confirms that the pins of the chosen partitions have held until now.
    ///
    /// # Errors
    /// A pin has expired, or its leader has changed or does not respond.
    pub async fn check(&self, is_chosen: impl Fn(PartitionId) -> bool) -> Result<(), ApiError> {
        let mut checks = Vec::new();
        for (node, pins) in &self.by_node {
            let pins: Vec<_> = pins.iter().copied().filter(|it| is_chosen(it.partition)).collect();
            if let Some(first) = pins.first().map(|it| it.partition) {
                checks.push(self.records.ask_about_pins(*node, first, PinRequest::Check(pins)));
            }
        }
        join_all(checks).await.into_iter().try_for_each(|checked| checked.map(drop))
    }
}

impl Drop for ReaderPins {
    fn drop(&mut self) {
        for (node, pins) in std::mem::take(&mut self.by_node) {
            if node == self.records.view.node() {
                self.records.release_here(&pins);
            } else if let Ok(runtime) = Handle::try_current() {
                // If this fails, the pins end at their deadline.
                let view = self.records.view.clone();
                runtime.spawn(async move { view.ask(node, PinRequest::Release(pins)).await });
            }
        }
    }
}

impl Records {
    /// Pins the partitions for at most `lifetime`. Until then, compaction lets no record that becomes
    /// stable after this call replace an earlier one.
    ///
    /// # Errors
    /// A partition is not available, or has too many pins.
    pub async fn pin(
        &self,
        ids: &[PartitionId],
        lifetime: Duration,
    ) -> Result<ReaderPins, ApiError> {
        self.repeat_during_failover(ids, || self.pin_once(ids, lifetime)).await
    }

    async fn pin_once(
        &self,
        ids: &[PartitionId],
        lifetime: Duration,
    ) -> Result<ReaderPins, ApiError> {
        let leaders = self.by_leader(ids)?;
        let mut calls = Vec::new();
        for (node, ids) in &leaders {
            let request = PinRequest::Take { partitions: ids.clone(), lifetime };
            calls.push(self.ask_about_pins(*node, ids[0], request));
        }
        let (by_node, unsupported) = Default::default();
        let (mut pins, mut failure) =
            (ReaderPins { records: self.clone(), by_node, unsupported }, None);
        for (taken, (node, ids)) in join_all(calls).await.into_iter().zip(leaders) {
            match taken {
                Ok(taken) => _ = pins.by_node.insert(node, taken),
                Err(error) if error.code == ErrorCode::NotSupported => pins.unsupported.extend(ids),
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(pins), Err)
    }

    /// For a reader without pins: confirms that these partitions have no compacted records.
    ///
    /// # Errors
    /// A partition has some, or is not available.
    pub async fn check_uncompacted(&self, ids: &[PartitionId]) -> Result<(), ApiError> {
        let check = || async {
            let calls = self.by_leader(ids)?.into_iter().map(|(node, ids)| {
                self.ask_about_pins(node, ids[0], PinRequest::CheckUncompacted(ids))
            });
            let mut errors = join_all(calls).await.into_iter().filter_map(Result::err);
            errors.find(|error| error.code != ErrorCode::NotSupported).map_or(Ok(()), Err)
        };
        self.repeat_during_failover(ids, check).await
    }

    fn by_leader(
        &self,
        ids: &[PartitionId],
    ) -> Result<BTreeMap<NodeNumber, Vec<PartitionId>>, ApiError> {
        let mut leaders: BTreeMap<NodeNumber, Vec<PartitionId>> = BTreeMap::new();
        for &id in ids {
            let node = match self.host(id)? {
                PartitionHost::Peer(node) => node,
                PartitionHost::Here(_) => self.view.node(),
            };
            leaders.entry(node).or_default().push(id);
        }
        Ok(leaders)
    }

    /// Gives up when the node ceases to lead `partition`.
    async fn ask_about_pins(
        &self,
        node: NodeNumber,
        partition: PartitionId,
        request: PinRequest,
    ) -> Result<Vec<LeaderPin>, ApiError> {
        match node == self.view.node() {
            true => self.answer_about_pins(request).await,
            false => self.while_leader(partition, node, self.view.ask(node, request)).await?,
        }
    }

    async fn answer_about_pins(&self, request: PinRequest) -> Result<Vec<LeaderPin>, ApiError> {
        let mut taken = Vec::new();
        match request {
            PinRequest::Take { partitions, lifetime } => {
                for id in partitions {
                    let pin =
                        self.pin_here(id, lifetime).inspect_err(|_| self.release_here(&taken));
                    taken.push(pin?);
                }
            }
            PinRequest::Check(pins) => self.check_here(pins).await?,
            PinRequest::Release(pins) => self.release_here(&pins),
            PinRequest::CheckUncompacted(partitions) => {
                for id in partitions {
                    if self.was_compacted(id)? {
                        let message = "the log was changed, and has compacted segments";
                        return Err(ApiError::new(ErrorCode::OffsetOutOfRange, message));
                    }
                }
            }
        }
        Ok(taken)
    }

    fn pin_here(&self, partition: PartitionId, lifetime: Duration) -> Result<LeaderPin, ApiError> {
        let served = self.view.served(partition)?;
        let deadline = served.store.clock().monotonic() + lifetime.min(LIFETIME_MAX);
        let epoch = served.watermarks().epoch;
        let pin = served.log.pin(deadline).ok_or_else(|| {
            let message =
                "too many queries hold back the compaction of a partition; try again later";
            ApiError::new(ErrorCode::Overloaded, message)
        })?;
        Ok(LeaderPin { partition, epoch, pin })
    }

    async fn check_here(&self, pins: Vec<LeaderPin>) -> Result<(), ApiError> {
        let began = self.read_start();
        for LeaderPin { partition, epoch, pin } in pins {
            let served = self.confirmed(partition, began).await?;
            if !served.has_led_since(epoch) {
                return Err(ApiError::new(ErrorCode::Unavailable, "a leader has changed"));
            } else if !served.log.has_pin(pin) {
                return Err(ApiError::new(ErrorCode::Unavailable, "the snapshot has expired"));
            }
        }
        Ok(())
    }

    fn release_here(&self, pins: &[LeaderPin]) {
        let Some(store) = self.view.registry.store() else { return };
        for LeaderPin { partition, pin, .. } in pins {
            store.partition(*partition).inspect(|log| log.unpin(*pin));
        }
    }
}

impl Shen {
    pub(crate) fn offer_pins(&self) {
        let records = self.for_own_partitions().records().clone();
        self.answer(move |request: PinRequest| {
            let records = records.clone();
            async move { records.answer_about_pins(request).await }
        });
    }
}
