//! Takes a change to the writer on the leader of `_schemas`. The first change creates that log.

use crate::registry::Registry;
use pyralog_cluster::{CallServiceId, NodeRequest};
use pyralog_directory::FeatureLevel;
use pyralog_model::{LOG_BATCH_BYTES_MAX, LogName, LogSettings, RegistryOwner, SCHEMAS_LOG};
use pyralog_schemas::{ChangeOutcome, RegistryChange, RegistryCode, RegistryError};
use pyralog_shen::InternalLog;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// A failover of the leader fits into this time.
const ORDER_TIMEOUT: Duration = Duration::from_secs(15);
/// No attempt begins this shortly before the deadline. It would go on after the response, and an adoption closes the log.
const LAST_ATTEMPT_TIME: Duration = Duration::from_secs(2);
const LEVEL_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
pub(crate) const INTERRUPTED: &str =
    "an adoption has not ended; run `pyralog schema adopt` or `pyralog schema release`";

/// Each can be repeated. A repeated deletion is told that its target is deleted already.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum WriterOrder {
    Change(RegistryChange),
    Adopt,
    Release,
}

pub(crate) type OrderResult = Result<ChangeOutcome, RegistryError>;
pub(crate) type QueuedOrder = (WriterOrder, oneshot::Sender<OrderResult>);

impl NodeRequest for WriterOrder {
    const SERVICE: CallServiceId = CallServiceId::RegistryWriter;
    type Response = OrderResult;
}

impl Registry {
    pub(crate) fn offer_orders(self: &Arc<Self>) {
        let registry = Arc::downgrade(self);
        self.shen.answer(move |order: WriterOrder| {
            let registry = registry.upgrade();
            async move { registry.ok_or_else(stopped)?.enqueue(order).await }
        });
    }

    pub(crate) fn log(&self) -> InternalLog {
        InternalLog::new(&self.shen, SCHEMAS_LOG, |_| Ok(()))
    }

    /// Returns when the change is committed, and this node knows it unless the log has failed since.
    pub(crate) async fn submit(&self, order: WriterOrder) -> OrderResult {
        let (deadline, mut cause) =
            (Instant::now() + ORDER_TIMEOUT, "the writer is busy".to_owned());
        while let Ok(result) = timeout_at(deadline, self.attempt(&order)).await {
            match result {
                Err(error) if error.code == RegistryCode::Unavailable => cause = error.message,
                result => {
                    // Its error belongs to the next read.
                    let _ = self.shen.schemas().catch_up().await;
                    return result;
                }
            }
            sleep(RETRY_PAUSE).await;
            if Instant::now() + LAST_ATTEMPT_TIME >= deadline {
                break;
            }
        }
        Err(RegistryCode::Unavailable.error(format!(
            "the change may or may not be stored; send it again. The cause: {cause}"
        )))
    }

    async fn attempt(&self, order: &WriterOrder) -> OrderResult {
        if self.owner().is_none() && !self.create_log(order).await? {
            return Ok(ChangeOutcome::default());
        }
        if let WriterOrder::Change(_) = order {
            self.check_is_owned()?;
        }
        let partition = self.log().partition(0).ok_or_else(stopped)?;
        match partition.leader() {
            Some(node) if node == self.shen.view().node() => self.enqueue(order.clone()).await,
            Some(node) => self.shen.ask_leader(partition.id(), node, order.clone()).await?,
            None => Err(RegistryCode::Unavailable.error("the log _schemas has no leader")),
        }
    }

    async fn enqueue(&self, order: WriterOrder) -> OrderResult {
        let (reply, result) = oneshot::channel();
        self.orders.send((order, reply)).await.map_err(|_| stopped())?;
        result.await.map_err(|_| stopped())?
    }

    /// A mistaken request must not take the log from a registry that is about to start. Returns false if the order changes nothing.
    async fn create_log(&self, order: &WriterOrder) -> Result<bool, RegistryError> {
        let (state, name) = (self.current().await?, schemas_log());
        if self.owner().is_some() {
            return Ok(true);
        }
        match order.clone() {
            WriterOrder::Change(change) => {
                if self.parse(move || state.plan(&change)).await?.records.is_empty() {
                    return Ok(false);
                }
            }
            WriterOrder::Adopt if self.awaits_confirmation(&state) => {}
            WriterOrder::Adopt | WriterOrder::Release => {
                return Err(RegistryCode::NotFound
                    .error("there is no log _schemas; the first schema creates it"));
            }
        }
        self.shen.view().directory().check_not_mirrored(&name)?;
        // A node that has just started may not have announced its level yet.
        let mut directories = self.shen.view().watch_directory();
        let _ = timeout(
            LEVEL_TIMEOUT,
            directories.wait_for(|it| it.supported_level() >= FeatureLevel::SCHEMAS),
        )
        .await;
        let mut settings =
            LogSettings { max_message_bytes: LOG_BATCH_BYTES_MAX, ..LogSettings::default() };
        settings.set_registry_owner(RegistryOwner::Pyralog);
        Ok(self.shen.admin().create_internal_log(name, 1, settings).await.map(|_| true)?)
    }

    pub(crate) fn check_is_owned(&self) -> Result<(), RegistryError> {
        self.shen.view().directory().check_not_mirrored(&schemas_log())?;
        let cause = match self.owner() {
            Some(RegistryOwner::Pyralog) => return Ok(()),
            Some(RegistryOwner::Nobody) => INTERRUPTED,
            Some(RegistryOwner::Clients) | None => {
                "another registry owns the log _schemas; send the change there, or stop it and run `pyralog schema adopt`"
            }
        };
        Err(RegistryCode::NotPermitted.error(format!("this registry is read-only: {cause}")))
    }
}

pub(crate) fn schemas_log() -> LogName {
    SCHEMAS_LOG.parse().expect("it is a valid name")
}

fn stopped() -> RegistryError {
    RegistryCode::Unavailable.error("the writer of the registry is restarting")
}
