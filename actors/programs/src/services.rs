//! The parts of the node that programs use.

use crate::ProgramQueries;
use pyralog_access::Access;
use pyralog_durable::DurableActors;
use pyralog_env::{Clock, Entropy};
use pyralog_messaging::Messaging;
use pyralog_model::{ApiError, ErrorCode, Remedy};
use pyralog_pharaoh::Pharaoh;
use pyralog_shen::Shen;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

pub struct NodeServices {
    /// Reads and appends to the logs of users, whichever node leads them.
    pub shen: Shen,
    pub access: Access,
    pub pharaoh: Pharaoh,
    pub messaging: Messaging,
    pub durable: DurableActors,
    pub queries: Arc<dyn ProgramQueries>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// The node's main runtime. Reads and appends run there: a thread of low priority must not
    /// hold a lock that producers wait for.
    pub main: Handle,
    /// Identifies this run of the node, so that its addresses differ from those of earlier runs.
    pub run: u32,
    pub last_number: AtomicU64,
}

impl NodeServices {
    /// A number that this process has not used before.
    pub fn next_number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed) + 1
    }
}

/// Ends a task when it is dropped.
#[derive(Debug)]
pub struct TaskGuard(pub AbortHandle);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs `work` on another runtime. Dropping the future cancels it.
pub async fn run_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
) -> Result<T, ApiError> {
    let task = runtime.spawn(work);
    let _guard = TaskGuard(task.abort_handle());
    task.await.unwrap_or_else(|error| match error.is_panic() {
        true => Err(ApiError::new(ErrorCode::Internal, format!("{error}; please report it"))),
        false => Err(ApiError::unavailable("the program")),
    })
}

/// True if the same request may succeed later without any change by the user.
pub fn is_transient(error: &ApiError) -> bool {
    matches!(error.code.remedy(), Remedy::Retry | Remedy::GoElsewhere)
        || error.code == ErrorCode::Fenced
}
