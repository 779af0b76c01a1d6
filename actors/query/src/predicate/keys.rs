//! Finds the keys that a predicate requires: `_key = …`, `text(_key) = …`, `IN`, and combinations
//! of these with `OR` and `AND`.

use super::system_column;
use bytes::Bytes;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, Operator};
use datafusion::scalar::ScalarValue;
use pyralog_columns::SystemColumn;
use std::collections::BTreeSet;

/// A predicate with more keys is left to DataFusion.
const KEYS_MAX: usize = 100;

/// If all `predicates` hold for a record, its key is one of these. `None` if the predicates do not
/// restrict the key.
pub(crate) fn keys(predicates: &[Expr]) -> Option<BTreeSet<Bytes>> {
    let all = predicates.iter().filter_map(keys_of);
    all.reduce(|all, some| &all & &some).filter(|keys| keys.len() <= KEYS_MAX)
}

fn keys_of(predicate: &Expr) -> Option<BTreeSet<Bytes>> {
    match predicate {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => match (keys_of(left), keys_of(right)) {
                (Some(left), Some(right)) => Some(&left & &right),
                (left, right) => left.or(right),
            },
            Operator::Or => Some(&keys_of(left)? | &keys_of(right)?),
            Operator::Eq => equal(left, right).or_else(|| equal(right, left)),
            _ => None,
        },
        Expr::InList(list) if !list.negated => {
            let each = list.list.iter().map(|item| equal(&list.expr, item));
            Some(each.collect::<Option<Vec<_>>>()?.into_iter().flatten().collect())
        }
        _ => None,
    }
}

fn equal(column: &Expr, constant: &Expr) -> Option<BTreeSet<Bytes>> {
    let Expr::Literal(constant, _) = constant else { return None };
    is_key(column).then_some(BTreeSet::from([bytes_of(constant)?]))
}

/// True for the column `_key`, also converted to a type with the same bytes.
fn is_key(expression: &Expr) -> bool {
    match expression {
        Expr::ScalarFunction(call) if call.name() == "text" => call.args.iter().all(is_key),
        Expr::Cast(Cast { expr, field }) => has_same_bytes(field.data_type()) && is_key(expr),
        other => system_column(other) == Some(SystemColumn::Key),
    }
}

/// True if a cast to this type keeps the bytes. As a number or a date, different texts can be
/// equal.
fn has_same_bytes(cast_to: &DataType) -> bool {
    cast_to.is_string() || cast_to.is_binary()
}

fn bytes_of(constant: &ScalarValue) -> Option<Bytes> {
    let bytes = match constant {
        ScalarValue::Binary(bytes)
        | ScalarValue::BinaryView(bytes)
        | ScalarValue::LargeBinary(bytes) => bytes.clone()?,
        ScalarValue::Utf8(text) | ScalarValue::Utf8View(text) | ScalarValue::LargeUtf8(text) => {
            text.clone()?.into_bytes()
        }
        _ => return None,
    };
    Some(Bytes::from(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::prelude::{cast, col, lit};

    fn keys_in(predicate: Expr) -> Option<Vec<Bytes>> {
        keys(&[predicate]).map(|keys| keys.into_iter().collect())
    }

    #[test]
    fn required_keys_are_found() {
        let is = |key: &str| col("_key").eq(lit(key));
        let some = |keys: &[&'static str]| Some(keys.iter().map(|key| Bytes::from(*key)).collect());
        assert_eq!(keys_in(is("a")), some(&["a"]));
        assert_eq!(keys_in(lit("a").eq(col("_key"))), some(&["a"]));
        assert_eq!(keys_in(is("a").or(is("b"))), some(&["a", "b"]));
        assert_eq!(keys_in(is("a").and(is("b"))), some(&[]));
        assert_eq!(keys_in(is("a").and(col("n").gt(lit(1)))), some(&["a"]));
        assert_eq!(
            keys_in(col("_key").in_list(vec![lit("a"), lit("b")], false)),
            some(&["a", "b"])
        );
        assert_eq!(keys_in(cast(col("_key"), DataType::Utf8).eq(lit("a"))), some(&["a"]));
        let both = keys(&[is("a").or(is("b")), is("b").or(is("c"))]);
        assert_eq!(both, Some(BTreeSet::from([Bytes::from("b")])));
    }

    #[test]
    fn predicates_that_allow_other_keys_are_ignored() {
        let is = |key: &str| col("_key").eq(lit(key));
        assert_eq!(keys_in(is("a").or(col("n").gt(lit(1)))), None);
        assert_eq!(keys_in(col("_key").not_eq(lit("a"))), None);
        assert_eq!(keys_in(col("_value").eq(lit("a"))), None);
        assert_eq!(keys_in(col("_key").in_list(vec![lit("a")], true)), None);
        assert_eq!(keys_in(col("_key").eq(lit(ScalarValue::Binary(None)))), None);
        assert_eq!(keys(&[]), None);
        let number = cast(col("_key"), DataType::Float64);
        assert_eq!(keys_in(cast(number, DataType::Utf8).eq(lit("7.0"))), None, "7 is 7.0 there");
        let many = (0..=KEYS_MAX).map(|n| lit(n.to_string())).collect();
        assert_eq!(keys_in(col("_key").in_list(many, false)), None);
    }
}
