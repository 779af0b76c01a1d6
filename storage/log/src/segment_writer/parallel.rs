//! Runs work for many files on several threads. A disk completes several concurrent syncs in little
//! more time than a single sync. The threads end with the call.

use crate::LogError;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// Minimum number of parts for each thread. With fewer, threads would cost appends more than they
/// gain.
pub(super) const PARTS_PER_THREAD: usize = 4;

/// Calls `work` for each part and collects the results. Uses as many threads as the disk can serve,
/// up to `threads_max`. With one thread, the parts are processed in order.
///
/// # Errors
/// The most severe error of `work`: a full disk is temporary, all others are final. After an error,
/// no further part is started.
pub(super) fn run_in_parallel<P: Sync, T: Send>(
    threads_max: usize,
    parts: &[P],
    work: impl Fn(&P) -> Result<Vec<T>, LogError> + Sync,
) -> Result<Vec<T>, LogError> {
    let (has_failed, done) = (AtomicBool::new(false), Mutex::new(Ok(Vec::new())));
    for_each_in_parallel(
        threads_max.min(parts.len() / PARTS_PER_THREAD),
        parts.iter().collect(),
        |part| {
            if !has_failed.load(Ordering::Relaxed) {
                let result = work(part);
                has_failed.fetch_or(result.is_err(), Ordering::Relaxed);
                add_result(&mut done.lock().expect("no panic while holding the lock"), result);
            }
        },
    );
    done.into_inner().expect("no panic while holding the lock")
}

/// Calls `work` for each part, on up to `threads_max` threads. One of them is the caller's.
pub fn for_each_in_parallel<P: Send>(threads_max: usize, parts: Vec<P>, work: impl Fn(P) + Sync) {
    let threads = threads_max.min(parts.len());
    if threads <= 1 {
        return parts.into_iter().for_each(work);
    }
    let parts = Mutex::new(parts.into_iter());
    let next = || parts.lock().expect("no panic while holding the lock").next();
    let run = || std::iter::from_fn(next).for_each(&work);
    std::thread::scope(|scope| {
        for _ in 1..threads {
            // If the system refuses a thread, fewer threads do the work.
            let _ = std::thread::Builder::new().spawn_scoped(scope, run);
        }
        run();
    });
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

    #[test]
    fn one_thread_keeps_the_order() {
        let parts: Vec<u32> = (0..100).collect();
        let seen = Mutex::new(Vec::new());
        let work = |part: &u32| {
            seen.lock().unwrap().push(*part);
            Ok(vec![*part, *part])
        };
        assert_eq!(run_in_parallel(1, &parts, work).unwrap().len(), 200);
        assert_eq!(seen.into_inner().unwrap(), parts);
    }

    #[test]
    fn several_threads_process_every_part() {
        let parts: Vec<usize> = (0..4 * PARTS_PER_THREAD).collect();
        let (all_are_here, threads) = (Barrier::new(4), Mutex::new(BTreeSet::new()));
        let done = run_in_parallel(4, &parts, |part| {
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
        let done = run_in_parallel::<_, u32>(1, &[(); 9], |()| {
            begun.fetch_add(1, Ordering::Relaxed);
            Err(full())
        });
        assert!(matches!(done, Err(LogError::DiskFull { .. })));
        assert_eq!(begun.into_inner(), 1);
    }
}
