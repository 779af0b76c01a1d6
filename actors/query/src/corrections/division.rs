//! Division of row numbers, and division behind a test for zero.

use crate::functions::opaque;
use crate::plan_inputs::{ColumnOrigin, PlanInputs, case_results, wrap};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::functions::expr_fn::nullif;
use datafusion::functions::math::trunc;
use datafusion::logical_expr::Operator::{Divide, Gt, Lt, Minus, Modulo, Multiply, NotEq, Plus};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, cast, lit};

/// The most expressions that are searched for a fraction.
const SEARCH_STEPS_MAX: usize = 100;

pub(super) fn correct(whole: Expr, inputs: &PlanInputs) -> Result<Transformed<Expr>> {
    let not_zero: Vec<Expr> =
        split_conjunction(&whole).into_iter().filter_map(excludes_zero).cloned().collect();
    whole.transform_up(|mut part| {
        let Expr::BinaryExpr(BinaryExpr { op: op @ (Divide | Modulo), right, .. }) = &mut part
        else {
            return Ok(Transformed::no(part));
        };
        // DataFusion computes all conditions for all rows. Another condition rejects the rows with zero.
        if not_zero.contains(right)
            && let Ok(zero) = ScalarValue::new_zero(&inputs.type_of(right))
        {
            wrap(right, |divisor| nullif(divisor, lit(zero)));
        }
        // Row numbers are unsigned. Beside a signed number they become decimals, whose quotient has a fraction.
        if *op == Divide
            && is_whole(&part, inputs)
            && let kind @ DataType::Decimal128(..) = inputs.type_of(&part)
        {
            part = cast(opaque(trunc().call(vec![part])), kind);
        }
        Ok(Transformed::yes(part))
    })
}

fn excludes_zero(condition: &Expr) -> Option<&Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: NotEq | Gt | Lt, right }) = condition else {
        return None;
    };
    (right.as_literal() == Some(&ScalarValue::Int64(Some(0)))).then_some(left)
}

/// True if the user has written only integers, whatever types the planner has given to the parts.
pub(crate) fn is_whole(number: &Expr, inputs: &PlanInputs) -> bool {
    has_only_integers(number, inputs, &mut { SEARCH_STEPS_MAX })
}

fn has_only_integers(number: &Expr, inputs: &PlanInputs, steps_left: &mut usize) -> bool {
    *steps_left = steps_left.saturating_sub(1);
    match number {
        _ if *steps_left == 0 => false,
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Plus | Minus | Multiply | Divide | Modulo,
            right,
        }) => [right, left].iter().all(|side| has_only_integers(side, inputs, steps_left)),
        // Only `SignedDifference` gives an alias to a part of an expression.
        Expr::Alias(alias) if matches!(&*alias.expr, Expr::BinaryExpr(it) if it.op == Minus) => {
            true
        }
        // An earlier quotient of this kind.
        Expr::Cast(cast)
            if let Expr::ScalarFunction(call) = &*cast.expr
                && call.name() == "opaque" =>
        {
            matches!(&call.args[0], Expr::ScalarFunction(inner) if inner.name() == "trunc")
        }
        // Before type coercion, a `CASE` and a `UNION` have the type of their first branch.
        Expr::Case(case) => case_results(case)
            .all(|it| inputs.type_of(it).is_null() || has_only_integers(it, inputs, steps_left)),
        Expr::Column(_) => inputs.origins(number).into_iter().all(|origin| match origin {
            ColumnOrigin::Stored(plan, index) => {
                plan.schema().field(index).data_type().is_integer()
            }
            ColumnOrigin::Computed(origin, plan) => {
                has_only_integers(origin, &PlanInputs::of(plan), steps_left)
            }
        }),
        Expr::Literal(ScalarValue::Null, _) => true,
        // A function of such a branch may get another type, too.
        _ => {
            inputs.type_of(number).is_integer()
                && typing_arguments(number).iter().all(|it| {
                    !inputs.type_of(it).is_integer() || has_only_integers(it, inputs, steps_left)
                })
        }
    }
}

/// The arguments on which the type of the result can depend.
fn typing_arguments(number: &Expr) -> &[Expr] {
    match number {
        Expr::AggregateFunction(call) if call.func.name() != "count" => &call.params.args,
        Expr::WindowFunction(call) if call.fun.name() != "count" => &call.params.args,
        Expr::ScalarFunction(call) => &call.args,
        Expr::Negative(inner) => std::slice::from_ref(inner),
        _ => &[],
    }
}
