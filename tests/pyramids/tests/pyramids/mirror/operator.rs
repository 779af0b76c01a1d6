//! Creates, resumes and promotes the mirror, and chooses the moment at which the source loses records.

use super::model::Border;
use super::source::Source;
use super::{MIRROR, MirrorRun, Promotion, TOPIC, clients};
use crate::cluster::Cluster;
use crate::random::Random;
use crate::report::{count, note, require};
use crate::workload::reads::answered;
use crate::world::NodeProcess;
use pyralog_api::{CreateMirrorRequest, PromoteMirrorRequest, ResumeMirrorRequest};
use pyralog_directory::{MirrorStage, MirrorState};
use pyralog_model::LogNumber;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::spawn_local;

/// A planned promotion watches the source for five seconds.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(15);

/// Starts the source, the mirror and its clients, if the run has them.
pub async fn create(cluster: &Rc<Cluster>) {
    let Some(shape) = cluster.shape.mirror else { return };
    let random = Random::new(shape.seed);
    let source = Source::start(random.seed()).await;
    let mut request = CreateMirrorRequest {
        groups: Vec::new(),
        replication_factor: Some(3),
        ..CreateMirrorRequest::of_everything(MIRROR)
    };
    if cluster.shape.has_bucket && random.chance(60) {
        let tiered = [("remote.storage.enable", "true"), ("local.retention.ms", "300")];
        request.settings.extend(tiered.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
    note(format_args!("the mirror is to be created with {:?}", request.settings));
    let attempt = async || {
        if let Ok(log) = mirrored_log(cluster).await {
            return Ok(log);
        }
        let (process, request) = (cluster.free_process().ok_or("no node runs")?, request.clone());
        let created = process
            .call(|tree| async move { tree.mirrors.expect("a Pyramid").create(request).await });
        answered(created.await).and(Err("it has no log yet".to_owned()))
    };
    let log = cluster.eventually("the mirror has its log", attempt).await;
    note("the mirror has its log");
    let run = cluster.mirror.get_or_init(|| MirrorRun::new(shape, source, log, random.seed()));
    clients::start(cluster, run);
}

/// The restored log can be shorter than what was read, so the new cluster gets new models.
pub async fn resume_after_restore(old: &Cluster, new: &Rc<Cluster>) {
    let Some(lost) = old.mirror.get() else { return };
    lost.is_ending.set(true);
    let log = new.eventually("the mirrored log is back", async || mirrored_log(new).await).await;
    let directory = new
        .eventually("a node answers", async || Ok(new.directory().await.ok_or("none does")?))
        .await;
    let state = directory.mirrors().mirrors.get(MIRROR).map(|entry| entry.state);
    require!(state == Some(MirrorState::Paused), "the mirror is restored as {state:?}");
    let (source, seed) = (lost.source.clone(), lost.random.seed());
    let run = new.mirror.get_or_init(|| MirrorRun::new(lost.shape, source, log, seed));
    clients::start(new, run);
    start_changes(new);
    run.random.sleep(0..2_000).await;
    let attempt = async || {
        let process = new.free_process().ok_or("no node runs")?;
        let resumed = process.call(|tree| async move {
            tree.mirrors.expect("a Pyramid").resume(MIRROR, ResumeMirrorRequest::default()).await
        });
        answered(resumed.await)
    };
    new.eventually("the mirror is resumed", attempt).await;
    note("the mirror is resumed");
    count("restores: mirrors");
}

/// The loss and the promotion happen in the background, so that they overlap with any faults.
pub fn start_changes(cluster: &Rc<Cluster>) {
    let (cluster, Some(run)) = (cluster.clone(), cluster.mirror.get().cloned()) else { return };
    spawn_local(async move {
        if run.shape.loses_records {
            run.random.sleep(300..5_000).await;
            run.source.lose_records();
        }
        if let Some(promotion) = run.shape.promotion {
            run.random.sleep(300..5_000).await;
            match promotion {
                Promotion::Planned => promote_as_planned(&cluster, &run).await,
                Promotion::Forced => promote_by_force(&cluster, &run).await,
            }
        }
        run.is_changed.set(true);
    });
}

async fn promote_as_planned(cluster: &Cluster, run: &MirrorRun) {
    if run.random.chance(25) {
        let promoted = promote(cluster, Promotion::Planned).await;
        require!(promoted.is_err(), "PROMOTE: the log is promoted while its topic gets records");
    }
    run.source.stop_producers();
    run.partitions.iter().for_each(|model| model.border.set(Border::At(model.source().end())));
    insist(cluster, run, Promotion::Planned).await;
    count("mirrors: planned promotions");
    // Pyralog cannot stop a producer that was forgotten.
    run.source.start_producers();
}

async fn promote_by_force(cluster: &Cluster, run: &MirrorRun) {
    run.partitions.iter().for_each(|model| model.border.set(Border::Gap));
    insist(cluster, run, Promotion::Forced).await;
    count("mirrors: forced promotions");
}

/// Faults can be in the way for any time. The limit is that of the check at the end of the run.
async fn insist(cluster: &Cluster, run: &MirrorRun, promotion: Promotion) {
    while promote(cluster, promotion).await.is_err() {
        run.random.sleep(100..1_000).await;
    }
}

async fn promote(cluster: &Cluster, promotion: Promotion) -> Result<(), String> {
    let process = cluster.free_process().ok_or("no node runs")?;
    note(format_args!("the log is to be promoted: {promotion:?}"));
    let request = PromoteMirrorRequest {
        logs: vec![TOPIC.to_owned()],
        accept_data_loss: promotion == Promotion::Forced,
    };
    let promoted = process.call_within(PROMOTION_TIMEOUT, |tree| async move {
        tree.mirrors.expect("a Pyramid").promote(MIRROR, request).await.map(drop)
    });
    let promoted = answered(promoted.await);
    note(format_args!("the promotion gets {promoted:?}"));
    promoted
}

/// `None` if the node does not answer.
pub async fn is_promoted(process: &NodeProcess, log: LogNumber) -> Option<bool> {
    let directory = process.ask(|shen| async move { shen.view().directory() }).await?;
    Some(matches!(directory.mirrored_log(log)?.stage, MirrorStage::Promoted { .. }))
}

async fn mirrored_log(cluster: &Cluster) -> Result<LogNumber, String> {
    let directory = cluster.directory().await.ok_or("no answer")?;
    Ok(directory.log(&TOPIC.parse().expect("a valid name")).ok_or("there is no log")?.number)
}
