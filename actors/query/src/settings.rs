//! Limits of the query engine.

use pyralog_access::Caller;
use std::path::PathBuf;
use std::time::Duration;

/// Limits of the query engine on this node.
#[derive(Debug, Clone)]
pub struct QuerySettings {
    /// Bytes that all running queries can use together.
    pub memory_bytes_max: usize,
    /// Bytes that one query can use.
    pub memory_bytes_per_query_max: usize,
    /// The longest run time of a query.
    pub time_max: Duration,
    /// Queries that run at the same time.
    pub running_max: usize,
    /// Queries that wait. Further queries fail with `Overloaded`.
    pub waiting_max: usize,
    /// Threads that run queries. The default is one per core.
    pub threads: Option<usize>,
    /// A scan runs on the leaders of its partitions if other nodes lead this many of its records.
    pub distribution_records_min: Option<u64>,
    /// The folder for temporary files. Without it, a query fails when it exceeds its memory.
    pub spill_folder: Option<PathBuf>,
    /// Bytes that the temporary files of all queries can use together.
    pub spill_bytes_max: u64,
}

impl Default for QuerySettings {
    fn default() -> QuerySettings {
        QuerySettings {
            memory_bytes_max: 512 << 20,
            memory_bytes_per_query_max: 256 << 20,
            time_max: Duration::from_secs(5 * 60),
            running_max: 8,
            waiting_max: 64,
            threads: None,
            distribution_records_min: Some(1_000_000),
            spill_folder: None,
            spill_bytes_max: 10 << 30,
        }
    }
}

impl QuerySettings {
    /// The number of threads, at least one.
    pub(crate) fn threads(&self) -> usize {
        let cores = || std::thread::available_parallelism().map_or(1, |cores| cores.get());
        self.threads.unwrap_or_else(cores).max(1)
    }
}

/// Options of one query.
#[derive(Debug, Clone)]
pub struct RunOptions {
    /// A time limit. It is ignored if it is longer than the node's own.
    pub time_max: Option<Duration>,
    /// Whose rights the query has. The default is the node, which may read everything.
    pub caller: Caller,
}

impl Default for RunOptions {
    fn default() -> RunOptions {
        RunOptions { time_max: None, caller: Caller::node() }
    }
}
