//! The requests of a connection that are read and not yet answered.
//!
//! The reader and the writer of a connection run in one task, and the writer is always polled after
//! the reader. So a new request wakes nothing. A channel would schedule the task once more for each
//! request.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

/// Requests of one connection that are read and not yet answered.
const IN_FLIGHT_MAX: usize = 64;

/// A request's share of the limits of its connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestCost {
    pub(super) bytes: usize,
    pub(super) is_produce: bool,
}

/// Requests in their order, and the limits for further ones.
pub(super) struct RequestQueue<T> {
    state: Mutex<QueueState<T>>,
    bytes_max: usize,
}

struct QueueState<T> {
    /// The requests that the writer has not taken yet.
    requests: VecDeque<(T, RequestCost)>,
    /// Requests whose responses are not written yet.
    in_flight: usize,
    /// Requests in flight that are not produce requests.
    others_in_flight: usize,
    bytes_in_flight: usize,
    /// No further request comes.
    is_closed: bool,
    waiting_reader: Option<Waker>,
}

/// Counts a request as in flight until it is dropped.
pub(super) struct InFlightRequest<'a, T> {
    queue: &'a RequestQueue<T>,
    cost: RequestCost,
}

impl<T> RequestQueue<T> {
    /// The requests in flight may have `bytes_max` bytes. A larger request is in flight alone.
    pub(super) fn new(bytes_max: usize) -> RequestQueue<T> {
        let state = QueueState {
            requests: VecDeque::new(),
            in_flight: 0,
            others_in_flight: 0,
            bytes_in_flight: 0,
            is_closed: false,
            waiting_reader: None,
        };
        RequestQueue { state: Mutex::new(state), bytes_max }
    }

    /// True if all requests are answered.
    pub(super) fn is_idle(&self) -> bool {
        self.state().in_flight == 0
    }

    /// Waits until a request of this size is within the limits.
    pub(super) async fn wait_for_room(&self, bytes: usize) {
        let has_room = |state: &QueueState<T>| {
            state.in_flight < IN_FLIGHT_MAX && state.bytes_in_flight + bytes <= self.bytes_max
        };
        self.wait_until(|state| state.in_flight == 0 || has_room(state)).await;
    }

    /// Waits until only produce requests are in flight.
    pub(super) async fn wait_for_other_requests(&self) {
        self.wait_until(|state| state.others_in_flight == 0).await;
    }

    pub(super) fn push(&self, request: T, cost: RequestCost) {
        let mut state = self.state();
        state.in_flight += 1;
        state.others_in_flight += usize::from(!cost.is_produce);
        state.bytes_in_flight += cost.bytes;
        state.requests.push_back((request, cost));
    }

    /// Makes `pop` return `None` after the last request.
    pub(super) fn close(&self) {
        self.state().is_closed = true;
    }

    pub(super) fn try_pop(&self) -> Option<(T, InFlightRequest<'_, T>)> {
        let (request, cost) = self.state().requests.pop_front()?;
        Some((request, InFlightRequest { queue: self, cost }))
    }

    /// Waits for the next request. The caller must be polled after each `push` and `close`.
    pub(super) async fn pop(&self) -> Option<(T, InFlightRequest<'_, T>)> {
        poll_fn(|_| match self.try_pop() {
            None if !self.state().is_closed => Poll::Pending,
            next => Poll::Ready(next),
        })
        .await
    }

    async fn wait_until(&self, holds: impl Fn(&QueueState<T>) -> bool) {
        poll_fn(|context| {
            let mut state = self.state();
            if holds(&state) {
                return Poll::Ready(());
            }
            state.waiting_reader = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    fn state(&self) -> MutexGuard<'_, QueueState<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Drop for InFlightRequest<'_, T> {
    fn drop(&mut self) {
        let mut state = self.queue.state();
        state.in_flight -= 1;
        state.others_in_flight -= usize::from(!self.cost.is_produce);
        state.bytes_in_flight -= self.cost.bytes;
        if let Some(reader) = state.waiting_reader.take() {
            reader.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    fn produce(bytes: usize) -> RequestCost {
        RequestCost { bytes, is_produce: true }
    }

    fn has_room(queue: &RequestQueue<usize>, bytes: usize) -> bool {
        queue.wait_for_room(bytes).now_or_never().is_some()
    }

    #[test]
    fn a_request_counts_until_its_response_is_written() {
        let queue = RequestQueue::new(100);
        assert!(has_room(&queue, 500), "a large request is in flight alone");
        queue.push(0, produce(60));
        assert!(has_room(&queue, 40) && !has_room(&queue, 41));
        let (_, in_flight) = queue.try_pop().unwrap();
        assert!(!has_room(&queue, 41) && !queue.is_idle());
        drop(in_flight);
        assert!(has_room(&queue, 100) && queue.is_idle());
        (0..IN_FLIGHT_MAX).for_each(|number| queue.push(number, produce(1)));
        assert!(!has_room(&queue, 1));
        assert_eq!(queue.try_pop().unwrap().0, 0);
        assert!(has_room(&queue, 1));
    }

    #[test]
    fn a_produce_request_waits_for_other_requests_only() {
        let queue = RequestQueue::new(100);
        let may_produce = || queue.wait_for_other_requests().now_or_never().is_some();
        queue.push(0, RequestCost { bytes: 1, is_produce: false });
        queue.push(1, produce(1));
        let other = queue.try_pop();
        assert!(!may_produce());
        drop(other);
        assert!(may_produce());
    }

    #[test]
    fn a_closed_queue_returns_its_requests_first() {
        let queue = RequestQueue::new(100);
        let next = || queue.pop().now_or_never().map(|next| next.map(|(request, _)| request));
        assert_eq!(next(), None);
        queue.push(7, produce(1));
        queue.close();
        assert_eq!((next(), next()), (Some(Some(7)), Some(None)));
    }
}
