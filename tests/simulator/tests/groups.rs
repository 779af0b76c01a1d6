//! Simulations of consumer groups. Every planted bug must be caught. `PYRALOG_FULL=1` runs 30,000
//! simulations.

use crate::simulations::{
    assert_counted, assert_repeatable, catch_bugs, print_summary, run_simulations,
};
use pyralog_effort::choose;
use pyralog_groups::GroupMutation;
use pyralog_simulator::{GroupPlan, simulate_consumers, simulate_groups};

const SIMULATIONS: u64 = 1_000;
const SIMULATIONS_FULL: u64 = 30_000;
/// A planted bug must be caught within this many simulations.
const SIMULATIONS_TO_CATCH: u64 = 1_000;

#[test]
fn consumer_groups_keep_their_guarantees() {
    let simulations = choose(SIMULATIONS / 10, SIMULATIONS, SIMULATIONS_FULL);
    let plan = GroupPlan::default();
    let (total, simulations) = run_simulations(simulations, 1, |seed| simulate_groups(seed, &plan));
    print_summary(&format!("{total}"));
    if simulations >= SIMULATIONS {
        assert_counted(&total.counts(), 50);
    }
}

#[test]
fn a_group_simulation_is_repeatable() {
    assert_repeatable(|seed| simulate_groups(seed, &GroupPlan::default()));
}

/// A bug, and the guarantees of which it must break at least one.
#[test]
#[ignore = "soak: planted bugs"]
fn every_group_mutation_is_caught() {
    use GroupMutation::*;
    let bugs: [(GroupMutation, &[&str]); 15] = [
        (RefusedCommitWrittenLate, &["OFFSET"]),
        (EvictedMemberCommits, &["ZOMBIE"]),
        (AnswerBeforeDurable, &["OFFSET"]),
        (FetchShowsUndurable, &["OFFSET"]),
        (LastRecordLost, &["OFFSET", "GROUP"]),
        (StaleCheckpoint, &["OFFSET", "GROUP"]),
        (RecreatedLogInheritsOffsets, &["OFFSET"]),
        (StaleAssignmentKept, &["GROUP"]),
        (GenerationNotStored, &["GROUP", "ZOMBIE"]),
        (OldGenerationCommits, &["ZOMBIE"]),
        (RebalanceNeverEnds, &["STUCK"]),
        (SessionNeverExpires, &["STUCK"]),
        (FencedInstanceContinues, &["ZOMBIE"]),
        (ZeroRebalanceTimeout, &["SPIN"]),
        (TickTakesNewTimers, &["SPIN"]),
    ];
    catch_bugs(bugs, SIMULATIONS_TO_CATCH, |bug, seed| {
        simulate_groups(seed, &GroupPlan { mutation: Some(bug), ..GroupPlan::default() })
    });
}

#[test]
fn no_partition_has_two_readers_with_the_consumer_protocol() {
    let simulations = choose(SIMULATIONS / 10, SIMULATIONS, SIMULATIONS_FULL);
    let plan = GroupPlan::default();
    let (total, simulations) =
        run_simulations(simulations, 1, |seed| simulate_consumers(seed, &plan));
    print_summary(&format!("{total}"));
    if simulations >= SIMULATIONS {
        assert_counted(&total.counts(), 50);
    }
}

#[test]
fn a_simulation_of_the_consumer_protocol_is_repeatable() {
    assert_repeatable(|seed| simulate_consumers(seed, &GroupPlan::default()));
}

#[test]
#[ignore = "soak: planted bugs"]
fn every_mutation_of_the_consumer_protocol_is_caught() {
    use GroupMutation::*;
    let bugs: [(GroupMutation, &[&str]); 7] = [
        (ReleaseNotAwaited, &["GROUP"]),
        (ReleaseNeverTimesOut, &["STUCK"]),
        (AssignmentSentBeforeDurable, &["GROUP"]),
        (RevocationNotStored, &["GROUP"]),
        (RefusedChangesForgotten, &["GROUP"]),
        (StaleEpochCommits, &["ZOMBIE"]),
        (ConversionDropsAssignments, &["GROUP"]),
    ];
    catch_bugs(bugs, SIMULATIONS_TO_CATCH, |bug, seed| {
        simulate_consumers(seed, &GroupPlan { mutation: Some(bug), ..GroupPlan::default() })
    });
}
