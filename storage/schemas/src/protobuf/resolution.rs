//! Adds to the messages of a writer what a later version says about their fields, as far as a log has columns for them.

use super::layout::{FieldLayout, FieldShape, MessageForm, MessageLayout, ProtobufLayout};
use std::collections::{BTreeMap, BTreeSet};

impl ProtobufLayout {
    /// Gives each field its later name, and adds the defaults of new fields. Returns the changes for a digest.
    pub(crate) fn resolve(&mut self, later: &ProtobufLayout, columns: &BTreeSet<String>) -> String {
        let messages = BTreeMap::from_iter(later.messages.iter().map(|it| (&it.name, it)));
        let mut changes = String::new();
        for message in self.messages.iter_mut().filter(|it| it.form == MessageForm::Object) {
            let Some(later_message) = messages.get(&message.name) else { continue };
            changes += &release_names(message, later_message);
            let keys = message.fields.iter().flat_map(|it| it.later_keys.iter().chain([&it.key]));
            let keys = BTreeSet::from_iter(keys.cloned());
            for field in later_message.fields.iter().filter(|it| columns.contains(&it.name)) {
                let earlier = message.later_defaults.remove(&field.key);
                if keys.contains(&field.key) {
                    continue;
                }
                match message.fields.binary_search_by_key(&field.number, |it| it.number) {
                    Ok(position) => {
                        message.fields[position].later_keys.push(field.key.clone());
                        changes += &format!("{}.{} is {};", message.name, field.name, field.number);
                    }
                    Err(_) => {
                        let default = default_of(field);
                        if default != earlier {
                            changes += &format!("{}.{} = {default:?};", message.name, field.name);
                            self.implied_bytes += field.absent_bytes();
                        }
                        message.later_defaults.extend(default.map(|it| (field.key.clone(), it)));
                    }
                }
            }
        }
        changes
    }
}

fn default_of(field: &FieldLayout) -> Option<Vec<u8>> {
    match &field.shape {
        FieldShape::Single(json) => Some(json.clone()).filter(|json| json != b"null"),
        FieldShape::List => Some(b"[]".into()),
        FieldShape::Map => Some(b"{}".into()),
    }
}

/// Takes a name from a field if the later version gives it to another one. Only a field that has moved to a new number keeps it.
fn release_names(message: &mut MessageLayout, later: &MessageLayout) -> String {
    let owners = BTreeMap::from_iter(later.fields.iter().map(|it| (&it.key, it.number)));
    let later_keys = BTreeMap::from_iter(later.fields.iter().map(|it| (it.number, &it.key)));
    let numbers = BTreeSet::from_iter(message.fields.iter().map(|it| it.number));
    let mut changes = String::new();
    for field in &mut message.fields {
        let number = field.number;
        let is_taken = |key: &String| {
            owners.get(key).is_some_and(|owner| {
                *owner != number && (later_keys.contains_key(&number) || numbers.contains(owner))
            })
        };
        if field.later_keys.extract_if(.., |key| is_taken(key)).count() > 0 {
            changes += &format!("{}.{number} loses a name;", message.name);
        }
        if is_taken(&field.key) {
            field.key = later_keys
                .get(&number)
                .map_or_else(|| format!("\"{number}\":"), |it| (*it).clone());
            field.later_keys.retain(|it| *it != field.key);
            message.later_defaults.remove(&field.key);
            changes += &format!("{}.{number} is {};", message.name, field.key);
        }
    }
    changes
}
