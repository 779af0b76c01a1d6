//! Streams that are refused.

use super::node::{ECHO, Node, identity};
use pyralog_cluster::{LinkIdentity, LinkRefusal, StreamError};
use pyralog_model::ClusterId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_do_not_belong_together_get_no_stream() {
    let node = Node::start(1).await;
    let other_cluster = LinkIdentity { cluster: Some(ClusterId(8)), ..identity(2) };
    let strangers = [
        (Node::start_as(identity(2), 8).await, LinkRefusal::WrongCookie),
        (Node::start_as(other_cluster, 9).await, LinkRefusal::OtherCluster),
        (Node::start_as(identity(1), 9).await, LinkRefusal::SameStore),
    ];
    for (stranger, refusal) in strangers {
        let refused = stranger.links.open_stream(&node.address, ECHO).await.unwrap_err();
        assert_eq!(refused, StreamError::Refused(refusal));
    }
    let refused = node.links.open_stream(&node.address, ECHO).await.unwrap_err();
    assert_eq!(refused, StreamError::Refused(LinkRefusal::OwnAddress));
    assert!(node.streams().await.contains("\"inbound\": \"0\""));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_that_the_peer_does_not_offer_is_refused() {
    let [one, two] = [Node::start(1).await, Node::start(2).await];
    let refused = one.links.open_stream(&two.address, 99u16).await.unwrap_err();
    assert_eq!(refused, StreamError::Refused(LinkRefusal::NoSuchService));
    one.links.open_stream(&two.address, ECHO).await.unwrap();
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_without_streams_and_another_service_are_reported() {
    let node = Node::start(1).await;
    let answers: [(&[u8], _); 2] = [
        (b"PYRALINK\x07\0\0\0", "upgrade it"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "address that of another service"),
    ];
    for (answer, reason) in answers {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let there = listener.local_addr().unwrap().to_string();
        let answering = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_exact(&mut [0; 80]).await.unwrap();
            stream.write_all(answer).await.unwrap();
        };
        let (refused, ()) = tokio::join!(node.links.open_stream(&there, ECHO), answering);
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains(reason), "{refused}");
        drop(listener);
        let refused = node.links.open_stream(&there, ECHO).await.unwrap_err();
        assert!(matches!(refused, StreamError::Unreachable(_)), "{refused}");
    }
}
