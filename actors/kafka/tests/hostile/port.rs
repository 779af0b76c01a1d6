//! Sends mutants over a socket to a real listener.

use crate::mutation::Mutator;
use crate::recordings::Recording;
use crate::{ALLOCATOR, node};
use pyralog_kafka::{KafkaArguments, KafkaSettings, ProducerIdSource, kafka_children};
use pyralog_model::{ApiError, ProducerId};
use std::future::ready;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// ApiVersions v0 with a correlation id that no recording has.
const PROBE: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0x77, 0x77, 0x77, 0x77, 0xff, 0xff];

/// How often a mutant that allocated too much is repeated, because other threads of the node
/// allocate memory, too.
const REPETITIONS: usize = 3;

/// The client disconnects after this time, because a mutant may be a request that waits for hours.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(200);

/// A client that allocates no memory while it sends.
pub struct Client {
    address: SocketAddr,
    stream: Option<TcpStream>,
    buffer: Vec<u8>,
}

/// Producer ids from a counter.
#[derive(Default)]
struct CountedProducerIds(AtomicU64);

impl ProducerIdSource for CountedProducerIds {
    fn next(&self) -> Pin<Box<dyn Future<Output = Result<ProducerId, ApiError>> + Send>> {
        Box::pin(ready(Ok(ProducerId(self.0.fetch_add(1, Ordering::Relaxed)))))
    }
}

/// Starts a node whose listener does not create logs automatically.
pub async fn start() -> SocketAddr {
    let mut pyramid = node::machine().start().await;
    let (mut children, groups, shares) = node::children(&pyramid.shen);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let settings = KafkaSettings { auto_create_logs: false, ..KafkaSettings::default() };
    let producer_ids = Arc::new(CountedProducerIds::default());
    let arguments = KafkaArguments {
        listeners: Arc::from([listener]),
        access: node::open_access(),
        shen: pyramid.shen.clone(),
        groups,
        shares,
        producer_ids,
        settings,
        metrics: Default::default(),
    };
    children.extend(kafka_children(arguments));
    pyramid.supervise(children).await;
    address
}

impl Client {
    pub fn new(address: SocketAddr) -> Client {
        Client { address, stream: None, buffer: vec![0; 256 * 1024] }
    }

    /// Sends `frame` and then a probe. Returns false if the server closes the connection, or does not
    /// respond in time.
    fn survives(&mut self, frame: &[u8]) -> bool {
        let stream = self.stream.get_or_insert_with(|| {
            let stream = TcpStream::connect(self.address).expect("the port is open");
            stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).expect("a timeout can be set");
            stream.set_nodelay(true).expect("the option can be set");
            stream
        });
        let sent = stream
            .write_all(&(frame.len() as u32).to_be_bytes())
            .and_then(|()| stream.write_all(frame))
            .and_then(|()| stream.write_all(&PROBE));
        let survived = sent.is_ok() && answered(stream, &mut self.buffer);
        if !survived {
            self.stream = None;
        }
        survived
    }

    /// Sends `turns` mutants. Returns how many did not close the connection, and the largest peak of
    /// the allocated memory.
    pub fn send_mutants(&mut self, recordings: &[Recording], turns: usize) -> (usize, usize) {
        let mut mutator = Mutator::new(0xd00d + pyralog_effort::seed_offset());
        let (mut survived, mut worst) = (0, 0);
        for turn in 0..turns {
            let frame = mutator.mutate(&recordings[turn % recordings.len()].frame);
            let (is_open, mut peak) = self.send_counted(&frame);
            survived += usize::from(is_open);
            // The node in this process does other work meanwhile. A mutant that allocates too much
            // does so every time.
            for _ in 0..REPETITIONS {
                if !crate::is_within(peak, &frame) {
                    peak = peak.min(self.send_counted(&frame).1);
                }
            }
            crate::check_bound(peak, &frame);
            worst = worst.max(peak);
        }
        (survived, worst)
    }

    /// The lowest peak of the allocated memory in some repetitions of a request.
    pub fn lowest_peak(&mut self, frame: &[u8]) -> usize {
        (0..20).map(|_| self.send_counted(frame).1).min().expect("there are repetitions")
    }

    /// Sends `frame`. Returns whether the connection is still open, and the peak of the allocated
    /// memory.
    fn send_counted(&mut self, frame: &[u8]) -> (bool, usize) {
        let before = ALLOCATOR.current_usage();
        ALLOCATOR.reset_peak_usage();
        let is_open = self.survives(frame);
        (is_open, ALLOCATOR.peak_usage().saturating_sub(before))
    }
}

/// Reads responses until that of the probe.
fn answered(stream: &mut TcpStream, buffer: &mut [u8]) -> bool {
    loop {
        let mut length = [0; 4];
        if stream.read_exact(&mut length).is_err() {
            return false;
        }
        let length = u32::from_be_bytes(length) as usize;
        let Some(response) = buffer.get_mut(..length) else {
            return false;
        };
        if stream.read_exact(response).is_err() {
            return false;
        }
        if response.starts_with(&[0x77; 4]) {
            return true;
        }
    }
}
