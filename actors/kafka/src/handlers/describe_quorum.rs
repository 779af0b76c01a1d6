//! DescribeQuorum: the Obelisks, in the place of Kafka's controllers. The offsets count the changes of the directory.

use crate::authorization::cluster_error;
use crate::context::KafkaContext;
use crate::kafka_errors::{KafkaError, REQUEST_TIMED_OUT, UNKNOWN_TOPIC_OR_PARTITION};
use crate::request::{CloseReason, KafkaRequest};
use crate::response::KafkaResponse;
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{BrokerId, DescribeQuorumResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use pyralog_pharaoh::{ObeliskRole, ObeliskView};

/// The only topic of a quorum. It has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(crate) async fn handle(
    context: &KafkaContext,
    request: &KafkaRequest,
) -> Result<KafkaResponse, CloseReason> {
    let mut reader = request.reader();
    let is_known = reader.count()? == 1
        && reader.string()? == METADATA_TOPIC
        && reader.count()? == 1
        && reader.i32()? == 0;
    let response = match request.authorize_cluster() {
        Ok(()) if is_known => describe(context, request.version).await,
        Ok(()) => Err((
            UNKNOWN_TOPIC_OR_PARTITION,
            format!("only partition 0 of {METADATA_TOPIC} has a quorum"),
        )),
        Err(denial) => Err(denial),
    };
    let response = response.unwrap_or_else(|(code, message)| {
        DescribeQuorumResponse::default()
            .with_error_code(code)
            .with_error_message(Some(StrBytes::from_string(message)))
    });
    Ok(KafkaResponse::encode(request, &response)?.with_error(response.error_code))
}

async fn describe(
    context: &KafkaContext,
    version: i16,
) -> Result<DescribeQuorumResponse, KafkaError> {
    let pharaoh = context.view().pharaoh();
    let obelisks = pharaoh.list_obelisks().await.map_err(cluster_error)?;
    let status = pharaoh.obelisk_status().await.map_err(cluster_error)?;
    let with_role =
        |roles: &'static [ObeliskRole]| obelisks.iter().filter(move |it| roles.contains(&it.role));
    let state = |obelisk: &ObeliskView| {
        let end = status.index.saturating_sub(obelisk.lag) as i64;
        Some(ReplicaState::default().with_replica_id(id_of(obelisk)?).with_log_end_offset(end))
    };
    let leader = with_role(&[ObeliskRole::Leader]).find_map(id_of).ok_or_else(|| {
        (
            REQUEST_TIMED_OUT,
            "the Obelisks have no leader now; see `pyralog obelisk list`".to_owned(),
        )
    })?;
    let partition = PartitionData::default()
        .with_leader_id(leader)
        .with_leader_epoch(i32::try_from(status.term).unwrap_or(i32::MAX))
        .with_high_watermark(status.index as i64)
        .with_current_voters(
            with_role(&[ObeliskRole::Leader, ObeliskRole::Voter]).filter_map(state).collect(),
        )
        .with_observers(with_role(&[ObeliskRole::Learner]).filter_map(state).collect());
    let topic = TopicData::default()
        .with_topic_name(TopicName(METADATA_TOPIC.into()))
        .with_partitions(vec![partition]);
    let nodes = obelisks.iter().filter(|_| version >= 2).filter_map(node_of);
    Ok(DescribeQuorumResponse::default().with_topics(vec![topic]).with_nodes(nodes.collect()))
}

fn id_of(obelisk: &ObeliskView) -> Option<BrokerId> {
    obelisk.node.map(|node| BrokerId(node.0 as i32))
}

fn node_of(obelisk: &ObeliskView) -> Option<Node> {
    let (host, port) = obelisk.endpoint.rsplit_once(':')?;
    let host = StrBytes::from_string(host.trim_matches(['[', ']']).to_owned());
    let listener =
        Listener::default().with_name("LINK".into()).with_host(host).with_port(port.parse().ok()?);
    Some(Node::default().with_node_id(id_of(obelisk)?).with_listeners(vec![listener]))
}
