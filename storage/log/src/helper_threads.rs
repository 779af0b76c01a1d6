//! Runs work for many files on several threads. A disk completes several concurrent syncs in little
//! more time than a single sync.

use crate::LogError;
use rayon_core::{ThreadPool, ThreadPoolBuilder};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

/// Minimum number of parts for each thread of `try_collect`. With fewer, threads would cost appends more
/// than they gain.
pub(crate) const PARTS_PER_THREAD: usize = 4;

/// Threads that work beside their caller, during a call. They start with the first call that needs them,
/// inherit the priority of its thread, and end when this is dropped.
#[derive(Debug)]
pub struct HelperThreads {
    name: &'static str,
    threads_max: usize,
    /// `None` if the system has refused the threads. The caller then works alone.
    pool: OnceLock<Option<ThreadPool>>,
}

impl HelperThreads {
    /// `threads_max` includes the thread of the caller.
    pub fn new(name: &'static str, threads_max: usize) -> HelperThreads {
        HelperThreads { name, threads_max, pool: OnceLock::new() }
    }

    /// Calls `work` for each part, on up to `threads_max` threads. With one thread, the parts are
    /// processed in order.
    pub fn for_each<P: Send>(&self, threads_max: usize, parts: Vec<P>, work: impl Fn(P) + Sync) {
        let threads = threads_max.min(self.threads_max).min(parts.len());
        let Some(pool) = (threads > 1).then(|| self.pool()).flatten() else {
            return parts.into_iter().for_each(work);
        };
        let parts = Mutex::new(parts.into_iter());
        let next = || parts.lock().expect("no panic while holding the lock").next();
        let run = || std::iter::from_fn(next).for_each(&work);
        pool.in_place_scope(|scope| {
            (1..threads).for_each(|_| scope.spawn(move |_| run()));
            run();
        });
    }

    /// Like `for_each`, and collects the results.
    ///
    /// # Errors
    /// The most severe error of `work`: a full disk is temporary, all others are final. After an error,
    /// no further part is started.
    pub(crate) fn try_collect<P: Sync, T: Send>(
        &self,
        threads_max: usize,
        parts: &[P],
        work: impl Fn(&P) -> Result<Vec<T>, LogError> + Sync,
    ) -> Result<Vec<T>, LogError> {
        let (has_failed, done) = (AtomicBool::new(false), Mutex::new(Ok(Vec::new())));
        let threads = threads_max.min(parts.len() / PARTS_PER_THREAD);
        self.for_each(threads, parts.iter().collect(), |part| {
            if !has_failed.load(Ordering::Relaxed) {
                let result = work(part);
                has_failed.fetch_or(result.is_err(), Ordering::Relaxed);
                add_result(&mut done.lock().expect("no panic while holding the lock"), result);
            }
        });
        done.into_inner().expect("no panic while holding the lock")
    }

    fn pool(&self) -> Option<&ThreadPool> {
        let name = self.name;
        let builder = || ThreadPoolBuilder::new().thread_name(move |_| name.to_owned());
        self.pool.get_or_init(|| builder().num_threads(self.threads_max - 1).build().ok()).as_ref()
    }
}

fn add_result<T>(all: &mut Result<Vec<T>, LogError>, part: Result<Vec<T>, LogError>) {
    match (&mut *all, part) {
        (Ok(all), Ok(part)) => all.extend(part),
        (Ok(_) | Err(LogError::DiskFull { .. }), Err(error)) => *all = Err(error),
        (Err(_), _) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::sync::Barrier;
    use std::sync::atomic::AtomicUsize;
    use std::thread::current;

    fn helpers() -> HelperThreads {
        HelperThreads::new("pyralog-test", 4)
    }

    #[test]
    fn later_calls_use_the_same_threads() {
        let (helpers, all_are_here) = (helpers(), Barrier::new(4));
        let threads = Mutex::new(BTreeSet::new());
        for _ in 0..3 {
            helpers.for_each(4, vec![(); 4], |()| {
                threads.lock().unwrap().insert(format!("{:?}", current().id()));
                all_are_here.wait();
            });
        }
        assert_eq!(threads.into_inner().unwrap().len(), 4);
    }

    #[test]
    fn one_thread_keeps_the_order() {
        let parts: Vec<u32> = (0..100).collect();
        let seen = Mutex::new(Vec::new());
        let work = |part: &u32| {
            seen.lock().unwrap().push(*part);
            Ok(vec![*part, *part])
        };
        assert_eq!(helpers().try_collect(1, &parts, work).unwrap().len(), 200);
        assert_eq!(seen.into_inner().unwrap(), parts);
    }

    #[test]
    fn several_threads_process_every_part() {
        let parts: Vec<usize> = (0..4 * PARTS_PER_THREAD).collect();
        let (all_are_here, threads) = (Barrier::new(4), Mutex::new(BTreeSet::new()));
        let done = helpers().try_collect(4, &parts, |part| {
            // The first part of each thread waits for the other threads.
            if threads.lock().unwrap().insert(format!("{:?}", current().id())) {
                all_are_here.wait();
            }
            Ok(vec![*part])
        });
        let mut done = done.unwrap();
        done.sort_unstable();
        assert_eq!(done, parts);
    }

    #[test]
    fn the_most_severe_error_is_returned() {
        let full = || LogError::DiskFull { what: "a file".to_owned() };
        let failed = || LogError::Failed { cause: "a sync".to_owned() };
        for errors in [[full(), failed()], [failed(), full()]] {
            let mut all = Ok(vec![1]);
            errors.into_iter().for_each(|error| add_result(&mut all, Err(error)));
            add_result(&mut all, Ok(vec![2]));
            assert!(matches!(all, Err(LogError::Failed { .. })), "{all:?}");
        }
        let begun = AtomicUsize::new(0);
        let done = helpers().try_collect::<_, u32>(1, &[(); 9], |()| {
            begun.fetch_add(1, Ordering::Relaxed);
            Err(full())
        });
        assert!(matches!(done, Err(LogError::DiskFull { .. })));
        assert_eq!(begun.into_inner(), 1);
    }
}
