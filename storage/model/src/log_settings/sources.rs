//! The setting that names the logs from which the cluster has copied records into a log. It needs feature level 8.

use super::{LogSettings, SettingError};
use crate::LogName;
use std::collections::BTreeSet;

/// The names, separated by commas. Users cannot set it.
pub(super) const SOURCES: &str = "pyralog.sources";
/// Every node stores the value. It has room for 63 of the longest names.
pub(super) const SOURCES_BYTES_MAX: usize = 16_000;
/// Stands for the sources that have no room. As for an internal log, only a rule with this name allows it.
pub(crate) const OTHER_SOURCES: &str = "__other_sources";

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
    /// A name is invalid.
    pub fn add_sources<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), SettingError> {
        let mut all: BTreeSet<&str> = self.sources().collect();
        let named = all.iter().filter(|name| **name != OTHER_SOURCES);
        let mut bytes = OTHER_SOURCES.len() + named.map(|name| name.len() + 1).sum::<usize>();
        for name in names {
            if name == OTHER_SOURCES
                || bytes + name.len() >= SOURCES_BYTES_MAX && !all.contains(name)
            {
                all.insert(OTHER_SOURCES);
            } else if all.insert(name) {
                bytes += name.len() + 1;
            }
        }
        let value = Vec::from_iter(all).join(",");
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
        let names = || names.iter().map(String::as_str);
        copy.add_sources(names().take(63)).unwrap();
        copy.add_sources(names().take(63)).unwrap();
        assert!(copy.sources().eq(names().take(63)));
        copy.add_sources(names()).unwrap();
        assert!(copy.sources().eq(names().take(63).chain([OTHER_SOURCES])));
        let mut again = LogSettings::default();
        again.add_sources(copy.sources()).unwrap();
        assert_eq!(again, copy);
    }
}
