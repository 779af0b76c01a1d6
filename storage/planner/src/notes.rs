//! What `pyralog status` says about the planner.

use crate::balance::TOLERANCE;
use crate::evacuation::{Absences, Obstacle, Obstacles};
use crate::layout::{Layout, PartitionLoad};
use bytesize::ByteSize;
use pyralog_directory::Directory;
use pyralog_model::NodeNumber;
use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) fn name(directory: &Directory, node: NodeNumber) -> String {
    directory.node(node).map_or_else(|| node.0.to_string(), |node| node.name.0.clone())
}

fn partitions(count: usize) -> String {
    format!("{count} partition{}", if count == 1 { "" } else { "s" })
}

fn time(time: Duration) -> String {
    format!("{:#}", jiff::SignedDuration::from_secs(time.as_secs().try_into().unwrap_or(i64::MAX)))
}

/// A note for each node that is silent or drained.
pub(crate) fn of_nodes(layout: &Layout<'_>, absences: &Absences) -> Vec<String> {
    let absent = layout.nodes.iter().filter(|(_, node)| !node.can_receive);
    let mut notes: Vec<String> =
        absent.filter_map(|(node, _)| of_node(layout, absences, *node)).collect();
    if absences.repair_waits {
        let text = "repair waits, because more than a fifth of the Pyramids are dead; start them, or \
                    give each one up with `pyralog node drain NAME`";
        notes.push(text.to_owned());
    }
    let without_rack = || layout.directory.pyramids().filter(|node| node.rack().is_none());
    if let Some(node) = without_rack().find(|node| !layout.directory.is_drained(node.number))
        && without_rack().count() < layout.directory.pyramids().count()
    {
        notes.push(format!("racks are ignored, because node {} has none", node.name));
    }
    notes
}

fn of_node(layout: &Layout<'_>, absences: &Absences, node: NodeNumber) -> Option<String> {
    let directory = layout.directory;
    let is_leaving = |id| directory.partition_move(id).is_some_and(|it| it.from.contains(&node));
    let left = layout.partitions.iter().filter(|it| it.nodes.contains(&node) || is_leaving(it.id));
    let left: Vec<_> = left.collect();
    let (count, name) = (left.len(), name(directory, node));
    let work = format!("{} left{}", partitions(count), estimate(layout, &left).unwrap_or_default());
    let remove = format!("remove it with `pyralog node remove {name}`");
    if directory.is_drained(node) {
        return Some(match count {
            0 if directory.witnessed_by(node).next().is_some() => format!(
                "node {name} is still the witness of two copies; that can change only while both are up"
            ),
            0 if layout.is_up(node) => format!("node {name} is drained; stop it, and {remove}"),
            0 => format!("node {name} is drained; {remove}"),
            _ => format!("draining node {name}: {work}"),
        });
    }
    let silence = time(*layout.observed.silences.get(&node)?);
    Some(match (absences.dead.contains(&node), directory.settings().repair_after) {
        (true, _) if count == 0 => {
            format!("node {name} is dead and has no copies; start it, or {remove}")
        }
        (false, _) if count == 0 => return None,
        (true, _) => {
            format!("repairing the copies of dead node {name}: {work}")
        }
        (false, Some(after)) => {
            format!(
                "node {name} has not answered for at least {silence}; its copies are repaired after {}",
                time(after)
            )
        }
        (false, None) => format!(
            "node {name} has not answered for at least {silence}, and repair is off; turn it on with `pyralog \
             cluster set repair_after=15m`"
        ),
    })
}

/// The time for a new replica of each partition, if all nodes that have them send at `copy_rate`.
fn estimate(layout: &Layout<'_>, left: &[&PartitionLoad]) -> Option<String> {
    let (mut bytes, mut senders) = (0, BTreeSet::<NodeNumber>::new());
    for partition in left {
        let holders = earlier_nodes(layout, partition);
        senders.extend(holders.iter().filter(|node| layout.is_up(**node)));
        let receiver = partition.nodes.iter().find(|node| !holders.contains(node));
        bytes += receiver.map_or(partition.bytes, |node| layout.missing_bytes(partition, *node));
    }
    let rate = layout.directory.settings().copy_rate.saturating_mul(senders.len() as u64);
    let minutes = bytes.checked_div(rate)? / 60;
    let (bytes, time) = (ByteSize(bytes).display().si(), time(Duration::from_secs(minutes * 60)));
    (minutes > 0).then(|| format!("; their {bytes} take at least {time} at copy_rate"))
}

/// The nodes of a partition before its move.
fn earlier_nodes<'a>(layout: &Layout<'a>, partition: &PartitionLoad) -> &'a [NodeNumber] {
    let moved = layout.directory.partition_move(partition.id).map(|change| &change.from);
    let placed = || layout.directory.placement(partition.id).map(|it| &it.replicas);
    moved.or_else(placed).map_or(&[], Vec::as_slice)
}

pub(crate) fn of_obstacles(directory: &Directory, obstacles: &Obstacles) -> Vec<String> {
    let note = |((node, obstacle), count): (&(NodeNumber, Obstacle), &usize)| {
        let reason = match obstacle {
            Obstacle::NotSynced(log) => {
                let log = directory.log_by_number(*log).map_or("", |log| log.name.as_str());
                format!("log {log} is not synced to disk, so it cannot be copied; delete it")
            }
            Obstacle::NoMajority => {
                "half of the nodes or more are down; start one, or see `pyralog node recover`".to_owned()
            }
            Obstacle::StillInSync => "the other copies have not gone on without the node".to_owned(),
            Obstacle::NodeIsDown(down) => format!("node {} is down", name(directory, *down)),
            Obstacle::NoOtherNode => "no other Pyramid is up that lacks a copy; add one".to_owned(),
            Obstacle::NoOtherRack => format!(
                "no Pyramid is up in a rack that lacks a copy; start one, or give up the rack with \
                 `pyralog node drain {}`",
                name(directory, *node)
            ),
            Obstacle::NoRoom => {
                "the other nodes or one of their disks would be more than 85 % full, or have too many partitions; add a Pyramid".to_owned()
            }
        };
        format!("{} cannot leave node {}: {reason}", partitions(*count), name(directory, *node))
    };
    obstacles.iter().map(note).collect()
}

/// How far the loads are from equal, if the planner has just ordered a step.
pub(crate) fn of_balance(layout: &Layout<'_>) -> Option<String> {
    let is_outside = |(node, target): &(NodeNumber, f64)| {
        (layout.nodes[node].weight - target).abs() > TOLERANCE * target
    };
    let outside = layout.targets().into_iter().filter(is_outside).count();
    (outside > 0 || !layout.changes.is_empty()).then(|| {
        format!(
            "balancing the copies; {outside} of {} nodes need further moves",
            layout.nodes.len()
        )
    })
}

pub(crate) fn of_reassigned(directory: &Directory) -> Option<String> {
    let count = directory.reassigned().len();
    (count > 0).then(|| {
        format!(
            "balancing skips {} that you have reassigned; to end that, turn auto_balance off and on",
            partitions(count)
        )
    })
}

/// The running moves, and those that are ordered now.
pub(crate) fn of_moves(layout: &Layout<'_>) -> Option<String> {
    let moving = || layout.partitions.iter().filter(|partition| partition.is_changing);
    let missing = moving().flat_map(|partition| {
        let before = earlier_nodes(layout, partition);
        let new = partition.nodes.iter().filter(move |node| !before.contains(node));
        new.map(move |node| layout.missing_bytes(partition, *node))
    });
    let (count, bytes) = (moving().count(), ByteSize(missing.sum()).display().si());
    (count > 0).then(|| format!("moving {}, {bytes} left to copy", partitions(count)))
}
