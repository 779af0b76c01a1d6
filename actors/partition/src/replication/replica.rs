//! One copy of a partition: performs the effects of its [`Member`] with the store and the links.

mod disk_room;
mod log_start;

use super::{ReplicaLinks, ReplicaMessage, ReplicaNotice, ReplicaRecords};
use crate::circles::{CircleMember, Circles, Report};
use crate::partition::{PartitionMessage, PartitionServer};
use crate::served_partition::LeaderState;
use crate::store::{HighWatermark, StartRequest, StoreHandle};
use pyralog_behaviour::Vitals;
use pyralog_log::{
    CommitterRequest, CommitterResponse, FollowerPosition, LogError, PartitionGeneration,
    PartitionLog, ReplicaBatch,
};
use pyralog_model::{Durability, LeaderEpoch, Offset, StoreId};
use pyralog_ouroboros::{
    Assignment, CatchUp, Chunk, LogEnd, Member, MemberEffect, MemberEvent, MemberMessage, Ticket,
};
use ractor::{ActorProcessingErr, ActorRef};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Bytes that are on the way to the next copy of one partition. A single batch may be larger.
const WINDOW_BYTES: u32 = 1 << 20;
/// A learner that lacks no more records than this can join the chain. It gets the rest at once.
const NEAR_RECORDS: u64 = 100;
/// How long the last other copy may make no progress. Without it, a single disk would have the next
/// records.
const LAST_COPY_TIMEOUT: Duration = Duration::from_secs(10);

/// An event for a [`Replica`].
#[derive(Debug)]
pub enum ReplicaEvent {
    /// An event of the protocol.
    Member(MemberEvent<ReplicaRecords>),
    /// Records are durable here up to this offset. `era` counts the truncations.
    Durable { era: u64, end: Offset },
    /// The store has refused an append of this generation.
    AppendRefused { generation: u64, error: String },
    /// A message of another copy that does not concern the protocol.
    Notice { from: StoreId, notice: ReplicaNotice },
    /// Retention or a client wants to remove records.
    MoveStart(StartRequest),
    /// An attempt to store a new log start has ended.
    StartStored(Result<Offset, LogError>),
    /// Records for the next copy cannot be read.
    ReadFailed { ticket: Ticket, error: String },
    /// This node has lost the other nodes with copies, or has found them again.
    Isolated(bool),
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
    member: Member,
    /// Where the next records are appended, if this copy follows another one.
    position: FollowerPosition,
    /// The generation in which this copy appends.
    generation: u64,
    /// The end of the records that are durable here.
    durable: Arc<HighWatermark>,
    durable_task: JoinHandle<()>,
    /// Grows with every truncation. Ends from before it are void.
    era: u64,
    /// The end of the records that all copies have.
    committed: Arc<HighWatermark>,
    /// The last epoch that this copy knows.
    epoch: LeaderEpoch,
    /// The members in this epoch, from the leader to the last one.
    chain: Vec<StoreId>,
    /// The epoch in which this copy takes the writes.
    leads: Option<LeaderEpoch>,
    is_isolated: bool,
    /// An append was refused. The partition is opened again later.
    is_refused: bool,
    disk_room: disk_room::DiskRoom,
    log_start: log_start::LogStart,
    /// Reads to be repeated at the next tick.
    failed_reads: Vec<Ticket>,
    /// The copy for which this one waits, how far it has come, and since when.
    waits_for: Option<((StoreId, Offset), Instant)>,
    /// The end of the log at the last tick.
    last_end: Offset,
    /// An order of the controller. It can arrive before the epoch that it is for.
    order: Option<CatchUp>,
    /// When the next tick is due.
    tick_due: Option<Instant>,
    /// Why this copy does not follow any more.
    error: Option<&'static str>,
}

impl Replica {
    /// Starts the copy. Its role comes from the circle.
    pub(crate) fn start(arguments: ReplicaArguments, opened: PartitionGeneration) -> Replica {
        let ReplicaArguments { log, links, actor, .. } = &arguments;
        links.join(log.id(), actor.clone());
        let durable = Arc::new(HighWatermark::new(opened.end));
        let committed = Arc::new(HighWatermark::new(log.bounds().1));
        let replica = Replica {
            member: new_member(&arguments, committed.get()),
            position: FollowerPosition::at_end_of(log, opened.generation),
            generation: opened.generation,
            durable_task: report_durable(&durable, 0, actor.clone()),
            durable,
            era: 0,
            committed,
            epoch: opened.last_epoch,
            chain: Vec::new(),
            leads: None,
            is_isolated: false,
            is_refused: false,
            disk_room: disk_room::DiskRoom::default(),
            log_start: log_start::LogStart::new(log.bounds().0),
            failed_reads: Vec::new(),
            waits_for: None,
            last_end: opened.end,
            order: None,
            tick_due: None,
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

    /// True if this copy takes the writes and knows which records are committed.
    pub(crate) fn is_serving(&self) -> bool {
        self.member.serves_reads() && !self.is_isolated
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
        match event {
            ReplicaEvent::Member(event) => {
                let mut order = None;
                match &event {
                    MemberEvent::Assigned(Assignment::Active(configuration)) => {
                        self.epoch = configuration.epoch;
                        self.chain.clone_from(&configuration.chain);
                    }
                    MemberEvent::Assigned(Assignment::Sealing { epoch, .. }) => {
                        order = self.order.take().filter(|order| order.epoch == *epoch);
                    }
                    MemberEvent::CatchUp(order) => self.order = Some(*order),
                    MemberEvent::Received {
                        message: MemberMessage::MatchResponse { log_start, .. },
                        ..
                    } => self.log_start.replicated.learn(*log_start),
                    _ => {}
                }
                self.step(event, server).await?;
                if let Some(order) = order {
                    self.step(MemberEvent::CatchUp(order), server).await?;
                }
            }
            ReplicaEvent::Durable { era, end } => {
                if era == self.era {
                    self.step(MemberEvent::Durable(end), server).await?;
                }
                self.look_for_room();
            }
            ReplicaEvent::AppendRefused { generation, error } => {
                if generation == self.generation && !self.is_refused {
                    self.is_refused = true;
                    self.on_append_refused(&error);
                }
            }
            ReplicaEvent::Notice { from, notice } => self.on_notice(from, notice),
            ReplicaEvent::MoveStart(request) => self.on_start_request(request),
            ReplicaEvent::StartStored(stored) => self.on_start_stored(stored),
            ReplicaEvent::ReadFailed { ticket, error } => {
                tracing::error!(partition = %self.arguments.log.id(), error, "records for the next copy cannot be read");
                self.failed_reads.push(ticket);
            }
            ReplicaEvent::Isolated(is_isolated) => self.isolate(is_isolated, server).await?,
            ReplicaEvent::LeftOut => self.end_service(server),
            ReplicaEvent::Tick => self.tick(server).await?,
        }
        self.advance_start();
        if self.is_serving() && self.can_show_start() {
            server.register();
        }
        self.schedule_tick();
        Ok(())
    }

    async fn tick(&mut self, server: &mut PartitionServer) -> Result<(), ActorProcessingErr> {
        let interval = self.tick_interval();
        if self.tick_due.take().is_some_and(|due| due.elapsed() >= interval / 2) {
            // This process was paused, not the other copies.
            self.waits_for = None;
        }
        for ticket in std::mem::take(&mut self.failed_reads) {
            // The next copy begins a new session, and the read is repeated.
            self.step(MemberEvent::Read { ticket, chunk: None }, server).await?;
        }
        match self.is_refused {
            true if self.can_reopen() => self.reopen(server).await?,
            true => {}
            false => self.step(MemberEvent::Retry, server).await?,
        }
        self.retry_start();
        self.report_progress();
        Ok(())
    }

    /// Ticks are needed only while this copy waits for another one.
    fn schedule_tick(&mut self) {
        let is_idle = self.member.is_settled()
            && self.failed_reads.is_empty()
            && !self.is_refused
            && self.is_start_settled();
        if !is_idle && self.tick_due.is_none() {
            let interval = self.tick_interval();
            self.tick_due = Some(Instant::now() + interval);
            let tick = || PartitionMessage::Replicate(ReplicaEvent::Tick);
            self.arguments.actor.send_after(interval, tick);
        }
    }

    fn tick_interval(&self) -> Duration {
        self.arguments.circles.timing().election_timeout / 2
    }

    /// Tells the controller that this learner is near, or that another copy makes no progress.
    fn report_progress(&mut self) {
        // Writes wait until it has the rest. That takes less than a quarter of the time between ticks.
        let end = self.arguments.log.end();
        let received = end.0.saturating_sub(std::mem::replace(&mut self.last_end, end).0);
        let near = NEAR_RECORDS.max(received / 4);
        if self.member.learner_lag().is_some_and(|lag| lag <= near) {
            self.offer_to_join();
        }
        let ReplicaArguments { log, circles, .. } = &self.arguments;
        let lagging = self.member.lagging_member();
        match (&self.waits_for, lagging) {
            (Some((known, since)), Some(lagging)) if *known == lagging => {
                let limit = match self.chain.len() {
                    0..=2 => LAST_COPY_TIMEOUT,
                    _ => circles.timing().election_timeout,
                };
                if since.elapsed() >= limit {
                    circles.report(log.id(), Report::NeighbourStuck(lagging.0, self.epoch));
                }
            }
            (_, lagging) => self.waits_for = lagging.map(|lagging| (lagging, Instant::now())),
        }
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
        self.is_refused = false;
        self.leads = None;
        self.member = new_member(&self.arguments, self.committed.get());
        self.reset_durable();
        self.join_circle();
        Ok(())
    }

    /// Begins a new generation of the log. All earlier requests are decided then.
    async fn open(&mut self) -> Result<PartitionGeneration, ActorProcessingErr> {
        let log = &self.arguments.log;
        match self.submit(CommitterRequest::Open(Arc::clone(log))).await? {
            CommitterResponse::Opened(opened) => {
                self.generation = opened.generation;
                self.position = FollowerPosition::at_end_of(log, opened.generation);
                Ok(opened)
            }
            other => Err(unexpected(other)),
        }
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
        self.durable_task.abort();
        self.era += 1;
        self.durable = Arc::new(HighWatermark::new(self.arguments.log.end()));
        self.durable_task = report_durable(&self.durable, self.era, self.arguments.actor.clone());
    }

    async fn step(
        &mut self,
        event: MemberEvent<ReplicaRecords>,
        server: &mut PartitionServer,
    ) -> Result<(), ActorProcessingErr> {
        let mut events = VecDeque::from([event]);
        let mut effects = Vec::new();
        while let Some(event) = events.pop_front() {
            self.member.step(event, &mut effects);
            for effect in effects.drain(..) {
                events.extend(self.perform(effect, server).await?);
            }
        }
        Ok(())
    }

    /// Performs an effect. Returns the event that answers it, if it is known already.
    async fn perform(
        &mut self,
        effect: MemberEffect<ReplicaRecords>,
        server: &mut PartitionServer,
    ) -> Result<Option<MemberEvent<ReplicaRecords>>, ActorProcessingErr> {
        let ReplicaArguments { log, links, circles, .. } = &self.arguments;
        match effect {
            MemberEffect::Send { to, message } => {
                links.send(to, log.id(), ReplicaMessage::Member(message));
            }
            MemberEffect::Append(chunk) => self.append(chunk).await?,
            MemberEffect::Committed(end) => self.committed.advance(log.advance_committed(end)),
            MemberEffect::Read { ticket, from, below, bytes_max } => {
                return Ok(self.read(ticket, from..below, bytes_max));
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
                self.open().await?;
                return Ok(Some(MemberEvent::Stopped(log_end(&self.arguments.log))));
            }
            MemberEffect::Lead { epoch } => {
                self.leads = Some(epoch);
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

    /// Queues the records. Their durable end is reported through `durable`.
    async fn append(&mut self, chunk: Chunk<ReplicaRecords>) -> Result<(), ActorProcessingErr> {
        let ReplicaRecords { batches, log_start, memory } = chunk.payload;
        self.log_start.replicated.learn(log_start);
        let mut responses = Vec::new();
        for append in self.position.appends(batches)? {
            let slot = self.arguments.store.reserve(Durability::Fsync).await?;
            let durable = Some(Arc::clone(&self.durable));
            responses.push(slot.submit(CommitterRequest::Append(append), durable));
        }
        let (actor, generation) = (self.arguments.actor.clone(), self.generation);
        tokio::spawn(async move {
            let refused = first_refusal(responses).await;
            drop(memory);
            if let Some(error) = refused {
                let event = ReplicaEvent::AppendRefused { generation, error };
                let _ = actor.cast(PartitionMessage::Replicate(event));
            }
        });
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
            let truncate = CommitterRequest::Truncate { partition: log.id(), generation, end };
            match self.submit(truncate).await? {
                CommitterResponse::Truncated(_) => {}
                CommitterResponse::Refused(error) => {
                    let error = error.to_string();
                    self.is_refused = true;
                    self.on_append_refused(&error);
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
        let partition = self.arguments.log.id();
        tracing::error!(
            %partition,
            reason,
            "another copy lacks records that were acknowledged; was its data directory restored from a \
             backup? This copy keeps its records and takes no part any more"
        );
        self.error = Some(reason);
        self.end_service(server);
    }

    /// Reads records for the next copy: at once if they are in memory and the next copy is not too
    /// far behind.
    fn read(
        &self,
        ticket: Ticket,
        offsets: std::ops::Range<Offset>,
        bytes_max: u32,
    ) -> Option<MemberEvent<ReplicaRecords>> {
        let ReplicaArguments { log, store, links, actor, .. } = &self.arguments;
        let memory = links.try_reserve(ticket.follower(), bytes_max);
        if memory.is_some() && log.is_in_memory_for_replica(offsets.start) {
            match read_chunk(log, offsets.clone(), bytes_max) {
                Ok(mut chunk) => {
                    chunk.payload.memory = memory.map(|memory| shrink(memory, chunk.bytes));
                    return Some(MemberEvent::Read { ticket, chunk: Some(chunk) });
                }
                Err(error) => {
                    read_failed(actor, ticket, &error);
                    return None;
                }
            }
        }
        let (log, store, links, actor) =
            (Arc::clone(log), store.clone(), links.clone(), actor.clone());
        tokio::spawn(async move {
            let memory = match memory {
                Some(memory) => memory,
                None => links.reserve(ticket.follower(), bytes_max).await,
            };
            let read = store.run_read(move || read_chunk(&log, offsets, bytes_max)).await;
            match read {
                Ok(mut chunk) => {
                    chunk.payload.memory = Some(shrink(memory, chunk.bytes));
                    send(&actor, MemberEvent::Read { ticket, chunk: Some(chunk) });
                }
                Err(error) => read_failed(&actor, ticket, &error),
            }
        });
        None
    }

    fn find_epoch_end(&self, ticket: Ticket, epoch: LeaderEpoch) {
        let ReplicaArguments { log, store, actor, .. } = &self.arguments;
        let (log, store, actor) = (Arc::clone(log), store.clone(), actor.clone());
        let decided = self.log_start.replicated.decided();
        tokio::spawn(async move {
            let find = move || {
                let found = log.epoch_end_for_replica(epoch)?;
                // Afterwards, because the start may move meanwhile.
                Ok((found, log.bounds().0.max(decided)))
            };
            match store.run_read(find).await {
                Ok((found, log_start)) => {
                    let found = found.map(|(epoch, end)| LogEnd { epoch, end });
                    send(&actor, MemberEvent::EpochEnd { ticket, found, log_start });
                }
                Err(error) => fail(&actor, error),
            }
        });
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
        self.durable_task.abort();
        let ReplicaArguments { links, circles, log, actor, .. } = &self.arguments;
        links.leave(log.id(), actor);
        // The other copies go on without this one.
        circles.report(log.id(), Report::MustSeal(self.epoch));
        circles.leave(log.id(), actor);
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

/// Reads batches of one epoch for the next copy.
fn read_chunk(
    log: &PartitionLog,
    offsets: std::ops::Range<Offset>,
    bytes_max: u32,
) -> Result<Chunk<ReplicaRecords>, LogError> {
    let read = log.read_for_replica(offsets.start, bytes_max as usize)?;
    let (mut epoch, mut next, mut bytes) = (None, offsets.start, 0);
    let mut batches: Vec<ReplicaBatch> = Vec::with_capacity(read.batches.len());
    let log_start = read.log_start;
    for batch in read.batches {
        let is_later_epoch = epoch.is_some() && batch.epoch().is_some() && batch.epoch() != epoch;
        if batch.end() > offsets.end || is_later_epoch {
            break;
        }
        epoch = epoch.or(batch.epoch());
        next = batch.end();
        bytes += batch.bytes().len();
        batches.push(batch);
    }
    // Removed records have the epoch of the record after them.
    let epoch = match epoch {
        Some(epoch) => epoch,
        None => {
            let after = log.read_for_replica(next, 1)?;
            let known = after.batches.first().and_then(ReplicaBatch::epoch);
            known.unwrap_or_else(|| log.last_epoch())
        }
    };
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    let payload = ReplicaRecords { batches, log_start, memory: None };
    Ok(Chunk { epoch, first: offsets.start, next, bytes, payload })
}

/// Waits for all responses. Returns the first error.
async fn first_refusal(responses: Vec<oneshot::Receiver<CommitterResponse>>) -> Option<String> {
    let mut refusal = None;
    for response in responses {
        match response.await {
            Ok(CommitterResponse::Refused(error)) => {
                refusal.get_or_insert(error.to_string());
            }
            Ok(_) => {}
            Err(_) => {
                refusal.get_or_insert("the store has stopped".to_owned());
            }
        }
    }
    refusal
}

/// Tells the actor when more records are durable.
fn report_durable(
    durable: &HighWatermark,
    era: u64,
    actor: ActorRef<PartitionMessage>,
) -> JoinHandle<()> {
    let mut durable = durable.watch();
    tokio::spawn(async move {
        while durable.changed().await.is_ok() {
            let end = *durable.borrow_and_update();
            let event = ReplicaEvent::Durable { era, end };
            let _ = actor.cast(PartitionMessage::Replicate(event));
        }
    })
}

/// The actor may have ended.
fn send(actor: &ActorRef<PartitionMessage>, event: MemberEvent<ReplicaRecords>) {
    let _ = actor.cast(PartitionMessage::Replicate(ReplicaEvent::Member(event)));
}

fn read_failed(actor: &ActorRef<PartitionMessage>, ticket: Ticket, error: &LogError) {
    let event = ReplicaEvent::ReadFailed { ticket, error: error.to_string() };
    let _ = actor.cast(PartitionMessage::Replicate(event));
}

/// Returns the part of the reserved memory that is not needed.
fn shrink(mut memory: OwnedSemaphorePermit, bytes: u32) -> OwnedSemaphorePermit {
    drop(memory.split(memory.num_permits().saturating_sub(bytes as usize)));
    memory
}

/// Makes the actor fail, so that its supervisor starts it again.
fn fail(actor: &ActorRef<PartitionMessage>, error: LogError) {
    let _ = actor.cast(PartitionMessage::Fail(error.to_string()));
}

fn unexpected(response: CommitterResponse) -> ActorProcessingErr {
    match response {
        CommitterResponse::Refused(error) => error.into(),
        other => format!("a request of a replica was answered by {other:?}").into(),
    }
}
