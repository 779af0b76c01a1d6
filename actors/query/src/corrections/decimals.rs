//! A constant such as 4321.07 is a `DOUBLE`, which DataFusion converts to the decimal 4321.069999999999488.
//! In a comparison with a `DECIMAL`, or in a cast to one, the constant keeps its digits instead.

use datafusion::arrow::datatypes::DECIMAL128_MAX_PRECISION;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, lit};

pub(super) fn correct(expression: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    let compared: Vec<&Expr> = match &expression {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom,
            right,
        }) => vec![left, right],
        Expr::Between(range) => vec![&range.expr, &range.low, &range.high],
        Expr::InList(list) => list.list.iter().chain([&*list.expr]).collect(),
        Expr::Cast(cast) => vec![&cast.expr, &expression],
        Expr::TryCast(cast) => vec![&cast.expr, &expression],
        _ => Vec::new(),
    };
    let is_decimal = |side: &&Expr| side.get_type(schema).is_ok_and(|found| found.is_decimal());
    if !compared.iter().any(|side| as_decimal(side).is_some()) || !compared.iter().any(is_decimal) {
        return Ok(Transformed::no(expression));
    }
    expression.map_children(|side| {
        Ok(as_decimal(&side).map_or_else(|| Transformed::no(side), Transformed::yes))
    })
}

/// `None` for other expressions, and for constants that no decimal can hold.
fn as_decimal(constant: &Expr) -> Option<Expr> {
    let ScalarValue::Float64(Some(number)) = constant.as_literal()? else { return None };
    let text = number.to_string();
    let digits = u8::try_from(text.bytes().filter(u8::is_ascii_digit).count()).ok();
    let precision = digits.filter(|digits| *digits <= DECIMAL128_MAX_PRECISION)?;
    let scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i8);
    Some(lit(ScalarValue::Decimal128(Some(text.replace('.', "").parse().ok()?), precision, scale)))
}
