//! Translates the body of a `defquery` into a query vector, which [`sql`] turns into SQL.
//!
//! A keyword is a column. An operator is that of SQL if a column occurs in its arguments. Every
//! other form is evaluated, and its value becomes a parameter.

use super::Loader;
use crate::compiler::{Compiled, malformed};
use crate::natives::sql;
use crate::source::{SourceError, Span};
use crate::value::Value;

#[derive(Default)]
struct QueryParts {
    select: Vec<Value>,
    joins: Vec<Value>,
    conditions: Vec<Value>,
    groups: Vec<Value>,
    is_grouped: bool,
    group_conditions: Vec<Value>,
    order: Vec<Value>,
    limit: Option<Value>,
    offset: Option<Value>,
    transform: Option<Value>,
}

fn tagged(tag: &str, arguments: impl IntoIterator<Item = Value>) -> Value {
    Value::vector([Value::keyword(tag)].into_iter().chain(arguments))
}

fn parameter(form: &Value) -> Value {
    tagged("value", [form.clone()])
}

/// The expression for a form, or `None` if no column occurs in it.
fn with_columns(form: &Value, depth: usize) -> Option<Value> {
    if form.as_keyword().is_some() {
        return Some(form.clone());
    }
    let operator = form.operator()?;
    let is_function = operator.starts_with("sql/");
    if !is_function && !sql::is_operator(operator) {
        return None;
    }
    if depth > sql::NESTING_MAX {
        // Any column will do here, because the translation to SQL refuses this depth.
        return Some(Value::keyword("*"));
    }
    let arguments: Vec<_> = form
        .items()?
        .skip(1)
        .map(|argument| (argument, with_columns(argument, depth + 1)))
        .collect();
    let has_column = is_function || arguments.iter().any(|(_, translated)| translated.is_some());
    has_column.then(|| {
        tagged(
            operator,
            arguments
                .into_iter()
                .map(|(form, translated)| translated.unwrap_or_else(|| parameter(form))),
        )
    })
}

fn expression(form: &Value) -> Value {
    with_columns(form, 0).unwrap_or_else(|| parameter(form))
}

/// Result columns. A map gives them names.
fn columns(forms: &[Value]) -> Vec<Value> {
    let named = |(name, form): (&Value, &Value)| tagged("as", [expression(form), name.clone()]);
    forms
        .iter()
        .flat_map(|form| {
            form.entries()
                .map_or_else(|| vec![expression(form)], |entries| entries.map(named).collect())
        })
        .collect()
}

fn timestamp_condition(operator: &str, time: &Value) -> Value {
    tagged(
        operator,
        [Value::keyword("_timestamp"), tagged("sql/to_timestamp_millis", [parameter(time)])],
    )
}

impl QueryParts {
    fn add(&mut self, clause: &Value) -> Result<(), String> {
        let name = clause.operator().unwrap_or_default();
        let forms: Vec<Value> = clause.items().into_iter().flatten().skip(1).cloned().collect();
        // SQL applies its clauses in a fixed order, which must not contradict the written one.
        let is_cut = self.limit.is_some() || self.offset.is_some();
        let is_late = match name {
            "select" | "limit" | "offset" | "transform" | "parallel" | "distributed"
            | "collect" => false,
            "join" | "as-of" | "history" | "group-by" => is_cut || self.is_grouped,
            _ => is_cut,
        };
        if is_late
            || self.transform.is_some() && !matches!(name, "parallel" | "distributed" | "collect")
        {
            return Err(format!(
                "`{name}` comes too late; the order is join, where, group-by, aggregate, order-by, offset, limit, transform"
            ));
        }
        match (name, &forms[..]) {
            ("where", [test]) if self.is_grouped => self.group_conditions.push(expression(test)),
            ("where", [test]) => self.conditions.push(expression(test)),
            ("as-of", [time]) => self.conditions.push(timestamp_condition("<=", time)),
            ("history", [from, to]) => self
                .conditions
                .extend([timestamp_condition(">=", from), timestamp_condition("<", to)]),
            ("join", [log, test]) => {
                self.joins.push(Value::vector([log.clone(), expression(test)]))
            }
            ("select", [_, ..]) if self.select.is_empty() => self.select = columns(&forms),
            ("group-by", [_, ..]) => {
                (self.groups, self.is_grouped) = (forms.iter().map(expression).collect(), true)
            }
            ("aggregate", [_, ..]) if self.select.is_empty() => {
                (self.select, self.is_grouped) =
                    ([self.groups.clone(), columns(&forms)].concat(), true);
            }
            ("order-by", [_, ..]) if self.order.is_empty() => {
                for form in &forms {
                    let direction =
                        form.as_keyword().filter(|word| matches!(*word, "asc" | "desc"));
                    let key = match direction
                        .and_then(|direction| Some((direction, self.order.pop()?)))
                    {
                        Some((direction, key)) => tagged(direction, [key]),
                        None => expression(form),
                    };
                    self.order.push(key);
                    if self.order.last().is_some_and(|key| key.depth() > crate::value::DEPTH_MAX) {
                        return Err("`order-by` is nested too deeply".to_owned());
                    }
                }
            }
            ("limit", [count]) if self.limit.is_none() => self.limit = Some(count.clone()),
            ("offset", [count]) if self.offset.is_none() => self.offset = Some(count.clone()),
            ("transform", [function]) => self.transform = Some(function.clone()),
            ("parallel" | "distributed", [_]) | ("collect", []) => {}
            _ => {
                return Err(format!(
                    "`{}` is not a clause that this query can have",
                    clause.brief(40)
                ));
            }
        }
        Ok(())
    }

    /// The query vector. `evaluated` maps the forms for logs and counts.
    fn to_vector(&self, log: &Value, evaluated: impl Fn(&Value, Value) -> Value) -> Value {
        let select = [&self.select, &self.groups].into_iter().find(|columns| !columns.is_empty());
        let mut clauses = vec![
            (
                "select",
                select.map_or(Value::keyword("*"), |columns| Value::vector(columns.clone())),
            ),
            ("from", evaluated(log, "log".into())),
        ];
        for join in self.joins.iter().filter_map(Value::as_sequence).map(|join| join.to_vec()) {
            clauses.push((
                "join",
                Value::vector([evaluated(&join[0], "log".into()), join[1].clone()]),
            ));
        }
        for (name, conditions) in [("where", &self.conditions), ("having", &self.group_conditions)]
        {
            clauses.extend(
                (!conditions.is_empty()).then(|| (name, tagged("and", conditions.clone()))),
            );
        }
        for (name, keys) in [("group-by", &self.groups), ("order-by", &self.order)] {
            clauses.extend((!keys.is_empty()).then(|| (name, Value::vector(keys.clone()))));
        }
        for (name, count) in [("limit", &self.limit), ("offset", &self.offset)] {
            clauses.extend(count.as_ref().map(|count| (name, evaluated(count, Value::Int(0)))));
        }
        Value::vector(clauses.into_iter().flat_map(|(name, value)| [Value::keyword(name), value]))
    }
}

impl Loader {
    /// The form that computes a query from `(from :log clauses…)` or `(->> (from :log) clauses…)`.
    pub(super) fn query(&mut self, form: &Value, span: Span) -> Compiled<Value> {
        self.charge(form.size_bytes() / 16, span)?;
        let arguments = |form: &Value| -> Vec<Value> {
            form.items().into_iter().flatten().skip(1).cloned().collect()
        };
        let (from, threaded) = match (form.operator(), &arguments(form)[..]) {
            (Some("->>" | "->" | "|>"), [from, clauses @ ..]) => (from.clone(), clauses.to_vec()),
            _ => (form.clone(), Vec::new()),
        };
        let inner = arguments(&from);
        let (Some("from"), [log, clauses @ ..]) = (from.operator(), &inner[..]) else {
            return Err(malformed("defquery", span));
        };
        let mut parts = QueryParts::default();
        for clause in clauses.iter().chain(&threaded) {
            parts
                .add(clause)
                .map_err(|message| SourceError::new(message, self.span_of(clause, span)))?;
        }
        // Translate the query with sample values, to find mistakes at compile time.
        let sample = parts.to_vector(log, |form, sample| {
            if matches!(form, Value::Symbol(_) | Value::List(_)) { sample } else { form.clone() }
        });
        sql::translate(&sample)
            .map_err(|message| SourceError::new(message, self.span_of(form, span)))?;

        let query =
            Value::list([Value::symbol("core/sql"), parts.to_vector(log, |form, _| form.clone())]);
        Ok(match parts.transform {
            Some(function) => Value::list([
                Value::symbol("core/assoc"),
                query,
                Value::keyword("transform"),
                function,
            ]),
            None => query,
        })
    }
}
