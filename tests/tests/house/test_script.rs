//! `.ci/test` repeats nothing but a missed time limit, reports the tests that it skips, and ends with
//! the panic messages. It runs here with scripts in place of cargo and all other tools.

use pyralog_tests::flights::repository;
use pyralog_tests::timing::TimeLimits;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

const TOOLS: &str = "apt-get cc curl faketime ip kcat losetup make mkfs.ext4 mkfs.xfs nft pgrep \
                     python3 sudo unshare zstd";

/// One timing test fails in its first `$FAILURES` runs. It prints `$FAILURE`, then 200 more lines.
const CARGO: &str = r#"
case "$*" in
*--list*) echo 'long::one: test' ;;
*'--tests -- --exact'*) echo 'test long::one ... ignored, takes minutes' ;;
nextest*'--test main'*killed_obelisk)
    echo "$PYRALOG_SEED" >> "$SEEDS"
    echo '     Summary [   1.000s] 1 test run'
    [ "$(wc -l < "$SEEDS")" -gt "$FAILURES" ] || { echo "$FAILURE"; seq 200; exit 100; } ;;
esac"#;

/// Checks whether the script passes, and how often it runs the failing test.
#[track_caller]
fn check(failure: &str, failures: usize, (passes, runs): (bool, usize)) {
    let folder = tempfile::tempdir().unwrap();
    for (tool, script) in TOOLS.split(' ').map(|tool| (tool, "")).chain([("cargo", CARGO)]) {
        let path = folder.path().join(tool);
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let seeds = folder.path().join("seeds");
    let output = Command::new("timeout")
        .arg("60")
        .arg(repository().join(".ci/test"))
        .env_clear()
        .env("PATH", format!("{}:/usr/bin:/bin", folder.path().display()))
        .env("SEEDS", &seeds)
        .env("FAILURE", failure)
        .env("FAILURES", failures.to_string())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.success(), passes, "{output:?}");
    assert!(text.contains("skipped: long::one (takes minutes)"), "{text}");
    assert_eq!(text.contains("REPEATED"), passes && runs > 1, "{text}");
    // CI shows the last 100 lines, and `.ci/run` adds its ledger.
    let end: Vec<&str> = text.lines().rev().take(80).collect();
    assert!(passes || failure.lines().all(|line| end.contains(&line)), "{text}");
    let seeds = fs::read_to_string(seeds).unwrap();
    let seeds: Vec<u64> = seeds.lines().map(|seed| seed.parse().unwrap()).collect();
    assert_eq!(seeds, vec![seeds[0]; runs]);
}

#[test]
fn only_a_missed_time_limit_is_repeated_and_with_the_same_seed() {
    let panic = std::panic::catch_unwind(|| {
        let mut limits = TimeLimits::default();
        limits.check(false, "a write waited");
        limits.finish();
    });
    let message = panic.unwrap_err().downcast::<String>().unwrap();
    let slow = format!("thread 'test' panicked at a.rs:\n{message}");
    let lost = "thread 'checker' panicked at b.rs:\na record is lost";
    check("", 0, (true, 1));
    check(&slow, 1, (true, 2));
    check(&slow, 2, (false, 2));
    check(lost, 1, (false, 1));
    check(&format!("{lost}\n{slow}"), 1, (false, 1));
}
