//! Equality, types and conversions of all values, and JSON.

use super::{MANY, Native, Outcome, collections, pure, sequences};
use crate::machine::meter::Meter;
use crate::value::sequence::Sequence;
use crate::value::{SLOT_BYTES, Value, number};
use std::mem;

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    pure("=", (1, MANY), "(= values…)\nWhether all values are equal. (= 1 1.0) is false.", |a, m| equal(a, m).map(Value::Bool)),
    pure("not=", (1, MANY), "(not= values…)\nWhether two of the values differ.", |a, m| equal(a, m).map(|equal| Value::Bool(!equal))),
    pure("compare", (2, 2), "(compare a b)\n-1, 0 or 1, by the order of all values.", |a, m| m.charge_comparison(&a[0], &a[1]).map(|()| Value::Int(a[0].cmp(&a[1]) as i64))),
    pure("not", (1, 1), "(not value)\nTrue for nil and false.", |a, _| Ok(Value::Bool(!a[0].is_truthy()))),
    pure("boolean", (1, 1), "(boolean value)\nFalse for nil and false, else true.", |a, _| Ok(a[0].is_truthy().into())),
    pure("identity", (1, 1), "(identity value)\nThe value.", |a, _| Ok(mem::take(&mut a[0]))),
    pure("nil?", (1, 1), "(nil? value)\nWhether the value is nil.", |a, _| Ok(matches!(a[0], Value::Nil).into())),
    pure("some?", (1, 1), "(some? value)\nWhether the value is not nil.", |a, _| Ok((!matches!(a[0], Value::Nil)).into())),
    pure("true?", (1, 1), "(true? value)\nWhether the value is true itself.", |a, _| Ok(matches!(a[0], Value::Bool(true)).into())),
    pure("false?", (1, 1), "(false? value)\nWhether the value is false itself.", |a, _| Ok(matches!(a[0], Value::Bool(false)).into())),
    pure("boolean?", (1, 1), "(boolean? value)\nWhether the value is true or false.", |a, _| Ok(matches!(a[0], Value::Bool(_)).into())),
    pure("number?", (1, 1), "(number? value)\nWhether the value is a number.", |a, _| Ok(number::is_number(&a[0]).into())),
    pure("int?", (1, 1), "(int? value)\nWhether the value is an integer.", |a, _| Ok(matches!(a[0], Value::Int(_) | Value::Big(_)).into())),
    pure("ratio?", (1, 1), "(ratio? value)\nWhether the value is a ratio.", |a, _| Ok(matches!(a[0], Value::Ratio(_)).into())),
    pure("float?", (1, 1), "(float? value)\nWhether the value is a float.", |a, _| Ok(matches!(a[0], Value::Float(_)).into())),
    pure("string?", (1, 1), "(string? value)\nWhether the value is a string.", |a, _| Ok(a[0].as_str().is_some().into())),
    pure("bytes?", (1, 1), "(bytes? value)\nWhether the value is bytes.", |a, _| Ok(a[0].as_bytes().is_some().into())),
    pure("keyword?", (1, 1), "(keyword? value)\nWhether the value is a keyword.", |a, _| Ok(a[0].as_keyword().is_some().into())),
    pure("symbol?", (1, 1), "(symbol? value)\nWhether the value is a symbol.", |a, _| Ok(a[0].as_symbol().is_some().into())),
    pure("list?", (1, 1), "(list? value)\nWhether the value is a list.", |a, _| Ok(matches!(a[0], Value::List(_)).into())),
    pure("vector?", (1, 1), "(vector? value)\nWhether the value is a vector.", |a, _| Ok(matches!(a[0], Value::Vector(_)).into())),
    pure("map?", (1, 1), "(map? value)\nWhether the value is a map.", |a, _| Ok(matches!(a[0], Value::Map(_)).into())),
    pure("set?", (1, 1), "(set? value)\nWhether the value is a set.", |a, _| Ok(matches!(a[0], Value::Set(_)).into())),
    pure("coll?", (1, 1), "(coll? value)\nWhether the value is a list, a vector, a map or a set.", |a, _| Ok(matches!(a[0], Value::List(_) | Value::Vector(_) | Value::Map(_) | Value::Set(_)).into())),
    pure("fn?", (1, 1), "(fn? value)\nWhether the value is a function.", |a, _| Ok(matches!(a[0], Value::Function(_) | Value::Native(_)).into())),
    pure("regex?", (1, 1), "(regex? value)\nWhether the value is a regular expression.", |a, _| Ok(matches!(a[0], Value::Regex(_)).into())),
    pure("actor?", (1, 1), "(actor? value)\nWhether the value is an actor.", |a, _| Ok(a[0].as_actor().is_some().into())),
    pure("type", (1, 1), "(type value)\nThe type as a keyword, such as :integer or :map.", |a, _| Ok(type_of(&a[0]))),
    pure("keyword", (1, 2), "(keyword namespace? name)\nThe keyword with the name of a string or a symbol.", keyword),
    pure("symbol", (1, 1), "(symbol name)\nThe symbol with the name of a string or a keyword.", |a, m| name_of(&a[0], m).map(Value::symbol)),
    pure("name", (1, 1), "(name keyword)\nThe name of a keyword or a symbol, as a string and without its namespace.", |a, m| split_name(&a[0], m).map(|(_, name)| name.into())),
    pure("namespace", (1, 1), "(namespace keyword)\nThe namespace of a keyword or a symbol, or nil. A key of JSON has none.", |a, m| Ok(split_name(&a[0], m)?.0.map_or(Value::Nil, Value::string))),
    pure("%full-name", (1, 1), "", |a, m| name_of(&a[0], m).map(Value::string)),
    pure("gensym", (0, 1), "(gensym prefix?)\nA new symbol for a macro.", generate_symbol),
    pure("bytes", (1, 1), "(bytes value)\nThe bytes of a string in UTF-8, or of integers from 0 to 255.", to_bytes),
    pure("%template", (1, MANY), "", fill_template),
    pure("json/read", (1, 1), "(json/read text)\n{:ok value} with keywords as keys, or {:error message}.", read_json),
    pure("json/write", (1, 1), "(json/write value)\nThe value as JSON text.", write_json),
];

fn equal(arguments: &[Value], meter: &mut Meter) -> Outcome<bool> {
    if let [Value::Int(left), Value::Int(right)] = arguments {
        return Ok(left == right);
    }
    meter.charge(arguments.len() / 4)?;
    for pair in arguments.windows(2) {
        meter.charge_comparison(&pair[0], &pair[1])?;
        if pair[0] != pair[1] {
            return Ok(false);
        }
    }
    Ok(true)
}

fn name_of<'v>(value: &'v Value, meter: &mut Meter) -> Outcome<&'v str> {
    let name = value
        .as_name()
        .or(value.as_symbol())
        .ok_or_else(|| meter.needs("a string, a keyword or a symbol", value))?;
    meter.charge_text(name.len()).map(|()| name)
}

fn split_name<'v>(value: &'v Value, meter: &mut Meter) -> Outcome<(Option<&'v str>, &'v str)> {
    let full = name_of(value, meter)?;
    Ok(value.namespace_and_name().map_or((None, full), |(namespace, name)| (Some(namespace), name)))
}

fn keyword(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    match &*arguments {
        [name] if name.namespace_and_name().is_some() => {
            name_of(name, meter).map(Value::source_keyword)
        }
        [name] | [Value::Nil, name] => name_of(name, meter).map(Value::keyword),
        _ => {
            let (namespace, name) =
                (name_of(&arguments[0], meter)?, name_of(&arguments[1], meter)?);
            meter.check_size(2 * (namespace.len() + name.len()))?;
            Ok(Value::source_keyword(&format!("{namespace}/{name}")))
        }
    }
}

fn type_of(value: &Value) -> Value {
    let name = value.type_name().trim_start_matches("an ").trim_start_matches("a ");
    Value::keyword(if matches!(value, Value::Regex(_)) { "regex" } else { name })
}

fn generate_symbol(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let prefix = arguments.first().map_or(Ok("name"), |prefix| name_of(prefix, meter))?;
    meter.generated_names += 1;
    Ok(Value::symbol(&format!("{prefix}#{}", meter.generated_names)))
}

fn to_bytes(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    meter.charge_key(&arguments[0])?;
    match &arguments[0] {
        bytes @ Value::Bytes(_) => Ok(bytes.clone()),
        text if let Some(text) = text.as_str() => Ok(Value::bytes(text.as_bytes())),
        other => {
            let items = other
                .items()
                .ok_or_else(|| meter.needs("a string or a vector of integers", other))?;
            let bytes: Outcome<Vec<u8>> =
                items.map(|item| meter.natural(item, "integers from 0 to 255")).collect();
            Ok(Value::bytes(&bytes?))
        }
    }
}

/// Builds a collection of a template. Each part follows a flag that says whether it is spliced.
fn fill_template(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    meter.function = "~@";
    let (kind, parts) = arguments.split_first_mut().expect("the arity is checked");
    let mut items = Sequence::default();
    for [is_spliced, part] in parts.as_chunks_mut().0 {
        if is_spliced.is_truthy() {
            sequences::append_all(&mut items, mem::take(part), meter)?;
        } else {
            meter.charge_elements(1, SLOT_BYTES)?;
            items.push_back(mem::take(part));
        }
    }
    match kind.as_keyword() {
        Some("map") => collections::hash_map(&mut items.to_vec(), meter),
        Some("set") => collections::hash_set(&mut items.to_vec(), meter),
        kind => Ok(items.into_value(kind == Some("list"))),
    }
}

fn read_json(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let text = meter.text(&arguments[0])?;
    meter.charge(text.len() / 2)?;
    // The text may be as large as the limit, and the parser copies a string with escapes.
    let room = meter.memory_bytes().saturating_sub(text.len());
    Ok(Value::from_json_within(text, room)
        .map_or_else(|error| Value::error(error.0.into()), Value::ok))
}

fn write_json(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    meter.charge(1 + arguments[0].size_bytes() / 4)?;
    Ok(arguments[0].to_json_within(meter.memory_bytes() / 2).map_err(|error| error.0)?.into())
}
