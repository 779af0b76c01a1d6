//! No id may be issued twice or out of order in 5,000 power cuts with clock jumps, and every
//! planted bug must be caught.

use crate::simulations::{
    assert_counted, assert_met, assert_repeatable, catch_mutations, print_summary, run_simulations,
};
use pyralog_effort::choose;
use pyralog_env::sim::CutKind;
use pyralog_simulator::{LaneBug, LanePlan, simulate_lanes};

const CUTS: u64 = 5_000;

#[test]
fn no_id_is_issued_twice_after_power_cuts() {
    let plan = LanePlan::default();
    let (total, cuts) = run_simulations(choose(CUTS / 10, CUTS, CUTS), plan.power_cuts, |seed| {
        simulate_lanes(seed, &plan)
    });
    print_summary(&format!("{total}"));
    if cuts >= CUTS {
        use CutKind::{Create, DataWrite, Extension, Rename, Sync};
        assert_met(&total.met, &[DataWrite, Sync, Create, Rename, Extension], 50);
        assert_counted(&total.counts(), 50);
    }
}

#[test]
fn a_lane_simulation_is_repeatable() {
    assert_repeatable(|seed| simulate_lanes(seed, &LanePlan::default()));
}

#[test]
#[ignore = "soak: planted bugs"]
fn every_lane_mutation_is_caught() {
    use LaneBug::*;
    let bugs = [LaneReissued, XorInsteadOfCarry, BoundNotSyncedFirst];
    catch_mutations(bugs, |bug, seed| {
        simulate_lanes(seed, &LanePlan { bug: Some(bug), ..LanePlan::default() })
    });
}
