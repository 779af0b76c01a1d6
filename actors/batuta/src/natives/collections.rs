//! Builds, reads and changes collections by key or index.

use super::sequences::elements;
use super::{MANY, Native, Outcome, pure};
use crate::machine::meter::{Meter, Raised};
use crate::value::sequence::Sequence;
use crate::value::table::{ENTRY_BYTES, SortedTable};
use crate::value::{SLOT_BYTES, Value};
use std::mem;
use triomphe::Arc;

/// The fuel for inserting into a map or a set, without comparing long keys.
const INSERT_STEPS: usize = 2;
/// The fuel for copying the path of a collection that has another owner.
const COPY_STEPS: usize = 8;

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    pure("list", (0, MANY), "(list values…)\nA list of the values.", |a, m| build(a, true, m)),
    pure("vector", (0, MANY), "(vector values…)\nA vector of the values.", |a, m| build(a, false, m)),
    pure("hash-map", (0, MANY), "(hash-map key value…)\nA map of the pairs. Like every map, it is sorted.", hash_map),
    pure("hash-set", (0, MANY), "(hash-set values…)\nA set of the values.", hash_set),
    pure("vec", (1, 1), "(vec coll)\nThe elements as a vector.", |a, m| elements(mem::take(&mut a[0]), m).map(Value::Vector)),
    pure("set", (1, 1), "(set coll)\nThe elements as a set.", |a, m| into(&mut [Value::set([]), mem::take(&mut a[0])], m)),
    pure("count", (1, 1), "(count coll)\nThe number of elements, characters or bytes. It is 0 for nil.", |a, m| count(&a[0], m).map(Value::count)),
    pure("empty?", (1, 1), "(empty? coll)\nWhether there are no elements.", |a, m| count(&a[0], m).map(|count| Value::Bool(count == 0))),
    pure("not-empty", (1, 1), "(not-empty coll)\nThe collection, or nil if it is empty.", |a, m| Ok(if count(&a[0], m)? == 0 { Value::Nil } else { mem::take(&mut a[0]) })),
    pure("get", (2, 3), "(get coll key default?)\nThe value of a key or an index, else the default or nil.", get),
    pure("get-in", (2, 3), "(get-in coll keys default?)\nThe value at a path of keys, else the default or nil.", get_in),
    pure("contains?", (2, 2), "(contains? coll key)\nWhether a map has the key, a set the element, or a vector the index.", contains),
    pure("nth", (2, 3), "(nth coll index default?)\nThe element at an index. Without a default, a missing index is a fault.", nth),
    pure("assoc", (3, MANY), "(assoc coll key value…)\nThe map or vector with new values.", assoc),
    pure("dissoc", (1, MANY), "(dissoc map keys…)\nThe map without the keys.", |a, m| without(a, false, m)),
    pure("disj", (1, MANY), "(disj set values…)\nThe set without the values.", |a, m| without(a, true, m)),
    pure("conj", (1, MANY), "(conj coll values…)\nAdds at the end of a vector, at the start of a list, to a set, or [key value] to a map.", conj),
    pure("into", (2, 2), "(into coll other)\nAdds all elements of the other collection, as `conj` does.", into),
    pure("merge", (0, MANY), "(merge maps…)\nAll entries of the maps. Later values replace earlier ones.", merge),
    pure("select-keys", (2, 2), "(select-keys map keys)\nThe entries with these keys.", select_keys),
    pure("keys", (1, 1), "(keys map)\nThe keys in their order.", |a, m| column(&a[0], true, m)),
    pure("vals", (1, 1), "(vals map)\nThe values in the order of their keys.", |a, m| column(&a[0], false, m)),
    pure("zipmap", (2, 2), "(zipmap keys values)\nThe map of each key to the value at the same position.", zipmap),
    pure("frequencies", (1, 1), "(frequencies coll)\nThe map of each element to the number of its occurrences.", frequencies),
    pure("%group", (2, 2), "", group),
];

/// The content of a collection for a change. It is copied if it has another owner.
#[inline]
pub(super) fn editable<'c, T: Clone>(
    shared: &'c mut Arc<T>,
    meter: &mut Meter,
) -> Outcome<&'c mut T> {
    if !shared.is_unique() {
        meter.charge(COPY_STEPS)?;
    }
    Ok(Arc::make_mut(shared))
}

#[inline]
pub(super) fn insert(
    table: &mut SortedTable,
    key: Value,
    value: Value,
    meter: &mut Meter,
) -> Outcome<bool> {
    meter.charge(INSERT_STEPS)?;
    meter.charge_key(&key)?;
    let is_new = table.insert(key, value);
    meter.check_size(table.size_bytes()).map(|()| is_new)
}

fn build(arguments: &mut [Value], is_list: bool, meter: &mut Meter) -> Outcome {
    meter.charge(1 + arguments.len() / 4)?;
    Ok(arguments.iter_mut().map(mem::take).collect::<Sequence>().into_value(is_list))
}

fn pairs<'a>(arguments: &'a mut [Value], meter: &Meter) -> Outcome<&'a mut [[Value; 2]]> {
    match arguments.as_chunks_mut() {
        (pairs, []) => Ok(pairs),
        (_, [key, ..]) => {
            Err(format!("{} needs a value for the key {}", meter.function, key.shown()).into())
        }
    }
}

pub(super) fn hash_map(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let mut table = SortedTable::default();
    for [key, value] in pairs(arguments, meter)? {
        insert(&mut table, mem::take(key), mem::take(value), meter)?;
    }
    Ok(Value::Map(Arc::new(table)))
}

pub(super) fn hash_set(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let mut set = Value::set([]);
    arguments.iter_mut().try_for_each(|item| add(&mut set, mem::take(item), meter))?;
    Ok(set)
}

#[inline]
pub(super) fn count(value: &Value, meter: &Meter) -> Outcome<usize> {
    Ok(match value {
        Value::Nil => 0,
        Value::List(items) | Value::Vector(items) => items.len(),
        Value::Map(table) | Value::Set(table) => table.len(),
        Value::ShortString(text) => text.as_str().chars().count(),
        Value::String(text) => text.characters(),
        Value::Bytes(bytes) => bytes.len(),
        _ => return Err(meter.needs("a collection or a string", value)),
    })
}

/// The element of a list, a vector, a string or bytes at an index.
pub(super) fn at_index(
    collection: &Value,
    index: usize,
    meter: &mut Meter,
) -> Outcome<Option<Value>> {
    Ok(match collection {
        Value::List(items) | Value::Vector(items) => items.get(index).cloned(),
        Value::Bytes(bytes) => bytes.get(index).map(|byte| Value::Int((*byte).into())),
        _ if let Some(text) = collection.as_str() => {
            let range =
                super::strings::byte_range(collection, index, index.saturating_add(1), meter)?;
            (!range.is_empty()).then(|| Value::string(&text[range]))
        }
        _ => None,
    })
}

#[inline]
fn lookup(collection: &Value, key: &Value, meter: &mut Meter) -> Outcome<Option<Value>> {
    meter.charge_key(key)?;
    match (collection, key) {
        (Value::Map(table), _) => Ok(table.get(key).cloned()),
        (Value::Set(table), _) => Ok(table.get(key).map(|_| key.clone())),
        (_, Value::Int(index @ 0..)) => at_index(collection, *index as usize, meter),
        _ => Ok(None),
    }
}

fn or_default(found: Option<Value>, arguments: &mut [Value]) -> Option<Value> {
    found.or_else(|| arguments.get_mut(2).map(mem::take))
}

pub(crate) fn get(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let found = lookup(&arguments[0], &arguments[1], meter)?;
    Ok(or_default(found, arguments).unwrap_or_default())
}

fn get_in(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let mut found = Some(mem::take(&mut arguments[0]));
    for key in arguments[1].items().ok_or_else(|| meter.needs("a vector of keys", &arguments[1]))? {
        let Some(collection) = found else { break };
        meter.charge(1)?;
        found = lookup(&collection, key, meter)?;
    }
    Ok(or_default(found, arguments).unwrap_or_default())
}

fn contains(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    match (&arguments[0], &arguments[1]) {
        (Value::Nil | Value::Map(_) | Value::Set(_), key) | (Value::Vector(_), key @ Value::Int(_)) => {
            Ok(lookup(&arguments[0], key, meter)?.is_some().into())
        }
        (other, _) => Err(meter.needs("a map, a set, or a vector with an index", other)
            .help("`(some #(= % x) coll)` looks for an element, and `str/includes?` for a part of a string")),
    }
}

fn out_of_range(index: i64, count: usize) -> Raised {
    format!("the index {index} is out of range: the length is {count}").into()
}

fn nth(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (length, index) = (count(&arguments[0], meter)?, meter.integer(&arguments[1])?);
    if matches!(arguments[0], Value::Map(_) | Value::Set(_)) {
        return Err(meter.needs("a vector, a list or a string", &arguments[0]));
    }
    let found = at_index(&arguments[0], usize::try_from(index).unwrap_or(usize::MAX), meter)?;
    or_default(found, arguments).ok_or_else(|| out_of_range(index, length))
}

fn assoc(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (collection, changes) = arguments.split_first_mut().expect("the arity is checked");
    if matches!(collection, Value::Nil) {
        *collection = Value::map([]);
    }
    for [key, value] in pairs(changes, meter)? {
        match collection {
            Value::Map(table) => {
                _ = insert(editable(table, meter)?, mem::take(key), mem::take(value), meter)?
            }
            Value::Vector(items) => {
                let index = key
                    .as_int()
                    .ok_or_else(|| meter.needs("an integer as the index of a vector", key))?;
                meter.charge(1)?;
                match usize::try_from(index) {
                    Ok(index) if index < items.len() => {
                        editable(items, meter)?.set(index, mem::take(value))
                    }
                    Ok(index) if index == items.len() => {
                        editable(items, meter)?.push_back(mem::take(value))
                    }
                    _ => return Err(out_of_range(index, items.len())),
                }
            }
            _ => return Err(meter.needs("a map or a vector", collection)),
        }
    }
    Ok(mem::take(collection))
}

fn without(arguments: &mut [Value], is_set: bool, meter: &mut Meter) -> Outcome {
    let (collection, keys) = arguments.split_first_mut().expect("the arity is checked");
    match (&mut *collection, is_set) {
        (Value::Nil, _) => {}
        (Value::Map(table), false) | (Value::Set(table), true) => {
            let table = editable(table, meter)?;
            for key in keys {
                meter.charge(INSERT_STEPS)?;
                meter.charge_key(key)?;
                table.remove(key);
            }
        }
        (other, _) => return Err(meter.needs(if is_set { "a set" } else { "a map" }, other)),
    }
    Ok(mem::take(collection))
}

/// Adds one element as `conj` does.
#[inline]
fn add(collection: &mut Value, item: Value, meter: &mut Meter) -> Outcome<()> {
    match collection {
        Value::Vector(items) => editable(items, meter)?.push_back(item),
        Value::List(items) => editable(items, meter)?.push_front(item),
        Value::Set(table) => _ = insert(editable(table, meter)?, item, Value::Nil, meter)?,
        Value::Map(table) => add_entries(editable(table, meter)?, &item, meter)?,
        Value::Nil => *collection = Value::vector([item]),
        _ => return Err(meter.needs("a collection", collection)),
    }
    Ok(())
}

fn add_entries(table: &mut SortedTable, entries: &Value, meter: &mut Meter) -> Outcome<()> {
    let mut put =
        |key: &Value, value: &Value| insert(table, key.clone(), value.clone(), meter).map(drop);
    match entries {
        Value::Nil => Ok(()),
        Value::Map(other) => other.iter().try_for_each(|(key, value)| put(key, value)),
        Value::Vector(pair) | Value::List(pair)
            if let (Some(key), Some(value), 2) = (pair.get(0), pair.get(1), pair.len()) =>
        {
            put(key, value)
        }
        _ => Err(meter.needs("a map or [key value] for a map", entries)),
    }
}

fn conj(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (collection, items) = arguments.split_first_mut().expect("the arity is checked");
    if items.len() > 1 {
        meter.charge(items.len())?;
    }
    for item in items {
        add(collection, mem::take(item), meter)?;
    }
    Ok(mem::take(collection))
}

/// `(conj collection item)` for an operation of the machine. It takes the item.
#[inline(always)]
pub(crate) fn conj_in_place(
    collection: &mut Value,
    item: &mut Value,
    meter: &mut Meter,
) -> Outcome<()> {
    meter.charge(1)?;
    if let Value::Vector(items) = collection
        && let Some(items) = Arc::get_mut(items)
        && !item.is_shared()
    {
        items.push_taken(item);
        return meter.check_size(items.size_bytes());
    }
    add_and_admit(collection, mem::take(item), meter)
}

#[inline(never)]
fn add_and_admit(collection: &mut Value, item: Value, meter: &mut Meter) -> Outcome<()> {
    meter.function = "conj";
    add(collection, item, meter)?;
    meter.admit(collection)
}

fn into(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let mut collection = mem::take(&mut arguments[0]);
    if let (Value::Map(table), other @ Value::Map(_)) = (&mut collection, &arguments[1]) {
        add_entries(editable(table, meter)?, other, meter)?;
        return Ok(collection);
    }
    for item in elements(mem::take(&mut arguments[1]), meter)?.iter() {
        meter.charge(1)?;
        add(&mut collection, item.clone(), meter)?;
        meter.check_size(collection.size_bytes())?;
    }
    Ok(collection)
}

fn table_of<'v>(value: &'v Value, meter: &Meter) -> Outcome<Option<&'v SortedTable>> {
    match value {
        Value::Nil => Ok(None),
        Value::Map(table) => Ok(Some(table)),
        _ => Err(meter.needs("a map", value)),
    }
}

fn merge(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    meter.charge(arguments.len() / 4)?;
    let mut merged = Value::Nil;
    for map in arguments {
        table_of(map, meter)?;
        match merged {
            Value::Nil => merged = mem::take(map),
            _ => add(&mut merged, mem::take(map), meter)?,
        }
    }
    Ok(merged)
}

fn select_keys(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let keys = elements(mem::take(&mut arguments[1]), meter)?;
    let (source, mut selected) = (table_of(&arguments[0], meter)?, SortedTable::default());
    meter.charge(keys.size_bytes() / SLOT_BYTES)?;
    for key in keys.iter() {
        if let Some(value) = source.and_then(|source| source.get(key)) {
            insert(&mut selected, key.clone(), value.clone(), meter)?;
        }
    }
    Ok(Value::Map(Arc::new(selected)))
}

fn column(map: &Value, wants_keys: bool, meter: &mut Meter) -> Outcome {
    let table = table_of(map, meter)?;
    meter.charge_elements(table.map_or(0, SortedTable::len), SLOT_BYTES)?;
    let entries = table.into_iter().flat_map(SortedTable::iter);
    Ok(Value::vector(
        entries.map(|(key, value)| if wants_keys { key.clone() } else { value.clone() }),
    ))
}

fn zipmap(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let keys = elements(mem::take(&mut arguments[0]), meter)?;
    let values = elements(mem::take(&mut arguments[1]), meter)?;
    let mut table = SortedTable::default();
    for (key, value) in keys.iter().zip(values.iter()) {
        insert(&mut table, key.clone(), value.clone(), meter)?;
    }
    Ok(Value::Map(Arc::new(table)))
}

fn frequencies(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let mut table = SortedTable::default();
    for item in elements(mem::take(&mut arguments[0]), meter)?.iter() {
        let seen = table.get(item).and_then(Value::as_int).unwrap_or(0);
        insert(&mut table, item.clone(), Value::Int(seen + 1), meter)?;
    }
    Ok(Value::Map(Arc::new(table)))
}

/// Groups the elements of the second collection by the keys in the first.
fn group(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let keys = elements(mem::take(&mut arguments[0]), meter)?;
    let items = elements(mem::take(&mut arguments[1]), meter)?;
    let mut groups = std::collections::BTreeMap::<&Value, Sequence>::new();
    for (key, item) in keys.iter().zip(items.iter()) {
        meter.charge(INSERT_STEPS)?;
        meter.charge_key(key)?;
        groups.entry(key).or_default().push_back(item.clone());
        meter.check_size(groups.len() * 4 * ENTRY_BYTES)?;
    }
    Ok(Value::map(groups.into_iter().map(|(key, items)| (key.clone(), items.into_value(false)))))
}
