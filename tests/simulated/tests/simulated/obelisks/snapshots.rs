//! Three Obelisks that start with `--restored` from snapshots of running nodes.

use pyralog_simulated::*;
use pyralog_tests::commands::run;
use pyralog_tests::node::{NodePlan, Role, ServerProcess};

fn plan_obelisks() -> [NodePlan; 3] {
    let folder = new_folder("obelisks");
    let plans = ["a", "b", "c"].map(|name| {
        let plan = NodePlan::new(&folder.join(name), &folder.join(format!("{name}-output")));
        NodePlan { role: Role::Obelisk, ..plan }
            .argument(format!("--node-id={name}"))
            .argument(format!("--cookie-file={}", folder.join("cookie").display()))
    });
    let endpoints = plans.each_ref().map(|plan| plan.link().to_string()).join(",");
    plans.map(|plan| plan.argument(format!("--pharaoh-endpoints={endpoints}")))
}

fn start(plans: &[NodePlan; 3]) -> [ServerProcess; 3] {
    let mut nodes = plans.each_ref().map(|plan| plan.spawn().unwrap());
    nodes.iter_mut().for_each(|node| node.wait_ready(PATIENCE).unwrap());
    nodes
}

fn kill(nodes: [ServerProcess; 3]) {
    nodes.into_iter().for_each(|node| node.kill().unwrap());
}

fn next_invoice(plan: &NodePlan) -> u64 {
    run(plan.http(), &["counter", "next", "invoices"]).trim().parse().unwrap()
}

#[test]
fn counters_skip_only_if_all_obelisks_have_gone_back() {
    simulate(|| {
        let plans = plan_obelisks();
        let restored = plans.clone().map(|plan| plan.argument("--restored"));
        let [first, second, third] = start(&plans);
        run(plans[0].http(), &["counter", "create", "invoices"]);
        third.kill().unwrap();
        advance(3 * SECOND);
        let third = restored[2].start().unwrap();
        assert!(next_invoice(&plans[2]) < 1 << 32, "the other two have all values");

        kill([first, second, third]);
        let snapshots = plans.each_ref().map(|plan| {
            let snapshot = new_folder("snapshot");
            copy_folder(&plan.data_dir, &snapshot);
            snapshot
        });
        let nodes = start(&plans);
        let last = next_invoice(&plans[0]);
        kill(nodes);
        for (plan, snapshot) in plans.iter().zip(snapshots) {
            copy_folder(&snapshot, &plan.data_dir);
        }
        let _nodes = start(&restored);
        let next = next_invoice(&plans[0]);
        assert!(next > last && next > 1 << 32, "{next} follows {last}");
    });
}
