//! Functions on the elements of a collection in their order. They return a list for a list, and a
//! vector for everything else.

use super::collections::{at_index, count, editable, insert};
use super::{MANY, Native, Outcome, pure};
use crate::machine::meter::Meter;
use crate::value::number::{Arithmetic, Comparison};
use crate::value::sequence::Sequence;
use crate::value::table::SortedTable;
use crate::value::{SLOT_BYTES, Value};
use std::mem;
use triomphe::Arc;

/// The size of `[key value]` in a sequence.
const PAIR_BYTES: usize = 160;

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    pure("first", (1, 1), "(first coll)\nThe first element, or nil.", |a, m| element(&a[0], 0, m)),
    pure("second", (1, 1), "(second coll)\nThe second element, or nil.", |a, m| element(&a[0], 1, m)),
    pure("last", (1, 1), "(last coll)\nThe last element, or nil.", |a, m| element(&a[0], count(&a[0], m)?.saturating_sub(1), m)),
    pure("rest", (1, 1), "(rest coll)\nThe elements after the first.", |a, m| drop_first(1, &mut a[0], m)),
    pure("butlast", (1, 1), "(butlast coll)\nThe elements before the last.", |a, m| take_first(count(&a[0], m)?.saturating_sub(1), &mut a[0], m)),
    pure("take", (2, 2), "(take n coll)\nThe first n elements.", |a, m| take_first(m.amount(&a[0])?, &mut a[1], m)),
    pure("drop", (2, 2), "(drop n coll)\nThe elements after the first n.", |a, m| drop_first(m.amount(&a[0])?, &mut a[1], m)),
    pure("cons", (2, 2), "(cons value coll)\nA list of the value and the elements.", cons),
    pure("concat", (0, MANY), "(concat colls…)\nThe elements of all collections.", concat),
    pure("range", (1, 3), "(range end) or (range start end step?)\nThe numbers from start, or 0, up to but without end.", range),
    pure("repeat", (2, 2), "(repeat n value)\nA vector with the value n times.", repeat),
    pure("reverse", (1, 1), "(reverse coll)\nThe elements from the last to the first.", reverse),
    pure("distinct", (1, 1), "(distinct coll)\nThe first occurrence of each element.", distinct),
    pure("partition", (2, 3), "(partition n step? coll)\nGroups of n elements. An incomplete group is left out.", |a, m| partition(a, false, m)),
    pure("partition-all", (2, 3), "(partition-all n step? coll)\nGroups of n elements. The last groups may be shorter.", |a, m| partition(a, true, m)),
    pure("%sort", (2, 2), "", sort),
];

/// The elements of a collection. A map has `[key value]`, a string has strings of one character,
/// and bytes have integers.
#[inline]
pub(super) fn elements(collection: Value, meter: &mut Meter) -> Outcome<Arc<Sequence>> {
    match collection {
        Value::List(items) | Value::Vector(items) => Ok(items),
        other => converted(&other, meter).map(Arc::new),
    }
}

fn converted(collection: &Value, meter: &mut Meter) -> Outcome<Sequence> {
    let bytes = if matches!(collection, Value::Map(_)) { PAIR_BYTES } else { SLOT_BYTES };
    meter.charge_elements(count(collection, meter)?, bytes)?;
    Ok(match collection {
        Value::Map(table) => table.iter().map(pair).collect(),
        Value::Set(table) => table.keys().cloned().collect(),
        Value::Bytes(bytes) => bytes.iter().map(|byte| Value::Int((*byte).into())).collect(),
        _ => {
            let characters = collection.as_str().unwrap_or_default().chars();
            characters.map(|character| Value::string(character.encode_utf8(&mut [0; 4]))).collect()
        }
    })
}

fn pair((key, value): (&Value, &Value)) -> Value {
    Value::vector([key.clone(), value.clone()])
}

/// Takes the elements of an argument, and says whether it was a list.
pub(super) fn take_elements(
    argument: &mut Value,
    meter: &mut Meter,
) -> Outcome<(Arc<Sequence>, bool)> {
    let is_list = matches!(argument, Value::List(_));
    Ok((elements(mem::take(argument), meter)?, is_list))
}

pub(super) fn append_all(
    target: &mut Sequence,
    collection: Value,
    meter: &mut Meter,
) -> Outcome<()> {
    let items = elements(collection, meter)?;
    meter.check_size(target.size_bytes().saturating_add(items.size_bytes()))?;
    meter.charge(1 + items.len())?;
    items.iter().for_each(|item| target.push_back(item.clone()));
    Ok(())
}

fn element(collection: &Value, index: usize, meter: &mut Meter) -> Outcome {
    let found = match collection {
        Value::Map(table) => meter.charge(2 + index).map(|()| table.iter().nth(index).map(pair))?,
        Value::Set(table) => meter.charge(2 + index).map(|()| table.keys().nth(index).cloned())?,
        _ => count(collection, meter).and_then(|_| at_index(collection, index, meter))?,
    };
    Ok(found.unwrap_or_default())
}

fn take_first(count: usize, collection: &mut Value, meter: &mut Meter) -> Outcome {
    let (items, is_list) = take_elements(collection, meter)?;
    meter.charge(count.min(items.len()))?;
    Ok(items.iter().take(count).cloned().collect::<Sequence>().into_value(is_list))
}

fn drop_first(count: usize, collection: &mut Value, meter: &mut Meter) -> Outcome {
    let (mut items, is_list) = take_elements(collection, meter)?;
    meter.charge(count.min(items.len()))?;
    editable(&mut items, meter)?.drop_front(count);
    Ok(if is_list { Value::List(items) } else { Value::Vector(items) })
}

fn cons(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let mut items = elements(mem::take(&mut arguments[1]), meter)?;
    editable(&mut items, meter)?.push_front(mem::take(&mut arguments[0]));
    Ok(Value::List(items))
}

fn concat(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let Some((first, others)) = arguments.split_first_mut() else { return Ok(Value::vector([])) };
    let (mut items, is_list) = take_elements(first, meter)?;
    for other in others {
        append_all(editable(&mut items, meter)?, mem::take(other), meter)?;
    }
    Ok(if is_list { Value::List(items) } else { Value::Vector(items) })
}

fn range(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    arguments.iter().try_for_each(|argument| meter.float(argument).map(drop))?;
    let (start, end, step) = match &*arguments {
        [end] => (&Value::Int(0), end, &Value::Int(1)),
        _ => (&arguments[0], &arguments[1], arguments.get(2).unwrap_or(&Value::Int(1))),
    };
    let before_end = match meter.float(step)? {
        step if step > 0.0 => Comparison::LESS,
        step if step < 0.0 => Comparison::GREATER,
        _ => return Err(meter.needs("a step other than 0", step)),
    };
    if let (&Value::Int(start), &Value::Int(end), &Value::Int(step)) = (start, end, step) {
        let distance = (i128::from(end) - i128::from(start)) * i128::from(step.signum());
        let count = (distance.max(0) as u128).div_ceil(step.unsigned_abs().into()) as usize;
        meter.charge_elements(count, SLOT_BYTES)?;
        return Ok(Value::vector(
            (0..count).map(|index| Value::Int(start.wrapping_add(step.wrapping_mul(index as i64)))),
        ));
    }
    let mut items = Sequence::default();
    loop {
        // Multiply, because repeated addition of a float would accumulate rounding errors.
        let distance = Arithmetic::Multiply.apply(step, &Value::count(items.len()), meter)?;
        let next = Arithmetic::Add.apply(start, &distance, meter)?;
        if !before_end.test(&next, end, meter)? {
            return Ok(items.into_value(false));
        }
        meter.charge(2)?;
        items.push_back(next);
        meter.check_size(items.size_bytes())?;
    }
}

fn repeat(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let count = meter.amount(&arguments[0])?;
    meter.charge_elements(count, SLOT_BYTES + arguments[1].size_bytes())?;
    Ok(Value::vector(std::iter::repeat_n(mem::take(&mut arguments[1]), count)))
}

fn reverse(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (items, is_list) = take_elements(&mut arguments[0], meter)?;
    meter.charge(items.len())?;
    let mut reversed = Sequence::default();
    items.iter().for_each(|item| reversed.push_front(item.clone()));
    Ok(reversed.into_value(is_list))
}

fn distinct(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (items, is_list) = take_elements(&mut arguments[0], meter)?;
    let (mut seen, mut kept) = (SortedTable::default(), Sequence::default());
    for item in items.iter() {
        if insert(&mut seen, item.clone(), Value::Nil, meter)? {
            kept.push_back(item.clone());
            meter.check_size(seen.size_bytes() + kept.len() * SLOT_BYTES)?;
        }
    }
    Ok(kept.into_value(is_list))
}

fn partition(arguments: &mut [Value], keeps_short: bool, meter: &mut Meter) -> Outcome {
    let (collection, numbers) = arguments.split_last_mut().expect("the arity is checked");
    let positive = |number: &Value| match number.as_int() {
        Some(number @ 1..) => Ok(number as usize),
        _ => Err(meter.needs("a positive integer", number)),
    };
    let (size, step) = (positive(&numbers[0])?, positive(&numbers[numbers.len() - 1])?);
    let (items, is_list) = take_elements(collection, meter)?;
    let mut groups = Sequence::default();
    for start in (0..items.len()).step_by(step) {
        let length = size.min(items.len() - start);
        if length < size && !keeps_short {
            break;
        }
        meter.charge(2 + length)?;
        meter.check_size(groups.size_bytes() + length * SLOT_BYTES)?;
        let group: Sequence =
            (start..start + length).filter_map(|index| items.get(index).cloned()).collect();
        groups.push_back(group.into_value(is_list));
    }
    Ok(groups.into_value(is_list))
}

/// Sorts the second collection by the keys in the first. Equal keys keep their order.
fn sort(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    meter.function = "sort";
    let keys = elements(mem::take(&mut arguments[0]), meter)?;
    let (items, is_list) = take_elements(&mut arguments[1], meter)?;
    // Charge for the pairs, the buffer of the merge sort, and the result.
    meter.charge_elements(items.len(), 3 * SLOT_BYTES)?;
    meter.charge(keys.size_bytes() / SLOT_BYTES * (1 + keys.len().max(1).ilog2() as usize / 4))?;
    let mut pairs = Vec::with_capacity(items.len());
    pairs.extend(keys.iter().zip(items.iter()));
    pairs.sort_by_key(|(key, _)| *key);
    Ok(pairs.into_iter().map(|(_, item)| item.clone()).collect::<Sequence>().into_value(is_list))
}
