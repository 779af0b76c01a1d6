//! The process of a node. It reads commands from its standard input, one per line.

use pyralog_behaviour::{SupervisionTree, Supervisor, SupervisorSpec, TreeNode};
use pyralog_cluster::*;
use pyralog_directory::Roles;
use pyralog_env::{RealClock, RealEntropy};
use pyralog_model::{BootNumber, ClusterId, NodeNumber, StoreId};
use std::io::{BufRead, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;

/// The environment variable with the settings of a node.
pub const ENVIRONMENT: &str = "PYRALOG_CLUSTER_TEST_NODE";

/// Counts all memory, for the tests with hostile peers.
#[global_allocator]
static MEMORY: peak_alloc::PeakAlloc = peak_alloc::PeakAlloc;

static PANICS: AtomicU64 = AtomicU64::new(0);

pub const ECHO: u16 = 1;
pub const STUCK: u16 = 2;
pub const PANIC: u16 = 3;
pub const LARGE: u16 = 4;
pub const SILENT: u16 = 5;

/// A service for streams. Reads all bytes and sends their number.
pub const COUNT: u16 = 1;
/// A service for streams. Neither reads nor writes.
pub const IGNORE: u16 = 2;

struct TestService(u16);

impl StreamService for TestService {
    fn serve(&self, mut stream: PeerStream) -> ServiceFuture<()> {
        let is_ignored = self.0 == IGNORE;
        Box::pin(async move {
            if is_ignored {
                std::future::pending::<()>().await;
            }
            let count = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
            stream.write_u64(count.unwrap()).await.unwrap();
        })
    }
}

impl LinkService for TestService {
    fn call(&self, body: Vec<u8>) -> ServiceFuture {
        match self.0 {
            ECHO => Box::pin(std::future::ready(body)),
            STUCK => Box::pin(async {
                tokio::time::sleep(Duration::from_millis(1_500)).await;
                Vec::new()
            }),
            SILENT => Box::pin(std::future::pending()),
            PANIC => Box::pin(async { panic!("asked to") }),
            _ => {
                let bytes = body.try_into().map_or(0, u32::from_be_bytes);
                Box::pin(std::future::ready(vec![7; bytes as usize]))
            }
        }
    }
}

#[test]
fn child_node() {
    let Ok(settings) = std::env::var(ENVIRONMENT) else { return };
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        // The panic of the service `PANIC` is not counted.
        if info.payload().downcast_ref::<&str>() != Some(&"asked to") {
            PANICS.fetch_add(1, Ordering::SeqCst);
            hook(info);
        }
    }));
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let node = runtime.block_on(Node::start(&settings));
    for line in std::io::stdin().lock().lines() {
        let Ok(line) = line else { break };
        let words: Vec<&str> = line.split(' ').collect();
        let answer = runtime.block_on(node.command(&words));
        say(&answer);
    }
    // The parent has closed the input or has ended.
    std::process::exit(0);
}

fn say(answer: &str) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "@ {answer}").unwrap();
    out.flush().unwrap();
}

struct Node {
    links: Links,
    tree: SupervisionTree,
    /// The stream that the command `hold` has opened. Returns how it ended.
    held: Mutex<Option<JoinHandle<String>>>,
}

impl Node {
    async fn start(settings: &str) -> Node {
        let number = |name: &str| -> u64 {
            let found =
                settings.split(',').find_map(|row| row.strip_prefix(name)?.strip_prefix('='));
            found.map_or(0, |value| value.parse().unwrap())
        };
        let known = |name| Some(number(name)).filter(|value| *value != 0);
        let identity = LinkIdentity {
            cluster: known("cluster").map(|id| ClusterId(id.into())),
            node: known("node").map(|node| NodeNumber(node as u32)),
            store: StoreId(number("store").into()),
            boot: BootNumber(number("boot")),
            roles: Roles { obelisk: number("store") == 1, pyramid: true },
        };
        let links = Links::new(LinkSettings {
            identity,
            cookie: Cookie::from_bytes([number("cookie") as u8; 32]),
            clock: Arc::new(RealClock::new()),
            entropy: Arc::new(RealEntropy),
        });
        for service in [ECHO, STUCK, PANIC, LARGE, SILENT] {
            links.serve(service, Arc::new(TestService(service)));
        }
        for service in [COUNT, IGNORE] {
            links.serve_streams(service, Arc::new(TestService(service)));
        }
        let address = format!("127.0.0.1:{}", number("port"));
        let listener = std::net::TcpListener::bind(address).unwrap();
        let address = listener.local_addr().unwrap();
        let listener = Some(Arc::new(listener));
        let child = link_child(LinkArguments { links: links.clone(), listener });
        let spec = SupervisorSpec::one_for_one(vec![child]);
        let clock = Arc::new(RealClock::new());
        let (root, _) = Supervisor::start("root", spec, clock, None).await.unwrap();
        say(&address.to_string());
        Node { links, tree: SupervisionTree::new(root), held: Mutex::default() }
    }

    async fn command(&self, words: &[&str]) -> String {
        match words {
            ["dial", endpoint] => word(&self.links.dial(endpoint).state()),
            ["await", endpoint, wanted] => self.wait(endpoint, wanted).await,
            ["call", endpoint, service, bytes, timeout_ms] => {
                let body = vec![5; bytes.parse().unwrap()];
                self.call(endpoint, service, body, timeout_ms).await
            }
            ["large", endpoint, bytes] => {
                let body = bytes.parse::<u32>().unwrap().to_be_bytes().to_vec();
                self.call(endpoint, "4", body, "5000").await
            }
            ["flood", endpoint, calls, bytes] => self.flood(endpoint, calls, bytes).await,
            ["bench", endpoint, calls] => self.bench(endpoint, calls.parse().unwrap()).await,
            ["push", endpoint, megabytes] => self.push(endpoint, megabytes.parse().unwrap()).await,
            ["hold", endpoint, bytes] => self.hold(endpoint, bytes.parse().unwrap()).await,
            ["held"] => {
                let held = self.held.lock().unwrap().take().unwrap();
                held.await.unwrap()
            }
            ["learn", cluster, node] => {
                self.links.identity().set_cluster(ClusterId(cluster.parse().unwrap()));
                self.links.identity().set_node(NodeNumber(node.parse().unwrap()));
                "done".to_owned()
            }
            ["kill", path] => format!("{:?}", self.tree.kill(path).await),
            ["tree"] => {
                let mut lines = Vec::new();
                walk(&self.tree.snapshot(Duration::from_secs(5)).await, &mut lines);
                lines.join(" ")
            }
            ["detail", path] => {
                let tree = self.tree.snapshot(Duration::from_secs(5)).await;
                format!("{:?}", find(&tree, path))
            }
            ["rows"] => rows(&self.links),
            ["panics"] => PANICS.load(Ordering::SeqCst).to_string(),
            ["memory"] => format!("{} {}", MEMORY.current_usage(), MEMORY.peak_usage()),
            ["forget-peak"] => {
                MEMORY.reset_peak_usage();
                "done".to_owned()
            }
            other => panic!("no such command: {other:?}"),
        }
    }

    async fn wait(&self, endpoint: &str, wanted: &str) -> String {
        let mut watch = self.links.dial(endpoint).watch();
        let holds = watch.wait_for(|state| word(state).starts_with(wanted));
        match tokio::time::timeout(Duration::from_secs(25), holds).await {
            Ok(state) => word(&state.unwrap()),
            Err(_) => format!("late: {}", word(&self.links.dial(endpoint).state())),
        }
    }

    async fn call(&self, endpoint: &str, service: &str, body: Vec<u8>, ms: &str) -> String {
        let timeout = Duration::from_millis(ms.parse().unwrap());
        let peer = self.links.dial(endpoint);
        match peer.call(service.parse::<u16>().unwrap(), body, timeout).await {
            Ok(answer) => format!("ok {}", answer.len()),
            Err(error) => format!("{error:?}"),
        }
    }

    async fn flood(&self, endpoint: &str, calls: &str, bytes: &str) -> String {
        let (calls, bytes): (usize, usize) = (calls.parse().unwrap(), bytes.parse().unwrap());
        let peer = self.links.dial(endpoint);
        let tasks: Vec<_> = (0..calls)
            .map(|_| {
                let peer = peer.clone();
                tokio::spawn(async move {
                    peer.call(STUCK, vec![0; bytes], Duration::from_secs(5)).await
                })
            })
            .collect();
        let mut overloaded = 0;
        for task in tasks {
            overloaded += usize::from(task.await.unwrap() == Err(LinkCallError::Overloaded));
        }
        overloaded.to_string()
    }

    async fn bench(&self, endpoint: &str, calls: usize) -> String {
        use pyralog_env::Clock;
        let (peer, clock) = (self.links.dial(endpoint), RealClock::new());
        let mut micros = Vec::with_capacity(calls);
        for _ in 0..calls {
            let began = clock.monotonic();
            peer.call(ECHO, vec![0; 64], Duration::from_secs(5)).await.unwrap();
            micros.push(clock.monotonic().since(began).as_micros());
        }
        micros.sort_unstable();
        format!("{} {}", micros[calls / 2], micros[calls * 99 / 100])
    }

    /// Sends bytes through a stream. Returns how many arrived, and how many calls over the link
    /// were answered meanwhile, one after the other.
    async fn push(&self, endpoint: &str, megabytes: usize) -> String {
        let mut stream = self.links.open_stream(endpoint, COUNT).await.unwrap();
        let transfer = tokio::spawn(async move {
            let chunk = vec![1; 1 << 20];
            for _ in 0..megabytes {
                stream.write_all(&chunk).await.unwrap();
            }
            stream.shutdown().await.unwrap();
            stream.read_u64().await.unwrap()
        });
        let (peer, mut calls) = (self.links.dial(endpoint), 0);
        while !transfer.is_finished() {
            peer.call(ECHO, vec![0; 64], Duration::from_secs(5)).await.unwrap();
            calls += 1;
        }
        format!("{} {calls}", transfer.await.unwrap())
    }

    /// Opens a stream to a service that ignores it, sends bytes, and waits for an answer.
    async fn hold(&self, endpoint: &str, bytes: usize) -> String {
        let mut stream = self.links.open_stream(endpoint, IGNORE).await.unwrap();
        let holding = tokio::spawn(async move {
            let sent = stream.write_all(&vec![1; bytes]).await;
            let ended = match sent {
                Ok(()) => stream.read_u8().await.map(drop),
                Err(error) => Err(error),
            };
            format!("{:?}", ended.map_err(|error| error.kind()))
        });
        *self.held.lock().unwrap() = Some(holding);
        "done".to_owned()
    }
}

/// The state as a line of output.
fn word(state: &PeerState) -> String {
    let known = |identity: &PeerIdentity| {
        let cluster = identity.cluster.map_or(0, |id| id.0);
        let node = identity.node.map_or(0, |node| node.0);
        format!("{} {} {cluster} {node}", identity.store.0, identity.boot.0)
    };
    match state {
        PeerState::Connecting { .. } => "connecting".to_owned(),
        PeerState::Up { identity } => format!("up {}", known(identity)),
        PeerState::Silent { identity } => format!("silent {}", known(identity)),
        PeerState::Refused { code, .. } => format!("refused {code:?}"),
    }
}

fn rows(links: &Links) -> String {
    let row = |row: LinkInfo| {
        let node = row.identity.node.map_or(0, |node| node.0);
        format!("{}/{}/{node}", row.identity.store.0, if row.is_outbound { "out" } else { "in" })
    };
    let mut rows: Vec<String> = links.list().into_iter().map(row).collect();
    rows.sort();
    rows.join(" ")
}

fn walk(node: &TreeNode, lines: &mut Vec<String>) {
    lines.push(node.path.clone());
    for child in &node.children {
        walk(child, lines);
    }
}

fn find<'a>(node: &'a TreeNode, path: &str) -> Option<&'a TreeNode> {
    match node.path == path {
        true => Some(node),
        false => node.children.iter().find_map(|child| find(child, path)),
    }
}
