//! Values. They are immutable, 16 bytes long, and shared between threads without copying.
//!
//! Every collection and closure knows its [`Extent`]: its size as a tree and its depth. The machine
//! refuses values whose extent exceeds its limits. Comparing, printing, encoding and dropping
//! therefore take bounded time and stack, however much structure a value shares.

pub(crate) mod decimal;
mod encoding;
mod json;
pub(crate) mod number;
mod order;
pub(crate) mod pattern;
pub(crate) mod print;
pub(crate) mod sequence;
pub(crate) mod table;
pub(crate) mod text;

use crate::natives::Native;
use crate::source::Span;
use num_bigint::BigInt;
use num_rational::BigRational;
use pattern::RegexPattern;
use sequence::Sequence;
use table::SortedTable;
use text::{LongText, ShortText, split_namespace};
use triomphe::Arc;

/// Maximum nesting of a value, and of source text.
pub const DEPTH_MAX: u32 = 512;
/// Size of a value in a register or a sequence.
pub(crate) const SLOT_BYTES: usize = 16;
/// The memory that is charged for the allocation of a string or a number, apart from its content.
const HEADER_BYTES: usize = 64;

const _: () = assert!(size_of::<Value>() == SLOT_BYTES);

/// A value of Batuta. Hosts match on the first four variants and use the methods for all others.
#[derive(Clone, Default)]
#[repr(u8)]
pub enum Value {
    /// `nil`.
    #[default]
    Nil,
    /// `true` or `false`.
    Bool(bool),
    /// An integer that fits into 64 bits.
    Int(i64),
    /// A float.
    Float(f64),
    #[doc(hidden)]
    ShortString(ShortText),
    #[doc(hidden)]
    ShortKeyword(ShortText),
    #[doc(hidden)]
    Native(&'static Native),
    #[doc(hidden)]
    Big(Arc<BigInt>),
    #[doc(hidden)]
    Ratio(Arc<BigRational>),
    #[doc(hidden)]
    String(Arc<LongText>),
    #[doc(hidden)]
    Keyword(Arc<LongText>),
    #[doc(hidden)]
    Bytes(Arc<Box<[u8]>>),
    #[doc(hidden)]
    Symbol(Arc<SymbolName>),
    #[doc(hidden)]
    List(Arc<Sequence>),
    #[doc(hidden)]
    Vector(Arc<Sequence>),
    #[doc(hidden)]
    Map(Arc<SortedTable>),
    #[doc(hidden)]
    Set(Arc<SortedTable>),
    #[doc(hidden)]
    Function(Arc<Closure>),
    /// The name of a `defactor` or a `defsupervisor`.
    #[doc(hidden)]
    Definition(Arc<LongText>),
    #[doc(hidden)]
    Regex(Arc<RegexPattern>),
    #[doc(hidden)]
    Actor(Arc<LongText>),
}

/// A value cannot be converted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ValueError(pub String);

/// A symbol, with the place where it was read.
pub struct SymbolName {
    pub(crate) name: Box<str>,
    pub(crate) span: Span,
}

/// A compiled function with the values that it captured.
#[derive(Clone)]
pub struct Closure {
    pub(crate) code: u32,
    /// Identifies the source of the code. Another program has other code at the same index.
    pub(crate) origin: u64,
    pub(crate) captured: Box<[Value]>,
    extent: Extent,
}

/// The size and the depth of the elements of a collection.
#[derive(Clone, Copy, Default)]
pub(crate) struct Extent {
    bytes: usize,
    /// An upper bound of the depth. Removing an element does not lower it.
    depth: u32,
}

impl Extent {
    #[inline]
    fn add(&mut self, element: &Value) {
        if element.is_shared() {
            self.bytes = self.bytes.saturating_add(element.size_bytes());
            self.depth = self.depth.max(element.depth());
        }
    }

    #[inline]
    fn remove(&mut self, element: &Value) {
        if element.is_shared() {
            self.bytes = self.bytes.saturating_sub(element.size_bytes());
        }
    }
}

impl Value {
    /// A string.
    pub fn string(text: &str) -> Value {
        ShortText::new(text).map_or_else(|| Value::String(LongText::new(text)), Value::ShortString)
    }

    /// A keyword without a namespace, as data has it. The name has no colon, and may have slashes.
    #[inline]
    pub fn keyword(name: &str) -> Value {
        ShortText::new(name)
            .map_or_else(|| Value::Keyword(LongText::new(name)), Value::ShortKeyword)
    }

    /// A keyword as the source has it, where `namespace/name` has a namespace.
    pub(crate) fn source_keyword(text: &str) -> Value {
        match split_namespace(text) {
            Some(_) => Value::Keyword(LongText::with_namespace(text)),
            None => Value::keyword(text),
        }
    }

    /// Bytes.
    pub fn bytes(bytes: &[u8]) -> Value {
        Value::Bytes(Arc::new(bytes.into()))
    }

    /// A string if the bytes are UTF-8, and otherwise bytes.
    pub fn text_or_bytes(bytes: &[u8]) -> Value {
        str::from_utf8(bytes).map_or_else(|_| Value::bytes(bytes), Value::string)
    }

    /// An integer.
    pub fn integer(number: i128) -> Value {
        i64::try_from(number).map_or_else(|_| Value::Big(Arc::new(number.into())), Value::Int)
    }

    /// A vector.
    pub fn vector(items: impl IntoIterator<Item = Value>) -> Value {
        Value::Vector(Arc::new(items.into_iter().collect()))
    }

    /// A list.
    pub fn list(items: impl IntoIterator<Item = Value>) -> Value {
        Value::List(Arc::new(items.into_iter().collect()))
    }

    /// A set.
    pub fn set(items: impl IntoIterator<Item = Value>) -> Value {
        Value::Set(Arc::new(items.into_iter().map(|item| (item, Value::Nil)).collect()))
    }

    /// A map. Of two entries with equal keys, the later one stays.
    pub fn map(entries: impl IntoIterator<Item = (Value, Value)>) -> Value {
        Value::Map(Arc::new(entries.into_iter().collect()))
    }

    /// A map whose keys are keywords.
    pub fn record<'a>(fields: impl IntoIterator<Item = (&'a str, Value)>) -> Value {
        Value::map(fields.into_iter().map(|(name, value)| (Value::keyword(name), value)))
    }

    /// `{:ok value}`.
    pub fn ok(value: Value) -> Value {
        Value::record([("ok", value)])
    }

    /// `{:error reason}`.
    pub fn error(reason: Value) -> Value {
        Value::record([("error", reason)])
    }

    /// A reference to an actor. Only the host knows what the address means.
    pub fn actor(address: &str) -> Value {
        Value::Actor(LongText::new(address))
    }

    pub(crate) fn symbol(name: &str) -> Value {
        Value::symbol_at(name, Span::NONE)
    }

    pub(crate) fn symbol_at(name: &str, span: Span) -> Value {
        Value::Symbol(Arc::new(SymbolName { name: name.into(), span }))
    }

    pub(crate) fn closure(code: u32, origin: u64, captured: Box<[Value]>) -> Value {
        let mut extent = Extent::default();
        captured.iter().for_each(|value| extent.add(value));
        Value::Function(Arc::new(Closure { code, origin, captured, extent }))
    }

    pub(crate) fn count(count: usize) -> Value {
        Value::integer(count as i128)
    }

    /// Everything is true except `nil` and `false`.
    #[inline]
    pub fn is_truthy(&self) -> bool {
        !matches!(self, Value::Nil | Value::Bool(false))
    }

    /// The type with its article, for messages.
    pub fn type_name(&self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Bool(_) => "a boolean",
            Value::Int(_) | Value::Big(_) => "an integer",
            Value::Ratio(_) => "a ratio",
            Value::Float(_) => "a float",
            Value::ShortString(_) | Value::String(_) => "a string",
            Value::ShortKeyword(_) | Value::Keyword(_) => "a keyword",
            Value::Bytes(_) => "bytes",
            Value::Symbol(_) => "a symbol",
            Value::List(_) => "a list",
            Value::Vector(_) => "a vector",
            Value::Map(_) => "a map",
            Value::Set(_) => "a set",
            Value::Function(_) | Value::Native(_) => "a function",
            Value::Definition(_) => "a definition",
            Value::Regex(_) => "a regular expression",
            Value::Actor(_) => "an actor",
        }
    }

    /// The integer, if it fits into 64 bits.
    #[inline]
    pub fn as_int(&self) -> Option<i64> {
        if let Value::Int(number) = self { Some(*number) } else { None }
    }

    /// The nearest float of any number.
    pub fn as_float(&self) -> Option<f64> {
        number::to_float(self)
    }

    /// The text of a string.
    #[inline]
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::ShortString(text) => Some(text.as_str()),
            Value::String(text) => Some(text.as_str()),
            _ => None,
        }
    }

    /// The name of a keyword, without the colon.
    pub fn as_keyword(&self) -> Option<&str> {
        match self {
            Value::ShortKeyword(name) => Some(name.as_str()),
            Value::Keyword(name) => Some(name.as_str()),
            _ => None,
        }
    }

    /// The content of bytes. A string is not bytes.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        if let Value::Bytes(bytes) = self { Some(bytes) } else { None }
    }

    /// The address of an actor.
    pub fn as_actor(&self) -> Option<&str> {
        if let Value::Actor(address) = self { Some(address.as_str()) } else { None }
    }

    /// The elements of a list or a vector.
    pub fn items(&self) -> Option<impl Iterator<Item = &Value>> {
        self.as_sequence().map(Sequence::iter)
    }

    /// The entries of a map, in the order of their keys.
    pub fn entries(&self) -> Option<impl Iterator<Item = (&Value, &Value)>> {
        if let Value::Map(table) = self { Some(table.iter()) } else { None }
    }

    /// The value that a map has for a keyword.
    pub fn field(&self, keyword: &str) -> Option<&Value> {
        if let Value::Map(table) = self { table.get(&Value::keyword(keyword)) } else { None }
    }

    /// The content of `{:ok value}` or `{:error reason}`.
    pub fn as_result(&self) -> Option<Result<&Value, &Value>> {
        self.field("ok").map(Ok).or_else(|| self.field("error").map(Err))
    }

    pub(crate) fn as_symbol(&self) -> Option<&str> {
        if let Value::Symbol(symbol) = self { Some(&symbol.name) } else { None }
    }

    /// The namespace and the name of a keyword or a symbol, if it has a namespace.
    pub(crate) fn namespace_and_name(&self) -> Option<(&str, &str)> {
        match self {
            Value::Keyword(text) if text.has_namespace => split_namespace(text.as_str()),
            _ => split_namespace(self.as_symbol()?),
        }
    }

    /// The text of a keyword or a string.
    pub(crate) fn as_name(&self) -> Option<&str> {
        self.as_keyword().or_else(|| self.as_str())
    }

    #[inline]
    pub(crate) fn as_sequence(&self) -> Option<&Sequence> {
        if let Value::List(items) | Value::Vector(items) = self { Some(items) } else { None }
    }

    /// The name of the symbol at the start of a list.
    pub(crate) fn operator(&self) -> Option<&str> {
        if let Value::List(items) = self { items.get(0)?.as_symbol() } else { None }
    }

    /// The place where the reader found this form.
    pub(crate) fn span(&self) -> Span {
        match self {
            Value::Symbol(symbol) => symbol.span,
            Value::List(items) | Value::Vector(items) => items.span,
            Value::Map(table) | Value::Set(table) => table.span,
            _ => Span::NONE,
        }
    }

    /// Whether the value points to shared memory, so that cloning and dropping it is work.
    #[inline(always)]
    pub(crate) fn is_shared(&self) -> bool {
        !matches!(
            self,
            Value::Nil
                | Value::Bool(_)
                | Value::Int(_)
                | Value::Float(_)
                | Value::ShortString(_)
                | Value::ShortKeyword(_)
                | Value::Native(_)
        )
    }

    /// The memory that the value points to. A part that occurs twice is counted twice. This takes
    /// constant time.
    #[inline]
    pub fn size_bytes(&self) -> usize {
        match self {
            Value::Big(number) => HEADER_BYTES + number.bits() as usize / 8,
            Value::Ratio(ratio) => {
                2 * HEADER_BYTES + (ratio.numer().bits() + ratio.denom().bits()) as usize / 8
            }
            Value::String(text)
            | Value::Keyword(text)
            | Value::Definition(text)
            | Value::Actor(text) => HEADER_BYTES + text.as_str().len(),
            Value::Bytes(bytes) => HEADER_BYTES + bytes.len(),
            Value::Symbol(symbol) => HEADER_BYTES + symbol.name.len(),
            Value::List(items) | Value::Vector(items) => items.size_bytes(),
            Value::Map(table) | Value::Set(table) => table.size_bytes(),
            Value::Function(closure) => (HEADER_BYTES + SLOT_BYTES * closure.captured.len())
                .saturating_add(closure.extent.bytes),
            Value::Regex(pattern) => pattern.size_bytes(),
            _ => 0,
        }
    }

    /// The address of the shared memory of a value that can be large.
    pub(crate) fn identity(&self) -> Option<usize> {
        Some(match self {
            Value::Big(number) => Arc::as_ptr(number).addr(),
            Value::String(text) | Value::Keyword(text) => Arc::as_ptr(text).addr(),
            Value::Bytes(bytes) => Arc::as_ptr(bytes).addr(),
            Value::List(items) | Value::Vector(items) => Arc::as_ptr(items).addr(),
            Value::Map(table) | Value::Set(table) => Arc::as_ptr(table).addr(),
            Value::Function(closure) => Arc::as_ptr(closure).addr(),
            Value::Regex(pattern) => Arc::as_ptr(pattern).addr(),
            _ => return None,
        })
    }

    /// An upper bound of the levels of nesting.
    #[inline]
    pub(crate) fn depth(&self) -> u32 {
        match self {
            Value::List(items) | Value::Vector(items) => items.extent.depth + 1,
            Value::Map(table) | Value::Set(table) => table.extent.depth + 1,
            Value::Function(closure) => closure.extent.depth + 1,
            _ => 0,
        }
    }

    /// Replaces the upper bound of the depth by the exact depth. This visits the whole value.
    pub(crate) fn correct_depth(&mut self) {
        let below = self.exact_depth().saturating_sub(1);
        match self {
            Value::List(items) | Value::Vector(items) => Arc::make_mut(items).extent.depth = below,
            Value::Map(table) | Value::Set(table) => Arc::make_mut(table).extent.depth = below,
            Value::Function(closure) => Arc::make_mut(closure).extent.depth = below,
            _ => {}
        }
    }

    fn exact_depth(&self) -> u32 {
        let below = match self {
            Value::List(items) | Value::Vector(items) => items.iter().map(Value::exact_depth).max(),
            Value::Map(table) | Value::Set(table) => {
                table.iter().map(|(key, value)| key.exact_depth().max(value.exact_depth())).max()
            }
            Value::Function(closure) => closure.captured.iter().map(Value::exact_depth).max(),
            _ => return 0,
        };
        below.unwrap_or(0) + 1
    }
}

impl From<bool> for Value {
    fn from(truth: bool) -> Value {
        Value::Bool(truth)
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Value {
        Value::Int(number)
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Value {
        Value::Float(number)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::string(text)
    }
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        match ShortText::new(&text) {
            Some(short) => Value::ShortString(short),
            None => Value::String(LongText::new(text)),
        }
    }
}
