//! The logs whose records the cluster has copied into another log. A reader of that log needs the right to read them.

use crate::directory::Directory;
use pyralog_model::{ACTORS_DEAD_LOG, LogName, PartitionId};
use std::collections::BTreeSet;

impl Directory {
    /// The names of the sources of a log, and of their sources. None of these logs has to exist.
    pub fn sources_of<'a>(&'a self, log: &'a str) -> BTreeSet<&'a str> {
        let (mut found, mut open) = (BTreeSet::new(), vec![log]);
        while let Some(next) = open.pop() {
            let sources = self.direct_sources_of(next);
            open.extend(sources.filter(|source| *source != log && found.insert(*source)));
        }
        found
    }

    /// Triggers and subscriptions copy from `LOG` to `LOG.dead`. Earlier releases stored only the origin of a restored log.
    fn direct_sources_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let may_have_letters = name != ACTORS_DEAD_LOG && name.len() <= LogName::BYTES_MAX;
        let of_letters = name.strip_suffix(".dead").filter(|_| may_have_letters);
        let log = self.names.get(name).and_then(|number| self.log_by_number(*number));
        let stored = log.into_iter().flat_map(move |log| {
            let origins = self.earlier_logs(PartitionId::new(log.number.0, 0));
            let origins = origins.filter_map(move |(number, _)| self.log_by_number(number));
            log.settings.sources().chain(origins.map(|origin| origin.name.as_str()))
        });
        of_letters.into_iter().chain(stored)
    }
}
