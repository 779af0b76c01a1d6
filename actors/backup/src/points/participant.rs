//! The actor that takes the steps of an attempt for the partitions that this node leads.
//!
//! The state of an attempt owns its hold, its pins and its tasks. So they end with it.

use super::held_partition::HeldPartition;
use super::protocol::{AttemptRequest, AttemptResponse, AttemptStep, UploadedPartition};
use super::unavailable;
use crate::backups::Backups;
use futures::TryStreamExt;
use futures::stream::FuturesUnordered;
use pyralog_behaviour::{ChildSpec, Vitals};
use pyralog_model::ApiError;
use pyralog_partition::{AppendHold, ServedPartition};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use ractor_cluster_derive::RactorMessage;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

/// No coordinator can hold appends back for longer.
pub(super) const HOLD_MAX: Duration = Duration::from_millis(1_600);
/// An attempt ends if its coordinator is silent for this time.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const COLLECT_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(RactorMessage)]
pub(super) enum ParticipantMessage {
    Request(AttemptRequest, oneshot::Sender<Result<AttemptResponse, ApiError>>),
    Deadline,
}

struct PointParticipant {
    backups: Arc<Backups>,
    vitals: Vitals,
}

struct ParticipantState {
    attempt: u64,
    stage: AttemptStage,
    /// The stage ends then, unless a request arrives.
    deadline: Instant,
    timer: JoinSet<()>,
}

enum AttemptStage {
    Idle,
    Prepared(Vec<Arc<ServedPartition>>),
    Holding(AppendHold, Vec<HeldPartition>),
    Uploading(RunningUploads),
}

struct RunningUploads {
    task: JoinSet<Result<Vec<UploadedPartition>, ApiError>>,
    obstacle: watch::Receiver<ApiError>,
}

pub(crate) fn participant_child(backups: &Arc<Backups>) -> ChildSpec {
    let backups = Arc::clone(backups);
    ChildSpec::unobserved("point-participant", "point-participant", move |context| {
        let actor = PointParticipant { backups: Arc::clone(&backups), vitals: context.vitals() };
        Actor::spawn_linked(None, actor, (), context.supervisor())
    })
}

impl Actor for PointParticipant {
    type Msg = ParticipantMessage;
    type State = ParticipantState;
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<ParticipantMessage>,
        (): (),
    ) -> Result<ParticipantState, ActorProcessingErr> {
        self.backups.points.participant.send_replace(Some(myself));
        Ok(ParticipantState {
            attempt: 0,
            stage: AttemptStage::Idle,
            deadline: Instant::now(),
            timer: JoinSet::new(),
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<ParticipantMessage>,
        message: ParticipantMessage,
        state: &mut ParticipantState,
    ) -> Result<(), ActorProcessingErr> {
        self.vitals.handled();
        match message {
            ParticipantMessage::Request(request, reply) => {
                let response = self.answer(myself, request, state).await;
                // The coordinator may have given up.
                let _ =
                    reply.send(response.inspect_err(|it| self.vitals.set_last_error(&it.message)));
            }
            ParticipantMessage::Deadline if Instant::now() >= state.deadline => {
                state.stage = AttemptStage::Idle
            }
            ParticipantMessage::Deadline => {}
        }
        self.vitals.set_detail("stage", state.stage.name());
        Ok(())
    }
}

impl PointParticipant {
    async fn answer(
        &self,
        myself: ActorRef<ParticipantMessage>,
        AttemptRequest { attempt, step }: AttemptRequest,
        state: &mut ParticipantState,
    ) -> Result<AttemptResponse, ApiError> {
        let limit = match step {
            AttemptStep::Prepare => SILENCE_MAX,
            _ if attempt != state.attempt => return Err(unavailable("another attempt has begun")),
            AttemptStep::Hold { limit, .. } => limit.min(HOLD_MAX),
            _ => SILENCE_MAX,
        };
        let deadline = Instant::now() + limit;
        (state.attempt, state.deadline, state.timer) = (attempt, deadline, JoinSet::new());
        state.timer.spawn(async move {
            sleep_until(deadline).await;
            let _ = myself.cast(ParticipantMessage::Deadline);
        });
        let stage = std::mem::replace(&mut state.stage, AttemptStage::Idle);
        let response;
        (state.stage, response) = self.advance(stage, step).await?;
        Ok(response)
    }

    async fn advance(
        &self,
        stage: AttemptStage,
        step: AttemptStep,
    ) -> Result<(AttemptStage, AttemptResponse), ApiError> {
        use AttemptStage::{Holding, Idle, Prepared, Uploading};
        Ok(match (stage, step) {
            (_, AttemptStep::Prepare) => {
                let led = self.backups.shen.view().backed_up(None);
                let ids = led.iter().map(|served| served.log.id()).collect();
                (Prepared(led), AttemptResponse::Prepared(ids))
            }
            (Prepared(led), AttemptStep::Hold { deletions, .. }) => {
                let hold = AppendHold::default();
                let held = led.iter().map(|served| HeldPartition::new(served, &hold, deletions));
                let held = held.collect::<Result<Vec<_>, _>>()?;
                let has_open_transactions = held.iter().any(HeldPartition::has_open_transactions);
                (Holding(hold, held), AttemptResponse::Held { has_open_transactions })
            }
            (Holding(hold, held), AttemptStep::Release { needs_decisions }) => {
                drop(hold);
                (Uploading(self.upload(held, needs_decisions)), AttemptResponse::Released)
            }
            (Idle, AttemptStep::Release { .. }) => (Idle, AttemptResponse::Expired),
            (Uploading(mut uploads), AttemptStep::Collect) => {
                match timeout(COLLECT_TIMEOUT, uploads.task.join_next()).await {
                    Ok(Some(Ok(uploaded))) => (Idle, AttemptResponse::Uploaded(uploaded?)),
                    Ok(_) => return Err(unavailable("the uploads have ended without a result")),
                    Err(_) => {
                        let obstacle = uploads.obstacle.borrow().clone();
                        (Uploading(uploads), AttemptResponse::Waiting(obstacle))
                    }
                }
            }
            (_, AttemptStep::Abandon) => (Idle, AttemptResponse::Released),
            _ => return Err(unavailable("the attempt has ended")),
        })
    }

    fn upload(&self, held: Vec<HeldPartition>, needs_decisions: bool) -> RunningUploads {
        let (report, obstacle) = watch::channel(unavailable("the ends are being confirmed"));
        let (backups, mut task) = (Arc::clone(&self.backups), JoinSet::new());
        task.spawn(async move {
            let uploads = FuturesUnordered::new();
            for partition in held {
                uploads.push(partition.upload(&backups, needs_decisions, &report));
            }
            uploads.try_collect().await
        });
        RunningUploads { task, obstacle }
    }
}

impl AttemptStage {
    fn name(&self) -> &'static str {
        match self {
            AttemptStage::Idle => "idle",
            AttemptStage::Prepared(_) => "prepared",
            AttemptStage::Holding(..) => "holding",
            AttemptStage::Uploading(_) => "uploading",
        }
    }
}
