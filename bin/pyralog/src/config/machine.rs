//! The size of the machine, and the numbers of threads and the budgets of memory that follow from it.

use pyralog_datadir::DISKS_MAX;
use pyralog_log::JOURNALS_MAX;
use std::fs;
use std::path::Path;

/// The budgets grow with each of these units of the machine.
const UNIT_CORES: usize = 2;
const UNIT_MEMORY_BYTES: u64 = 16 << 30;
/// Bounds the budgets, so that each fits its counters.
const UNITS_MAX: u64 = 64;
/// A disk gains nothing from more concurrent reads.
const READER_THREADS_MAX: usize = 64;
/// More journals would split the commit groups.
const CORES_PER_JOURNAL: usize = 8;

/// The keys whose default is for one unit of the machine.
pub(super) const BUDGET_KEYS: [&str; 6] = [
    "kafka_memory",
    "query_memory",
    "segment_index_memory",
    "key_index_memory",
    "compaction_memory",
    "tier_memory",
];

/// What a node may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MachineSize {
    pub cores: usize,
    pub memory_bytes: u64,
}

/// The most threads for each kind of work, and the factor of the budgets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MachineShares {
    /// For actors and links. SQL and programs have as many each, at a lower priority.
    pub runtime_threads: usize,
    /// For Kafka connections. The other cores have the rest of the node, and the kernel's work.
    pub connection_threads: usize,
    /// For large writes to different partitions, and for their key indexes.
    pub write_threads: usize,
    /// In each pool of readers.
    pub reader_threads: usize,
    /// The default number of journals. It leaves room for one on each disk that may be added.
    pub journals: usize,
    /// Multiplies the defaults of [`BUDGET_KEYS`].
    pub budget_factor: u64,
}

impl MachineSize {
    /// The size of this machine, or the limits of its container.
    pub fn detect() -> MachineSize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let read = |path: &Path| fs::read_to_string(path).ok();
        MachineSize { cores, memory_bytes: memory_bytes(read).unwrap_or(UNIT_MEMORY_BYTES) }
    }

    pub fn shares(self) -> MachineShares {
        let half = self.cores.div_ceil(2);
        let units = ((self.cores / UNIT_CORES) as u64).min(self.memory_bytes / UNIT_MEMORY_BYTES);
        MachineShares {
            runtime_threads: self.cores,
            connection_threads: half,
            write_threads: half,
            reader_threads: half.clamp(2, READER_THREADS_MAX),
            journals: (self.cores / CORES_PER_JOURNAL).clamp(1, JOURNALS_MAX - DISKS_MAX),
            budget_factor: units.clamp(1, UNITS_MAX),
        }
    }
}

/// The memory of the machine, or the lowest limit of the process's control groups.
fn memory_bytes(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        Some(total.trim().strip_suffix(" kB")?.parse::<u64>().ok()? * 1_024)
    });
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mut limits = Vec::from_iter(machine);
    for line in groups.lines() {
        let (root, file, group) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        // A container may see its own group as the root.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let limit = read(&Path::new(root).join(group).join(file));
            limits.extend(limit.and_then(|text| text.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(cores: usize, gibibytes: u64) -> MachineShares {
        MachineSize { cores, memory_bytes: gibibytes << 30 }.shares()
    }

    #[test]
    fn threads_follow_the_cores() {
        let threads = |cores| {
            let it = shares(cores, 8);
            [it.runtime_threads, it.connection_threads, it.write_threads, it.reader_threads]
        };
        assert_eq!(threads(1), [1, 1, 1, 2]);
        assert_eq!(threads(2), [2, 1, 1, 2]);
        assert_eq!(threads(64), [64, 32, 32, 32]);
        assert_eq!([2, 15, 64, 1_024].map(|cores| shares(cores, 8).journals), [1, 1, 8, 32]);
    }

    #[test]
    fn budgets_follow_the_scarcer_of_cores_and_memory() {
        let sizes = [(1, 1), (2, 512), (64, 24), (8, 32), (64, 256), (1_024, 8_192)];
        let factors = sizes.map(|(cores, memory)| shares(cores, memory).budget_factor);
        assert_eq!(factors, [1, 1, 1, 2, 16, 64]);
    }

    #[test]
    fn the_lowest_limit_of_memory_counts() {
        let memory = |groups: &str, limits: &[(&str, &str)]| {
            let own = [("/proc/meminfo", "MemTotal:   1000 kB\n"), ("/proc/self/cgroup", groups)];
            memory_bytes(|path| {
                let mut files = own.iter().chain(limits);
                files.find(|(name, _)| Path::new(name) == path).map(|(_, text)| text.to_string())
            })
        };
        let (unit, slice) = ("/sys/fs/cgroup/a/b/memory.max", "/sys/fs/cgroup/a/memory.max");
        assert_eq!(memory("0::/a/b\n", &[(unit, "max\n")]), Some(1_024_000));
        assert_eq!(memory("0::/a/b\n", &[(unit, "max\n"), (slice, "700\n")]), Some(700));
        assert_eq!(memory("0::/\n", &[("/sys/fs/cgroup/memory.max", "500\n")]), Some(500));
        let first_version = ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "300\n");
        assert_eq!(memory("3:cpu:/x\n2:memory:/docker/x\n", &[first_version]), Some(300));
    }
}
