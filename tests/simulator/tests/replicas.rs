//! Three copies of a partition stay equal. Every planted bug must be caught. `PYRALOG_FULL=1` runs
//! 20,000 simulations.

use crate::simulations::{
    assert_counted, assert_repeatable, catch_mutations, print_summary, run_simulations,
};
use pyralog_effort::choose;
use pyralog_log::LogMutation;
use pyralog_simulator::{ReplicaPlan, simulate_replicas};

const SIMULATIONS: u64 = 300;
const SIMULATIONS_FULL: u64 = 20_000;

#[test]
fn copies_have_the_same_committed_records() {
    let simulations = choose(SIMULATIONS / 10, SIMULATIONS, SIMULATIONS_FULL);
    let plan = ReplicaPlan::default();
    let (total, simulations) =
        run_simulations(simulations, 1, |seed| simulate_replicas(seed, &plan));
    print_summary(&format!("{total}"));
    if simulations >= SIMULATIONS {
        assert_counted(&total.counts(), 50);
    }
}

#[test]
fn a_replica_simulation_is_repeatable() {
    assert_repeatable(|seed| simulate_replicas(seed, &ReplicaPlan::default()));
}

#[test]
#[ignore = "soak: planted bugs"]
fn every_replication_mutation_is_caught() {
    use LogMutation::*;
    let bugs = [
        AckBeforeSync,
        TruncationNotLogged,
        TruncatedEpochKept,
        GapNotCovered,
        ScarabIdsDropped,
        ReadPastCommitted,
    ];
    catch_mutations(bugs, |bug, seed| {
        simulate_replicas(seed, &ReplicaPlan { mutation: Some(bug), ..ReplicaPlan::default() })
    });
}

fn with_transactions(mutation: Option<LogMutation>) -> ReplicaPlan {
    ReplicaPlan { operations: 800, mutation, has_transactions: true }
}

#[test]
fn copies_show_the_same_transactions() {
    let simulations = choose(SIMULATIONS / 10, SIMULATIONS, SIMULATIONS_FULL);
    let (total, simulations) =
        run_simulations(simulations, 1, |seed| simulate_replicas(seed, &with_transactions(None)));
    print_summary(&format!("{total}"));
    if simulations >= SIMULATIONS {
        assert_counted(&total.counts(), 50);
    }
}

#[test]
#[ignore = "soak: planted bugs"]
fn a_copy_that_misses_an_outcome_is_caught() {
    use LogMutation::*;
    let bugs =
        [AbortInLaterSegmentIgnored, MarkerRemovedBeforeOtherOutcome, AbortedRecordsSupersede];
    catch_mutations(bugs, |bug, seed| simulate_replicas(seed, &with_transactions(Some(bug))));
}
