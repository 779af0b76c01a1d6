//! The functions that are written in Rust.
//!
//! No native function calls back into the machine. A function that takes a function is an
//! [`Iteration`], and a function with an effect only describes it. Each function pays for its work
//! and checks the size of its result before it allocates.

pub(crate) mod collections;
mod destructuring;
mod effects;
mod encodings;
mod format;
pub(crate) mod iteration;
mod numbers;
pub(crate) mod records;
pub(crate) mod results;
mod sequences;
pub(crate) mod sql;
mod strings;
mod times;
mod values;

use crate::effect::ProgramEffect;
use crate::machine::meter::{Meter, Raised};
use crate::program::Program;
use crate::value::Value;
use iteration::Iteration;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Any number of arguments.
const MANY: usize = usize::MAX;

pub(crate) type Outcome<T = Value> = Result<T, Raised>;
/// A function without effects. It may move its arguments, and change them in place if they have no
/// other owner.
pub(crate) type PureFunction = fn(&mut [Value], &mut Meter) -> Outcome;
type EffectFunction = fn(&mut [Value], &mut Meter, &Program) -> Outcome<ProgramEffect>;
type IterationFunction = fn(&mut [Value], &mut Meter) -> Outcome<Iteration>;

/// A function that is written in Rust.
pub struct Native {
    pub(crate) name: &'static str,
    arguments_min: usize,
    arguments_max: usize,
    pub(crate) body: NativeBody,
    /// The text for `doc`: one line with the signature, and one with the description.
    pub(crate) documentation: &'static str,
}

#[derive(Clone, Copy)]
pub(crate) enum NativeBody {
    Pure(PureFunction),
    Effect(EffectFunction),
    Iteration(IterationFunction),
}

impl Native {
    const fn new(
        name: &'static str,
        arity: (usize, usize),
        documentation: &'static str,
        body: NativeBody,
    ) -> Native {
        Native { name, arguments_min: arity.0, arguments_max: arity.1, body, documentation }
    }

    pub(crate) fn usage(&self) -> &'static str {
        self.documentation.lines().next().unwrap_or_default()
    }

    #[inline]
    pub(crate) fn check_arity(&self, count: usize) -> Outcome<()> {
        if (self.arguments_min..=self.arguments_max).contains(&count) {
            Ok(())
        } else {
            Err(self.wrong_arity(count))
        }
    }

    #[cold]
    fn wrong_arity(&self, count: usize) -> Raised {
        let accepted = match (self.arguments_min, self.arguments_max) {
            (min, MANY) => format!("at least {min}"),
            (min, max) if min == max => min.to_string(),
            (min, max) if min + 1 == max => format!("{min} or {max}"),
            (min, max) => format!("{min} to {max}"),
        };
        arity_message(self.name, &accepted, count).into()
    }
}

pub(crate) fn arity_message(function: &str, accepted: &str, count: usize) -> String {
    let noun = if matches!(accepted, "1" | "at least 1") { "argument" } else { "arguments" };
    format!("{function} takes {accepted} {noun}, not {count}")
}

const fn pure(
    name: &'static str,
    arity: (usize, usize),
    documentation: &'static str,
    function: PureFunction,
) -> Native {
    Native::new(name, arity, documentation, NativeBody::Pure(function))
}

pub(crate) fn all() -> impl Iterator<Item = &'static Native> {
    let tables = [
        numbers::NATIVES,
        values::NATIVES,
        collections::NATIVES,
        sequences::NATIVES,
        iteration::NATIVES,
        strings::NATIVES,
        encodings::NATIVES,
        times::NATIVES,
        destructuring::NATIVES,
        results::NATIVES,
        sql::NATIVES,
        effects::NATIVES,
    ];
    tables.into_iter().flatten()
}

pub(crate) fn find(name: &str) -> Option<&'static Native> {
    static BY_NAME: LazyLock<BTreeMap<&str, &Native>> =
        LazyLock::new(|| all().map(|native| (native.name, native)).collect());
    BY_NAME.get(name).copied()
}

/// Checks the patterns and time zones that a call passes as string literals.
pub(crate) fn check_literals(function: &str, arguments: &[Value]) -> Result<(), String> {
    match (function, arguments) {
        ("format", [pattern, values @ ..]) if let Some(pattern) = pattern.as_str() => {
            format::check_pattern(pattern, values.len())
        }
        _ => times::check_literals(function, arguments),
    }
}

/// Conversions of arguments. Their faults name the running function.
impl Meter {
    #[inline]
    fn integer(&self, value: &Value) -> Outcome<i64> {
        value.as_int().ok_or_else(|| {
            self.needs(
                if matches!(value, Value::Big(_)) { "an integer of 64 bits" } else { "an integer" },
                value,
            )
        })
    }

    /// A number of elements. A negative number counts as 0.
    fn amount(&self, value: &Value) -> Outcome<usize> {
        Ok(usize::try_from(self.integer(value)?).unwrap_or(0))
    }

    fn natural<T: TryFrom<i64>>(&self, value: &Value, expected: &str) -> Outcome<T> {
        value
            .as_int()
            .and_then(|number| number.try_into().ok())
            .ok_or_else(|| self.needs(expected, value))
    }

    fn float(&self, value: &Value) -> Outcome<f64> {
        value.as_float().ok_or_else(|| self.needs("a number", value))
    }

    /// Converts an argument to a string, and charges fuel for reading it.
    fn text<'v>(&mut self, value: &'v Value) -> Outcome<&'v str> {
        let text = value.as_str().ok_or_else(|| self.needs("a string", value))?;
        self.charge_text(text.len()).map(|()| text)
    }

    fn name(&self, value: &Value) -> Outcome<String> {
        value.as_name().map(str::to_owned).ok_or_else(|| self.needs("a keyword or a string", value))
    }
}
