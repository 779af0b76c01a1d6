//! Counters of the query engine. `/metrics`, `Observe` and tests read them.

use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! counters {
    ($($name:ident: $meaning:literal,)*) => {
        /// A copy of the counters. All count from the start of the process, except those that say
        /// "now".
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub struct QueryCounters {
            $(#[doc = $meaning] pub $name: u64,)*
        }

        #[derive(Debug, Default)]
        pub(crate) struct AtomicQueryCounters {
            $(pub(crate) $name: AtomicU64,)*
        }

        impl AtomicQueryCounters {
            pub(crate) fn snapshot(&self) -> QueryCounters {
                QueryCounters { $($name: self.$name.load(Ordering::Relaxed),)* }
            }
        }
    };
}

counters! {
    running: "Queries that are running now.",
    waiting: "Queries that are waiting to run now.",
    served: "Queries that have completed.",
    failed: "Queries that failed: refused, with an error, or out of memory or time.",
    cancelled: "Queries whose client left before the end.",
    spilled: "Queries that exceeded their memory and ran again with temporary files.",
    tasks_remote: "Tasks of this node's queries that ran on other nodes.",
    tasks_repeated: "Tasks that this node ran itself, because another node had failed or refused.",
    tasks_running: "Tasks of other nodes' queries that are running now.",
    memory_bytes: "Memory in bytes that running queries use now.",
    bytes_read: "Bytes of the batches that were read from logs.",
    batches_read: "Batches that were read from logs.",
    records_read: "Records in the ranges that were read.",
    records_decoded: "Records whose value was decoded.",
    column_bytes_read: "Bytes that were read from column files.",
    column_rows_read: "Rows that came from column files.",
    tables_behind: "Iceberg tables of this node that are behind their logs now.",
    values_coerced_to_null: "Fields and values that did not match the schema and became NULL.",
}

/// Raises a gauge by 1 until it is dropped.
pub(crate) struct GaugeGuard<'a>(&'a AtomicU64);

impl<'a> GaugeGuard<'a> {
    pub(crate) fn new(gauge: &'a AtomicU64) -> GaugeGuard<'a> {
        gauge.fetch_add(1, Ordering::Relaxed);
        GaugeGuard(gauge)
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
