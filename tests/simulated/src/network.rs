//! The network between the nodes, in memory. It behaves like TCP: the bytes of a connection arrive in
//! order or not at all. A cut holds them back, and after ten seconds it breaks the connection.

use pyralog_cluster::{ServiceFuture, SimulatedNetwork, SimulatedSocket};
use pyralog_env::sim::SeededRandom;
use pyralog_scheduler::elapsed;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::ReadBuf;

const HOSTS_MAX: usize = 32;
/// A connection breaks when its bytes or probes cannot pass for this time.
const BREAK_AFTER: Duration = Duration::from_secs(10);
const BREAK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time until a request to connect that got no answer is repeated.
const CONNECT_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A message takes 100 µs and up to this many more.
const JITTER_MICROS: u64 = 900;

/// The handle. Hosts have numbers.
#[derive(Clone)]
pub struct Network(Arc<(Mutex<NetworkState>, Condvar)>);

struct NetworkState {
    random: SeededRandom,
    hosts: Vec<Host>,
    /// The address of each host, in the order in which they were first named.
    addresses: Vec<SocketAddr>,
    /// By sender and receiver.
    routes: Vec<[Route; HOSTS_MAX]>,
    /// The two directions of a connection have the numbers `n` and `n ^ 1`.
    pipes: Vec<Pipe>,
    /// When the readers of pipes must be woken.
    arrivals: BinaryHeap<Reverse<(Duration, usize)>>,
    messages_sent: u64,
}

#[derive(Default)]
struct Host {
    has_power: bool,
    is_listening: bool,
    /// The pipes that connections read, until they are accepted.
    backlog: VecDeque<usize>,
    acceptor: Option<Waker>,
}

/// Faults may overlap, so cuts are counted and delays are added.
#[derive(Default, Clone, Copy)]
struct Route {
    cuts: u32,
    cut_since: Duration,
    delay: Duration,
}

#[derive(Default)]
struct Pipe {
    from: usize,
    to: usize,
    /// Each has the time of its arrival. An empty one is the end of the bytes.
    messages: VecDeque<(Duration, Vec<u8>)>,
    is_writer_closed: bool,
    is_reader_closed: bool,
    /// When the sender lost its power. The reader does not notice that at once.
    orphaned_at: Option<Duration>,
    is_broken: bool,
    reader: Option<Waker>,
}

impl Pipe {
    fn wake(&mut self) {
        self.reader.take().into_iter().for_each(Waker::wake);
    }
}

impl NetworkState {
    fn host_at(&mut self, address: SocketAddr) -> usize {
        self.addresses.iter().position(|known| *known == address).unwrap_or_else(|| {
            assert!(self.addresses.len() < HOSTS_MAX, "the network has too many hosts");
            self.addresses.push(address);
            self.addresses.len() - 1
        })
    }

    fn latency(&mut self, from: usize, to: usize) -> Duration {
        Duration::from_micros(100 + self.random.below(JITTER_MICROS)) + self.routes[from][to].delay
    }

    fn send(&mut self, number: usize, bytes: Vec<u8>) {
        let arrival = elapsed() + self.latency(self.pipes[number].from, self.pipes[number].to);
        let messages = &mut self.pipes[number].messages;
        let arrival = messages.back().map_or(arrival, |(last, _)| arrival.max(*last));
        messages.push_back((arrival, bytes));
        self.arrivals.push(Reverse((arrival, number)));
        self.messages_sent += 1;
    }

    fn close_writer(&mut self, number: usize) {
        if !std::mem::replace(&mut self.pipes[number].is_writer_closed, true) {
            self.send(number, Vec::new());
        }
    }

    fn break_silent_connections(&mut self) {
        for number in 0..self.pipes.len() {
            let pipe = &self.pipes[number];
            let route = &self.routes[pipe.from][pipe.to];
            let since = pipe.orphaned_at.or((route.cuts > 0).then_some(route.cut_since));
            if !pipe.is_broken && since.is_some_and(|since| elapsed() > since + BREAK_AFTER) {
                for pipe in [number, number ^ 1] {
                    self.pipes[pipe].is_broken = true;
                    self.pipes[pipe].wake();
                }
            }
        }
    }

    /// `None` if no answer arrives.
    fn connect(&mut self, from: usize, to: usize) -> Option<io::Result<usize>> {
        let is_cut = self.routes[from][to].cuts + self.routes[to][from].cuts > 0;
        if is_cut || !self.hosts[to].has_power {
            return None;
        }
        if !self.hosts[to].is_listening {
            return Some(Err(ErrorKind::ConnectionRefused.into()));
        }
        let number = self.pipes.len();
        self.pipes.push(Pipe { from: to, to: from, ..Pipe::default() });
        self.pipes.push(Pipe { from, to, ..Pipe::default() });
        self.hosts[to].backlog.push_back(number ^ 1);
        self.hosts[to].acceptor.take().into_iter().for_each(Waker::wake);
        Some(Ok(number))
    }
}

impl Network {
    /// The number of hosts that a network can have.
    pub const HOSTS_MAX: usize = HOSTS_MAX;

    /// Starts the thread that delivers the bytes. The seed chooses their delays.
    pub fn start(seed: u64) -> Network {
        let state = NetworkState {
            random: SeededRandom::new(seed),
            hosts: (0..HOSTS_MAX).map(|_| Host { has_power: true, ..Host::default() }).collect(),
            addresses: Vec::new(),
            routes: vec![[Route::default(); HOSTS_MAX]; HOSTS_MAX],
            pipes: Vec::new(),
            arrivals: BinaryHeap::new(),
            messages_sent: 0,
        };
        let network = Network(Arc::new((Mutex::new(state), Condvar::new())));
        let delivering = network.clone();
        std::thread::spawn(move || delivering.deliver());
        network
    }

    /// The number of the host with this address for links. A new address gets the next number.
    pub fn host_at(&self, address: SocketAddr) -> usize {
        self.lock().host_at(address)
    }

    /// A process of this host begins to listen.
    pub fn attach(&self, host: usize) -> Arc<dyn SimulatedNetwork> {
        self.change(|state| {
            state.hosts[host] = Host { has_power: true, is_listening: true, ..Host::default() };
            // The host answers the connections from before a power cut with a reset.
            for number in 0..state.pipes.len() {
                if state.pipes[number].from == host && state.pipes[number].orphaned_at.is_some() {
                    state.close_writer(number);
                }
            }
        });
        Arc::new(HostNetwork { network: self.clone(), host })
    }

    /// The process of this host has ended. If the host has power, it closes the connections.
    pub fn detach(&self, host: usize, has_power: bool) {
        self.change(|state| {
            state.hosts[host] = Host { has_power, ..Host::default() };
            for number in 0..state.pipes.len() {
                match &mut state.pipes[number] {
                    pipe if pipe.to == host => (pipe.is_reader_closed, pipe.reader) = (true, None),
                    pipe if pipe.from != host => {}
                    _ if has_power => state.close_writer(number),
                    pipe => _ = pipe.orphaned_at.get_or_insert(elapsed()),
                }
            }
        });
    }

    /// The number of writes to all connections.
    pub fn messages_sent(&self) -> u64 {
        self.lock().messages_sent
    }

    /// Holds back the bytes in one direction until [`mend`](Network::mend).
    pub fn cut(&self, from: usize, to: usize) {
        let route = &mut self.lock().routes[from][to];
        if route.cuts == 0 {
            route.cut_since = elapsed();
        }
        route.cuts += 1;
    }

    /// Ends one [`cut`](Network::cut).
    pub fn mend(&self, from: usize, to: usize) {
        let mut state = self.lock();
        state.routes[from][to].cuts -= 1;
        let pipes = state.pipes.iter_mut();
        pipes.filter(|pipe| (pipe.from, pipe.to) == (from, to)).for_each(Pipe::wake);
    }

    /// Delays the bytes in one direction.
    pub fn add_delay(&self, from: usize, to: usize, delay: Duration) {
        self.lock().routes[from][to].delay += delay;
    }

    /// Ends one [`add_delay`](Network::add_delay).
    pub fn remove_delay(&self, from: usize, to: usize, delay: Duration) {
        self.lock().routes[from][to].delay -= delay;
    }

    fn lock(&self) -> MutexGuard<'_, NetworkState> {
        self.0.0.lock().unwrap()
    }

    /// Makes a change that may send messages.
    fn change<T>(&self, change: impl FnOnce(&mut NetworkState) -> T) -> T {
        let mut state = self.lock();
        let next = state.arrivals.peek().copied();
        let result = change(&mut state);
        if state.arrivals.peek().copied() != next {
            self.0.1.notify_one();
        }
        result
    }

    /// Wakes readers when their bytes arrive. Never returns.
    fn deliver(&self) {
        let (mut state, mut check_at) = (self.lock(), Duration::ZERO);
        loop {
            let now = elapsed();
            if now >= check_at {
                state.break_silent_connections();
                check_at = now + BREAK_CHECK_INTERVAL;
            }
            match state.arrivals.peek().copied() {
                Some(Reverse((arrival, number))) if arrival <= now => {
                    state.arrivals.pop();
                    state.pipes[number].wake();
                }
                next => {
                    let until = next.map_or(check_at, |next| next.0.0.min(check_at));
                    state = self.0.1.wait_timeout(state, until - now).unwrap().0;
                }
            }
        }
    }
}

struct HostNetwork {
    network: Network,
    host: usize,
}

impl SimulatedNetwork for HostNetwork {
    fn connect(&self, address: SocketAddr) -> ServiceFuture<io::Result<Box<dyn SimulatedSocket>>> {
        let (network, from, to) = (self.network.clone(), self.host, self.network.host_at(address));
        Box::pin(async move {
            loop {
                let latency = network.lock().latency(from, to);
                tokio::time::sleep(latency).await;
                let answer = network.lock().connect(from, to);
                match answer {
                    Some(pipe) => return Ok(Box::new(MemorySocket { network, pipe: pipe? }) as _),
                    None => tokio::time::sleep(CONNECT_RETRY_INTERVAL).await,
                }
            }
        })
    }

    fn accept(&self) -> ServiceFuture<(Box<dyn SimulatedSocket>, SocketAddr)> {
        let (network, host) = (self.network.clone(), self.host);
        Box::pin(std::future::poll_fn(move |context| {
            let mut state = network.lock();
            let Some(pipe) = state.hosts[host].backlog.pop_front() else {
                state.hosts[host].acceptor = Some(context.waker().clone());
                return Poll::Pending;
            };
            let socket = Box::new(MemorySocket { network: network.clone(), pipe });
            Poll::Ready((socket as _, state.addresses[state.pipes[pipe].from]))
        }))
    }
}

struct MemorySocket {
    network: Network,
    /// The pipe that this end reads.
    pipe: usize,
}

impl SimulatedSocket for MemorySocket {
    fn poll_read(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let NetworkState { pipes, routes, .. } = &mut *self.network.lock();
        let (pipe, filled) = (&mut pipes[self.pipe], buffer.filled().len());
        if pipe.is_broken {
            return Poll::Ready(Err(ErrorKind::TimedOut.into()));
        }
        let is_cut = routes[pipe.from][pipe.to].cuts > 0;
        let mut has_ended = pipe.is_reader_closed;
        while !is_cut && !has_ended && buffer.remaining() > 0 {
            let arrived = pipe.messages.front_mut().filter(|(arrival, _)| *arrival <= elapsed());
            let Some((_, bytes)) = arrived else { break };
            has_ended = bytes.is_empty();
            let rest = bytes.split_off(bytes.len().min(buffer.remaining()));
            buffer.put_slice(&std::mem::replace(bytes, rest));
            if bytes.is_empty() && !has_ended {
                pipe.messages.pop_front();
            }
        }
        if has_ended || buffer.filled().len() > filled || buffer.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        pipe.reader = Some(context.waker().clone());
        Poll::Pending
    }

    fn send(&self, bytes: &[u8]) -> io::Result<()> {
        self.network.change(|state| {
            let pipe = &state.pipes[self.pipe ^ 1];
            if pipe.is_broken || pipe.is_writer_closed {
                return Err(ErrorKind::BrokenPipe.into());
            }
            if !pipe.is_reader_closed && !bytes.is_empty() {
                state.send(self.pipe ^ 1, bytes.to_vec());
            }
            Ok(())
        })
    }

    fn shutdown(&self, how: Shutdown) {
        self.network.change(|state| {
            if how != Shutdown::Read {
                state.close_writer(self.pipe ^ 1);
            }
            if how != Shutdown::Write {
                state.pipes[self.pipe].is_reader_closed = true;
                state.pipes[self.pipe].wake();
            }
        });
    }
}

impl Drop for MemorySocket {
    fn drop(&mut self) {
        self.shutdown(Shutdown::Both);
    }
}
