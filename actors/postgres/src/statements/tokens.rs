//! Finds words, quoted texts and single characters. It allocates nothing and reports no errors, because
//! the query engine parses a query again, with its limits.

/// Each token with its position. Spaces and comments are left out.
pub(super) fn tokens(sql: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut rest = sql.trim_start_matches('\u{feff}');
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        while let Some(length) = comment_length(rest) {
            rest = rest[length..].trim_start();
        }
        let (position, token) =
            (sql.len() - rest.len(), &rest[..token_length(rest).unwrap_or(rest.len())]);
        rest = &rest[token.len()..];
        (!token.is_empty()).then_some((position, token))
    })
}

pub(super) fn unquoted(token: &str) -> String {
    let inner = |quote: &str| {
        Some(token.strip_prefix(quote)?.strip_suffix(quote)?.replace(&quote.repeat(2), quote))
    };
    inner("'").or_else(|| inner("\"")).unwrap_or_else(|| token.to_owned())
}

fn comment_length(text: &str) -> Option<usize> {
    if text.starts_with("--") {
        return Some(text.find(['\n', '\r']).unwrap_or(text.len()));
    }
    let (mut depth, mut length) = text.starts_with("/*").then_some((1, 2))?;
    while depth > 0 {
        (depth, length) = match text.as_bytes().get(length..length + 2)? {
            b"/*" => (depth + 1, length + 2),
            b"*/" => (depth - 1, length + 2),
            _ => (depth, length + 1),
        };
    }
    Some(length)
}

/// `None` if the token reaches the end of the text.
fn token_length(text: &str) -> Option<usize> {
    let is_letter = |c: char| c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii();
    match text.as_bytes() {
        [] | [b'/', b'*', ..] => None,
        [b'\'' | b'"', ..] => quoted_length(text.as_bytes(), false),
        [b'e' | b'E', b'\'', ..] => Some(1 + quoted_length(&text.as_bytes()[1..], true)?),
        [b'$', ..] => {
            let end = 1 + text[1..].find(|c| !is_letter(c))?;
            match text[end..].strip_prefix('$') {
                Some(content) => Some(2 * (end + 1) + content.find(&text[..=end])?),
                None => Some(end),
            }
        }
        _ => Some(text.find(|c| !is_letter(c) && c != '$')?.max(1)),
    }
}

fn quoted_length(text: &[u8], has_backslashes: bool) -> Option<usize> {
    let (quote, mut length) = (text[0], 1);
    loop {
        length += match *text.get(length)? {
            b'\\' if has_backslashes => 2,
            byte if byte != quote => 1,
            _ if text.get(length + 1) == Some(&quote) => 2,
            _ => return Some(length + 1),
        };
    }
}
