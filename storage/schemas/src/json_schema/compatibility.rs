//! Decides whether a reader's schema accepts each value that a writer's schema allows. In doubt, it does not.
//!
//! As in Confluent's registry, a required property may be missing if it has a default, and the alternatives of a `oneOf` may overlap in part.

use super::limits::{TypeSet, first_obstacle, values_of};
use super::references::SchemaNode;
use crate::parsed::{Obstacles, field_path};
use serde_json::Value;
use std::collections::BTreeSet;

const DEPTH_MAX: usize = 200;
const CHOICES: [&str; 2] = ["anyOf", "oneOf"];
/// These keywords apply further schemas to the same value.
const IN_PLACE: [&str; 9] = [
    "allOf",
    "anyOf",
    "oneOf",
    "$ref",
    "$dynamicRef",
    "$recursiveRef",
    "if",
    "dependentSchemas",
    "dependencies",
];
/// These constraints are only compared for equality. The keywords of one group act together.
const UNCHECKED: [&[&str]; 11] = [
    &["not"],
    &["if", "then", "else"],
    &["contains", "minContains", "maxContains"],
    &["propertyNames"],
    &["dependencies"],
    &["dependentRequired"],
    &["dependentSchemas"],
    &["$dynamicRef"],
    &["$recursiveRef"],
    &[
        "unevaluatedItems",
        "items",
        "prefixItems",
        "additionalItems",
        "contains",
        "allOf",
        "anyOf",
        "oneOf",
        "$ref",
        "if",
        "then",
        "else",
    ],
    &[
        "unevaluatedProperties",
        "properties",
        "patternProperties",
        "additionalProperties",
        "dependentSchemas",
        "allOf",
        "anyOf",
        "oneOf",
        "$ref",
        "if",
        "then",
        "else",
    ],
];

/// The values that all of these schemas allow.
#[derive(Clone)]
struct Writer<'a> {
    schemas: Vec<SchemaNode<'a>>,
    /// The lists of alternatives from which none is chosen yet.
    choices: Vec<SchemaNode<'a>>,
    types: TypeSet,
}

struct Comparison<'a> {
    obstacles: &'a mut Obstacles,
    /// The questions that are open or have been answered with yes. So a recursive schema ends.
    assumed: BTreeSet<Question>,
    /// The same in their order, because a no takes back all that has relied on it.
    trail: Vec<Question>,
    depth: usize,
}

type Question = (usize, Vec<usize>, usize, TypeSet);

pub(super) fn compare(reader: SchemaNode<'_>, writer: SchemaNode<'_>, obstacles: &mut Obstacles) {
    Comparison { obstacles, assumed: BTreeSet::new(), trail: Vec::new(), depth: 0 }.accepts_all(
        reader,
        [writer],
        "",
    );
}

impl Comparison<'_> {
    fn accepts_all<'a>(
        &mut self,
        reader: SchemaNode<'_>,
        schemas: impl IntoIterator<Item = SchemaNode<'a>>,
        path: &str,
    ) -> bool {
        let any = Writer { schemas: Vec::new(), choices: Vec::new(), types: TypeSet::ALL };
        let writer = self.narrowed(any, schemas);
        self.accepts(reader, &writer, path)
    }

    /// Adds schemas, with all that they include.
    fn narrowed<'a>(
        &mut self,
        mut writer: Writer<'a>,
        schemas: impl IntoIterator<Item = SchemaNode<'a>>,
    ) -> Writer<'a> {
        let mut open = Vec::from_iter(schemas);
        while let Some(node) =
            open.pop().filter(|it| self.obstacles.spend(weight(it.value) + writer.schemas.len()))
        {
            if node.is_only_reference() {
                open.extend(node.target().and_then(Result::ok));
            } else if writer.schemas.iter().all(|known| known.address() != node.address()) {
                writer.schemas.push(node);
                writer.types = writer.types.and(TypeSet::of(node.value));
                writer.choices.extend(CHOICES.iter().filter_map(|keyword| node.get(keyword)));
                open.extend(node.list("allOf").chain(node.target().and_then(Result::ok)));
            }
        }
        writer
    }

    fn accepts(&mut self, reader: SchemaNode<'_>, writer: &Writer<'_>, path: &str) -> bool {
        if writer.types.is_empty()
            || *reader.value == true
            || reader.value.as_object().is_some_and(|it| it.is_empty())
        {
            return true;
        } else if self.depth >= DEPTH_MAX {
            self.obstacles.abandon();
        }
        let addresses = writer.schemas.iter().map(|it| it.address()).collect();
        let question = (reader.address(), addresses, writer.choices.len(), writer.types);
        if !self.obstacles.spend(
            weight(reader.value) + writer.schemas.iter().map(|it| weight(it.value)).sum::<usize>(),
        ) {
            return false;
        } else if !self.assumed.insert(question.clone()) {
            return true;
        }
        let known = self.trail.len();
        self.trail.push(question);
        self.depth += 1;
        let is_accepted = self.decide(reader, writer, path);
        self.depth -= 1;
        if !is_accepted {
            self.trail.drain(known..).for_each(|question| _ = self.assumed.remove(&question));
        }
        is_accepted
    }

    fn decide(&mut self, reader: SchemaNode<'_>, writer: &Writer<'_>, path: &str) -> bool {
        if let Some((choice, others)) = writer.choices.split_last() {
            let rest = Writer { choices: others.to_vec(), ..writer.clone() };
            return choice.value.as_array().into_iter().flatten().all(|alternative| {
                let chosen = self.narrowed(rest.clone(), [choice.at(alternative)]);
                self.accepts(reader, &chosen, path)
            });
        }
        let target = match reader.target().transpose() {
            Ok(target) => target,
            Err(cause) => return self.refuse(path, cause),
        };
        if let Some(target) = target.filter(|_| reader.is_only_reference()) {
            return self.accepts(target, writer, path);
        }
        if let Some(cause) = first_obstacle(reader.value, &writer.schemas, writer.types) {
            return self.refuse(path, cause);
        }
        target.into_iter().chain(reader.list("allOf")).all(|part| self.accepts(part, writer, path))
            && CHOICES.iter().all(|keyword| self.has_alternative(reader, keyword, writer, path))
            && (!writer.types.has("object") || self.accepts_objects(reader, &writer.schemas, path))
            && (!writer.types.has("array") || self.accepts_arrays(reader, &writer.schemas, path))
            && UNCHECKED.iter().all(|group| self.is_unchanged(reader, &writer.schemas, group, path))
    }

    fn refuse(&mut self, path: &str, cause: impl std::fmt::Display) -> bool {
        self.obstacles.add(path, cause);
        false
    }

    /// Each type of the writer needs one alternative that accepts all its values.
    fn has_alternative(
        &mut self,
        reader: SchemaNode<'_>,
        keyword: &str,
        writer: &Writer<'_>,
        path: &str,
    ) -> bool {
        // A value that a new alternative accepts too is no longer valid.
        let count = reader.list(keyword).count();
        let may_overlap =
            keyword == "oneOf" && writer.schemas.iter().all(|it| it.list(keyword).count() < count);
        reader.get(keyword).is_none()
            || writer.types.each().all(|(name, types)| {
                let (reported, writer) = (self.obstacles.replace(Vec::new()), Writer { types, ..writer.clone() });
                let mut alternatives = reader.list(keyword).filter(|it| !TypeSet::of(it.value).and(types).is_empty());
                let is_found = alternatives.any(|alternative| self.accepts(alternative, &writer, path));
                let is_twice = is_found && may_overlap && alternatives.any(|alternative| self.accepts(alternative, &writer, path));
                let cause = self.obstacles.replace(reported).pop().map(|it| format!(" ({it:.500})")).unwrap_or_default();
                if is_twice {
                    return self.refuse(path, format!("two alternatives of the reader's 'oneOf' accept the writer's {name}"));
                }
                is_found || self.refuse(path, format!("no alternative of the reader's '{keyword}' accepts the writer's {name}{cause}"))
            })
    }

    fn accepts_objects<'a>(
        &mut self,
        reader: SchemaNode<'_>,
        writer: &[SchemaNode<'a>],
        path: &str,
    ) -> bool {
        let required = BTreeSet::from_iter(
            writer.iter().flat_map(|it| it.list("required")).filter_map(|it| it.value.as_str()),
        );
        let mut is_accepted = true;
        for name in reader.list("required").filter_map(|it| it.value.as_str()) {
            if !required.contains(name) && reader.value["properties"][name].get("default").is_none()
            {
                is_accepted = self.refuse(
                    &field_path(path, name),
                    "the reader requires it without a default, and the writer does not",
                );
            }
        }
        let has_patterns = |it: &SchemaNode<'_>| {
            it.value["patternProperties"].as_object().is_some_and(|all| !all.is_empty())
        };
        if has_patterns(&reader) && !self.is_unchanged(reader, writer, &["patternProperties"], path)
        {
            return false;
        }
        // A pattern can allow a name that is not declared.
        let others = |it: &SchemaNode<'a>| other_properties(*it).filter(|_| !has_patterns(it));
        let names = |it: &Value| {
            Vec::from_iter(
                it["properties"].as_object().into_iter().flatten().map(|(name, _)| name.clone()),
            )
        };
        for name in BTreeSet::from_iter(
            writer.iter().flat_map(|it| names(it.value)).chain(names(reader.value)),
        ) {
            let own = reader
                .get("properties")
                .and_then(|all| all.get(&name))
                .or(other_properties(reader));
            let written = Vec::from_iter(writer.iter().filter_map(|it| {
                it.get("properties").and_then(|all| all.get(&name)).or(others(it))
            }));
            let (Some(own), path) = (own, field_path(path, &name)) else { continue };
            let reported = self.obstacles.replace(Vec::new());
            let is_readable = self.accepts_all(own, written.clone(), &path);
            let mut causes = self.obstacles.replace(reported).into_iter();
            is_accepted &= is_readable
                || match (written.is_empty(), *own.value == false) {
                    (true, _) if writer.iter().any(|it| has_patterns(it) || it.get("unevaluatedProperties").is_some()) => self.refuse(&path, "the writer does not declare it, and its values cannot be checked"),
                    (true, _) => self.refuse(&path, "the writer may give it any value, because it lacks \"additionalProperties\": false"),
                    (_, true) => self.refuse(&path, "the reader does not allow it"),
                    _ => causes.next().is_some_and(|cause| self.refuse("", cause)),
                };
        }
        let written = writer.iter().filter_map(|it| {
            if has_patterns(&reader) { other_properties(*it) } else { others(it) }
        });
        let own = other_properties(reader);
        own.is_none_or(|own| {
            self.accepts_all(
                own,
                Vec::from_iter(written),
                &field_path(path, "additionalProperties"),
            )
        }) && is_accepted
    }

    fn accepts_arrays(
        &mut self,
        reader: SchemaNode<'_>,
        writer: &[SchemaNode<'_>],
        path: &str,
    ) -> bool {
        let positions = writer
            .iter()
            .map(|it| tuple_of(*it).0.len())
            .fold(tuple_of(reader).0.len(), usize::max);
        let length_max =
            writer.iter().filter_map(|it| it.value["maxItems"].as_u64()).min().unwrap_or(u64::MAX);
        (0..=positions).take_while(|position| (*position as u64) < length_max).all(|position| {
            let written = writer.iter().filter_map(|it| item_of(*it, position));
            item_of(reader, position)
                .is_none_or(|own| self.accepts_all(own, Vec::from_iter(written), path))
        })
    }

    fn is_unchanged(
        &mut self,
        reader: SchemaNode<'_>,
        writer: &[SchemaNode<'_>],
        group: &[&str],
        path: &str,
    ) -> bool {
        let mut is_equal = |written: &SchemaNode<'_>| {
            group.iter().all(|keyword| match (reader.get(keyword), written.get(keyword)) {
                (Some(own), Some(written)) => self.is_equal(own, written),
                (own, written) => own.is_none() && written.is_none(),
            })
        };
        reader.get(group[0]).is_none()
            || group[0] == "unevaluatedProperties" && other_properties(reader).is_some()
            || writer.iter().any(&mut is_equal)
            || self.refuse(path, format!("the change of '{}' cannot be checked", group[0]))
    }

    /// Also compares the targets of references.
    fn is_equal(&mut self, one: SchemaNode<'_>, other: SchemaNode<'_>) -> bool {
        let (mut open, mut visited) = (vec![(one, other)], BTreeSet::new());
        while let Some((one, other)) = open.pop() {
            match (one.value, other.value) {
                _ if !self.obstacles.spend(1) => return false,
                _ if !visited.insert((one.address(), other.address())) => {}
                (Value::Object(a), Value::Object(b))
                    if a.len() == b.len() && a.keys().all(|key| b.contains_key(key)) =>
                {
                    open.extend(a.iter().map(|(key, value)| (one.at(value), other.at(&b[key]))));
                    open.extend(
                        one.target().and_then(Result::ok).zip(other.target().and_then(Result::ok)),
                    );
                }
                (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
                    open.extend(a.iter().zip(b).map(|(a, b)| (one.at(a), other.at(b))))
                }
                (a, b) if a == b => {}
                _ => return false,
            }
        }
        true
    }
}

/// The schema of the properties that are not declared. `unevaluatedProperties` means that too, if no other schema applies in place.
fn other_properties(object: SchemaNode<'_>) -> Option<SchemaNode<'_>> {
    let is_alone = || IN_PLACE.iter().all(|keyword| object.value.get(keyword).is_none());
    object
        .get("additionalProperties")
        .or_else(|| object.get("unevaluatedProperties").filter(|_| is_alone()))
}

/// The steps for one look at a schema.
fn weight(schema: &Value) -> usize {
    let names = schema["properties"].as_object().map_or(0, |all| all.len())
        + schema["required"].as_array().map_or(0, Vec::len);
    1 + names + values_of(schema).map_or(0, <[Value]>::len)
}

/// The schemas of the first items, and that of all later ones.
fn tuple_of(array: SchemaNode<'_>) -> (&[Value], Option<SchemaNode<'_>>) {
    match (array.get("prefixItems").map(|it| it.value), &array.value["items"]) {
        (_, Value::Array(first)) => (first, array.get("additionalItems")),
        (Some(Value::Array(first)), _) => (first, array.get("items")),
        _ => (&[], array.get("items")),
    }
}

fn item_of(array: SchemaNode<'_>, position: usize) -> Option<SchemaNode<'_>> {
    let (first, later) = tuple_of(array);
    first.get(position).map(|item| array.at(item)).or(later)
}
