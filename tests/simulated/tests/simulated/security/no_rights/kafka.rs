//! Every Kafka request in every version that a node offers.

use super::every_request::{RequestScope, SweptConnection};
use crate::security::wire::*;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::*;
use pyralog_simulated::{Cluster, ErrorNumber, JsonValue};

const DENIALS: [ErrorNumber; 4] =
    [LOG_DENIED, GROUP_DENIED, CLUSTER_DENIED, TRANSACTIONAL_ID_DENIED];
const UNKNOWN_TOPIC_ID: ErrorNumber = 100;

pub fn try_all(guest: &Cluster) {
    for node in guest.pyramids() {
        let mut client = guest.kafka_at(&node);
        let offered = accepted(&mut client, 0, &ApiVersionsRequest::default()).api_keys;
        let mut connection = SweptConnection(client);
        for offer in offered {
            let api = ApiKey::try_from(offer.api_key).unwrap();
            if !matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
                let versions = offer.min_version..=offer.max_version;
                versions.for_each(|version| try_request(&mut connection, api, version));
            }
        }
        for name in ["secret", "target"] {
            try_topic_id(&mut connection, guest.as_admin().log(name).describe()["topic_id"].text());
        }
    }
}

fn try_request(connection: &mut SweptConnection, api: ApiKey, version: i16) {
    let [target, absent] = ["target", "absent"]
        .map(|name| connection.ask_api(api, version, name, RequestScope::Named));
    assert_eq!(target, absent.replace("absent", "target"), "{api:?} {version}");
    let codes = error_codes(&target);
    let is_expected = match api {
        // These versions have no error code.
        ApiKey::DescribeLogDirs if version < 3 => {
            target == format!("{:?}", DescribeLogDirsResponse::default())
        }
        ApiKey::ApiVersions
        | ApiKey::DescribeCluster
        | ApiKey::ListGroups
        | ApiKey::ListTransactions => codes.is_empty(),
        // These versions name no topic. `try_topic_id` has the ids of real logs.
        ApiKey::Fetch if version >= 13 => codes == [UNKNOWN_TOPIC_ID],
        _ => !codes.is_empty() && codes.iter().all(|code| DENIALS.contains(code)),
    };
    assert!(is_expected, "{api:?} {version}: {target}");
    connection.ask_api(api, version, "target", RequestScope::All);
    if api == ApiKey::InitProducerId || (api == ApiKey::FindCoordinator && version > 0) {
        for name in ["target", "absent"] {
            let answer = connection.ask_api(api, version, name, RequestScope::Transaction);
            assert_eq!(error_codes(&answer), [TRANSACTIONAL_ID_DENIED], "{api:?} {version}");
        }
    }
}

fn try_topic_id(connection: &mut SweptConnection, id: &str) {
    let id = id.parse().unwrap();
    let described = message!(MetadataRequestTopic { topic_id: id, name: None });
    let deleted = message!(DeleteTopicState { topic_id: id, name: None });
    for answer in [
        connection.ask(12, MetadataRequest::default().with_topics(Some(vec![described]))),
        connection.ask(6, DeleteTopicsRequest::default().with_topics(vec![deleted])),
    ] {
        assert!(matches!(error_codes(&answer)[..], [LOG_DENIED | UNKNOWN_TOPIC_ID]), "{answer}");
    }
    let mut request = fetch("", 0, 0);
    request.topics[0].topic_id = id;
    for version in 13..=16 {
        assert_eq!(error_codes(&connection.ask(version, request.clone())), [LOG_DENIED]);
    }
}
