//! The high watermark of a partition. The committer updates it even if the client that
//! sent an append no longer waits for the response.

use pyralog_log::LogError;
use pyralog_model::Offset;
use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tokio::sync::{oneshot, watch};

/// Follows the appends to one partition, on the thread that commits them. It must not block.
pub(crate) trait AppendObserver: Debug + Send + Sync {
    /// Appends were staged, synced or refused.
    fn changed(&self);
    /// All observers of the commit group were told of the change. Only one of them gets this call.
    fn flush(&self);
}

/// The end of the acknowledged records. A partition shares it with the committer.
#[derive(Debug)]
pub struct HighWatermark {
    offset: watch::Sender<Offset>,
    /// The greatest generation in which an append was refused.
    refused_generation: AtomicU64,
    /// The first error in that generation.
    refusal: Mutex<Option<LogError>>,
    has_new_refusal: AtomicBool,
    /// The watermark moves no further.
    is_ended: AtomicBool,
    /// Each sender is dropped when the watermark reaches its offset.
    alarms: Mutex<Vec<(Offset, oneshot::Sender<()>)>>,
    observer: Option<Weak<dyn AppendObserver>>,
}

impl HighWatermark {
    /// The watermark of a partition whose records end at `end`.
    pub fn new(end: Offset) -> HighWatermark {
        HighWatermark {
            offset: watch::Sender::new(end),
            refused_generation: AtomicU64::new(0),
            refusal: Mutex::default(),
            has_new_refusal: AtomicBool::new(false),
            is_ended: AtomicBool::new(false),
            alarms: Mutex::default(),
            observer: None,
        }
    }

    pub(crate) fn with_observer(self, observer: Weak<dyn AppendObserver>) -> HighWatermark {
        HighWatermark { observer: Some(observer), ..self }
    }

    pub(crate) fn observer(&self) -> Option<Arc<dyn AppendObserver>> {
        self.observer.as_ref()?.upgrade()
    }

    /// The present high watermark.
    pub fn get(&self) -> Offset {
        *self.offset.borrow()
    }

    /// A receiver that is notified when the watermark moves.
    pub fn watch(&self) -> watch::Receiver<Offset> {
        self.offset.subscribe()
    }

    /// True if an append of this generation was refused. The offsets that were allocated after
    /// that append are void.
    pub fn is_refused(&self, generation: u64) -> bool {
        self.refused_generation.load(Ordering::Acquire) >= generation
    }

    /// True if an append was refused since the last call.
    pub(crate) fn take_new_refusal(&self) -> bool {
        self.has_new_refusal.swap(false, Ordering::AcqRel)
    }

    /// Why an append of this generation was refused, if one was.
    pub(crate) fn refusal(&self, generation: u64) -> Option<LogError> {
        self.is_refused(generation).then(|| lock(&self.refusal).clone())?
    }

    /// Another copy of the partition takes the writes from now on. Wakes everything that waits for
    /// this watermark.
    pub(crate) fn end(&self) {
        self.is_ended.store(true, Ordering::Release);
        self.wake();
    }

    /// Wakes everything that waits for this watermark.
    pub(crate) fn wake(&self) {
        self.offset.send_modify(|_| ());
        self.wake_alarms();
    }

    pub(crate) fn wake_alarms(&self) {
        lock(&self.alarms).clear();
    }

    /// A receiver that ends when the watermark reaches `end`, or at `wake_alarms`. Unlike `reaches`, it
    /// wakes its task only once. `None` if there is nothing to wait for.
    pub(crate) fn alarm_at(&self, end: Offset) -> Option<oneshot::Receiver<()>> {
        let mut alarms = lock(&self.alarms);
        if self.get() >= end || self.is_ended.load(Ordering::Acquire) {
            return None;
        }
        if alarms.len() == alarms.capacity() {
            alarms.retain(|(_, sender)| !sender.is_closed());
        }
        let (sender, receiver) = oneshot::channel();
        alarms.push((end, sender));
        Some(receiver)
    }

    /// Waits until the watermark is at `end` or later. Returns false if another copy takes the writes
    /// before that.
    pub(crate) async fn reaches(&self, end: Offset) -> bool {
        let mut changes = self.watch();
        loop {
            if *changes.borrow_and_update() >= end {
                return true;
            }
            if self.is_ended.load(Ordering::Acquire) || changes.changed().await.is_err() {
                return false;
            }
        }
    }

    pub(crate) fn advance(&self, end: Offset) {
        self.offset.send_if_modified(|offset| {
            let moves = end > *offset;
            *offset = end.max(*offset);
            // A notification takes several locks. A later receiver reads the new offset anyway.
            moves && self.offset.receiver_count() > 0
        });
        lock(&self.alarms).retain(|(at, _)| *at > end);
    }

    /// An append of this generation was refused.
    pub(crate) fn refuse(&self, generation: u64, error: &LogError) {
        self.has_new_refusal.store(true, Ordering::Release);
        let mut refusal = lock(&self.refusal);
        if self.refused_generation.fetch_max(generation, Ordering::AcqRel) < generation {
            *refusal = Some(error.clone());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
