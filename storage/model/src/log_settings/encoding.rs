//! The stored format of log settings, as part of the directory's commands. It must remain
//! readable.
//!
//! ```text
//! ├─ segment bytes ─┼─ greatest batch ─┼─ durability and flags ─┼─ cleanup, if flag 32 ─┤
//! ├─ given settings, if flag 256 ─┤
//!
//! durability and flags   bits 0..4 durability · 16 no Scarab ids · 32 cleanup follows
//!                        64 no key index · 128 log append time
//!                        256 given settings follow · bits 9..14 min.insync.replicas - 1
//!                        16384 min.insync.replicas is 1; needs feature level 2
//! cleanup                count, then for each setting: its number, its value
//! given settings         count, then for each setting: its key, its value as text
//! ```
//!
//! Fields cannot be appended inside a command. So the third number, which first held only the
//! durability in four bits, also carries the flags. Settings without flags therefore keep their
//! original encoding. The cleanup list contains only values that differ from the defaults, in
//! ascending order of their numbers, so that equal settings have equal bytes. A node rejects
//! settings with flags or keys that it does not know. `first_level` has what earlier releases know.

use super::cleanup::{CLEANUP_KEYS, CleanupSettings};
use super::{LogSettings, MIN_IN_SYNC_REPLICAS_MAX};
use crate::Durability;
use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;

const DURABILITIES: [Durability; 3] =
    [Durability::Fsync, Durability::PageCache, Durability::Memory];
const DURABILITY_MASK: u32 = 0x0f;
/// Set if Scarab ids are off. Logs from before this flag have them on.
const NO_SCARAB_IDS: u32 = 0x10;
/// Set if a list of cleanup settings follows.
const HAS_CLEANUP: u32 = 0x20;

/// Set if there is no key index. Logs from before this flag have one.
const NO_KEY_INDEX: u32 = 0x40;
/// Set if records get the time of the append.
const LOG_APPEND_TIME: u32 = 0x80;
/// Set if given settings follow.
const HAS_GIVEN: u32 = 0x100;
/// The bits of `min.insync.replicas` - 1. They are 0 in logs without this setting.
const MIN_IN_SYNC_SHIFT: u32 = 9;
const MIN_IN_SYNC_MASK: u32 = (MIN_IN_SYNC_REPLICAS_MAX as u32 - 1) << MIN_IN_SYNC_SHIFT;
/// Set if `min.insync.replicas` is 1, which the bits above cannot distinguish from no setting.
const MIN_IN_SYNC_IS_ONE: u32 = 0x4000;
const FLAGS: u32 = NO_SCARAB_IDS
    | HAS_CLEANUP
    | NO_KEY_INDEX
    | LOG_APPEND_TIME
    | HAS_GIVEN
    | MIN_IN_SYNC_MASK
    | MIN_IN_SYNC_IS_ONE;

/// Numbers and values of cleanup settings.
type EncodedCleanup = Vec<(u32, u64)>;

impl Serialize for LogSettings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let cleanup = encode_cleanup(&self.cleanup);
        let lists = [cleanup.is_empty(), self.given.is_empty()];
        let lists = lists.iter().filter(|is_empty| !**is_empty).count();
        let mut stored = serializer.serialize_tuple(3 + lists)?;
        stored.serialize_element(&self.segment_bytes)?;
        stored.serialize_element(&self.max_message_bytes)?;
        stored.serialize_element(&durability_and_flags(self, !cleanup.is_empty()))?;
        if !cleanup.is_empty() {
            stored.serialize_element(&cleanup)?;
        }
        if !self.given.is_empty() {
            stored.serialize_element(&self.given)?;
        }
        stored.end()
    }
}

impl<'de> Deserialize<'de> for LogSettings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<LogSettings, D::Error> {
        deserializer.deserialize_tuple(5, LogSettingsVisitor)
    }
}

struct LogSettingsVisitor;

impl<'de> Visitor<'de> for LogSettingsVisitor {
    type Value = LogSettings;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the settings of a log")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut stored: A) -> Result<LogSettings, A::Error> {
        let short = |at| {
            A::Error::invalid_length(at, &"three numbers, and the lists that the flags announce")
        };
        let segment_bytes = stored.next_element()?.ok_or_else(|| short(0))?;
        let max_message_bytes = stored.next_element()?.ok_or_else(|| short(1))?;
        let last: u32 = stored.next_element()?.ok_or_else(|| short(2))?;
        let flags = last & !DURABILITY_MASK;
        if flags & !FLAGS != 0 {
            return Err(A::Error::custom("unknown flags in the settings of a log"));
        }
        let durability = DURABILITIES.get((last & DURABILITY_MASK) as usize).copied();
        let durability =
            durability.ok_or_else(|| A::Error::custom("an unknown durability of a log"))?;
        let cleanup = match flags & HAS_CLEANUP {
            0 => CleanupSettings::default(),
            _ => decode_cleanup(&stored.next_element::<EncodedCleanup>()?.ok_or_else(|| short(3))?)
                .map_err(A::Error::custom)?,
        };
        let given = match flags & HAS_GIVEN {
            0 => BTreeMap::new(),
            _ => stored.next_element()?.ok_or_else(|| short(4))?,
        };
        validate_given(&given, flags & HAS_GIVEN != 0).map_err(A::Error::custom)?;
        let min_in_sync_bits = ((flags & MIN_IN_SYNC_MASK) >> MIN_IN_SYNC_SHIFT) as u8;
        let min_in_sync_replicas = match (min_in_sync_bits, flags & MIN_IN_SYNC_IS_ONE != 0) {
            (0, is_one) => u8::from(is_one),
            (bits, false) => bits + 1,
            (_, true) => return Err(A::Error::custom("two values of min.insync.replicas")),
        };
        Ok(LogSettings {
            segment_bytes,
            max_message_bytes,
            durability,
            scarab_ids: flags & NO_SCARAB_IDS == 0,
            key_index: flags & NO_KEY_INDEX == 0,
            log_append_time: flags & LOG_APPEND_TIME != 0,
            min_in_sync_replicas,
            cleanup,
            given,
        })
    }
}

fn durability_and_flags(settings: &LogSettings, cleanup: bool) -> u32 {
    let index = DURABILITIES.iter().position(|known| *known == settings.durability);
    let durability = index.expect("every durability is in the list") as u32;
    let ids = if settings.scarab_ids { 0 } else { NO_SCARAB_IDS };
    let keys = if settings.key_index { 0 } else { NO_KEY_INDEX };
    let append_time = if settings.log_append_time { LOG_APPEND_TIME } else { 0 };
    let given = if settings.given.is_empty() { 0 } else { HAS_GIVEN };
    let cleanup = if cleanup { HAS_CLEANUP } else { 0 };
    let min_in_sync = match settings.min_in_sync_replicas.min(MIN_IN_SYNC_REPLICAS_MAX) {
        0 => 0,
        1 => MIN_IN_SYNC_IS_ONE,
        replicas => u32::from(replicas - 1) << MIN_IN_SYNC_SHIFT,
    };
    durability | ids | keys | append_time | given | cleanup | min_in_sync
}

fn validate_given(
    settings: &BTreeMap<String, String>,
    is_listed: bool,
) -> Result<(), &'static str> {
    if is_listed && settings.is_empty() {
        return Err("the list of given settings is empty");
    }
    let mut trial = LogSettings::default();
    match settings.iter().all(|(key, value)| trial.set_field(key, value).is_ok()) {
        true => Ok(()),
        false => Err("a given setting of a log is unknown or has an invalid value"),
    }
}

/// The settings that differ from the defaults.
fn encode_cleanup(settings: &CleanupSettings) -> EncodedCleanup {
    let defaults = CleanupSettings::default();
    let changed = CLEANUP_KEYS.iter().filter(|key| (key.get)(settings) != (key.get)(&defaults));
    changed.map(|key| (key.number, (key.get)(settings))).collect()
}

fn decode_cleanup(stored: &EncodedCleanup) -> Result<CleanupSettings, &'static str> {
    let mut settings = CleanupSettings::default();
    for (number, value) in stored {
        let key = CLEANUP_KEYS.iter().find(|key| key.number == *number);
        let key = key.ok_or("an unknown setting of a log")?;
        if !key.is_valid(*value) {
            return Err("a setting of a log has an invalid value");
        }
        (key.set)(&mut settings, *value);
    }
    // Rejects an empty list, duplicates, a wrong order and default values.
    if !stored.is_empty() && encode_cleanup(&settings) == *stored {
        Ok(settings)
    } else {
        Err("the cleanup settings of a log are not in their canonical form")
    }
}
