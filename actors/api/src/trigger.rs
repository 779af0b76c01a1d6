//! `/v1/triggers`.

use crate::TriggerStatus;
use serde::{Deserialize, Serialize};

/// The partitions of triggers and subscriptions.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct TriggerList {
    /// By name and partition.
    pub triggers: Vec<TriggerStatus>,
}

/// The body of `POST /v1/triggers/pause`, `resume`, `replay` and `reset`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TriggerRequest {
    /// `PROGRAM/TRIGGER`, or the name of a subscription.
    pub name: String,
    /// `None` for all partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// Only for `reset`: where it continues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<TriggerPosition>,
    /// Only for `reset`: drops the stored state.
    #[serde(default)]
    pub clear_state: bool,
}

/// A place in each partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TriggerPosition {
    /// The oldest record.
    Start,
    /// After the newest record.
    End,
    /// The first record with this timestamp or a later one.
    TimeMs(i64),
    /// This offset.
    Offset(u64),
}
