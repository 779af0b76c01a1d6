//! A writer and a reader of one log. The writer records the latency of each write, so that writes
//! before, during and after a fault can be compared.

use crate::batch::{self, PlainRecord};
use crate::kafka::{KafkaClient, code};
use anyhow::Result;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The pause between two writes, so that a phase has hundreds of them and not thousands.
const WRITE_INTERVAL: Duration = Duration::from_millis(3);

/// An acknowledged write of one record.
#[derive(Debug, Clone, Copy)]
pub struct TimedWrite {
    /// When it was sent.
    pub began: Instant,
    /// The time until it was acknowledged.
    pub took: Duration,
    /// The offset of the record.
    pub offset: i64,
}

/// The state that the threads share with the test.
#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    writes: Mutex<Vec<TimedWrite>>,
    read: AtomicU64,
    errors: Mutex<Vec<String>>,
}

/// The function that one of the threads runs until it is stopped.
type Worker = fn(SocketAddr, &str, &Shared) -> Result<()>;

/// A running writer and reader.
#[derive(Debug)]
pub struct WriteJournal {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl WriteJournal {
    /// Starts to write to partition 0 of a log, and to read it from the start.
    pub fn start(address: SocketAddr, log: &str) -> WriteJournal {
        let shared = Arc::new(Shared::default());
        let work: [Worker; 2] = [write, read];
        let threads = work.map(|work| {
            let (shared, log) = (Arc::clone(&shared), log.to_owned());
            thread::spawn(move || {
                if let Err(error) = work(address, &log, &shared) {
                    shared.fail(format!("{error:#}"));
                }
            })
        });
        WriteJournal { shared, threads: threads.into() }
    }

    /// The number of acknowledged writes.
    pub fn written(&self) -> usize {
        self.shared.writes.lock().expect("the writer never panics").len()
    }

    /// The number of records that were read.
    pub fn read(&self) -> u64 {
        self.shared.read.load(Ordering::SeqCst)
    }

    /// All errors so far.
    pub fn errors(&self) -> Vec<String> {
        self.shared.errors.lock().expect("no thread panics").clone()
    }

    /// Stops both threads. Returns all writes and errors.
    pub fn stop(self) -> (Vec<TimedWrite>, Vec<String>) {
        self.shared.stop.store(true, Ordering::SeqCst);
        for thread in self.threads {
            thread.join().expect("neither ever panics");
        }
        let writes = self.shared.writes.lock().expect("the writer never panics").clone();
        let errors = self.shared.errors.lock().expect("no thread panics").clone();
        (writes, errors)
    }
}

impl Shared {
    fn stopping(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    fn fail(&self, error: String) {
        self.errors.lock().expect("no thread panics").push(error);
    }
}

fn write(address: SocketAddr, log: &str, shared: &Shared) -> Result<()> {
    let mut client = KafkaClient::connect(address)?;
    while !shared.stopping() {
        let began = Instant::now();
        let bytes = batch::encode(&[PlainRecord::value("written")]);
        let produced = client.produce(log, 0, bytes)?;
        let write = TimedWrite { began, took: began.elapsed(), offset: produced.base_offset };
        match produced.code {
            code::NONE => shared.writes.lock().expect("no thread panics").push(write),
            refused => shared.fail(format!("a write was refused with {refused}")),
        }
        crate::wait::pause(WRITE_INTERVAL);
    }
    Ok(())
}

fn read(address: SocketAddr, log: &str, shared: &Shared) -> Result<()> {
    let mut client = KafkaClient::connect(address)?;
    let mut next = 0;
    while !shared.stopping() {
        let fetched = client.fetch(log, 0, next)?;
        if fetched.code != code::NONE {
            shared.fail(format!("a fetch was refused with {}", fetched.code));
        }
        for batch in fetched.batches {
            if batch.base_offset != next {
                shared.fail(format!("offset {} came after {next}", batch.base_offset));
            }
            next = batch.base_offset + i64::from(batch.record_count);
            shared.read.store(next as u64, Ordering::SeqCst);
        }
        crate::wait::pause(WRITE_INTERVAL);
    }
    Ok(())
}

/// The writes that began and ended in a period.
pub fn between(writes: &[TimedWrite], from: Instant, to: Instant) -> Vec<TimedWrite> {
    let inside = |write: &&TimedWrite| write.began >= from && write.began + write.took <= to;
    writes.iter().filter(inside).copied().collect()
}

/// The latency that `percent` of the writes do not exceed.
///
/// # Panics
/// There are no writes.
pub fn percentile(writes: &[TimedWrite], percent: usize) -> Duration {
    let mut all: Vec<Duration> = writes.iter().map(|write| write.took).collect();
    all.sort_unstable();
    all[(all.len() * percent / 100).min(all.len() - 1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_and_percentiles() {
        let start = Instant::now();
        let at = |millis| TimedWrite {
            began: start + Duration::from_millis(millis),
            took: Duration::from_millis(millis),
            offset: 0,
        };
        let writes: Vec<TimedWrite> = (0..100).map(at).collect();
        let phase = between(&writes, start, start + Duration::from_millis(50));
        assert_eq!(phase.len(), 26, "those that also ended in it");
        assert_eq!(percentile(&writes, 50), Duration::from_millis(50));
        assert_eq!(percentile(&writes, 100), Duration::from_millis(99));
    }
}
