//! Moves the conditions on the outer row to the top of a plan.
//!
//! The inner side of each condition becomes a column, its *key*. An operator that combines rows then works on the
//! rows of each key separately. That is right if an outer row chooses only one value of the key.

use crate::corrections::subqueries::{has_correlated_subquery, is_correlated};
use crate::plan_inputs::{columns, project};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchemaRef, JoinType, plan_err};
use datafusion::error::Result;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Distinct, DistinctOn, Expr, ExprFunctionExt, FetchType, Filter, Join,
    Limit, LogicalPlan, LogicalPlanBuilder, Operator, SkipType, Window, WindowFrame, ident, lit,
};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// What the outer query needs of the rows of a subquery. Duplicates matter only for `Values`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowUse {
    Existence,
    Membership,
    Values,
}

/// Numbers the added columns of one query, so that their names differ.
#[derive(Default)]
pub(super) struct ConditionLifting {
    columns: usize,
}

/// A plan without its conditions on the outer row, and with a column for each key.
pub(super) struct LiftedPlan {
    plan: LogicalPlan,
    /// The columns that the plan had before.
    result: DFSchemaRef,
    keys: Vec<Key>,
    conditions: Vec<Expr>,
}

struct Key {
    name: String,
    is_equality: bool,
    /// A column of the plan with the same value.
    source: Option<Expr>,
}

fn refuse<T>(obstacle: &str) -> Result<T> {
    plan_err!("a correlated subquery cannot have {obstacle}; write a join or a window function")
}

impl ConditionLifting {
    pub(super) fn lift(&mut self, plan: &LogicalPlan, usage: RowUse) -> Result<LiftedPlan> {
        let lifted = match plan {
            _ if !is_correlated(plan) => LiftedPlan::unchanged(plan),
            LogicalPlan::Filter(filter) => {
                let input = self.lift(&filter.input, usage)?;
                self.filter(input, filter.predicate.clone())?
            }
            LogicalPlan::Join(join) => self.join(join, usage)?,
            LogicalPlan::Projection(it) => self.lift(&it.input, usage)?.select(it.expr.clone())?,
            LogicalPlan::SubqueryAlias(alias) => {
                let names = columns(alias.input.schema()).zip(alias.schema.iter());
                let renamed = names
                    .map(|(it, (table, field))| it.alias_qualified(table.cloned(), field.name()));
                self.lift(&alias.input, usage)?.select(renamed.collect())?
            }
            // Only a limit depends on the order.
            LogicalPlan::Sort(sort) => self.lift(&sort.input, usage)?,
            LogicalPlan::Limit(limit) => self.limit(limit, &limit.input)?,
            LogicalPlan::Distinct(Distinct::All(input)) => {
                self.group(input, columns(input.schema()).collect(), &[], usage)?
            }
            LogicalPlan::Distinct(Distinct::On(DistinctOn {
                input,
                on_expr,
                sort_expr,
                select_expr,
                ..
            })) => {
                let order = sort_expr.clone().unwrap_or_default();
                self.choose_rows(input, on_expr, order, 1..=1)?.select(select_expr.clone())?
            }
            LogicalPlan::Aggregate(it) => {
                self.group(&it.input, it.group_expr.clone(), &it.aggr_expr, usage)?
            }
            LogicalPlan::Window(window) => {
                self.lift(&window.input, RowUse::Values)?.window(window.window_expr.clone())?
            }
            LogicalPlan::Unnest(it) => self.lift(&it.input, usage)?.then(|rows| {
                rows.unnest_columns_with_options(it.exec_columns.clone(), it.options.clone())
            })?,
            _ => return refuse("the outer row below UNION, or in VALUES"),
        };
        Ok(LiftedPlan { result: Arc::clone(plan.schema()), ..lifted })
    }

    fn filter(&mut self, mut rows: LiftedPlan, predicate: Expr) -> Result<LiftedPlan> {
        let (correlated, others): (Vec<_>, _) =
            split_conjunction_owned(predicate).into_iter().partition(Expr::contains_outer);
        let mut values: Vec<_> = columns(rows.plan.schema()).collect();
        let mut key = |value: Expr, is_equality| {
            let name = self.new_name();
            rows.keys.push(Key { name: name.clone(), is_equality, source: Some(value.clone()) });
            values.push(value.alias(&name));
            ident(name)
        };
        for condition in correlated {
            let sides = equal_sides(&condition);
            if sides.is_none() && has_correlated_subquery(&condition) {
                return refuse("the outer row in one condition with a further such subquery");
            }
            rows.conditions.push(match sides {
                Some((inner, outer)) => key(inner, true).eq(outer),
                None => {
                    condition
                        .transform_up(|part| {
                            Ok(Transformed::yes(if part.try_as_col().is_some() {
                                key(part, false)
                            } else {
                                part
                            }))
                        })?
                        .data
                }
            });
        }
        // The other conditions come first, because they may exclude rows whose key cannot be computed.
        Ok(LiftedPlan { plan: project(filtered(rows.plan, others)?, values)?, ..rows })
    }

    fn join(&mut self, join: &Join, usage: RowUse) -> Result<LiftedPlan> {
        let (mut left, right) = (self.lift(&join.left, usage)?, self.lift(&join.right, usage)?);
        let conditions = join.filter.iter().cloned().flat_map(split_conjunction_owned);
        let (correlated, others): (Vec<_>, _) = conditions.partition(Expr::contains_outer);
        let is_safe = match join.join_type {
            JoinType::Inner => true,
            JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti => {
                correlated.is_empty() && right.keys.is_empty()
            }
            JoinType::Right => correlated.is_empty() && left.keys.is_empty(),
            _ => false,
        };
        if !is_safe {
            return refuse(
                "the outer row in the ON or the optional side of an outer join, or after EXCEPT or INTERSECT",
            );
        }
        let sides = Join {
            left: Arc::new(left.plan),
            right: Arc::new(right.plan),
            filter: conjunction(others),
            ..join.clone()
        };
        left.plan = LogicalPlan::Join(sides).recompute_schema()?;
        left.keys.extend(right.keys);
        left.conditions.extend(right.conditions);
        conjunction(correlated).into_iter().try_fold(left, |rows, it| self.filter(rows, it))
    }

    fn group(
        &mut self,
        input: &LogicalPlan,
        mut groups: Vec<Expr>,
        calls: &[Expr],
        usage: RowUse,
    ) -> Result<LiftedPlan> {
        match groups[..] {
            [] => return refuse("an aggregate without GROUP BY in this place"),
            [Expr::GroupingSet(_)] => return refuse("ROLLUP, CUBE or GROUPING SETS"),
            _ => {}
        }
        let usage = if calls.is_empty() { usage } else { RowUse::Values };
        let rows = self.lift(input, usage)?;
        if usage == RowUse::Values {
            rows.check_groups(&groups, "GROUP BY or DISTINCT")?;
        }
        groups.extend(rows.key_columns());
        let plan = LogicalPlan::Aggregate(Aggregate::try_new(
            Arc::new(rows.plan),
            groups,
            calls.to_vec(),
        )?);
        Ok(LiftedPlan { plan, ..rows })
    }

    fn limit(&mut self, limit: &Limit, input: &LogicalPlan) -> Result<LiftedPlan> {
        let (SkipType::Literal(skipped), FetchType::Literal(taken)) =
            (limit.get_skip_type()?, limit.get_fetch_type()?)
        else {
            return refuse("a computed LIMIT");
        };
        let numbers = skipped as u64 + 1..=taken.map_or(u64::MAX, |taken| (skipped + taken) as u64);
        match input {
            LogicalPlan::Projection(it) => self.limit(limit, &it.input)?.select(it.expr.clone()),
            LogicalPlan::Sort(sort) => {
                self.choose_rows(&sort.input, &[], sort.expr.clone(), numbers)
            }
            _ => self.choose_rows(input, &[], Vec::new(), numbers),
        }
    }

    /// Keeps the rows with these numbers in each group.
    fn choose_rows(
        &mut self,
        input: &LogicalPlan,
        groups: &[Expr],
        order: Vec<Sort>,
        numbers: RangeInclusive<u64>,
    ) -> Result<LiftedPlan> {
        let name = self.new_name();
        let number = row_number()
            .partition_by(groups.to_vec())
            .order_by(order)
            .window_frame(WindowFrame::new(Some(true)))
            .build()?;
        let rows = self.lift(input, RowUse::Values)?.window(vec![number.alias(&name)])?;
        rows.then(|rows| {
            rows.filter(ident(name).between(lit(*numbers.start()), lit(*numbers.end())))
        })
    }

    fn new_name(&mut self) -> String {
        self.columns += 1;
        format!("?key {}?", self.columns)
    }
}

impl LiftedPlan {
    /// Applies the conditions again.
    pub(super) fn into_plan(self) -> Result<LogicalPlan> {
        project(filtered(self.plan, self.conditions)?, columns(&self.result))
    }

    /// Fails if the rows of one group could have several keys for one outer row.
    pub(super) fn check_groups(&self, groups: &[Expr], operator: &str) -> Result<()> {
        let is_fixed = |key: &Key| {
            key.is_equality || key.source.as_ref().is_some_and(|it| groups.contains(it))
        };
        match self.keys.iter().all(is_fixed) {
            true => Ok(()),
            false => refuse(&format!("{operator}, unless it compares the outer row only with =")),
        }
    }

    fn unchanged(plan: &LogicalPlan) -> LiftedPlan {
        LiftedPlan {
            plan: plan.clone(),
            result: Arc::clone(plan.schema()),
            keys: Vec::new(),
            conditions: Vec::new(),
        }
    }

    fn key_columns(&self) -> impl Iterator<Item = Expr> {
        self.keys.iter().map(|key| ident(&key.name))
    }

    fn select(mut self, mut values: Vec<Expr>) -> Result<LiftedPlan> {
        for key in &mut self.keys {
            let copy = values.iter().find(|it| key.source == Some(Expr::clone(it).unalias()));
            key.source =
                copy.map(Expr::qualified_name).map(|(table, name)| Column::new(table, name).into());
        }
        values.extend(self.key_columns());
        Ok(LiftedPlan { plan: project(self.plan, values)?, ..self })
    }

    fn window(self, calls: Vec<Expr>) -> Result<LiftedPlan> {
        let divided = calls.into_iter().map(|call| {
            let name = call.schema_name().to_string();
            let Expr::WindowFunction(mut call) = call.unalias_nested().data else {
                return refuse("this window function");
            };
            self.check_groups(
                &call.params.partition_by,
                "LIMIT, DISTINCT ON or a window function",
            )?;
            call.params.partition_by.extend(self.key_columns());
            Ok(Expr::WindowFunction(call).alias(name))
        });
        let window = Window::try_new(divided.collect::<Result<_>>()?, Arc::new(self.plan))?;
        Ok(LiftedPlan { plan: LogicalPlan::Window(window), ..self })
    }

    fn then(
        self,
        add: impl FnOnce(LogicalPlanBuilder) -> Result<LogicalPlanBuilder>,
    ) -> Result<LiftedPlan> {
        Ok(LiftedPlan { plan: add(self.plan.into())?.build()?, ..self })
    }
}

/// The inner and the outer side of an equality. A condition on the outer row alone must equal true.
fn equal_sides(condition: &Expr) -> Option<(Expr, Expr)> {
    let is_inner = |side: &Expr| side.any_column_refs() || has_correlated_subquery(side);
    if !is_inner(condition) {
        return Some((lit(true), condition.clone()));
    }
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else {
        return None;
    };
    let (inner, outer) = if left.contains_outer() { (right, left) } else { (left, right) };
    (!inner.contains_outer() && !is_inner(outer)).then(|| (*inner.clone(), *outer.clone()))
}

fn filtered(plan: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    match conjunction(conditions) {
        Some(all) => Filter::try_new(all, Arc::new(plan)).map(LogicalPlan::Filter),
        None => Ok(plan),
    }
}
