//! `pyralog group`: lists, describes, resets and deletes consumer groups and share groups.

mod reset;
mod share;

use crate::client::{Resource, block_on};
use crate::flags::ApiFlags;
use clap::Subcommand;
use pyralog_api::{AssignedLog, GroupDetails, GroupList, GroupListEntry, GroupMember, GroupOffset};
use pyralog_text::failure::Failure;
use pyralog_text::output::{or_dash, table};
use reset::ResetArguments;

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List all consumer groups and share groups
    List {
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Show members, assigned partitions, committed offsets and lag of a group, or the queues of a share group
    Describe {
        /// Name of the group
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Reset the committed offsets of a group without members, or create a group with these
    /// offsets
    Reset(ResetArguments),
    /// Create a share group, whose workers take single records
    Create(share::CreateArguments),
    /// Change the settings of a share group
    Alter(share::AlterArguments),
    /// Offer the dead records of a share group again, to this group only
    Retry {
        /// Name of the share group
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Delete a group without members and its committed offsets
    Delete {
        /// Name of the group
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
}

pub fn run(command: GroupCommand) -> Result<(), Failure> {
    match command {
        GroupCommand::List { api } => {
            let GroupList { groups } = block_on(api.client()?.get("/v1/groups"))?;
            api.print(&groups, || match groups.as_slice() {
                [] => "no groups; a consumer with a group.id creates one".to_owned(),
                groups => {
                    let header = ["name", "state", "members", "kind", "type"];
                    table(&header, &[2], groups.iter().map(list_row))
                }
            })
        }
        GroupCommand::Describe { name, api } => {
            let group = api.client()?.get_one(Resource::Group, &name)?;
            api.print(&group, || describe(&group))
        }
        GroupCommand::Create(arguments) => share::create(arguments),
        GroupCommand::Alter(arguments) => share::alter(arguments),
        GroupCommand::Retry { name, api } => share::retry(&name, &api),
        GroupCommand::Reset(arguments) => reset::reset(arguments),
        GroupCommand::Delete { name, api } => {
            let client = api.client()?;
            // A group that cannot be described can still be deleted.
            let before = client.get_one::<GroupDetails>(Resource::Group, &name).ok();
            let lost = before.and_then(|group| share::unfinished_text(&group.share?));
            let group: GroupListEntry = client.delete_one(Resource::Group, &name)?;
            let lost = lost.map_or(String::new(), |lost| format!(", with {lost}"));
            api.print(&group, || format!("deleted {} and its offsets{lost}", group.name))
        }
    }
}

fn list_row(group: &GroupListEntry) -> Vec<String> {
    let GroupListEntry { name, state, group_type, protocol_type, member_count } = group;
    vec![
        name.clone(),
        state.clone(),
        member_count.to_string(),
        protocol_type.clone(),
        group_type.clone(),
    ]
}

/// A summary, the members, and the offsets of all partitions.
fn describe(group: &GroupDetails) -> String {
    let mut text = summary_line(group);
    if !group.members.is_empty() {
        let header = ["member", "instance", "client", "host", "reads"];
        text = text + "\n\n" + &table(&header, &[], group.members.iter().map(member_row));
    }
    if !group.offsets.is_empty() {
        let header = ["log", "partition", "committed", "end", "lag", "expired max", "member"];
        text =
            text + "\n\n" + &table(&header, &[1, 2, 3, 4, 5], group.offsets.iter().map(offset_row));
    }
    group.share.iter().flat_map(share::describe).fold(text, |text, part| text + "\n\n" + &part)
}

fn summary_line(group: &GroupDetails) -> String {
    let summary = &group.summary;
    if let Some(share) = &group.share {
        let waiting: Option<u64> = share.partitions.iter().map(|it| it.waiting).sum();
        return format!(
            "{}: share group, {}, waiting {}",
            summary.name,
            summary.state,
            or_dash(waiting)
        );
    }
    let counter =
        if summary.group_type == "consumer" { "consumer protocol, epoch" } else { "generation" };
    let mut line = format!("{}: {}, {counter} {}", summary.name, summary.state, group.generation);
    if !group.assignor.is_empty() {
        line.push_str(&format!(", assignor {}", group.assignor));
    }
    let committed = || group.offsets.iter().filter(|offset| offset.committed.is_some());
    let lag: Option<u64> = committed().map(|offset| offset.lag).sum();
    line.push_str(&format!(", lag {}", or_dash(lag)));
    let is_unread = |offset: &&GroupOffset| offset.committed.is_none() && offset.end != Some(0);
    if let (unread @ 1.., Some(_)) =
        (group.offsets.iter().filter(is_unread).count(), committed().next())
    {
        line.push_str(&format!(
            " plus that of {unread} uncommitted of {} partitions",
            group.offsets.len()
        ));
    }
    let counts = group.offsets.iter().filter_map(|offset| offset.expired_max);
    let expired = counts.fold(0, u64::saturating_add);
    if expired > 0 {
        line.push_str(&format!(", expired at most {expired}"));
        if committed().any(|offset| offset.expired_max.is_none()) {
            line.push_str(" plus an unknown number");
        }
    }
    line
}

fn member_row(member: &GroupMember) -> Vec<String> {
    vec![
        member.member.clone(),
        or_dash(member.instance.as_ref()),
        member.client_id.clone(),
        member.client_host.clone(),
        assigned_text(&member.assigned),
    ]
}

/// Formats assigned partitions as `flights 0,1,2; weather 0`.
fn assigned_text(assigned: &[AssignedLog]) -> String {
    let format_log = |AssignedLog { log, partitions }: &AssignedLog| {
        let partitions: Vec<_> = partitions.iter().map(u32::to_string).collect();
        format!("{log} {}", partitions.join(","))
    };
    assigned.iter().map(format_log).collect::<Vec<_>>().join("; ")
}

fn offset_row(offset: &GroupOffset) -> Vec<String> {
    vec![
        offset.log.clone(),
        offset.partition.to_string(),
        or_dash(offset.committed),
        or_dash(offset.end),
        or_dash(offset.lag),
        or_dash(offset.expired_max),
        or_dash(offset.member.as_ref()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assigned_partitions_fit_on_one_line() {
        let log = |name: &str, partitions: &[u32]| AssignedLog {
            log: name.to_owned(),
            partitions: partitions.to_vec(),
        };
        assert_eq!(
            assigned_text(&[log("flights", &[0, 2]), log("weather", &[1])]),
            "flights 0,2; weather 1"
        );
        assert_eq!(assigned_text(&[]), "");
    }
}
