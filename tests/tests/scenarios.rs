//! The scenarios and checks of `tests/clients`, each as a test. They need the clients that
//! `.ci/test` installs in the target directory.

use pyralog_effort::{choose, seeds};
use pyralog_tests::flights::repository;
use pyralog_tests::{binary, kept_logs, rng};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Makes a test for each scenario of a Python package. Each group of names follows what it needs.
macro_rules! scenarios {
    ($package:ident $($needs:literal: $($name:ident),+;)+) => {
        $($(
            #[test]
            #[ignore = $needs]
            fn $name() {
                super::run_scenario(stringify!($package), stringify!($name));
            }
        )+)+

        #[test]
        #[ignore = "needs the Python clients"]
        fn each_scenario_is_a_test() {
            super::assert_names(stringify!($package), &[$($(stringify!($name)),+),+]);
        }
    };
}

mod analytics;
mod console;
mod consumer_protocol;
mod expectations;
mod kafka_clients;
mod long_runs;
mod mirroring;
mod queues;
mod schemas;
mod security;
mod tiering;
mod transactions;

mod clients {
    use super::*;

    #[test]
    #[ignore = "needs the Python clients"]
    fn the_checker_of_histories_finds_each_anomaly() {
        run(python().arg("histories/judge_test.py"));
    }

    #[test]
    #[ignore = "soak: kills real processes at random"]
    fn histories_of_groups_have_no_anomaly() {
        let seeds = seeds(4, 20, 200);
        let mut command = python();
        command.args(["-m", "histories.histories"]).arg(binary::path());
        command.args(["--seeds".to_owned(), seeds.start.to_string(), seeds.end.to_string()]);
        // The script keeps the folder of a wrong history.
        if let Some(logs) = kept_logs::folder() {
            std::fs::create_dir_all(&logs).unwrap();
            command.env("TMPDIR", logs);
        }
        run(&mut command);
    }
}

fn python() -> Command {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
    let python = target.join("clients/bin/python");
    assert!(python.exists(), "the clients are missing: run `.ci/test --install`");
    let mut command = Command::new(python);
    command.current_dir(repository().join("tests/clients")).env("CARGO_TARGET_DIR", target);
    command
}

/// The end of the errors is repeated in the panic, which the summary of a run shows.
fn run(command: &mut Command) -> String {
    let ended = binary::FinishedCommand::from(command.output().unwrap());
    println!("{}{}", ended.stdout, ended.stderr);
    let output = if ended.stderr.is_empty() { &ended.stdout } else { &ended.stderr };
    let lines: Vec<_> = output.lines().collect();
    assert!(ended.code == 0, "{}", lines[lines.len().saturating_sub(8)..].join("\n"));
    ended.stdout
}

fn run_scenario(package: &str, name: &str) {
    let runs_full = match name {
        "agreement" | "faults" | "bank" | "bank_without_obelisk" => 10,
        "pipeline" => 6,
        "restored_shop_minio" => 20,
        _ => 1,
    };
    for seed in (rng::seed()..).take(choose(1, 1, runs_full)) {
        let mut command = python();
        command.args(["-m", package]).arg(binary::path()).arg(name.replace('_', "-"));
        command.args(kept_logs::folder().map(|logs| format!("--logs={}", logs.display())));
        println!("seed {seed}");
        run(command.arg(format!("--seed={seed}")));
    }
}

fn assert_names(package: &str, tests: &[&str]) {
    let scenarios = run(python().args(["-m", package, "--list"])).replace('-', "_");
    assert_eq!(scenarios.lines().collect::<BTreeSet<_>>(), tests.iter().copied().collect());
}
