//! Holds compaction back for a reader, with pins on the leaders of its partitions.
//!
//! Each replica compacts by itself, so a pin holds only while its node leads. A reader checks its
//! pins after it has read, and before it uses what it has read.
//!
//! A reader pins every partition, because the log can get compaction without its node learning that. A lost pin
//! does no harm if the current leader neither compacts the partition nor has compacted it.

use super::Records;
use super::all_nodes::PartitionHost;
use crate::shen::Shen;
use futures::future::{join_all, try_join_all};
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_env::MonotonicTime;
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
}

#[derive(Serialize, Deserialize)]
enum PinReply {
    Taken(Vec<LeaderPin>),
    Lost(PinLoss),
    Done,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum PinLoss {
    LeaderChanged,
    Expired,
}

impl NodeRequest for PinRequest {
    const SERVICE: CallServiceId = CallServiceId::Pins;
    type Response = Result<PinReply, ApiError>;
}

impl ReaderPins {
    /// The partitions of compacted logs that have no pin, because their leader runs an earlier release.
    pub fn unsupported(&self) -> impl Iterator<Item = PartitionId> {
        self.unsupported.iter().copied().filter(|id| self.records.is_set_to_compact(*id))
    }

    /// Confirms that compaction has removed nothing that the reader needs of the chosen partitions.
    ///
    /// # Errors
    /// A compacted partition has lost its pin, or a leader does not respond.
    pub async fn check(&self, is_chosen: impl Fn(PartitionId) -> bool) -> Result<(), ApiError> {
        let pins = self.by_node.values().flatten().filter(|it| is_chosen(it.partition));
        let pins: BTreeMap<_, _> = pins.map(|pin| (pin.partition, *pin)).collect();
        let ids: Vec<_> = pins.keys().copied().collect();
        let loss = self.records.repeat_during_failover(&ids, || self.find_loss(&ids, &pins));
        let cause = match loss.await? {
            None => return Ok(()),
            Some(PinLoss::LeaderChanged) => "a leader has changed",
            Some(PinLoss::Expired) => "the snapshot has expired",
        };
        let message =
            format!("compaction may have removed records that are needed ({cause}); try again");
        Err(ApiError::new(ErrorCode::Unavailable, message))
    }

    /// Asks the current leaders.
    async fn find_loss(
        &self,
        ids: &[PartitionId],
        pins: &BTreeMap<PartitionId, LeaderPin>,
    ) -> Result<Option<PinLoss>, ApiError> {
        let records = &self.records;
        let checks = records.by_leader(ids)?.into_iter().map(|(node, ids)| async move {
            let request = PinRequest::Check(ids.iter().map(|id| pins[id]).collect());
            match records.ask_about_pins(node, ids[0], request).await {
                Ok(PinReply::Lost(loss)) => Ok(Some(loss)),
                Ok(_) => Ok(None),
                Err(error) if error.code == ErrorCode::NotSupported => {
                    let is_compacted = ids.iter().any(|id| records.is_set_to_compact(*id));
                    Ok(is_compacted.then_some(PinLoss::LeaderChanged))
                }
                Err(error) => Err(error),
            }
        });
        Ok(try_join_all(checks).await?.into_iter().flatten().next())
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
                Ok(PinReply::Taken(taken)) => _ = pins.by_node.insert(node, taken),
                Ok(_) => {
                    failure = Some(ApiError::new(ErrorCode::Internal, "a leader took no pins"))
                }
                Err(error) if error.code == ErrorCode::NotSupported => pins.unsupported.extend(ids),
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(pins), Err)
    }

    /// According to the directory of this node, which may be outdated.
    fn is_set_to_compact(&self, id: PartitionId) -> bool {
        self.view.log_by_number(id.log).is_ok_and(|log| log.settings.cleanup.policy.compacts())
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
    ) -> Result<PinReply, ApiError> {
        match node == self.view.node() {
            true => self.answer_about_pins(request).await,
            false => self.while_leader(partition, node, self.view.ask(node, request)).await?,
        }
    }

    async fn answer_about_pins(&self, request: PinRequest) -> Result<PinReply, ApiError> {
        match request {
            PinRequest::Take { partitions, lifetime } => {
                let mut taken = Vec::new();
                for id in partitions {
                    let pin =
                        self.pin_here(id, lifetime).inspect_err(|_| self.release_here(&taken));
                    taken.push(pin?);
                }
                Ok(PinReply::Taken(taken))
            }
            PinRequest::Check(pins) => {
                let began = self.read_start();
                let checks = pins.into_iter().map(|pin| self.find_loss_here(pin, began));
                let loss = try_join_all(checks).await?.into_iter().flatten().next();
                Ok(loss.map_or(PinReply::Done, PinReply::Lost))
            }
            PinRequest::Release(pins) => {
                self.release_here(&pins);
                Ok(PinReply::Done)
            }
        }
    }

    fn pin_here(&self, partition: PartitionId, lifetime: Duration) -> Result<LeaderPin, ApiError> {
        let served = self.view.served(partition)?;
        let deadline = served.store.clock().monotonic() + lifetime.min(LIFETIME_MAX);
        let epoch = served.watermarks().epoch;
        let pin = served.log.pin(deadline).ok_or_else(|| {
            let message = "too many queries have a snapshot of one partition; try again later";
            ApiError::new(ErrorCode::Overloaded, message)
        })?;
        Ok(LeaderPin { partition, epoch, pin })
    }

    async fn find_loss_here(
        &self,
        LeaderPin { partition, epoch, pin }: LeaderPin,
        began: MonotonicTime,
    ) -> Result<Option<PinLoss>, ApiError> {
        let served = self.confirmed(partition, began).await?;
        Ok(if !self.is_set_to_compact(partition) && !served.log.has_compacted_segments() {
            None
        } else if !served.has_led_since(epoch) {
            Some(PinLoss::LeaderChanged)
        } else {
            (!served.log.has_pin(pin)).then_some(PinLoss::Expired)
        })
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
