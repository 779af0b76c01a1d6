//! Functions of regular expressions.

use super::{Builtin, NullResult, each_row, fixed};
use datafusion::arrow::array::{ArrayRef, AsArray, ListBuilder, StringArray, StringBuilder};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{exec_datafusion_err, exec_err};
use datafusion::error::Result;
use regex::Regex;
use std::collections::BTreeMap;
use std::sync::Arc;

const COMPILED_PATTERNS_MAX: usize = 64;

pub(super) const ALL: &[Builtin] = &[MATCH_GROUPS, SIMILAR_TO, SPLIT];

pub(crate) const MATCH_GROUPS: Builtin = Builtin {
    name: "regexp_groups",
    usage: "regexp_match takes a text, a pattern and flags",
    nulls: NullResult::ForAnyInput,
    types: |given| {
        fixed(given, &[const { DataType::Utf8 }; 3], DataType::new_list(DataType::Utf8, true))
    },
    compute: match_groups,
};

/// Converts a pattern of `SIMILAR TO`, with its escape character, to a regular expression.
const SIMILAR_TO: Builtin = Builtin {
    name: "similar_to_escape",
    usage: "SIMILAR TO takes texts",
    nulls: NullResult::OnlyForNull,
    types: |given| fixed(given, &[DataType::Utf8, DataType::Utf8], DataType::Utf8),
    compute: |arguments| {
        let [patterns, escapes] = [0, 1].map(|index| arguments[index].as_string::<i32>());
        let convert = |row| {
            Ok(Some(similar_as_regex(patterns.value(row), escapes.value(row).chars().next())))
        };
        Ok(Arc::<StringArray>::new(each_row(arguments, convert)?))
    },
};

const SPLIT: Builtin = Builtin {
    name: "regexp_split_to_array",
    usage: "regexp_split_to_array takes a text and a pattern",
    nulls: NullResult::OnlyForNull,
    types: |given| {
        fixed(given, &[DataType::Utf8, DataType::Utf8], DataType::new_list(DataType::Utf8, true))
    },
    compute: split,
};

fn similar_as_regex(pattern: &str, escape: Option<char>) -> String {
    let (mut regex, mut characters, mut brackets) = (String::new(), pattern.chars(), 0_usize);
    while let Some(character) = characters.next() {
        match character {
            _ if Some(character) == escape => match characters.next() {
                Some(class) if class.is_ascii_alphanumeric() => regex.extend(['\\', class]),
                other => regex += &regex::escape(&String::from_iter(other)),
            },
            '%' if brackets == 0 => regex += ".*",
            '_' if brackets == 0 => regex += ".",
            '.' | '^' | '$' if brackets == 0 => regex.extend(['\\', character]),
            '\\' => regex += r"\\",
            _ => {
                brackets = (brackets + usize::from(character == '['))
                    .saturating_sub((character == ']').into());
                regex.push(character);
            }
        }
    }
    format!("(?s)^(?:{regex})$")
}

fn split(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let (mut lists, mut compiled) = (ListBuilder::new(StringBuilder::new()), BTreeMap::new());
    for row in arguments[0].as_string::<i32>().iter().zip(arguments[1].as_string::<i32>()) {
        let (Some(text), Some(pattern)) = row else {
            lists.append_null();
            continue;
        };
        let mut start = 0;
        for found in compile(pattern, &mut compiled)?.find_iter(text) {
            // An empty match does not split at either end, nor right after another match.
            if found.end() > start && found.start() < text.len() {
                lists.values().append_value(&text[start..found.start()]);
                start = found.end();
            }
        }
        lists.append_value([Some(&text[start..])]);
    }
    Ok(Arc::new(lists.finish()))
}

fn match_groups(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let (mut lists, mut compiled) = (ListBuilder::new(StringBuilder::new()), BTreeMap::new());
    let [texts, patterns, flags] =
        [0, 1, 2].map(|index| arguments[index].as_string::<i32>().iter());
    for ((text, pattern), flags) in texts.zip(patterns).zip(flags) {
        let found = match (flags.and(text).zip(pattern), flags.unwrap_or_default()) {
            (None, _) => None,
            (Some((text, pattern)), "") => compile(pattern, &mut compiled)?.captures(text),
            (_, flags) if flags.contains('g') => {
                return exec_err!("regexp_match finds one match, so it has no flag g");
            }
            (Some((text, pattern)), flags) => {
                compile(&format!("(?{flags}){pattern}"), &mut compiled)?.captures(text)
            }
        };
        // A pattern without groups gives the whole match.
        lists.append_option(found.as_ref().map(|groups| {
            groups.iter().skip((groups.len() > 1).into()).map(|group| group.map(|it| it.as_str()))
        }));
    }
    Ok(Arc::new(lists.finish()))
}

fn compile<'a>(pattern: &str, known: &'a mut BTreeMap<String, Regex>) -> Result<&'a Regex> {
    if !known.contains_key(pattern) {
        if known.len() == COMPILED_PATTERNS_MAX {
            known.pop_last();
        }
        known.insert(
            pattern.to_owned(),
            Regex::new(pattern).map_err(|error| exec_datafusion_err!("{error}"))?,
        );
    }
    Ok(&known[pattern])
}
