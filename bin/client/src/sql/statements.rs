//! Splits text into statements at each `;` outside of quotes and comments.

/// Returns all non-empty statements without their `;`.
pub fn split(text: &str) -> Vec<&str> {
    let mut statements = Vec::new();
    let (mut begin, mut blank) = (0, true);
    for (at, token) in tokens(text) {
        match token {
            SqlToken::End => {
                statements.extend((!blank).then_some(text[begin..at].trim()));
                (begin, blank) = (at + 1, true);
            }
            SqlToken::Word | SqlToken::Open => blank = false,
            SqlToken::Nothing => {}
        }
    }
    statements.extend((!blank).then_some(text[begin..].trim()));
    statements
}

/// Returns true if the text is empty or its last statement is complete.
pub fn is_complete(text: &str) -> bool {
    let mut complete = true;
    for (_, token) in tokens(text) {
        match token {
            SqlToken::End => complete = true,
            SqlToken::Word | SqlToken::Open => complete = false,
            SqlToken::Nothing => {}
        }
    }
    complete
}

/// A token. Only the distinctions that matter for splitting are made.
enum SqlToken {
    /// A `;`.
    End,
    /// A quoted text or another character of a statement.
    Word,
    /// An unclosed quote or comment.
    Open,
    /// Whitespace or a comment.
    Nothing,
}

/// Iterates over tokens and their positions.
fn tokens(text: &str) -> SqlTokens<'_> {
    SqlTokens { text, at: 0 }
}

struct SqlTokens<'a> {
    text: &'a str,
    at: usize,
}

impl Iterator for SqlTokens<'_> {
    type Item = (usize, SqlToken);

    fn next(&mut self) -> Option<(usize, SqlToken)> {
        let (begin, rest) = (self.at, &self.text[self.at..]);
        let first = rest.chars().next()?;
        let (length, token) = match first {
            ';' => (Some(1), SqlToken::End),
            // A doubled quote ends one token and starts the next one.
            '\'' | '"' => (length_through(rest, 1, &first.to_string()), SqlToken::Word),
            '-' if rest.starts_with("--") => (length_through(rest, 2, "\n"), SqlToken::Nothing),
            '/' if rest.starts_with("/*") => (length_through(rest, 2, "*/"), SqlToken::Nothing),
            other if other.is_whitespace() => (Some(other.len_utf8()), SqlToken::Nothing),
            other => (Some(other.len_utf8()), SqlToken::Word),
        };
        let is_line = rest.starts_with("--");
        self.at += length.unwrap_or(rest.len());
        let token = if length.is_none() && !is_line { SqlToken::Open } else { token };
        Some((begin, token))
    }
}

/// Length of the text up to and including `end`, which is searched from `from`.
fn length_through(text: &str, from: usize, end: &str) -> Option<usize> {
    text[from..].find(end).map(|at| from + at + end.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_split_at_semicolons() {
        for (text, expect) in [
            ("SELECT 1", &["SELECT 1"][..]),
            ("SELECT 1;", &["SELECT 1"]),
            (" SELECT 1 ;\n; SELECT 2\n", &["SELECT 1", "SELECT 2"]),
            ("SELECT ';' ; SELECT \";\"", &["SELECT ';'", "SELECT \";\""]),
            ("SELECT 'it''s; so'; SELECT 2", &["SELECT 'it''s; so'", "SELECT 2"]),
            ("SELECT 1 -- no; end\n+ 2; -- done;", &["SELECT 1 -- no; end\n+ 2"]),
            ("/* a; b */ SELECT 'ž'; /* ; */", &["/* a; b */ SELECT 'ž'"]),
            ("SELECT 'open; end", &["SELECT 'open; end"]),
            ("SELECT 5 - 3 / 2;", &["SELECT 5 - 3 / 2"]),
            (" ; -- nothing\n;", &[]),
            ("", &[]),
        ] {
            assert_eq!(split(text), expect, "{text:?}");
        }
    }

    #[test]
    fn complete_statements_are_recognised() {
        for (text, complete) in [
            ("", true),
            ("  \n", true),
            ("SELECT 1", false),
            ("SELECT 1;", true),
            ("SELECT 1; -- so", true),
            ("SELECT ';'", false),
            ("SELECT ';", false),
            ("SELECT 1; SELECT", false),
            ("/* open", false),
            ("-- only this", true),
        ] {
            assert_eq!(is_complete(text), complete, "{text:?}");
        }
    }
}
