//! The reader turns text into forms, which are values with their places.
//!
//! It never fails and does not recurse. If a form is not closed at the end of the text, the reader
//! reads it again and closes brackets where the indentation shows their end.

mod lexer;

use crate::source::{DIAGNOSTICS_MAX, SOURCE_BYTES_MAX, SourceError, Span, line_and_column};
use crate::value::pattern::RegexBudget;
use crate::value::sequence::Sequence;
use crate::value::table::SortedTable;
use crate::value::{DEPTH_MAX, Value};
use lexer::{Bracket, SourceToken, TokenKind};
use triomphe::Arc;

/// The namespace of a main file without `ns`.
pub(crate) const DEFAULT_NAMESPACE: &str = "user";
/// The highest `%n` of a short function.
const SHORT_PARAMETERS_MAX: usize = 20;

pub(crate) struct SourceForms {
    /// Each form has its span beside it, because numbers and strings cannot store one.
    pub(crate) forms: Vec<(Value, Span)>,
    pub(crate) errors: Vec<SourceError>,
    /// More text could complete the last form.
    pub(crate) is_cut: bool,
}

/// Whether a prompt should evaluate the text, or wait for another line.
pub fn is_complete(text: &str) -> bool {
    text.len() > SOURCE_BYTES_MAX || !read(text, 1, DEFAULT_NAMESPACE, None).is_cut
}

/// Reads all forms of a text whose first byte has the offset `base`. Tools that need only the
/// structure give no budget for regular expressions.
pub(crate) fn read(
    text: &str,
    base: u32,
    namespace: &str,
    regexes: Option<&mut RegexBudget>,
) -> SourceForms {
    let lexed = lexer::tokenize(text, base, regexes);
    let mut reader = FormReader {
        text,
        base,
        tokens: &lexed.tokens,
        next: 0,
        namespace: namespace.to_owned(),
        open: Vec::new(),
        short: None,
        missing: 0,
        errors: lexed.errors,
    };
    let (mut forms, mut is_cut) = (Vec::new(), lexed.is_cut);
    while reader.next < reader.tokens.len() && reader.errors.len() < DIAGNOSTICS_MAX {
        let (start, errors) = (reader.next, reader.errors.len());
        let mut form = reader.form();
        // An unclosed string contains the closing brackets, and has already been reported.
        if !reader.open.is_empty() && !lexed.is_cut {
            is_cut |= reader.errors.len() == errors;
            reader.errors.truncate(errors);
            form = reader.form_by_indentation(start);
        }
        if let Some((form, span)) = form {
            if form.operator() == Some("ns")
                && let Some(name) = form.as_sequence().and_then(|items| items.get(1)?.as_symbol())
            {
                name.clone_into(&mut reader.namespace);
            }
            forms.push((form, span));
        }
    }
    let mut errors = reader.errors;
    errors.truncate(DIAGNOSTICS_MAX);
    errors.sort_by_key(|error| error.span.start);
    SourceForms { forms, errors, is_cut }
}

/// A bracket or a prefix that waits for forms.
struct OpenForm<'a> {
    token: &'a SourceToken,
    items: Vec<Value>,
}

/// The parameters that the body of `#(…)` has used.
#[derive(Default)]
struct ShortParameters {
    count: usize,
    has_rest: bool,
}

struct FormReader<'a> {
    text: &'a str,
    base: u32,
    tokens: &'a [SourceToken],
    next: usize,
    namespace: String,
    open: Vec<OpenForm<'a>>,
    short: Option<ShortParameters>,
    /// The number of brackets that the indentation may close.
    missing: usize,
    errors: Vec<SourceError>,
}

impl FormReader<'_> {
    /// Reads one form of the top level. At the end of the text, its open parts stay in `open`.
    fn form(&mut self) -> Option<(Value, Span)> {
        let tokens = self.tokens;
        while let Some(token) = tokens.get(self.next) {
            let finished = if self.ends_by_indentation(token) {
                self.missing -= 1;
                self.close_missing()
            } else {
                self.next += 1;
                self.token(token)
            };
            let finished = finished.and_then(|(form, span)| self.deliver(form, span));
            if self.open.is_empty() {
                return finished;
            }
        }
        None
    }

    fn form_by_indentation(&mut self, start: usize) -> Option<(Value, Span)> {
        (self.next, self.short, self.missing) = (start, None, 0);
        self.open.clear();
        for (index, token) in self.tokens[start..].iter().enumerate() {
            match token.kind {
                TokenKind::Open(_) if index > 0 && token.column == 0 && self.missing > 0 => break,
                TokenKind::Open(_) => self.missing += 1,
                TokenKind::Close(_) => self.missing = self.missing.saturating_sub(1),
                _ => {}
            }
        }
        let mut form = self.form();
        while !self.open.is_empty() {
            form = self.close_missing().and_then(|(form, span)| self.deliver(form, span));
        }
        self.missing = 0;
        form
    }

    fn ends_by_indentation(&self, token: &SourceToken) -> bool {
        self.missing > 0
            && token.starts_line
            && !matches!(token.kind, TokenKind::Close(_))
            && self.open.last().is_some_and(|open| {
                matches!(open.token.kind, TokenKind::Open(_)) && token.column <= open.token.column
            })
    }

    fn token(&mut self, token: &'_ SourceToken) -> Option<(Value, Span)> {
        match &token.kind {
            TokenKind::Atom(atom) => Some((self.atom(atom), token.span)),
            TokenKind::LocalKeyword(name) => {
                Some((Value::source_keyword(&format!("{}/{name}", self.namespace)), token.span))
            }
            TokenKind::Close(closer) => self.close(*closer, token.span),
            _ if self.open.len() >= DEPTH_MAX as usize => {
                let message = format!("the source is nested deeper than {DEPTH_MAX} levels");
                self.errors.push(SourceError::new(message, token.span));
                self.next = self.tokens.len();
                self.open.clear();
                None
            }
            kind => {
                if matches!(kind, TokenKind::Open(Bracket::Function))
                    && self.short.replace(ShortParameters::default()).is_some()
                {
                    let error =
                        SourceError::new("`#(…)` cannot contain another `#(…)`", token.span);
                    self.errors.push(error.help("write one of them as `(fn [x] …)`"));
                }
                self.open.push(OpenForm { token: &self.tokens[self.next - 1], items: Vec::new() });
                None
            }
        }
    }

    /// Notes the parameters of a short function.
    fn atom(&mut self, atom: &Value) -> Value {
        let parameter = atom.as_symbol().and_then(|name| name.strip_prefix('%'));
        match (&mut self.short, parameter) {
            (Some(short), Some("")) => {
                short.count = short.count.max(1);
                return Value::symbol_at("%1", atom.span());
            }
            (Some(short), Some("&")) => short.has_rest = true,
            (Some(short), Some(digits))
                if let Ok(number @ ..=SHORT_PARAMETERS_MAX) = digits.parse() =>
            {
                short.count = short.count.max(number);
            }
            _ => {}
        }
        atom.clone()
    }

    /// Gives a finished form to the open form around it. Returns it if there is none.
    fn deliver(&mut self, mut form: Value, mut span: Span) -> Option<(Value, Span)> {
        while let Some(open) = self.open.last_mut() {
            match open.token.kind {
                TokenKind::Prefix(operator) => {
                    span.start = open.token.span.start;
                    form = sequence(
                        vec![Value::symbol_at(operator, open.token.span), form],
                        span,
                        true,
                    );
                    self.open.pop();
                }
                TokenKind::Skip => {
                    self.open.pop();
                    return None;
                }
                _ => {
                    open.items.push(form);
                    return None;
                }
            }
        }
        Some((form, span))
    }

    fn close(&mut self, closer: char, span: Span) -> Option<(Value, Span)> {
        let closes = |open: &OpenForm| matches!(open.token.kind, TokenKind::Open(bracket) if bracket.closer() == closer);
        let Some(open) = self.open.last() else {
            let error = SourceError::new(format!("`{closer}` closes nothing"), span);
            self.errors
                .push(error.help("remove it, or look for a form before it that ends too early"));
            return None;
        };
        let TokenKind::Open(bracket) = open.token.kind else {
            self.next -= 1;
            return self.close_missing();
        };
        if bracket.closer() != closer {
            let (line, column) = self.position(open.token.span.start);
            let message = format!(
                "expected `{}` for the `{}` at {line}:{column}, but found `{closer}`",
                bracket.closer(),
                bracket.opener()
            );
            self.errors.push(SourceError::new(message, span));
            // If the rest is balanced with this bracket, it was mistyped. Otherwise a closing
            // bracket is missing before it.
            if self.open.iter().any(closes) && self.closers_ahead() + 1 < self.open.len() {
                self.next -= 1;
            }
        }
        self.finish(span.end)
    }

    /// The number of closing brackets without an opening one, until the next form of the top level.
    fn closers_ahead(&self) -> usize {
        let (mut depth, mut lowest) = (0isize, 0);
        for token in &self.tokens[self.next..] {
            match token.kind {
                _ if self.errors.len() > DIAGNOSTICS_MAX => break,
                TokenKind::Open(_) if token.column == 0 => break,
                TokenKind::Open(_) => depth += 1,
                TokenKind::Close(_) => depth -= 1,
                _ => {}
            }
            lowest = depth.min(lowest);
        }
        lowest.unsigned_abs()
    }

    fn position(&self, offset: u32) -> (usize, usize) {
        // Later errors are dropped, and counting lines for each of them would take quadratic time.
        match self.errors.len() <= DIAGNOSTICS_MAX {
            true => line_and_column(self.text, (offset - self.base) as usize),
            false => (0, 0),
        }
    }

    /// Reports the innermost open form and ends it after the previous token.
    fn close_missing(&mut self) -> Option<(Value, Span)> {
        let token = self.open.last()?.token;
        let TokenKind::Open(bracket) = token.kind else {
            self.errors.push(SourceError::new("a form must follow this prefix", token.span));
            self.open.pop();
            return Some((Value::Nil, token.span));
        };
        let end = self.tokens[self.next - 1].span.end;
        let (line, column) = self.position(end);
        let error = SourceError::new(format!("`{}` is not closed", bracket.opener()), token.span);
        self.errors.push(
            error
                .help(format!("the `{}` is probably missing at {line}:{column}", bracket.closer())),
        );
        self.finish(end)
    }

    fn finish(&mut self, end: u32) -> Option<(Value, Span)> {
        let OpenForm { token, items } = self.open.pop()?;
        let span = Span { start: token.span.start, end };
        let form = match token.kind {
            TokenKind::Open(Bracket::Vector) => Ok(sequence(items, span, false)),
            TokenKind::Open(Bracket::Braces) => braces(items, span),
            TokenKind::Open(Bracket::Set) => {
                table(items.into_iter().map(|item| (item, Value::Nil)), span).map(Value::Set)
            }
            TokenKind::Open(Bracket::Function) => {
                let short = self.short.take().unwrap_or_default();
                let numbered = (1..=short.count).map(|number| Value::symbol(&format!("%{number}")));
                let rest = ["&", "%&"].into_iter().filter(|_| short.has_rest).map(Value::symbol);
                let parameters = Value::vector(numbered.chain(rest));
                Ok(sequence(
                    vec![Value::symbol("fn"), parameters, sequence(items, span, true)],
                    span,
                    true,
                ))
            }
            _ => Ok(sequence(items, span, true)),
        };
        let form = form.and_then(|form| match form.depth() <= DEPTH_MAX {
            true => Ok(form),
            false => Err(SourceError::new(
                format!("the source is nested deeper than {DEPTH_MAX} levels"),
                span,
            )),
        });
        Some((form.map_err(|error| self.errors.push(error)).unwrap_or_default(), span))
    }
}

fn sequence(items: Vec<Value>, span: Span, is_list: bool) -> Value {
    let mut items: Sequence = items.into_iter().collect();
    items.span = span;
    items.into_value(is_list)
}

/// A map, or a tagged message if the number of forms is odd.
fn braces(items: Vec<Value>, span: Span) -> Result<Value, SourceError> {
    let is_keyword = |item: &Value| item.as_keyword().is_some();
    match &items[..] {
        _ if items.len().is_multiple_of(2) => {
            let entries =
                items.as_chunks().0.iter().map(|[key, value]| (key.clone(), value.clone()));
            table(entries, span).map(Value::Map)
        }
        [tag, arguments @ ..] if is_keyword(tag) && !arguments.iter().any(is_keyword) => {
            Ok(sequence(items, span, false))
        }
        _ => {
            let key = items.last().map(Value::shown).unwrap_or_default();
            Err(SourceError::new(format!("`{key}` has no value"), span)
                .help("a map has a value for each key; write a message with keywords as a vector: [:tag :a :b]"))
        }
    }
}

fn table(
    entries: impl Iterator<Item = (Value, Value)>,
    span: Span,
) -> Result<Arc<SortedTable>, SourceError> {
    let mut table = SortedTable::default();
    table.span = span;
    for (key, value) in entries {
        if !table.insert(key.clone(), value) {
            return Err(SourceError::new(format!("the key `{}` occurs twice", key.shown()), span));
        }
    }
    Ok(Arc::new(table))
}
