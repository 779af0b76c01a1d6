//! The setting that chooses between the records of a key in different partitions. It needs feature level 8.

use super::LogSettings;
use crate::{KEY_ORDER, KeyOrder};

fn parse(value: &str) -> Result<Option<KeyOrder>, &'static str> {
    match value {
        "append" => Ok(None),
        "id" => Ok(Some(KeyOrder::Id)),
        "timestamp" => Ok(Some(KeyOrder::Timestamp)),
        _ => Err("'append', 'id' or 'timestamp'"),
    }
}

/// `None` for another key.
pub(super) fn validate(key: &str, value: &str) -> Option<Result<(), &'static str>> {
    (key == KEY_ORDER).then(|| parse(value).map(drop))
}

impl LogSettings {
    /// `None` for the order of the appends, which depends on the past of the log.
    pub fn chosen_key_order(&self) -> Option<KeyOrder> {
        parse(self.given.get(KEY_ORDER)?).ok()?
    }
}
