//! Gives a `CASE` and a `UNION` the common type of their branches while the query is planned.
//!
//! DataFusion uses the type of the first branch until its analyzer runs. Corrections and warnings come
//! earlier, and would take `CASE WHEN … THEN 0 ELSE price END` for an integer.

use crate::plan_inputs::{implicit_cast, type_in, wrap};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::binary::type_union_coercion;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::type_coercion::other::get_coerce_type_for_case_expression;
use datafusion::logical_expr::{Case, Expr, LogicalPlan, Union};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use std::sync::Arc;

/// This operator follows each `CASE`, because only the planner of an operator learns the types.
pub(crate) const COMMON_TYPE: &str = "common type";

/// What the types of a plan are for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TypePurpose {
    Rows,
    /// A parameter keeps the type of the first branch where the common type is not PostgreSQL's.
    Parameters,
}

impl TypePurpose {
    fn replaces(self, first: &DataType, common: &DataType) -> bool {
        let differs_in_postgres =
            first.is_floating() && common.is_decimal() || first.is_numeric() && common.is_string();
        first != common && !(self == TypePurpose::Parameters && differs_in_postgres)
    }
}

#[derive(Debug)]
pub(crate) struct CaseTypes(pub(crate) TypePurpose);

impl ExprPlanner for CaseTypes {
    fn plan_binary_op(
        &self,
        mut operation: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        Ok(match (&operation.op, &mut operation.left) {
            (BinaryOperator::Custom(name), Expr::Case(case)) if name == COMMON_TYPE => {
                apply_to_case(case, schema, self.0);
                PlannerResult::Planned(operation.left)
            }
            _ => PlannerResult::Original(operation),
        })
    }
}

/// Casts the branch from which DataFusion takes the type. The analyzer refuses branches without a common type.
fn apply_to_case(case: &mut Case, schema: &DFSchema, purpose: TypePurpose) {
    let types: Vec<_> = case.when_then_expr.iter().map(|(_, it)| type_in(it, schema)).collect();
    let otherwise = case.else_expr.as_ref().map(|it| type_in(it, schema));
    if let Some(first) = types.iter().position(|it| !it.is_null())
        && let Some(common) = get_coerce_type_for_case_expression(&types, otherwise.as_ref())
        && purpose.replaces(&types[first], &common)
    {
        wrap(&mut case.when_then_expr[first].1, |result| implicit_cast(result, common));
    }
}

/// Changes only schemas. The analyzer adds the casts.
pub(crate) fn apply_to_unions(
    plan: LogicalPlan,
    purpose: TypePurpose,
) -> Result<Transformed<LogicalPlan>> {
    let apply = |plan| apply_to_unions(plan, purpose);
    let typed = plan
        .map_subqueries(apply)?
        .transform_data(|plan| plan.map_children(apply))?
        .transform_data(|plan| match plan {
            LogicalPlan::Union(union) => {
                Ok(apply_to_union(union, purpose)?.update_data(LogicalPlan::Union))
            }
            other => Ok(Transformed::no(other)),
        })?;
    if typed.transformed { typed.map_data(LogicalPlan::recompute_schema) } else { Ok(typed) }
}

fn apply_to_union(union: Union, purpose: TypePurpose) -> Result<Transformed<Union>> {
    let mut is_changed = false;
    let fields = union.schema.iter().enumerate().map(|(index, (table, field))| {
        let mut types = union.inputs.iter().map(|branch| column_type(branch, index));
        let common = types.try_fold(DataType::Null, |all, next| type_union_coercion(&all, &next));
        let common = common.filter(|it| purpose.replaces(field.data_type(), it));
        is_changed |= common.is_some();
        let changed = common.map(|it| Arc::new(Field::clone(field).with_data_type(it)));
        (table.cloned(), changed.unwrap_or_else(|| Arc::clone(field)))
    });
    let fields = fields.collect();
    if !is_changed {
        return Ok(Transformed::no(union));
    }
    let schema = Arc::new(DFSchema::new_with_metadata(fields, union.schema.metadata().clone())?);
    Ok(Transformed::yes(Union { schema, ..union }))
}

/// `UNION BY NAME` orders the columns by projections, which all have the schema of the union.
fn column_type(branch: &LogicalPlan, index: usize) -> DataType {
    match branch {
        LogicalPlan::Projection(it) => type_in(&it.expr[index], it.input.schema()),
        _ => branch.schema().field(index).data_type().clone(),
    }
}
