//! A reader of the mirrored log, and a client that tries to write to it from the start.

use super::MirrorRun;
use super::model::{CLIENT_KEY, MirroredModel};
use super::operator::is_promoted;
use crate::cluster::Cluster;
use crate::report::{count, require};
use crate::workload::kafka;
use crate::workload::reads::kafka_error;
use crate::world::NodeProcess;
use bytes::Bytes;
use pyralog_env::{Clock, RealClock};
use pyralog_model::{BatchBuilder, Record, decode_records, split_stored_batches};
use std::rc::Rc;
use std::sync::Arc;
use tokio::task::spawn_local;

const POLICY_VIOLATION: i16 = 44;
const ALL_REPLICAS: i16 = -1;
/// A fetch that may not wait only starts the download of cold records.
const FETCH_WAIT_MS: i32 = 500;

pub fn start(cluster: &Rc<Cluster>, run: &Rc<MirrorRun>) {
    spawn_local(read(cluster.clone(), run.clone()));
    spawn_local(write(cluster.clone(), run.clone()));
}

async fn read(cluster: Rc<Cluster>, run: Rc<MirrorRun>) {
    while !run.is_ending.get() {
        run.random.sleep(20..300).await;
        let model = run.any_partition();
        let from = match run.random.chance(70) {
            true => model.seen_end.get(),
            false => {
                run.random.below(model.seen_end.get().min(model.source().end()) as usize + 1) as u64
            }
        };
        if let Some(process) = choose_process(&cluster, &run, model).await {
            // A read that gets an error proves nothing.
            let _ = fetch(&process, model, from).await;
        }
    }
}

/// Returns the checked records from an offset on, and the offset after them. An earlier read must have reached `from`.
pub async fn fetch(
    process: &NodeProcess,
    model: &MirroredModel,
    from: u64,
) -> Result<(Vec<(u64, Record)>, u64), String> {
    let fetched = kafka::fetch(process, model.partition(), from, FETCH_WAIT_MS).await;
    require!(
        fetched != Err(kafka::OFFSET_OUT_OF_RANGE),
        "offset {from} of {model} is out of range"
    );
    let (batches, mut records, mut end) = (fetched.map_err(kafka_error)?, Vec::new(), from);
    if batches.is_empty() {
        return Err(format!("a fetch at {from} gets nothing"));
    }
    for (header, batch) in split_stored_batches(batches).expect("batches are whole") {
        let base = header.base_offset as u64;
        require!(header.producer_id < 0, "MIRROR: {model} has a producer at offset {base}");
        end = base + header.offset_count();
        // A fetch that finds only empty batches gets a control batch instead.
        if header.is_control() {
            continue;
        }
        require!(!header.is_transactional(), "MIRROR: {model} has a transaction at offset {base}");
        for record in decode_records(&header, &batch, usize::MAX).expect("a batch is intact") {
            let record = record.expect("a record is intact");
            records.push((base + record.offset_delta as u64, Record { offset_delta: 0, ..record }));
        }
    }
    records.retain(|(offset, _)| *offset >= from);
    model.check_read(from..end, &records);
    count("checked fetches of mirrors");
    Ok((records, end))
}

/// The pauses are long, so that late records of the source sometimes come before the first write.
async fn write(cluster: Rc<Cluster>, run: Rc<MirrorRun>) {
    for number in (0..).take_while(|_| !run.is_ending.get()) {
        let model = run.any_partition();
        if let Some(process) = choose_process(&cluster, &run, model).await {
            write_one(&process, model, format!("write {number}").into()).await;
        }
        run.random.sleep(50..900).await;
    }
    run.has_writer.set(false);
}

async fn write_one(process: &NodeProcess, model: &MirroredModel, value: Bytes) {
    let mut batch = BatchBuilder::new();
    batch.push(RealClock::new().wall().0, Some(CLIENT_KEY), Some(&value), &[]);
    let batches = [batch.finish().expect("it has a record")];
    model.possible_values.borrow_mut().insert(value.clone());
    match kafka::produce(process, model.partition(), ALL_REPLICAS, &batches).await[0] {
        Ok(offset) => {
            model.on_acknowledged(offset, value);
            let is_early = is_promoted(process, model.id.log).await == Some(false);
            require!(!is_early, "PROMOTE: {model} has accepted a write, but is not promoted");
            count("mirrors: accepted writes");
        }
        Err(POLICY_VIOLATION) => {
            model.possible_values.borrow_mut().remove(&value);
            count("mirrors: refused writes");
        }
        Err(_) => {}
    }
}

/// Mostly the leader. Any other node may believe that it still leads.
async fn choose_process(
    cluster: &Cluster,
    run: &MirrorRun,
    model: &MirroredModel,
) -> Option<Arc<NodeProcess>> {
    match run.random.chance(80) {
        true => cluster.leader(model.id).await?.process(),
        false => cluster.any_process(),
    }
}
