//! Regular expressions whose searches are charged as fuel.
//!
//! One search takes linear time, but it may read far beyond its match. Finding all matches can
//! therefore take quadratic time. Before each search in a long text, a lazy DFA counts the bytes
//! that the search will read.

use super::Value;
use crate::machine::meter::{Meter, Raised};
use regex::{Captures, Regex, RegexBuilder};
use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use triomphe::Arc;

const SOURCE_BYTES_MAX: usize = 4_096;
const COMPILED_BYTES_MAX: usize = 1 << 20;
const CACHE_BYTES: usize = 256 << 10;
/// A text up to this length is charged once, without counting.
const SHORT_TEXT_BYTES: usize = 128;

/// A compiled regular expression.
pub struct RegexPattern {
    regex: Regex,
    counter: DFA,
}

impl RegexPattern {
    pub(crate) fn compile(source: &str) -> Result<Value, String> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err(format!("the regular expression is longer than {SOURCE_BYTES_MAX} bytes"));
        }
        let too_large = || "the regular expression is too large when it is compiled".to_owned();
        let regex = RegexBuilder::new(source)
            .size_limit(COMPILED_BYTES_MAX)
            .dfa_size_limit(CACHE_BYTES)
            .nest_limit(32)
            .build()
            .map_err(|error| match error {
                regex::Error::Syntax(drawing) => {
                    let cause = drawing.rsplit("error: ").next().unwrap_or_default();
                    format!("the regular expression is invalid: {cause}")
                }
                _ => too_large(),
            })?;
        if regex.captures_len() > 64 {
            return Err("the regular expression has more than 63 groups".to_owned());
        }
        let config = DFA::config()
            .unicode_word_boundary(true)
            .cache_capacity(CACHE_BYTES)
            .skip_cache_capacity_check(true);
        let counter = DFA::builder()
            .configure(config)
            .thompson(thompson::Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX)))
            .build(source)
            .map_err(|_| too_large())?;
        Ok(Value::Regex(Arc::new(RegexPattern { regex, counter })))
    }

    pub(crate) fn as_str(&self) -> &str {
        self.regex.as_str()
    }

    pub(crate) fn size_bytes(&self) -> usize {
        (16 << 10) + 4 * self.counter.get_nfa().memory_usage()
    }

    /// Calls `found` for each match until it returns `false`.
    pub(crate) fn for_each_match<'t>(
        &self,
        text: &'t str,
        meter: &mut Meter,
        mut found: impl FnMut(&Captures<'t>, &mut Meter) -> Result<bool, Raised>,
    ) -> Result<(), Raised> {
        // The slowest engine visits every state for every byte.
        let steps_per_byte = 1 + self.counter.get_nfa().states().len() / 64;
        let mut cache = None;
        if text.len() <= SHORT_TEXT_BYTES {
            meter.charge(text.len() * steps_per_byte)?;
        } else {
            meter.charge(64 * steps_per_byte)?;
            cache = Some(self.counter.create_cache());
        }
        let mut matches = self.regex.captures_iter(text);
        let mut from = 0;
        loop {
            if let Some(cache) = &mut cache {
                self.charge_search(text, from, cache, steps_per_byte, meter)?;
            }
            meter.charge(8)?;
            let Some(groups) = matches.next() else { return Ok(()) };
            from = groups.get_match().end();
            if !found(&groups, meter)? {
                return Ok(());
            }
        }
    }

    fn charge_search(
        &self,
        text: &str,
        from: usize,
        cache: &mut Cache,
        steps_per_byte: usize,
        meter: &mut Meter,
    ) -> Result<(), Raised> {
        let rest = &text.as_bytes()[from..];
        let mut state =
            self.counter.start_state_forward(cache, &Input::new(text).range(from..)).ok();
        for (read, byte) in rest.iter().enumerate() {
            match state {
                Some(current) if current.is_dead() => break,
                Some(current) if !current.is_quit() => {
                    meter.charge(steps_per_byte)?;
                    state = self.counter.next_state(cache, current, *byte).ok();
                }
                // A DFA cannot decide `\b` beside a character outside ASCII.
                _ => return meter.charge((rest.len() - read).saturating_mul(steps_per_byte)),
            }
        }
        Ok(())
    }
}
