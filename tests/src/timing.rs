//! Time limits that a busy machine can miss.
//!
//! A test of the soak collects its missed limits and reports them last. So its failure says whether all
//! checks of data have passed.

/// The time limits that a test has missed.
#[derive(Debug, Default)]
#[must_use = "call `finish` at the end of the test"]
pub struct TimeLimits(Vec<String>);

impl TimeLimits {
    /// Notes a missed limit unless `is_kept`.
    pub fn check(&mut self, is_kept: bool, what: impl Into<String>) {
        if !is_kept {
            self.0.push(what.into());
        }
    }

    /// Ends the test. It must be its last statement.
    ///
    /// # Panics
    /// A limit was missed.
    #[track_caller]
    pub fn finish(self) {
        assert!(self.0.is_empty(), "only time limits were missed:\n{}", self.0.join("\n"));
    }
}
