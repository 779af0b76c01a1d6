//! The analyzer rule that adapts plans to Pyralog's semantics. It limits the output of functions
//! and of `||`, checks integer arithmetic, converts times to zones, and bytes to text safely.
//!
//! DataFusion converts bytes to text wherever a text is required, and fails if a single value in
//! the log is not UTF-8. Here the function `text` does the conversion, and returns NULL for such a
//! value.

use super::function_memory::{CONSTANT_BYTES_MAX, FunctionMemory};
use super::guarded::GuardedFunction;
use super::text::{Concatenation, TEXT};
use super::{arithmetic, time_zones};
use crate::plan_inputs::{PlanInputs, traversal};
use crate::sql_types;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, DataFusionError, plan_err};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Cast, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, ScalarUDF, WindowFunctionDefinition,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::scalar::ScalarValue;
use std::sync::{Arc, LazyLock};

/// The largest width of a fixed-size type.
const WIDTH_MAX: u64 = 64 << 10;
const FIELDS_MAX: usize = 2_000;

/// The rule for one query. It must run after the types of all expressions are settled.
#[derive(Debug)]
pub(crate) struct RewriteExpressions(pub(crate) Arc<FunctionMemory>);

impl AnalyzerRule for RewriteExpressions {
    fn name(&self) -> &str {
        "pyralog_rewriting"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        traversal::upwards(plan, |plan, inputs| self.rewrite_plan(plan, inputs))
    }
}

impl RewriteExpressions {
    fn rewrite_plan(
        &self,
        plan: LogicalPlan,
        inputs: &PlanInputs,
    ) -> Result<Transformed<LogicalPlan>> {
        let plan = sql_types::with_sql_type_names(plan)?;
        if plan.transformed {
            return Ok(plan);
        }
        let plan = plan.data;
        let schema =
            Arc::clone(if inputs.plans.is_empty() { plan.schema() } else { &inputs.schema });
        let names = NamePreserver::new(&plan);
        let rewritten = plan.map_expressions(|expression| {
            let name = names.save(&expression);
            let rewritten =
                expression.transform_up(|part| self.rewrite_expression(part, &schema, inputs))?;
            Ok(rewritten.update_data(|expression| name.restore(expression)))
        })?;
        match rewritten.transformed {
            true => rewritten.map_data(LogicalPlan::recompute_schema),
            false => Ok(rewritten),
        }
    }

    fn rewrite_expression(
        &self,
        expression: Expr,
        schema: &DFSchema,
        inputs: &PlanInputs,
    ) -> Result<Transformed<Expr>> {
        match &expression {
            Expr::ScalarFunction(_) => guard_function(expression, &self.0),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::StringConcat, right }) => {
                let types = [left.get_type(schema), right.get_type(schema)].map(Result::ok);
                let [Some(left_type), Some(right_type)] = types else {
                    return Ok(Transformed::no(expression));
                };
                if left_type != right_type || matches!(left_type, DataType::FixedSizeBinary(_)) {
                    return Ok(Transformed::no(expression));
                }
                let arguments = vec![left.as_ref().clone(), right.as_ref().clone()];
                let function = GuardedFunction::wrap(&CONCATENATION, &self.0);
                Ok(Transformed::yes(call_of(function, arguments)))
            }
            Expr::Between(_) => time_zones::in_comparison(expression),
            Expr::BinaryExpr(BinaryExpr {
                op:
                    Operator::Eq
                    | Operator::NotEq
                    | Operator::Lt
                    | Operator::LtEq
                    | Operator::Gt
                    | Operator::GtEq,
                ..
            }) => time_zones::in_comparison(expression),
            Expr::BinaryExpr(_) | Expr::Negative(_) => Ok(arithmetic::checked(expression, schema)),
            Expr::Cast(cast) => {
                check_width(cast.field.data_type())?;
                let in_zone =
                    || time_zones::convert(&cast.expr, cast.field.data_type(), schema, inputs);
                match bytes_as_text(cast, schema, &self.0).or_else(in_zone) {
                    Some(replacement) => Ok(Transformed::yes(replacement)),
                    None => Ok(Transformed::no(expression)),
                }
            }
            Expr::Literal(value, _) => {
                check_literal(value)?;
                Ok(Transformed::no(expression))
            }
            Expr::TryCast(cast) => {
                check_width(cast.field.data_type())?;
                Ok(Transformed::no(expression))
            }
            Expr::WindowFunction(window) => {
                check_window(&window.fun)?;
                Ok(Transformed::no(expression))
            }
            _ => Ok(Transformed::no(expression)),
        }
    }
}

static CONCATENATION: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| Arc::new(ScalarUDF::from(Concatenation::new())));

/// Limits the output of all functions in an expression.
pub(super) fn guard_functions(
    expression: Expr,
    function_memory: &Arc<FunctionMemory>,
) -> Result<Expr> {
    Ok(expression.transform_up(|part| guard_function(part, function_memory))?.data)
}

fn guard_function(
    expression: Expr,
    function_memory: &Arc<FunctionMemory>,
) -> Result<Transformed<Expr>> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expression else {
        return Ok(Transformed::no(expression));
    };
    let guarded = GuardedFunction::wrap(&func, function_memory);
    let changed = !Arc::ptr_eq(&guarded, &func);
    let call = call_of(guarded, args);
    Ok(if changed { Transformed::yes(call) } else { Transformed::no(call) })
}

/// `text(bytes)`, converted to the type of the cast.
fn bytes_as_text(
    cast: &Cast,
    schema: &DFSchema,
    function_memory: &Arc<FunctionMemory>,
) -> Option<Expr> {
    let wanted = cast.field.data_type();
    let given = cast.expr.get_type(schema).ok()?;
    let is_bytes = matches!(given, DataType::Binary | DataType::LargeBinary | DataType::BinaryView);
    if !is_bytes || !wanted.is_string() {
        return None;
    }
    let text =
        call_of(GuardedFunction::wrap(&TEXT, function_memory), vec![cast.expr.as_ref().clone()]);
    Some(match wanted {
        DataType::Utf8 => text,
        _ => Expr::Cast(Cast { expr: Box::new(text), field: Arc::clone(&cast.field) }),
    })
}

fn call_of(function: Arc<ScalarUDF>, arguments: Vec<Expr>) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(function, arguments))
}

/// Refuses long texts, because a column could hold thousands of copies.
fn check_literal(value: &ScalarValue) -> Result<()> {
    let bytes = match value {
        ScalarValue::Utf8(Some(text))
        | ScalarValue::LargeUtf8(Some(text))
        | ScalarValue::Utf8View(Some(text)) => text.len() as u64,
        ScalarValue::Binary(Some(bytes)) => bytes.len() as u64,
        _ => 0,
    };
    match bytes > CONSTANT_BYTES_MAX {
        false => Ok(()),
        true => {
            let message = format!(
                "the query contains a text of {bytes} bytes; the limit is {CONSTANT_BYTES_MAX}"
            );
            Err(DataFusionError::Plan(message))
        }
    }
}

/// Refuses types whose values are always large, even NULL.
pub(crate) fn check_width(data_type: &DataType) -> Result<()> {
    let (mut pending, mut fields, mut width) = (vec![(data_type, 1_u64)], 0, 0_u64);
    while let Some((kind, copies)) = pending.pop() {
        let times = |count: &i32| copies.saturating_mul(count.unsigned_abs().max(1).into());
        match kind {
            DataType::FixedSizeList(item, items) => pending.push((item.data_type(), times(items))),
            DataType::List(item)
            | DataType::LargeList(item)
            | DataType::ListView(item)
            | DataType::LargeListView(item)
            | DataType::Map(item, _)
            | DataType::RunEndEncoded(_, item) => pending.push((item.data_type(), copies)),
            DataType::Dictionary(_, item) => pending.push((item, copies)),
            DataType::Struct(all) => pending.extend(all.iter().map(|it| (it.data_type(), copies))),
            DataType::Union(all, _) => {
                pending.extend(all.iter().map(|(_, it)| (it.data_type(), copies)))
            }
            DataType::FixedSizeBinary(bytes) => width = width.saturating_add(times(bytes)),
            _ => width = width.saturating_add(copies),
        }
        fields += 1;
        if width > WIDTH_MAX {
            return plan_err!("a type has a width of {width}; the limit is {WIDTH_MAX}");
        } else if fields > FIELDS_MAX {
            return plan_err!("a type has more than {FIELDS_MAX} nested fields");
        }
    }
    Ok(())
}

/// Refuses aggregates for which each row would hold all rows before it.
fn check_window(function: &WindowFunctionDefinition) -> Result<()> {
    match function.name() {
        name @ ("array_agg" | "string_agg") => {
            let message = format!(
                "{name} cannot be used with OVER, because each row would hold all rows of its \
                 window; use GROUP BY"
            );
            Err(DataFusionError::Plan(message))
        }
        _ => Ok(()),
    }
}
