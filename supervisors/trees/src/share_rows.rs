//! Gives the system tables their rows of share groups. Neither crate can depend on the other.

use pyralog_access::Caller;
use pyralog_model::ApiError;
use pyralog_query::{ShareRows, ShareTable};
use pyralog_shares::{ShareSession, Shares};
use serde_json::{Value, json};
use std::sync::Arc;

/// The tables leave out what their caller may not see.
pub(crate) fn share_rows(shares: Shares) -> ShareRows {
    Arc::new(move |table| Box::pin(rows(shares.for_caller(&Caller::node()), table)))
}

async fn rows(session: ShareSession, table: ShareTable) -> Result<Vec<Value>, ApiError> {
    let mut rows = Vec::new();
    if table == ShareTable::Groups {
        for it in session.list(false).await? {
            rows.push(json!({
                "group_name": it.name, "state": it.state, "kind": it.protocol_type, "members": it.member_count, "group_type": it.group_type,
            }));
        }
        return Ok(rows);
    }
    let groups = match table {
        ShareTable::Partitions { with_ages } => session.describe_all(with_ages).await?,
        _ => session.describe_all_members().await?,
    };
    for group in groups {
        let first = rows.len();
        match table {
            ShareTable::Members => rows.extend(group.members.iter().map(
                |it| json!({"member": it.member, "client": it.client_id, "host": it.client_host}),
            )),
            _ => rows.extend(group.partitions.iter().map(|partition| {
                let mut row = json!(partition);
                row["locked"] = json!(partition.if_available(partition.locked));
                row["expired"] = json!(partition.if_available(partition.expired));
                row
            })),
        }
        rows[first..].iter_mut().for_each(|row| row["group_name"] = json!(group.name));
    }
    Ok(rows)
}
