//! Bytes over streams.

use super::node::{COUNT, ECHO, Node, PAUSED};
use pyralog_cluster::StreamError;
use pyralog_env::Entropy;
use pyralog_env::sim::SimEntropy;
use pyralog_model::StoreId;
use std::io::{ErrorKind, IoSlice};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_pass_in_both_directions_between_nodes_that_dial_each_other() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    let mut sent = vec![0; 3_000_000];
    SimEntropy::new(1).fill(&mut sent);
    for (from, to, store) in [(&one, &two, 2), (&two, &one, 1)] {
        let stream = from.links.open_stream(&to.address, ECHO).await.unwrap();
        assert_eq!(stream.peer().store, StoreId(store));
        assert_eq!(stream.peer().address.to_string(), to.address);
        let (mut reader, mut writer) = stream.into_split();
        let copy = sent.clone();
        let writing = tokio::spawn(async move {
            let mut rest = &copy[..];
            while !rest.is_empty() {
                let (first, second) = rest.split_at(rest.len() / 3);
                let slices = [IoSlice::new(first), IoSlice::new(second)];
                let written = writer.write_vectored(&slices).await.unwrap();
                rest = &rest[written..];
            }
        });
        let mut received = Vec::new();
        reader.read_to_end(&mut received).await.unwrap();
        writing.await.unwrap();
        assert!(received == sent);
    }
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sender_waits_while_the_peer_does_not_read() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    let mut stream = one.links.open_stream(&two.address, PAUSED).await.unwrap();
    let chunk = vec![5; 1 << 20];
    let mut sent = 0;
    while let Ok(written) = timeout(Duration::from_millis(500), stream.write(&chunk)).await {
        sent += written.unwrap();
        assert!(sent < 100 << 20, "only the buffers of the kernel take bytes");
    }
    // Other streams are not delayed.
    let mut other = one.links.open_stream(&two.address, ECHO).await.unwrap();
    other.write_all(&[7]).await.unwrap();
    assert_eq!(other.read_u8().await.unwrap(), 7);
    two.resume.notify_one();
    stream.write_all(&chunk).await.unwrap();
    stream.shutdown().await.unwrap();
    assert_eq!(stream.read_u64().await.unwrap(), (sent + chunk.len()) as u64);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_that_have_ended_are_not_counted() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    let mut open = Vec::new();
    for _ in 0..20 {
        let mut stream = one.links.open_stream(&two.address, COUNT).await.unwrap();
        stream.write_all(&[0; 9]).await.unwrap();
        open.push(stream);
    }
    assert!(one.streams().await.contains("\"outbound\": \"20\""));
    assert!(two.streams().await.contains("\"inbound\": \"20\""));
    for mut stream in open {
        stream.shutdown().await.unwrap();
        assert_eq!(stream.read_u64().await.unwrap(), 9);
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
    }
    assert!(one.streams().await.contains("\"outbound\": \"0\""));
    assert!(two.streams().await.contains("\"inbound\": \"0\""));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_streams_end_when_the_links_of_a_node_stop() {
    for stops_dialler in [true, false] {
        let [one, two] = [Node::start(1).await, Node::start(2).await];
        let (links, there) = (one.links.clone(), two.address.clone());
        let mut stream = links.open_stream(&there, ECHO).await.unwrap();
        stream.write_all(&[7]).await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), 7);
        let reading = tokio::spawn(async move { (stream.read_u8().await, stream) });
        if stops_dialler {
            one.stop().await;
            let (read, _stream) = reading.await.unwrap();
            assert_eq!(read.unwrap_err().kind(), ErrorKind::ConnectionAborted);
            assert_eq!(links.open_stream(&there, ECHO).await.unwrap_err(), StreamError::Stopped);
        } else {
            two.stop().await;
            assert!(reading.await.unwrap().0.is_err());
        }
    }
}
