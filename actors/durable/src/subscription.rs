//! A subscription is a feed that turns each record of a log into a message for a durable actor.

use crate::actors::DurableNode;
use crate::effects::message_to;
use crate::kind::guarded;
use crate::{
    ActorEffect, DurableActor, DurableActors, DurableDecision, DurableKind, DurableTurn,
    EFFECTS_BYTES_MAX, FeedFault, FeedOutcome, FeedReader, FeedRecord, FeedSettings, FeedSpec,
    FeedStep, FeedTurn, StartPosition, TimedOutput, feeds_child,
};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use pyralog_behaviour::ChildSpec;
use pyralog_model::{ApiError, ErrorCode, LogName, Record};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::{Semaphore, watch};

pub(crate) const KIND: &str = "$subscription";
const NAME_BYTES_MAX: usize = 128;
/// The partitions of a subscription that a node reads at the same time.
const CONCURRENT_PARTITIONS: usize = 4;
/// Other tasks of the node run after this many records.
const RECORDS_PER_YIELD: u64 = 256;

/// Gets the partition, the offset and the record.
type Route = dyn Fn(u32, u64, Record) -> Result<Option<ActorEffect>, ApiError> + Send + Sync;

#[derive(Clone)]
struct Subscription {
    spec: FeedSpec,
    start: StartPosition,
    route: Arc<Route>,
}

/// The subscriptions of a node, by name.
#[derive(Default)]
pub(crate) struct Subscriptions(watch::Sender<BTreeMap<String, Subscription>>);

/// The supervisor `subscriptions`.
pub(crate) fn child(actors: &DurableActors) -> ChildSpec {
    let all = actors.0.subscriptions.0.clone();
    feeds_child("subscriptions", actors, move || {
        let mut changes = all.subscribe();
        changes.mark_changed();
        let next = |mut changes: watch::Receiver<BTreeMap<String, Subscription>>| async move {
            changes.changed().await.ok()?;
            let specs = changes.borrow_and_update().values().map(|it| it.spec.clone()).collect();
            Some((specs, changes))
        };
        stream::unfold(changes, next).boxed()
    })
}

impl DurableActors {
    /// Sends a command to a durable actor for each record of a log, exactly once. Every Pyramid must call this.
    /// A later call with the same name replaces the function.
    ///
    /// # Errors
    /// `request-invalid` for the name; `log-name-invalid`; as [`host_kind`](DurableActors::host_kind).
    pub async fn subscribe<K: DurableActor>(
        &self,
        name: &str,
        log: &str,
        start: StartPosition,
        route: impl Fn(u32, u64, Record) -> Option<(String, K::Command)> + Send + Sync + 'static,
    ) -> Result<(), ApiError> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_allowed) {
            let message = format!(
                "the name of a subscription has 1 to {NAME_BYTES_MAX} letters, digits, '-', '_' or '.'"
            );
            return Err(ApiError::new(ErrorCode::RequestInvalid, message));
        }
        LogName::for_user(log)
            .map_err(|error| ApiError::new(ErrorCode::LogNameInvalid, error.to_string()))?;
        self.host_kind(KIND, Arc::new(SubscriptionKind(Arc::downgrade(&self.0)))).await?;
        self.require_messages().await?;
        let subscription = name.to_owned();
        let spec = FeedSpec {
            kind: KIND,
            program: String::new(),
            name: name.to_owned(),
            log: log.to_owned(),
            version: self.0.entropy.next_u64(),
            permits: Arc::new(Semaphore::new(CONCURRENT_PARTITIONS)),
            report: Arc::new(move |text| {
                tracing::warn!(subscription, "{}", text.replace(char::is_control, " "))
            }),
        };
        let route = move |partition, offset, record| {
            route(partition, offset, record)
                .map(|(key, command)| message_to::<K>(&key, &command))
                .transpose()
        };
        let subscription = Subscription { spec: spec.clone(), start, route: Arc::new(route) };
        self.0.subscriptions.0.send_modify(|all| drop(all.insert(name.to_owned(), subscription)));
        match start {
            StartPosition::End => self.begin_feed(&spec).await,
            _ => Ok(()),
        }
    }
}

struct SubscriptionKind(Weak<DurableNode>);

impl DurableKind for SubscriptionKind {
    fn decide(&self, turn: DurableTurn) -> BoxFuture<'static, Result<DurableDecision, ApiError>> {
        let node = self.0.upgrade();
        async move {
            advance(DurableActors(node.ok_or_else(|| ApiError::unavailable("the node"))?), turn)
                .await
        }
        .boxed()
    }
}

async fn advance(actors: DurableActors, turn: DurableTurn) -> Result<DurableDecision, ApiError> {
    let (name, log, partition) = FeedTurn::parse_key(&turn.actor).unwrap_or_default();
    let subscription =
        actors.0.subscriptions.0.borrow().get(name).filter(|it| it.spec.log == log).cloned();
    let subscription = subscription.ok_or_else(|| {
        let node = actors.0.shen.view().node_name();
        ApiError::new(
            ErrorCode::Unavailable,
            format!(
                "node '{node}' does not run the subscription '{name}'; subscribe on every Pyramid"
            ),
        )
    })?;
    let (actor, settings) =
        (turn.actor.clone(), FeedSettings { start: subscription.start, ..FeedSettings::default() });
    let (turn, reader) = match actors.begin_feed_turn(turn, settings).await? {
        FeedStep::Decided(decision) => return Ok(decision),
        FeedStep::Read(read) => *read,
    };
    if let Some(gap) = turn.gap() {
        (subscription.spec.report)(&gap.describe(partition));
    }
    let route = |offset, record| {
        let message = guarded(&actor, || (subscription.route)(partition, offset, record))?;
        message.iter().try_for_each(|message| actors.check_effect(message)).map(|()| message)
    };
    let mut run =
        SubscriptionRun { next: turn.position(), messages: Vec::new(), dead_letter: None };
    let fault = run.process(&actors, &turn, reader, route).await.err();
    let fault = fault.map(|error| FeedFault { text: error.message, may_pass: true });
    let SubscriptionRun { next, messages, dead_letter } = run;
    let skipped = dead_letter.is_some().into();
    let decision =
        turn.finish(FeedOutcome { next, state: None, has_begun: true, skipped, fault })?;
    Ok(DurableDecision {
        effects: messages,
        outputs: dead_letter.into_iter().collect(),
        ..decision
    })
}

struct SubscriptionRun {
    next: u64,
    messages: Vec<ActorEffect>,
    dead_letter: Option<TimedOutput>,
}

impl SubscriptionRun {
    /// A record for which the function fails becomes a dead letter, and ends the run.
    async fn process(
        &mut self,
        actors: &DurableActors,
        turn: &FeedTurn,
        mut reader: FeedReader,
        route: impl Fn(u64, Record) -> Result<Option<ActorEffect>, ApiError>,
    ) -> Result<(), ApiError> {
        let mut bytes = 0;
        while let Some(FeedRecord { position, offset, record }) = reader.next_record()? {
            self.next = position;
            if bytes > EFFECTS_BYTES_MAX / 4 {
                return Ok(());
            }
            match route(offset, record.clone()) {
                Ok(message) => {
                    bytes += message.as_ref().map_or(0, ActorEffect::bytes);
                    self.messages.extend(message);
                }
                Err(fault) => {
                    let letter = actors
                        .dead_record(
                            turn.log.name.as_str(),
                            record,
                            &turn.source_of(offset),
                            &fault.message,
                        )
                        .await?;
                    crate::kind::check_size(
                        "its dead letter",
                        letter.output.bytes(),
                        crate::OUTPUTS_BYTES_MAX,
                    )?;
                    (self.next, self.dead_letter) = (position + 1, Some(letter));
                    return Ok(());
                }
            }
            self.next = position + 1;
            if position % RECORDS_PER_YIELD == 0 {
                tokio::task::yield_now().await;
            }
        }
        self.next = reader.position();
        Ok(())
    }
}
