//! The runner behind `.ci/test` and `.ci/soak`, with the real cargo and nextest on a small crate.

use pyralog_tests::binary::FinishedCommand;
use pyralog_tests::flights::repository;
use serde_json::{Value, json};
use std::fs;
use std::process::Command;
use tempfile::TempDir;

/// Each run of a test adds a line with its seed to a file with its name.
const TESTS: &str = r#"
fn count_run() -> usize {
    let name = std::env::var("NEXTEST_TEST_NAME").unwrap();
    let seed = std::env::var("PYRALOG_SOAK").unwrap();
    let runs = std::fs::read_to_string(&name).unwrap_or_default() + &seed + "\n";
    std::fs::write(&name, &runs).unwrap();
    runs.lines().count()
}
#[test] fn passes() { count_run(); }
#[test] fn fails_once() { assert!(count_run() > 1, "a write waited"); }
#[test] fn loses() {
    count_run();
    let logs = std::env::var("PYRALOG_TEST_LOGS").unwrap() + "/loses";
    std::fs::create_dir_all(&logs).unwrap();
    std::fs::write(logs + "/node.log", "the log of a node").unwrap();
    println!("{}", "noise\n".repeat(200));
    panic!("a record is lost");
}
#[test] fn aborts() { count_run(); std::process::abort(); }
#[test] #[ignore = "soak: planted bugs"] fn long() { count_run(); }
"#;

struct SmallCrate(TempDir);

impl SmallCrate {
    fn new() -> SmallCrate {
        let package = "name = \"small\"\nversion = \"0.1.0\"\n";
        let small = SmallCrate(tempfile::tempdir().unwrap());
        for (name, text) in [
            ("Cargo.toml", format!("[package]\n{package}edition = \"2024\"\n[workspace]\n")),
            ("Cargo.lock", format!("version = 4\n[[package]]\n{package}")),
            (".config/nextest.toml", "[profile.soak]\nfail-fast = false\n".to_owned()),
            ("src/lib.rs", TESTS.to_owned()),
        ] {
            small.write(name, &text);
        }
        small
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.0.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn run(&self, module: &str, arguments: &[&str]) -> FinishedCommand {
        let mut python = self.command("python3");
        python.args(["-Bm", &format!("runner.{module}")]).args(arguments).output().unwrap().into()
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("timeout");
        command.args(["120", program]).current_dir(&self.0);
        let is_of_this_run =
            |name: &str| name.starts_with("PYRALOG_") || name.starts_with("NEXTEST");
        command.env_clear().envs(std::env::vars().filter(|(name, _)| !is_of_this_run(name)));
        command.env_remove("PROPTEST_RNG_SEED").env("PYRALOG_SOAK", "7");
        command.env("PYTHONPATH", repository().join("tests"));
        command.env("CARGO_TARGET_DIR", self.0.path().join("target"));
        command
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap_or_default()
    }
}

#[test]
#[ignore = "needs nextest"]
fn one_summary_has_all_failures_and_none_is_repeated() {
    let small = SmallCrate::new();
    let ended = small.run("run_tests", &[]);
    assert_eq!(ended.code, 1, "{ended:?}");
    assert!(ended.stdout.ends_with("\n1 passed, 3 failed, 1 skipped\n"), "{ended:?}");
    assert!(ended.stdout.lines().count() < 60, "{ended:?}");
    for text in ["a record is lost", "a write waited", "processor s", "tier 1  loses"] {
        assert!(ended.stdout.contains(text), "{text}: {ended:?}");
    }
    let names = ["passes", "fails_once", "loses", "aborts", "long"];
    assert_eq!(names.map(|name| small.read(name)), [1, 1, 1, 1, 0].map(|runs| "7\n".repeat(runs)));
    assert_eq!(small.read("target/test-results/skipped.tsv"), "long\ta part of .ci/soak\n");
    let heading = "FAILED: PYRALOG_SOAK=7 .ci/test loses  # ";
    let kept = ended.stdout.lines().find_map(|line| line.strip_prefix(heading)).unwrap();

    assert_eq!(small.run("run_tests", &["passes"]).code, 0);
    assert_eq!(small.run("run_tests", &["no_such_test"]).code, 1);
    assert_eq!(small.read(&format!("target/test-results/{kept}/node.log")), "the log of a node");
}

#[test]
#[ignore = "needs nextest"]
fn the_soak_runs_a_long_test_with_a_seed_of_its_own() {
    let small = SmallCrate::new();
    let ended = small.run("soak", &["1", "long"]);
    assert!(
        ended.code == 0 && ended.stdout.ends_with("\n1 passed, 0 failed, 0 skipped\n"),
        "{ended:?}"
    );
    let seed = small.read("long");
    assert!(ended.stdout.contains(&format!("PYRALOG_SOAK={}\n", seed.trim())), "{ended:?}");
}

#[test]
#[ignore = "needs nextest"]
fn the_soak_begins_with_the_tests_that_have_passed_longest_ago() {
    let small = SmallCrate::new();
    let passes = json!({ "tier 3: small long": 2, "planted bugs of whole nodes: Lost": 1 });
    small.write("target/last-passes.json", &passes.to_string());
    small.write("storage/bugs/src/lib.rs", "    /// Test: `long`\n    Lost,\n");
    let ended = small.run("soak", &["1", "long"]);
    let rounds = ["=== planted bugs", "=== tier 3"].map(|round| ended.stdout.find(round).unwrap());
    assert!(rounds.is_sorted() && ended.stdout.contains("does not find Lost"), "{ended:?}");

    let passes: Value = serde_json::from_str(&small.read("target/last-passes.json")).unwrap();
    assert!(passes["tier 3: small long"].as_f64().unwrap() > 2.0);
    assert_eq!(passes["planted bugs of whole nodes: Lost"], 1, "a failure is no pass");
}

#[test]
#[ignore = "needs nextest"]
fn the_summary_has_the_outcomes_of_cargo_test() {
    let small = SmallCrate::new();
    let tests = "#[test] fn passes() {}\n#[test] fn loses() { panic!(\"a record is lost\") }\n\
                 #[test] #[ignore = \"needs little\"] fn outside() {}";
    small.write("src/lib.rs", tests);
    let runner = format!("target.'cfg(unix)'.runner={:?}", repository().join("tests/runner/timed"));
    let mut cargo = small.command("cargo");
    cargo
        .args(["test", "--config", &runner])
        .env("PYRALOG_TIMES", small.0.path().join("tier-1.times"));
    small.write("tier-1.txt", &FinishedCommand::from(cargo.output().unwrap()).stdout);
    let ended = small.run("run_tests", &["--after-tier-1", "."]);
    assert!(
        ended.code == 1 && ended.stdout.ends_with("\n2 passed, 1 failed, 0 skipped\n"),
        "{ended:?}"
    );
    assert!(
        ended.stdout.contains("a record is lost") && ended.stdout.contains("tier 2  outside"),
        "{ended:?}"
    );
}
