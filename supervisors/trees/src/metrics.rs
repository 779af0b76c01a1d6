//! The metrics of a Pyramid, and those of the cluster. The HTTP server adds them to its own.

use pyralog_durable::{DurableActors, DurableMetrics, FeedMetrics};
use pyralog_http::{AdditionalMetrics, PrometheusPage, RequestSeries};
use pyralog_kafka::KafkaMetrics;
use pyralog_messaging::{Messaging, MessagingMetrics};
use pyralog_partition::{StoreGauges, StoreMetrics};
use pyralog_pharaoh::Pharaoh;
use pyralog_query::{Queries, QueryCounters};
use std::sync::Arc;

/// Only a Pyramid has `gauges` and `queries`.
pub(crate) fn node_metrics(
    pharaoh: Pharaoh,
    gauges: Option<Arc<StoreGauges>>,
    queries: Option<Queries>,
    messaging: Messaging,
    durable: Option<DurableActors>,
    kafka: Option<KafkaMetrics>,
) -> AdditionalMetrics {
    Arc::new(move |page| {
        write_nodes(&pharaoh, page);
        if let Some(gauges) = &gauges {
            let store = gauges.snapshot();
            write_store(&store, page);
            write_commit_latency(&store, page);
            write_messaging(&messaging.metrics(), page);
        }
        if let Some(durable) = &durable {
            write_durable(&durable.metrics(), page);
            write_triggers(durable, page);
        }
        if let Some(kafka) = &kafka {
            write_kafka_requests(kafka, page);
        }
        if let Some(queries) = &queries {
            write_queries(&queries.counters(), page);
        }
    })
}

fn write_kafka_requests(kafka: &KafkaMetrics, page: &mut PrometheusPage) {
    let apis = kafka.counts();
    let series =
        apis.iter().map(|(api, counts)| RequestSeries { labels: vec![("api", api)], counts });
    page.requests("kafka", "code", &series.collect::<Vec<_>>());
}

/// Writes the nodes of the cluster, as this one sees them.
fn write_nodes(pharaoh: &Pharaoh, page: &mut PrometheusPage) {
    let (directory, states) = (pharaoh.hub().directory(), pharaoh.node_states());
    page.family("pyralog_node_up", "gauge", "1 while the node answers this one, otherwise 0.");
    for node in directory.nodes() {
        if let Some(is_up) = states.get(&node.number).and_then(|state| state.is_up()) {
            page.value("pyralog_node_up", &[("node", &node.name.0)], u8::from(is_up));
        }
    }
    let counts = directory.partition_counts();
    page.family("pyralog_node_partitions", "gauge", "Partitions that are placed on the Pyramid.");
    for node in directory.pyramids() {
        let count = counts.get(&node.number).copied().unwrap_or(0);
        page.value("pyralog_node_partitions", &[("node", &node.name.0)], count);
    }
}

#[rustfmt::skip]
fn write_messaging(messaging: &MessagingMetrics, page: &mut PrometheusPage) {
    page.metrics(&[
        ("pyralog_actor_names", "gauge", "Names of actors that this node serves.", &messaging.names),
        ("pyralog_actor_messages_waiting", "gauge", "Messages that wait for named actors of this node, or for their replies.", &messaging.messages_waiting),
        ("pyralog_actor_messages_lost_total", "counter", "Messages without a reply that may not have reached another node.", &messaging.messages_lost),
    ]);
}

#[rustfmt::skip]
fn write_durable(durable: &DurableMetrics, page: &mut PrometheusPage) {
    page.metrics(&[
        ("pyralog_actors_active", "gauge", "Keyed and durable actors in the memory of this node.", &durable.active),
        ("pyralog_actor_activations_total", "counter", "Keyed actors that were started, and durable actors that were loaded.", &durable.activations),
        ("pyralog_actor_commits_total", "counter", "Commands of durable actors that were committed.", &durable.commits),
        ("pyralog_actor_repeats_total", "counter", "Repeated commands that got their stored reply.", &durable.repeats),
        ("pyralog_actor_outputs_waiting", "gauge", "Committed outputs of durable actors that are not in their logs yet.", &durable.outputs_waiting),
        ("pyralog_actor_outputs_delivered_total", "counter", "Outputs of durable actors that reached their logs.", &durable.outputs_delivered),
        ("pyralog_actor_outputs_dropped_total", "counter", "Outputs of durable actors whose log was deleted before they reached it.", &durable.outputs_dropped),
        ("pyralog_actor_inbox_waiting", "gauge", "Messages and HTTP requests of durable actors that are not handled yet.", &durable.messages_waiting),
        ("pyralog_actor_inbox_handled_total", "counter", "Messages, timers and HTTP requests of durable actors that were handled.", &durable.messages_handled),
        ("pyralog_actor_dead_letters_total", "counter", "Messages that were copied to the log actors.dead.", &durable.dead_letters),
        ("pyralog_actor_timers_waiting", "gauge", "Timers of durable actors that are not due yet, with those that were cancelled.", &durable.timers_waiting),
        ("pyralog_actor_request_failures_total", "counter", "Attempts of HTTP requests of durable actors that have failed.", &durable.request_failures),
    ]);
}

#[rustfmt::skip]
fn write_triggers(durable: &DurableActors, page: &mut PrometheusPage) {
    let triggers = durable.feed_metrics();
    let mut write = |family, kind, help, value: fn(&FeedMetrics) -> Option<u64>| {
        page.family(family, kind, help);
        let known = triggers.iter().filter_map(|(name, metrics)| Some((name, value(metrics)?)));
        known.for_each(|(name, value)| page.value(family, &[("trigger", name)], value));
    };
    write("pyralog_trigger_lag", "gauge", "Offsets that a trigger or subscription has not processed, in the partitions that this node runs.", |it| it.lag);
    write("pyralog_trigger_stopped", "gauge", "Partitions in which it has stopped at a record.", |it| Some(it.stopped));
    write("pyralog_trigger_skipped_total", "counter", "Records that it has copied to its dead-letter log.", |it| Some(it.skipped));
}

#[rustfmt::skip]
fn write_store(store: &StoreMetrics, page: &mut PrometheusPage) {
    let (cleanup, keys) = (&store.cleanup, &store.key_index);
    page.metrics(&[
        ("pyralog_wal_rounds_total", "counter", "Commit groups synced to the WAL.", &store.rounds),
        ("pyralog_direct_writes_total", "counter", "Writes synced directly to a segment, without the WAL.", &store.direct_writes),
        ("pyralog_batches_total", "counter", "Record batches acknowledged.", &store.batches),
        ("pyralog_batch_bytes_total", "counter", "Bytes of acknowledged record batches.", &store.batch_bytes),
        ("pyralog_relaxed_batches_total", "counter", "Record batches acknowledged without fsync.", &store.unsynced_batches),
        ("pyralog_relaxed_batch_bytes_total", "counter", "Bytes of record batches acknowledged without fsync.", &store.unsynced_batch_bytes),
        ("pyralog_appends_refused_total", "counter", "Appends refused by the store.", &store.refused),
        ("pyralog_duplicates_total", "counter", "Record batches of idempotent producers that were stored already.", &store.duplicates),
        ("pyralog_sequences_refused_total", "counter", "Record batches refused because of a gap in the producer's sequence numbers.", &store.sequences_refused),
        ("pyralog_scrub_bytes_total", "counter", "Bytes of sealed segments whose checksums were verified.", &store.scrub_bytes),
        ("pyralog_scrub_passes_total", "counter", "Completed checksum scans of all sealed segments.", &store.scrub_passes),
        ("pyralog_scrub_damages_total", "counter", "Damaged places found by checksum scans. Each scan counts them again.", &store.scrub_damages),
        ("pyralog_expired_offsets_total", "counter", "Offsets removed by retention.", &cleanup.expired_offsets),
        ("pyralog_expired_bytes_total", "counter", "Bytes removed by retention.", &cleanup.expired_bytes),
        ("pyralog_compactions_total", "counter", "Completed compactions.", &cleanup.compactions),
        ("pyralog_compaction_read_bytes_total", "counter", "Bytes read by compaction.", &cleanup.compaction_bytes_read),
        ("pyralog_compaction_written_bytes_total", "counter", "Bytes written by compaction.", &cleanup.compaction_bytes_written),
        ("pyralog_compacted_records_total", "counter", "Records removed by compaction.", &cleanup.compacted_records),
        ("pyralog_upkeep_given_up_total", "counter", "Times that retention or compaction of a partition was postponed after an error.", &cleanup.given_up),
        ("pyralog_dirty_ratio_max", "gauge", "The greatest share of a partition that is not compacted, from 0 to 1.", &(f64::from(cleanup.dirty_millionths_max) / 1e6)),
        ("pyralog_compaction_last_seconds", "gauge", "Duration of the last compaction in seconds.", &(cleanup.compaction_micros_last as f64 / 1e6)),
        ("pyralog_key_lookups_total", "counter", "Lookups of a key in a partition.", &keys.lookups),
        ("pyralog_key_records_found_total", "counter", "Records found by key lookups.", &keys.found),
        ("pyralog_key_files_built_total", "counter", "Key index files built from records.", &keys.built),
        ("pyralog_key_files_merged_total", "counter", "Key index files merged into larger ones.", &keys.merged),
        ("pyralog_key_failures_total", "counter", "Failed builds and merges of key index files. They are repeated.", &keys.failures),
        ("pyralog_key_cached_bytes", "gauge", "Bytes of key index files in memory.", &keys.cached_bytes),
        ("pyralog_key_map_bytes", "gauge", "Bytes of the maps in memory that index the newest records.", &keys.map_bytes),
        ("pyralog_disk_full", "gauge", "1 while the disk has no room for segments, otherwise 0.", &u64::from(store.disk_full)),
        ("pyralog_partitions_damaged", "gauge", "Partitions that could not be opened at the last start and are offline.", &store.partitions_damaged),
        ("pyralog_memory_log_bytes", "gauge", "Bytes of the records of logs in memory.", &store.memory_log_bytes),
    ]);
}

fn write_commit_latency(store: &StoreMetrics, page: &mut PrometheusPage) {
    let help = "Time from taking appends from the queue until they are durable.";
    page.family("pyralog_commit_seconds", "histogram", help);
    let mut cumulative = 0;
    for bucket in &store.commit_buckets {
        cumulative += bucket.commits;
        let bound = match bucket.micros_max {
            u64::MAX => "+Inf".to_owned(),
            micros => (micros as f64 / 1e6).to_string(),
        };
        page.value("pyralog_commit_seconds_bucket", &[("le", &bound)], cumulative);
    }
    page.value("pyralog_commit_seconds_sum", &[], store.commit_micros as f64 / 1e6);
    page.value("pyralog_commit_seconds_count", &[], cumulative);
}

#[rustfmt::skip]
fn write_queries(queries: &QueryCounters, page: &mut PrometheusPage) {
    page.metrics(&[
        ("pyralog_queries_running", "gauge", "SQL queries that run now.", &queries.running),
        ("pyralog_queries_waiting", "gauge", "SQL queries that wait to run.", &queries.waiting),
        ("pyralog_queries_spilled_total", "counter", "SQL queries that exceeded their memory and ran again with temporary files.", &queries.spilled),
        ("pyralog_query_tasks_remote_total", "counter", "Tasks of this node's SQL queries that ran on other nodes.", &queries.tasks_remote),
        ("pyralog_query_tasks_repeated_total", "counter", "Tasks that this node ran itself, because another node had failed or refused.", &queries.tasks_repeated),
        ("pyralog_query_tasks_running", "gauge", "Running tasks of other nodes' SQL queries.", &queries.tasks_running),
        ("pyralog_iceberg_tables_behind", "gauge", "Iceberg tables of this node that are behind their logs.", &queries.tables_behind),
        ("pyralog_query_memory_bytes", "gauge", "Bytes of memory used by SQL queries.", &queries.memory_bytes),
        ("pyralog_queries_served_total", "counter", "SQL queries that succeeded.", &queries.served),
        ("pyralog_queries_failed_total", "counter", "SQL queries that failed.", &queries.failed),
        ("pyralog_queries_cancelled_total", "counter", "SQL queries that were cancelled because the client had gone.", &queries.cancelled),
        ("pyralog_query_bytes_read_total", "counter", "Bytes of record batches read by SQL queries.", &queries.bytes_read),
        ("pyralog_query_batches_read_total", "counter", "Record batches read by SQL queries.", &queries.batches_read),
        ("pyralog_query_records_read_total", "counter", "Records read by SQL queries.", &queries.records_read),
        ("pyralog_query_records_decoded_total", "counter", "Records whose values SQL queries decoded.", &queries.records_decoded),
        ("pyralog_query_column_bytes_read_total", "counter", "Bytes of column files read by SQL queries.", &queries.column_bytes_read),
        ("pyralog_query_column_rows_read_total", "counter", "Rows that SQL queries read from column files instead of records.", &queries.column_rows_read),
        ("pyralog_query_values_coerced_to_null_total", "counter", "Fields read as NULL because their values did not match the column's type.", &queries.values_coerced_to_null),
    ]);
}
