//! One copy of a partition: performs the effects of its [`Member`] with the store and the links.

mod disk_room;
mod log_start;
mod progress;
mod reading;
mod steady;

use super::inbox::ReplicaInbox;
use super::{EpochSample, ReplicaLinks, ReplicaNotice, ReplicaRecords};
use crate::circles::{CircleMember, Circles, RebuildCause, Report};
use crate::follower_partition::FollowerPartition;
use crate::partition::{PartitionMessage, PartitionServer};
use crate::served_partition::LeaderState;
use crate::store::{HighWatermark, StartRequest, StoreHandle};
use pyralog_behaviour::Vitals;
use pyralog_bugs::ClusterBug;
use pyralog_log::{
    CommitterRequest, CommitterResponse, FollowerPosition, LogError, PartitionGeneration,
    PartitionLog,
};
use pyralog_model::{Durability, LeaderEpoch, Offset, StoreId};
use pyralog_ouroboros::{
    Assignment, CatchUp, Chunk, LogEnd, Member, MemberEffect, MemberEvent, MemberMessage, Ticket,
};
use ractor::{ActorProcessingErr, ActorRef};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

/// Bytes that are on the way to the next copy of one partition. A single batch may be larger. This
/// allows 1.6 GB/s if a round trip, a sync and the delay of the answer take 10 ms.
const WINDOW_BYTES: u32 = 16 << 20;
/// A leader that needs this many election timeouts to end its epoch stops serving.
const STOP_TIMEOUT_FACTOR: u32 = 4;

/// An event for a [`Replica`].
#[derive(Debug)]
pub enum ReplicaEvent {
    /// An event of the protocol.
    Member(MemberEvent<ReplicaRecords>),
    /// The store has staged, synced or refused appends.
    LogChanged,
    /// A message of another copy that does not concern the protocol.
    Notice { from: StoreId, notice: ReplicaNotice },
    /// A sample of this log for the next `MatchResponse` to a learner.
    SampleRead { learner: StoreId, sample: EpochSample },
    /// A sample of the source's log. Its `MatchResponse` follows.
    SampleReceived(EpochSample),
    /// Retention or a client wants to remove records.
    MoveStart(StartRequest),
    /// An attempt to store a new log start has ended.
    StartStored(Result<Offset, LogError>),
    /// Records for the next copy cannot be read.
    ReadFailed { ticket: Ticket, error: LogError },
    /// This node has lost the other nodes with copies, or has found them again.
    Isolated(bool),
    /// The disk has room again after a refused append.
    RoomFound,
    /// The partition has moved to other nodes.
    LeftOut,
    /// Some time has passed.
    Tick,
}

/// What a [`Replica`] needs.
pub(crate) struct ReplicaArguments {
    /// The store of this copy.
    pub(crate) store_id: StoreId,
    pub(crate) log: Arc<PartitionLog>,
    pub(crate) store: StoreHandle,
    pub(crate) links: ReplicaLinks,
    pub(crate) circles: Circles,
    /// Rows of earlier placements give this copy no role.
    pub(crate) first_generation: u64,
    /// The actor that passes events to the replica.
    pub(crate) actor: ActorRef<PartitionMessage>,
}

/// One copy of a partition.
pub(crate) struct Replica {
    arguments: ReplicaArguments,
    inbox: Weak<ReplicaInbox>,
    member: Member,
    /// The events that the member gets after `effects` are performed.
    events: VecDeque<MemberEvent<ReplicaRecords>>,
    effects: VecDeque<MemberEffect<ReplicaRecords>>,
    /// This is a matched member, and its actor has nothing to do for further records.
    is_steady: bool,
    /// Where the next records are appended, if this copy follows another one.
    position: FollowerPosition,
    /// The generation in which this copy appends.
    generation: u64,
    /// The end of the records that are durable here.
    durable: Arc<HighWatermark>,
    /// The end of the records that all copies have.
    committed: Arc<HighWatermark>,
    /// The last epoch that this copy knows.
    epoch: LeaderEpoch,
    /// The members in this epoch, from the leader to the last one.
    chain: Vec<StoreId>,
    /// The epoch in which this copy takes the writes.
    leads: Option<LeaderEpoch>,
    is_isolated: bool,
    /// Why an append was refused. The partition is opened again later.
    refusal: Option<String>,
    /// This copy has missed tombstones. It accepts no records, and waits to be rebuilt.
    has_missed_tombstones: bool,
    disk_room: disk_room::DiskRoom,
    log_start: log_start::LogStart,
    /// Reads to be repeated at the next tick.
    failed_reads: Vec<Ticket>,
    /// What the next `MatchResponse` to each learner carries.
    samples: BTreeMap<StoreId, EpochSample>,
    progress: progress::Progress,
    /// An order of the controller. It can arrive before the epoch that it is for.
    order: Option<CatchUp>,
    /// The placement generation of the last move, and the end of the log when its first learner read.
    end_before_move: Option<(u64, Offset)>,
    /// What consumers read, while this replica is in sync and does not lead.
    follower: Option<Arc<FollowerPartition>>,
    /// Why this copy does not follow any more.
    error: Option<&'static str>,
}

impl Replica {
    /// Starts the copy. Its role comes from the circle.
    pub(super) fn start(
        arguments: ReplicaArguments,
        opened: PartitionGeneration,
        inbox: &Arc<ReplicaInbox>,
    ) -> Replica {
        let ReplicaArguments { log, links, .. } = &arguments;
        links.join(log.id(), Arc::clone(inbox));
        let inbox = Arc::downgrade(inbox);
        let durable = Arc::new(HighWatermark::new(opened.end).with_observer(inbox.clone()));
        let committed = Arc::new(HighWatermark::new(log.bounds().1));
        let replica = Replica {
            member: new_member(&arguments, committed.get()),
            position: FollowerPosition::at_end_of(log, opened.generation),
            generation: opened.generation,
            inbox,
            events: VecDeque::new(),
            effects: VecDeque::new(),
            is_steady: false,
            durable,
            committed,
            epoch: opened.last_epoch,
            chain: Vec::new(),
            leads: None,
            is_isolated: false,
            refusal: None,
            has_missed_tombstones: false,
            disk_room: disk_room::DiskRoom::default(),
            log_start: log_start::LogStart::new(log.bounds().0),
            failed_reads: Vec::new(),
            samples: BTreeMap::new(),
            progress: progress::Progress::new(opened.end),
            order: None,
            end_before_move: None,
            follower: None,
            error: None,
            arguments,
        };
        replica.join_circle();
        replica
    }

    fn join_circle(&self) {
        let ReplicaArguments { log, circles, actor, .. } = &self.arguments;
        let member = CircleMember {
            actor: actor.clone(),
            incarnation: self.member.incarnation(),
            last_epoch: self.epoch.max(log.highest_epoch()),
            first_generation: self.arguments.first_generation,
        };
        circles.join(log.id(), member);
    }

    /// True if this copy takes the writes and knows which records are committed. A full follower may never get the
    /// last records of the previous epoch. Only an internal log waits for them, because its readers replay it once.
    fn is_serving(&self, server: &PartitionServer) -> bool {
        let serves_early = self.has_full_follower()
            && self.member.knows_acknowledged()
            && self.arguments.log.durability() == Durability::Fsync
            && server.served().is_some_and(|served| !served.log_name.is_internal());
        (self.member.serves_reads() || serves_early) && !self.is_isolated
    }

    /// Adds details for operators.
    pub(crate) fn describe(&self, vitals: &Vitals) {
        vitals.set_detail("copy", if self.leads.is_some() { "leader" } else { "follower" });
        vitals.set_detail("end", self.arguments.log.end().to_string());
        vitals.set_detail("epoch", self.epoch.to_string());
        if let Some(error) = self.error {
            vitals.set_last_error(error);
        }
    }

    pub(crate) async fn handle(
        &mut self,
        event: ReplicaEvent,
        server: &mut PartitionServer,
    ) -> Result<(), ActorProcessingErr> {
        self.is_steady = false;
        self.run(server).await?;
        match event {
            ReplicaEvent::Member(event) => {
                let mut order = None;
                if matches!(&event, MemberEvent::Assigned(new) if new != self.member.assignment()) {
                    self.progress.restart();
                }
                match &event {
                    MemberEvent::Assigned(Assignment::Active(configuration)) => {
                        self.epoch = configuration.epoch;
                        self.chain.clone_from(&configuration.chain);
                        self.disk_room.begin_epoch(configuration);
                    }
                    MemberEvent::Assigned(Assignment::Sealing { epoch, .. }) => {
                        order = self.order.take().filter(|order| order.epoch == *epoch);
                    }
                    MemberEvent::CatchUp(order) => self.order = Some(*order),
                    MemberEvent::Received {
                        message: MemberMessage::MatchResponse { log_start, .. },
                        ..
                    } => self.learn_start(*log_start),
                    _ => {}
                }
                self.step(event, server).await?;
                if let Some(order) = order {
                    self.step(MemberEvent::CatchUp(order), server).await?;
                }
            }
            ReplicaEvent::LogChanged => {
                if let Some(error) = self.new_refusal() {
                    self.on_append_refused(error);
                }
                self.on_log_changed();
                self.run(server).await?;
            }
            ReplicaEvent::Notice { from, notice } => self.on_notice(from, notice),
            ReplicaEvent::SampleRead { learner, sample } => {
                _ = self.samples.insert(learner, sample)
            }
            ReplicaEvent::SampleReceived(sample) => {
                if self.is_contradicted_by(sample).await {
                    self.step(MemberEvent::Diverged, server).await?;
                }
            }
            ReplicaEvent::MoveStart(request) => self.on_start_request(request),
            ReplicaEvent::StartStored(stored) => self.on_start_stored(stored),
            ReplicaEvent::ReadFailed { ticket, error } => self.on_read_failed(ticket, &error),
            ReplicaEvent::Isolated(is_isolated) => self.isolate(is_isolated, server).await?,
            ReplicaEvent::RoomFound => self.on_room_found(),
            ReplicaEvent::LeftOut => self.end_service(server),
            ReplicaEvent::Tick => self.tick(server).await?,
        }
        self.advance_start();
        if let Some(served) = server.served() {
            served.appender.set_has_full_copy(self.needs_full_follower());
        }
        if self.is_serving(server) && self.can_show_start() {
            server.register();
        }
        self.publish_follower();
        self.publish_obstacle();
        self.schedule_tick();
        self.arguments.log.set_staging(self.member.sends_staged());
        self.is_steady = self.member.matched_epoch().is_some()
            && self.refusal.is_none()
            && (self.leads.is_none() || server.is_registered());
        Ok(())
    }

    /// Lets consumers read here while this replica follows in a chain.
    fn publish_follower(&mut self) {
        let ReplicaArguments { log, store, circles, .. } = &self.arguments;
        let follows = self.leads.is_none() && !self.is_isolated && self.refusal.is_none();
        let epoch = self.member.matched_epoch().filter(|_| follows);
        if epoch == self.follower.as_ref().map(|follower| follower.epoch) {
            return;
        }
        if let Some(previous) = self.follower.take() {
            circles.registry().remove_follower(&previous);
        }
        self.follower = epoch.map(|epoch| {
            let (log, store, committed) =
                (Arc::clone(log), store.clone(), Arc::clone(&self.committed));
            let follower = Arc::new(FollowerPartition { log, store, committed, epoch });
            circles.registry().insert_follower(Arc::clone(&follower));
            follower
        });
    }

    async fn tick(&mut self, server: &mut PartitionServer) -> Result<(), ActorProcessingErr> {
        if !self.begin_tick() {
            return Ok(());
        }
        for ticket in std::mem::take(&mut self.failed_reads) {
            // The next copy begins a new session, and the read is repeated.
            self.step(MemberEvent::ReadFailed(ticket), server).await?;
        }
        match self.refusal.is_some() && self.begin_reopen() {
            true => self.reopen(server).await?,
            false => self.step(MemberEvent::Retry, server).await?,
        }
        self.retry_start();
        self.look_for_room();
        if self.report_progress() {
            self.step(MemberEvent::ChangeSource, server).await?;
        }
        Ok(())
    }

    fn on_read_failed(&mut self, ticket: Ticket, error: &LogError) {
        let ReplicaArguments { log, store, .. } = &self.arguments;
        // Staged records that were withdrawn are out of range.
        let is_expected = matches!(error, LogError::OutOfRange { .. });
        if !is_expected && !store.watch_findings().borrow().contains_key(&log.id()) {
            tracing::error!(partition = %log.id(), %error, "records for the next copy cannot be read");
        }
        self.failed_reads.push(ticket);
    }

    /// While this node cannot hear the others, they may choose another leader. So clients must not
    /// wait here.
    async fn isolate(
        &mut self,
        is_isolated: bool,
        server: &mut PartitionServer,
    ) -> Result<(), ActorProcessingErr> {
        if std::mem::replace(&mut self.is_isolated, is_isolated) == is_isolated {
            return Ok(());
        }
        if is_isolated {
            self.end_service(server);
        } else if let Some(epoch) = self.leads {
            // The table still says that this copy leads.
            self.open().await?;
            self.begin_service(epoch, server);
        }
        Ok(())
    }

    /// Begins a new generation after a refused append, and follows again from the end of the log.
    async fn reopen(&mut self, server: &mut PartitionServer) -> Result<(), ActorProcessingErr> {
        self.end_service(server);
        self.open().await?;
        self.refusal = None;
        self.leads = None;
        self.member = new_member(&self.arguments, self.committed.get());
        self.reset_durable();
        self.join_circle();
        Ok(())
    }

    /// Begins a new generation of the log. All earlier requests are decided then.
    async fn open(&mut self) -> Result<(), ActorProcessingErr> {
        let response = self.submit(CommitterRequest::Open(Arc::clone(&self.arguments.log))).await?;
        self.on_opened(response)
    }

    /// Like `open`. If the disk takes long, another copy will lead, and clients must not wait here.
    async fn open_or_end_service(
        &mut self,
        server: &mut PartitionServer,
    ) -> Result<(), ActorProcessingErr> {
        let ReplicaArguments { log, store, circles, .. } = &self.arguments;
        let (store, request) = (store.clone(), CommitterRequest::Open(Arc::clone(log)));
        let mut opening = std::pin::pin!(store.submit(request));
        let limit = circles.timing().election_timeout * STOP_TIMEOUT_FACTOR;
        let response = match tokio::time::timeout(limit, &mut opening).await {
            Ok(response) => response,
            Err(_) => {
                self.end_service(server);
                opening.await
            }
        };
        self.on_opened(response?)
    }

    fn on_opened(&mut self, response: CommitterResponse) -> Result<(), ActorProcessingErr> {
        let CommitterResponse::Opened(opened) = response else { return Err(unexpected(response)) };
        self.generation = opened.generation;
        self.position = FollowerPosition::at_end_of(&self.arguments.log, opened.generation);
        Ok(())
    }

    fn begin_service(&mut self, epoch: LeaderEpoch, server: &mut PartitionServer) {
        self.begin_start_service();
        let log = &self.arguments.log;
        let (generation, end, last_epoch) = (self.generation, log.end(), log.last_epoch());
        server.begin_epoch(LeaderState {
            opened: PartitionGeneration { generation, end, last_epoch },
            epoch,
            durable: Arc::clone(&self.durable),
            committed: Some(Arc::clone(&self.committed)),
            in_sync: self.chain.len(),
        });
    }

    /// Another copy takes the writes, or may do so. Producers that wait must send again.
    fn end_service(&mut self, server: &mut PartitionServer) {
        self.log_start.end_service();
        if server.served().is_some() {
            server.end();
            self.committed.end();
            self.committed = Arc::new(HighWatermark::new(self.committed.get()));
        }
    }

    /// Forgets the ends that were reported before a truncation.
    fn reset_durable(&mut self) {
        let durable = HighWatermark::new(self.arguments.log.end());
        self.durable = Arc::new(durable.with_observer(self.inbox.clone()));
    }

    async fn step(
        &mut self,
        event: MemberEvent<ReplicaRecords>,
        server: &mut PartitionServer,
    ) -> Result<(), ActorProcessingErr> {
        self.events.push_back(event);
        self.run(server).await
    }

    /// Handles all queued effects and events.
    async fn run(&mut self, server: &mut PartitionServer) -> Result<(), ActorProcessingErr> {
        while let Some(effect) = self.run_until_wait()? {
            self.arguments.links.flush_soon();
            let answer = self.perform(effect, server).await?;
            self.events.extend(answer);
        }
        Ok(())
    }

    /// Performs an effect that needs the actor. Returns the event that answers it, if it is known already.
    async fn perform(
        &mut self,
        effect: MemberEffect<ReplicaRecords>,
        server: &mut PartitionServer,
    ) -> Result<Option<MemberEvent<ReplicaRecords>>, ActorProcessingErr> {
        let ReplicaArguments { log, circles, .. } = &self.arguments;
        match effect {
            MemberEffect::Send { .. } | MemberEffect::Committed(_) | MemberEffect::Read { .. } => {
                unreachable!("run_until_wait performs these effects")
            }
            MemberEffect::Append(chunk) => {
                self.check_tombstones(&chunk).await?;
                self.append(chunk)?;
            }
            MemberEffect::FindEpochEnd { ticket, epoch } => self.find_epoch_end(ticket, epoch),
            MemberEffect::Truncate { end } => return self.truncate(end, server).await,
            // This copy receives empty batches up to the first record that the other one still has.
            MemberEffect::StartAt { .. } => return self.truncate(log.bounds().1, server).await,
            MemberEffect::Stop => {
                if let Some(served) = server.served() {
                    served.appender.pause().await;
                }
                self.leads = None;
                self.open_or_end_service(server).await?;
                return Ok(Some(MemberEvent::Stopped(log_end(&self.arguments.log))));
            }
            MemberEffect::Lead { epoch } => {
                self.leads = Some(epoch);
                self.arguments.log.set_follower(false);
                if !self.is_isolated {
                    self.begin_service(epoch, server);
                }
            }
            MemberEffect::Follow { .. } => self.end_service(server),
            MemberEffect::Fail(reason) => self.fail(reason, server),
            MemberEffect::ReportSealed(sealed) => {
                circles.report(log.id(), Report::Sealed(sealed));
            }
            MemberEffect::ReportCaughtUp(report) => {
                // This copy may lead the epoch after the next one.
                if self.store_start_before_joining().await {
                    circles.report(log.id(), Report::CaughtUp(report));
                }
            }
            MemberEffect::ProposeSeal { epoch } => {
                circles.report(log.id(), Report::MustSeal(epoch));
            }
        }
        Ok(None)
    }

    /// True if the source has removed a tombstone that this copy has not received.
    fn may_miss_tombstones(&self, chunk: &Chunk<ReplicaRecords>) -> bool {
        let removed_below = chunk.payload.tombstones_removed_below;
        removed_below > chunk.first && removed_below > self.arguments.log.tombstones_removed_below()
    }

    /// A copy that misses a tombstone may have the deleted key, and would keep it for good.
    async fn check_tombstones(
        &mut self,
        chunk: &Chunk<ReplicaRecords>,
    ) -> Result<(), ActorProcessingErr> {
        let ReplicaArguments { log, store, circles, .. } = &self.arguments;
        let has_records = log.bounds().0.max(chunk.payload.log_start) < chunk.first;
        if has_records && !ClusterBug::DeletedKeyReturns.is_planted() {
            self.has_missed_tombstones = true;
            circles.request_rebuild(log.id(), RebuildCause::MissedTombstones);
        } else {
            // The source has removed the older records of these keys too.
            store
                .raise_tombstones_removed_below(log, chunk.payload.tombstones_removed_below)
                .await?;
        }
        Ok(())
    }

    /// Removes the records from `end` on.
    async fn truncate(
        &mut self,
        end: Offset,
        server: &mut PartitionServer,
    ) -> Result<Option<MemberEvent<ReplicaRecords>>, ActorProcessingErr> {
        self.end_service(server);
        let (log, generation) = (Arc::clone(&self.arguments.log), self.generation);
        if end < log.end() {
            let (records, began) = (log.end().0 - end.0, tokio::time::Instant::now());
            let truncate = CommitterRequest::Truncate { partition: log.id(), generation, end };
            match self.submit(truncate).await? {
                CommitterResponse::Truncated(_)
                    if end.plus(records) <= self.log_start.replicated.decided() =>
                {
                    tracing::info!(partition = %log.id(), %end, "truncated a copy: its last offsets lie before the log start");
                }
                CommitterResponse::Truncated(_) => tracing::warn!(
                    partition = %log.id(),
                    %end,
                    records,
                    epoch = %self.epoch,
                    ms = began.elapsed().as_millis() as u64,
                    "truncated a copy: the leader does not have its last records"
                ),
                CommitterResponse::Refused(error) => {
                    self.on_append_refused(error.to_string());
                    return Ok(None);
                }
                other => return Err(unexpected(other)),
            }
            self.reset_durable();
        }
        self.position = FollowerPosition::at_end_of(&log, generation);
        Ok(Some(MemberEvent::Truncated(log_end(&log))))
    }

    /// This copy may have the only records of what was acknowledged, so it keeps them and takes part
    /// no further.
    fn fail(&mut self, reason: &'static str, server: &mut PartitionServer) {
        self.end_service(server);
        let ReplicaArguments { log, circles, .. } = &self.arguments;
        let partition = log.id();
        if circles.was_recovered_after(partition, log.last_epoch()) {
            return circles.request_rebuild(partition, RebuildCause::GivenUp);
        }
        tracing::error!(
            %partition,
            reason,
            "another copy lacks records that were acknowledged; was its disk rolled back? This copy \
             keeps its records and takes no part any more. See `pyralog status`"
        );
        self.error = Some(reason);
    }

    async fn submit(
        &self,
        request: CommitterRequest,
    ) -> Result<CommitterResponse, ActorProcessingErr> {
        Ok(self.arguments.store.submit(request).await?)
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        let ReplicaArguments { links, circles, log, actor, .. } = &self.arguments;
        links.leave(log.id(), &self.inbox);
        self.follower.iter().for_each(|follower| circles.registry().remove_follower(follower));
        // The other copies go on without this one.
        circles.report(log.id(), Report::MustSeal(self.epoch));
        circles.leave(log.id(), actor);
        circles.set_obstacle(log.id(), None);
        self.committed.end();
    }
}

fn new_member(arguments: &ReplicaArguments, committed: Offset) -> Member {
    let ReplicaArguments { store_id, log, circles, .. } = arguments;
    let incarnation = circles.new_incarnation();
    Member::new(*store_id, incarnation, log_end(log), committed, WINDOW_BYTES)
}

fn log_end(log: &PartitionLog) -> LogEnd {
    LogEnd { epoch: log.last_epoch(), end: log.end() }
}

fn unexpected(response: CommitterResponse) -> ActorProcessingErr {
    match response {
        CommitterResponse::Refused(error) => error.into(),
        other => format!("a request of a replica was answered by {other:?}").into(),
    }
}
