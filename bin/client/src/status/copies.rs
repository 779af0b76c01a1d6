//! Says in plain words whether all partitions have all copies, and what happens if not.

use pyralog_api::{PartitionCopiesDescription, ReplicaDescription};
use pyralog_text::output::format_count;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Partitions that are listed by name.
const NAMES_MAX: usize = 8;
/// Obstacles that are listed for each node. Their texts can differ in a number.
const OBSTACLES_PER_NODE_MAX: usize = 3;

/// The copies of all partitions, with those of internal logs.
#[derive(Debug, Default, Serialize)]
pub struct CopiesStatus {
    partitions: u64,
    /// Partitions that have one copy because their logs want no more.
    single_copy: u64,
    /// Partitions with a copy that is missing or incomplete.
    under_replicated: u64,
    /// Partitions that can be neither written nor read, such as `rides/3`.
    without_leader: Vec<String>,
    /// Partitions that have a leader, but too few copies in sync for writes with `acks=all`.
    below_minimum: Vec<String>,
    /// The nodes whose copies are missing or incomplete, by name.
    nodes: Vec<IncompleteNode>,
    /// Why copies make no progress or delay the others, by node.
    obstacles: Vec<NodeObstacle>,
}

/// The missing and incomplete copies of a node.
#[derive(Debug, Default, Serialize)]
struct IncompleteNode {
    node: String,
    up: bool,
    partitions: u64,
    /// How many of these partitions have no leader.
    without_leader: u64,
    /// How many of these partitions refuse writes.
    below_minimum: u64,
    /// Copies that the node has not opened, although it is up.
    unopened: u64,
    /// The number of records that the node still has to copy.
    records_left: u64,
    /// The copies for which the node names no obstacle.
    #[serde(skip)]
    unexplained: UnexplainedCopies,
}

#[derive(Debug, Default)]
struct UnexplainedCopies {
    unopened: u64,
    without_leader: u64,
    copying: u64,
    records_left: u64,
}

#[derive(Debug, Serialize)]
struct NodeObstacle {
    node: String,
    cause: String,
    partitions: u64,
}

/// Whether a partition takes writes with `acks=all`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Writes {
    Accepted,
    BelowMinimum,
    NoLeader,
}

impl Writes {
    fn of(partition: &PartitionCopiesDescription) -> Writes {
        let in_sync = partition.replicas.iter().filter(|replica| is_complete(replica)).count();
        match partition.leader {
            None => Writes::NoLeader,
            Some(_) if in_sync < partition.min_in_sync as usize => Writes::BelowMinimum,
            Some(_) => Writes::Accepted,
        }
    }
}

impl CopiesStatus {
    pub fn of(partitions: &[PartitionCopiesDescription]) -> CopiesStatus {
        let mut status = CopiesStatus::default();
        let mut nodes: BTreeMap<&str, IncompleteNode> = BTreeMap::new();
        let mut obstacles: BTreeMap<(&str, &str), u64> = BTreeMap::new();
        for partition in partitions {
            status.partitions += 1;
            status.single_copy += u64::from(partition.replicas.len() == 1);
            status.under_replicated += u64::from(!partition.replicas.iter().all(is_complete));
            let name = || format!("{}/{}", partition.log, partition.partition);
            let writes = Writes::of(partition);
            match writes {
                Writes::NoLeader => status.without_leader.push(name()),
                Writes::BelowMinimum => status.below_minimum.push(name()),
                Writes::Accepted => {}
            }
            for replica in &partition.replicas {
                if let Some(cause) = &replica.obstacle {
                    *obstacles.entry((&replica.node, cause)).or_default() += 1;
                }
                if !is_complete(replica) {
                    nodes.entry(&replica.node).or_default().add(replica, writes);
                }
            }
        }
        let named = |(name, node): (&str, _)| IncompleteNode { node: name.to_owned(), ..node };
        status.nodes = nodes.into_iter().map(named).collect();
        let obstacle = |((node, cause), partitions): ((&str, &str), u64)| NodeObstacle {
            node: node.to_owned(),
            cause: cause.to_owned(),
            partitions,
        };
        status.obstacles = obstacles.into_iter().map(obstacle).collect();
        status
    }

    /// The sentences with which `pyralog status` begins. Partitions without a leader come first.
    pub fn describe(&self) -> String {
        let mut lines = Vec::new();
        for (names, problem) in [
            (&self.without_leader, "no leader and can be neither written nor read"),
            (&self.below_minimum, "too few copies in sync, so writes with acks=all are refused"),
        ] {
            if !names.is_empty() {
                let (count, have) = subject(names.len() as u64);
                lines.push(format!("{count} {have} {problem}:"));
                let more = names.len().saturating_sub(NAMES_MAX);
                let more = (more > 0).then(|| format!("and {more} more"));
                let names = names.iter().take(NAMES_MAX).cloned().chain(more);
                lines.push(format!("  {}", names.collect::<Vec<_>>().join(", ")));
            }
        }
        lines.push(match self.under_replicated {
            0 if lines.is_empty() => self.describe_complete(),
            0 => {
                "their nodes are up; if no leader is chosen, see `pyralog node recover`".to_owned()
            }
            1 => format!("1 of {} lacks a copy", format_count(self.partitions, "partition")),
            count => format!("{count} of {} partitions lack a copy", self.partitions),
        });
        let nodes = self.nodes.iter().filter_map(IncompleteNode::describe);
        lines.extend(nodes.chain(self.describe_obstacles()).map(|line| format!("  {line}")));
        lines.join("\n")
    }

    /// The most frequent obstacles of each node.
    fn describe_obstacles(&self) -> impl Iterator<Item = String> {
        self.obstacles.chunk_by(|one, next| one.node == next.node).flat_map(|of_node| {
            let mut sorted: Vec<&NodeObstacle> = of_node.iter().collect();
            sorted.sort_by_key(|obstacle| Reverse(obstacle.partitions));
            sorted.into_iter().take(OBSTACLES_PER_NODE_MAX).map(|obstacle| {
                let partitions = format_count(obstacle.partitions, "partition");
                format!("node {}: {} ({partitions})", obstacle.node, obstacle.cause)
            })
        })
    }

    fn describe_complete(&self) -> String {
        match (self.partitions, self.single_copy) {
            (0, _) => "there are no partitions yet".to_owned(),
            (1, 0) => "the only partition has all copies".to_owned(),
            (1, _) => "the only partition is complete; it has one copy".to_owned(),
            (all, 0) => format!("all {all} partitions have all copies"),
            (all, single) if single == all => {
                format!("all {all} partitions are complete; each has one copy")
            }
            (all, 1) => format!("all {all} partitions have all copies; 1 has only one"),
            (all, single) => {
                format!("all {all} partitions have all copies; {single} have only one")
            }
        }
    }
}

impl IncompleteNode {
    fn add(&mut self, replica: &ReplicaDescription, writes: Writes) {
        self.up = replica.up;
        self.partitions += 1;
        self.without_leader += u64::from(writes == Writes::NoLeader);
        self.below_minimum += u64::from(writes == Writes::BelowMinimum);
        self.unopened += u64::from(replica.up && replica.end.is_none());
        self.records_left += replica.lag.unwrap_or(0);
        let unexplained = &mut self.unexplained;
        match replica {
            ReplicaDescription { obstacle: Some(_), .. } => {}
            ReplicaDescription { end: None, .. } => unexplained.unopened += 1,
            _ if writes == Writes::NoLeader => unexplained.without_leader += 1,
            _ => {
                unexplained.copying += 1;
                unexplained.records_left += replica.lag.unwrap_or(0);
            }
        }
    }

    /// `None` if obstacles explain all of its copies.
    fn describe(&self) -> Option<String> {
        let node = &self.node;
        if !self.up {
            return Some(format!("node {node} is down; {}", self.describe_writes()));
        }
        let UnexplainedCopies { unopened, without_leader, copying, records_left } =
            self.unexplained;
        if unopened > 0 {
            let copies = if unopened == 1 { "copy" } else { "copies" };
            Some(format!(
                "node {node} has not opened {unopened} {copies} yet; if that lasts, see its log"
            ))
        } else if records_left > 0 {
            let noun = if records_left == 1 { "record" } else { "records" };
            Some(format!("node {node}: copying, {} {noun} left", format_number(records_left)))
        } else if copying > 0 {
            Some(format!("node {node} waits to join the other copies; if that lasts, see its log"))
        } else {
            (without_leader > 0).then(|| format!("node {node} waits for a leader to copy from"))
        }
    }

    /// What happens to the writes of the partitions that lack this node.
    fn describe_writes(&self) -> String {
        let (refusing, waiting) = (self.below_minimum, self.without_leader);
        let accepting = self.partitions - refusing - waiting;
        let partitions = |count| format_count(count, "partition");
        match (accepting, refusing, waiting) {
            (_, 0, 0) => return "writes go on".to_owned(),
            (0, _, 0) => return "writes are refused".to_owned(),
            (0, 0, _) => return format!("{} without a leader", partitions(waiting)),
            _ => {}
        }
        let parts = [
            (accepting > 0).then(|| format!("writes to {} go on", partitions(accepting))),
            (refusing > 0).then(|| format!("writes to {} are refused", partitions(refusing))),
            (waiting > 0).then(|| format!("{waiting} without a leader")),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}

/// True if the copy has all acknowledged records, and its node answers.
fn is_complete(replica: &ReplicaDescription) -> bool {
    replica.up && replica.in_sync && replica.end.is_some()
}

fn subject(partitions: u64) -> (String, &'static str) {
    (format_count(partitions, "partition"), if partitions == 1 { "has" } else { "have" })
}

/// Formats `1234567` as `1,234,567`.
fn format_number(number: u64) -> String {
    let digits = number.to_string();
    let groups = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
    groups.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The state of the copies on the nodes `a`, `b` and `c`: `L` leads, `F` follows, `D` is down, `X`
    /// is not open, `H` is out of sync with a hung disk, `S` follows slowly, and a digit is the number of
    /// thousands that it lacks.
    fn describe(partitions: &[&str]) -> String {
        let replica = |(node, state): (char, char)| {
            let lag = state.to_digit(10).map(|thousands| u64::from(thousands) * 1_000);
            ReplicaDescription {
                node: node.to_string(),
                up: state != 'D',
                in_sync: lag.is_none() && state != 'H',
                end: (!matches!(state, 'D' | 'X')).then_some(9_000),
                lag,
                obstacle: match state {
                    'H' => Some("its disk does not answer".to_owned()),
                    'S' => Some("its syncs take 100 ms".to_owned()),
                    _ => None,
                },
            }
        };
        let partition = |(number, states): (u32, &&str)| PartitionCopiesDescription {
            log: "rides".to_owned(),
            partition: number,
            leader: states.find('L').map(|_| "leader".to_owned()),
            replicas: ('a'..).zip(states.chars()).map(replica).collect(),
            min_in_sync: if states.len() < 3 { 1 } else { 2 },
        };
        CopiesStatus::of(&(0..).zip(partitions).map(partition).collect::<Vec<_>>()).describe()
    }

    #[test]
    fn complete_partitions_need_one_sentence() {
        assert_eq!(describe(&[]), "there are no partitions yet");
        assert_eq!(describe(&["LFF", "FLF"]), "all 2 partitions have all copies");
        let mixed = "all 3 partitions have all copies; 1 has only one";
        assert_eq!(describe(&["LFF", "FLF", "L"]), mixed);
        let single = "all 2 partitions are complete; each has one copy";
        assert_eq!(describe(&["L", "L"]), single);
        assert_eq!(describe(&["LF"]), "the only partition has all copies");
    }

    #[test]
    fn missing_copies_are_explained_by_node() {
        let down = "2 of 3 partitions lack a copy\n  node c is down; writes go on";
        assert_eq!(describe(&["LFD", "FLD", "LF"]), down);
        let copying = "2 of 2 partitions lack a copy\n  node b: copying, 12,000 records left";
        assert_eq!(describe(&["L9F", "L3F"]), copying);
        let closed = "1 of 2 partitions lacks a copy\n  \
                      node b has not opened 1 copy yet; if that lasts, see its log";
        assert_eq!(describe(&["LXF", "LFF"]), closed);
    }

    #[test]
    fn partitions_without_a_leader_come_first() {
        let text = describe(&["LFF", "FDD", "D", "LFD"]);
        let expect = [
            "2 partitions have no leader and can be neither written nor read:",
            "  rides/1, rides/2",
            "3 of 4 partitions lack a copy",
            "  node a is down; 1 partition without a leader",
            "  node b is down; 1 partition without a leader",
            "  node c is down; writes to 1 partition go on, 1 without a leader",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expect);
        assert!(describe(&["D"; 11]).contains("rides/7, and 3 more\n"));
    }

    #[test]
    fn writes_go_on_only_with_enough_copies_in_sync() {
        let expect = [
            "1 partition has too few copies in sync, so writes with acks=all are refused:",
            "  rides/0",
            "1 of 1 partition lacks a copy",
            "  node b is down; writes are refused",
            "  node c: copying, 3,000 records left",
        ];
        assert_eq!(describe(&["LD3"]).lines().collect::<Vec<_>>(), expect);
        let mixed =
            "node b is down; writes to 1 partition go on, writes to 1 partition are refused";
        assert!(describe(&["LD3", "LDF"]).contains(mixed));
    }

    #[test]
    fn a_copy_without_progress_is_not_called_copying() {
        for (partitions, expect) in [
            (&["LFH", "FLH"][..], "\n  node c: its disk does not answer (2 partitions)"),
            (&["LSF"], "has all copies\n  node b: its syncs take 100 ms (1 partition)"),
            (&["LF0"], "\n  node c waits to join the other copies; if that lasts, see its log"),
            (&["FF0"], "\n  node c waits for a leader to copy from"),
        ] {
            let text = describe(partitions);
            assert!(text.ends_with(expect) && !text.contains("copying"), "{text}");
        }
    }

    #[test]
    fn partitions_without_a_leader_are_not_called_complete() {
        let text = describe(&["FFF", "LFF"]);
        assert!(text.contains("no leader") && !text.contains("all copies"), "{text}");
    }

    #[test]
    fn numbers_have_groups_of_three_digits() {
        let numbers = [0, 999, 1_000, 1_234_567].map(format_number);
        assert_eq!(numbers, ["0", "999", "1,000", "1,234,567"]);
    }
}
