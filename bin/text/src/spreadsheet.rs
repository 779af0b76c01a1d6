//! CSV for spreadsheets, which would run a text such as `=1+1` as a formula.

/// Without it at the start of a file, Excel does not read UTF-8.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";
/// The end of each line.
pub const LINE_END: &str = "\r\n";

/// A number stays as it is. Any other text is quoted, with an apostrophe before each part that could be a formula.
/// Depending on its locale, a spreadsheet also begins a cell after a semicolon, a tab or a line end.
pub fn field(text: &str) -> String {
    if text.parse::<f64>().is_ok_and(f64::is_finite) && !text.starts_with('+') {
        return text.to_owned();
    }
    let is_skipped =
        |first: char| first.is_whitespace() || matches!(first, '"' | '\0' | '\u{feff}');
    let mut quoted = String::from('"');
    for part in text.split_inclusive([';', '\t', '\r', '\n']) {
        if part
            .trim_start_matches(is_skipped)
            .starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
        {
            quoted.push('\'');
        }
        quoted += &part.replace('"', "\"\"");
    }
    quoted + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_field_is_a_formula() {
        for (text, expected) in [
            ("-1.5e3", "-1.5e3"),
            ("", r#""""#),
            ("a-b", r#""a-b""#),
            ("=1+1", r#""'=1+1""#),
            ("-1+1", r#""'-1+1""#),
            ("+1", r#""'+1""#),
            ("-inf", r#""'-inf""#),
            (" \"@a", r#""' ""@a""#),
            ("a;=b\n＝c", "\"a;'=b\n'＝c\""),
        ] {
            assert_eq!(field(text), expected);
        }
    }
}
