//! The text of `pyralog node recover`: which records are kept, which may be lost, and the next step.

use pyralog_api::{OtherCopy, RecoverNodeResponse, RecoveredPartition};
use pyralog_text::output::{escape_control, format_count, table};
use std::collections::BTreeSet;

pub fn describe(node: &str, response: &RecoverNodeResponse) -> String {
    let (node, partitions) = (escape_control(node), &response.partitions);
    if partitions.is_empty() {
        return format!(
            "no partition of {node} waits for a node that is down; nothing was changed"
        );
    }
    let header = ["partition", "end", "in sync", "other copies"];
    let mut lines = vec![table(&header, &[1], partitions.iter().map(row)), String::new()];
    let count = format_count(partitions.len() as u64, "partition");
    let behind = partitions.iter().filter(|partition| !partition.was_in_sync).count();
    if partitions.iter().any(|partition| partition.is_ahead_of_leader) {
        lines.push(format!(
            "A partition marked `ahead` is being served by a leader that lacks records of {node}."
        ));
        lines.push(
            "A recovery brings them back, and loses all that this leader has accepted.".to_owned(),
        );
    }
    lines.push("Records from END on are lost, and new records get their offsets.".to_owned());
    if behind > 0 {
        lines.push(
            "A copy that is not known to be in sync may lack acknowledged records.".to_owned(),
        );
    }
    if behind < partitions.len() {
        lines.push(format!(
            "A copy in sync has all acknowledged records, unless {node} was cut off."
        ));
    }
    if partitions.iter().any(|it| it.log == "__actors" && !it.was_in_sync) {
        lines.push(
            "The durable actors and triggers of these partitions of __actors lose their last commands. \
             Their outputs stay, and can be repeated; their messages can be lost or repeated.".to_owned(),
        );
    }
    if response.recovered {
        lines.push(format!("{node} now has the only copy of {count}. Make new copies with:"));
        let logs: BTreeSet<&str> = partitions.iter().map(|one| one.log.as_str()).collect();
        let alter =
            |log| format!("  pyralog log alter {} --replication-factor 3", escape_control(log));
        lines.extend(logs.into_iter().map(alter));
    } else {
        let longer = partitions.iter().flat_map(|partition| {
            partition.others.iter().filter(|other| other.end > Some(partition.end))
        });
        let longer: BTreeSet<&str> = longer.map(|other| other.node.as_str()).collect();
        let advice = |other| format!("{} is up and has more records.", escape_control(other));
        lines.extend(longer.into_iter().map(advice));
        lines.push(
            "Nothing was changed. If the other copies cannot come back, or may be given up, add"
                .to_owned(),
        );
        lines.push(format!("--accept-data-loss: {node} then has the only copy of {count}."));
    }
    lines.join("\n")
}

fn row(partition: &RecoveredPartition) -> Vec<String> {
    let other = |OtherCopy { node, end, up }: &OtherCopy| match end {
        Some(end) => format!("{node} (end {end})"),
        None if *up => format!("{node} (no copy)"),
        None => format!("{node} (down)"),
    };
    vec![
        format!("{}/{}", partition.log, partition.partition),
        partition.end.to_string(),
        match partition {
            RecoveredPartition { is_ahead_of_leader: true, .. } => "ahead",
            RecoveredPartition { was_in_sync: true, .. } => "yes",
            _ => "not known",
        }
        .to_owned(),
        partition.others.iter().map(other).collect::<Vec<_>>().join(", "),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_copy_is_named() {
        let other = |node: &str, end| OtherCopy { node: node.to_owned(), end, up: node != "d" };
        let partition = RecoveredPartition {
            log: "__actors".to_owned(),
            partition: 0,
            end: 7,
            was_in_sync: false,
            is_ahead_of_leader: false,
            others: vec![
                other("b", Some(9)),
                other("c", Some(7)),
                other("d", None),
                other("e", None),
            ],
        };
        let text =
            describe("a", &RecoverNodeResponse { recovered: false, partitions: vec![partition] });
        let advice: Vec<&str> = text.lines().filter(|line| line.contains("more records")).collect();
        assert_eq!(advice, ["b is up and has more records."]);
        assert!(text.contains("lose their last commands"), "{text}");
        assert!(text.contains("b (end 9), c (end 7), d (down), e (no copy)"), "{text}");
    }
}
