//! Idempotent producers. They resend each batch with its sequence, in order, until it is
//! acknowledged. So every value must be in the log exactly once at the end.
//!
//! They use one broker, or they search for the leader of their partition in a cluster.

use crate::batch::{self, PlainRecord};
use crate::broker_search::{BrokerSearch, SearchedService};
use crate::checker::{Anomaly, ProducerHistory, check, read_values};
use crate::journal::TimedWrite;
use crate::kafka::{KafkaClient, code};
use crate::wait;
use anyhow::{Context, Result, bail, ensure};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Batches in flight per producer. A broker remembers the last five.
const IN_FLIGHT: usize = 4;
/// The pause before a retry. Without it the producers would keep the machine busy while the node
/// is stopped.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);
/// How long the last batches may wait for their acknowledgements.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Running producers. Each one writes to the partition with its number.
#[derive(Debug)]
pub struct IdempotentLoad {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Result<ProducerResult>>>,
}

#[derive(Debug)]
struct Shared {
    brokers: Vec<SocketAddr>,
    topic: String,
    batch_records: usize,
    /// The number of batches after which a producer requests a new id.
    session_batches: u64,
    /// The pause before each batch.
    pause: Duration,
    stop: AtomicBool,
    /// The producers end, although some batches are not acknowledged.
    abandon: AtomicBool,
    acknowledged: AtomicU64,
    sessions: AtomicU64,
    codes: Mutex<BTreeMap<i16, u64>>,
    /// The acknowledged batches of each producer.
    writes: Vec<Mutex<Vec<TimedWrite>>>,
}

/// The result of one producer.
#[derive(Debug, Default)]
struct ProducerResult {
    history: ProducerHistory,
    sessions: Vec<i64>,
    resent: u64,
}

/// The result of all producers.
#[derive(Debug)]
pub struct IdempotentOutcome {
    /// The history of each partition.
    pub histories: Vec<ProducerHistory>,
    /// All producer ids that were assigned, in any order.
    pub sessions: Vec<i64>,
    /// The number of resent batches.
    pub resent: u64,
    /// The number of responses by error code.
    pub codes: BTreeMap<i16, u64>,
    /// The acknowledged batches of each partition, with their times.
    pub writes: Vec<Vec<TimedWrite>>,
}

impl IdempotentLoad {
    /// Starts this many producers.
    pub fn start(
        address: SocketAddr,
        topic: &str,
        producers: usize,
        batch_records: usize,
        session_batches: u64,
    ) -> IdempotentLoad {
        let pause = Duration::ZERO;
        Self::start_at_pace(address, topic, producers, batch_records, session_batches, pause)
    }

    /// Starts producers with a pause before each batch, for tests that run many other clients on
    /// the same machine.
    pub fn start_at_pace(
        address: SocketAddr,
        topic: &str,
        producers: usize,
        batch_records: usize,
        session_batches: u64,
        pause: Duration,
    ) -> IdempotentLoad {
        Self::start_producers(
            vec![address],
            topic,
            producers,
            batch_records,
            session_batches,
            pause,
        )
    }

    /// Starts producers that know all brokers of a cluster. They find the leaders of their
    /// partitions again after each error. Each one keeps its producer id, and pauses before each
    /// group of batches.
    pub fn start_in_cluster(
        brokers: &[SocketAddr],
        topic: &str,
        producers: usize,
        batch_records: usize,
        pause: Duration,
    ) -> IdempotentLoad {
        assert!(brokers.len() > 1, "a cluster has several brokers");
        Self::start_producers(brokers.to_vec(), topic, producers, batch_records, u64::MAX, pause)
    }

    fn start_producers(
        brokers: Vec<SocketAddr>,
        topic: &str,
        producers: usize,
        batch_records: usize,
        session_batches: u64,
        pause: Duration,
    ) -> IdempotentLoad {
        let shared = Arc::new(Shared {
            brokers,
            topic: topic.to_owned(),
            batch_records,
            session_batches,
            pause,
            stop: AtomicBool::new(false),
            abandon: AtomicBool::new(false),
            acknowledged: AtomicU64::new(0),
            sessions: AtomicU64::new(0),
            codes: Mutex::default(),
            writes: (0..producers).map(|_| Mutex::default()).collect(),
        });
        let threads = (0..producers).map(|number| {
            let service = SearchedService::Partition(topic.to_owned(), number);
            let is_cluster = shared.brokers.len() > 1;
            let producer = Producer {
                shared: Arc::clone(&shared),
                number,
                search: is_cluster.then(|| BrokerSearch::new(&shared.brokers, service)),
                produced: ProducerResult::default(),
                session: None,
                pending: VecDeque::new(),
            };
            thread::spawn(move || producer.run())
        });
        let threads = threads.collect();
        IdempotentLoad { shared, threads }
    }

    /// The number of acknowledged records.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::SeqCst)
    }

    /// The number of assigned producer ids.
    pub fn sessions(&self) -> u64 {
        self.shared.sessions.load(Ordering::SeqCst)
    }

    /// True if each partition has acknowledged a batch that was first sent after `since`.
    pub fn has_written_since(&self, since: Instant) -> bool {
        self.shared.writes.iter().all(|writes| {
            let writes = writes.lock().expect("no producer panics");
            writes.last().is_some_and(|write| write.began >= since)
        })
    }

    /// The number of responses by error code so far.
    pub fn codes(&self) -> BTreeMap<i16, u64> {
        self.shared.codes.lock().expect("no producer panics").clone()
    }

    /// Stops the producers after everything that they sent was acknowledged.
    ///
    /// # Errors
    /// A producer got an error that cannot be retried, or a batch is refused again and again.
    pub fn stop(self) -> Result<IdempotentOutcome> {
        self.stop_within(STOP_TIMEOUT)
    }

    /// The same, with another time limit for the last acknowledgements.
    pub fn stop_within(mut self, timeout: Duration) -> Result<IdempotentOutcome> {
        self.shared.stop.store(true, Ordering::SeqCst);
        let are_finished = || self.threads.iter().all(JoinHandle::is_finished);
        let ended = wait::holds(timeout, are_finished);
        ensure!(ended, "batches wait for {timeout:?}; codes so far: {:?}", self.codes());
        let mut outcome = IdempotentOutcome {
            histories: Vec::new(),
            sessions: Vec::new(),
            resent: 0,
            codes: BTreeMap::new(),
            writes: Vec::new(),
        };
        for thread in std::mem::take(&mut self.threads) {
            let produced = thread.join().expect("a producer never panics")?;
            outcome.histories.push(produced.history);
            outcome.sessions.extend(produced.sessions);
            outcome.resent += produced.resent;
        }
        outcome.codes = self.codes();
        let writes = self.shared.writes.iter();
        outcome.writes =
            writes.map(|writes| writes.lock().expect("no producer panics").clone()).collect();
        Ok(outcome)
    }
}

impl Drop for IdempotentLoad {
    /// The producers of a failed test must not run on.
    fn drop(&mut self) {
        self.shared.abandon.store(true, Ordering::SeqCst);
    }
}

impl IdempotentOutcome {
    /// Reads all partitions and checks that every value is there once and in order.
    pub fn find_anomalies(&self, address: SocketAddr, topic: &str) -> Result<Vec<Anomaly>> {
        self.find_anomalies_at(&vec![address; self.histories.len()], topic)
    }

    /// The same, with the leader of each partition.
    pub fn find_anomalies_at(&self, leaders: &[SocketAddr], topic: &str) -> Result<Vec<Anomaly>> {
        ensure!(leaders.len() == self.histories.len(), "{} leaders", leaders.len());
        let mut anomalies = Vec::new();
        for ((partition, history), leader) in (0..).zip(&self.histories).zip(leaders) {
            let mut client = KafkaClient::connect(*leader)?;
            let read = read_values(&mut client, topic, partition)?;
            anomalies.extend(check(history, &read));
            // Everything was acknowledged, but resent batches can lack an offset.
            if read.len() != history.sent.len() {
                let (expected, found) = (history.sent.len() as i64, read.len() as i64);
                anomalies.push(Anomaly::Offsets { expected, found });
            }
        }
        Ok(anomalies)
    }
}

/// A producer id with the sequence of its next record.
#[derive(Debug, Clone, Copy)]
struct ProducerSession {
    producer: i64,
    epoch: i16,
    next: i32,
    batches: u64,
}

/// A batch without a response.
#[derive(Debug, Clone)]
struct PendingBatch {
    first: usize,
    began: Instant,
    bytes: Vec<u8>,
}

struct Producer {
    shared: Arc<Shared>,
    number: usize,
    /// `None` if there is only one broker.
    search: Option<BrokerSearch>,
    produced: ProducerResult,
    session: Option<ProducerSession>,
    pending: VecDeque<PendingBatch>,
}

impl Producer {
    fn run(mut self) -> Result<ProducerResult> {
        while !(self.abandoned() || self.stopping() && self.pending.is_empty()) {
            let connected = match &mut self.search {
                Some(search) => search.connect(),
                None => KafkaClient::connect(self.shared.brokers[0]),
            };
            let Ok(client) = connected else {
                crate::wait::pause(RETRY_INTERVAL);
                continue;
            };
            match self.run_connection(client) {
                Ok(()) => {}
                // The connection broke, so all pending batches are sent again.
                Err(error) if error.downcast_ref::<std::io::Error>().is_some() => {
                    crate::wait::pause(RETRY_INTERVAL);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(self.produced)
    }

    fn stopping(&self) -> bool {
        self.shared.stop.load(Ordering::SeqCst)
    }

    fn abandoned(&self) -> bool {
        self.shared.abandon.load(Ordering::SeqCst)
    }

    /// Sends batches until the connection breaks, the producer ends, or another broker may serve the
    /// partition.
    fn run_connection(&mut self, mut client: KafkaClient) -> Result<()> {
        loop {
            for waiting in &self.pending {
                client.send_produce(
                    &self.shared.topic,
                    self.number as i32,
                    waiting.bytes.clone(),
                )?;
                self.produced.resent += 1;
            }
            let mut in_flight = self.pending.len();
            loop {
                // In a cluster the batches are sent in groups. A pause between the batches would
                // delay the reading of responses, and make their times wrong.
                let is_cluster = self.search.is_some();
                let may_send = !is_cluster || in_flight == 0;
                if may_send {
                    thread::sleep(if is_cluster { self.shared.pause } else { Duration::ZERO });
                }
                while may_send
                    && in_flight < IN_FLIGHT
                    && !self.stopping()
                    && self.has_session(&mut client)?
                {
                    self.send(&mut client)?;
                    in_flight += 1;
                }
                if self.abandoned() {
                    return Ok(());
                }
                if in_flight == 0 {
                    if self.stopping() {
                        return Ok(());
                    }
                    crate::wait::pause(RETRY_INTERVAL);
                    continue;
                }
                let answer = client.receive_produced()?;
                in_flight -= 1;
                match answer.code {
                    code::NONE => self.acknowledge(Some(answer.base_offset))?,
                    code::DUPLICATE_SEQUENCE_NUMBER => self.acknowledge(None)?,
                    refused => {
                        self.count(refused)?;
                        break;
                    }
                }
            }
            if self.search.is_some() {
                crate::wait::pause(RETRY_INTERVAL);
                return Ok(());
            }
            // The batches after a refused one are also refused, or are duplicates. All of them are
            // sent again.
            for _ in 0..in_flight {
                client.receive_produced()?;
            }
            crate::wait::pause(RETRY_INTERVAL);
        }
    }

    /// Requests a producer id if there is none, or if the old one was used long enough. Returns
    /// whether there is one.
    fn has_session(&mut self, client: &mut KafkaClient) -> Result<bool> {
        let worn = |session: &ProducerSession| session.batches >= self.shared.session_batches;
        if self.session.as_ref().is_some_and(|session| !worn(session)) {
            return Ok(true);
        }
        if !self.pending.is_empty() {
            return Ok(false);
        }
        let (answer, producer, epoch) = client.init_producer()?;
        if answer != code::NONE {
            self.count(answer)?;
            crate::wait::pause(RETRY_INTERVAL);
            return Ok(false);
        }
        self.produced.sessions.push(producer);
        self.shared.sessions.fetch_add(1, Ordering::SeqCst);
        self.session = Some(ProducerSession { producer, epoch, next: 0, batches: 0 });
        Ok(true)
    }

    fn send(&mut self, client: &mut KafkaClient) -> Result<()> {
        if self.search.is_none() {
            thread::sleep(self.shared.pause);
        }
        let count = self.shared.batch_records;
        let first = self.produced.history.sent.len();
        let values = (first..first + count).map(|place| format!("{}-{place}", self.number));
        self.produced.history.sent.extend(values);
        let sent = &self.produced.history.sent[first..];
        let records: Vec<PlainRecord> =
            sent.iter().map(|value| PlainRecord::value(value.as_str())).collect();
        let session = self.session.as_mut().context("a session")?;
        let bytes = batch::with_session(
            batch::encode(&records),
            session.producer,
            session.epoch,
            session.next,
        );
        session.next += i32::try_from(count)?;
        session.batches += 1;
        let began = Instant::now();
        self.pending.push_back(PendingBatch { first, began, bytes: bytes.clone() });
        client.send_produce(&self.shared.topic, self.number as i32, bytes)
    }

    fn acknowledge(&mut self, base_offset: Option<i64>) -> Result<()> {
        let oldest = self.pending.pop_front().context("a response without a request")?;
        if let Some(base) = base_offset.filter(|base| *base >= 0) {
            let places = oldest.first..oldest.first + self.shared.batch_records;
            self.produced.history.acknowledged.extend(places.zip(base..));
        }
        let offset = base_offset.unwrap_or(-1);
        let write = TimedWrite { began: oldest.began, took: oldest.began.elapsed(), offset };
        self.shared.writes[self.number].lock().expect("no producer panics").push(write);
        self.shared.acknowledged.fetch_add(self.shared.batch_records as u64, Ordering::SeqCst);
        Ok(())
    }

    fn count(&self, refused: i16) -> Result<()> {
        *self.shared.codes.lock().expect("no producer panics").entry(refused).or_default() += 1;
        match refused {
            code::UNKNOWN_PRODUCER_ID | code::INVALID_PRODUCER_EPOCH => {
                bail!("producer {}: code {refused}", self.number)
            }
            _ => Ok(()),
        }
    }
}
