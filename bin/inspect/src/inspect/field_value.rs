//! Values of rows, both as JSON and as text for tables.

use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};
use serde_json::Value;

/// A value of a row.
#[derive(Debug, Clone)]
pub struct FieldValue {
    /// Value in JSON output.
    pub value: Value,
    /// Text in tables. `None` if tables omit the value.
    pub text: Option<String>,
}

/// Ordered names and values.
#[derive(Debug, Clone, Default)]
pub struct FieldList(Vec<(&'static str, FieldValue)>);

impl FieldValue {
    /// A value with the same contents in JSON and in tables.
    pub fn new(value: impl Into<Value>) -> FieldValue {
        let value = value.into();
        let text = match &value {
            Value::Null => "-".to_owned(),
            Value::String(text) => text.clone(),
            Value::Bool(true) => "yes".to_owned(),
            Value::Bool(false) => "no".to_owned(),
            other => other.to_string(),
        };
        FieldValue { value, text: Some(text) }
    }

    /// A number that is null if it equals `none`, such as -1 or 0.
    pub fn null_if<T: PartialEq + Into<Value>>(value: T, none: T) -> FieldValue {
        if value == none { FieldValue::new(Value::Null) } else { FieldValue::new(value) }
    }

    /// A timestamp in milliseconds since 1970.
    pub fn time(unix_ms: i64) -> FieldValue {
        let time = jiff::Timestamp::from_millisecond(unix_ms).ok();
        let text = time.map_or_else(|| unix_ms.to_string(), |time| format!("{time:.3}"));
        FieldValue { value: unix_ms.into(), text: Some(text) }
    }

    /// A value that tables omit, since they are narrow.
    pub fn json_only(value: impl Into<Value>) -> FieldValue {
        FieldValue { value: value.into(), text: None }
    }
}

/// A value with the same contents in JSON and in tables.
impl<T: Into<Value>> From<T> for FieldValue {
    fn from(value: T) -> FieldValue {
        FieldValue::new(value)
    }
}

impl FieldList {
    pub fn with(mut self, name: &'static str, value: impl Into<FieldValue>) -> FieldList {
        self.0.push((name, value.into()));
        self
    }

    pub fn with_all(mut self, fields: FieldList) -> FieldList {
        self.0.extend(fields.0);
        self
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns true if the field is a number or null, or does not exist.
    pub fn is_number(&self, name: &str) -> bool {
        let mut fields = self.0.iter().filter(|(field, _)| *field == name);
        fields.all(|(_, field)| field.value.is_number() || field.value.is_null())
    }

    /// The fields that tables show, as text.
    pub fn table_fields(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().filter_map(|(name, cell)| Some((*name, cell.text.as_deref()?)))
    }
}

impl Serialize for FieldList {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.len()))?;
        for (name, cell) in &self.0 {
            map.serialize_entry(name, &cell.value)?;
        }
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_values_and_tables_have_text() {
        let fields = FieldList::default()
            .with("b", 7)
            .with("a", FieldValue::null_if(-1i64, -1))
            .with("t", FieldValue::time(1_500))
            .with("x", FieldValue::json_only("long"));
        let json = serde_json::to_string(&fields).unwrap();
        assert_eq!(json, r#"{"b":7,"a":null,"t":1500,"x":"long"}"#);
        let shown: Vec<_> = fields.table_fields().collect();
        assert_eq!(shown, [("b", "7"), ("a", "-"), ("t", "1970-01-01T00:00:01.500Z")]);
    }
}
