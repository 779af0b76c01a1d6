//! Numbers, tokens and names that Obelisks assign: producer ids, counters, leases.

use crate::log_name::{LogName, LogNameError};
use serde::{Deserialize, Serialize};
use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use thiserror::Error;

/// Kafka's producer id. Never assigned twice. Below 2⁶³.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ProducerId(pub u64);

/// Number of one start of a node, assigned by the directory and unique in the cluster. Leases
/// belong to an incarnation, so a restarted node holds none.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation(pub u64);

/// 128 random bits that each start of a node stores for the next one. A copy of a data
/// directory is detected by its outdated token. The token is secret: `Debug` does not print it.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartToken(pub u128);

impl fmt::Debug for StartToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StartToken(…)")
    }
}

/// The number of a counter, and its slot in the arena file.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct CounterNumber(pub u64);

impl CounterNumber {
    /// Labels of epochs.
    pub const EPOCHS: CounterNumber = CounterNumber(3);
    /// Scarab ids that an Obelisk itself issues.
    pub const SCARAB_IDS: CounterNumber = CounterNumber(5);
    /// Producer ids.
    pub const PRODUCER_IDS: CounterNumber = CounterNumber(7);
    /// Transaction ids.
    pub const TRANSACTION_IDS: CounterNumber = CounterNumber(9);
    /// The fencing tokens of leases. They have no ranges; the number names their bound and their floor.
    pub const FENCING_TOKENS: CounterNumber = CounterNumber(11);
    /// The cluster's time in milliseconds since 1970. Its bound is that of strict timestamps. A restore sets its floor.
    pub const TIME: CounterNumber = CounterNumber(13);
    /// No counter. Its floor is the one that a restore from a bucket gave to `EPOCHS`.
    pub const EPOCHS_AT_BUCKET_RESTORE: CounterNumber = CounterNumber(15);
    /// The cluster's own counters that must repeat no value after a restore.
    pub const UNIQUE: [CounterNumber; 4] = [
        CounterNumber::EPOCHS,
        CounterNumber::PRODUCER_IDS,
        CounterNumber::TRANSACTION_IDS,
        CounterNumber::FENCING_TOKENS,
    ];
    /// The first number of user-created counters.
    pub const FIRST_USER_COUNTER: CounterNumber = CounterNumber(16);
}

/// How the values of a user's counter are issued.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CounterMode {
    /// The Obelisks' leader issues every value, in order and without gaps.
    #[default]
    Exact,
    /// Pyramids lease blocks of values. Values are unique, but not ordered between nodes.
    Leased,
}

impl CounterMode {
    /// The mode as text.
    pub fn as_str(self) -> &'static str {
        match self {
            CounterMode::Exact => "exact",
            CounterMode::Leased => "leased",
        }
    }
}

impl fmt::Display for CounterMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for CounterMode {
    type Err = ();

    fn from_str(text: &str) -> Result<CounterMode, ()> {
        match text {
            "exact" => Ok(CounterMode::Exact),
            "leased" => Ok(CounterMode::Leased),
            _ => Err(()),
        }
    }
}

/// Fencing token of a lease. Each acquisition of any lease gets a larger token than all earlier
/// ones. A resource that the lease protects rejects tokens smaller than the largest it has
/// seen.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct FencingToken(pub u64);

/// 128 random bits that identify the holder of a lease when it renews.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LeaseHolderId(pub u128);

/// The name of a lease. The rules are those of log names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseName(LogName);

impl LeaseName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

/// Why the name of a lease was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("invalid lease name: {0}")]
pub struct LeaseNameError(LogNameError);

impl FromStr for LeaseName {
    type Err = LeaseNameError;

    fn from_str(text: &str) -> Result<LeaseName, LeaseNameError> {
        text.parse().map(LeaseName).map_err(LeaseNameError)
    }
}

impl fmt::Display for LeaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The name of a counter. The rules are those of log names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CounterName(LogName);

impl CounterName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

/// Why the name of a counter was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("invalid counter name: {0}")]
pub struct CounterNameError(LogNameError);

impl FromStr for CounterName {
    type Err = CounterNameError;

    fn from_str(text: &str) -> Result<CounterName, CounterNameError> {
        text.parse().map(CounterName).map_err(CounterNameError)
    }
}

impl Borrow<str> for CounterName {
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Display for CounterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
