//! Configuration errors with their location.

use pyralog_text::failure::{Failure, FailureStatus};
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ErrorLocation {
    File {
        path: PathBuf,
        /// Counted from 1.
        line: usize,
        /// In characters, counted from 1.
        column: usize,
        text: String,
        /// Number of characters to underline; at least 1.
        width: usize,
    },
    Variable(String),
    Flag(String),
    Whole,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct ConfigError {
    /// Description of the problem.
    pub message: String,
    pub location: ErrorLocation,
    /// How to solve it.
    pub help: Option<String>,
}

impl ConfigError {
    pub fn new(message: impl Into<String>, location: ErrorLocation) -> ConfigError {
        ConfigError { message: message.into(), location, help: None }
    }

    pub fn help(mut self, help: impl Into<String>) -> ConfigError {
        self.help = Some(help.into());
        self
    }

    /// Suggests the most similar of the `known` names.
    pub fn did_you_mean<'a>(
        self,
        given: &str,
        known: impl IntoIterator<Item = &'a str>,
    ) -> ConfigError {
        match pyralog_text::suggest::nearest_word(given, known) {
            Some(near) => self.help(format!("did you mean '{near}'?")),
            None => self,
        }
    }
}

impl ErrorLocation {
    /// Converts a byte range of a file to a location.
    pub fn in_file(path: &Path, source: &str, span: Range<usize>) -> ErrorLocation {
        let start = span.start.min(source.len());
        let line_start = source[..start].rfind('\n').map_or(0, |newline| newline + 1);
        let line_end = source[start..].find('\n').map_or(source.len(), |newline| start + newline);
        let end = span.end.clamp(start, line_end);
        ErrorLocation::File {
            path: path.to_owned(),
            line: source[..start].matches('\n').count() + 1,
            column: source[line_start..start].chars().count() + 1,
            text: source[line_start..line_end].trim_end().to_owned(),
            width: source[start..end].chars().count().max(1),
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.message)?;
        match &self.location {
            ErrorLocation::File { path, line, column, text, width } => {
                let gutter = line.to_string().len();
                let indent =
                    text.chars().take(column - 1).map(|c| if c == '\t' { '\t' } else { ' ' });
                write!(f, "\n{:gutter$}--> {}:{line}:{column}", "", path.display())?;
                write!(f, "\n{:gutter$} |\n{line} | {text}", "")?;
                write!(
                    f,
                    "\n{:gutter$} | {}{}",
                    "",
                    indent.collect::<String>(),
                    "^".repeat(*width)
                )?;
            }
            ErrorLocation::Variable(name) => write!(f, "\n  in the environment variable {name}")?,
            ErrorLocation::Flag(name) => write!(f, "\n  in the flag {name}")?,
            ErrorLocation::Whole => {}
        }
        match &self.help {
            Some(help) => write!(f, "\n  {help}"),
            None => Ok(()),
        }
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Failure {
        Failure::new(FailureStatus::Usage, error.to_string())
    }
}
