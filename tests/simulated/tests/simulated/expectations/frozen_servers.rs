//! Commands wait as long as their server is alive, and no longer.

use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

#[test]
fn a_consumer_outlasts_an_idle_log_and_no_command_outlasts_a_frozen_server() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("rides").create(&[]);
        cluster.produce("rides", ["first"]);
        let server = cluster.url("pyramid-1");
        let start = |arguments: &[&str]| {
            let command = cluster.command(&[arguments, &["--server", &server]].concat());
            let command = RunningCommand::start(command, b"");
            std::thread::spawn(move || command.finish())
        };
        let consuming = start(&["consume", "rides"]);
        advance(45 * SECOND);
        assert!(!consuming.is_finished());
        cluster.pause("pyramid-1");
        let later = [
            &["sql", "SELECT 1"][..],
            &["get", "rides", "ada"],
            &["log", "alter", "rides", "--partitions=2"],
        ];
        let commands = Vec::from_iter(later.map(start).into_iter().chain([consuming]));
        advance(21 * SECOND);
        for command in commands {
            assert!(command.is_finished());
            let ended = command.join().unwrap();
            assert!(ended.code != 0 && ended.stderr.contains("does not answer"), "{ended:?}");
        }
    });
}

#[test]
fn a_consumer_outlasts_a_proxy_that_refuses_new_connections() {
    simulate(|| {
        let cluster = Cluster::plan().start();
        cluster.log("rides").create(&[]);
        let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = format!("http://{}", proxy.local_addr().unwrap());
        let command = cluster.command(&["consume", "rides", "--limit=1", "--server", &server]);
        let consuming = RunningCommand::start(command, b"");
        let (client, _) = proxy.accept().unwrap();
        drop(proxy);
        let node = TcpStream::connect(cluster.node("pyramid-1").http()).unwrap();
        for (from, to) in [(&client, &node), (&node, &client)] {
            let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
            std::thread::spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(count @ 1..) = from.read(&mut bytes)
                    && to.write_all(&bytes[..count]).is_ok()
                {}
            });
        }
        advance(45 * SECOND);
        cluster.produce("rides", ["first"]);
        let ended = consuming.finish();
        assert!(ended.code == 0 && ended.stdout.contains("first"), "{ended:?}");
    });
}
