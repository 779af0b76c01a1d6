//! Strings and regular expressions. Positions count characters.

use super::collections::count;
use super::sequences::elements;
use super::{MANY, Native, Outcome, pure};
use crate::machine::meter::Meter;
use crate::value::pattern::RegexPattern;
use crate::value::print::BoundedText;
use crate::value::sequence::Sequence;
use crate::value::{Value, number};
use regex::Captures;
use std::mem;
use std::ops::Range;

#[rustfmt::skip]
pub(super) static NATIVES: &[Native] = &[
    pure("str", (0, MANY), "(str values…)\nJoins the values to a string. Strings have no quotes in it, and nil is empty.", concatenate),
    pure("pr-str", (0, MANY), "(pr-str values…)\nThe values as the reader would read them.", |a, m| spaced(a, |_| false, m).map(Value::from)),
    pure("format", (1, MANY), "(format pattern values…)\nThe pattern with a value for each %s, %d, %f, %x and %X, as in \"%-8s %,8.2f\".", super::format::format),
    pure("parse-int", (1, 1), "(parse-int text)\n{:ok integer}, or {:error :not-a-number}.", parse_int),
    pure("parse-float", (1, 1), "(parse-float text)\n{:ok float}, or {:error :not-a-number}.", parse_float),
    pure("str/upper-case", (1, 1), "(str/upper-case text)\nThe text in upper case.", |a, m| change_case(&a[0], str::to_uppercase, m)),
    pure("str/lower-case", (1, 1), "(str/lower-case text)\nThe text in lower case.", |a, m| change_case(&a[0], str::to_lowercase, m)),
    pure("str/trim", (1, 1), "(str/trim text)\nThe text without space at both ends.", |a, m| Ok(m.text(&a[0])?.trim().into())),
    pure("str/triml", (1, 1), "(str/triml text)\nThe text without space at its start.", |a, m| Ok(m.text(&a[0])?.trim_start().into())),
    pure("str/trimr", (1, 1), "(str/trimr text)\nThe text without space at its end.", |a, m| Ok(m.text(&a[0])?.trim_end().into())),
    pure("str/blank?", (1, 1), "(str/blank? text)\nWhether the text is nil or has only space.", |a, m| Ok((matches!(a[0], Value::Nil) || m.text(&a[0])?.trim().is_empty()).into())),
    pure("str/starts-with?", (2, 2), "(str/starts-with? text part)\nWhether the text starts with the part.", |a, m| Ok(unread(&a[0], m)?.starts_with(m.text(&a[1])?).into())),
    pure("str/ends-with?", (2, 2), "(str/ends-with? text part)\nWhether the text ends with the part.", |a, m| Ok(unread(&a[0], m)?.ends_with(m.text(&a[1])?).into())),
    pure("str/includes?", (2, 2), "(str/includes? text part)\nWhether the part occurs in the text.", |a, m| Ok(m.text(&a[0])?.contains(m.text(&a[1])?).into())),
    pure("str/index-of", (2, 3), "(str/index-of text part from?)\nThe position of the first occurrence, or nil.", index_of),
    pure("str/last-index-of", (2, 2), "(str/last-index-of text part)\nThe position of the last occurrence, or nil.", last_index_of),
    pure("str/slice", (2, 3), "(str/slice text start end?)\nThe characters from start up to but without end. Negative positions count from the end.", slice),
    pure("str/split", (2, 3), "(str/split text separator limit?)\nThe parts between the matches of a string or a regular expression, also empty ones. With a limit above 0, the last part is the rest.", split),
    pure("str/split-lines", (1, 1), "(str/split-lines text)\nThe lines without their line breaks.", |a, m| { let text = m.text(&a[0])?; pieces(text.lines(), m) }),
    pure("str/join", (1, 2), "(str/join separator? coll)\nJoins the elements as `str` does.", join),
    pure("str/replace", (3, 3), "(str/replace text old new)\nReplaces all matches. After a regular expression, $1 or ${name} in the new text is a group.", replace),
    pure("str/repeat", (2, 2), "(str/repeat text n)\nThe text n times.", repeat),
    pure("str/pad-left", (2, 2), "(str/pad-left value width)\nThe value as a string, with spaces before it up to the width.", |a, m| pad(a, true, m)),
    pure("str/pad-right", (2, 2), "(str/pad-right value width)\nThe value as a string, with spaces after it up to the width.", |a, m| pad(a, false, m)),
    pure("re-find", (2, 2), "(re-find regex text)\nThe first match, or nil. With groups, a match is [whole group…].", |a, m| Ok(find(a, false, m)?.get(0).cloned().unwrap_or_default())),
    pure("re-matches", (2, 2), "(re-matches regex text)\nLike `re-find`, but the whole text must match.", match_whole),
    pure("re-pattern", (1, 1), "(re-pattern text)\nThe regular expression that a string describes.", compile_pattern),
    pure("re-seq", (2, 2), "(re-seq regex text)\nAll matches.", |a, m| Ok(find(a, true, m)?.into_value(false))),
];

/// Converts an argument to a string without charging fuel. The caller pays for the part it reads.
fn unread<'v>(value: &'v Value, meter: &Meter) -> Outcome<&'v str> {
    value.as_str().ok_or_else(|| meter.needs("a string", value))
}

/// The bytes of the characters `start..end` of a string. Both positions may be too large.
pub(super) fn byte_range(
    string: &Value,
    start: usize,
    end: usize,
    meter: &mut Meter,
) -> Outcome<Range<usize>> {
    let (text, characters) = (unread(string, meter)?, count(string, meter)?);
    let (start, end) = (start.min(characters), end.max(start).min(characters));
    if characters == text.len() {
        return Ok(start..end);
    }
    meter.charge(end / 8)?;
    let offset = |text: &str, position: usize| {
        text.char_indices().nth(position).map_or(text.len(), |(offset, _)| offset)
    };
    let first = offset(text, start);
    Ok(first..first + offset(&text[first..], end - start))
}

fn concatenate(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    meter.charge(1 + arguments.len() / 4)?;
    let mut out = BoundedText::for_result(meter);
    arguments.iter().try_for_each(|value| out.push_plain(value, meter))?;
    Ok(out.text.into())
}

/// The values with spaces between them. Those that are not plain are in their readable form.
pub(super) fn spaced(
    values: &[Value],
    is_plain: fn(&Value) -> bool,
    meter: &mut Meter,
) -> Outcome<String> {
    meter.charge(values.len())?;
    let mut out = BoundedText::for_result(meter);
    for (index, value) in values.iter().enumerate() {
        out.push(if index > 0 { " " } else { "" }, meter)?;
        if is_plain(value) {
            out.push_plain(value, meter)?
        } else {
            out.push_readable(value, meter)?
        }
    }
    Ok(out.text)
}

/// The trimmed text to parse as a number. Nil becomes empty text, which fails to parse.
fn number_text<'v>(value: &'v Value, meter: &mut Meter) -> Outcome<&'v str> {
    meter.charge(2)?;
    Ok(if matches!(value, Value::Nil) { "" } else { meter.text(value)?.trim() })
}

fn parsed(number: Option<Value>) -> Outcome {
    Ok(number.map_or_else(|| Value::error(Value::keyword("not-a-number")), Value::ok))
}

fn parse_int(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let text = number_text(&arguments[0], meter)?;
    if let Ok(small) = text.parse() {
        return parsed(Some(Value::Int(small)));
    }
    meter.charge((text.len().min(1 << 16) / 32).pow(2))?;
    let large = number::parse_digits(text.strip_prefix(['-', '+']).unwrap_or(text), 10).transpose();
    match large.map(|large| number::from_big(if text.starts_with('-') { -large? } else { large? }))
    {
        Some(Err(_)) => Ok(Value::error(Value::keyword("too-large"))),
        large => parsed(large.and_then(Result::ok)),
    }
}

fn parse_float(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let number = number_text(&arguments[0], meter)?.parse().ok();
    parsed(number.filter(|number: &f64| number.is_finite()).map(Value::Float))
}

fn change_case(value: &Value, change: fn(&str) -> String, meter: &mut Meter) -> Outcome {
    let text = meter.text(value)?;
    if !text.is_ascii() {
        // A change of case can turn one character into three.
        meter.charge_elements(text.len(), 4)?;
    }
    Ok(change(text).into())
}

fn index_of(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (text, part) = (unread(&arguments[0], meter)?, meter.text(&arguments[1])?);
    let from = arguments
        .get(2)
        .map_or(Ok(0), |from| meter.amount(from))?
        .min(count(&arguments[0], meter)?);
    let rest = &text[byte_range(&arguments[0], from, from, meter)?.start..];
    let found = rest.find(part);
    meter.charge_text(found.unwrap_or(rest.len()))?;
    Ok(found.map_or(Value::Nil, |offset| Value::count(from + rest[..offset].chars().count())))
}

fn last_index_of(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (text, part) = (meter.text(&arguments[0])?, meter.text(&arguments[1])?);
    Ok(text.rfind(part).map_or(Value::Nil, |offset| Value::count(text[..offset].chars().count())))
}

fn slice(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (text, characters) = (unread(&arguments[0], meter)?, count(&arguments[0], meter)?);
    let position = |value: &Value| {
        let position = meter.integer(value)?;
        Outcome::Ok(
            usize::try_from(position)
                .unwrap_or(characters.saturating_sub(position.unsigned_abs() as usize)),
        )
    };
    let (start, end) =
        (position(&arguments[1])?, arguments.get(2).map_or(Ok(characters), position)?);
    let range = byte_range(&arguments[0], start, end, meter)?;
    meter.charge_text(range.len())?;
    Ok(text[range].into())
}

fn push_piece(items: &mut Sequence, piece: Value, meter: &mut Meter) -> Outcome<()> {
    meter.charge(1 + piece.size_bytes() / 64)?;
    items.push_back(piece);
    meter.check_size(items.size_bytes())
}

fn pieces<'t>(mut texts: impl Iterator<Item = &'t str>, meter: &mut Meter) -> Outcome {
    let mut items = Sequence::default();
    texts.try_for_each(|text| push_piece(&mut items, text.into(), meter))?;
    Ok(items.into_value(false))
}

fn literal<'v>(value: &'v Value, meter: &mut Meter) -> Outcome<&'v str> {
    if value.as_str().is_some() {
        meter.text(value)
    } else {
        Err(meter.needs("a string or a regular expression", value))
    }
}

fn split(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let text = meter.text(&arguments[0])?;
    let limit = arguments.get(2).map(|limit| meter.amount(limit)).transpose()?;
    let limit = limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let Value::Regex(pattern) = &arguments[1] else {
        return match literal(&arguments[1], meter)? {
            "" if limit == usize::MAX => {
                elements(mem::take(&mut arguments[0]), meter).map(Value::Vector)
            }
            "" => Err(meter.needs("a separator beside a limit", &arguments[1])),
            separator => pieces(text.splitn(limit, separator), meter),
        };
    };
    let (mut items, mut start) = (Sequence::default(), 0);
    pattern.for_each_match(text, meter, |groups, meter| {
        if items.len() + 1 == limit {
            return Ok(false);
        }
        let found = groups.get_match().range();
        // An empty match at an end of the text separates nothing.
        if !found.is_empty() || (1..text.len()).contains(&found.start) {
            push_piece(&mut items, text[start..found.start].into(), meter)?;
            start = found.end;
        }
        Ok(true)
    })?;
    push_piece(&mut items, text[start..].into(), meter)?;
    Ok(items.into_value(false))
}

fn join(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (collection, separator) = arguments.split_last_mut().expect("the arity is checked");
    let separator = separator.first().map_or(Ok(""), |separator| meter.text(separator))?;
    let items = elements(mem::take(collection), meter)?;
    meter.charge(items.len())?;
    let mut out = BoundedText::for_result(meter);
    for (index, item) in items.iter().enumerate() {
        out.push(if index > 0 { separator } else { "" }, meter)?;
        out.push_plain(item, meter)?;
    }
    Ok(out.text.into())
}

fn replace(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let (text, new) = (meter.text(&arguments[0])?, meter.text(&arguments[2])?);
    let (mut out, mut start) = (BoundedText::for_result(meter), 0);
    if let Value::Regex(pattern) = &arguments[1] {
        let references = new.matches('$').count();
        pattern.for_each_match(text, meter, |groups, meter| {
            let found = groups.get_match().range();
            meter.check_size(references.saturating_mul(4 * found.len()))?;
            meter.charge(references + new.len() / 16)?;
            let mut expanded = String::new();
            groups.expand(new, &mut expanded);
            out.push(&text[mem::replace(&mut start, found.end)..found.start], meter)?;
            out.push(&expanded, meter).map(|()| true)
        })?;
    } else {
        for (offset, old) in text.match_indices(literal(&arguments[1], meter)?) {
            meter.charge(1)?;
            out.push(&text[mem::replace(&mut start, offset + old.len())..offset], meter)?;
            out.push(new, meter)?;
        }
    }
    out.push(&text[start..], meter)?;
    Ok(out.text.into())
}

fn repeated(text: &str, times: usize, meter: &mut Meter) -> Outcome<String> {
    let bytes = text.len().saturating_mul(times);
    meter.check_size(bytes.saturating_mul(2))?;
    meter.charge_text(bytes)?;
    Ok(if text.is_empty() { String::new() } else { text.repeat(times) })
}

fn repeat(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    let times = meter.amount(&arguments[1])?;
    repeated(meter.text(&arguments[0])?, times, meter).map(Value::from)
}

fn pad(arguments: &mut [Value], is_left: bool, meter: &mut Meter) -> Outcome {
    let text = concatenate(&mut arguments[..1], meter)?;
    let missing = meter.amount(&arguments[1])?.saturating_sub(count(&text, meter)?);
    meter.check_size(missing.saturating_mul(4))?;
    let spaces = repeated(" ", missing, meter)?.into();
    concatenate(&mut if is_left { [spaces, text] } else { [text, spaces] }, meter)
}

fn find(arguments: &[Value], wants_all: bool, meter: &mut Meter) -> Outcome<Sequence> {
    let Value::Regex(pattern) = &arguments[0] else {
        return Err(meter.needs("a regular expression", &arguments[0]));
    };
    let mut matches = Sequence::default();
    pattern.for_each_match(unread(&arguments[1], meter)?, meter, |groups, meter| {
        let found = match_value(groups, meter)?;
        push_piece(&mut matches, found, meter).map(|()| wants_all)
    })?;
    Ok(matches)
}

fn match_whole(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    if let Value::Regex(pattern) = &arguments[0] {
        arguments[0] = pattern.anchored(meter)?;
    }
    Ok(find(arguments, false, meter)?.get(0).cloned().unwrap_or_default())
}

fn compile_pattern(arguments: &mut [Value], meter: &mut Meter) -> Outcome {
    match &arguments[0] {
        Value::Regex(_) => Ok(mem::take(&mut arguments[0])),
        source => RegexPattern::compile_for_fuel(meter.text(source)?, meter),
    }
}

fn match_value(groups: &Captures<'_>, meter: &mut Meter) -> Outcome {
    if groups.len() == 1 {
        return Ok(groups.get_match().as_str().into());
    }
    meter.check_size(groups.iter().flatten().map(|group| group.len()).sum())?;
    Ok(Value::vector(
        groups.iter().map(|group| group.map_or(Value::Nil, |group| group.as_str().into())),
    ))
}
