//! Acknowledged records must survive power cuts, and every planted bug must be caught.
//! `PYRALOG_FULL=1` runs 100,000 power cuts.

use crate::simulations::{
    assert_met, assert_repeatable, catch_mutations, print_summary, run_simulations,
};
use pyralog_effort::choose;
use pyralog_env::sim::CutKind;
use pyralog_log::LogMutation;
use pyralog_simulator::{LogPlan, simulate_log};

/// Seeds that once found a bug. They always run first.
const REGRESSIONS: &str = include_str!("regressions.txt");

/// In a full run, power cuts must interrupt each kind of operation this often.
const CUTS_OF_EACH_KIND_MIN: u64 = 100;

#[test]
fn acknowledged_records_survive_power_cuts() {
    for seed in regressions() {
        simulate_log(seed, &LogPlan::default()).unwrap_or_else(|what| panic!("regression: {what}"));
    }
    let plan = LogPlan::default();
    let cuts = choose(500, 10_000, 100_000);
    let (total, cuts) = run_simulations(cuts, plan.power_cuts, |seed| simulate_log(seed, &plan));
    print_summary(&format!("{total}"));
    if cuts >= 10_000 {
        let is_rename = |kind: &CutKind| matches!(kind, CutKind::Rename);
        let (renames, others): (Vec<_>, Vec<_>) = CutKind::ALL.into_iter().partition(is_rename);
        assert_met(&total.met, &others, CUTS_OF_EACH_KIND_MIN);
        // A start writes its databases in place, so only few files are renamed.
        assert_met(&total.met, &renames, CUTS_OF_EACH_KIND_MIN / 5);
    }
}

#[test]
fn a_log_simulation_is_repeatable() {
    assert_repeatable(|seed| simulate_log(seed, &LogPlan::default()));
}

#[test]
#[ignore = "soak: planted bugs"]
fn every_log_mutation_is_caught() {
    use LogMutation::*;
    let bugs = [
        AckBeforeSync,
        NoDirectorySync,
        RetryAfterFailedSync,
        TruncationNotLogged,
        TruncatedEpochKept,
        BatchChecksumIgnored,
        WalReusedBeforeCheckpoint,
        RefusedRoundKept,
        DeletedEpochsNotSaved,
        DeletedFramesReplayed,
        RecreatedPartitionNotWritten,
    ];
    catch_mutations(bugs, |bug, seed| {
        simulate_log(seed, &LogPlan { mutation: Some(bug), ..LogPlan::default() })
    });
}

fn regressions() -> impl Iterator<Item = u64> {
    let lines = REGRESSIONS.lines().map(|line| line.split('#').next().unwrap_or("").trim());
    lines.filter(|line| !line.is_empty()).map(|line| line.parse().expect("one seed per line"))
}
