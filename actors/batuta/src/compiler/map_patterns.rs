//! Compiles patterns for maps, with Clojure's `:keys`, `:strs`, `:or` and `:as`.

use super::patterns::{PatternState, constant_of};
use super::{Compiled, Compiler, ResultTarget};
use crate::code::{Operation, Register};
use crate::value::Value;

/// A name after `:keys` or `:strs`, with the key whose value it gets.
struct NamedKey<'a> {
    name: &'a str,
    key: Value,
}

/// The names after `:keys` or `:strs`. `None` if something else follows, which is a pattern for the
/// value of this key.
fn named_keys<'a>(option: &Value, names: &'a Value) -> Option<Vec<NamedKey<'a>>> {
    let to_key = match option.as_keyword()? {
        "keys" => Value::keyword,
        "strs" => Value::string,
        _ => return None,
    };
    let named = |form: &'a Value| {
        let full = form.as_symbol().filter(|name| !matches!(*name, "&" | "_"))?;
        Some(NamedKey { name: full.rsplit('/').next()?, key: to_key(full) })
    };
    let Value::Vector(names) = names else { return None };
    names.iter().map(named).collect::<Option<Vec<_>>>().filter(|names| !names.is_empty())
}

/// The keys that a pattern looks up by `:keys` and `:strs`.
pub(super) fn keys_of_names(pattern: &Value) -> Vec<Value> {
    let lists =
        pattern.entries().into_iter().flatten().filter_map(|(key, names)| named_keys(key, names));
    lists.flatten().map(|named| named.key).collect()
}

impl Compiler<'_> {
    pub(super) fn map_pattern(
        &mut self,
        pattern: &Value,
        a: Register,
        state: &mut PatternState,
    ) -> Compiled {
        let entries: Vec<(&Value, &Value)> = pattern.entries().into_iter().flatten().collect();
        let names = keys_of_names(pattern);
        if entries.is_empty() || !names.is_empty() && !state.must_match {
            state.failures.push(self.emit(Operation::JumpUnlessMap { a, to: 0 })?);
        }
        let defaults = pattern.field("or").filter(|_| !names.is_empty());
        let defaults = defaults.filter(|defaults| matches!(defaults, Value::Map(_)));
        let mut named = Vec::new();
        for &(key, inner) in &entries {
            match (key.as_keyword(), named_keys(key, inner)) {
                (_, Some(keys)) => named.push((key, keys)),
                (Some("or"), _) if defaults.is_some() => {}
                (Some("as"), _) if entries.len() > 1 && inner.as_symbol().is_some() => {
                    if state.must_match || !names.is_empty() {
                        // Without `:keys`, a stored program may use `:as` as an ordinary key.
                        // `%map-as` keeps that meaning.
                        let whole = match names.is_empty() {
                            true => self.native_with_registers("%map-as", &[a])?,
                            false => a,
                        };
                        self.pattern(inner, whole, state)?;
                    } else {
                        self.warn_of_as();
                        self.entry_pattern(key, inner, a, state)?;
                    }
                }
                (option, _) => {
                    if option.is_some_and(|name| name == "syms" || name.ends_with("/keys")) {
                        let message = format!("{} is an ordinary key here", key.shown());
                        self.warn(message, "`:keys [a/b]` binds `b` to the value of :a/b");
                    }
                    self.entry_pattern(key, inner, a, state)?;
                }
            }
        }
        for (unused, _) in defaults.and_then(Value::entries).into_iter().flatten() {
            let mut names = named.iter().flat_map(|(_, keys)| keys);
            if !names.any(|named| Some(named.name) == unused.as_symbol()) {
                let message = format!("`{}` after :or is no name after :keys", unused.shown());
                return Err(self.error_at(unused, message).help("write {:keys [a] :or {a 0}}"));
            }
        }
        named.iter().try_for_each(|(option, keys)| self.bind_keys(option, keys, defaults, a, state))
    }

    pub(super) fn warn_of_as(&mut self) {
        let help = "to name the whole value, match a name and take it apart with `let`";
        self.warn("in this clause, :as matches only the keyword :as itself", help);
    }

    fn entry_pattern(
        &mut self,
        key: &Value,
        inner: &Value,
        a: Register,
        state: &mut PatternState,
    ) -> Compiled {
        let constant = constant_of(key).ok_or_else(|| {
            let message = format!("the key `{}` of a map pattern is not a constant", key.shown());
            self.error_at(key, message).help("write the key first: {:name name}, or {:keys [name]}")
        })?;
        let (k, d) = (self.add_constant(constant.clone())?, self.allocate()?);
        state.failures.push(self.emit(Operation::JumpUnlessHas { a, k, to: 0 })?);
        self.emit(Operation::Field { d, a, k })?;
        self.pattern(inner, d, state)
    }

    /// Binds the named keys. A missing key gets its default. Without a default it is nil, or the
    /// clause does not match.
    fn bind_keys(
        &mut self,
        option: &Value,
        keys: &[NamedKey],
        defaults: Option<&Value>,
        source: Register,
        state: &mut PatternState,
    ) -> Compiled {
        let wanted = self.temporary(&Value::vector(keys.iter().map(|named| named.key.clone())))?;
        let option = self.temporary(option)?;
        let a = self.native_with_registers("%keys", &[source, option, wanted])?;
        state.failures.push(self.emit(Operation::JumpUnlessMap { a, to: 0 })?);
        for NamedKey { name, key } in keys {
            let (k, d) = (self.add_constant(key.clone())?, self.allocate()?);
            let missing = self.emit(Operation::JumpUnlessHas { a, k, to: 0 })?;
            self.emit(Operation::Field { d, a, k })?;
            let mut defaults = defaults.and_then(Value::entries).into_iter().flatten();
            let default = defaults.find(|(known, _)| known.as_symbol() == Some(name));
            match default.map(|(_, form)| form).or(state.must_match.then_some(&Value::Nil)) {
                Some(form) => {
                    let found = self.emit(Operation::Jump { to: 0 })?;
                    self.land([missing]);
                    self.expression(form, ResultTarget::scratch(d))?;
                    self.land([found]);
                }
                None => state.failures.push(missing),
            }
            self.pattern(&Value::symbol(name), d, state)?;
        }
        Ok(())
    }
}
