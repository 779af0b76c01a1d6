//! The total order of all values. It is the same in every run and on every node.

use super::{Value, number};
use std::cmp::Ordering;

impl Ord for Value {
    #[inline]
    fn cmp(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Int(left), Value::Int(right)) => left.cmp(right),
            _ => compare(self, other),
        }
    }
}

impl PartialOrd for Value {
    #[inline]
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    #[inline]
    fn eq(&self, other: &Value) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

fn rank(value: &Value) -> u8 {
    match value {
        Value::Nil => 0,
        Value::Bool(_) => 1,
        Value::Int(_) | Value::Big(_) | Value::Ratio(_) | Value::Float(_) => 2,
        Value::ShortString(_) | Value::String(_) => 3,
        Value::Bytes(_) => 4,
        Value::ShortKeyword(_) | Value::Keyword(_) => 5,
        Value::Symbol(_) => 6,
        Value::List(_) | Value::Vector(_) => 7,
        Value::Map(_) => 8,
        Value::Set(_) => 9,
        Value::Native(_) => 10,
        Value::Function(_) => 11,
        Value::Definition(_) => 12,
        Value::Regex(_) => 13,
        Value::Actor(_) => 14,
    }
}

fn compare(left: &Value, right: &Value) -> Ordering {
    use Value::*;
    match (left, right) {
        (ShortKeyword(left), ShortKeyword(right)) | (ShortString(left), ShortString(right)) => {
            left.sort_key().cmp(&right.sort_key())
        }
        _ if rank(left) != rank(right) => rank(left).cmp(&rank(right)),
        _ if left.identity().is_some() && left.identity() == right.identity() => Ordering::Equal,
        (Nil, _) => Ordering::Equal,
        (Bool(left), Bool(right)) => left.cmp(right),
        (ShortString(_) | String(_) | ShortKeyword(_) | Keyword(_), _) => {
            left.as_name().cmp(&right.as_name())
        }
        (Bytes(left), Bytes(right)) => left.cmp(right),
        (Symbol(left), Symbol(right)) => left.name.cmp(&right.name),
        (List(left) | Vector(left), List(right) | Vector(right)) => left.iter().cmp(right.iter()),
        (Map(left), Map(right)) | (Set(left), Set(right)) => left.iter().cmp(right.iter()),
        (Native(left), Native(right)) => left.name.cmp(right.name),
        (Function(left), Function(right)) => (left.code, left.origin, &left.captured).cmp(&(
            right.code,
            right.origin,
            &right.captured,
        )),
        (Regex(left), Regex(right)) => left.as_str().cmp(right.as_str()),
        (Definition(left), Definition(right)) | (Actor(left), Actor(right)) => {
            left.as_str().cmp(right.as_str())
        }
        _ => compare_numbers(left, right),
    }
}

/// Numbers sort by value, an exact number before the equal float, and NaN last.
fn compare_numbers(left: &Value, right: &Value) -> Ordering {
    let is_float = |number: &Value| matches!(number, Value::Float(_));
    let is_nan = |number: &Value| matches!(number, Value::Float(float) if float.is_nan());
    match number::compare(left, right) {
        Some(order) => order.then(is_float(left).cmp(&is_float(right))),
        None => is_nan(left).cmp(&is_nan(right)),
    }
}
