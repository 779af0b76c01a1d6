//! Finds the names of columns that a part of a statement uses.

use super::tables::named_tables;
use crate::column_names::standard_name;
use crate::syntax::first_select;
use crate::visiting::{has_expression, walk};
use datafusion::sql::sqlparser::ast::{Expr, Query, TableFactor, Visit, Visitor};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

/// How often each name of a column is used, with or without a table.
pub(super) fn uses_in(part: &impl Visit) -> BTreeMap<String, usize> {
    let uses = RefCell::new(BTreeMap::new());
    has_expression(part, |expression| {
        if let (Expr::Identifier(_) | Expr::CompoundIdentifier(_), Some(name)) =
            (expression, standard_name(expression))
        {
            *uses.borrow_mut().entry(name).or_default() += 1;
        }
        false
    });
    uses.into_inner()
}

/// Finds the names that look like DataFusion's. Those in a subquery expression with computed tables of its own
/// belong to these tables.
pub(super) fn planned_names_in(part: &impl Visit) -> BTreeSet<String> {
    let mut found = PlannedNames::default();
    walk(part, &mut found);
    found.names
}

#[derive(Default)]
struct PlannedNames {
    names: BTreeSet<String>,
    skipped_depth: usize,
}

fn has_computed_tables(expression: &Expr) -> bool {
    let Some(query) = subquery_of(expression) else { return false };
    let mut tables = first_select(&query.body).into_iter().flat_map(|it| named_tables(&it.from));
    query.with.is_some() || tables.any(|it| matches!(it.source, TableFactor::Derived { .. }))
}

impl Visitor for PlannedNames {
    type Break = String;

    fn pre_visit_expr(&mut self, expression: &Expr) -> ControlFlow<String> {
        self.skipped_depth += usize::from(has_computed_tables(expression));
        if let (Expr::Identifier(_) | Expr::CompoundIdentifier(_), 0) =
            (expression, self.skipped_depth)
        {
            self.names.extend(standard_name(expression).filter(|name| name.contains(['(', '.'])));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &Expr) -> ControlFlow<String> {
        self.skipped_depth -= usize::from(has_computed_tables(expression));
        ControlFlow::Continue(())
    }
}

pub(super) fn subquery_of(expression: &Expr) -> Option<&Query> {
    match expression {
        Expr::Exists { subquery, .. }
        | Expr::InSubquery { subquery, .. }
        | Expr::Subquery(subquery) => Some(subquery),
        _ => None,
    }
}
