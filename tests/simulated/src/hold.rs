//! Holds a single request to a disk or a bucket, so that a race is an order of statements.

use crate::PATIENCE;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Mutex, OnceLock};

/// Waits for the first request that its filter accepts. `C` describes a request, and `F` is a fault.
/// Dropping it lets the request go on.
#[derive(Debug)]
pub struct Hold<C, F> {
    arrival: Receiver<HeldRequest<C, F>>,
    held: OnceLock<HeldRequest<C, F>>,
}

#[derive(Debug)]
struct HeldRequest<C, F> {
    call: C,
    verdict: Sender<F>,
}

impl<C: Clone, F> Hold<C, F> {
    /// Waits until the request has arrived. It has had no effect yet.
    ///
    /// # Panics
    /// None arrives within [`PATIENCE`].
    #[track_caller]
    pub fn wait(&self) -> C {
        if self.held.get().is_none() {
            let held =
                self.arrival.recv_timeout(PATIENCE).expect("the request to hold must arrive");
            self.held.get_or_init(|| held);
        }
        self.held.get().expect("it has arrived").call.clone()
    }

    /// Waits for the request, and lets it go on.
    #[track_caller]
    pub fn release(self) -> C {
        self.wait()
    }

    /// Waits for the request, and gives it a fault.
    #[track_caller]
    pub fn fail(self, fault: F) -> C {
        let call = self.wait();
        // The process of the request may have ended.
        let _ = self.held.get().expect("it has arrived").verdict.send(fault);
        call
    }
}

struct Trap<C, F> {
    is_chosen: Box<dyn Fn(&C) -> bool + Send>,
    arrival: Sender<HeldRequest<C, F>>,
}

/// The holds that wait for their requests.
pub(crate) struct Holds<C, F>(Mutex<Vec<Trap<C, F>>>);

impl<C: Clone, F> Holds<C, F> {
    pub(crate) fn new() -> Holds<C, F> {
        Holds(Mutex::default())
    }

    pub(crate) fn add(&self, is_chosen: Box<dyn Fn(&C) -> bool + Send>) -> Hold<C, F> {
        let (sender, arrival) = mpsc::channel();
        self.0.lock().unwrap().push(Trap { is_chosen, arrival: sender });
        Hold { arrival, held: OnceLock::new() }
    }

    /// Waits while the test holds this request. Returns the fault that the test gives it.
    pub(crate) fn pass(&self, call: &C) -> Option<F> {
        let trap = self.0.lock().unwrap().extract_if(.., |trap| (trap.is_chosen)(call)).next()?;
        let (verdict, decided) = mpsc::channel();
        trap.arrival.send(HeldRequest { call: call.clone(), verdict }).ok()?;
        drop(trap);
        decided.recv().ok()
    }
}
