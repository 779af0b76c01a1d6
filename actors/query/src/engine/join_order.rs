//! Postpones the inner joins that would multiply rows in their written place. DataFusion always keeps the written order.
//!
//! Only the numbers of records are known. So a key is taken to have as many values as the smallest table with
//! that key has rows. The estimates are rough, so all other joins keep their order.

use crate::table::scanned_records;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, JoinConstraint, JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Join, LogicalPlan, LogicalPlanBuilder};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The written order changes only if its largest join exceeds two sizes by this factor: the largest table,
/// and the largest join of the new order.
const GROWTH_MAX: f64 = 10.0;
const FILTER_SELECTIVITY: f64 = 0.1;
/// For a table that is no log.
const UNKNOWN_ROWS: f64 = 1_000.0;
const TABLES_MAX: usize = TableSet::BITS as usize;

/// One bit for each table of a [`JoinGraph`].
type TableSet = u32;

pub(super) fn improve(plan: LogicalPlan) -> Result<LogicalPlan> {
    let improved = plan.transform_down_with_subqueries(|plan| {
        Ok(match inner_join(&plan).and_then(|_| reordered(&plan)) {
            Some(better) => Transformed::new(better, true, TreeNodeRecursion::Jump),
            None => Transformed::no(plan),
        })
    });
    Ok(improved?.data)
}

fn reordered(plan: &LogicalPlan) -> Option<LogicalPlan> {
    let mut graph = JoinGraph::default();
    graph.add(plan)?;
    graph.share_key_values();
    let rows_max = GROWTH_MAX * graph.tables.iter().map(|table| table.records).fold(0.0, f64::max);
    let written = graph.peak_rows(&graph.written);
    if written <= rows_max {
        return None;
    }
    let steps = graph.postponing(rows_max)?;
    // The new joins fail if two tables have a column of one name, which a projection had removed.
    (written > GROWTH_MAX * graph.peak_rows(&steps))
        .then(|| graph.build(&steps, &plan.schema().columns()).ok())?
}

fn inner_join(plan: &LogicalPlan) -> Option<&Join> {
    match plan {
        LogicalPlan::Join(join) => Some(join).filter(|join| {
            join.join_type == JoinType::Inner
                && join.null_equality == NullEquality::NullEqualsNothing
        }),
        LogicalPlan::Projection(it) if it.expr.iter().all(|it| it.try_as_col().is_some()) => {
            inner_join(&it.input)
        }
        _ => None,
    }
}

#[derive(Default)]
struct JoinGraph<'a> {
    tables: Vec<JoinedTable<'a>>,
    conditions: Vec<JoinCondition<'a>>,
    /// The two sides of each written join.
    written: Vec<[TableSet; 2]>,
}

struct JoinedTable<'a> {
    plan: &'a LogicalPlan,
    records: f64,
    /// After its filters.
    rows: f64,
}

struct JoinCondition<'a> {
    /// The two sides of a key, or one other condition, each with the tables that it uses.
    parts: Vec<(&'a Expr, TableSet)>,
    /// The tables that must be joined before it applies.
    tables: TableSet,
    /// The estimated number of distinct keys. The condition's selectivity is `1 / values`.
    values: f64,
}

impl JoinCondition<'_> {
    fn needs_both(&self, [left, right]: [TableSet; 2]) -> bool {
        self.is_within(left | right) && !self.is_within(left) && !self.is_within(right)
    }

    fn is_within(&self, tables: TableSet) -> bool {
        self.tables & !tables == 0
    }

    /// The expressions for the left and the right side, if it is a key of their join.
    fn as_key(&self, [left, right]: [TableSet; 2]) -> Option<(&Expr, &Expr)> {
        let of = |side: TableSet| self.parts.iter().find(|(_, tables)| tables & !side == 0);
        Some((of(left)?.0, of(right)?.0))
    }
}

impl<'a> JoinGraph<'a> {
    fn add(&mut self, plan: &'a LogicalPlan) -> Option<TableSet> {
        let Some(join) = inner_join(plan) else { return self.add_table(plan) };
        let [left, right] = [self.add(&join.left)?, self.add_table(&join.right)?];
        let others = join.filter.iter().flat_map(split_conjunction).map(|it| vec![it]);
        for parts in join.on.iter().map(|(one, other)| vec![one, other]).chain(others) {
            let parts = parts.into_iter().map(|part| Some((part, self.used_by(part)?)));
            let mut parts: Vec<_> = parts.collect::<Option<_>>()?;
            let tables = parts.iter().fold(0, |all, (_, tables)| all | tables);
            if tables.count_ones() < 2 {
                return None;
            }
            let smallest = self.of(tables).map(|table| table.records).fold(f64::MAX, f64::min);
            let values = if parts.len() == 2 { smallest } else { 1.0 };
            // A computation can fail at a row that the written order would have removed.
            let tables =
                if parts.iter().any(|(part, _)| may_fail(part)) { left | right } else { tables };
            for (_, used) in
                parts.iter_mut().filter(|(part, used)| may_fail(part) && *used != right)
            {
                *used |= left;
            }
            self.conditions.push(JoinCondition { parts, tables, values });
        }
        self.written.push([left, right]);
        Some(left | right)
    }

    fn add_table(&mut self, plan: &'a LogicalPlan) -> Option<TableSet> {
        let (records, rows) = estimate(plan);
        self.tables.push(JoinedTable { plan, records, rows });
        (self.tables.len() <= TABLES_MAX).then(|| 1 << (self.tables.len() - 1))
    }

    /// `None` unless the expression has columns, each of exactly one table, and can be moved.
    fn used_by(&self, expression: &Expr) -> Option<TableSet> {
        let mut used = 0;
        for column in expression.column_refs() {
            let has_it = |at: &usize| self.tables[*at].plan.schema().has_column(column);
            let mut tables = (0..self.tables.len()).filter(has_it);
            used |= 1 << tables.next().filter(|_| tables.next().is_none())?;
        }
        (used != 0 && !expression.is_volatile()).then_some(used)
    }

    fn of(&self, set: TableSet) -> impl Iterator<Item = &JoinedTable<'a>> {
        self.tables.iter().zip(0..).filter(move |(_, at)| set >> at & 1 == 1).map(|(it, _)| it)
    }

    /// If `a = b` and `b = c`, the table of `c` also limits the values of the first key.
    fn share_key_values(&mut self) {
        for at in 0..self.conditions.len() {
            let own = &self.conditions[at].parts;
            let related =
                self.conditions.iter().filter(|it| it.parts.iter().any(|it| own.contains(it)));
            self.conditions[at].values = related.map(|it| it.values).fold(f64::MAX, f64::min);
        }
    }

    fn rows(&self, [left, right]: [TableSet; 2]) -> f64 {
        // The columns of one key depend on each other, so only one counts for each pair of tables.
        let mut keys = BTreeMap::<TableSet, f64>::new();
        for condition in self.conditions.iter().filter(|it| it.is_within(left | right)) {
            let values = keys.entry(condition.tables).or_default();
            *values = values.max(condition.values);
        }
        let pairs: f64 = self.of(left | right).map(|table| table.rows).product();
        keys.values().fold(pairs, |rows, values| rows / values)
    }

    fn peak_rows(&self, steps: &[[TableSet; 2]]) -> f64 {
        steps.iter().map(|sides| self.rows(*sides)).fold(0.0, f64::max)
    }

    /// Each step adds the first table that has a key to the earlier ones, and gives at most `rows_max` rows.
    fn postponing(&self, rows_max: f64) -> Option<Vec<[TableSet; 2]>> {
        let (mut joined, mut steps) = (1, Vec::new());
        for _ in 1..self.tables.len() {
            let has_key = |sides| {
                self.conditions.iter().any(|it| it.needs_both(sides) && it.as_key(sides).is_some())
            };
            let mut choices = (0..self.tables.len()).map(|at| [joined, 1 << at]);
            let mut sides =
                choices.find(|sides| has_key(*sides) && self.rows(*sides) <= rows_max)?;
            joined |= sides[1];
            // The left side becomes the hash table.
            sides.sort_by(|one, other| self.rows([*one, 0]).total_cmp(&self.rows([*other, 0])));
            steps.push(sides);
        }
        Some(steps)
    }

    fn build(&self, steps: &[[TableSet; 2]], result: &[Column]) -> Result<LogicalPlan> {
        let all =
            self.join(steps, steps.iter().flatten().fold(0, |all, side| all | side), result)?;
        LogicalPlanBuilder::from(all).project(result.iter().cloned().map(Expr::Column))?.build()
    }

    /// The plan for these tables, with the columns that later joins and the result need.
    fn join(
        &self,
        steps: &[[TableSet; 2]],
        set: TableSet,
        result: &[Column],
    ) -> Result<LogicalPlan> {
        let Some(&sides) = steps.iter().find(|[left, right]| left | right == set) else {
            return improve(self.tables[set.trailing_zeros() as usize].plan.clone());
        };
        let (mut keys, mut others) = (Vec::new(), Vec::new());
        for condition in self.conditions.iter().filter(|it| it.needs_both(sides)) {
            match condition.as_key(sides) {
                Some((left, right)) => keys.push((left.clone(), right.clone())),
                None => {
                    others.extend(condition.parts.iter().map(|it| it.0.clone()).reduce(Expr::eq))
                }
            }
        }
        let [left, right] = sides.map(|side| self.join(steps, side, result).map(Arc::new));
        let (kind, nulls) = (JoinType::Inner, NullEquality::NullEqualsNothing);
        let filter = conjunction(others);
        let join =
            Join::try_new(left?, right?, keys, filter, kind, JoinConstraint::On, nulls, false)?;
        let later = self.conditions.iter().filter(|it| !it.is_within(set)).flat_map(|it| &it.parts);
        let needed: Vec<_> = later.flat_map(|(part, _)| part.column_refs()).chain(result).collect();
        let columns = join.schema.columns().into_iter().filter(|column| needed.contains(&column));
        LogicalPlanBuilder::from(LogicalPlan::Join(join))
            .project(columns.map(Expr::Column))?
            .build()
    }
}

fn may_fail(condition: &Expr) -> bool {
    let computes = |part: &Expr| match part {
        Expr::Column(_) | Expr::Literal(..) => false,
        Expr::BinaryExpr(it) => !it.op.is_logic_operator() && !it.op.supports_propagation(),
        _ => true,
    };
    condition.exists(|part| Ok(computes(part))).unwrap_or(true)
}

/// The records of the largest log in a plan, and the rows that it keeps of them.
fn estimate(plan: &LogicalPlan) -> (f64, f64) {
    let largest = plan.inputs().into_iter().map(estimate).max_by(|a, b| a.0.total_cmp(&b.0));
    let (records, rows) = largest.unwrap_or_else(|| {
        let records = scanned_records(plan).map_or(UNKNOWN_ROWS, |records| records.max(1) as f64);
        (records, records)
    });
    match plan {
        LogicalPlan::Filter(_) | LogicalPlan::Aggregate(_) | LogicalPlan::Limit(_) => {
            (records, (rows * FILTER_SELECTIVITY).max(1.0))
        }
        _ => (records, rows),
    }
}
