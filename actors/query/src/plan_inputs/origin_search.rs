//! Follows a value to the expressions and tables that it comes from. A search visits each column once.

use super::{PlanInputs, is_set_operation};
use datafusion::arrow::datatypes::Field;
use datafusion::common::{Column, DFSchema, plan_err};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, TableScan};
use std::collections::BTreeSet;

/// All searches of one traversal visit at most so many expressions and columns.
const SEARCH_STEPS_MAX: usize = 1_000_000;

/// What a search has reached.
#[derive(Clone, Copy)]
pub(crate) enum ValuePart<'a> {
    /// An expression, and the columns that it can name.
    Computed(&'a Expr, &'a DFSchema),
    /// An operator without an expression for the column, such as a scan or a union, and the index of the column.
    Stored(&'a LogicalPlan, usize),
    /// An outer reference that no known query has.
    Unresolved(&'a Field),
}

/// How a search goes on from a part.
pub(crate) enum SearchStep<'a, T> {
    Found(T),
    Skip,
    Operands(Vec<&'a Expr>),
    /// The origin of a column or a scalar subquery, the branches of a union, the list of an `unnest`, the
    /// two terms of a recursive query, or the cells of `VALUES`. Other parts have none.
    Sources,
    /// A column of an input of the operator.
    Column(&'a LogicalPlan, usize),
}

impl SearchStep<'_, ()> {
    pub(crate) fn found_if(is_found: bool) -> Self {
        if is_found { SearchStep::Found(()) } else { SearchStep::Skip }
    }
}

/// An index into `OriginSearch::outer`. `None` outside of all subqueries.
type OuterScope = Option<usize>;
type ScopedPlan<'a> = (&'a LogicalPlan, OuterScope);

enum PendingPart<'a> {
    /// An expression of a node. `None` is the node at which the search began.
    Value(&'a Expr, Option<&'a LogicalPlan>),
    Column(&'a LogicalPlan, usize),
    Unresolved(&'a Field),
}

struct OriginSearch<'a> {
    root: &'a PlanInputs,
    pending: Vec<(PendingPart<'a>, OuterScope)>,
    /// The plans that outer references can name, and recursive queries, each with the scope around it.
    outer: Vec<ScopedPlan<'a>>,
    visited: BTreeSet<(*const LogicalPlan, usize)>,
}

impl PlanInputs {
    /// Searches depth first. The result means nothing if `check_searches` fails afterwards.
    pub(crate) fn search<'a, T>(
        &'a self,
        value: &'a Expr,
        mut step: impl FnMut(ValuePart<'a>) -> SearchStep<'a, T>,
    ) -> Option<T> {
        let mut search = OriginSearch {
            root: self,
            pending: Vec::new(),
            outer: Vec::new(),
            visited: BTreeSet::new(),
        };
        let scope = search.nest(self.outer.iter().collect(), None);
        search.pending.push((PendingPart::Value(value, None), scope));
        while let Some((next, scope)) = search.pending.pop().filter(|_| self.may_search()) {
            let earlier = search.pending.len();
            if let Some((part, node)) = search.resolve(next, scope) {
                match step(part) {
                    SearchStep::Found(found) => return Some(found),
                    SearchStep::Skip => {}
                    SearchStep::Operands(values) => search.push_values(values, node, scope),
                    SearchStep::Sources => search.push_sources(part, node, scope),
                    SearchStep::Column(input, index) => search.push_column(input, index, scope),
                }
            }
            let added = &mut search.pending[earlier..];
            added.reverse();
            self.search_steps.update(|steps| steps + added.len());
        }
        None
    }

    /// Fails if a search has ended early.
    pub(crate) fn check_searches(&self) -> Result<()> {
        match self.may_search() {
            true => Ok(()),
            false => plan_err!(
                "the query is too large to plan: its values depend on too many expressions; split it, or import its VALUES as a log"
            ),
        }
    }

    fn may_search(&self) -> bool {
        self.search_steps.get() <= SEARCH_STEPS_MAX
    }
}

impl<'a> OriginSearch<'a> {
    /// Also returns the node of the part. `None` for a column that is only passed on.
    fn resolve(
        &mut self,
        next: PendingPart<'a>,
        scope: OuterScope,
    ) -> Option<(ValuePart<'a>, Option<&'a LogicalPlan>)> {
        let (plan, index) = match next {
            PendingPart::Value(value, node) => {
                // A node that computes columns has one input, and `VALUES` has none.
                let input = node.map(|node| node.inputs().pop().unwrap_or(node));
                let schema = input.map_or(&self.root.schema, LogicalPlan::schema);
                return Some((ValuePart::Computed(value, schema), node));
            }
            PendingPart::Column(plan, index) => (plan, index),
            PendingPart::Unresolved(field) => return Some((ValuePart::Unresolved(field), None)),
        };
        self.visited.insert((plan, index)).then_some(())?;
        let stored = Some((ValuePart::Stored(plan, index), Some(plan)));
        match (plan, expression_of(plan, index)) {
            (_, Some(value)) => self.push_values([value], Some(plan), scope),
            (LogicalPlan::SubqueryAlias(alias), _) => self.push_column(&alias.input, index, scope),
            (LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_), _) => return stored,
            // In PostgreSQL, the type of `INTERSECT` and `EXCEPT` depends on both sides.
            (LogicalPlan::Join(join), _) if is_set_operation(join) => {
                self.push_column(&join.left, index, scope);
                if index < join.right.schema().fields().len() {
                    self.push_column(&join.right, index, scope);
                }
            }
            (LogicalPlan::TableScan(scan), _)
                if let Some((query, around)) = self.recursion_of(scan, scope) =>
            {
                self.push_column(query, index, around)
            }
            _ => {
                let column = plan.schema().qualified_field(index).into();
                return stored.filter(|_| !self.push_named(&plan.inputs(), &column, scope));
            }
        }
        None
    }

    /// The recursive query whose earlier rows the scan reads.
    fn recursion_of(&self, scan: &TableScan, scope: OuterScope) -> Option<ScopedPlan<'a>> {
        let table = source_as_provider(&scan.source).ok()?;
        let name = table.downcast_ref::<CteWorkTable>()?.name();
        self.outwards(scope)
            .find(|(plan, _)| matches!(plan, LogicalPlan::RecursiveQuery(it) if it.name == name))
    }

    fn outwards(&self, scope: OuterScope) -> impl Iterator<Item = ScopedPlan<'a>> {
        let at = |scope: OuterScope| scope.map(|at| self.outer[at]);
        std::iter::successors(at(scope), move |(_, around)| at(*around))
    }

    fn push_sources(
        &mut self,
        part: ValuePart<'a>,
        node: Option<&'a LogicalPlan>,
        scope: OuterScope,
    ) {
        let root = self.root;
        let inputs = || node.map_or_else(|| root.plans.iter().collect(), LogicalPlan::inputs);
        match part {
            ValuePart::Computed(Expr::Column(column), _) => {
                _ = self.push_named(&inputs(), column, scope)
            }
            ValuePart::Computed(Expr::OuterReferenceColumn(field, column), _) => {
                let found = self.outwards(scope).find_map(|(plan, around)| {
                    let index = plan.schema().maybe_index_of_column(column)?;
                    let has_outer_row = !matches!(plan, LogicalPlan::RecursiveQuery(_));
                    has_outer_row.then_some((PendingPart::Column(plan, index), around))
                });
                self.pending.push(found.unwrap_or((PendingPart::Unresolved(field), None)));
            }
            ValuePart::Computed(Expr::ScalarSubquery(query), _)
                if !query.subquery.schema().fields().is_empty() =>
            {
                let scope = self.nest(inputs(), scope);
                self.push_column(&query.subquery, 0, scope)
            }
            ValuePart::Stored(LogicalPlan::Union(union), index) => {
                union.inputs.iter().for_each(|branch| self.push_column(branch, index, scope))
            }
            ValuePart::Stored(LogicalPlan::Unnest(unnest), index) => {
                self.push_column(&unnest.input, unnest.dependency_indices[index], scope)
            }
            ValuePart::Stored(plan @ LogicalPlan::RecursiveQuery(query), index) => {
                self.push_column(&query.static_term, index, scope);
                let scope = self.nest(vec![plan], scope);
                self.push_column(&query.recursive_term, index, scope)
            }
            ValuePart::Stored(LogicalPlan::Values(rows), index) => {
                self.push_values(rows.values.iter().map(|row| &row[index]), node, scope)
            }
            _ => {}
        }
    }

    /// Returns false if none of the inputs has the column.
    fn push_named(
        &mut self,
        inputs: &[&'a LogicalPlan],
        column: &Column,
        scope: OuterScope,
    ) -> bool {
        for (position, input) in inputs.iter().enumerate() {
            if let Some(index) = input.schema().maybe_index_of_column(column) {
                let left =
                    if position > 0 && is_lateral(input) { vec![inputs[0]] } else { Vec::new() };
                let scope = self.nest(left, scope);
                self.push_column(input, index, scope);
                return true;
            }
        }
        false
    }

    fn push_column(&mut self, plan: &'a LogicalPlan, index: usize, scope: OuterScope) {
        self.pending.push((PendingPart::Column(plan, index), scope));
    }

    fn push_values(
        &mut self,
        values: impl IntoIterator<Item = &'a Expr>,
        node: Option<&'a LogicalPlan>,
        scope: OuterScope,
    ) {
        self.pending.extend(values.into_iter().map(|it| (PendingPart::Value(it, node), scope)));
    }

    /// The scope in which these plans come first, in their order.
    fn nest(&mut self, plans: Vec<&'a LogicalPlan>, around: OuterScope) -> OuterScope {
        let mut scope = around;
        for plan in plans.into_iter().rev() {
            self.outer.push((plan, scope));
            scope = Some(self.outer.len() - 1);
        }
        scope
    }
}

/// An alias and a projection name a lateral subquery and its columns.
pub(super) fn is_lateral(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => is_lateral(&alias.input),
        LogicalPlan::Projection(names) => matches!(*names.input, LogicalPlan::Subquery(_)),
        _ => matches!(plan, LogicalPlan::Subquery(_)),
    }
}

fn expression_of<'a>(plan: &'a LogicalPlan, index: usize) -> Option<&'a Expr> {
    let among_last = |last: &'a [Expr]| {
        last.get((index + last.len()).checked_sub(plan.schema().fields().len())?)
    };
    let mut computed = match plan {
        LogicalPlan::Projection(projection) => projection.expr.get(index),
        LogicalPlan::Aggregate(aggregate) => among_last(&aggregate.aggr_expr)
            .or_else(|| grouping_set_to_exprlist(&aggregate.group_expr).ok()?.get(index).copied()),
        LogicalPlan::Window(window) => among_last(&window.window_expr),
        LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.select_expr.get(index),
        _ => None,
    };
    while let Some(Expr::Alias(alias)) = computed {
        computed = Some(&alias.expr);
    }
    computed
}
