//! The limits of a program on one node, and the account of its memory. `docs/programs.md` lists them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

pub const PROGRAMS_MAX: usize = 100;
/// The maximum total size of the files of one version, including their names.
pub const SOURCES_BYTES_MAX: usize = 256 << 10;
pub const PROCESSES_MAX: usize = 10_000;
pub const NAMES_MAX: usize = 1_000;
/// The maximum total number of timers, deferred replies and views.
pub const TASKS_MAX: usize = 10_000;
pub const VIEWS_MAX: usize = 100;
/// The maximum total memory of states, messages, monitors, links, views and running machines.
pub const MEMORY_BYTES_MAX: usize = 256 << 20;
pub const MAILBOX_MESSAGES_MAX: usize = 1_000;
/// The capacity of a mailbox. The last message may exceed it, so that small messages cannot starve
/// a large one.
pub const MAILBOX_BYTES_MAX: usize = 1 << 20;
/// How long a sender waits for room in a mailbox. The timeout ends a deadlock of two actors.
pub const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum timeout of a `call`. An unanswered caller is dropped after this time.
pub const CALL_TIME_MAX: Duration = Duration::from_secs(300);

/// The maximum number of prints, appends, reads, queries and calls to Obelisks for one message.
/// Fuel does not limit them enough, because they take far more time than they cost.
pub const OPERATIONS_MAX: usize = 10_000;
/// The maximum number of bytes that the handler of one message may append.
pub const APPENDED_BYTES_MAX: usize = 16 << 20;
/// The maximum number of concurrent reads and appends of a program.
pub const CONCURRENT_OPERATIONS_MAX: usize = 16;
/// The maximum number of concurrent queries of a program. The node has few query slots, and its
/// clients need some of them.
pub const CONCURRENT_QUERIES_MAX: usize = 2;
/// The maximum number of rows of a query, and of records of a read.
pub const RESULT_ROWS_MAX: usize = 10_000;
pub const RESULT_BYTES_MAX: usize = 8 << 20;

/// The memory that the parts of one program hold.
#[derive(Debug, Clone, Default)]
pub struct MemoryAccount(Arc<AtomicUsize>);

/// A share of an account. Dropping it frees the share.
#[derive(Debug)]
pub struct MemoryCharge {
    account: MemoryAccount,
    bytes: usize,
}

/// The program would exceed [`MEMORY_BYTES_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryExceeded;

impl MemoryExceeded {
    pub fn message(self) -> String {
        format!(
            "the program needs more than {} MiB of memory on this node; keep large data in a log",
            MEMORY_BYTES_MAX >> 20
        )
    }
}

impl MemoryAccount {
    pub fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub fn empty_charge(&self) -> MemoryCharge {
        MemoryCharge { account: self.clone(), bytes: 0 }
    }

    pub fn charge(&self, bytes: usize) -> Result<MemoryCharge, MemoryExceeded> {
        let mut charge = self.empty_charge();
        charge.resize(bytes)?;
        Ok(charge)
    }
}

impl MemoryCharge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the size of the share. After an error the size is unchanged.
    pub fn resize(&mut self, bytes: usize) -> Result<(), MemoryExceeded> {
        let used = &self.account.0;
        if bytes > self.bytes {
            let add = |used: usize| {
                used.checked_add(bytes - self.bytes).filter(|sum| *sum <= MEMORY_BYTES_MAX)
            };
            used.try_update(Ordering::Relaxed, Ordering::Relaxed, add)
                .map_err(|_| MemoryExceeded)?;
        } else if bytes < self.bytes {
            used.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        // Shrinking cannot fail.
        let _ = self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charges_stay_within_the_limit_and_are_returned() {
        let account = MemoryAccount::default();
        let mut large = account.charge(MEMORY_BYTES_MAX - 10).unwrap();
        assert_eq!(account.charge(11).unwrap_err(), MemoryExceeded);
        assert_eq!(large.resize(usize::MAX), Err(MemoryExceeded));
        let small = account.charge(10).unwrap();
        large.resize(5).unwrap();
        assert_eq!(account.bytes(), 15);
        drop((large, small));
        assert_eq!(account.bytes(), 0);
    }
}
