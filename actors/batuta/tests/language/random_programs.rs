//! Compares the compiler and the machine with a tree interpreter, on random programs.
//!
//! All values are vectors of integers, which native functions change in place. A register that is
//! taken too early or overwritten therefore changes the result.

use crate::world::{Dice, compile, rounds};
use pyralog_batuta::{Machine, MachineLimits, RunResult, Value};
use std::fmt;

/// The program has this many variables. Inner bindings shadow them.
const VARIABLES: usize = 3;

type Inner = Box<Expression>;
type Environment = [Vec<i64>; VARIABLES];

enum Expression {
    Variable(usize),
    Literal(i64),
    /// Appends the length of the second vector to the first.
    Append(Inner, Inner),
    Rest(Inner),
    IfShorter([Inner; 4]),
    Let(usize, Inner, Inner),
    /// Two turns of a loop over two variables: their starts, their next values, and the result.
    Loop(usize, [Inner; 5]),
    /// Makes a closure, then binds a variable, then calls the closure.
    Closure(usize, Inner, usize, Inner),
    /// Binds the rest of a vector that has at least two elements.
    Match(usize, [Inner; 3]),
}

impl Expression {
    fn random(dice: &mut Dice, depth: usize) -> Inner {
        let (kind, name, other) = (
            dice.below(if depth == 0 { 4 } else { 12 }),
            dice.below(VARIABLES),
            dice.below(VARIABLES),
        );
        let mut inner = || Expression::random(dice, depth - 1);
        Box::new(match kind {
            0..=2 => Expression::Variable(name),
            3 => Expression::Literal(name as i64),
            4 | 5 => Expression::Append(inner(), inner()),
            6 => Expression::Rest(inner()),
            7 => Expression::IfShorter(std::array::from_fn(|_| inner())),
            8 => Expression::Let(name, inner(), inner()),
            9 => Expression::Loop(name, std::array::from_fn(|_| inner())),
            10 => Expression::Closure(name, inner(), other, inner()),
            _ => Expression::Match(name, std::array::from_fn(|_| inner())),
        })
    }

    fn value(&self, outer: &Environment) -> Vec<i64> {
        let with = |environment: &Environment, name: usize, value: Vec<i64>| {
            let mut inner = environment.clone();
            inner[name % VARIABLES] = value;
            inner
        };
        match self {
            Expression::Variable(name) => outer[*name].clone(),
            Expression::Literal(number) => vec![*number],
            Expression::Append(vector, other) => {
                [vector.value(outer), vec![other.value(outer).len() as i64]].concat()
            }
            Expression::Rest(vector) => vector.value(outer).into_iter().skip(1).collect(),
            Expression::IfShorter([a, b, then, otherwise]) => {
                if a.value(outer).len() < b.value(outer).len() {
                    then.value(outer)
                } else {
                    otherwise.value(outer)
                }
            }
            Expression::Let(name, value, body) => {
                body.value(&with(outer, *name, value.value(outer)))
            }
            Expression::Loop(name, [first, second, next_first, next_second, result]) => {
                let mut inner = with(outer, *name, first.value(outer));
                inner = with(&inner, name + 1, second.value(&inner));
                for _ in 0..2 {
                    inner = with(
                        &with(&inner, *name, next_first.value(&inner)),
                        name + 1,
                        next_second.value(&inner),
                    );
                }
                result.value(&inner)
            }
            Expression::Closure(name, body, _, argument) => {
                body.value(&with(outer, *name, argument.value(outer)))
            }
            Expression::Match(name, [value, matched, otherwise]) => {
                match value.value(outer).split_at_checked(2) {
                    Some((_, rest)) => matched.value(&with(outer, *name, rest.to_vec())),
                    None => otherwise.value(outer),
                }
            }
        }
    }
}

impl fmt::Display for Expression {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expression::Variable(name) => write!(out, "v{name}"),
            Expression::Literal(number) => write!(out, "[{number}]"),
            Expression::Append(vector, other) => write!(out, "(conj {vector} (count {other}))"),
            Expression::Rest(vector) => write!(out, "(rest {vector})"),
            Expression::IfShorter([a, b, then, otherwise]) => {
                write!(out, "(if (< (count {a}) (count {b})) {then} {otherwise})")
            }
            Expression::Let(name, value, body) => write!(out, "(let [v{name} {value}] {body})"),
            Expression::Loop(name, [first, second, next_first, next_second, result]) => write!(
                out,
                "(loop [i 0 v{name} {first} v{} {second}] (if (< i 2) (recur (inc i) {next_first} {next_second}) {result}))",
                (name + 1) % VARIABLES
            ),
            Expression::Closure(name, body, other, argument) => {
                write!(out, "(let [f (fn [v{name}] {body}) v{other} {argument}] (f v{other}))")
            }
            Expression::Match(name, [value, matched, otherwise]) => {
                write!(out, "(match {value} [_ _ & v{name}] -> {matched} _ -> {otherwise})")
            }
        }
    }
}

#[test]
fn random_programs_have_the_value_of_their_tree() {
    let vector = |numbers: &Vec<i64>| Value::vector(numbers.iter().copied().map(Value::Int));
    let start: Environment = [vec![10], vec![20, 21], vec![30, 31, 32]];
    let mut machine = Machine::new(MachineLimits::default());
    for seed in 0..u64::from(rounds(3_000)) {
        let expression = Expression::random(&mut Dice(seed << 32), 4);
        let program = compile(&format!("(defn main [v0 v1 v2] {expression})"));
        machine.start(program.global("main").unwrap(), start.iter().map(vector).collect());
        // Small slices stop the machine at every place where it can stop.
        let result = loop {
            match machine.run(&program, 1 + seed % 5) {
                RunResult::OutOfFuel => {}
                RunResult::Done(value) => break value,
                other => panic!("{expression}: {other:?}"),
            }
        };
        assert_eq!(result, vector(&expression.value(&start)), "seed {seed}: {expression}");
    }
}
