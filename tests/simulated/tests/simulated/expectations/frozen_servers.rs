//! Commands wait as long as their server is alive, and no longer.

use pyralog_simulated::*;
use pyralog_tests::binary::RunningCommand;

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
