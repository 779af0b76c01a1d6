//! Producers that run through all faults and record every response.
//!
//! Each producer has its own partition and several requests in flight. It never resends a value:
//! if a response is missing, the values of that request may exist or not.

use crate::batch::{self, PlainRecord};
use crate::checker::{Anomaly, ProducerHistory, check, read_values};
use crate::kafka::{KafkaClient, code};
use anyhow::Result;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The pause before a retry. Without it the producers would keep the machine busy while the node
/// is stopped.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);
/// Padding in each value.
const PADDING: &str = "----------------------------------------------------------------";

/// The settings of the producers.
#[derive(Debug, Clone)]
pub struct LoadPlan {
    /// The address for Kafka clients. It stays the same over restarts.
    pub address: SocketAddr,
    /// The topic.
    pub topic: String,
    /// The number of producers. Each one writes to the partition with its number.
    pub producers: usize,
    /// Records in a batch.
    pub batch_records: usize,
    /// Batches in flight per producer.
    pub in_flight: usize,
}

/// Running producers.
#[derive(Debug)]
pub struct ProducerLoad {
    plan: LoadPlan,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<ProducerHistory>>,
}

#[derive(Debug)]
struct Shared {
    stop: AtomicBool,
    acknowledged: AtomicU64,
    in_flight: Vec<AtomicUsize>,
    /// The number of responses by error code.
    codes: Mutex<BTreeMap<i16, u64>>,
    /// The number of broken connections.
    broken: AtomicU64,
}

/// The result of all producers.
#[derive(Debug)]
pub struct LoadOutcome {
    /// The history of each partition.
    pub histories: Vec<ProducerHistory>,
    /// The number of responses by error code.
    pub codes: BTreeMap<i16, u64>,
    /// The number of broken connections.
    pub broken: u64,
}

impl ProducerLoad {
    /// Starts the producers.
    pub fn start(plan: LoadPlan) -> ProducerLoad {
        let shared = Arc::new(Shared {
            stop: AtomicBool::new(false),
            acknowledged: AtomicU64::new(0),
            in_flight: (0..plan.producers).map(|_| AtomicUsize::new(0)).collect(),
            codes: Mutex::default(),
            broken: AtomicU64::new(0),
        });
        let threads = (0..plan.producers).map(|number| {
            let producer = Producer {
                plan: plan.clone(),
                shared: Arc::clone(&shared),
                number,
                history: ProducerHistory::default(),
            };
            thread::spawn(move || producer.run())
        });
        ProducerLoad { threads: threads.collect(), plan, shared }
    }

    /// The number of acknowledged records.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::SeqCst)
    }

    /// The number of producers that wait for a response.
    pub fn producers_in_flight(&self) -> usize {
        self.shared.in_flight.iter().filter(|count| count.load(Ordering::SeqCst) > 0).count()
    }

    /// The number of broken connections.
    pub fn broken(&self) -> u64 {
        self.shared.broken.load(Ordering::SeqCst)
    }

    /// Stops the producers after their last responses.
    pub fn stop(self) -> LoadOutcome {
        self.shared.stop.store(true, Ordering::SeqCst);
        let histories = self
            .threads
            .into_iter()
            .map(|thread| thread.join().expect("a producer never panics"))
            .collect();
        let codes = self.shared.codes.lock().expect("no producer panics").clone();
        LoadOutcome { histories, codes, broken: self.shared.broken.load(Ordering::SeqCst) }
    }

    /// The settings of the producers.
    pub fn plan(&self) -> &LoadPlan {
        &self.plan
    }
}

impl LoadOutcome {
    /// The number of acknowledged records.
    pub fn acknowledged(&self) -> usize {
        self.histories.iter().map(|history| history.acknowledged.len()).sum()
    }

    /// Reads all partitions and checks them.
    pub fn find_anomalies(&self, address: SocketAddr, topic: &str) -> Result<Vec<Anomaly>> {
        let mut client = KafkaClient::connect(address)?;
        let mut anomalies = Vec::new();
        for (partition, history) in (0..).zip(&self.histories) {
            anomalies.extend(check(history, &read_values(&mut client, topic, partition)?));
        }
        Ok(anomalies)
    }
}

struct Producer {
    plan: LoadPlan,
    shared: Arc<Shared>,
    number: usize,
    history: ProducerHistory,
}

impl Producer {
    fn run(mut self) -> ProducerHistory {
        while !self.stopping() {
            let Ok(client) = KafkaClient::connect(self.plan.address) else {
                crate::wait::pause(RETRY_INTERVAL);
                continue;
            };
            if self.produce(client).is_err() {
                self.shared.broken.fetch_add(1, Ordering::SeqCst);
            }
            self.shared.in_flight[self.number].store(0, Ordering::SeqCst);
        }
        self.history
    }

    fn stopping(&self) -> bool {
        self.shared.stop.load(Ordering::SeqCst)
    }

    /// Keeps requests in flight until the connection breaks or the producer is stopped.
    fn produce(&mut self, mut client: KafkaClient) -> Result<()> {
        let mut waiting = VecDeque::new();
        loop {
            crate::wait::pause(Duration::ZERO);
            while waiting.len() < self.plan.in_flight && !self.stopping() {
                waiting.push_back(self.send(&mut client)?);
                self.shared.in_flight[self.number].store(waiting.len(), Ordering::SeqCst);
            }
            let Some(first) = waiting.front().copied() else { return Ok(()) };
            let produced = client.receive_produced()?;
            waiting.pop_front();
            self.shared.in_flight[self.number].store(waiting.len(), Ordering::SeqCst);
            if produced.code == code::NONE {
                self.acknowledge(first, produced.base_offset);
            } else {
                *self
                    .shared
                    .codes
                    .lock()
                    .expect("no producer panics")
                    .entry(produced.code)
                    .or_default() += 1;
                crate::wait::pause(RETRY_INTERVAL);
            }
        }
    }

    /// Sends new values. Returns the index of the first one.
    fn send(&mut self, client: &mut KafkaClient) -> Result<usize> {
        let first = self.history.sent.len();
        let values = (first..first + self.plan.batch_records)
            .map(|place| format!("{}-{place}{PADDING}", self.number));
        self.history.sent.extend(values);
        let records: Vec<PlainRecord> = self.history.sent[first..]
            .iter()
            .map(|value| PlainRecord::value(value.as_str()))
            .collect();
        client.send_produce(&self.plan.topic, self.number as i32, batch::encode(&records))?;
        Ok(first)
    }

    fn acknowledge(&mut self, first: usize, base_offset: i64) {
        let places = first..first + self.plan.batch_records;
        self.history.acknowledged.extend(places.zip(base_offset..));
        self.shared.acknowledged.fetch_add(self.plan.batch_records as u64, Ordering::SeqCst);
    }
}
