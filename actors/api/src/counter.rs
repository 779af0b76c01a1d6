//! The documents of `/v1/counters`.

use super::Decimal;
use pyralog_model::CounterMode;
use serde::{Deserialize, Serialize};

/// The most counters on one page of the list.
pub const COUNTERS_LISTED_MAX: u32 = 1_000;

/// `POST /v1/counters`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateCounterRequest {
    /// The rules for names are those of logs.
    pub name: String,
    /// The default is `exact`.
    #[serde(default)]
    pub mode: CounterMode,
}

/// A counter in a [`CounterList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterSummary {
    /// Its name.
    pub name: String,
    /// Numbers are never reused.
    pub number: Decimal,
    /// `exact` or `leased`.
    pub mode: CounterMode,
}

/// `GET /v1/counters`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterList {
    /// In the order of their creation, at most [`COUNTERS_LISTED_MAX`].
    pub counters: Vec<CounterSummary>,
    /// The value of `?after=` for the next page. Absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<Decimal>,
}

/// `GET /v1/counters/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterDescription {
    /// The same fields as in the list.
    #[serde(flatten)]
    pub summary: CounterSummary,
    /// The last value that was issued, or 0. For a leased counter, the last value that was leased to
    /// a node.
    pub value: Decimal,
    /// All values that were ever issued are at most this, even after a crash.
    pub durable_bound: Decimal,
}

/// `POST /v1/counters/{name}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NextValuesRequest {
    /// The number of values, at least 1. The default is 1.
    #[serde(default = "one")]
    pub count: u32,
    /// If the counter does not exist, it is created with this mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<CounterMode>,
}

/// The response to `POST /v1/counters/{name}`: all values from `first` to `last`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextValuesResponse {
    /// The name of the counter.
    pub name: String,
    /// `exact` or `leased`.
    pub mode: CounterMode,
    /// The number of values.
    pub count: u32,
    /// The first value.
    pub first: Decimal,
    /// The last value.
    pub last: Decimal,
}

/// `POST /v1/counters/{name}/raise`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaiseCounterRequest {
    /// The counter issues only greater values afterwards.
    pub to: Decimal,
}

/// The response to a [`RaiseCounterRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseCounterResponse {
    /// The name of the counter.
    pub name: String,
    /// The highest value to which it was ever raised.
    pub floor: Decimal,
    /// The nodes that have not confirmed the change of a leased counter. If one of them runs, it may
    /// issue lower values until it reaches an Obelisk.
    pub unconfirmed: Vec<String>,
}

impl Default for NextValuesRequest {
    fn default() -> NextValuesRequest {
        NextValuesRequest { count: one(), mode: None }
    }
}

fn one() -> u32 {
    1
}
