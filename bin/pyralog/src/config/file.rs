//! Reads the configuration file: TOML with the sections `[pyramid]` and `[obelisk]`.
//!
//! Keys and values keep their positions in the file, so that each error can show its line and
//! column.

use super::value::{ConfigValue, RawConfigValue};
use super::{ConfigError, ConfigKey, ConfigSection, ErrorLocation, KEYS};
use std::path::Path;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

pub struct FileEntry {
    pub key: &'static ConfigKey,
    pub value: ConfigValue,
    /// The value as it was written.
    pub raw_text: String,
    /// Line of the key, counted from 1.
    pub line: usize,
}

/// Parses a file. Returns the first error.
pub fn parse(path: &Path, source: &str) -> Result<Vec<FileEntry>, ConfigError> {
    let table = DeTable::parse(source).map_err(|error| {
        let location = ErrorLocation::in_file(path, source, error.span().unwrap_or(0..0));
        ConfigError::new(
            format!("the file is not valid TOML: {}", error.message().trim()),
            location,
        )
    })?;
    let mut entries = Vec::new();
    for (name, value) in in_order(table.get_ref()) {
        let location = || ErrorLocation::in_file(path, source, name.span());
        let Some(section) =
            ConfigSection::ALL.into_iter().find(|s| s.as_str() == name.get_ref().as_ref())
        else {
            let error = ConfigError::new(
                format!("unknown section or key '{}'", name.get_ref()),
                location(),
            );
            let suggestion = pyralog_text::suggest::nearest_word(
                name.get_ref(),
                ConfigSection::ALL.map(ConfigSection::as_str),
            );
            return Err(match suggestion {
                Some(suggestion) if value.get_ref().is_table() => {
                    error.help(format!("did you mean [{suggestion}]?"))
                }
                _ => error.help("keys must be in [pyramid] or [obelisk]"),
            });
        };
        let Some(keys) = value.get_ref().as_table() else {
            return Err(ConfigError::new(
                format!("'{section}' is a section and must be written as [{section}]"),
                location(),
            ));
        };
        for (name, value) in in_order(keys) {
            entries.push(entry(path, source, section, name, value)?);
        }
    }
    Ok(entries)
}

type Pair<'t, 'i> = (&'t Spanned<std::borrow::Cow<'i, str>>, &'t Spanned<DeValue<'i>>);

/// Returns the entries in the order of the file. The parser sorts them by name.
fn in_order<'t, 'i>(table: &'t DeTable<'i>) -> Vec<Pair<'t, 'i>> {
    let mut pairs: Vec<_> = table.iter().collect();
    pairs.sort_by_key(|(name, _)| name.span().start);
    pairs
}

fn entry(
    path: &Path,
    source: &str,
    section: ConfigSection,
    name: &Spanned<std::borrow::Cow<'_, str>>,
    value: &Spanned<DeValue<'_>>,
) -> Result<FileEntry, ConfigError> {
    let key_location = ErrorLocation::in_file(path, source, name.span());
    let name = name.get_ref().as_ref();
    let Some(key) = ConfigKey::find(section, name) else {
        let known = KEYS.iter().filter(|key| key.section == section).map(|key| key.name);
        return Err(ConfigError::new(format!("unknown key '{name}' in [{section}]"), key_location)
            .did_you_mean(name, known));
    };
    let value_location = || ErrorLocation::in_file(path, source, value.span());
    let refused = |reason: String| {
        ConfigError::new(format!("invalid value of '{name}': {reason}"), value_location())
    };
    let raw =
        raw(value.get_ref()).ok_or_else(|| refused(format!("expected {}", key.kind.expects())))?;
    if matches!(&raw, RawConfigValue::Text(text) if text.trim().is_empty()) && key.needs_value() {
        return Err(refused(format!("it is empty; expected {}", key.kind.expects())));
    }
    let ErrorLocation::File { line, .. } = key_location else {
        unreachable!("in_file makes a place in a file")
    };
    Ok(FileEntry {
        key,
        value: ConfigValue::parse(key.kind, &raw).map_err(refused)?,
        raw_text: raw.to_string(),
        line,
    })
}

fn raw(value: &DeValue<'_>) -> Option<RawConfigValue> {
    match value {
        DeValue::String(text) => Some(RawConfigValue::Text(text.to_string())),
        DeValue::Integer(number) if number.radix() == 10 => {
            Some(RawConfigValue::Bare(number.as_str().to_owned()))
        }
        DeValue::Boolean(on) => Some(RawConfigValue::Bare(on.to_string())),
        DeValue::Array(items) => {
            let items = items.iter().map(|item| item.get_ref().as_str().map(str::to_owned));
            items.collect::<Option<_>>().map(RawConfigValue::List)
        }
        _ => None,
    }
}

impl std::fmt::Display for RawConfigValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            RawConfigValue::Text(text) | RawConfigValue::Bare(text) => f.write_str(text),
            RawConfigValue::List(items) => f.write_str(&items.join(",")),
        }
    }
}
