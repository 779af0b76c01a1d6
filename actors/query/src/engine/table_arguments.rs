//! DataFusion computes the arguments of a function in `FROM` while it plans, before all corrections and
//! warnings. So each argument is also planned as a query of its own.

use crate::visiting::walk;
use crate::{QueryWarnings, corrections, postgres, syntax};
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::Schema;
use datafusion::common::{DFSchema, ScalarValue, plan_err};
use datafusion::error::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    self, FunctionArg, FunctionArgExpr, TableFactor, TableFunctionArgs, Visitor,
};
use std::ops::ControlFlow;
use std::sync::Arc;

/// The arguments that are not plain constants.
#[derive(Default)]
pub(super) struct TableArguments(Vec<ast::Expr>);

impl TableArguments {
    pub(super) fn of(statement: &mut Statement) -> TableArguments {
        let mut found = TableArguments::default();
        if let Some(sql) = syntax::inner_statement(statement) {
            walk(&*sql, &mut found);
        }
        found
    }

    /// Refuses an argument whose value the corrections would change. `warnings` are those of the dialect.
    pub(super) fn check(
        self,
        state: &SessionState,
        warnings: Option<&QueryWarnings>,
    ) -> Result<()> {
        for expr in self.0 {
            let written = ast::ExprWithAlias { expr, alias: None };
            let argument = state.create_logical_expr_from_sql_expr(written, &DFSchema::empty())?;
            let mut plan = LogicalPlanBuilder::empty(true).project([argument.clone()])?.build()?;
            if let Some(warnings) = warnings {
                plan = postgres::warn_of_plan(plan, state, warnings)?;
            }
            let plan = state.analyzer().execute_and_check(
                corrections::apply(plan)?,
                state.config_options(),
                |_, _| {},
            )?;
            let right = evaluate(plan.expressions().remove(0), state)?;
            if evaluate(argument, state)? != right {
                return plan_err!(
                    "an argument of a function in FROM would get a wrong value; write a constant, or SELECT unnest(generate_series(…))"
                );
            }
        }
        Ok(())
    }
}

impl Visitor for TableArguments {
    type Break = String;

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<String> {
        if let TableFactor::Table { args: Some(TableFunctionArgs { args, .. }), .. }
        | TableFactor::Function { args, .. } = table
        {
            self.0.extend(args.iter().filter_map(|argument| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::Value(_))) => None,
                FunctionArg::Unnamed(FunctionArgExpr::Expr(computed)) => Some(computed.clone()),
                _ => None,
            }));
        }
        ControlFlow::Continue(())
    }
}

fn evaluate(constant: Expr, state: &SessionState) -> Result<ScalarValue> {
    let context = SimplifyContext::builder()
        .with_config_options(Arc::clone(state.config_options()))
        .with_query_execution_start_time(state.execution_props().query_execution_start_time);
    let (simplifier, schema) = (ExprSimplifier::new(context.build()), DFSchema::empty());
    let simple = simplifier.simplify(simplifier.coerce(constant, &schema)?)?;
    let one_row = RecordBatchOptions::new().with_row_count(Some(1));
    let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one_row)?;
    let value = state.create_physical_expr(simple, &schema)?.evaluate(&row)?;
    ScalarValue::try_from_array(&value.into_array(1)?, 0)
}
