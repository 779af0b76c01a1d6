//! The idempotent producer of a partition. It has up to five batches in flight and never gives up.

use super::kafka::{self, KafkaResult, TopicPartition};
use crate::cluster::{Cluster, PATIENCE};
use crate::model::{KEYS, LogKind, PartitionModel};
use crate::report::{add, require};
use crate::world::{Node, record_mark};
use bytes::Bytes;
use pyralog_env::{Clock, RealClock};
use pyralog_model::{BatchBuilder, HASHED_PRODUCER_ID_MIN};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use tokio::time::timeout;

const BATCHES_IN_FLIGHT_MAX: usize = 5;
const ALL_REPLICAS: i16 = -1;

struct Producer {
    cluster: Rc<Cluster>,
    model: Rc<PartitionModel>,
    /// The producer id, and the offset of its first record.
    session: Option<(i64, u64)>,
    leader: Option<Rc<Node>>,
    /// The offset after the batches that were sent at least once.
    sent_end: u64,
    /// The batches that are not acknowledged, with the offsets that they must get.
    pending: VecDeque<(Range<u64>, Bytes)>,
}

pub async fn produce(cluster: Rc<Cluster>, model: Rc<PartitionModel>) {
    produce_until(&cluster, &model, || cluster.is_ending.get()).await;
}

/// Returns when the records are acknowledged.
pub async fn produce_at_least(cluster: &Rc<Cluster>, model: &Rc<PartitionModel>, records: usize) {
    let end = model.sent() + records as u64;
    let produced = produce_until(cluster, model, || model.sent() >= end);
    require!(timeout(PATIENCE, produced).await.is_ok(), "{model} takes no records");
}

async fn produce_until(
    cluster: &Rc<Cluster>,
    model: &Rc<PartitionModel>,
    is_done: impl Fn() -> bool,
) {
    let mut producer = Producer {
        cluster: cluster.clone(),
        model: model.clone(),
        session: None,
        leader: None,
        sent_end: 0,
        pending: VecDeque::new(),
    };
    while !is_done() || !producer.pending.is_empty() {
        producer.renew_session().await;
        if !is_done() {
            producer.add_batches();
        }
        producer.send().await;
        cluster.pause_client(10..350).await;
    }
}

impl Producer {
    /// The first batches of a session take another way in the leader, so sessions are short.
    async fn renew_session(&mut self) {
        let is_due =
            self.session.is_none() || self.pending.is_empty() && self.cluster.random.chance(10);
        if let Some(process) = self.cluster.free_process().filter(|_| is_due)
            && let Ok(id) = kafka::new_producer_id(&process).await
        {
            self.session = Some((id, self.model.sent()));
        }
    }

    fn add_batches(&mut self) {
        let (random, model) = (&self.cluster.random, &self.model);
        let Some((id, first)) = self.session else { return };
        let batches = [1, 1, 1, 2, 3][random.below(5)];
        // An append with an idempotency key has a session for each batch, and one batch in flight.
        let has_key = first % 5 == 4;
        let in_flight_max = if has_key { 1 } else { BATCHES_IN_FLIGHT_MAX };
        for _ in 0..batches.min(in_flight_max - self.pending.len()) {
            let (base, mut batch) = (model.sent(), BatchBuilder::new());
            for offset in base..=base + random.below(6) as u64 {
                // The last keys are written seldom, so that their records and tombstones grow old.
                let keys = if random.chance(85) { 2 } else { KEYS };
                let key = random.below(keys);
                let is_tombstone = model.kind == LogKind::Compacted
                    && random.chance(if key < 2 { 10 } else { 50 });
                let (record, mark) =
                    (model.add_record(key, is_tombstone), record_mark(model.id, offset));
                let now = RealClock::new().wall().0;
                batch.push(now, Some(&record.key), record.value.as_deref(), &[("m", Some(&mark))]);
            }
            let (session, sequence) = match has_key {
                true => (HASHED_PRODUCER_ID_MIN | base as i64, 0),
                false => (id, (base - first) as i32),
            };
            add("batches with an idempotency key", has_key.into());
            let batch = batch.finish_for(session, 0, sequence).expect("it has records");
            self.pending.push_back((base..model.sent(), batch));
        }
    }

    async fn send(&mut self) {
        let (cluster, model) = (self.cluster.clone(), self.model.clone());
        if self.leader.is_none() && !self.pending.is_empty() {
            self.leader = cluster.leader(model.id).await;
        }
        let Some(leader) = self.leader.take().filter(|_| !self.pending.is_empty()) else { return };
        let Some(process) = leader.process() else { return };
        let (offsets, batches): (Vec<_>, Vec<_>) = self.pending.iter().cloned().unzip();
        let partition = TopicPartition(&model.log, model.id.partition.0);
        let was_calm = cluster.is_calm.get();
        // A client may learn of a new leader between two batches. It never returns to the old one.
        let is_new = std::mem::replace(&mut self.sent_end, model.sent()) <= offsets[0].start;
        let is_redirected = is_new && batches.len() > 1 && cluster.random.chance(15);
        let mut results = Vec::new();
        if let Some(other) = cluster.any_process().filter(|_| is_redirected) {
            results = kafka::produce(&other, partition, ALL_REPLICAS, &batches[..1]).await;
        }
        results.extend(
            kafka::produce(&process, partition, ALL_REPLICAS, &batches[results.len()..]).await,
        );
        // An answer counts as out of order only if all earlier batches were acknowledged before.
        let is_refused = matches!(
            results[0],
            Err(kafka::OUT_OF_ORDER_SEQUENCE_NUMBER | kafka::UNKNOWN_PRODUCER_ID)
        );
        require!(
            !is_refused,
            "the next batch of {model}, at {:?}, got {:?}",
            offsets[0],
            results[0]
        );
        let lacks_replicas = results.contains(&Err(kafka::NOT_ENOUGH_REPLICAS));
        let is_calm = was_calm && cluster.is_calm.get() && model.kind != LogKind::Strict;
        require!(
            !(lacks_replicas && is_calm),
            "{model} refuses writes although all nodes are healthy"
        );
        self.leader = results.last().is_some_and(Result::is_ok).then_some(leader);
        offsets
            .into_iter()
            .zip(results)
            .for_each(|(offsets, result)| self.on_result(offsets, result));
    }

    fn on_result(&mut self, offsets: Range<u64>, result: KafkaResult<u64>) {
        let (Ok(base), model) = (result, &self.model) else { return };
        require!(base == offsets.start, "the batch {offsets:?} of {model} was stored at {base}");
        let disks = self.cluster.nodes_that_synced(model.id, offsets.end);
        let disks_min = match model.disks_min.get() {
            2 if model.kind == LogKind::Strict => 3,
            disks => disks,
        };
        require!(
            disks >= disks_min,
            "the batch {offsets:?} of {model} was acknowledged on {disks} disks"
        );
        add("acknowledged records", offsets.end - model.acknowledged.replace(offsets.end));
        self.pending.retain(|(pending, _)| pending.start >= offsets.end);
    }
}
