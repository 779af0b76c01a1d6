//! Replaces the arguments of a function in `FROM` by their values.
//!
//! DataFusion would compute them while it plans, before all corrections and warnings. It also takes only
//! `BIGINT`, times in nanoseconds, and two bounds of one type.

use crate::syntax::{self, expression};
use crate::visiting::rewrite;
use crate::{QueryWarnings, corrections, postgres};
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, IntervalUnit, Schema, TimeUnit};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{self, TableFactor, TableFunctionArgs, VisitorMut};
use std::ops::ControlFlow;
use std::sync::Arc;

/// `warnings` are those of the dialect.
pub(super) fn compute(
    statement: &mut Statement,
    state: &SessionState,
    warnings: Option<&QueryWarnings>,
) -> Result<()> {
    let mut arguments = TableArguments { state, warnings, failure: None };
    syntax::inner_statement(statement).and_then(|sql| rewrite(sql, &mut arguments));
    arguments.failure.map_or(Ok(()), Err)
}

struct TableArguments<'a> {
    state: &'a SessionState,
    warnings: Option<&'a QueryWarnings>,
    failure: Option<DataFusionError>,
}

impl VisitorMut for TableArguments<'_> {
    type Break = String;

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<String> {
        let (TableFactor::Table { args: Some(TableFunctionArgs { args, .. }), .. }
        | TableFactor::Function { args, .. }) = table
        else {
            return ControlFlow::Continue(());
        };
        let mut arguments = syntax::plain_arguments(args).into_iter().flatten();
        self.failure = arguments.try_for_each(|argument| self.replace(argument)).err();
        self.failure
            .as_ref()
            .map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(String::new()))
    }
}

impl TableArguments<'_> {
    /// An argument that is no constant, or has an unsuitable type, stays. The planner then refuses it.
    fn replace(&self, argument: &mut ast::Expr) -> Result<()> {
        let written = ast::ExprWithAlias { expr: argument.clone(), alias: None };
        let Ok(planned) = self.state.create_logical_expr_from_sql_expr(written, &DFSchema::empty())
        else {
            return Ok(());
        };
        let is_variable = |part: &Expr| {
            use Expr::{Column, Exists, InSubquery, Placeholder, ScalarSubquery};
            Ok(matches!(
                part,
                Column(_) | Exists(_) | InSubquery(_) | Placeholder(_) | ScalarSubquery(_)
            ))
        };
        if !planned.is_volatile() && !planned.exists(is_variable)? {
            let constant = constant_of(self.corrected_value(planned)?)?;
            constant.into_iter().for_each(|constant| *argument = constant);
        }
        Ok(())
    }

    fn corrected_value(&self, constant: Expr) -> Result<ScalarValue> {
        let state = self.state;
        let mut plan = LogicalPlanBuilder::empty(true).project([constant])?.build()?;
        if let Some(warnings) = self.warnings {
            plan = postgres::warn_of_plan(plan, state, warnings)?;
        }
        let plan = corrections::apply(plan)?;
        let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
        let context = SimplifyContext::builder()
            .with_config_options(Arc::clone(state.config_options()))
            .with_query_execution_start_time(state.execution_props().query_execution_start_time);
        let (simplifier, schema) = (ExprSimplifier::new(context.build()), DFSchema::empty());
        let simple =
            simplifier.simplify(simplifier.coerce(plan.expressions().remove(0), &schema)?)?;
        let one_row = RecordBatchOptions::new().with_row_count(Some(1));
        let row =
            RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one_row)?;
        let value = state.create_physical_expr(simple, &schema)?.evaluate(&row)?;
        ScalarValue::try_from_array(&value.into_array(1)?, 0)
    }
}

fn constant_of(value: ScalarValue) -> Result<Option<ast::Expr>> {
    let number = |number: Option<i64>| number.map_or_else(syntax::null, syntax::number);
    let wanted = match value.data_type() {
        DataType::Date32 => DataType::Timestamp(TimeUnit::Nanosecond, None),
        DataType::Timestamp(_, zone) => DataType::Timestamp(TimeUnit::Nanosecond, zone),
        DataType::Interval(_) | DataType::Duration(_) => {
            DataType::Interval(IntervalUnit::MonthDayNano)
        }
        // A parameter without a type is a text.
        kind if kind.is_integer() || kind.is_string() => DataType::Int64,
        _ => return Ok(None),
    };
    Ok(Some(match value.cast_to(&wanted)? {
        ScalarValue::Int64(whole) => number(whole),
        ScalarValue::TimestampNanosecond(time, _) => {
            expression("arrow_cast($1, $1)", [number(time), syntax::text(&wanted.to_string())])
        }
        ScalarValue::IntervalMonthDayNano(Some(it)) => {
            let text =
                format!("{} months {} days {} nanoseconds", it.months, it.days, it.nanoseconds);
            expression("CAST($1 AS INTERVAL)", [syntax::text(&text)])
        }
        _ => syntax::null(),
    }))
}
