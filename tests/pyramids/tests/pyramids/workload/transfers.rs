//! What the readers of transactions may see.
//!
//! A *transfer* is a transaction that writes its number to both partitions of `ledger`, to its producer's
//! key in the compacted log `balances`, and as the offset of its producer's group.

mod producer;
mod snapshots;

use super::GroupModel;
use super::kafka::{self, TopicPartition};
use super::reads::{self, kafka_error};
use crate::bucket::take_log_point;
use crate::cluster::Cluster;
use crate::expectations::{check_every_key, nodes_of, read_replica};
use crate::model::{LogKind, StoredRecord, key_name};
use crate::report::{add, count, require};
use crate::world::NodeProcess;
use pyralog_model::PartitionId;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tokio::task::spawn_local;

const PRODUCERS: usize = 2;
/// Both return each transfer with the number of its records. The second one needs a shuffle.
const COUNTED_RECORDS: &str = "SELECT transfer, count(*) FROM ledger GROUP BY 1";
const JOINED_RECORDS: &str = "SELECT a.transfer, count(b.transfer) FROM ledger a FULL JOIN ledger b \
    ON a.transfer = b.transfer AND a._partition <> b._partition GROUP BY 1";
/// A node seldom fails in the moment of a shuffle, so these tasks fail by themselves.
const FAILING_JOIN: &str =
    "SELECT count(*) FROM ledger a FULL JOIN ledger b ON 1 / (a._partition / 9) = b.transfer";
const PARTITIONS: [TopicPartition<'static>; 3] =
    [TopicPartition("ledger", 0), TopicPartition("ledger", 1), TopicPartition("balances", 0)];
/// The index of `balances` in `PARTITIONS`.
const BALANCES: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TransferState {
    /// Open or aborted.
    Hidden,
    /// The producer has sent its commit.
    Committing,
    /// The commit was acknowledged, or a reader has seen the transfer.
    Committed,
}

#[derive(Default)]
pub struct TransferModel {
    /// The producer and the state of each transfer, by its number.
    transfers: RefCell<Vec<(usize, TransferState)>>,
    /// The ids of `PARTITIONS`.
    ids: OnceCell<[PartitionId; 3]>,
    stopped_producers: Cell<usize>,
}

pub async fn transfer_and_read(cluster: Rc<Cluster>) {
    let model = &cluster.transfers;
    if model.ids.get().is_none() {
        let kind = if cluster.shape.has_bucket { LogKind::Tiered } else { LogKind::Plain };
        let ledger = cluster.create_unused_log("ledger", kind, 2).await;
        let balances = cluster.create_unused_log("balances", LogKind::Compacted, 1).await;
        model.ids.get_or_init(|| [ledger, PartitionId::new(ledger.log.0, 1), balances]);
    }
    (0..PRODUCERS)
        .for_each(|number| drop(spawn_local(producer::transfer(cluster.clone(), number))));
    if cluster.shape.has_restore {
        return;
    }
    spawn_local(snapshots::read_slowly(cluster.clone()));
    if cluster.shape.has_bucket {
        spawn_local(take_log_points(cluster.clone()));
    }
    while !cluster.is_ending.get() {
        cluster.pause_client(50..500).await;
        let (Some(process), producer) = (cluster.any_process(), cluster.random.below(PRODUCERS))
        else {
            continue;
        };
        // A read that gets an error proves nothing.
        let _ = match cluster.random.below(5) {
            0 => model.fetch(&process, cluster.random.below(PARTITIONS.len())).await.map(drop),
            1 => model.get(&process, producer).await.map(drop),
            2 => model.group_offset(&process, producer).await.map(drop),
            3 => model.query(&process, JOINED_RECORDS).await,
            _ => model.query(&process, COUNTED_RECORDS).await,
        };
    }
}

/// A point of `ledger` has each transfer whole, and all that were committed before it was begun.
async fn take_log_points(cluster: Rc<Cluster>) {
    let model = &cluster.transfers;
    while !cluster.is_ending.get() {
        cluster.pause_client(300..1_500).await;
        let (committed, log) = (model.committed(), model.id(0).log);
        if let Some(process) = cluster.any_process()
            && let Ok(records) = take_log_point(&cluster, &process, log).await
        {
            let [first, second] = [0, 1].map(|at| model.check_records("a log point", &records[at]));
            require!(first == second, "a log point has only a part of {:?}", &first ^ &second);
            require!(committed.is_subset(&first), "a log point lacks {:?}", &committed - &first);
            count("checked log points");
        }
    }
}

fn group_of(producer: usize) -> String {
    format!("readers-{producer}")
}

fn number_in(value: Option<&[u8]>) -> usize {
    let json = String::from_utf8_lossy(value.expect("no tombstone is written"));
    json.trim_matches(|character: char| !character.is_ascii_digit()).parse().expect("a number")
}

impl TransferModel {
    pub fn committed(&self) -> BTreeSet<usize> {
        let transfers = self.transfers.borrow();
        (0..transfers.len()).filter(|it| transfers[*it].1 == TransferState::Committed).collect()
    }

    pub fn uses(&self, id: PartitionId) -> bool {
        self.ids.get().is_some_and(|ids| ids.contains(&id))
    }

    /// Requires that these records of all partitions have each transfer whole or not at all.
    pub fn check_whole(&self, reader: &str, records: &BTreeMap<PartitionId, Vec<StoredRecord>>) {
        let Some(ids) = self.ids.get() else { return };
        let [first, second, balances] =
            ids.map(|id| self.check_records(reader, records.get(&id).map_or(&[], Vec::as_slice)));
        require!(
            first == second,
            "{reader} has only a part of the transfers {:?}",
            &first ^ &second
        );
        for producer in 0..PRODUCERS {
            let [last, balance] =
                [&first, &balances].map(|numbers| self.last_of(producer, numbers));
            require!(
                last == balance,
                "{reader} has the balance {balance:?} after transfer {last:?}"
            );
        }
        count("checked restore points with transfers");
    }

    /// Takes over the transfers that a restore has kept. They must be whole, and agree with the groups.
    pub async fn continue_from(
        &self,
        lost: &TransferModel,
        cluster: &Cluster,
    ) -> Result<(), String> {
        let (ids, mut records) = (*lost.ids.get().expect("the logs exist"), BTreeMap::new());
        for (id, partition) in ids.into_iter().zip(PARTITIONS) {
            records.insert(id, reads::fetch_from_leader(cluster, partition, 0).await?);
        }
        lost.check_whole("the restored cluster", &records);
        let kept = lost.check_records("the restored cluster", &records[&ids[0]]);
        for producer in 0..PRODUCERS {
            let coordinator = GroupModel::coordinator_of(cluster, &group_of(producer)).await;
            let coordinator = coordinator.and_then(|it| it.process()).ok_or("no coordinator")?;
            // The marker of a decided commit may still be on its way to the group.
            let (offset, last) =
                (lost.group_offset(&coordinator, producer).await?, lost.last_of(producer, &kept));
            if offset != last {
                return Err(format!("the group has {offset:?} after transfer {last:?}"));
            }
        }
        add("restores: kept transfers", kept.len() as u64);
        let mut transfers = lost.transfers.borrow().clone();
        for (_, (_, state)) in transfers.iter_mut().enumerate().filter(|(at, _)| !kept.contains(at))
        {
            *state = TransferState::Hidden;
        }
        self.transfers.replace(transfers);
        self.ids.get_or_init(|| ids);
        Ok(())
    }

    fn last_of(&self, producer: usize, numbers: &BTreeSet<usize>) -> Option<usize> {
        numbers.iter().copied().rfind(|it| self.transfers.borrow()[*it].0 == producer)
    }

    fn id(&self, partition: usize) -> PartitionId {
        self.ids.get().expect("the logs exist")[partition]
    }

    fn replace_state(&self, number: usize, state: TransferState) -> TransferState {
        std::mem::replace(&mut self.transfers.borrow_mut()[number].1, state)
    }

    fn check_seen(&self, reader: &str, number: usize) -> usize {
        let state = self.replace_state(number, TransferState::Committed);
        require!(state != TransferState::Hidden, "{reader} has the uncommitted transfer {number}");
        number
    }

    fn check_records(&self, reader: &str, records: &[StoredRecord]) -> BTreeSet<usize> {
        let seen: BTreeSet<_> = records
            .iter()
            .map(|it| self.check_seen(reader, number_in(it.value.as_deref())))
            .collect();
        require!(seen.len() == records.len(), "{reader} has a transfer twice: {records:?}");
        seen
    }

    async fn query(&self, process: &NodeProcess, sql: &str) -> Result<(), String> {
        let mut missing = self.committed();
        for row in reads::run_sql(process, sql.into()).await? {
            let number =
                self.check_seen("SQL", reads::integer(&row[0]).expect("a number") as usize);
            let records = reads::integer(&row[1]);
            require!(records == Some(2), "SQL has {records:?} records of transfer {number}");
            missing.remove(&number);
        }
        require!(missing.is_empty(), "SQL lacks the committed transfers {missing:?}");
        count("checked queries of transfers");
        let counters =
            process.call(|tree| async move { tree.queries.expect("a Pyramid").counters() }).await;
        if counters.is_some_and(|it| it.tasks_remote > 0) {
            count("queries of nodes that sent tasks");
        }
        if counters.is_some_and(|it| it.column_rows_read > 0) {
            count("queries of nodes that read column files");
        }
        Ok(())
    }

    async fn fetch(
        &self,
        process: &NodeProcess,
        partition: usize,
    ) -> Result<BTreeSet<usize>, String> {
        let records = reads::fetch_records(process, PARTITIONS[partition], 0).await?;
        count("checked fetches of transfers");
        Ok(self.check_records("a fetch", &records))
    }

    async fn get(&self, process: &NodeProcess, producer: usize) -> Result<Option<usize>, String> {
        let found = reads::find_newest(process, PARTITIONS[BALANCES], key_name(producer)).await?;
        Ok(self.check_records("get", found.as_slice()).pop_last())
    }

    async fn group_offset(
        &self,
        process: &NodeProcess,
        producer: usize,
    ) -> Result<Option<usize>, String> {
        let offset = kafka::fetch_offset(process, &group_of(producer), PARTITIONS[0]).await;
        Ok(usize::try_from(offset.map_err(kafka_error)?)
            .ok()
            .map(|it| self.check_seen("a group", it)))
    }

    /// Fails until the producers have stopped, and all readers and replicas have all committed transfers.
    pub async fn check_end(&self, cluster: &Cluster) -> Result<(), String> {
        if self.stopped_producers.get() < PRODUCERS {
            return Err("a producer still waits for an answer".to_owned());
        }
        let any = cluster.free_process().ok_or("no node runs")?;
        for producer in 0..PRODUCERS {
            let node = GroupModel::coordinator_of(cluster, &group_of(producer)).await;
            let coordinator = node.and_then(|it| it.process()).ok_or("there is no coordinator")?;
            let found =
                [self.get(&any, producer).await?, self.group_offset(&coordinator, producer).await?];
            let last = self.last_of(producer, &self.committed());
            if found != [last; 2] {
                return Err(format!("get and the group have {found:?} instead of {last:?}"));
            }
        }
        for partition in 0..PARTITIONS.len() {
            self.check_partition(cluster, partition).await?;
        }
        any.with_patience(self.query(&any, JOINED_RECORDS)).await?;
        let rows = any.with_patience(reads::run_sql(&any, FAILING_JOIN.into())).await;
        let names_cause = rows.as_ref().is_err_and(|error| error.contains("by zero"));
        require!(names_cause || self.committed().is_empty(), "a failed join returns {rows:?}");
        any.with_patience(self.query(&any, COUNTED_RECORDS)).await
    }

    async fn check_partition(&self, cluster: &Cluster, partition: usize) -> Result<(), String> {
        let (id, mut expected) = (self.id(partition), self.committed());
        if partition == BALANCES {
            expected = (0..PRODUCERS).filter_map(|it| self.last_of(it, &expected)).collect();
        }
        let require_all =
            |reader: &str, found: BTreeSet<usize>| match expected.difference(&found).next() {
                Some(missing) => Err(format!("{reader} of {id} lacks transfer {missing}")),
                None => Ok(()),
            };
        let leader =
            cluster.leader(id).await.and_then(|it| it.process()).ok_or("there is no leader")?;
        require_all("a fetch", self.fetch(&leader, partition).await?)?;
        for node in nodes_of(cluster, id).await? {
            let (reader, replica) =
                (format!("the replica on {node}"), read_replica(&node, id).await?);
            let found = self.check_records(&reader, &replica.records);
            if replica.stable_end < replica.end {
                return Err(format!("{reader} of {id} has an open transaction"));
            }
            if replica.start == 0 {
                require_all(&reader, found)?;
            }
        }
        // Each replica compacts `balances` by itself.
        if partition != BALANCES {
            let records = reads::fetch_from_leader(cluster, PARTITIONS[partition], 0).await?;
            check_every_key(cluster, id, &records).await?;
        }
        Ok(())
    }
}
