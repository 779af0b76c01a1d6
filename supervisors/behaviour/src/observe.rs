//! How an actor describes itself: on request, and by counters that can always be read.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ractor::RpcReplyPort;
use serde::Serialize;

/// Asks an actor to describe itself. The message type of every child is `From<Observe>`.
#[derive(Debug)]
pub struct Observe(
    /// Where the answer goes.
    pub RpcReplyPort<ActorSnapshot>,
);

/// What an actor says about itself at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ActorSnapshot {
    /// One word, such as `running`, `recovering` or `failstop`.
    pub state: String,
    /// Messages handled since this run started.
    pub handled: u64,
    /// The last error, if there was one.
    pub last_error: Option<String>,
    /// Further details by name.
    pub details: BTreeMap<String, String>,
}

/// An actor's state, last error and counters, shared with its supervisor.
///
/// A busy actor cannot answer [`Observe`]; its vitals can still be read. Clones share the
/// values. Each run of an actor has new vitals.
#[derive(Clone, Default)]
pub struct Vitals(Arc<SharedVitals>);

#[derive(Default)]
struct SharedVitals {
    handled: AtomicU64,
    texts: Mutex<Texts>,
    refresh: Mutex<Option<RefreshFn>>,
}

type RefreshFn = Arc<dyn Fn(&Vitals) + Send + Sync>;

#[derive(Debug, Default)]
struct Texts {
    state: Option<String>,
    last_error: Option<String>,
    details: BTreeMap<String, String>,
}

impl Vitals {
    /// Counts one handled message.
    pub fn handled(&self) {
        self.0.handled.fetch_add(1, Ordering::Relaxed);
    }

    /// Sets the number of handled messages, if something else counts them.
    pub fn set_handled(&self, handled: u64) {
        self.0.handled.store(handled, Ordering::Relaxed);
    }

    /// Sets the state, in one word. It is `running` until this is called.
    pub fn set_state(&self, state: &str) {
        self.texts().state = Some(state.to_owned());
    }

    /// Sets the last error. It is only shown: the supervisor does not react to it.
    pub fn set_last_error(&self, reason: &str) {
        self.texts().last_error = Some(reason.to_owned());
    }

    /// Sets one named detail.
    pub fn set_detail(&self, name: &str, value: impl Into<String>) {
        self.texts().details.insert(name.to_owned(), value.into());
    }

    /// Calls `refresh` before every snapshot. It sets values that change too often to be set
    /// at every change.
    pub fn refresh_with(&self, refresh: impl Fn(&Vitals) + Send + Sync + 'static) {
        let refresh: RefreshFn = Arc::new(refresh);
        *self.0.refresh.lock().unwrap_or_else(PoisonError::into_inner) = Some(refresh);
    }

    /// All values: also the simplest answer to [`Observe`].
    pub fn snapshot(&self) -> ActorSnapshot {
        let refresh = self.0.refresh.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(refresh) = refresh {
            refresh(self);
        }
        let texts = self.texts();
        ActorSnapshot {
            state: texts.state.clone().unwrap_or_else(|| "running".to_owned()),
            handled: self.0.handled.load(Ordering::Relaxed),
            last_error: texts.last_error.clone(),
            details: texts.details.clone(),
        }
    }

    fn texts(&self) -> MutexGuard<'_, Texts> {
        self.0.texts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Vitals {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Vitals").field("texts", &self.0.texts).finish_non_exhaustive()
    }
}
