//! Clients that request ids and counter values and record what they get. No value may be issued
//! twice, and the values that one client gets from one node must increase.

use crate::checker::assert_none;
use crate::http;
use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// The kind of value that a client requests.
#[derive(Debug, Clone)]
pub enum IssuedValue {
    /// `POST /v1/ids`, with this many ids per request.
    Ids(u32),
    /// `POST /v1/counters/NAME`, with this many values per request.
    Counter(String, u32),
}

/// A client that sends requests to one node, one after the other, through all faults.
#[derive(Debug)]
pub struct ValueConsumer {
    /// A name for messages.
    pub name: String,
    wanted: IssuedValue,
    shared: Arc<Shared>,
    thread: JoinHandle<Vec<u64>>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    received: AtomicU64,
    refused: Mutex<BTreeMap<String, u64>>,
}

/// The values that a client got, in order.
#[derive(Debug)]
pub struct IssuedStream {
    /// The name of the client.
    pub name: String,
    /// The kind of value that it requested.
    pub wanted: IssuedValue,
    /// The values.
    pub values: Vec<u64>,
    /// The number of errors by code.
    pub refused: BTreeMap<String, u64>,
}

impl ValueConsumer {
    /// Starts the client.
    pub fn start(name: &str, address: SocketAddr, wanted: IssuedValue) -> ValueConsumer {
        let shared = Arc::new(Shared::default());
        let (asked, seen) = (wanted.clone(), Arc::clone(&shared));
        let thread = thread::spawn(move || consume(address, &asked, &seen));
        ValueConsumer { name: name.to_owned(), wanted, shared, thread }
    }

    /// The number of values so far.
    pub fn received(&self) -> u64 {
        self.shared.received.load(Ordering::SeqCst)
    }

    /// Stops the client after its last response.
    pub fn stop(self) -> IssuedStream {
        self.shared.stop.store(true, Ordering::SeqCst);
        let values = self.thread.join().expect("a consumer never panics");
        let refused = self.shared.refused.lock().expect("no consumer panics").clone();
        IssuedStream { name: self.name, wanted: self.wanted, values, refused }
    }
}

fn consume(address: SocketAddr, wanted: &IssuedValue, shared: &Shared) -> Vec<u64> {
    let mut all = Vec::new();
    while !shared.stop.load(Ordering::SeqCst) {
        match request_values(address, wanted) {
            Ok(values) => {
                shared.received.fetch_add(values.len() as u64, Ordering::SeqCst);
                all.extend(values);
                crate::wait::pause(Duration::ZERO);
            }
            Err(refused) => {
                let mut all = shared.refused.lock().expect("no consumer panics");
                *all.entry(refused).or_default() += 1;
                drop(all);
                crate::wait::pause(RETRY_INTERVAL);
            }
        }
    }
    all
}

/// Sends one request. An error is its public code, or `connection`.
pub fn request_values(address: SocketAddr, wanted: &IssuedValue) -> Result<Vec<u64>, String> {
    let (path, body) = match wanted {
        IssuedValue::Ids(count) => ("/v1/ids".to_owned(), json!({ "count": count })),
        IssuedValue::Counter(name, count) => {
            (format!("/v1/counters/{name}"), json!({ "count": count }))
        }
    };
    let broken = |_| "connection".to_owned();
    let response = http::post(address, &path, &body).map_err(broken)?;
    let document = response.json().map_err(broken)?;
    if response.status >= 300 {
        let code = document["error"]["code"].as_str().unwrap_or("none");
        return Err(code.to_owned());
    }
    read(wanted, &document).map_err(|error| format!("{error}: {document}"))
}

fn read(wanted: &IssuedValue, document: &Value) -> Result<Vec<u64>> {
    let number = |value: &Value| -> Result<u64> {
        Ok(value.as_str().context("not a decimal string")?.parse()?)
    };
    match wanted {
        IssuedValue::Ids(_) => {
            document["ids"].as_array().context("no ids")?.iter().map(number).collect()
        }
        IssuedValue::Counter(..) => {
            let first = number(&document["first"])?;
            let count = document["count"].as_u64().context("no count")?;
            Ok((first..first + count).collect())
        }
    }
}

/// A fault in the issued values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IssueError {
    /// A value was issued twice.
    Duplicate {
        /// The value.
        value: u64,
        /// The clients that got the value.
        streams: (String, String),
    },
    /// The values of a client did not increase.
    OutOfOrder {
        /// The client.
        stream: String,
        /// The earlier value.
        before: u64,
        /// The later value, which is not larger.
        after: u64,
    },
}

/// Checks the values of several clients together.
pub fn check_values<'a>(
    streams: impl IntoIterator<Item = (&'a str, &'a [u64])>,
) -> Vec<IssueError> {
    let mut owners: HashMap<u64, &str> = HashMap::new();
    let mut wrong = Vec::new();
    for (name, values) in streams {
        for pair in values.windows(2) {
            if pair[1] <= pair[0] {
                wrong.push(IssueError::OutOfOrder {
                    stream: name.to_owned(),
                    before: pair[0],
                    after: pair[1],
                });
            }
        }
        for &value in values {
            if let Some(first) = owners.insert(value, name) {
                let streams = (first.to_owned(), name.to_owned());
                wrong.push(IssueError::Duplicate { value, streams });
            }
        }
    }
    wrong
}

/// Fails if an id, a counter value or a producer id was issued twice. `record_ids` has the ids in
/// the records of each partition.
#[track_caller]
pub fn assert_unique<'a>(
    streams: impl IntoIterator<Item = &'a IssuedStream>,
    record_ids: &'a [Vec<u64>],
    mut sessions: Vec<i64>,
) {
    let mut kinds: BTreeMap<&str, Vec<(&str, &[u64])>> = BTreeMap::new();
    for stream in streams {
        let kind = match &stream.wanted {
            IssuedValue::Ids(_) => "ids",
            IssuedValue::Counter(name, _) => name,
        };
        kinds.entry(kind).or_default().push((&stream.name, &stream.values));
    }
    let records = record_ids.iter().map(|ids| ("records", ids.as_slice()));
    kinds.entry("ids").or_default().extend(records);
    for (kind, streams) in kinds {
        assert_none(&check_values(streams), kind);
    }
    let count = sessions.len();
    sessions.sort_unstable();
    sessions.dedup();
    assert_eq!(sessions.len(), count, "a producer id was issued twice");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planted_errors_are_found() {
        assert_eq!(check_values([("a", &[1, 2, 5][..]), ("b", &[3, 4][..])]), []);
        let twice = check_values([("a", &[1, 2][..]), ("b", &[2][..])]);
        assert_eq!(twice, [IssueError::Duplicate { value: 2, streams: ("a".into(), "b".into()) }]);
        let back = check_values([("a", &[1, 3, 2][..])]);
        assert_eq!(back, [IssueError::OutOfOrder { stream: "a".into(), before: 3, after: 2 }]);
    }
}
