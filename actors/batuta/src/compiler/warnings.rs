//! Finds forms that compile, but probably do not do what their author wants. These are warnings and
//! not errors, because stored programs must still compile.

use super::{Compiled, Compiler, built_in};
use crate::loader::Resolved;
use crate::natives::{self, Native, records};
use crate::source::SourceError;
use crate::value::Value;

const APPEND_HELP: &str =
    "write `append-record` for a map with :value and :key, or `append-value` for a value alone";

/// What the compiler knows about the value of a form.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KnownValue {
    /// `{:ok …}` or `{:error …}` from this function.
    Result(&'static str),
    /// What `json/read` has read.
    Document,
    /// It is not a map.
    NoMap,
}

impl Compiler<'_> {
    pub(super) fn warn(&mut self, message: impl Into<String>, help: &str) {
        self.loader.warn(SourceError::new(message, self.span).help(help));
    }

    fn warn_of_append(&mut self, message: impl Into<String>) {
        self.loader.warn_of_append(SourceError::new(message, self.span).help(APPEND_HELP));
    }

    pub(super) fn known_value(&mut self, form: &Value) -> Compiled<Option<KnownValue>> {
        let (head, first) = match form {
            Value::Symbol(symbol) => return Ok(self.function.known_value(&symbol.name)),
            Value::List(items) if items.len() > 0 => (items.get(0).unwrap_or(form), items.get(1)),
            Value::Map(_) => return Ok(None),
            _ => return Ok(Some(KnownValue::NoMap)),
        };
        let name = match self.operator(head)? {
            Some(Resolved::Native(native)) => native.name,
            Some(Resolved::Special(name)) => name,
            _ => return Ok(None),
        };
        Ok(match name {
            "json/read" | "parse-int" | "parse-float" | "time/parse" | "base64/decode"
            | "bytes->text" | "hex->bytes" | "try-call" => Some(KnownValue::Result(name)),
            "str" | "format" | "json/write" | "bytes" | "+" | "-" | "*" | "inc" | "count" => {
                Some(KnownValue::NoMap)
            }
            // Look only one level down, which keeps the analysis linear.
            "!" | "?" if first.and_then(Value::operator) == Some("json/read") => {
                Some(KnownValue::Document)
            }
            _ => None,
        })
    }

    /// Warns of a lookup that always gives nil.
    pub(super) fn check_lookup(&mut self, map: &Value, key: &Value) -> Compiled {
        let is_result_key = matches!(key.as_keyword(), Some("ok" | "error"));
        match self.known_value(map)? {
            Some(KnownValue::Result(function)) if key.as_name().is_some() && !is_result_key => {
                let message = format!("the result of `{function}` has no key {}", key.shown());
                self.warn(
                    message,
                    "it is {:ok value} or {:error reason}; `(! …)` takes the value out",
                );
            }
            Some(KnownValue::Document) if let Some(name) = key.as_str() => {
                let help = format!("write {}", Value::keyword(name).shown());
                self.warn("the keys that `json/read` returns are keywords, not strings", &help);
            }
            _ => {}
        }
        Ok(())
    }

    /// Warns of a test that is always true.
    pub(super) fn check_test(&mut self, test: &Value) -> Compiled {
        if let Some(KnownValue::Result(function)) = self.known_value(test)? {
            let message = format!("the result of `{function}` is true also if it is an error");
            self.warn(message, "test it with `ok?`, or write `(? result default)`");
        }
        Ok(())
    }

    /// Checks the arguments of a native function as far as the source shows them. Returns another
    /// call that replaces this one.
    pub(super) fn check_native_call(
        &mut self,
        native: &'static Native,
        arguments: &[Value],
    ) -> Compiled<Option<(&'static Native, Vec<Value>)>> {
        natives::check_literals(native.name, arguments).map_err(|message| self.error(message))?;
        match (native.name, arguments) {
            ("get", [map, key, ..]) => self.check_lookup(map, key)?,
            ("get-in", [map, Value::Vector(path), ..]) if let Some(key) = path.get(0) => {
                self.check_lookup(map, key)?;
            }
            ("str/replace", [_, _, new]) if matches!(new.operator(), Some("fn" | "core/fn")) => {
                let help = "write a string, in which $1 is the first group";
                self.warn("`str/replace` fails with a function as its last argument", help);
            }
            ("append" | "insert!" | "append-record" | "append-value", [log, appended]) => {
                self.loader
                    .appended_logs
                    .extend(log.as_name().map(|log| (log.to_owned(), self.span)));
                match native.name {
                    "append-value" => {}
                    "append-record" => self.check_record(appended)?,
                    _ => return self.check_append(log, appended),
                }
            }
            _ => {}
        }
        Ok(None)
    }

    /// Checks a native function that is passed on, so that its arguments are unknown.
    pub(super) fn check_native_value(&mut self, native: &Native) {
        if matches!(native.name, "append" | "insert!") {
            self.warn_of_append("the data decides whether this appends a record or a value");
        }
    }

    fn check_record(&mut self, form: &Value) -> Compiled {
        if self.known_value(form)? == Some(KnownValue::NoMap) {
            let error = self.error("`append-record` needs a map");
            return Err(error.help("`append-value` stores any other value"));
        }
        match records::record_mistake(form).filter(|_| has_constant_keys(form)) {
            Some((message, help)) => Err(self.error(message).help(help)),
            None => Ok(()),
        }
    }

    fn check_append(
        &mut self,
        log: &Value,
        form: &Value,
    ) -> Compiled<Option<(&'static Native, Vec<Value>)>> {
        if !has_constant_keys(form) {
            if self.known_value(form)? != Some(KnownValue::NoMap) {
                self.warn_of_append("the data decides whether this is a record or a value");
            }
            return Ok(None);
        }
        let has = |name| form.field(name).is_some();
        let call = |name, form| Ok(Some((built_in(name), vec![log.clone(), form])));
        match records::foreign_key(form) {
            Some(_) if has("value") && has("key") && has("header") && !has("headers") => {
                self.warn("this is a fault: a record has no key :header", "write :headers");
                return call("%append-record", form.clone());
            }
            Some(key) if has("value") && has("key") => {
                let message = format!(
                    "the whole map is stored as a value without a key, because of {}",
                    key.shown()
                );
                self.warn_of_append(message);
            }
            None if has("value") && has("timestamp") && !(has("offset") && has("partition")) => {
                self.warn_of_append(
                    "only :value is stored as the value, and :timestamp is ignored",
                );
                if !has("key") {
                    // Add a nil key, so that `append` treats the map as a record and not as a
                    // document.
                    let entries = form.entries().into_iter().flatten();
                    let entries = entries.map(|(key, value)| (key.clone(), value.clone()));
                    let key = (Value::keyword("key"), Value::Nil);
                    return call("append", Value::map(entries.chain([key])));
                }
            }
            _ => {}
        }
        Ok(None)
    }
}

/// Whether a form is a map whose keys are all known before it runs.
fn has_constant_keys(form: &Value) -> bool {
    let is_constant = |(key, _): (&Value, _)| key.depth() == 0 && key.as_symbol().is_none();
    form.entries().is_some_and(|mut entries| entries.all(is_constant))
}
