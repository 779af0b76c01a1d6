//! Compares collections with `VecDeque` and `BTreeMap`, and checks the laws of the order.

use crate::world::{compile, evaluate, rounds, seeded};
use proptest::collection::vec;
use proptest::prelude::*;
use pyralog_batuta::{Machine, MachineLimits, Program, RunResult, Value};
use std::collections::{BTreeMap, VecDeque};

const FUNCTIONS: &str = "
    (defn push-back [s items] (into (vec s) items))
    (defn push-front [s items] (reduce #(cons %2 %1) s items))
    (defn skip [s n] (drop n s))
    (defn prefix [s n] (take n s))
    (defn put [s i x] (assoc (vec s) i x))
    (defn views [s] [(map identity s) (for [x s] x) (reverse (reverse s))])
    (defn put-all [m entries] (into m entries))
    (defn remove-all [m ks] (apply dissoc m ks))
    (defn look-up [m ks] (map m ks))";

fn call(program: &Program, name: &str, arguments: Vec<Value>) -> Value {
    let mut machine = Machine::new(MachineLimits::default());
    machine.start(program.global(name).unwrap(), arguments);
    match machine.run(program, u64::MAX) {
        RunResult::Done(value) => value,
        other => panic!("{name}: {other:?}"),
    }
}

/// Some elements own memory, so that a wrong size shows.
fn element(number: usize) -> Value {
    match number % 3 {
        0 => Value::from(format!("the long string number {number}")),
        _ => Value::Int(number as i64),
    }
}

#[test]
fn sequences_behave_as_deques_and_earlier_versions_stay() {
    let program = compile(FUNCTIONS);
    let amounts = prop_oneof![4 => 0..70usize, 1 => 0..5_000usize];
    let changes = vec((0..5u8, amounts, any::<bool>()), 1..20);
    let check = |changes: Vec<(u8, usize, bool)>| {
        let (mut value, mut model, mut versions) = (Value::vector([]), VecDeque::new(), Vec::new());
        for (kind, amount, keeps_version) in changes {
            versions.extend(keeps_version.then(|| (value.clone(), model.clone())));
            let (items, count) = ((0..amount).map(element), Value::Int(amount as i64));
            value = match kind {
                0 => {
                    model.extend(items.clone());
                    call(&program, "push-back", vec![value, Value::vector(items)])
                }
                1 => {
                    items.clone().for_each(|item| model.push_front(item));
                    call(&program, "push-front", vec![value, Value::vector(items)])
                }
                2 => {
                    model.drain(..amount.min(model.len()));
                    call(&program, "skip", vec![value, count])
                }
                3 if amount < model.len() => {
                    model[amount] = element(amount + 1);
                    call(&program, "put", vec![value, count, element(amount + 1)])
                }
                _ => {
                    model.truncate(50 * amount);
                    call(&program, "prefix", vec![value, Value::Int(50 * amount as i64)])
                }
            };
        }
        for (value, model) in versions.into_iter().chain([(value, model)]) {
            prop_assert!(value.items().unwrap().eq(&model));
            prop_assert_eq!(value.size_bytes(), Value::vector(model.iter().cloned()).size_bytes());
            for view in call(&program, "views", vec![value]).items().unwrap() {
                prop_assert!(view.items().unwrap().eq(&model));
            }
        }
        Ok(())
    };
    seeded(rounds(100)).run(&changes, check).unwrap();
}

#[test]
fn maps_behave_as_sorted_maps_and_earlier_versions_stay() {
    let program = compile(FUNCTIONS);
    let keys = prop_oneof![vec(0..40usize, 0..60), vec(0..600usize, 0..600)];
    let changes = vec((any::<bool>(), keys, any::<bool>()), 1..15);
    let check = |changes: Vec<(bool, Vec<usize>, bool)>| {
        let (mut value, mut model, mut versions) = (Value::map([]), BTreeMap::new(), Vec::new());
        for (turn, (inserts, keys, keeps_version)) in changes.into_iter().enumerate() {
            versions.extend(keeps_version.then(|| (value.clone(), model.clone())));
            value = if inserts {
                let entries = keys.iter().map(|key| (element(*key), element(key + turn)));
                model.extend(entries.clone());
                call(
                    &program,
                    "put-all",
                    vec![
                        value,
                        Value::vector(entries.map(|(key, value)| Value::vector([key, value]))),
                    ],
                )
            } else {
                keys.iter().for_each(|key| _ = model.remove(&element(*key)));
                call(
                    &program,
                    "remove-all",
                    vec![value, Value::vector(keys.into_iter().map(element))],
                )
            };
        }
        for (value, model) in versions.into_iter().chain([(value, model)]) {
            prop_assert!(value.entries().unwrap().eq(&model));
            prop_assert_eq!(value.size_bytes(), Value::map(model.clone()).size_bytes());
            let expected = (0..50).map(|key| model.get(&element(key)).cloned().unwrap_or_default());
            prop_assert_eq!(
                call(&program, "look-up", vec![value, Value::vector((0..50).map(element))]),
                Value::vector(expected)
            );
        }
        Ok(())
    };
    seeded(rounds(100)).run(&changes, check).unwrap();
}

#[test]
fn the_order_is_total() {
    let ascending = evaluate(
        "[nil false true ##-Inf (- (math/pow 10 400)) -1e300 -9223372036854775809 -9223372036854775808
          -9223372036854775808.0 -1 -1.0 -1/3 -0.3333333333333333 0 0.0 5e-324 1/3 1/2 0.5
          9007199254740992 9007199254740992.0 9007199254740993 9007199254740994.0 9223372036854775807
          9223372036854775808 9223372036854775808.0 1e308 (math/pow 10 400) ##Inf ##NaN
          \"\" \"\\u{0}\" \"a\" \"a\\u{0}\" \"aaaaaaaaaaaaaa\" \"aaaaaaaaaaaaaaa\" \"b\" \"é\" (bytes \"\") (bytes \"a\")
          :a :aaaaaaaaaaaaaaaaaa :b 'a () [nil] '(1) [1 1] [1.0] {} {1 1} {1 2} {2 0} #{} #{1} dec inc
          (fn [] 1) (fn [] 0) #\"a\" #\"b\" (self)]",
    );
    let values: Vec<&Value> = ascending.items().unwrap().collect();
    for (i, left) in values.iter().enumerate() {
        for (j, right) in values.iter().enumerate() {
            assert_eq!(left.cmp(right), i.cmp(&j), "{left} and {right}");
        }
    }
}

fn data() -> impl Strategy<Value = Value> {
    let atom = prop_oneof![
        Just(Value::Nil),
        any::<bool>().prop_map(Value::Bool),
        any::<i64>().prop_map(Value::Int),
        any::<i128>().prop_map(Value::integer),
        any::<u64>().prop_map(|bits| Value::Float(f64::from_bits(bits))),
        vec(any::<char>(), 0..20).prop_map(|text| Value::from(String::from_iter(text))),
        "[a-z][a-z0-9-]{0,20}".prop_map(|name| Value::keyword(&name)),
    ];
    atom.prop_recursive(4, 100, 40, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..40).prop_map(Value::vector),
            vec(inner.clone(), 0..5).prop_map(Value::list),
            vec(inner.clone(), 0..5).prop_map(Value::set),
            vec((inner.clone(), inner), 0..30).prop_map(Value::map),
        ]
    })
}

#[test]
fn printed_and_encoded_values_come_back() {
    let program = Program::empty();
    let check = |value: Value| {
        prop_assert_eq!(&evaluate(&format!("'{value}")), &value);
        let decoded = Value::decode(&value.encode(&program).unwrap(), &program).unwrap();
        prop_assert_eq!(decoded.to_string(), value.to_string());
        prop_assert!(!value.brief(50).contains(char::is_control) && value.brief(50).len() <= 53);
        Ok(())
    };
    seeded(rounds(200)).run(&data(), check).unwrap();
}
