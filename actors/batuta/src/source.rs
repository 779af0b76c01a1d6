//! Source files, places in them, and diagnostics.

use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// Maximum size of all files of a program.
pub const SOURCE_BYTES_MAX: usize = 1 << 20;
/// The reader and the compiler stop after this many diagnostics.
pub(crate) const DIAGNOSTICS_MAX: usize = 20;

/// A file of a program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramSource {
    /// The path from the folder of the main file, such as `lib/prices.ba`.
    pub name: String,
    /// The content.
    pub text: String,
}

/// A part of a source file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourcePlace {
    /// The name of the file.
    pub file: String,
    /// Offset of the first byte.
    pub start: usize,
    /// Offset after the last byte.
    pub end: usize,
    /// Line of the start, from 1.
    pub line: usize,
    /// Column of the start in characters, from 1.
    pub column: usize,
}

impl fmt::Display for SourcePlace {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}:{}", self.file, self.line, self.column)
    }
}

/// A reason why a program cannot be compiled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceDiagnostic {
    /// The cause.
    pub message: String,
    /// The form that is wrong.
    pub place: Option<SourcePlace>,
    /// A hint on how to fix the error.
    pub help: Option<String>,
}

impl fmt::Display for SourceDiagnostic {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(place) = &self.place {
            write!(out, "{place}: ")?;
        }
        out.write_str(&self.message)?;
        self.help.iter().try_for_each(|help| write!(out, "\n  help: {help}"))
    }
}

/// A range of bytes. All files of a program lie one after the other in one range of offsets, which
/// starts at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: u32,
    pub(crate) end: u32,
}

impl Span {
    pub(crate) const NONE: Span = Span { start: 0, end: 0 };

    pub(crate) fn or(self, other: Span) -> Span {
        if self == Span::NONE { other } else { self }
    }
}

/// A diagnostic whose place is not resolved yet.
#[derive(Clone, Debug)]
pub(crate) struct SourceError {
    pub(crate) message: String,
    pub(crate) span: Span,
    pub(crate) help: Option<String>,
}

impl SourceError {
    pub(crate) fn new(message: impl Into<String>, span: Span) -> SourceError {
        SourceError { message: message.into(), span, help: None }
    }

    pub(crate) fn help(self, help: impl Into<String>) -> SourceError {
        SourceError { help: Some(help.into()), ..self }
    }
}

/// The files of a program with their first offsets. The first file is the prelude.
#[derive(Clone, Default)]
pub(crate) struct SourceMap {
    files: Vec<(u32, Arc<ProgramSource>)>,
}

impl SourceMap {
    /// The offset that the next file gets.
    pub(crate) fn end(&self) -> u32 {
        self.files.last().map_or(1, |(start, file)| start + file.text.len() as u32 + 1)
    }

    pub(crate) fn add(&mut self, source: &ProgramSource) -> u32 {
        let start = self.end();
        self.files.push((start, Arc::new(source.clone())));
        start
    }

    pub(crate) fn is_in_prelude(&self, span: Span) -> bool {
        self.files.get(1).is_none_or(|(start, _)| span.start < *start)
    }

    pub(crate) fn file_text(&self, name: &str) -> Option<&str> {
        self.files.iter().rev().find(|(_, file)| file.name == name).map(|(_, file)| &*file.text)
    }

    fn locate(&self, span: Span) -> Option<(&ProgramSource, usize, usize)> {
        let index = self.files.partition_point(|(start, _)| *start <= span.start).checked_sub(1)?;
        let (base, file) = &self.files[index];
        let (start, end) = ((span.start - base) as usize, span.end.checked_sub(*base)? as usize);
        file.text.get(start..end).map(|_| (&**file, start, end))
    }

    pub(crate) fn text(&self, span: Span) -> Option<&str> {
        self.locate(span).map(|(file, start, end)| &file.text[start..end])
    }

    pub(crate) fn place(&self, span: Span) -> Option<SourcePlace> {
        let (file, start, end) = self.locate(span)?;
        let (line, column) = line_and_column(&file.text, start);
        Some(SourcePlace { file: file.name.clone(), start, end, line, column })
    }

    pub(crate) fn diagnostic(&self, error: SourceError) -> SourceDiagnostic {
        SourceDiagnostic { message: error.message, place: self.place(error.span), help: error.help }
    }
}

/// The text with line feeds if all its lines end with a carriage return alone. Offsets stay valid.
pub fn with_line_feeds(text: &str) -> Cow<'_, str> {
    match text.contains('\n') || !text.contains('\r') {
        true => Cow::Borrowed(text),
        false => Cow::Owned(text.replace('\r', "\n")),
    }
}

pub(crate) fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    let text = with_line_feeds(text);
    let before = text[..offset].trim_start_matches('\u{feff}');
    let in_line = before.rsplit('\n').next().unwrap_or_default();
    (1 + before.bytes().filter(|byte| *byte == b'\n').count(), 1 + in_line.chars().count())
}

/// The known name that is most similar to a wrong one.
pub(crate) fn nearest<'a>(
    wrong: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let allowed = wrong.len().div_ceil(4).min(3);
    let candidates = known
        .into_iter()
        .filter(|name| name.len() <= 64 && name.len().abs_diff(wrong.len()) <= allowed);
    let scored = candidates.map(|name| (strsim::osa_distance(wrong, name), name));
    scored
        .filter(|(distance, _)| *distance <= allowed && wrong.len() > 2)
        .min()
        .map(|(_, name)| name)
}
