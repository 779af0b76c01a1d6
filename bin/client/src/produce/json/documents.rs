//! Splits the input into documents, and keeps only one of them in memory.
//!
//! | the input | a document ends |
//! |---|---|
//! | a document a line (NDJSON) | with its line |
//! | objects one after the other, as `jq` prints them | with its last brace |
//! | one array | at a comma or the closing bracket |
//!
//! The first document determines the layout. The documents themselves are not validated here.

use crate::produce::record::InputError;
use crate::produce::rewind_reader::{BufferedInput, RewindReader};
use std::io::BufRead;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InputLayout {
    /// Not known before the first object.
    Unknown,
    /// One object that ends on this line. The position of the next one determines the layout.
    First(u64),
    /// One document per line.
    Lines,
    /// Objects of any number of lines. False until a valid one was read.
    Objects(bool),
    Array(ArrayPosition),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ArrayPosition {
    /// After the opening bracket.
    Opened,
    Comma,
    /// After the closing bracket.
    Closed,
}

pub struct DocumentReader<R> {
    input: RewindReader<R>,
    layout: InputLayout,
    /// Line of the next byte, counted from 1.
    next_line: u64,
    /// First line of the current document.
    pub began: u64,
    document_bytes_max: usize,
}

/// Tracks nesting and strings within a document.
#[derive(Default)]
struct Nesting {
    depth: usize,
    is_text: bool,
    is_escaped: bool,
}

impl Nesting {
    fn add(&mut self, byte: u8) {
        if self.is_text {
            self.is_text = self.is_escaped || byte != b'"';
            self.is_escaped = byte == b'\\' && !self.is_escaped;
            return;
        }
        match byte {
            b'"' => self.is_text = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
    }

    fn is_closed(&self) -> bool {
        self.depth == 0 && !self.is_text
    }
}

impl<R: BufferedInput> DocumentReader<R> {
    pub fn new(input: R, document_bytes_max: usize) -> DocumentReader<R> {
        let (input, layout) = (RewindReader::new(input), InputLayout::Unknown);
        DocumentReader { input, layout, next_line: 1, began: 1, document_bytes_max }
    }

    /// The buffered input. It is only empty at the end.
    pub fn start(&mut self) -> Result<&[u8], InputError> {
        Ok(self.input.fill_buf()?)
    }

    /// Returns true if the next read may block.
    pub fn is_buffer_empty(&self) -> bool {
        self.input.is_buffer_empty()
    }

    /// Reads the next document. Returns false at the end.
    pub fn next(&mut self, document: &mut Vec<u8>) -> Result<bool, InputError> {
        document.clear();
        let mut first = self.peek()?;
        if self.layout == InputLayout::Unknown && first == Some(b'[') {
            self.input.consume(1);
            self.layout = InputLayout::Array(ArrayPosition::Opened);
            first = self.peek()?;
        }
        if let InputLayout::Array(place) = self.layout {
            return self.next_element(place, first, document);
        }
        if first.is_none() {
            return Ok(false);
        }
        self.began = self.next_line;
        if let InputLayout::First(line) = self.layout {
            self.layout =
                if self.next_line > line { InputLayout::Lines } else { InputLayout::Objects(true) };
        }
        if self.layout == InputLayout::Lines || first != Some(b'{') {
            self.read_until(document, |bytes| bytes.iter().position(|byte| *byte == b'\n'))?;
        } else {
            let mut nesting = Nesting::default();
            let mut closes = |byte: &u8| {
                nesting.add(*byte);
                nesting.is_closed()
            };
            self.read_until(document, |bytes| bytes.iter().position(&mut closes).map(|at| at + 1))?;
            if self.layout == InputLayout::Unknown {
                let is_one_line = !document.contains(&b'\n');
                self.layout = if is_one_line {
                    InputLayout::First(self.next_line)
                } else {
                    InputLayout::Objects(false)
                };
            }
        }
        Ok(true)
    }

    /// Continues after a valid document.
    pub fn accept(&mut self) -> Result<(), InputError> {
        if self.layout == InputLayout::Objects(false) {
            self.layout = InputLayout::Objects(true);
        }
        self.skip_blanks_here().map(|_| ())
    }

    /// Continues after an invalid document. An unclosed document may include the documents after
    /// it. It then ends before the next line that starts an object.
    pub fn reject(&mut self, document: &[u8]) -> Result<(), InputError> {
        if let (InputLayout::Objects(has_valid_object), Some(next)) =
            (self.layout, next_object(document))
        {
            let rest = &document[next..];
            self.next_line -= count_lines(rest);
            self.input.unread(rest);
            if !has_valid_object {
                self.layout = InputLayout::Lines;
            }
        }
        self.skip_blanks_here().map(|_| ())
    }

    fn next_element(
        &mut self,
        place: ArrayPosition,
        first: Option<u8>,
        document: &mut Vec<u8>,
    ) -> Result<bool, InputError> {
        match (place, first) {
            (ArrayPosition::Closed, None) => return Ok(false),
            (ArrayPosition::Closed, Some(_)) => {
                let reason = "there is text after the end of the array";
                return Err(InputError::fatal(self.next_line, reason));
            }
            (ArrayPosition::Opened, Some(b']')) => {
                self.input.consume(1);
                self.layout = InputLayout::Array(ArrayPosition::Closed);
                let behind = self.peek()?;
                return self.next_element(ArrayPosition::Closed, behind, document);
            }
            (ArrayPosition::Comma, Some(b']')) => {
                return Err(InputError::fatal(
                    self.next_line,
                    "no document follows the last comma",
                ));
            }
            _ => self.began = self.next_line,
        }
        let mut nesting = Nesting::default();
        let mut ends = |byte: &u8| {
            let ends = nesting.is_closed() && matches!(byte, b',' | b']');
            nesting.add(*byte);
            ends
        };
        if !self.read_until(document, |bytes| bytes.iter().position(&mut ends))? {
            let reason =
                format!("the array is not closed; its last document starts at line {}", self.began);
            return Err(InputError::fatal(self.next_line, reason));
        }
        let is_comma = self.start()?.first() == Some(&b',');
        self.input.consume(1);
        self.layout =
            InputLayout::Array(if is_comma { ArrayPosition::Comma } else { ArrayPosition::Closed });
        Ok(true)
    }

    /// Moves bytes to `document` until `end` returns the position of its end. Returns false if the
    /// input ends first.
    fn read_until(
        &mut self,
        document: &mut Vec<u8>,
        mut end: impl FnMut(&[u8]) -> Option<usize>,
    ) -> Result<bool, InputError> {
        loop {
            let bytes = self.input.fill_buf()?;
            if bytes.is_empty() {
                return Ok(false);
            }
            let end = end(bytes);
            let taken = end.unwrap_or(bytes.len());
            self.next_line += count_lines(&bytes[..taken]);
            document.extend_from_slice(&bytes[..taken]);
            self.input.consume(taken);
            if document.len() > self.document_bytes_max {
                if matches!(self.layout, InputLayout::Unknown | InputLayout::Objects(_))
                    && next_object(document).is_some()
                {
                    return Ok(false);
                }
                return Err(InputError::too_large(
                    "document at line",
                    self.began,
                    self.document_bytes_max,
                ));
            }
            if end.is_some() {
                return Ok(true);
            }
        }
    }

    /// Returns the next byte that is not whitespace, without consuming it.
    fn peek(&mut self) -> Result<Option<u8>, InputError> {
        loop {
            if self.start()?.is_empty() {
                return Ok(None);
            }
            if let Some(next) = self.skip_blanks_here()? {
                return Ok(Some(next));
            }
        }
    }

    /// Skips buffered whitespace, so that the buffer is known to be empty. Returns the next
    /// buffered byte.
    fn skip_blanks_here(&mut self) -> Result<Option<u8>, InputError> {
        if self.is_buffer_empty() {
            return Ok(None);
        }
        let bytes = self.input.fill_buf()?;
        let found = bytes.iter().position(|byte| !byte.is_ascii_whitespace());
        let blanks = found.unwrap_or(bytes.len());
        let next = found.map(|at| bytes[at]);
        self.next_line += count_lines(&bytes[..blanks]);
        self.input.consume(blanks);
        Ok(next)
    }
}

/// Position of the next line that starts with an object.
fn next_object(document: &[u8]) -> Option<usize> {
    document.windows(2).position(|pair| pair == b"\n{").map(|newline| newline + 1)
}

fn count_lines(bytes: &[u8]) -> u64 {
    bytes.iter().filter(|byte| **byte == b'\n').count() as u64
}
