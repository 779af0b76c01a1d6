//! Transactions: all versions, late requests, and the cases that common clients do not send.

mod producer;

use super::client::Client;
use super::harness::{Harness, eventually};
use super::requests::*;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::*;
use producer::{Producer, init_request, name};
use pyralog_model::{
    LogSettings, TransactionId, decode_records, split_stored_batches, with_transactional_bit,
};
use pyralog_shen::{ProducedBatches, ValidatedAppend};
use std::time::Duration;

const READ_COMMITTED: i8 = 1;

async fn start() -> (Harness, Client, Producer) {
    let harness = Harness::start().await;
    let (reader, producer) =
        (harness.with_log("flights", 2).await, Producer::start(&harness).await);
    (harness, reader, producer)
}

/// The values in a response, and the offset after its batches.
fn contents(response: &FetchResponse) -> (Vec<String>, Option<i64>) {
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    let (mut values, mut end) = (Vec::new(), None);
    let records = partition.records.clone().filter(|it| !it.is_empty());
    for (header, batch) in records.map(|it| split_stored_batches(it).unwrap()).unwrap_or_default() {
        end = Some(header.base_offset + header.offset_count() as i64);
        if !header.is_control() {
            let records = decode_records(&header, &batch, usize::MAX).unwrap();
            values.extend(
                records.map(|it| String::from_utf8(it.unwrap().value.unwrap().into()).unwrap()),
            );
        }
    }
    (values, end)
}

fn fetch_committed(offset: i64) -> FetchRequest {
    fetch("flights", 0, offset).with_isolation_level(READ_COMMITTED)
}

impl Client {
    async fn committed_values(&mut self) -> String {
        let (mut all, mut next) = (Vec::new(), 0);
        while let (values, Some(end)) = contents(&self.call(11, &fetch_committed(next)).await) {
            all.extend(values);
            next = end;
        }
        all.join(" ")
    }

    /// The error and the offset of the group `g`.
    async fn group_offset(&mut self, requires_stable: bool) -> (i16, i64) {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name("flights"))
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId(text("g")))
            .with_topics(Some(vec![topic]))
            .with_require_stable(requires_stable);
        let partition = &self.call(7, &request).await.topics[0].partitions[0];
        (partition.error_code, partition.committed_offset)
    }
}

async fn wait_for_values(harness: &Harness, expected: &str) {
    eventually(expected, || async { harness.connect().await.committed_values().await == expected })
        .await;
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_version_of_the_old_protocol_commits_and_aborts() {
    let (_harness, mut reader, mut producer) = start().await;
    for version in 0..=4 {
        assert_eq!(producer.init(version, init_request(60_000)).await, 0);
        for commits in [false, true] {
            assert_eq!(
                (
                    producer.produce(7 + version, "early").await,
                    producer.send_offset(version, 99).await
                ),
                (48, 48)
            );
            assert_eq!(producer.add(version.min(3), "flights", &[0, 2]).await, [55, 3]);
            assert_eq!(producer.add(version.min(3), "flights", &[0, 1]).await, [0, 0]);
            assert_eq!(producer.produce(7 + version, &version.to_string()).await, 0);
            assert_eq!(
                (
                    producer.add_group(version).await,
                    producer.send_offset(version, version.into()).await
                ),
                (0, 0)
            );
            assert_eq!(reader.group_offset(true).await, (88, -1));
            assert_eq!(reader.group_offset(false).await, (0, i64::from(version) - 1));
            assert_eq!(
                if commits {
                    producer.commit(version).await
                } else {
                    producer.abort(version).await
                },
                0
            );
        }
        assert_eq!(reader.group_offset(true).await, (0, version.into()));
    }
    assert_eq!(reader.committed_values().await, "0 1 2 3 4");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_new_protocol_adds_participants_and_fences_each_transaction() {
    let (harness, mut reader, mut producer) = start().await;
    let features = reader.call(3, &ApiVersionsRequest::default()).await.finalized_features;
    assert_eq!(
        (features[0].name.as_str(), features[0].max_version_level),
        ("transaction.version", 2)
    );
    assert_eq!((producer.produce(12, "a").await, producer.send_offset(5, 7).await), (0, 0));
    let mut late = producer.reconnected(&harness).await;
    assert_eq!((producer.commit(5).await, producer.epoch), (0, 1));
    assert_eq!((late.produce(12, "late").await, late.send_offset(5, 8).await), (47, 47));
    assert_eq!((producer.produce(12, "b").await, late.commit(5).await), (0, 0));
    assert_eq!((producer.abort(5).await, producer.abort(5).await, producer.epoch), (0, 0, 3));
    assert_eq!(
        (reader.committed_values().await, reader.group_offset(true).await),
        ("a".into(), (0, 7))
    );
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_from_an_abandoned_connection_does_not_end_the_next_transaction() {
    let (harness, mut reader, mut abandoned) = start().await;
    assert_eq!(
        (abandoned.add(3, "flights", &[0]).await[0], abandoned.produce(9, "a").await),
        (0, 0)
    );
    let mut producer = abandoned.reconnected(&harness).await;
    assert_eq!((producer.commit(3).await, producer.commit(3).await), (51, 0));
    assert_eq!((producer.add(3, "flights", &[0]).await[0], producer.produce(9, "b").await), (0, 0));
    assert_eq!(abandoned.commit(3).await, 51);
    assert_eq!((producer.abort(3).await, producer.abort(3).await), (51, 0));
    assert_eq!(reader.committed_values().await, "a");
}

/// Flink stores the id and the epoch, and commits with them after each restart.
#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_epoch_commits_again_in_every_version() {
    let (harness, mut reader, mut stored) = start().await;
    assert_eq!((stored.epoch, stored.produce(12, "a").await), (0, 0));
    let mut resumed = stored.reconnected(&harness).await;
    assert_eq!((resumed.commit(4).await, resumed.commit(4).await), (51, 0));
    for version in 0..=5 {
        assert_eq!(stored.reconnected(&harness).await.commit(version).await, 0);
    }
    assert_eq!((stored.abort(4).await, reader.committed_values().await), (48, "a".into()));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_instance_fences_the_old_one_also_with_producer_id_zero() {
    let (harness, mut reader, mut old) = start().await;
    assert_eq!(old.produce(12, "old").await, 0);
    let mut new = old.reconnected(&harness).await;
    assert_eq!(
        new.init(4, init_request(60_000).with_producer_id(ProducerId(0)).with_producer_epoch(0))
            .await,
        0
    );
    assert_eq!((old.produce(9, "old").await, old.commit(1).await), (47, 47));
    assert_eq!((old.commit(2).await, old.recover().await), (90, 90));
    assert_eq!((new.produce(12, "new").await, new.commit(5).await), (0, 0));
    assert_eq!(reader.committed_values().await, "new");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_aborts_and_the_producer_can_recover() {
    let (harness, mut reader, mut producer) = start().await;
    for (timeout_ms, error) in [(0, 50), (-1, 50), (3_600_001, 50), (3_600_000, 0), (1_000, 0)] {
        assert_eq!(producer.init(5, init_request(timeout_ms)).await, error);
    }
    assert_eq!(producer.produce(12, "slow").await, 0);
    reader.append("flights", batch(&["plain"])).await;
    wait_for_values(&harness, "plain").await;
    assert_eq!((producer.commit(3).await, producer.recover().await), (90, 0));
    assert_eq!((producer.produce(12, "again").await, producer.commit(5).await), (0, 0));
    assert_eq!(reader.committed_values().await, "plain again");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_wait_at_an_open_transaction_and_its_commit_wakes_them() {
    let (_harness, mut reader, mut producer) = start().await;
    assert_eq!(producer.produce(12, "open").await, 0);
    reader.append("flights", batch(&["plain"])).await;
    for (time, uncommitted, committed) in [(-1, 2, 0), (1_000, 0, -1)] {
        let listed =
            reader.call(5, &list_offsets(0, time).with_isolation_level(READ_COMMITTED)).await;
        assert_eq!(
            (reader.offset_at(time).await, listed.topics[0].partitions[0].offset),
            (uncommitted, committed)
        );
    }
    assert_eq!(contents(&reader.call(11, &fetch("flights", 0, 0)).await).0, ["open", "plain"]);
    reader.send(11, &fetch_committed(0).with_max_wait_ms(60_000)).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(producer.commit(5).await, 0);
    assert_eq!(contents(&reader.receive::<FetchRequest>(11).await).0, ["open", "plain"]);
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_passes_a_huge_aborted_transaction_in_steps() {
    let (harness, mut reader, mut producer) = start().await;
    for _ in 0..80 {
        assert_eq!(producer.produce(12, &"x".repeat(500_000)).await, 0);
    }
    assert_eq!(producer.abort(5).await, 0);
    reader.append("flights", batch(&["plain"])).await;
    wait_for_values(&harness, "plain").await;
    let waiting = fetch_committed(0).with_max_wait_ms(60_000).with_min_bytes(10_000);
    let (values, end) = contents(&reader.call(11, &waiting).await);
    assert!(values.is_empty() && matches!(end, Some(1..80)), "{end:?}");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_does_not_overtake_one_that_got_no_consent() {
    let (harness, mut reader, mut producer) = start().await;
    // The nodes have no link, so markers are missing until their log is deleted.
    let second = harness.second_node().await;
    second.with_log("far", 2).await;
    eventually("the log", || async { harness.shen.view().log("far").is_some() }).await;
    assert_eq!(producer.add(3, "far", &[0, 1]).await, [0, 0]);
    assert_eq!((producer.commit(5).await, producer.produce(12, "0").await), (0, 19));
    harness.shen.admin().delete_log(harness.partition_id("far").log).await.unwrap();
    for sequence in 1..5 {
        producer.sequence = sequence;
        assert_eq!(producer.produce(12, "early").await, 19);
    }
    producer.sequence = 0;
    assert_eq!((producer.produce(12, "0").await, producer.produce(12, "1").await), (0, 0));
    assert_eq!((producer.commit(5).await, reader.committed_values().await), (0, "0 1".into()));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_batches_in_flight_keep_their_order_while_the_coordinator_fails() {
    let (harness, _, mut producer) = start().await;
    let coordinator = format!(
        "root/groups/{}",
        pyralog_groups::coordinator_of("t", pyralog_shen::SHARDS_DEFAULT)
    );
    for attempt in 0..100 {
        let (sequences, mut errors) = (producer.sequence..5, Vec::new());
        for sequence in sequences.clone() {
            let request = producer.produce_request("flights", sequence, &sequence.to_string());
            producer.client.send(12, &request).await;
        }
        if attempt == 0 {
            harness.tree.kill(&coordinator).await.unwrap();
        }
        for _ in sequences {
            errors.push(
                producer.client.receive::<ProduceRequest>(12).await.responses[0]
                    .partition_responses[0]
                    .error_code,
            );
        }
        assert!(errors.is_sorted() && errors.iter().all(|it| [0, 19].contains(it)), "{errors:?}");
        producer.sequence += errors.iter().filter(|it| **it == 0).count() as i32;
    }
    eventually("the commit", || async {
        producer.reconnected(&harness).await.commit(5).await == 0
    })
    .await;
    wait_for_values(&harness, "0 1 2 3 4").await;
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_log_and_one_without_fsync_do_not_hold_a_transaction() {
    let (harness, mut reader, mut producer) = start().await;
    harness.with_log("deleted", 1).await;
    assert_eq!(
        reader
            .create_topic(with_configs(topic("fast", 1), &[("pyralog.durability", "memory")]))
            .await
            .error_code,
        0
    );
    for log in ["deleted", "fast"] {
        assert_eq!(producer.add(3, log, &[0]).await, [0]);
    }
    let refused = &reader.call(9, &producer.produce_request("fast", 0, "a")).await.responses[0]
        .partition_responses[0];
    assert!(
        refused.error_code == 87 && refused.error_message.as_ref().unwrap().contains("fsync"),
        "{refused:?}"
    );
    let deletion = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name("deleted")])
        .with_timeout_ms(10_000);
    assert_eq!(reader.call(4, &deletion).await.responses[0].error_code, 0);
    for value in ["a", "b"] {
        assert_eq!((producer.produce(12, value).await, producer.commit(5).await), (0, 0));
    }
    assert_eq!(reader.committed_values().await, "a b");
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn tools_see_an_open_transaction() {
    let (_harness, mut tool, mut producer) = start().await;
    assert_eq!(producer.produce(12, "a").await, 0);
    let list = |state| {
        ListTransactionsRequest::default().with_state_filters(vec![text(state), text("Odd")])
    };
    let listed = tool.call(0, &list("Ongoing")).await;
    assert_eq!(
        (listed.transaction_states[0].producer_id, listed.unknown_state_filters),
        (producer.id, vec![text("Odd")])
    );
    for filtered in [list("Empty"), list("Ongoing").with_duration_filter(60_000)] {
        assert_eq!(tool.call(1, &filtered).await.transaction_states, []);
    }
    let names = vec![name(), TransactionalId(text("unknown"))];
    let described = tool
        .call(0, &DescribeTransactionsRequest::default().with_transactional_ids(names))
        .await
        .transaction_states;
    assert_eq!((&described[0].topics[0].partitions[..], described[1].error_code), (&[0][..], 105));
    let topic =
        TopicRequest::default().with_name(topic_name("flights")).with_partition_indexes(vec![0]);
    let topics =
        tool.call(0, &DescribeProducersRequest::default().with_topics(vec![topic])).await.topics;
    let active = &topics[0].partitions[0].active_producers[0];
    assert_eq!((active.producer_id, active.current_txn_start_offset), (producer.id, 0));
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_after_an_expired_consent_waits_for_a_restarting_coordinator() {
    let (harness, _, mut producer) = start().await;
    let number = pyralog_groups::coordinator_of("t", pyralog_shen::SHARDS_DEFAULT);
    assert_eq!(producer.produce(12, "first").await, 0);
    for version in [9, 12] {
        tokio::time::sleep(pyralog_groups::CONSENT_LIFETIME).await;
        harness.tree.kill(&format!("root/groups/{number}")).await.unwrap();
        assert_eq!(producer.produce(version, "later").await, 0);
    }
    assert_eq!(producer.commit(5).await, 0);
    wait_for_values(&harness, "first later later").await;
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_of_kafkajs_is_no_repeat_of_an_aborted_one() {
    let (_harness, _, mut producer) = start().await;
    assert_eq!(producer.add(1, "flights", &[0]).await, [0]);
    for _ in 0..2 {
        producer.sequence = 0;
        assert_eq!(producer.produce(7, "a").await, 0);
    }
    assert_eq!(producer.abort(3).await, 0);
    assert_eq!(producer.add(1, "flights", &[0]).await, [0]);
    producer.sequence = 0;
    assert_eq!(producer.produce(7, "a").await, 45);
}

/// Stores a batch in `flights` without the coordinator.
async fn open_transaction(harness: &Harness, batch: bytes::Bytes, id: TransactionId) {
    let batches =
        ProducedBatches::split(batch, &LogSettings::default()).unwrap().validate().unwrap();
    let append =
        ValidatedAppend { batches, waits_for_copies: true, refused: None, consent: Some(id) };
    let appended = harness.shen.records().append_validated(harness.partition_id("flights"), append);
    appended.await.unwrap().await.unwrap();
}

#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_after_a_commit_is_refused_although_the_partition_lacks_the_marker() {
    let (harness, _, mut producer) = start().await;
    // The nodes have no link, so the commit is answered without all markers.
    let second = harness.second_node().await;
    second.with_log("far", 2).await;
    eventually("the log", || async { harness.shen.view().log("far").is_some() }).await;
    assert_eq!(producer.add(3, "far", &[0, 1]).await, [0, 0]);
    assert_eq!((producer.add(3, "flights", &[0]).await[0], producer.produce(9, "a").await), (0, 0));
    assert_eq!(producer.commit(3).await, 0);
    // `flights` has got its marker, so the test opens the transaction there again.
    let open = with_transactional_bit(&with_producer(&batch(&["b"]), producer.id.0, 0, 1), true);
    open_transaction(&harness, open, TransactionId(1 << 60)).await;
    producer.sequence = 2;
    // kafkajs uses version 7, but this client has another name.
    for version in [9, 7] {
        assert_eq!(producer.produce(version, "not added").await, 48);
    }
    assert_eq!(producer.reconnected(&harness).await.produce(9, "not added").await, 48);
}

/// An operator who recovers `__groups` from an old replica leaves such a transaction behind.
#[pyralog_scheduler::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_transaction_that_no_coordinator_knows_is_aborted() {
    let (harness, mut reader, mut producer) = start().await;
    let orphan =
        with_transactional_bit(&with_producer(&batch(&["orphan"]), producer.id.0, 0, 0), true);
    assert_eq!((producer.recover().await, producer.add(3, "flights", &[0]).await[0]), (0, 0));
    open_transaction(&harness, orphan, TransactionId(1)).await;
    reader.append("flights", batch(&["plain"])).await;
    wait_for_values(&harness, "plain").await;
    assert_eq!((producer.produce(12, "known").await, producer.send_offset(5, 7).await), (0, 0));
    tokio::time::sleep(3 * super::node::ORPHAN_CHECK_INTERVAL).await;
    assert_eq!((producer.commit(5).await, reader.group_offset(true).await), (0, (0, 7)));
    assert_eq!(reader.committed_values().await, "plain known");
}
