//! Sessions as actors of the tree.

use crate::{PostgresArguments, postgres_children};
use pyralog_access::Access;
use pyralog_behaviour::{SupervisionTree, Supervisor, SupervisorSpec};
use pyralog_env::{RealClock, RealEntropy};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const WAIT: Duration = Duration::from_secs(30);

async fn start() -> (SupervisionTree, SocketAddr) {
    let (clock, entropy) = (Arc::new(RealClock::default()), Arc::new(RealEntropy));
    let access =
        Access::new(Default::default(), Default::default(), clock.clone(), entropy.clone());
    let listener = Arc::new(TcpListener::bind("127.0.0.1:0").unwrap());
    let address = listener.local_addr().unwrap();
    let arguments = PostgresArguments { listener, access, queries: Default::default(), entropy };
    let spec = SupervisorSpec::one_for_one(postgres_children(arguments).into());
    let (root, _) = Supervisor::start("root", spec, clock, None).await.unwrap();
    (SupervisionTree::new(root), address)
}

/// Sends a message, and reads up to ReadyForQuery. Returns the tag of the message before that.
async fn exchange(socket: &mut TcpStream, tag: &str, body: &[u8]) -> io::Result<char> {
    let length = (body.len() as u32 + 4).to_be_bytes();
    socket.write_all(&[tag.as_bytes(), &length, body].concat()).await?;
    let mut previous = ' ';
    loop {
        let tag = timeout(WAIT, socket.read_u8()).await.expect("no answer")?;
        let mut body = vec![0; socket.read_u32().await? as usize - 4];
        socket.read_exact(&mut body).await?;
        if tag == b'Z' {
            return Ok(previous);
        }
        previous = tag.into();
    }
}

async fn connect(address: SocketAddr) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.unwrap();
    exchange(&mut socket, "", b"\0\x03\0\0user\0shop\0\0").await.unwrap();
    socket
}

#[pyralog_scheduler::test]
async fn a_session_fails_alone_and_outlives_its_listener() {
    let (tree, address) = start().await;
    let (mut first, mut second) = (connect(address).await, connect(address).await);
    assert_eq!(exchange(&mut second, "Q", b"BEGIN\0").await.unwrap(), 'C');
    tree.kill("root/postgres-connections/connection-1").await.unwrap();
    assert!(!matches!(timeout(WAIT, first.read(&mut [0])).await.unwrap(), Ok(1)));
    tree.kill("root/postgres").await.unwrap();
    connect(address).await;
    assert_eq!(exchange(&mut second, "Q", b"FETCH secret\0").await.unwrap(), 'E');

    let root = tree.snapshot(WAIT).await;
    let session = root.find("root/postgres-connections/connection-2").unwrap();
    assert_eq!((&*session.state, session.handled), ("in-transaction", 2));
    assert_eq!(session.last_error.as_deref(), Some("SQLSTATE 34000"));
    assert_eq!(session.details["peer"], second.local_addr().unwrap().to_string());
}
