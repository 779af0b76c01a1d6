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
use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag, Visitor};
use std::sync::OnceLock;
use triomphe::Arc;

const SOURCE_BYTES_MAX: usize = 4_096;
const COMPILED_BYTES_MAX: usize = 1 << 20;
const CACHE_BYTES: usize = 256 << 10;
/// A text up to this length is charged once, without counting.
const SHORT_TEXT_BYTES: usize = 128;

/// The number of code points.
const UNICODE_WIDTH: usize = 0x11_0000;

/// The work that is left for compiling the regular expressions of one program or one encoded
/// value. A compiled byte and a case-folded code point each cost 1.
pub(crate) struct RegexBudget(usize);

impl Default for RegexBudget {
    fn default() -> RegexBudget {
        RegexBudget(16 << 20)
    }
}

impl RegexBudget {
    pub(crate) fn spend(&mut self, cost: usize) -> Result<(), String> {
        let left = self.0.checked_sub(cost);
        self.0 = left.unwrap_or(0);
        left.map(drop).ok_or_else(|| "the regular expressions take too long to compile; use fewer, or no wide classes after `(?i)`".to_owned())
    }
}

/// Adds up the code points that `(?i)` makes the compiler visit. It folds a class again for each
/// bracket and each set operation around it.
#[derive(Default)]
struct CaseFolding {
    is_on: bool,
    depth: usize,
    width: usize,
}

impl Visitor for CaseFolding {
    type Output = usize;
    type Err = ();

    fn finish(self) -> Result<usize, ()> {
        Ok(if self.is_on { self.width } else { 0 })
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), ()> {
        let sets_flag = |flags: &ast::Flags| flags.flag_state(Flag::CaseInsensitive) == Some(true);
        match node {
            Ast::Flags(set) => self.is_on |= sets_flag(&set.flags),
            Ast::Group(group) => self.is_on |= group.flags().is_some_and(sets_flag),
            Ast::ClassUnicode(_) => self.width += UNICODE_WIDTH,
            Ast::ClassBracketed(_) => self.depth = 1,
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), ()> {
        self.width += self.depth
            * match item {
                ClassSetItem::Range(range) => {
                    (range.end.c as usize).saturating_sub(range.start.c as usize)
                }
                ClassSetItem::Unicode(_) => 2 * UNICODE_WIDTH,
                ClassSetItem::Perl(class) if !class.negated => UNICODE_WIDTH / 7,
                ClassSetItem::Perl(_) => UNICODE_WIDTH,
                ClassSetItem::Ascii(class) if class.negated => UNICODE_WIDTH,
                ClassSetItem::Bracketed(class) if class.negated => UNICODE_WIDTH,
                _ => 1,
            };
        self.depth += usize::from(matches!(item, ClassSetItem::Bracketed(_)));
        Ok(())
    }

    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), ()> {
        self.depth += 1;
        Ok(())
    }
}

/// A compiled regular expression.
pub struct RegexPattern {
    regex: Regex,
    counter: DFA,
    folded_width: usize,
    /// The expression that matches only whole texts.
    anchored: OnceLock<Value>,
}

impl RegexPattern {
    pub(crate) fn compile(source: &str, budget: &mut RegexBudget) -> Result<Value, String> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err(format!("the regular expression is longer than {SOURCE_BYTES_MAX} bytes"));
        }
        // The builder below reports wrong syntax.
        let tree = ast::parse::ParserBuilder::new().nest_limit(32).build().parse(source).ok();
        let folded_width =
            tree.and_then(|tree| ast::visit(&tree, CaseFolding::default()).ok()).unwrap_or(0);
        budget.spend(folded_width + 1)?;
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
        let pattern = RegexPattern { regex, counter, folded_width, anchored: OnceLock::new() };
        budget.spend(pattern.size_bytes())?;
        Ok(Value::Regex(Arc::new(pattern)))
    }

    /// Compiles while a program runs.
    pub(crate) fn compile_for_fuel(source: &str, meter: &mut Meter) -> Result<Value, Raised> {
        let mut budget = RegexBudget::default();
        let compiled = RegexPattern::compile(source, &mut budget)?;
        meter.charge(RegexBudget::default().0 - budget.0).map(|()| compiled)
    }

    /// The same expression for whole texts. The first use pays for compiling it.
    pub(crate) fn anchored(&self, meter: &mut Meter) -> Result<Value, Raised> {
        if let Some(anchored) = self.anchored.get() {
            return Ok(anchored.clone());
        }
        let anchored =
            RegexPattern::compile_for_fuel(&format!(r"\A(?:{})\z", self.as_str()), meter)?;
        Ok(self.anchored.get_or_init(|| anchored).clone())
    }

    /// The part of a [`RegexBudget`] that compiling has taken.
    pub(crate) fn cost(&self) -> usize {
        self.folded_width + 1 + self.size_bytes()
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
