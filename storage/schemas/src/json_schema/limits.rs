//! Compares the types, values and bounds of JSON schemas. A writer is a list of schemas that all hold.

use super::TYPES;
use super::references::SchemaNode;
use serde_json::Value;
use std::cmp::Ordering;

/// Each bound with the type that it limits, and the side on which values are refused.
const BOUNDS: [(&str, &str, Ordering); 8] = [
    ("minimum", "number", Ordering::Less),
    ("maximum", "number", Ordering::Greater),
    ("minLength", "string", Ordering::Less),
    ("maxLength", "string", Ordering::Greater),
    ("minItems", "array", Ordering::Less),
    ("maxItems", "array", Ordering::Greater),
    ("minProperties", "object", Ordering::Less),
    ("maxProperties", "object", Ordering::Greater),
];

/// A bit for each of [`TYPES`]. That of `number` stands for numbers with a fraction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TypeSet(u8);

impl TypeSet {
    pub(super) const ALL: TypeSet = TypeSet(0x7f);

    pub(super) fn named(name: &str) -> TypeSet {
        let bit =
            |name| TYPES.iter().position(|it| *it == name).map_or(0, |position| 1 << position);
        TypeSet(bit(name) | if name == "number" { bit("integer") } else { 0 })
    }

    /// The types that a schema allows by `type`, `enum` and `const`.
    pub(super) fn of(schema: &Value) -> TypeSet {
        let union = |names: &mut dyn Iterator<Item = &str>| {
            names.fold(0, |bits, name| bits | TypeSet::named(name).0)
        };
        let declared = match &schema["type"] {
            _ if *schema == false => 0,
            Value::String(name) => TypeSet::named(name).0,
            Value::Array(names) => union(&mut names.iter().filter_map(Value::as_str)),
            _ => TypeSet::ALL.0,
        };
        TypeSet(
            declared
                & values_of(schema)
                    .map_or(declared, |values| union(&mut values.iter().map(type_of))),
        )
    }

    pub(super) fn and(self, other: TypeSet) -> TypeSet {
        TypeSet(self.0 & other.0)
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn has(self, name: &str) -> bool {
        !self.and(TypeSet::named(name)).is_empty()
    }

    /// Each type alone, with its name.
    pub(super) fn each(self) -> impl Iterator<Item = (&'static str, TypeSet)> {
        TYPES
            .into_iter()
            .zip(0..)
            .map(|(name, bit)| (name, TypeSet(1 << bit)))
            .filter(move |it| !self.and(it.1).is_empty())
    }
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.as_f64().is_some_and(|it| it.fract() == 0.0) => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// The only values that a schema allows.
pub(super) fn values_of(schema: &Value) -> Option<&[Value]> {
    schema
        .get("const")
        .map(std::slice::from_ref)
        .or_else(|| Some(schema["enum"].as_array()?.as_slice()))
}

pub(super) fn is_bound(keyword: &str) -> bool {
    keyword == "multipleOf" || BOUNDS.iter().any(|(name, ..)| *name == keyword)
}

/// Why the reader refuses a value of these types that the writer allows.
pub(super) fn first_obstacle(
    reader: &Value,
    writer: &[SchemaNode<'_>],
    types: TypeSet,
) -> Option<String> {
    let own_types = TypeSet::of(reader);
    if let Some((name, _)) = types.each().filter(|(_, it)| own_types.and(*it).is_empty()).last() {
        return Some(format!("the reader does not accept the type {name}"));
    } else if let Some(accepted) = values_of(reader).filter(|_| types != TypeSet::named("null")) {
        let Some(written) = writer.iter().find_map(|it| values_of(it.value)) else {
            return Some("the reader accepts only the values of its enum".to_owned());
        };
        let accepted = std::collections::BTreeSet::from_iter(accepted.iter().map(Value::to_string));
        let mut written =
            written.iter().filter(|value| types.has(type_of(value))).map(Value::to_string);
        if let Some(value) = written.find(|value| !accepted.contains(value)) {
            return Some(format!("the reader's enum lacks {}", crate::schema::quoted(&value)));
        }
    }
    let is_stricter = |(keyword, kind, side): &&(&str, &str, Ordering)| {
        let Some(own) = bound(reader, keyword, *side).filter(|_| types.has(kind)) else {
            return false;
        };
        let implied = (*kind != "number" && *side == Ordering::Less).then_some(((0.0, 0), 0));
        let mut written =
            writer.iter().filter_map(|it| bound(it.value, keyword, *side)).chain(implied);
        !written.any(|it| it.partial_cmp(&own) != Some(*side))
    };
    let is_multiple = |step: f64| {
        let written = writer.iter().filter_map(|it| it.value["multipleOf"].as_f64());
        let mut quotients =
            written.chain((types == TypeSet::named("integer")).then_some(1.0)).map(|it| it / step);
        quotients.any(|it| it >= 0.5 && (it - it.round()).abs() < 1e-9)
    };
    let differs = |keyword: &str| !writer.iter().any(|it| it.value[keyword] == reader[keyword]);
    let keyword = BOUNDS.iter().find(is_stricter).map(|it| it.0).or_else(|| {
        let others = [
            (
                "multipleOf",
                types.has("number")
                    && reader["multipleOf"].as_f64().is_some_and(|it| !is_multiple(it)),
            ),
            (
                "uniqueItems",
                types.has("array") && reader["uniqueItems"] == true && differs("uniqueItems"),
            ),
            ("pattern", types.has("string") && reader["pattern"].is_string() && differs("pattern")),
        ];
        others.into_iter().find(|it| it.1).map(|it| it.0)
    });
    keyword.map(|keyword| format!("the reader's '{keyword}' refuses values that the writer allows"))
}

/// The limit, and a step to its inside if it is exclusive. Draft 4 has a boolean for that, and later ones a number.
fn bound(schema: &Value, keyword: &str, side: Ordering) -> Option<((f64, i128), i8)> {
    let exclusive = match keyword {
        "minimum" => &schema["exclusiveMinimum"],
        "maximum" => &schema["exclusiveMaximum"],
        _ => &Value::Null,
    };
    let inside = -(side as i8);
    let plain =
        exact(&schema[keyword]).map(|limit| (limit, if *exclusive == true { inside } else { 0 }));
    let limits = plain.into_iter().chain(exact(exclusive).map(|limit| (limit, inside)));
    limits.reduce(|one, other| if one.partial_cmp(&other) == Some(side) { other } else { one })
}

/// The number, and what a large integer loses as a double.
fn exact(number: &Value) -> Option<(f64, i128)> {
    let near = number.as_f64()?;
    Some((near, number.as_number()?.as_i128().map_or(0, |whole| whole - near as i128)))
}
