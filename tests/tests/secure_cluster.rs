//! The program outside of the simulation: real processes, TCP, TLS and ractor_cluster.

use pyralog_tests::binary::{self, RunningCommand};
use pyralog_tests::node::{NodePlan, READY_TIMEOUT};
use pyralog_tests::wait;

#[test]
fn a_secure_cluster_keeps_its_records_through_a_kill_and_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let obelisk = NodePlan::obelisk(folder.path()).argument("--secure").start().unwrap();
    let plans = ["pyramid-1", "pyramid-2", "pyramid-3"].map(|name| {
        NodePlan::pyramid(folder.path(), name, &[obelisk.plan.link_port]).argument("--secure")
    });
    let mut pyramids = Vec::from_iter(plans.iter().map(|plan| plan.start().unwrap()));
    let run = |words: &[&str], input: &str| {
        let mut command = binary::command(words);
        command.env("XDG_CONFIG_HOME", folder.path());
        RunningCommand::start(command, input.as_bytes()).finish()
    };
    let succeed = |words: &[&str], input: &str| {
        let ended = run(words, input);
        assert_eq!(ended.code, 0, "{words:?}: {ended:?}");
        ended.stdout
    };
    let wait_for_count = |count: usize, query: &str| {
        let counted = || run(&["sql", "-o", "csv", query], "");
        let is_reached =
            wait::holds(READY_TIMEOUT, || counted().stdout.ends_with(&format!("\n{count}\n")));
        assert!(is_reached, "{query}: {:?}", counted());
    };
    let wait_in_sync = |replicas| {
        wait_for_count(
            replicas,
            "SELECT count(*) FROM sys.replicas WHERE log = 'rides' AND in_sync",
        )
    };

    let server = format!("https://{}", plans[0].http());
    assert_ne!(run(&["log", "list", "--server", &server], "").code, 0);
    succeed(
        &["login", &server, "--cookie-file", folder.path().join("cookie").to_str().unwrap()],
        "",
    );
    wait_for_count(3, "SELECT count(*) FROM sys.nodes WHERE roles = 'pyramid'");
    succeed(&["log", "create", "rides", "--replication-factor=3"], "");
    wait_in_sync(3);
    succeed(&["produce", "rides"], "before\n");

    pyramids.pop().unwrap().kill().unwrap();
    wait_in_sync(2);
    succeed(&["produce", "rides"], "during\n");
    pyramids.push(plans[2].start().unwrap());
    wait_in_sync(3);
    assert_eq!(succeed(&["consume", "rides", "--until-end"], ""), "before\nduring\n");
    pyramids.into_iter().for_each(|pyramid| pyramid.stop().unwrap());
}
