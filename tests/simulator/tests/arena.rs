//! No counter value may be issued twice in 5,000 power cuts, and every planted bug must be caught.

use crate::simulations::{
    assert_counted, assert_met, assert_repeatable, catch_mutations, print_summary, run_simulations,
};
use pyralog_counter::CounterMutation;
use pyralog_effort::choose;
use pyralog_env::sim::CutKind;
use pyralog_simulator::{ArenaPlan, simulate_arena};

const CUTS: u64 = 5_000;

#[test]
fn no_counter_value_is_issued_twice_after_power_cuts() {
    let plan = ArenaPlan::default();
    let (total, cuts) = run_simulations(choose(CUTS / 10, CUTS, CUTS), plan.power_cuts, |seed| {
        simulate_arena(seed, &plan)
    });
    print_summary(&format!("{total}"));
    if cuts >= CUTS {
        use CutKind::{Create, DataWrite, Extension, Rename, Sync};
        assert_met(&total.met, &[DataWrite, Sync, Create, Rename, Extension], 50);
        assert_counted(&total.counts(), 50);
    }
}

#[test]
fn an_arena_simulation_is_repeatable() {
    assert_repeatable(|seed| simulate_arena(seed, &ArenaPlan::default()));
}

#[test]
#[ignore = "soak: planted bugs"]
fn every_counter_mutation_is_caught() {
    use CounterMutation::*;
    let bugs = [BoundNotSyncedFirst, CleanMarkNotCleared, CrcOverMappedValue, BatchStraddlesBound];
    catch_mutations(bugs, |bug, seed| {
        simulate_arena(seed, &ArenaPlan { mutation: Some(bug), ..ArenaPlan::default() })
    });
}
