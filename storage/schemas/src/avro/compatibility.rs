//! The rules of schema resolution in Avro's specification.

use super::schema::{AvroRecord, AvroSchema, AvroType, unqualified};
use crate::parsed::{Obstacles, field_path};
use crate::schema::quoted;
use std::collections::{BTreeMap, BTreeSet};

/// Finds what keeps `reader` from reading the values of `writer`.
pub(crate) fn compare(reader: &AvroSchema, writer: &AvroSchema, obstacles: &mut Obstacles) {
    let open = vec![(reader.root, writer.root, String::new())];
    let mut comparison = Comparison { reader, writer, obstacles, open };
    let mut visited = BTreeSet::new();
    while let Some((own, written, path)) = comparison.open.pop() {
        if visited.insert((own, written)) && comparison.obstacles.spend(1) {
            comparison.compare(own, written, &path);
        }
    }
}

struct Comparison<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    obstacles: &'a mut Obstacles,
    /// Pairs of a reader's and a writer's type, with their paths.
    open: Vec<(usize, usize, String)>,
}

impl Comparison<'_> {
    fn compare(&mut self, own: usize, written: usize, path: &str) {
        use AvroType::{Array, Decimal, Enum, Map, Record, Union};
        let (reader, writer) = (self.reader, self.writer);
        let (own_name, written_name) = (reader.type_name(own), writer.type_name(written));
        match (&reader.types[own], &writer.types[written]) {
            (_, Union(branches)) => {
                self.open.extend(branches.iter().map(|it| (own, *it, path.to_owned())))
            }
            (Union(branches), _) => {
                self.obstacles.spend(branches.len());
                let exact = branches.iter().find(|it| reader.type_name(**it) == written_name);
                match exact.or_else(|| branches.iter().find(|it| self.matches(**it, written))) {
                    Some(branch) => self.open.push((*branch, written, path.to_owned())),
                    None => self
                        .obstacles
                        .add(path, format!("the reader's union lacks the type {written_name}")),
                }
            }
            _ if !self.matches(own, written) => {
                self.obstacles
                    .add(path, format!("the type {written_name} cannot be read as {own_name}"));
            }
            (Array(own), Array(written)) | (Map(own), Map(written)) => {
                self.open.push((*own, *written, path.to_owned()))
            }
            (Record(own), Record(written)) => self.compare_fields(own, written, path),
            (Enum(symbols), Enum(written)) if !reader.named[&own].has_default => {
                self.obstacles.spend(symbols.len() + written.len());
                let symbols = BTreeSet::from_iter(symbols);
                if let Some(symbol) = written.iter().find(|symbol| !symbols.contains(symbol)) {
                    self.obstacles.add(
                        path,
                        format!(
                            "the reader's enum lacks the symbol {}, and has no default",
                            quoted(symbol)
                        ),
                    );
                }
            }
            (Decimal { scale: own, .. }, Decimal { scale: written, .. }) if own != written => {
                self.obstacles.add(
                    path,
                    format!(
                        "a decimal with the scale {written} cannot be read with the scale {own}"
                    ),
                );
            }
            _ if reader.size_of(own) != writer.size_of(written) => {
                self.obstacles.add(path, "the size of the fixed type differs")
            }
            _ => {}
        }
    }

    /// True if the types have the same kind and name, or the writer's can be promoted.
    fn matches(&self, own: usize, written: usize) -> bool {
        let kinds = (self.writer.kind_name(written), self.reader.kind_name(own));
        match (self.reader.named.get(&own), self.writer.named.get(&written)) {
            (Some(own), Some(written)) => {
                let mut names = own.aliases.iter().chain([&own.name]);
                kinds.0 == kinds.1
                    && names.any(|name| unqualified(name) == unqualified(&written.name))
            }
            _ => {
                kinds.0 == kinds.1
                    || matches!(
                        kinds,
                        ("int", "long")
                            | ("int" | "long", "float")
                            | ("int" | "long" | "float", "double")
                            | ("string", "bytes")
                            | ("bytes", "string")
                    )
            }
        }
    }

    fn compare_fields(&mut self, own: &AvroRecord, written: &AvroRecord, path: &str) {
        self.obstacles.spend(own.fields.len() + written.fields.len());
        let written =
            BTreeMap::from_iter(written.fields.iter().map(|field| (&field.name, field.kind)));
        for field in &own.fields {
            let path = field_path(path, &field.name);
            match [&field.name].into_iter().chain(&field.aliases).find_map(|name| written.get(name))
            {
                Some(kind) => self.open.push((field.kind, *kind, path)),
                None if field
                    .default
                    .as_ref()
                    .is_some_and(|it| self.reader.can_have(field.kind, it)) => {}
                None if field.default.is_some() => self.obstacles.add(
                    &path,
                    "the writer lacks it, and the reader's default does not have its type",
                ),
                None => {
                    self.obstacles.add(&path, "the writer lacks it, and the reader has no default")
                }
            }
        }
    }
}

impl AvroSchema {
    /// The name of a named type, or else its kind.
    pub(super) fn type_name(&self, index: usize) -> &str {
        self.named.get(&index).map_or(self.kind_name(index), |named| &named.name)
    }

    /// True if a default has the JSON type of this type. Any branch of a union counts, as since Avro 1.12.
    fn can_have(&self, index: usize, default: &serde_json::Value) -> bool {
        match (&self.types[index], self.kind_name(index)) {
            (AvroType::Union(branches), _) => branches.iter().any(|it| self.can_have(*it, default)),
            (AvroType::Enum(symbols), _) => symbols.iter().any(|symbol| default == symbol),
            (_, "null") => default.is_null(),
            (_, "boolean") => default.is_boolean(),
            (_, "int" | "long") => default.as_f64().is_some_and(|it| it.fract() == 0.0),
            (_, "float" | "double") => {
                default.is_number()
                    || matches!(default.as_str(), Some("NaN" | "Infinity" | "-Infinity"))
            }
            (_, "array") => default.is_array(),
            (_, "map" | "record") => default.is_object(),
            _ => default.is_string(),
        }
    }

    /// The type without its logical type.
    fn kind_name(&self, index: usize) -> &'static str {
        use AvroType as T;
        match self.types[index] {
            _ if self.size_of(index).is_some() => "fixed",
            T::Null => "null",
            T::Boolean => "boolean",
            T::Int | T::Date | T::Time { ticks_per_second: 1_000 } => "int",
            T::Long | T::Time { .. } | T::Timestamp { .. } => "long",
            T::Float => "float",
            T::Double => "double",
            T::String => "string",
            T::Bytes { .. } | T::Decimal { .. } | T::BigDecimal | T::Uuid | T::Duration => "bytes",
            T::Enum(_) => "enum",
            T::Array(_) => "array",
            T::Map(_) => "map",
            T::Union(_) => "union",
            T::Record(_) => "record",
        }
    }

    fn size_of(&self, index: usize) -> Option<usize> {
        self.named.get(&index)?.size
    }
}
