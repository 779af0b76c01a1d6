//! Writers, readers, key lookups, retention, compaction and index merges at the same time, with
//! kills, power cuts and a full disk.
//!
//! Each fault happens once. With `PYRALOG_FULL=1` the test runs for half an hour.

use pyralog_tests::is_full_run;
use pyralog_tests::node::NodePlan;
use pyralog_tests::rng::{SeededRng, seed};
use pyralog_tests::volume::{Volume, require_volumes};
use pyralog_tests::workload::Workload;
use pyralog_tests::workload::faults::{BackgroundWork, Fault, inject, wait_for_work};
use std::time::{Duration, Instant};

const VOLUME_BYTES: u64 = 3 << 30;
const FULL_RUN: Duration = Duration::from_secs(30 * 60);

#[test]
#[ignore = "soak: needs root and loop devices"]
fn the_workload_loses_nothing_during_faults() {
    require_volumes();
    let is_full = is_full_run();
    let seed = seed();
    let mut rng = SeededRng::new(seed);
    let folder = tempfile::tempdir().unwrap();
    let mut volume = Volume::create(folder.path(), VOLUME_BYTES).unwrap();
    let mut plan = NodePlan::new(&volume.path().join("data"), folder.path());
    // The log has many more segments than open files are allowed.
    plan.environment.push(("PYRALOG_PYRAMID_OPEN_FILES".into(), "64".into()));
    let mut node = plan.start().unwrap();
    let workload = Workload::start(plan.kafka(), plan.http()).unwrap();

    let (began, mut faults, mut all) = (Instant::now(), Vec::new(), BackgroundWork::default());
    while faults.len() < Fault::ALL.len() || is_full && began.elapsed() < FULL_RUN {
        all.add(wait_for_work(&node, &workload).unwrap());
        let fault = match Fault::ALL.get(faults.len()) {
            Some(fault) => *fault,
            None => Fault::ALL[rng.below(Fault::ALL.len())],
        };
        node = inject(fault, node, &plan, &mut volume, &workload).unwrap();
        faults.push(fault);
    }
    all.add(wait_for_work(&node, &workload).unwrap());

    let (acknowledged, refused) = (workload.acknowledged().iter().sum::<u64>(), workload.refused());
    let answered = workload.answered();
    let anomalies = workload.find_anomalies().unwrap();
    println!(
        "seed {seed}: {} faults in {:.0?}, {acknowledged} records acknowledged, {refused} appends \
         refused, {answered} keys found, {all:?}",
        faults.len(),
        began.elapsed(),
    );
    assert!(anomalies.is_empty(), "seed {seed}: {anomalies:#?}");
    assert!(!is_full || all.merged > 0, "this run proves nothing: no index was merged");
    node.stop().unwrap();
    volume.unmount().unwrap();
}
