//! Streams between processes. `tests/streams` has the other tests of streams.

use super::node::{Node, Settings};

#[test]
#[ignore = "soak: bounds real time"]
fn calls_do_not_wait_for_a_transfer() {
    let obelisk = Node::start(1);
    let mut pyramid = Node::start(2);
    pyramid.link(&obelisk.address);
    let answer = pyramid.ask(&format!("push {} 100", obelisk.address));
    let (received, calls) = answer.split_once(' ').unwrap();
    assert_eq!(received, (100 << 20).to_string());
    // On the same connection, a call would take as long as the bytes before it.
    assert!(calls.parse::<u32>().unwrap() >= 10, "{answer}");
}

#[test]
fn streams_end_with_the_process_at_either_end() {
    let mut obelisk = Node::start(1);
    let there = obelisk.address.clone();
    let mut pyramid = Node::start(2);
    // The second transfer is blocked, because the peer does not read.
    for bytes in [100, 100 << 20] {
        assert_eq!(pyramid.ask(&format!("hold {there} {bytes}")), "done");
    }
    let streams = "detail root/links/streams";
    obelisk.ask_until(streams, |detail| detail.contains("\"inbound\": \"2\""));
    obelisk.kill();
    let ended = pyramid.ask("held");
    assert!(ended.starts_with("Err("), "{ended}");
    pyramid.ask_until(streams, |detail| detail.contains("\"outbound\": \"0\""));

    let mut obelisk = Settings { boot: 2, ..Settings::of(1) }.start();
    pyramid.ask(&format!("hold {} 100", obelisk.address));
    obelisk.ask_until(streams, |detail| {
        detail.contains("\"inbound\": \"1\"") && detail.contains("\"watches\": \"1\"")
    });
    pyramid.kill();
    // The service ignores the stream, so only the watch connection notices it.
    obelisk.ask_until(streams, |detail| detail.contains("\"inbound\": \"0\""));
    assert_eq!(obelisk.ask("panics"), "0");
}
