//! Division of row numbers, and division behind a test for zero.

use crate::functions::opaque;
use crate::plan_inputs::{PlanInputs, SearchStep, ValuePart, case_results, type_in, wrap};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::functions::expr_fn::nullif;
use datafusion::functions::math::trunc;
use datafusion::logical_expr::Operator::{Divide, Gt, Lt, Minus, Modulo, Multiply, NotEq, Plus};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, cast, lit};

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
            && let kind @ DataType::Decimal128(..) = inputs.type_of(&part)
            && is_whole(&part, inputs)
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
    inputs.search(number, find_fraction).is_none()
}

fn find_fraction(part: ValuePart<'_>) -> SearchStep<'_, ()> {
    // Before type coercion, a `CASE` and a `UNION` have the type of their first branch.
    let (number, schema) = match part {
        ValuePart::Computed(number, schema) => (number, schema),
        ValuePart::Unresolved(field) => {
            return SearchStep::found_if(!field.data_type().is_integer());
        }
        ValuePart::Stored(LogicalPlan::Union(_), _) => return SearchStep::Sources,
        ValuePart::Stored(plan, index) => {
            return SearchStep::found_if(!plan.schema().field(index).data_type().is_integer());
        }
    };
    let is_integer = |it: &&Expr| type_in(it, schema).is_integer();
    match number {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Plus | Minus | Multiply | Divide | Modulo,
            right,
        }) => SearchStep::Operands(vec![right, left]),
        // Only `SignedDifference` gives an alias to a part of an expression.
        Expr::Alias(alias) if matches!(&*alias.expr, Expr::BinaryExpr(it) if it.op == Minus) => {
            SearchStep::Skip
        }
        // An earlier quotient of this kind.
        Expr::Cast(cast)
            if let Expr::ScalarFunction(call) = &*cast.expr
                && call.name() == "opaque" =>
        {
            SearchStep::found_if(
                !matches!(&call.args[0], Expr::ScalarFunction(inner) if inner.name() == "trunc"),
            )
        }
        Expr::Case(case) => SearchStep::Operands(
            case_results(case).filter(|it| !type_in(it, schema).is_null()).collect(),
        ),
        Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_) => {
            SearchStep::Sources
        }
        Expr::Literal(ScalarValue::Null, _) => SearchStep::Skip,
        // A function of such a branch may get another type, too.
        _ if is_integer(&number) => {
            SearchStep::Operands(typing_arguments(number).iter().filter(is_integer).collect())
        }
        _ => SearchStep::Found(()),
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
