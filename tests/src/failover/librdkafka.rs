//! An idempotent producer of librdkafka, with its default timeouts, that writes during all faults.

use crate::checker::{Anomaly, ProducerHistory, check, read_values};
use crate::kafka::KafkaClient;
use crate::{kcat, wait};
use anyhow::{Context, Result, ensure};
use std::io::Write;
use std::net::SocketAddr;
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The log of this producer. It has one partition.
pub const LIBRDKAFKA_LOG: &str = "librdkafka";
/// The pause between two records.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// After the last fault, librdkafka may wait for the end of a request (30 s) on a lost connection.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(90);

/// kcat, and a thread that gives it numbered lines. Dropping this ends both.
#[derive(Debug)]
pub struct LibrdkafkaProducer {
    kcat: Child,
    /// The thread ends when the sender is dropped, and returns its lines.
    feeder: Option<(mpsc::Sender<()>, JoinHandle<Vec<String>>)>,
}

impl LibrdkafkaProducer {
    /// Starts kcat.
    pub fn start(broker: SocketAddr) -> Result<LibrdkafkaProducer> {
        let mut command = kcat::command(broker);
        // `-E` continues while no broker can be reached.
        command.args(["-P", "-E", "-q", "-t", LIBRDKAFKA_LOG, "-X", "enable.idempotence=true"]);
        let mut kcat = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let mut input = kcat.stdin.take().context("a pipe")?;
        let (stop, stopped) = mpsc::channel();
        let feeder = thread::spawn(move || {
            let mut sent = Vec::new();
            while stopped.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let value = format!("{:064}", sent.len());
                if input.write_all(format!("{value}\n").as_bytes()).is_err() {
                    break;
                }
                sent.push(value);
            }
            sent
        });
        Ok(LibrdkafkaProducer { kcat, feeder: Some((stop, feeder)) })
    }

    /// Waits until all lines are acknowledged, and compares them with the log.
    pub fn finish(mut self, broker: SocketAddr) -> Result<Vec<Anomaly>> {
        let (stop, feeder) = self.feeder.take().context("the thread runs")?;
        drop(stop);
        let sent = feeder.join().expect("the thread never panics");
        let status = wait::until(FLUSH_TIMEOUT, || self.kcat.try_wait().ok().flatten());
        ensure!(status.is_some_and(|status| status.success()), "kcat has ended with {status:?}");
        println!("librdkafka has written {} records", sent.len());
        let read = wait::until(FLUSH_TIMEOUT, || {
            let leader = KafkaClient::connect(broker).ok()?.leaders(LIBRDKAFKA_LOG).ok()?[0]?;
            read_values(&mut KafkaClient::connect(leader).ok()?, LIBRDKAFKA_LOG, 0).ok()
        });
        let acknowledged = (0..sent.len()).zip(0..).collect();
        Ok(check(&ProducerHistory { sent, acknowledged }, &read.context("the log cannot be read")?))
    }
}

impl Drop for LibrdkafkaProducer {
    fn drop(&mut self) {
        let _ = self.kcat.kill();
        let _ = self.kcat.wait();
    }
}
