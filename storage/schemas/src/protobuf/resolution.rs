//! Adds to the messages of a writer what other versions say about their fields, as far as a log has columns for them.

use super::compatibility::Encoding;
use super::layout::{
    FieldKind, FieldLayout, FieldShape, MessageForm, MessageLayout, ProtobufLayout,
};
use std::collections::{BTreeMap, BTreeSet};

impl ProtobufLayout {
    /// Gives each field its later name, and adds the defaults of new fields. Returns the changes for a digest.
    pub(crate) fn resolve(&mut self, later: &ProtobufLayout, columns: &BTreeSet<String>) -> String {
        let messages = BTreeMap::from_iter(later.messages.iter().map(|it| (&it.name, it)));
        self.mark_removed_fields(later, &messages);
        let mut changes = String::new();
        for message in self.messages.iter_mut().filter(|it| it.form == MessageForm::Object) {
            let Some(later_message) = messages.get(&message.name) else { continue };
            changes += &release_names(message, later_message);
            let keys = message.fields.iter().flat_map(|it| it.other_keys.iter().chain([&it.key]));
            let keys = BTreeSet::from_iter(keys.cloned());
            for field in later_message.fields.iter().filter(|it| columns.contains(&it.name)) {
                let earlier = message.later_defaults.remove(&field.key);
                if keys.contains(&field.key) {
                    continue;
                }
                let position = position_of(message, field.number);
                match position.map(|it| &mut message.fields[it]).filter(|it| !it.is_removed) {
                    Some(written) => {
                        written.other_keys.push(field.key.clone());
                        changes += &format!("{}.{} is {};", message.name, field.name, field.number);
                    }
                    None => {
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

    /// Follows each field back through the earlier versions, which come newest first, until one lacks its number or has
    /// another type. The field gets each name that is a column, unless another one has it. Returns the changes for a digest.
    pub(crate) fn add_earlier_names(
        &mut self,
        earlier: impl Iterator<Item = ProtobufLayout>,
        columns: &BTreeSet<String>,
    ) -> String {
        let mut followed = Vec::new();
        for (index, message) in self.messages.iter().enumerate() {
            if message.form == MessageForm::Object {
                followed.extend((0..message.fields.len()).map(|position| (index, position)));
            }
        }
        let mut changes = String::new();
        for version in earlier {
            let messages = BTreeMap::from_iter(version.messages.iter().map(|old| (&old.name, old)));
            followed.retain(|&(index, position)| {
                let message = &self.messages[index];
                let field = &message.fields[position];
                let old = messages.get(&message.name).and_then(|old_message| {
                    Some(&old_message.fields[position_of(old_message, field.number)?])
                });
                let Some(old) = old.filter(|old| version.type_of(old) == self.type_of(field))
                else {
                    return false;
                };
                if old.key != field.key
                    && columns.contains(&old.name)
                    && !has_key(message, &old.key)
                {
                    changes += &format!("{}.{} was {};", message.name, old.name, old.number);
                    self.messages[index].fields[position].other_keys.push(old.key.clone());
                }
                true
            });
        }
        changes
    }

    /// A field is also removed if its number gets a type that cannot read it. It can return with its name.
    fn mark_removed_fields(
        &mut self,
        later: &ProtobufLayout,
        later_messages: &BTreeMap<&String, &MessageLayout>,
    ) {
        for index in 0..self.messages.len() {
            let message = &self.messages[index];
            let Some(later_message) = later_messages.get(&message.name) else { continue };
            let is_kept = |field: &FieldLayout| {
                let found =
                    position_of(later_message, field.number).map(|it| &later_message.fields[it]);
                found.is_some_and(|it| {
                    let has_its_name = it.key == field.key || field.other_keys.contains(&it.key);
                    later.type_of(it) == self.type_of(field) && (!field.is_removed || has_its_name)
                })
            };
            let kept = Vec::from_iter(message.fields.iter().map(is_kept));
            for (field, is_kept) in self.messages[index].fields.iter_mut().zip(kept) {
                field.is_removed = !is_kept;
            }
        }
    }

    /// The encoding, whether it is a list of numbers, and the name of a message. That of a map's entries changes with its field.
    fn type_of<'a>(&'a self, field: &'a FieldLayout) -> (&'a Encoding, bool, Option<&'a str>) {
        let message = match (field.kind, &field.shape) {
            (_, FieldShape::Map) => None,
            (FieldKind::Message(index), _) => Some(self.messages[index].name.as_str()),
            _ => None,
        };
        let is_list = matches!(field.shape, FieldShape::List);
        (&field.encoding, is_list && field.encoding.can_be_packed(), message)
    }
}

fn position_of(message: &MessageLayout, number: u32) -> Option<usize> {
    message.fields.binary_search_by_key(&number, |it| it.number).ok()
}

fn has_key(message: &MessageLayout, key: &String) -> bool {
    message.later_defaults.contains_key(key)
        || message.fields.iter().any(|field| field.key == *key || field.other_keys.contains(key))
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
    let kept = message.fields.iter().filter(|it| !it.is_removed);
    let numbers = BTreeSet::from_iter(kept.map(|it| it.number));
    let mut changes = String::new();
    for field in &mut message.fields {
        let number = field.number;
        let later_key = later_keys.get(&number).filter(|_| !field.is_removed);
        let is_taken = |key: &String| {
            owners.get(key).is_some_and(|owner| {
                *owner != number && (later_key.is_some() || numbers.contains(owner))
            })
        };
        if field.other_keys.extract_if(.., |key| is_taken(key)).count() > 0 {
            changes += &format!("{}.{number} loses a name;", message.name);
        }
        if is_taken(&field.key) {
            field.key = later_key.map_or_else(|| format!("\"{number}\":"), |it| (*it).clone());
            field.other_keys.retain(|it| *it != field.key);
            message.later_defaults.remove(&field.key);
            changes += &format!("{}.{number} is {};", message.name, field.key);
        }
    }
    changes
}
