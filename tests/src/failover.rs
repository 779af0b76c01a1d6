//! Three Pyramids with copies of a log, under load, with one fault after another.
//!
//! ```text
//!  producers ──▶ leaders of the partitions ──▶ consumers that read all the time
//!      │ offsets and times of all batches           │ all values and watermarks
//!      ▼                                            ▼
//!  figures: how long writes waited      checks: nothing lost, doubled, reordered or changed
//! ```
//!
//! - [`cluster`]: the nodes, their hosts and disks. [`faults`]: what happens to them.
//! - [`readers`], [`read_ledger`]: consumers, and the check of their reads.
//! - [`figures`]: the time without a successful write.
//! - [`group_offsets`]: a consumer group that commits offsets.
//! - [`librdkafka`]: a producer of a real client library.

pub mod cluster;
pub mod faults;
pub mod figures;
pub mod group_offsets;
pub mod librdkafka;
pub mod read_ledger;
pub mod readers;

use crate::checker::assert_none;
use crate::idempotent::IdempotentLoad;
use crate::kafka::KafkaClient;
use crate::wait;
use anyhow::{Context, Result, ensure};
use cluster::{BULK_LOG, HealingCluster};
use faults::{ClusterFault, FaultTarget};
use figures::{FaultPeriod, WriteFigures};
use librdkafka::{LIBRDKAFKA_LOG, LibrdkafkaProducer};
use readers::ContinuousReaders;
use std::time::{Duration, Instant};

/// The log that all clients use.
pub const LOG: &str = "rides";
/// Each Pyramid leads some of them.
pub const PARTITIONS: usize = 6;
/// Records in a batch.
const BATCH_RECORDS: usize = 5;
/// The pause of a producer between two groups of batches. All nodes share one machine.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// A lasting fault is not healed earlier, so that every node can notice it.
const FAULT_TIME: Duration = Duration::from_secs(1);
/// The time limit for a write to each partition, during a fault or after it. It is much longer than
/// the expected time, which the figures show.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster under load, and the faults so far.
#[derive(Debug)]
pub struct FailoverRun {
    /// The nodes.
    pub cluster: HealingCluster,
    load: IdempotentLoad,
    librdkafka: LibrdkafkaProducer,
    readers: ContinuousReaders,
    faults: Vec<FaultPeriod>,
}

impl FailoverRun {
    /// Starts all nodes, producers and consumers.
    pub fn start(obelisks: usize) -> Result<FailoverRun> {
        let cluster = HealingCluster::start(obelisks)?;
        cluster.create_log(LOG, PARTITIONS)?;
        // No log can be created while the Obelisks are dead.
        cluster.create_log(BULK_LOG, 1)?;
        cluster.create_log(LIBRDKAFKA_LOG, 1)?;
        let brokers = cluster.brokers();
        let librdkafka = LibrdkafkaProducer::start(brokers[0])?;
        let load = IdempotentLoad::start_in_cluster(
            &brokers,
            LOG,
            PARTITIONS,
            BATCH_RECORDS,
            WRITE_INTERVAL,
        );
        let readers = ContinuousReaders::start(&brokers, LOG, PARTITIONS);
        let run = FailoverRun { cluster, load, librdkafka, readers, faults: Vec::new() };
        run.wait_written("at the start")?;
        Ok(run)
    }

    /// Waits until each partition has acknowledged a batch that was sent from now on.
    pub fn wait_written(&self, when: &str) -> Result<()> {
        let since = Instant::now();
        let written = wait::holds(WRITE_TIMEOUT, || self.load.has_written_since(since));
        ensure!(
            written,
            "{when}: a partition accepts no writes for {WRITE_TIMEOUT:?}; codes so far: {:?}\n{}",
            self.load.codes(),
            self.cluster.log_tails()
        );
        Ok(())
    }

    /// Runs one fault until all copies are in sync again. Writes to all partitions must go on during
    /// a lasting fault.
    pub fn inject(&mut self, fault: ClusterFault, target: FaultTarget) -> Result<()> {
        let pyramid = target.pyramid(&self.cluster, LOG)?;
        let what = format!("{fault}, pyramid-{} ({target:?})", pyramid + 1);
        self.record(&fault.to_string(), |run| {
            fault.begin(&mut run.cluster, pyramid)?;
            if fault.lasts() {
                std::thread::sleep(FAULT_TIME);
                run.wait_written(&what)?;
            }
            fault.end(&mut run.cluster, pyramid)
        })
        .with_context(|| what.clone())?;
        println!("{what}: {:.1?}", self.faults.last().map(|fault| fault.ended - fault.began));
        Ok(())
    }

    /// Runs something that disturbs the cluster, and waits until all copies are in sync again.
    pub fn record(
        &mut self,
        kind: &str,
        disturb: impl FnOnce(&mut FailoverRun) -> Result<()>,
    ) -> Result<()> {
        let began = Instant::now();
        disturb(self)?;
        self.wait_written("after the fault")?;
        self.cluster.wait_in_sync(LOG)?;
        self.faults.push(FaultPeriod { kind: kind.to_owned(), began, ended: Instant::now() });
        Ok(())
    }

    /// Stops all clients, checks what they wrote and read, and prints the figures.
    ///
    /// # Panics
    /// A record was lost, doubled, reordered or changed, or a watermark went back.
    #[track_caller]
    pub fn finish(self) -> Result<WriteFigures> {
        let FailoverRun { cluster, load, librdkafka, readers, faults } = self;
        let outcome = load.stop_within(WRITE_TIMEOUT).with_context(|| cluster.log_tails())?;
        let figures = WriteFigures::new(&faults, &outcome.writes);
        let [half, most, max] = [50, 99, 100].map(|percent| figures.pause(percent).as_millis());
        println!("{}all faults: p50 {half} ms, p99 {most} ms, max {max} ms", figures.table());
        println!("{} batches sent again; error codes {:?}", outcome.resent, outcome.codes);
        let read_at_leaders = || -> Result<_> {
            let leaders = KafkaClient::connect(cluster.kafka(0))?.leaders(LOG)?;
            let leaders = leaders.into_iter().collect::<Option<Vec<_>>>().context("no leader")?;
            let anomalies = outcome.find_anomalies_at(&leaders, LOG)?;
            Ok((leaders, anomalies))
        };
        // After the last fault, a partition may still return to its preferred leader.
        let read = wait::until(WRITE_TIMEOUT, || read_at_leaders().ok());
        let (leaders, anomalies) = read.map_or_else(read_at_leaders, Ok)?;
        assert_none(&anomalies, "records");
        for (partition, mut ledger) in readers.stop().into_iter().enumerate() {
            let sent = outcome.histories[partition].sent.len();
            ensure!(ledger.end() > 0 && sent > 0, "this run proves nothing");
            // The whole log must agree with everything that was read before.
            let mut client = KafkaClient::connect(leaders[partition])?;
            let mut next = 0;
            while next < sent as i64 {
                let before = next;
                next = ledger.add(next, &client.fetch(LOG, partition as i32, next)?);
                ensure!(next > before, "partition {partition} ends at {next} instead of {sent}");
            }
            assert_none(ledger.anomalies(), format!("reads of partition {partition}"));
        }
        assert_none(&librdkafka.finish(cluster.kafka(0))?, "records of librdkafka");
        Ok(figures)
    }
}
