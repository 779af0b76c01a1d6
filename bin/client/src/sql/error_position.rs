//! Shows the line of a syntax error, with a caret below its column.

use pyralog_model::ErrorCode;
use pyralog_text::failure::Failure;

/// Adds the line of the statement to a failure that contains a position.
pub fn with_error_position(failure: Failure, statement: &str) -> Failure {
    if failure.code != Some(ErrorCode::QueryInvalid) || failure.has_help() {
        return failure;
    }
    match error_position(&failure.to_string()).and_then(|position| caret(statement, position)) {
        Some(help) => failure.help(help),
        None => failure,
    }
}

/// Parses the last `Line: 1, Column: 8` of a message. Both are counted from 1.
fn error_position(message: &str) -> Option<(usize, usize)> {
    let (_, after) = message.rsplit_once("Line: ")?;
    let (line, after) = after.split_once(", Column: ")?;
    let column: String = after.chars().take_while(char::is_ascii_digit).collect();
    Some((line.parse().ok()?, column.parse().ok()?))
}

/// Returns the line with a caret below the column. The indentation matches that of help texts.
fn caret(statement: &str, (line, column): (usize, usize)) -> Option<String> {
    let text = statement.lines().nth(line.checked_sub(1)?)?;
    let before: String = text.chars().take(column.checked_sub(1)?).collect();
    let blank = |c: char| if c == '\t' { '\t' } else { ' ' };
    let blank: String = before.chars().map(blank).collect();
    Some(format!("{text}\n  {blank}^"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_of_an_error_is_shown() {
        let statement = "SELECT 1,\n\tFORM flights";
        let message = "expected an expression, found: FORM at Line: 2, Column: 2";
        let failure = Failure::from_server("query-invalid", message);
        let shown = with_error_position(failure, statement).to_string();
        assert!(shown.ends_with("\n  \tFORM flights\n  \t^"), "{shown:?}");
    }

    #[test]
    fn failures_without_a_position_are_unchanged() {
        let plain = || Failure::from_server("query-invalid", "there is no column 'x'");
        assert_eq!(with_error_position(plain(), "SELECT x").to_string(), plain().to_string());
        let other = || Failure::from_server("query-failed", "overflow at Line: 1, Column: 1");
        assert_eq!(with_error_position(other(), "SELECT x").to_string(), other().to_string());
        assert_eq!(error_position("at Line: 7, Column: x"), None);
        assert_eq!(caret("one line", (9, 1)), None);
    }
}
