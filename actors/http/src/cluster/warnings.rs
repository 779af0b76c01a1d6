//! What operators should know although no copy is missing: logs that are less safe than they could be,
//! settings without effect, moves that cannot end, and nodes that some clients cannot reach.

use pyralog_access::is_misspelled_subject;
use pyralog_directory::{Directory, LogEntry, NodeEntry};
use pyralog_groups::GROUPS_LOG;
use pyralog_model::{ACTORS_LOG, Durability, NodeNumber, PartitionId};
use pyralog_shen::SHARDS_MAX;
use std::collections::{BTreeMap, BTreeSet};

/// Logs or nodes that a warning lists by name.
const NAMES_MAX: usize = 8;

/// The warnings about a cluster in which the nodes `down` do not answer.
pub fn of(directory: &Directory, down: &BTreeSet<NodeNumber>) -> Vec<String> {
    let mut warnings = Vec::new();
    let pyramids = directory.pyramids().count();
    let single = names(directory, |log| {
        pyramids >= 3
            && log.settings.durability == Durability::Fsync
            && fewest_replicas(directory, log) == 1
    });
    warnings.extend(single.map(|names| {
        format!(
            "logs with only one copy, although there are {pyramids} Pyramids: {names}; give them \
             more with `pyralog log alter NAME --replication-factor 3`"
        )
    }));
    let lowered = names(directory, |log| {
        usize::from(log.settings.min_in_sync_replicas) > fewest_replicas(directory, log)
    });
    warnings.extend(lowered.map(|names| {
        format!(
            "logs with fewer copies than their min.insync.replicas: {names}; they acknowledge a \
             record when the copies that they have are in sync"
        )
    }));
    for node in down.iter().filter_map(|node| directory.node(*node)) {
        warnings.extend(waiting_moves(directory, node));
    }
    warnings.extend(few_shards(directory));
    warnings.extend(ignored_settings(directory));
    warnings.extend(misspelled_subjects(directory));
    warnings.extend(missing_listeners(directory));
    warnings.extend(insecure_nodes(directory));
    warnings
}

/// The moves to a node that is down, by their remedy.
fn waiting_moves(directory: &Directory, down: &NodeEntry) -> impl Iterator<Item = String> {
    let mut logs = BTreeMap::<_, BTreeSet<_>>::new();
    for (id, change) in directory.moves().filter(|(_, it)| it.to.contains(&down.number)) {
        let source = change.only_copy().filter(|node| *node != down.number);
        logs.entry(source).or_default().insert(id.log);
    }
    logs.into_iter().filter_map(|(source, logs)| {
        let remedy = match source.and_then(|node| directory.node(node)) {
            Some(source) => format!("or see `pyralog node recover {}`", source.name),
            None => "replace it, or use `pyralog log alter NAME --cancel-moves`".to_owned(),
        };
        let names = names(directory, |log| logs.contains(&log.number))?;
        Some(format!(
            "logs whose moves wait for node {}, which is down: {names}; start it, {remedy}",
            down.name
        ))
    })
}

/// A shard runs on one node, so further Pyramids take none of its work.
fn few_shards(directory: &Directory) -> impl Iterator<Item = String> {
    let pyramids = directory.pyramids().count();
    directory.logs().filter(move |log| pyramids > log.partitions as usize).filter_map(move |log| {
        let (work, remedy) = match log.name.as_str() {
            GROUPS_LOG => ("consumer groups and transactions", ""),
            ACTORS_LOG if log.partitions * 2 > SHARDS_MAX => ("durable actors and triggers", ""),
            ACTORS_LOG => ("durable actors and triggers", "; see `pyralog actors split`"),
            _ => return None,
        };
        Some(format!(
            "{work} run on at most {} of the {pyramids} Pyramids, because {} has that number of `shards`{remedy}",
            log.partitions, log.name
        ))
    })
}

fn ignored_settings(directory: &Directory) -> impl Iterator<Item = String> {
    let mut logs = BTreeMap::<_, Vec<&str>>::new();
    for log in directory.logs() {
        log.settings
            .without_effect()
            .for_each(|it| logs.entry(it).or_default().push(log.name.as_str()));
    }
    logs.into_iter().filter_map(|((key, instead), names)| {
        Some(format!("logs whose {key} has no effect: {}; {instead}", list(names)?))
    })
}

/// It names no rule, because not every reader of the status may list them.
fn misspelled_subjects(directory: &Directory) -> Option<String> {
    let access = directory.access();
    let names = access.rules().filter_map(|rule| rule.principal.strip_prefix("User:"));
    let count = names
        .filter(|name| is_misspelled_subject(name) && !access.users().contains_key(*name))
        .count();
    (count > 0).then(|| {
        format!(
            "rules for subjects that no certificate can have: {count}; write a subject as \
             CN=intern,O=Acme, without spaces around `,` and `=`, and with a number instead of emailAddress"
        )
    })
}

/// A warning if these Pyramids answer other nodes, but not the node `here`.
pub fn of_cut_links(
    directory: &Directory,
    here: &str,
    nodes: &BTreeSet<NodeNumber>,
) -> Option<String> {
    let names = list(
        nodes.iter().filter_map(|node| Some(directory.node(*node)?.name.0.as_str())).collect(),
    )?;
    Some(format!(
        "Pyramids that answer other nodes, but not node {here}: {names}; they may still serve their clients; check the network between the nodes"
    ))
}

/// A warning if the certificate of a node ends within two weeks.
pub fn of_certificate(node: &str, days_left: i64) -> Option<String> {
    let when = if days_left > 0 {
        format!("ends in {days_left} days")
    } else {
        "ends today, or has ended".to_owned()
    };
    (days_left < 14).then(|| {
        format!("the certificate of node {node} {when}; replace its tls_cert_file and tls_key_file")
    })
}

/// A warning if a cluster with users or secure nodes still has nodes that need no login.
fn insecure_nodes(directory: &Directory) -> Option<String> {
    let is_secure = |node: &&NodeEntry| {
        let has = |key| node.advertised.contains_key(key);
        has(NodeEntry::SECURE_KEY)
            || has(NodeEntry::SECURE_WITH_RULES_KEY) && directory.access().has_rules()
    };
    let (secure, open): (Vec<_>, Vec<_>) = directory.nodes().partition(is_secure);
    let has_logins = !secure.is_empty() || directory.access().is_used();
    let names =
        list(open.iter().map(|node| node.name.0.as_str()).collect()).filter(|_| has_logins)?;
    Some(format!(
        "nodes that accept clients without a login: {names}; restart them without `--insecure`, or on \
         loopback with `--secure`"
    ))
}

/// A warning for each named Kafka listener that only some Pyramids have.
fn missing_listeners(directory: &Directory) -> impl Iterator<Item = String> {
    let all: BTreeSet<&str> = directory.pyramids().flat_map(NodeEntry::named_listeners).collect();
    all.into_iter().filter_map(|listener| {
        let lacking =
            directory.pyramids().filter(|node| node.named_listeners().all(|it| it != listener));
        let names = list(lacking.map(|node| node.name.0.as_str()).collect())?;
        Some(format!(
            "Pyramids without the Kafka listener '{listener}': {names}; its clients cannot use the \
             partitions that they lead; add it with `--kafka-listeners`"
        ))
    })
}

/// The fewest replicas that a partition of the log has when its move has ended.
fn fewest_replicas(directory: &Directory, log: &LogEntry) -> usize {
    let replicas = (0..log.partitions).filter_map(|partition| {
        let id = PartitionId::new(log.number.0, partition);
        Some(directory.final_replicas(id)?.len())
    });
    replicas.min().unwrap_or(0)
}

/// The names of the logs that `is_meant` accepts. `None` if there are none.
fn names(directory: &Directory, is_meant: impl Fn(&LogEntry) -> bool) -> Option<String> {
    let logs = directory.logs().filter(|log| is_meant(log));
    list(logs.map(|log| log.name.as_str()).collect())
}

fn list(all: Vec<&str>) -> Option<String> {
    match all.len() {
        0 => None,
        1..=NAMES_MAX => Some(all.join(", ")),
        count => Some(format!("{}, and {} more", all[..NAMES_MAX].join(", "), count - NAMES_MAX)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pyralog_shen::test_node::TestMachine;
    use pyralog_shen::{InternalLog, SHARDS_DEFAULT};
    use std::sync::Arc;

    #[pyralog_scheduler::test(flavor = "multi_thread")]
    async fn the_number_of_shards_is_named_when_there_are_more_pyramids() {
        let mut machine = TestMachine::new(1);
        let node = machine.start().await;
        node.create_log("small", 1, "", &[]).await.unwrap();
        let log = InternalLog::new(&node.shen, GROUPS_LOG, |_| Ok(()));
        log.create_with_shards(Default::default()).await.unwrap();
        for _ in 0..SHARDS_DEFAULT {
            assert_eq!(few_shards(&machine.obelisk.directory()).next(), None);
            machine = machine.next();
            machine.obelisk.member_client(Arc::new(machine.disk.clone()), machine.store);
        }
        let expected = "consumer groups and transactions run on at most 16 of the 17 Pyramids, because \
                        __groups has that number of `shards`";
        assert_eq!(Vec::from_iter(few_shards(&machine.obelisk.directory())), [expected]);
    }
}
