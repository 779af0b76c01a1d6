//! Reads the groups of a Pyramid whose release does not know the typed requests. It answers the same
//! questions through its HTTP API. This is needed only during an upgrade from `format_version` 5.

use super::requests::{DescribedGroup, ListedGroups};
use pyralog_model::{ApiError, ErrorCode, NodeNumber};
use pyralog_shen::{ForwardedRequest, Shen};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The response to a request that has failed.
#[derive(Deserialize)]
struct ErrorResponse {
    error: ApiError,
}

pub(super) async fn list(shen: &Shen, node: NodeNumber) -> Result<ListedGroups, ApiError> {
    get(shen, node, "/v1/groups".to_owned()).await
}

pub(super) async fn describe(
    shen: &Shen,
    node: NodeNumber,
    group: &str,
) -> Result<DescribedGroup, ApiError> {
    let name = percent_encoding::utf8_percent_encode(group, percent_encoding::NON_ALPHANUMERIC);
    get(shen, node, format!("/v1/groups/{name}")).await
}

async fn get<T: DeserializeOwned>(
    shen: &Shen,
    node: NodeNumber,
    path: String,
) -> Result<T, ApiError> {
    let request = ForwardedRequest { method: "GET".to_owned(), path, body: Default::default() };
    let response = shen.forward(node, request).await?;
    let unreadable = |error: serde_json::Error| {
        let message = format!("the response of node {} cannot be read: {error}", node.0);
        ApiError::new(ErrorCode::Unavailable, message)
    };
    if response.status == 200 {
        return serde_json::from_slice(&response.body).map_err(unreadable);
    }
    Err(serde_json::from_slice::<ErrorResponse>(&response.body).map_err(unreadable)?.error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{GroupDescription, GroupState, PartitionOffset};

    #[test]
    fn the_documents_of_another_node_are_read() {
        let details = r#"{
            "name": "readers", "state": "Stable", "protocol_type": "consumer", "member_count": 1,
            "generation": 3, "assignor": "range", "leader": "m-1",
            "members": [{"member": "m-1", "client_id": "c", "client_host": "h", "assigned": []}],
            "offsets": [
                {"log": "a", "partition": 2, "committed": 17, "end": 20, "lag": 3, "member": null},
                {"log": "a", "partition": 3, "committed": null, "end": null, "lag": null}
            ]
        }"#;
        let mut details: DescribedGroup = serde_json::from_str(details).unwrap();
        let committed: Vec<_> = details
            .offsets
            .drain(..)
            .map(|it| Some(PartitionOffset::from(it).committed?.offset))
            .collect();
        assert_eq!(committed, [Some(17), None]);
        let group = GroupDescription::from(details);
        assert_eq!((group.summary.state, group.members.len()), (GroupState::Stable, 1));
        let error = r#"{"error":{"code":"group-not-found","message":"m","remedy":"give-up"}}"#;
        let error: ErrorResponse = serde_json::from_str(error).unwrap();
        assert_eq!(error.error.code, ErrorCode::GroupNotFound);
    }
}
