//! Translates a template (a backquoted form) into a form that builds it.

use super::{Compiled, Compiler};
use crate::value::Value;
use std::collections::BTreeMap;

impl Compiler<'_> {
    pub(super) fn template(&mut self, form: &Value) -> Compiled<Value> {
        self.template_part(form, &mut BTreeMap::new())
    }

    /// `generated` has the new name for each `name#` of the template.
    fn template_part(
        &mut self,
        form: &Value,
        generated: &mut BTreeMap<String, String>,
    ) -> Compiled<Value> {
        self.nested(form, |this| {
            let (kind, items): (_, Vec<&Value>) = match (form, form.operator()) {
                (Value::Symbol(symbol), _) => {
                    let name = this.template_name(&symbol.name, generated);
                    return Ok(Value::list([Value::symbol("core/quote"), Value::symbol(&name)]));
                }
                (_, Some("unquote")) => return this.unquoted(form),
                (_, Some("unquote-splicing")) => {
                    return Err(this.error("`~@` must be inside a list or a vector"));
                }
                (_, Some("syntax-quote")) => {
                    return Err(this
                        .error("a template cannot contain another template")
                        .help("build the inner form with `list`, or in a function"));
                }
                (Value::List(items), _) => ("list", items.iter().collect()),
                (Value::Vector(items), _) => ("vector", items.iter().collect()),
                (Value::Set(table), _) => ("set", table.keys().collect()),
                (Value::Map(table), _) => {
                    ("map", table.iter().flat_map(|(key, value)| [key, value]).collect())
                }
                _ => return Ok(form.clone()),
            };
            // Pass each part as an argument after a splice flag, so that the form is nested no
            // deeper than the template.
            let mut call = vec![Value::symbol("core/%template"), Value::keyword(kind)];
            for item in items {
                let is_spliced = item.operator() == Some("unquote-splicing");
                call.push(Value::Bool(is_spliced));
                call.push(if is_spliced {
                    this.unquoted(item)?
                } else {
                    this.template_part(item, generated)?
                });
            }
            Ok(Value::list(call))
        })
    }

    fn unquoted(&self, form: &Value) -> Compiled<Value> {
        let inner =
            form.as_sequence().filter(|items| items.len() == 2).and_then(|items| items.get(1));
        inner.cloned().ok_or_else(|| self.error_at(form, "one form must follow `~`"))
    }

    fn template_name(&mut self, name: &str, generated: &mut BTreeMap<String, String>) -> String {
        if !name.ends_with('#') {
            return self.loader.qualified(name);
        }
        let counter = &mut self.loader.program.generated_names;
        let new_name = generated.entry(name.to_owned()).or_insert_with(|| {
            *counter += 1;
            format!("{name}{counter}")
        });
        new_name.clone()
    }
}
