//! Meta-commands that start with `\`, as in psql. `quit`, `exit` and `help` also work without it.

use crate::sql::printer::SqlOutputFormat;
use clap::ValueEnum;
use std::str::FromStr;

/// Help text for `\?`.
pub const HELP: &str = "\
\\d          list the logs, which are tables
\\d TABLE    show the columns of a table
\\ds         list the system tables
\\o FORMAT   set the output format: table, json, ndjson, csv or spreadsheet
\\q          quit
Ctrl-C      cancel the query, or discard the input
Tab         complete a word";

#[derive(Debug, PartialEq, Eq)]
pub enum MetaCommand {
    Quit,
    Help,
    Format(SqlOutputFormat),
    Run(String),
}

const LOGS: &str = "SELECT name, partitions, records, bytes, schema FROM sys.logs \
                    WHERE NOT internal ORDER BY name";
const SYSTEM: &str = "SELECT 'sys.' || name AS name, meaning FROM sys.tables";

/// Returns true if the text is a meta-command, even an unknown one.
pub fn is_meta_command(text: &str) -> bool {
    let text = without_semicolon(text);
    text.starts_with('\\') || matches!(text, "quit" | "exit" | "help") || is_quit(text)
}

/// Returns true for `\q`, which also works within an unfinished statement.
fn is_quit(text: &str) -> bool {
    text.lines().next_back().is_some_and(|line| line.trim() == "\\q")
}

/// Removes trailing spaces and `;`.
fn without_semicolon(text: &str) -> &str {
    text.trim().trim_end_matches(';').trim_end()
}

impl FromStr for MetaCommand {
    type Err = String;

    fn from_str(text: &str) -> Result<MetaCommand, String> {
        let text = without_semicolon(text);
        if is_quit(text) {
            return Ok(MetaCommand::Quit);
        }
        let (command, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        match (command, rest.trim()) {
            ("quit" | "exit", "") => Ok(MetaCommand::Quit),
            ("\\?" | "help", "") => Ok(MetaCommand::Help),
            ("\\d", "") => Ok(MetaCommand::Run(LOGS.to_owned())),
            ("\\d", table) => Ok(MetaCommand::Run(format!("DESCRIBE {table}"))),
            ("\\ds", "") => Ok(MetaCommand::Run(SYSTEM.to_owned())),
            ("\\o", format) => SqlOutputFormat::from_str(format, true)
                .map(MetaCommand::Format)
                .map_err(|_| "\\o takes table, json, ndjson, csv or spreadsheet".to_owned()),
            _ => Err(format!("unknown command {text}; \\? shows all commands")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_parsed() {
        for (text, expect) in [
            ("\\q", Ok(MetaCommand::Quit)),
            (" \\q ; ", Ok(MetaCommand::Quit)),
            ("exit;", Ok(MetaCommand::Quit)),
            ("SELECT 1\n\\q", Ok(MetaCommand::Quit)),
            ("help", Ok(MetaCommand::Help)),
            ("\\?", Ok(MetaCommand::Help)),
            ("\\d  \"Flights\";", Ok(MetaCommand::Run("DESCRIBE \"Flights\"".into()))),
            ("\\d", Ok(MetaCommand::Run(LOGS.into()))),
            ("\\o CSV", Ok(MetaCommand::Format(SqlOutputFormat::Csv))),
            ("\\o", Err("\\o takes table, json, ndjson, csv or spreadsheet".into())),
            ("\\x 1", Err("unknown command \\x 1; \\? shows all commands".into())),
        ] {
            assert_eq!(text.parse(), expect, "{text}");
            assert!(is_meta_command(text), "{text}");
        }
        for text in ["SELECT 1;", "quit smoking", "", "exits"] {
            assert!(!is_meta_command(text), "{text}");
        }
    }
}
