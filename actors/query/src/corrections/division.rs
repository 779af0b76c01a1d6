//! Division of row numbers, and division behind a test for zero.

use crate::functions::opaque;
use crate::plan_inputs::{
    PlanInputs, SearchStep, ValuePart, case_results, function_call, type_in, wrap,
};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::utils::base_type;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions::expr_fn::nullif;
use datafusion::functions::math::trunc;
use datafusion::logical_expr::Operator::{Divide, Gt, Lt, Minus, Modulo, Multiply, NotEq, Plus};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, cast, lit};

const INTEGER_FUNCTIONS: [&str; 17] = [
    "abs",
    "array_agg",
    "array_element",
    "coalesce",
    "first_value",
    "greatest",
    "lag",
    "last_value",
    "lead",
    "least",
    "make_array",
    "max",
    "min",
    "nth_value",
    "nullif",
    "only_row",
    "opaque",
];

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
            && inputs.search(&part, find_fraction_of_postgres).is_none()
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

/// The name of a function whose result is no integer in PostgreSQL, although it may be one here.
pub(crate) fn fraction_function<'a>(number: &'a Expr, schema: &DFSchema) -> Option<&'a str> {
    let is_bigint = |it| matches!(type_in(it, schema), DataType::Int64 | DataType::UInt64);
    match function_call(number)? {
        (name @ ("date_part" | "factorial" | "round"), _) => Some(name),
        (name @ "sum", values) => values.iter().any(is_bigint).then_some(name),
        _ => None,
    }
}

/// `sum(amount) OVER (…) / row_number() OVER (…)` keeps its fraction.
fn find_fraction_of_postgres(part: ValuePart<'_>) -> SearchStep<'_, ()> {
    match part {
        ValuePart::Computed(number, schema) if fraction_function(number, schema).is_some() => {
            SearchStep::Found(())
        }
        ValuePart::Computed(number, _) if let Some(arguments) = typing_arguments(number) => {
            SearchStep::Operands(arguments.iter().collect())
        }
        ValuePart::Computed(number, schema)
            if let Some(("sum", values)) = function_call(number)
                && type_in(number, schema).is_integer() =>
        {
            SearchStep::Operands(values.iter().collect())
        }
        _ => find_fraction(part),
    }
}

fn find_fraction(part: ValuePart<'_>) -> SearchStep<'_, ()> {
    let (number, schema) = match part {
        ValuePart::Computed(number, schema) => (number, schema),
        ValuePart::Unresolved(field) => {
            return SearchStep::found_if(!field.data_type().is_integer());
        }
        ValuePart::Stored(
            LogicalPlan::Union(_) | LogicalPlan::Unnest(_) | LogicalPlan::Values(_),
            _,
        ) => return SearchStep::Sources,
        ValuePart::Stored(LogicalPlan::RecursiveQuery(query), index) => {
            return SearchStep::Column(&query.static_term, index);
        }
        ValuePart::Stored(plan, index) => {
            return SearchStep::found_if(
                !base_type(plan.schema().field(index).data_type()).is_integer(),
            );
        }
    };
    match number {
        // A number of days.
        Expr::BinaryExpr(it)
            if it.op == Minus && type_in(&it.right, schema) == DataType::Date32 =>
        {
            SearchStep::Skip
        }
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
        // PostgreSQL takes a constant beyond a bigint for a decimal.
        Expr::Literal(ScalarValue::UInt64(Some(large)), _) => {
            SearchStep::found_if(i64::try_from(*large).is_err())
        }
        Expr::Literal(ScalarValue::Null, _) => SearchStep::Skip,
        _ if base_type(&type_in(number, schema)).is_integer() => SearchStep::Skip,
        _ => typing_arguments(number).map_or(SearchStep::Found(()), |arguments| {
            SearchStep::Operands(arguments.iter().collect())
        }),
    }
}

/// The arguments of a function that returns integers for integers.
fn typing_arguments(number: &Expr) -> Option<&[Expr]> {
    if let Expr::Negative(inner) = number {
        return Some(std::slice::from_ref(inner));
    }
    let (function, arguments) = function_call(number)?;
    INTEGER_FUNCTIONS.contains(&function).then_some(arguments)
}
