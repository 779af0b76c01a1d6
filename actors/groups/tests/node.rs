//! A node with the coordinators of groups.

use pyralog_behaviour::SupervisionTree;
use pyralog_env::RealClock;
use pyralog_env::sim::SimEntropy;
use pyralog_groups::{GroupSettings, Groups, groups_child};
use pyralog_model::LogNumber;
use pyralog_shen::Shen;
use pyralog_shen::test_node::{TestMachine, TestPyramid};
use std::sync::Arc;

pub struct Node {
    pub shen: Shen,
    pub groups: Groups,
    pub tree: SupervisionTree,
    pyramid: TestPyramid,
}

impl Node {
    pub async fn start(machine: &TestMachine, settings: GroupSettings) -> Node {
        let mut pyramid = machine.start().await;
        let (shen, clock) = (pyramid.shen.clone(), Arc::new(RealClock::default()));
        let groups = Groups::new(shen.clone(), clock, Arc::new(SimEntropy::new(5)), settings);
        let tree = pyramid.supervise(vec![groups_child(&groups)]).await;
        Node { shen, groups, tree, pyramid }
    }

    pub async fn kill(self) {
        self.pyramid.kill().await;
    }

    pub async fn create_log(&self, name: &str) -> LogNumber {
        self.pyramid.create_log(name, 1, "", &[]).await.unwrap().number
    }
}
