//! Three workers that write the offset of each record of `events` to a log of their own.
//!
//! | worker | output | promise |
//! |---|---|---|
//! | a consumer with transactions | `invoices` | exactly once |
//! | a consumer that produces, and then commits | `shipments` | at least once |
//! | a trigger in Batuta | `receipts` | exactly once |

use super::groups::{commit_offset, committed_offset};
use super::kafka::transactions::{TransactionStep, TransactionalClient};
use super::kafka::{self, TopicPartition};
use super::reads::{fetch_from_leader, kafka_error};
use super::session::{Restart, TransactionSession};
use crate::cluster::Cluster;
use crate::model::{LogKind, decode_batches};
use crate::report::{add, require};
use crate::world::NodeProcess;
use pyralog_env::{Clock, RealClock};
use pyralog_model::BatchBuilder;
use std::ops::Range;
use std::rc::Rc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::spawn_local;

pub const EVENTS: TopicPartition<'static> = TopicPartition("events", 0);
const INVOICES: TopicPartition<'static> = TopicPartition("invoices", 0);
const SHIPMENTS: TopicPartition<'static> = TopicPartition("shipments", 0);
const RECEIPTS: TopicPartition<'static> = TopicPartition("receipts", 0);
/// The groups of the two consumers.
const CASHIER: &str = "cashier";
const SHIPPER: &str = "shipper";
const TRIGGER: &str = "(deftrigger receipt :on :events [record] \
    (append-record :receipts {:value (str (:offset record))}))";

/// Creates the outputs and the trigger.
pub async fn prepare(cluster: &Cluster) {
    for (output, kind) in
        [(INVOICES, LogKind::Tiered), (SHIPMENTS, LogKind::Plain), (RECEIPTS, LogKind::Plain)]
    {
        cluster.create_unused_log(output.0, kind, 1).await;
    }
    let attempt = async || {
        let process = cluster.free_process().ok_or("no node runs")?;
        let response = process.while_running(deploy(&process)).await.ok_or("no answer")?;
        let response = response.map_err(|error| error.to_string())?;
        response.starts_with("HTTP/1.1 20").then_some(()).ok_or(response)
    };
    cluster.eventually("the trigger is deployed", attempt).await;
}

async fn deploy(process: &NodeProcess) -> std::io::Result<String> {
    let request = format!(
        "PUT /v1/programs/bank HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Length: {}\r\n\r\n{TRIGGER}",
        TRIGGER.len()
    );
    let (mut stream, mut response) =
        (TcpStream::connect(process.http_address).await?, String::new());
    stream.write_all(request.as_bytes()).await?;
    stream.read_to_string(&mut response).await.map(|_| response)
}

/// The consumers run until their cluster is lost, or the run ends.
pub fn start_consumers(cluster: &Rc<Cluster>) {
    spawn_local(write_invoices(cluster.clone()));
    spawn_local(write_shipments(cluster.clone()));
}

async fn write_invoices(cluster: Rc<Cluster>) {
    let client =
        TransactionalClient::new(CASHIER.into(), CASHIER.into(), cluster.random.chance(50));
    let mut session = TransactionSession::new(&cluster, client);
    loop {
        let _ = run_cashier(&mut session).await;
    }
}

async fn run_cashier(session: &mut TransactionSession) -> Result<(), Restart> {
    let cluster = session.cluster.clone();
    // The earlier instance has ended afterwards, so the group has its last offset.
    session.init().await?;
    let mut next = committed_offset(&cluster, CASHIER, EVENTS).await.or(Err(Restart))?;
    loop {
        let events = next_events(&cluster, next).await;
        let batch = session.finish(&mut outputs_of(events.clone()), events.clone().count());
        session.produce(INVOICES, &batch).await?;
        session.send_offset(EVENTS, events.end as i64).await?;
        cluster.random.sleep(0..100).await;
        let commits = cluster.random.chance(85);
        session.call(TransactionStep::End { commits }).await?;
        next = if commits { events.end } else { next };
    }
}

async fn write_shipments(cluster: Rc<Cluster>) {
    loop {
        cluster.random.sleep(0..100).await;
        // After an error, the worker begins again at its committed offset.
        let _ = ship_next(&cluster).await;
    }
}

async fn ship_next(cluster: &Cluster) -> Result<(), String> {
    let events = next_events(cluster, committed_offset(cluster, SHIPPER, EVENTS).await?).await;
    let batch = outputs_of(events.clone()).finish().expect("it has a record");
    let leader =
        cluster.leader_of(SHIPMENTS).await.and_then(|it| it.process()).ok_or("no leader")?;
    kafka::produce(&leader, SHIPMENTS, -1, &[batch]).await[0].map_err(kafka_error)?;
    commit_offset(cluster, SHIPPER, EVENTS, events.end).await
}

/// Waits for at least one.
async fn next_events(cluster: &Cluster, next: u64) -> Range<u64> {
    loop {
        if let Some(leader) = cluster.leader_of(EVENTS).await.and_then(|node| node.process())
            && let Ok(batches) = kafka::fetch(&leader, EVENTS, next, 500).await
            && let Some(end) = decode_batches(batches).1.filter(|end| *end > next)
        {
            // The requests of the new protocol have room for few records.
            return next..end.min(next + 4);
        }
        cluster.random.sleep(20..200).await;
    }
}

fn outputs_of(events: Range<u64>) -> BatchBuilder {
    let mut batch = BatchBuilder::new();
    for offset in events {
        batch.push(RealClock::new().wall().0, None, Some(offset.to_string().as_bytes()), &[]);
    }
    batch
}

/// Returns the number of events that have their output. Requires that no output lacks its event, and that
/// none is left out or, unless that is allowed, repeated.
async fn count_outputs(
    cluster: &Cluster,
    output: TopicPartition<'_>,
    events: u64,
) -> Result<u64, String> {
    let (mut next, may_repeat) = (0, output.0 == SHIPMENTS.0);
    for record in fetch_from_leader(cluster, output, 0).await? {
        let text = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
        let event: u64 = text.parse().expect("an offset");
        let is_expected = event == next || may_repeat && event < next;
        require!(is_expected, "{} has event {event} where {next} belongs", output.0);
        require!(event < events, "{} has event {event}, but there are only {events}", output.0);
        next = next.max(event + 1);
    }
    Ok(next)
}

/// Checks a restored cluster before its consumers start.
pub async fn check_restored(cluster: &Cluster, events: u64) -> Result<(), String> {
    let shipped = count_outputs(cluster, SHIPMENTS, events).await?;
    let offset = committed_offset(cluster, SHIPPER, EVENTS).await?;
    require!(offset <= shipped, "the shipper has the offset {offset}, but {shipped} shipments");
    let invoiced = count_outputs(cluster, INVOICES, events).await?;
    let offset = committed_offset(cluster, CASHIER, EVENTS).await?;
    if offset != invoiced {
        return Err(format!("the cashier has the offset {offset}, but {invoiced} invoices"));
    }
    add("restores: kept receipts", count_outputs(cluster, RECEIPTS, events).await?);
    add("restores: kept invoices", invoiced);
    Ok(())
}

/// Fails until each event has its outputs.
pub async fn check_end(cluster: &Cluster, events: u64) -> Result<(), String> {
    for output in [INVOICES, SHIPMENTS, RECEIPTS] {
        let count = count_outputs(cluster, output, events).await?;
        if count < events {
            return Err(format!("{} has {count} of {events} events", output.0));
        }
    }
    Ok(())
}
