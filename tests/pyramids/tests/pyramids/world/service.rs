//! An outside service that is slow, and fails a third of its requests.

use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_durable::{AttemptError, HttpRequest, HttpResponse, OutboundClient};
use pyralog_env::Entropy;
use pyralog_env::sim::SimEntropy;
use pyralog_model::ApiError;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

/// This attempt of a request always succeeds. The backoff after ten failures outlasts the wait of a check.
const LAST_ATTEMPT: u32 = 8;

/// Answers a request with its body.
#[derive(Debug)]
pub struct EchoService {
    entropy: SimEntropy,
    /// By idempotency key.
    attempts: Mutex<BTreeMap<String, u32>>,
}

impl EchoService {
    pub fn new(entropy: SimEntropy) -> EchoService {
        EchoService { entropy, attempts: Mutex::default() }
    }

    fn count_attempt(&self, request: &HttpRequest) -> u32 {
        let key = request.headers.iter().find(|(name, _)| name == "idempotency-key");
        let mut attempts = self.attempts.lock().unwrap();
        let count = attempts.entry(key.expect("a request has a key").1.clone()).or_default();
        *count += 1;
        *count
    }
}

impl OutboundClient for EchoService {
    fn check(&self, _: &HttpRequest) -> Result<String, ApiError> {
        Ok("echo:80".to_owned())
    }

    fn send<'a>(
        &'a self,
        request: &'a HttpRequest,
    ) -> BoxFuture<'a, Result<HttpResponse, AttemptError>> {
        async move {
            tokio::time::sleep(Duration::from_millis(self.entropy.next_u64() % 300)).await;
            let may_fail = self.count_attempt(request) < LAST_ATTEMPT;
            match self.entropy.next_u64() % 9 {
                0 if may_fail => {
                    Err(AttemptError::Transient("the connection was reset".to_owned()))
                }
                1 if may_fail => {
                    Err(AttemptError::NotSent("the connection was refused".to_owned()))
                }
                2 if may_fail => Ok(HttpResponse {
                    status: 503,
                    headers: vec![("retry-after".to_owned(), "0.3".to_owned())],
                    body: Vec::new(),
                }),
                _ => Ok(HttpResponse {
                    status: 200,
                    headers: Vec::new(),
                    body: request.body.clone(),
                }),
            }
        }
        .boxed()
    }
}
