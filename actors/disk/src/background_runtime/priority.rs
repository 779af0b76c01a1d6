//! Decides which scheduling class the background threads of the process have.
//!
//! No fixed class is enough. With a nice value, a record waits for the end of a query's time slice
//! in each of the four threads that it passes, and its 99th percentile grows sevenfold. A thread of
//! the idle class is preempted at once, but beside any busy process it gets 0.3 % of a processor. So
//! the threads are in the idle class for as long as they get processor time there.

use std::time::Duration;

/// In the fair class, threads that get less than they want return to the idle class after this time.
/// They stay there for one measurement if the processors are still busy.
const FAIR_TIME: Duration = Duration::from_millis(200);
/// Below this part of what they want, threads in the idle class are starved.
const STARVED_SHARE: f64 = 0.25;
/// Above this part of what they want, threads in the fair class have little competition.
const SATISFIED_SHARE: f64 = 0.75;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum SchedulingClass {
    /// The usual class, with a slightly higher nice value.
    #[default]
    Fair,
    /// `SCHED_IDLE`.
    Idle,
}

/// What the threads have done during one measurement.
#[derive(Debug, Clone, Copy)]
pub(super) struct ThreadUsage {
    pub(super) elapsed: Duration,
    /// The processor time of all threads together.
    pub(super) running: Duration,
    /// The processors that they wanted at its end.
    pub(super) wanted: usize,
}

#[derive(Debug, Default)]
pub(super) struct PriorityState {
    class: SchedulingClass,
    /// The time in this class.
    held: Duration,
}

impl PriorityState {
    /// The class for the next measurement.
    pub(super) fn step(&mut self, usage: ThreadUsage) -> SchedulingClass {
        self.held += usage.elapsed;
        let used = usage.running.div_duration_f64(usage.elapsed);
        let share = used / usage.wanted.max(1) as f64;
        let is_idle = match self.class {
            SchedulingClass::Idle => share >= STARVED_SHARE,
            SchedulingClass::Fair => {
                used >= STARVED_SHARE && (share >= SATISFIED_SHARE || self.held >= FAIR_TIME)
            }
        };
        let class = if is_idle { SchedulingClass::Idle } else { SchedulingClass::Fair };
        if class != self.class {
            *self = PriorityState { class, held: Duration::ZERO };
        }
        class
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use SchedulingClass::{Fair, Idle};

    /// The classes in 100 measurements, if two threads get so many processors in each class.
    fn classes(in_fair: f64, in_idle: f64) -> Vec<SchedulingClass> {
        let (mut state, elapsed) = (PriorityState::default(), Duration::from_millis(20));
        let mut step = || {
            let processors = if state.class == Fair { in_fair } else { in_idle };
            state.step(ThreadUsage { elapsed, running: elapsed.mul_f64(processors), wanted: 2 })
        };
        (0..100).map(|_| step()).collect()
    }

    #[test]
    fn threads_that_get_time_in_the_idle_class_stay_there() {
        assert_eq!(classes(1.9, 1.7), [Idle; 100]);
        assert_eq!(classes(1.2, 0.8)[9..], [Idle; 91]);
    }

    #[test]
    fn starved_threads_spend_nine_tenths_of_the_time_in_the_fair_class() {
        assert_eq!(classes(0.8, 0.006).iter().filter(|class| **class == Fair).count(), 91);
    }

    #[test]
    fn threads_with_little_work_stay_in_the_fair_class() {
        assert_eq!(classes(0.1, 0.1), [Fair; 100]);
    }
}
