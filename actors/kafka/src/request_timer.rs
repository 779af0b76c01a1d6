//! A timer that a connection reuses for its requests. Extending a deadline costs less than
//! registering and cancelling a timer for each request.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use tokio::time::{Instant, Sleep, sleep_until};

pub(crate) struct RequestTimer(Pin<Box<Sleep>>);

impl RequestTimer {
    pub(crate) fn new() -> RequestTimer {
        RequestTimer(Box::pin(sleep_until(Instant::now())))
    }

    /// The result of `future`, or `None` if the deadline comes first.
    pub(crate) async fn until<F: Future>(
        &mut self,
        deadline: Instant,
        future: F,
    ) -> Option<F::Output> {
        let mut future = pin!(future);
        poll_fn(|context| {
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                return Poll::Ready(Some(output));
            }
            if self.0.deadline() != deadline {
                self.0.as_mut().reset(deadline);
            }
            self.0.as_mut().poll(context).map(|()| None)
        })
        .await
    }
}
