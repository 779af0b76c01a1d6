//! Reads the JSON of a schema as people save it: with a byte order mark, and with comments.

use serde_json::Value;

#[derive(Debug)]
pub(crate) struct JsonText {
    pub(crate) value: Value,
    /// The text without spaces and comments. Its keys keep their order, and its numbers their digits.
    pub(crate) compact: String,
}

impl JsonText {
    /// The error names line and column. serde_json limits the depth to 128.
    pub(crate) fn parse(text: &str) -> Result<JsonText, String> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let (mut blanked, mut compact) = (String::with_capacity(text.len()), String::new());
        for (kind, piece) in pieces(text, &['"']) {
            match kind {
                Piece::Comment => {
                    blanked.extend(piece.chars().map(|it| if it == '\n' { it } else { ' ' }))
                }
                Piece::Code | Piece::Text => blanked.push_str(piece),
            }
            match kind {
                Piece::Code => compact.extend(piece.split_ascii_whitespace()),
                Piece::Text => compact.push_str(piece),
                Piece::Comment => {}
            }
        }
        let value = serde_json::from_str(&blanked).map_err(|error| error.to_string())?;
        Ok(JsonText { value, compact })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Piece {
    Code,
    /// A string with its quotes.
    Text,
    Comment,
}

/// Splits a text with the comments and strings of C. A comment without an end is code, so that its parser reports it.
pub(crate) fn pieces<'a>(
    mut rest: &'a str,
    quotes: &'a [char],
) -> impl Iterator<Item = (Piece, &'a str)> {
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let (kind, end) = if rest.starts_with("//") {
            (Piece::Comment, rest.find('\n'))
        } else if let Some(comment) = rest.strip_prefix("/*") {
            comment.find("*/").map_or((Piece::Code, None), |end| (Piece::Comment, Some(end + 4)))
        } else if quotes.contains(&first) {
            let mut is_escaped = true;
            let end = rest.find(|it| {
                let was_escaped = is_escaped;
                is_escaped = !was_escaped && it == '\\';
                !was_escaped && it == first || it == '\n'
            });
            (Piece::Text, end.map(|end| end + 1))
        } else {
            let mut later = rest.char_indices().skip(1);
            (
                Piece::Code,
                later.find(|(_, it)| *it == '/' || quotes.contains(it)).map(|(end, _)| end),
            )
        };
        let (piece, after) = rest.split_at(end.unwrap_or(rest.len()));
        rest = after;
        Some((kind, piece))
    })
}

/// Adds the position of the first name that an error quotes and that the text has as a string.
pub(crate) fn with_position(error: String, text: &str) -> String {
    let mut names = error.split('\'').skip(1).step_by(2).filter(|_| !error.contains(" at line "));
    let Some((name, at)) = names.find_map(|name| Some((name, text.find(&format!("\"{name}\""))?)))
    else {
        return error;
    };
    format!("{error}; '{name}' first occurs {}", position_after(&text[..at]))
}

pub(crate) fn position_after(text: &str) -> String {
    let column = text.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    format!("at line {} column {column}", text.matches('\n').count() + 1)
}

/// Writes `1.0` as `1`, because the libraries of clients differ in that.
pub(crate) fn unify_numbers(value: &mut Value) {
    match value {
        Value::Number(number) if number.is_f64() => {
            let whole = number.as_f64().filter(|it| it.fract() == 0.0 && it.abs() < 1e15);
            whole.into_iter().for_each(|whole| *value = (whole as i64).into());
        }
        Value::Array(items) => items.iter_mut().for_each(unify_numbers),
        Value::Object(fields) => fields.values_mut().for_each(unify_numbers),
        _ => {}
    }
}
