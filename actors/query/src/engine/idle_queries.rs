//! The queries whose clients read no rows. They lose their memory if another query needs it.

use datafusion::execution::memory_pool::MemoryPool;
use pyralog_model::{ApiError, ErrorCode};
use std::sync::{Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::oneshot;

/// A client that pauses for less than this is only slow.
const PAUSE_MIN: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct IdleQueries(Mutex<Vec<IdleQuery>>);

struct IdleQuery {
    memory: Weak<dyn MemoryPool>,
    /// It closes when the client reads again.
    evict: oneshot::Sender<()>,
}

impl IdleQueries {
    /// A query waits for this beside its client. It must then end with the error.
    pub(super) async fn eviction(&self, memory: Weak<dyn MemoryPool>) -> ApiError {
        tokio::time::sleep(PAUSE_MIN).await;
        let (evict, evicted) = oneshot::channel();
        self.with_queries(|all| all.push(IdleQuery { memory, evict }));
        let _ = evicted.await;
        ApiError::new(
            ErrorCode::QueryOutOfMemory,
            "the query was ended, because its client read no rows while other queries needed its memory; \
             keep fewer cursors open, or raise query_memory",
        )
    }

    /// Ends the largest ones until `pool` holds at most `bytes_max`. Ends none if that cannot suffice.
    pub(super) async fn make_room(&self, pool: &dyn MemoryPool, bytes_max: usize) -> bool {
        let mut has_evicted = false;
        while let excess @ 1.. = pool.reserved().saturating_sub(bytes_max) {
            let largest = self.with_queries(|all| {
                all.sort_by_cached_key(|it| reserved(&it.memory));
                let idle: usize = all.iter().map(|it| reserved(&it.memory)).sum();
                all.pop_if(|_| idle >= excess)
            });
            let Some(IdleQuery { memory, evict }) = largest else { break };
            has_evicted |= evict.send(()).is_ok();
            // Its client may just have returned.
            let _ = tokio::time::timeout(PAUSE_MIN, released(&memory)).await;
        }
        has_evicted
    }

    fn with_queries<T>(&self, change: impl FnOnce(&mut Vec<IdleQuery>) -> T) -> T {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|it| !it.evict.is_closed());
        change(&mut all)
    }
}

/// The tasks of a plan that has ended release their memory when they next yield.
pub(super) async fn released(memory: &Weak<dyn MemoryPool>) {
    while reserved(memory) > 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn reserved(memory: &Weak<dyn MemoryPool>) -> usize {
    memory.upgrade().map_or(0, |memory| memory.reserved())
}
