//! An outside service that is slow, and fails a third of its requests.

use futures::FutureExt;
use futures::future::BoxFuture;
use pyralog_durable::{AttemptError, HttpRequest, HttpResponse, OutboundClient};
use pyralog_env::Entropy;
use pyralog_env::sim::SimEntropy;
use pyralog_model::ApiError;
use std::time::Duration;

/// Answers a request with its body.
#[derive(Debug)]
pub struct EchoService(pub SimEntropy);

impl OutboundClient for EchoService {
    fn check(&self, _: &HttpRequest) -> Result<String, ApiError> {
        Ok("echo:80".to_owned())
    }

    fn send<'a>(
        &'a self,
        request: &'a HttpRequest,
    ) -> BoxFuture<'a, Result<HttpResponse, AttemptError>> {
        async move {
            tokio::time::sleep(Duration::from_millis(self.0.next_u64() % 300)).await;
            match self.0.next_u64() % 9 {
                0 => Err(AttemptError::Transient("the connection was reset".to_owned())),
                1 => Err(AttemptError::NotSent("the connection was refused".to_owned())),
                2 => Ok(HttpResponse {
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
