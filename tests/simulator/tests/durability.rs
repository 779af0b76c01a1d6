//! Logs with all kinds of durability in one store. Every planted bug must be caught.
//! `PYRALOG_FULL=1` runs 50,000 simulations.

use crate::simulations::{
    assert_counted, assert_met, assert_repeatable, catch_mutations, print_summary, run_simulations,
};
use pyralog_effort::choose;
use pyralog_env::sim::CutKind;
use pyralog_log::LogMutation;
use pyralog_simulator::{DurabilityPlan, simulate_durability};

const SIMULATIONS: u64 = 1_000;
const SIMULATIONS_FULL: u64 = 50_000;

#[test]
fn every_log_keeps_its_durability() {
    let simulations = choose(SIMULATIONS / 20, SIMULATIONS, SIMULATIONS_FULL);
    let plan = DurabilityPlan::default();
    let (total, simulations) =
        run_simulations(simulations, 1, |seed| simulate_durability(seed, &plan));
    print_summary(&format!("{total}"));
    if simulations >= SIMULATIONS {
        use CutKind::{Create, DataWrite, Extension, Rename, Sync};
        assert_met(&total.met, &[DataWrite, Sync, Create, Extension], 50);
        // Only deleted logs and rewritten files are renamed.
        assert_met(&total.met, &[Rename], 20);
        assert_counted(&total.counts(), 50);
    }
}

#[test]
fn a_durability_simulation_is_repeatable() {
    assert_repeatable(|seed| simulate_durability(seed, &DurabilityPlan::default()));
}

#[test]
#[ignore = "soak: planted bugs"]
fn every_durability_mutation_is_caught() {
    use LogMutation::*;
    let bugs = [
        AckBeforeWrite,
        SealedUnsynced,
        CheckpointUnsynced,
        OffsetsNotReserved,
        EpochNotReserved,
        // The bugs of logs with `fsync` are tested here, too.
        UnsyncedRoundsSkipped,
        AckBeforeSync,
        WalReusedBeforeCheckpoint,
    ];
    catch_mutations(bugs, |bug, seed| {
        simulate_durability(
            seed,
            &DurabilityPlan { mutation: Some(bug), ..DurabilityPlan::default() },
        )
    });
}
