//! The setting that names the logs from which the cluster has copied records into a log. It needs feature level 8.

use super::{LogSettings, SettingError};
use crate::LogName;
use std::collections::BTreeSet;

/// The names, separated by commas. Users cannot set it.
pub(super) const SOURCES: &str = "pyralog.sources";
/// Every node stores the value. It has room for 64 of the longest names.
pub(super) const SOURCES_BYTES_MAX: usize = 16_000;

/// `None` for another key.
pub(super) fn validate(key: &str, value: &str) -> Option<Result<(), &'static str>> {
    let are_names = || value.split(',').all(|name| name.parse::<LogName>().is_ok());
    (key == SOURCES).then(|| are_names().then_some(()).ok_or("a list of log names"))
}

impl LogSettings {
    /// The logs whose records this log has as dead letters or from a restore. They may be deleted by now.
    pub fn sources(&self) -> impl Iterator<Item = &str> {
        self.given.get(SOURCES).into_iter().flat_map(|names| names.split(','))
    }

    /// True if the log has a source.
    pub fn has_sources(&self) -> bool {
        self.given.contains_key(SOURCES)
    }

    /// Adds sources. None is ever removed.
    ///
    /// # Errors
    /// `TooManySources`.
    pub fn add_sources<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), SettingError> {
        let mut all: BTreeSet<&str> = self.sources().collect();
        for name in names {
            all.insert(name);
        }
        let value = Vec::from_iter(all).join(",");
        if value.len() > SOURCES_BYTES_MAX {
            return Err(SettingError::TooManySources);
        }
        if !value.is_empty() {
            self.set_field(SOURCES, &value)?;
            self.given.insert(SOURCES.to_owned(), value);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_change_removes_a_source() {
        let (mut copy, plain) = (LogSettings::default(), LogSettings::default());
        copy.add_sources(["wages", "hours", "wages"]).unwrap();
        assert!(copy.sources().eq(["hours", "wages"]));
        assert!(copy.clone().set(SOURCES, "hours").is_err());
        assert!(copy.clone().reset(SOURCES, &plain).is_err());
        assert_eq!(plain.validate_change(&copy), Err(SettingError::SourceAddedMeanwhile));
        assert_eq!(copy.validate_change(&plain), Ok(()));
    }

    #[test]
    fn the_list_of_sources_is_bounded() {
        let names = Vec::from_iter((0..65).map(|number| format!("{number:0249}")));
        let mut copy = LogSettings::default();
        copy.add_sources(names[..64].iter().map(String::as_str)).unwrap();
        assert_eq!(copy.add_sources([names[64].as_str()]), Err(SettingError::TooManySources));
    }
}
