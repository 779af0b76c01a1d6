//! Simulations of transactions. Each fencing rule has a planted bug, which must be caught.
//! `PYRALOG_FULL=1` runs 50,000 simulations.

use crate::simulations::{
    assert_counted, assert_repeatable, catch_bugs, print_summary, run_simulations,
};
use pyralog_effort::choose;
use pyralog_groups::GroupMutation::*;
use pyralog_log::LogMutation::*;
use pyralog_simulator::TransactionBug::{self, Coordinator, Partition};
use pyralog_simulator::simulate_transactions;

const SIMULATIONS: u64 = 500;
const SIMULATIONS_FULL: u64 = 50_000;

#[test]
fn transactions_are_atomic_and_never_hang() {
    let simulations = choose(SIMULATIONS / 5, SIMULATIONS, SIMULATIONS_FULL);
    let (total, simulations) =
        run_simulations(simulations, 1, |seed| simulate_transactions(seed, None));
    print_summary(&format!("{total}"));
    if simulations >= SIMULATIONS {
        assert_counted(&total.counts(), 50);
    }
}

#[test]
fn a_transaction_simulation_is_repeatable() {
    assert_repeatable(|seed| simulate_transactions(seed, None));
}

/// A faulty client begins a transaction without `Add`, in a partition that lacks its last marker.
#[test]
fn a_consent_that_never_expires_is_caught() {
    const WRONG: &[&str] = &["TORN", "ANSWER"];
    let bugs = [(TransactionBug::ConsentNeverExpires, WRONG)];
    catch_bugs(bugs, SIMULATIONS, |bug, seed| simulate_transactions(seed, Some(bug)));
}

#[test]
#[ignore = "soak: planted bugs"]
fn a_bug_in_any_fencing_rule_is_caught() {
    const WRONG: &[&str] = &["TORN", "ANSWER", "HANGING"];
    let bugs: [(TransactionBug, &[&str]); 17] = [
        (Partition(BatchOpensWithoutConsent), WRONG),
        (Partition(LateConsentOpens), WRONG),
        (Partition(OtherEpochJoins), WRONG),
        (Partition(LateMarkerEnds), WRONG),
        (Partition(MarkerNeedsBatch), WRONG),
        (Coordinator(ConsentIgnoresParticipants), WRONG),
        (Coordinator(MarkersBeforeDecision), WRONG),
        (Coordinator(NextBeginsBeforeMarkers), WRONG),
        (Coordinator(InitKeepsEpoch), WRONG),
        (Coordinator(TimeoutKeepsEpoch), WRONG),
        (Coordinator(EndKeepsEpoch), WRONG),
        (Coordinator(LateEndCounts), WRONG),
        (Coordinator(LateOffsetsCount), WRONG),
        (Coordinator(LateAddBegins), WRONG),
        (Coordinator(LateGroupMessagesCount), WRONG),
        (Coordinator(LateInitAborts), &["FENCED"]),
        (Coordinator(RepeatedEndFails), &["ANSWER", "FENCED"]),
    ];
    catch_bugs(bugs, SIMULATIONS, |bug, seed| simulate_transactions(seed, Some(bug)));
}
