//! Counters of the Obelisks, for embedding programs.

use pyralog_directory::Directory;
use pyralog_model::{ApiError, CounterMode};
use pyralog_pharaoh::Pharaoh;
use std::fmt;

/// A handle on a counter that never gives out a value twice, also not after a crash.
#[derive(Clone)]
pub struct NamedCounter {
    pharaoh: Pharaoh,
    name: String,
}

impl NamedCounter {
    pub(super) fn new(pharaoh: Pharaoh, name: String) -> NamedCounter {
        NamedCounter { pharaoh, name }
    }

    /// Creates the counter unless it exists. Its values are 1, 2, 3 and so on, without gaps while
    /// nothing fails.
    pub async fn create_if_missing(self) -> Result<NamedCounter, ApiError> {
        let name = Directory::user_counter_name(&self.name)?;
        if self.pharaoh.hub().directory().counter(&name).is_none() {
            self.pharaoh.create_counter(name, CounterMode::Exact).await?;
        }
        Ok(self)
    }

    /// Takes the next value.
    pub async fn next(&self) -> Result<u64, ApiError> {
        Ok(self.pharaoh.next_values(&Directory::user_counter_name(&self.name)?, 1).await?.first)
    }
}

impl fmt::Debug for NamedCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NamedCounter").field("name", &self.name).finish_non_exhaustive()
    }
}
