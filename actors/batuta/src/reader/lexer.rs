//! Splits text into tokens. It never fails: an invalid token is reported and becomes `nil`.

use crate::source::{DIAGNOSTICS_MAX, SourceError, Span, with_line_feeds};
use crate::value::pattern::{RegexBudget, RegexPattern};
use crate::value::{Value, number};

const NAME_BYTES_MAX: usize = 255;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Bracket {
    List,
    Vector,
    Braces,
    Set,
    Function,
}

impl Bracket {
    pub(super) fn opener(self) -> &'static str {
        ["(", "[", "{", "#{", "#("][self as usize]
    }

    pub(super) fn closer(self) -> char {
        [')', ']', '}', '}', ')'][self as usize]
    }
}

#[derive(Clone)]
pub(super) enum TokenKind {
    Open(Bracket),
    Close(char),
    /// The operator that the prefix stands for.
    Prefix(&'static str),
    /// `#_`.
    Skip,
    Atom(Value),
    /// The name of `::name`.
    LocalKeyword(String),
}

pub(super) struct SourceToken {
    pub(super) kind: TokenKind,
    pub(super) span: Span,
    /// In bytes from the start of the line.
    pub(super) column: usize,
    pub(super) starts_line: bool,
}

#[derive(Default)]
pub(super) struct SourceTokens {
    pub(super) tokens: Vec<SourceToken>,
    pub(super) errors: Vec<SourceError>,
    /// The text ends in a string or a comment.
    pub(super) is_cut: bool,
}

struct Lexer<'a> {
    text: &'a str,
    base: u32,
    at: usize,
    /// Without a budget, a regular expression is not compiled, and its offset stands for it.
    regexes: Option<&'a mut RegexBudget>,
    found: SourceTokens,
}

pub(super) fn tokenize(text: &str, base: u32, regexes: Option<&mut RegexBudget>) -> SourceTokens {
    let text = &*with_line_feeds(text);
    let mut lexer = Lexer { text, base, at: 0, regexes, found: SourceTokens::default() };
    lexer.eat("\u{feff}");
    let (mut line_start, mut previous) = (lexer.at, lexer.at);
    if lexer.eat("#!") {
        lexer.take_while(is_in_line);
    }
    while lexer.skip_space() && lexer.found.errors.len() < DIAGNOSTICS_MAX {
        let start = lexer.at;
        let line_break = text[previous..start].rfind('\n');
        line_start = line_break.map_or(line_start, |offset| previous + offset + 1);
        let starts_line = text[line_start..start].trim_end_matches([' ', '\t']).is_empty();
        previous = start;
        let kind = lexer.token();
        let span = lexer.span(start);
        lexer.found.tokens.push(SourceToken {
            kind,
            span,
            column: start - line_start,
            starts_line,
        });
    }
    lexer.found
}

fn is_space(character: char) -> bool {
    character.is_whitespace() || character == ','
}

fn is_in_line(character: char) -> bool {
    !matches!(character, '\n' | '\r')
}

fn is_in_word(character: char) -> bool {
    !is_space(character) && !"()[]{}\";`~@".contains(character)
}

impl<'a> Lexer<'a> {
    fn span(&self, start: usize) -> Span {
        Span { start: self.base + start as u32, end: self.base + self.at as u32 }
    }

    fn eat(&mut self, prefix: &str) -> bool {
        let is_there = self.text[self.at..].starts_with(prefix);
        self.at += if is_there { prefix.len() } else { 0 };
        is_there
    }

    fn next(&mut self) -> Option<char> {
        let character = self.text[self.at..].chars().next()?;
        self.at += character.len_utf8();
        Some(character)
    }

    fn take_while(&mut self, accept: impl Fn(char) -> bool) -> &'a str {
        let rest = &self.text[self.at..];
        let length = rest.find(|character| !accept(character)).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    /// Skips space and comments. Returns whether a token follows.
    fn skip_space(&mut self) -> bool {
        loop {
            self.take_while(is_space);
            let start = self.at;
            if self.eat(";") {
                self.take_while(is_in_line);
            } else if self.eat("#|") {
                let opener = self.span(start);
                let mut depth = 1;
                while depth > 0 {
                    if self.eat("#|") {
                        depth += 1;
                    } else if self.eat("|#") {
                        depth -= 1;
                    } else if self.next().is_none() {
                        self.found.is_cut = true;
                        let error = SourceError::new("the comment is not closed", opener);
                        self.found.errors.push(error.help("end it with `|#`"));
                        return false;
                    }
                }
            } else {
                return self.at < self.text.len();
            }
        }
    }

    fn token(&mut self) -> TokenKind {
        static SIGNS: [(&str, TokenKind); 14] = [
            ("(", TokenKind::Open(Bracket::List)),
            ("[", TokenKind::Open(Bracket::Vector)),
            ("{", TokenKind::Open(Bracket::Braces)),
            (")", TokenKind::Close(')')),
            ("]", TokenKind::Close(']')),
            ("}", TokenKind::Close('}')),
            ("#{", TokenKind::Open(Bracket::Set)),
            ("#(", TokenKind::Open(Bracket::Function)),
            ("#_", TokenKind::Skip),
            ("'", TokenKind::Prefix("quote")),
            ("`", TokenKind::Prefix("syntax-quote")),
            ("~@", TokenKind::Prefix("unquote-splicing")),
            ("~", TokenKind::Prefix("unquote")),
            ("@", TokenKind::Prefix("core/deref")),
        ];
        if let Some((_, kind)) = SIGNS.iter().find(|(sign, _)| self.eat(sign)) {
            return kind.clone();
        }
        let start = self.at;
        let token = if self.eat("\"") {
            self.string(start).map(TokenKind::Atom)
        } else if self.eat("#\"") {
            self.regex(start).map(TokenKind::Atom)
        } else {
            let text = self.take_while(is_in_word);
            word(text, self.span(start))
        };
        token.unwrap_or_else(|error| {
            self.found.errors.push(error);
            TokenKind::Atom(Value::Nil)
        })
    }

    fn not_closed(&mut self, what: &str, opener: Span) -> SourceError {
        self.found.is_cut = true;
        SourceError::new(format!("the {what} is not closed"), opener).help("end it with `\"`")
    }

    fn string(&mut self, start: usize) -> Result<Value, SourceError> {
        let opener = self.span(start);
        let (mut text, mut first_error) = (String::new(), None);
        loop {
            let before = self.at;
            match self.next() {
                None => return Err(self.not_closed("string", opener)),
                Some('"') => return first_error.map_or(Ok(text.into()), Err),
                // A file means the same with both kinds of line breaks.
                Some('\r') if self.eat("\n") => text.push('\n'),
                Some('\\') => match self.escape() {
                    Some(character) => text.push(character),
                    None => {
                        let error = SourceError::new("the escape is not valid", self.span(before));
                        first_error.get_or_insert(
                            error.help(r#"the escapes are \n \t \r \" \\ \u00e9 and \u{1f600}"#),
                        );
                    }
                },
                Some(character) => text.push(character),
            }
        }
    }

    fn escape(&mut self) -> Option<char> {
        match self.next()? {
            'n' => Some('\n'),
            't' => Some('\t'),
            'r' => Some('\r'),
            character @ ('"' | '\\') => Some(character),
            'u' if self.eat("{") => {
                let digits = self.take_while(|digit| digit.is_ascii_hexdigit());
                self.eat("}").then(|| char::from_u32(u32::from_str_radix(digits, 16).ok()?))?
            }
            'u' => {
                let first = self.utf16_unit()?;
                let is_pair = (0xd800..0xdc00).contains(&first) && self.eat("\\u");
                let second = if is_pair { Some(self.utf16_unit()?) } else { None };
                char::decode_utf16([first].into_iter().chain(second)).next()?.ok()
            }
            _ => None,
        }
    }

    /// Four hexadecimal digits.
    fn utf16_unit(&mut self) -> Option<u16> {
        let digits = self.text.get(self.at..self.at + 4)?;
        let unit = u16::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?;
        self.at += 4;
        Some(unit)
    }

    fn regex(&mut self, start: usize) -> Result<Value, SourceError> {
        let opener = self.span(start);
        loop {
            match self.next() {
                None => return Err(self.not_closed("regular expression", opener)),
                Some('"') => break,
                Some('\\') => _ = self.next(),
                Some(_) => {}
            }
        }
        let span = self.span(start);
        let Some(budget) = self.regexes.as_deref_mut() else { return Ok(Value::Int(start as i64)) };
        let regex = RegexPattern::compile(&self.text[start + 2..self.at - 1], budget);
        regex.map_err(|message| SourceError::new(message, span))
    }
}

fn word(text: &str, span: Span) -> Result<TokenKind, SourceError> {
    let error = |message: &str| {
        SourceError::new(format!("`{}` {message}", Value::symbol(text).shown()), span)
    };
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let after_point = unsigned.strip_prefix('.').unwrap_or(unsigned);
    if after_point.starts_with(|first: char| first.is_ascii_digit())
        || unsigned.starts_with("#x")
        || unsigned.starts_with("#b")
    {
        return match parse_number(unsigned, text.starts_with('-')) {
            Ok(Some(number)) => Ok(TokenKind::Atom(number)),
            Ok(None) => Err(error("is not a number")
                .help("numbers look like 12, -0.5, 2.5e3, 3/4, 0xff, 0b101 and 1_000")),
            Err(raised) => Err(SourceError::new(raised.message(), span)),
        };
    }
    if text.len() > NAME_BYTES_MAX {
        return Err(error("is longer than the 255 bytes that a name may have"));
    }
    if text.contains(['“', '”', '‘', '’']) {
        return Err(error("has a typographic quote").help("write strings between two `\"`"));
    }
    if text.contains(|character: char| {
        character.is_control() || matches!(character, '\u{200b}' | '\u{feff}')
    }) {
        return Err(error("has an invisible character").help("type it again"));
    }
    Ok(TokenKind::Atom(match text {
        "nil" => Value::Nil,
        "true" | "false" => Value::Bool(text == "true"),
        "##Inf" => Value::Float(f64::INFINITY),
        "##-Inf" => Value::Float(f64::NEG_INFINITY),
        "##NaN" => Value::Float(f64::NAN),
        // `::` separates a name from its type annotation.
        "::" => Value::symbol_at(text, span),
        ":" => {
            return Err(error("has no name")
                .help("a keyword is written `:name`, and a map `{:name value}`"));
        }
        _ if let Some(name) = text.strip_prefix("::") => {
            return Ok(TokenKind::LocalKeyword(name.to_owned()));
        }
        _ if let Some(name) = text.strip_prefix(':') => Value::source_keyword(name),
        _ if text.starts_with('#') => {
            return Err(error("is not valid").help("`#` starts #{set}, #(function), #\"regex\", #_skipped and #|comment|#; a line comment starts with `;`"));
        }
        _ if text.starts_with('\\') => {
            return Err(
                error("is not valid").help("a character is a string of length 1, such as \"a\"")
            );
        }
        _ => Value::symbol_at(text, span),
    }))
}

fn parse_number(
    text: &str,
    is_negative: bool,
) -> Result<Option<Value>, crate::machine::meter::Raised> {
    let (radix, text) = match text.split_at_checked(2) {
        Some(("0x" | "#x", digits)) => (16, digits),
        Some(("0b" | "#b", digits)) => (2, digits),
        _ => (10, text),
    };
    let is_digit = |byte: Option<&u8>| byte.is_some_and(|byte| char::from(*byte).is_digit(radix));
    let is_between_digits = |at: usize| {
        at > 0 && is_digit(text.as_bytes().get(at - 1)) && is_digit(text.as_bytes().get(at + 1))
    };
    if !text.match_indices('_').all(|(at, _)| is_between_digits(at)) {
        return Ok(None);
    }
    let text = text.replace('_', "");
    let signed = |number: num_bigint::BigInt| if is_negative { -number } else { number };
    if let Some(integer) = number::parse_digits(text.strip_suffix('N').unwrap_or(&text), radix)? {
        return number::from_big(signed(integer)).map(Some);
    }
    if radix != 10 {
        return Ok(None);
    }
    if let Some((above, below)) = text.split_once('/') {
        let parts = number::parse_digits(above, 10)?.zip(number::parse_digits(below, 10)?);
        return parts.map(|(above, below)| number::from_fraction(signed(above), below)).transpose();
    }
    let has_digits_around_point =
        text.match_indices('.').all(|(at, _)| at > 0 && is_digit(text.as_bytes().get(at + 1)));
    let float =
        text.parse::<f64>().ok().filter(|float| float.is_finite() && has_digits_around_point);
    Ok(float.map(|float| Value::Float(if is_negative { -float } else { float })))
}
