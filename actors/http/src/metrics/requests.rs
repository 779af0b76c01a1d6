//! Counts the requests of each route, and writes the requests of any listener to a page.

use super::PrometheusPage;
use crate::context::HttpContext;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use pyralog_listener::{RequestCounts, RequestMetrics};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::time::Instant;

/// The label of unknown paths and methods. A client must not be able to add series.
const OTHER: &str = "other";
const METHODS: [&str; 6] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];

/// The pattern of a path, and a method.
type Route = (String, &'static str);

/// The requests of each route that has had one.
#[derive(Default)]
pub struct RouteMetrics(Mutex<BTreeMap<Route, Arc<RequestMetrics>>>);

/// The requests of one kind, with the labels that name it.
pub struct RequestSeries<'a> {
    /// Names and values.
    pub labels: Vec<(&'a str, &'a str)>,
    /// The requests.
    pub counts: &'a RequestCounts,
}

/// The middleware of all requests. A streamed response counts when its head is ready.
pub async fn measure(State(context): State<HttpContext>, request: Request, next: Next) -> Response {
    let path = request.extensions().get::<MatchedPath>().map_or(OTHER, MatchedPath::as_str);
    let method = METHODS.into_iter().find(|known| request.method() == *known).unwrap_or(OTHER);
    let metrics = context.route_metrics.of((path.to_owned(), method));
    let started = Instant::now();
    let response = next.run(request).await;
    let status = response.status().as_u16();
    metrics.record(started.elapsed(), (status >= 400).then_some(status));
    response
}

impl RouteMetrics {
    fn of(&self, route: Route) -> Arc<RequestMetrics> {
        Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(route).or_default())
    }

    pub(super) fn write(&self, page: &mut PrometheusPage) {
        let routes = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let counts: Vec<_> = routes.iter().map(|(route, it)| (route, it.counts())).collect();
        let series = counts.iter().map(|((path, method), counts)| RequestSeries {
            labels: vec![("route", path), ("method", method)],
            counts,
        });
        page.requests("http", "status", &series.collect::<Vec<_>>());
    }
}

impl PrometheusPage {
    /// Writes the histogram `pyralog_PROTOCOL_request_seconds`, and the counter
    /// `pyralog_PROTOCOL_request_errors_total`, which has the error in the label `error_label`.
    pub fn requests(&mut self, protocol: &str, error_label: &str, series: &[RequestSeries<'_>]) {
        let name = format!("pyralog_{protocol}_request_seconds");
        self.family(&name, "histogram", "Time from a request until its response is ready.");
        let bucket = format!("{name}_bucket");
        for RequestSeries { labels, counts } in series {
            let within = counts.within.iter().map(|it| (it.0.as_secs_f64().to_string(), it.1));
            for (bound, requests) in within.chain([("+Inf".to_owned(), counts.requests)]) {
                self.value(&bucket, &[labels, &[("le", &*bound)][..]].concat(), requests);
            }
            self.value(&format!("{name}_sum"), labels, counts.total_time.as_secs_f64());
            self.value(&format!("{name}_count"), labels, counts.requests);
        }
        let name = format!("pyralog_{protocol}_request_errors_total");
        self.family(&name, "counter", "Requests whose response has an error.");
        for RequestSeries { labels, counts } in series {
            for (error, requests) in &counts.errors {
                self.value(&name, &[labels, &[(error_label, &**error)][..]].concat(), requests);
            }
        }
    }
}
