//! What a client without a login can make a node do.

use super::wire::{accepted, produce};
use super::{NODE, ShortRequests, assert_contains};
use kafka_protocol::messages::DescribeClusterRequest;
use pyralog_simulated::*;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;
use std::io::{ErrorKind, Read, Write};

/// Reads until the node closes the connection. Its read timeout fails the test.
#[track_caller]
fn wait_closed(stream: &mut dyn Read) {
    if let Err(error) = stream.read_to_end(&mut Vec::new()) {
        assert_ne!(error.kind(), ErrorKind::WouldBlock, "the node keeps the connection");
    }
}

#[test]
fn another_machine_needs_tls_for_all_but_the_probes() {
    simulate(|| {
        let cluster = Cluster::plan().secure().start();
        let shop = cluster.add_user("shop", "").with_address("10.0.0.7").without_tls();
        for (path, status, text) in [
            ("/readyz", 200, "ready"),
            ("/v1/logs", 403, "tls-required"),
            ("/metrics", 403, "tls-required"),
        ] {
            let response = shop.text_at(NODE, "GET", path, Value::Null);
            assert!(response.0 == status && response.1.contains(text), "{path}: {response:?}");
        }
        shop.as_stranger().without_tls().kafka_at(NODE).brokers().unwrap_err();
        assert_contains(cluster.log_of(NODE), "security.protocol=SASL_SSL");
    });
}

#[test]
fn a_node_stores_no_record_before_a_login() {
    simulate(|| {
        let cluster = Cluster::plan().secure().start();
        cluster.log("orders").create(&[]);
        cluster.add_user("shop", "--produce --log orders");
        for login in [None, Some(cluster.as_user("shop", "wrong password"))] {
            let mut client = cluster.as_stranger().kafka_at(NODE);
            login.inspect(|login| _ = login.log_in_kafka(&mut client).unwrap_err());
            client.call(8, &produce("orders", "x")).unwrap_err();
            wait_closed(client.stream());
        }
        assert_eq!(cluster.rows("SELECT count(*) FROM orders"), ["0"]);
    });
}

#[test]
fn a_connection_has_ten_seconds_to_log_in() {
    simulate(|| {
        let stranger = Cluster::plan().secure().start().as_stranger();
        let (node, start) = (stranger.node(NODE), elapsed());
        let mut streams = Vec::new();
        for (client, address, sent) in [
            (stranger.without_tls(), node.kafka(), &b""[..]),
            (stranger.without_tls(), node.http(), b""),
            // These bytes begin a handshake of TLS.
            (stranger.without_tls(), node.kafka(), b"\x16\x03\x01\x02\x00\x01"),
            (stranger.without_tls(), node.http(), b"\x16\x03\x01\x02\x00\x01"),
            // These begin a SaslAuthenticate request of 65,000 bytes, and one of 100 MB.
            (stranger.clone(), node.kafka(), b"\0\0\xfd\xe8\0\x24\0\x01"),
            (stranger.clone(), node.kafka(), b"\x05\xf5\xe1\0\0\x24\0\x01"),
            (stranger.clone(), node.http(), b"GET /v1/logs HTTP/1.1\r\n"),
        ] {
            streams.push(client.connect(address, 11 * SECOND).unwrap());
            streams.last_mut().unwrap().write_all(sent).unwrap();
        }
        streams.iter_mut().for_each(|stream| wait_closed(stream));
        assert!(elapsed() - start < 11 * SECOND, "{:?}", elapsed() - start);
    });
}

#[test]
fn idle_strangers_keep_no_user_out() {
    simulate(|| {
        // Each connection takes two descriptors of this process.
        let limit = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
        let cluster = Cluster::plan().secure().set("kafka_connections_max", 80).start();
        let (shop, node) = (cluster.add_user("shop", ""), cluster.node(NODE));
        let mut early = shop.kafka_at(NODE);
        for (address, count) in [(node.kafka(), 100), (node.http(), 1_000)] {
            let mut idle = Vec::new();
            for _ in 0..count / 50 {
                idle.extend([(); 50].map(|()| cluster.connect_tcp(address, SECOND).unwrap()));
                advance(MILLISECOND);
            }
            // Without a displacement, the first one would stay for seconds.
            assert_eq!(idle[0].read(&mut [0]).unwrap(), 0);
            cluster.get("/v1/login");
            shop.kafka_at(NODE);
        }
        accepted(&mut early, 0, &DescribeClusterRequest::default());
    });
}
