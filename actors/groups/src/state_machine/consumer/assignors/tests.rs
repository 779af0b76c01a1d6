//! Properties of both assignors, for random logs and subscriptions.

use super::*;
use crate::log_catalog::TopicId;
use pyralog_env::Entropy;
use pyralog_env::sim::SimEntropy;

type Logs = BTreeSet<AssignableLog>;

fn log(id: u8, partitions: u64) -> AssignableLog {
    AssignableLog { id: TopicId([id; 16]), partitions: partitions as u32, is_internal: false }
}

fn run(assignor: ServerAssignor, logs: &[Logs], previous: &[Partitions]) -> Vec<Partitions> {
    let none = Partitions::new();
    let subscribers = logs.iter().cloned().zip(previous.iter().chain(std::iter::repeat(&none)));
    assign(
        assignor,
        &Vec::from_iter(subscribers.map(|(logs, previous)| Subscriber { logs, previous })),
    )
}

fn partitions_of(logs: &Logs) -> Partitions {
    logs.iter().flat_map(|&log| (0..log.partitions).map(move |it| partition_of(log, it))).collect()
}

#[test]
fn each_partition_gets_one_subscriber_and_a_second_run_moves_nothing() {
    let random = SimEntropy::new(1);
    let (below, mut targets) = (|bound| random.next_u64() % bound, Vec::new());
    for _ in 0..2_000 {
        let assignor = if below(4) == 0 { ServerAssignor::Range } else { ServerAssignor::Uniform };
        let all = Logs::from_iter((0..4).map(|id| log(id, 1 + below(12))));
        let subscribe = |_| all.iter().copied().filter(|_| below(3) > 0).collect();
        let logs: Vec<Logs> = (0..=below(6)).map(subscribe).collect();
        targets = run(assignor, &logs, &targets);
        let mut assigned = Vec::from_iter(targets.iter().flatten());
        assigned.sort();
        assert!(
            assigned.into_iter().eq(&Partitions::from_iter(logs.iter().flat_map(partitions_of)))
        );
        for (readable, target) in logs.iter().map(partitions_of).zip(&targets) {
            assert!(target.is_subset(&readable));
            let mut larger = targets.iter().filter(|other| other.len() > target.len() + 1);
            assert!(
                assignor == ServerAssignor::Range || larger.all(|it| it.is_disjoint(&readable))
            );
        }
        assert_eq!(run(assignor, &logs, &targets), targets);
    }
}

#[test]
fn uniform_moves_only_the_partitions_of_the_member_that_joins_or_leaves() {
    let (logs, mut before) =
        (vec![Logs::from([log(1, 50), log(2, 7), log(3, 43)]); 30], Vec::new());
    for members in 1..=30 {
        let after = run(ServerAssignor::Uniform, &logs[..members], &before);
        assert!(before.iter().zip(&after).all(|(before, after)| after.is_subset(before)));
        assert_eq!(after[members - 1].len(), 100 / members);
        before = after;
    }
    for members in (1..30).rev() {
        let after = run(ServerAssignor::Uniform, &logs[..members], &before);
        assert!(before.iter().zip(&after).all(|(before, after)| before.is_subset(after)));
        before = after;
    }
}

#[test]
fn range_gives_a_member_the_same_partitions_of_equal_logs() {
    let targets = run(ServerAssignor::Range, &vec![Logs::from([log(1, 5), log(2, 5)]); 2], &[]);
    let numbers = |at: usize| Vec::from_iter(targets[at].iter().map(|it| it.partition));
    assert_eq!((numbers(0), numbers(1)), (vec![0, 1, 2, 0, 1, 2], vec![3, 4, 3, 4]));
}
