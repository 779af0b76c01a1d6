//! A simulated node: its disk, and a runtime that stands for its process.

use super::command_history::{History, HistoryMachine};
use super::test_network::{TestNetwork, TestTransport};
use crate::mutation::{ActiveMutation, RaftMutation};
use crate::{
    ElectionTiming, RaftGroup, RaftGroupId, RaftMember, RaftReplicaArguments, ReplicaAdmission,
    replica_child,
};
use pyralog_behaviour::{RestartIntensity, SupervisionTree, Supervisor, SupervisorSpec};
use pyralog_disk::{HealthLatch, RaftLogs};
use pyralog_env::sim::SimDisk;
use pyralog_env::{Disk, RealClock};
use pyralog_model::StoreId;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

pub struct Node {
    pub member: RaftMember,
    pub disk: Arc<dyn Disk>,
    pub file: PathBuf,
    /// The disk, if it is simulated.
    pub sim: Option<SimDisk>,
    pub network: TestNetwork,
    pub timing: ElectionTiming,
    pub mutation: Option<RaftMutation>,
    pub seed: Option<Vec<u8>>,
    pub fixed_members: Option<Vec<RaftMember>>,
    pub process: Option<Process>,
}

pub struct Process {
    pub runtime: Option<Runtime>,
    pub group: RaftGroup,
    pub history: History,
    pub tree: SupervisionTree,
}

/// The member whose replica has this id.
pub fn member(number: u64) -> RaftMember {
    let store = StoreId(u128::from(number) << 64);
    RaftMember { store, name: format!("obelisk-{number}"), endpoint: format!("host-{number}:9093") }
}

impl Node {
    pub fn new(
        member: RaftMember,
        network: TestNetwork,
        timing: ElectionTiming,
        disk: Arc<dyn Disk>,
        file: PathBuf,
    ) -> Node {
        let (sim, mutation, seed, fixed_members, process) = (None, None, None, None, None);
        Node { member, disk, file, sim, network, timing, mutation, seed, fixed_members, process }
    }

    /// Starts the process, and admits the replica if `admitted`.
    pub fn start(&mut self, admitted: bool) {
        assert!(self.process.is_none(), "one process per node");
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let id = RaftGroupId::OBELISKS;
        let group = match self.fixed_members.clone() {
            Some(members) => RaftGroup::with_fixed_members(id, members),
            None => RaftGroup::with_mutation(id, ActiveMutation::new(self.mutation)),
        };
        let history = History::default();
        let health = HealthLatch::default();
        let logs = RaftLogs::start(Arc::clone(&self.disk), &self.file, health.clone());
        let made = Arc::clone(&history);
        let arguments = RaftReplicaArguments {
            group: group.clone(),
            me: self.member.clone(),
            logs: logs.unwrap(),
            state_machine: Arc::new(move || {
                made.lock().unwrap().clear();
                Box::new(HistoryMachine(Arc::clone(&made)))
            }),
            transport: Arc::new(TestTransport {
                network: self.network.clone(),
                from: self.member.clone(),
            }),
            timing: self.timing,
            initial_state: {
                let seed = self.seed.clone();
                Arc::new(move || Ok(seed.clone()))
            },
            clock: Arc::new(RealClock::new()),
            health,
        };
        let (started, tree) = oneshot::channel();
        runtime.spawn(async move {
            let children = vec![replica_child(arguments)];
            let spec =
                SupervisorSpec::one_for_one(children).intensity(RestartIntensity::unlimited());
            let clock = Arc::new(RealClock::new());
            let (root, _) = Supervisor::start("node", spec, clock, None).await.unwrap();
            let _ = started.send(SupervisionTree::new(root));
        });
        let tree = tree.blocking_recv().unwrap();
        if admitted {
            group.admit(ReplicaAdmission::AllAnswered);
        }
        self.network.connect(&self.member, (runtime.handle().clone(), group.clone()));
        self.process = Some(Process { runtime: Some(runtime), group, history, tree });
    }

    /// Like SIGKILL: the process ends, and its connections are reset.
    pub fn kill(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        if let Some(sim) = &self.sim {
            sim.kill_process();
        }
        self.network.reset(&self.member);
        process.runtime.take().unwrap().shutdown_timeout(Duration::from_secs(10));
    }

    /// Like SIGSTOP for some time.
    pub fn pause(&self, time: Duration) {
        let Some(process) = &self.process else { return };
        // This blocks the only thread of the runtime.
        #[allow(clippy::disallowed_methods, reason = "a process that stands still")]
        process.runtime.as_ref().unwrap().spawn(async move { std::thread::sleep(time) });
    }

    /// Kills the replica's actor alone; its supervisor starts it again.
    pub fn kill_actor(&self) {
        let Some(process) = &self.process else { return };
        let tree = process.tree.clone();
        process.runtime.as_ref().unwrap().spawn(async move { tree.kill("node/replica").await });
    }

    /// Cuts the power. Writes that were not synced may be lost.
    pub fn cut_power(&mut self, entropy: u64) {
        let sim = self.sim.clone().expect("only simulated disks lose power");
        sim.cut_power();
        self.kill();
        sim.crash(entropy);
    }

    pub fn group(&self) -> &RaftGroup {
        &self.process.as_ref().expect("a running node").group
    }

    /// The processor time of the process, in ticks of 10 ms.
    pub fn ticks(&self) -> u64 {
        let runtime = self.process.as_ref().unwrap().runtime.as_ref().unwrap();
        let (result, ticks) = oneshot::channel();
        runtime.spawn(async move {
            let text = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
            // User and system time, counted after the name, which may contain spaces.
            let fields: Vec<_> = text.rsplit(')').next().unwrap().split_whitespace().collect();
            let worked: u64 =
                fields[11..13].iter().map(|field| field.parse::<u64>().unwrap()).sum();
            let _ = result.send(worked);
        });
        ticks.blocking_recv().unwrap()
    }

    /// Bytes of the log in memory.
    pub fn log_bytes(&self) -> usize {
        self.group().replica().map_or(0, |replica| replica.tail.bytes())
    }

    pub fn history(&self) -> Vec<u64> {
        self.process.as_ref().expect("a running node").history.lock().unwrap().clone()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}
