//! What a child is given when it starts.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ractor::{ActorCell, ActorRef, Message, call_t};
use tokio::time::sleep;

use crate::registry::ChildRegistry;
use crate::{ChildSpec, SupervisorMessage, Vitals};

const START_TIMEOUT_MS: u64 = 5_000;
/// How often, and at which interval, a child looks for a supervisor that restarts.
const LOOKUPS_MAX: u32 = 40;
const LOOKUP_INTERVAL: Duration = Duration::from_millis(50);

/// The argument of a child's start function. The actor may keep it, to look up its siblings
/// again: under `one_for_one` they restart without it.
#[derive(Clone)]
pub struct ChildContext {
    pub(crate) supervisor: ActorCell,
    pub(crate) generation: u64,
    pub(crate) path: Arc<str>,
    pub(crate) vitals: Vitals,
    /// The supervisor's registry, and the child's position in it.
    pub(crate) registry: Arc<ChildRegistry>,
    pub(crate) position: u64,
}

impl ChildContext {
    /// The supervisor, to which the child must be linked.
    pub fn supervisor(&self) -> ActorCell {
        self.supervisor.clone()
    }

    /// The number of this run. Every start in the tree gets a higher number than the one
    /// before it.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The child's path in the tree, such as `pyralog/store`.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The counters that the actor updates and its supervisor reads.
    pub fn vitals(&self) -> Vitals {
        self.vitals.clone()
    }

    /// Finds a running actor that started before this child: an earlier sibling, else an
    /// earlier sibling of the supervisor, and so on up the tree.
    ///
    /// `id` may lead through supervisors, as in `store/committer`. Returns None when there
    /// is no such child, when it does not run, or when its messages are not of type `M`.
    pub fn sibling<M: Message>(&self, id: &str) -> Option<ActorRef<M>> {
        let cell = self.registry.find_before(self.position, id)?;
        (cell.is_message_type_of::<M>() == Some(true)).then(|| cell.into())
    }

    /// Starts a child of the dynamic supervisor `id`, which [`sibling`](ChildContext::sibling) finds.
    pub async fn start_under(&self, id: &str, child: ChildSpec) -> Result<(), String> {
        for _ in 0..LOOKUPS_MAX {
            if let Some(supervisor) = self.sibling::<SupervisorMessage>(id) {
                let started =
                    call_t!(supervisor, SupervisorMessage::StartChild, START_TIMEOUT_MS, child);
                let started = started.map_err(|error| error.to_string())?;
                return started.map(drop).map_err(|error| error.to_string());
            }
            sleep(LOOKUP_INTERVAL).await;
        }
        Err(format!("the supervisor {id} is not running"))
    }
}

impl fmt::Debug for ChildContext {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ChildContext")
            .field("path", &self.path)
            .field("generation", &self.generation)
            .finish_non_exhaustive()
    }
}
