//! Replaces operators, casts and constants in the syntax tree.

use super::{SyntaxCopies, unions};
use crate::array_items;
use crate::corrections::common_types::COMMON_TYPE;
use crate::functions::builtin::interval_text::with_units;
use crate::syntax::{self, binary, call, constant_text, expression, take};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CharacterLength, DataType, Expr, Interval, UnaryOperator, Value,
};

/// The most items of an array that is written as a text.
const ARRAY_ITEMS_MAX: usize = 50_000;
/// Each pattern of `LIKE ANY`, and each field of a row, makes the expression deeper.
const PATTERNS_MAX: usize = 200;

/// `None` if the expression stays, or was changed in place.
pub(super) fn replacement(
    place: &mut Expr,
    copies: &mut SyntaxCopies,
) -> Result<Option<Expr>, String> {
    Ok(match place {
        Expr::Interval(Interval { value, leading_field: None, .. }) => {
            constant_text(value).inspect(|text| **value = syntax::text(&with_units(text)));
            None
        }
        // DataFusion would give the sign only to the first number of the text.
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } if matches!(**expr, Expr::Interval(_)) => {
            Some(expression("-($1)", [take(expr)]))
        }
        Expr::Cast { expr, data_type: DataType::Array(_), .. } => {
            items_of_text(expr).into_iter().for_each(|items| **expr = syntax::array(items));
            None
        }
        Expr::Cast { expr, data_type, .. } => characters_max(data_type).map(|length| {
            expression(r#""left"(CAST($1 AS VARCHAR), $1)"#, [take(expr), syntax::number(length)])
        }),
        Expr::Tuple(fields) if fields.first().is_some_and(is_computed) => {
            Some(call("struct", std::mem::take(fields)))
        }
        Expr::SimilarTo { negated, expr, pattern, escape_char } => {
            let escape = escape_char.take().map_or_else(|| syntax::text("\\"), Expr::Value);
            let matches = if *negated {
                BinaryOperator::PGRegexNotMatch
            } else {
                BinaryOperator::PGRegexMatch
            };
            Some(binary(
                take(expr),
                matches,
                call("similar_to_escape", vec![take(pattern), escape]),
            ))
        }
        Expr::Like { any: true, .. } | Expr::ILike { any: true, .. } => {
            Some(like_any(place, copies)?)
        }
        // Hibernate writes an empty escape.
        Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
            if escape_char
                .take_if(|it| it.value == Value::SingleQuotedString(String::new()))
                .is_some()
            {
                **pattern = expression(r"replace($1, '\', '\\')", [take(pattern)]);
            }
            None
        }
        Expr::TypedString(time)
            if matches!(time.data_type, DataType::Timestamp(..) | DataType::Date)
                && time.value.to_string() == "'epoch'" =>
        {
            time.value.value = Value::SingleQuotedString("1970-01-01".to_owned());
            None
        }
        Expr::Substring {
            expr,
            substring_from: Some(pattern),
            substring_for: None,
            shorthand: false,
            ..
        } if constant_text(pattern).is_some() => {
            Some(expression("array_element(regexp_match($1, $1), 1)", [take(expr), take(pattern)]))
        }
        Expr::Case { .. } => Some(binary(
            take(place),
            BinaryOperator::Custom(COMMON_TYPE.to_owned()),
            syntax::null(),
        )),
        Expr::Subquery(query) | Expr::InSubquery { subquery: query, .. } => {
            unions::move_into_from(&mut query.body);
            None
        }
        Expr::AnyOp { .. } | Expr::AllOp { .. } => quantified(place, copies)?,
        Expr::BinaryOp { left, op: BinaryOperator::Overlaps, right } => Some(overlaps(left, right)),
        Expr::BinaryOp { left, op, right } => operator(left, op, right),
        _ => None,
    })
}

fn operator(left: &mut Expr, operator: &BinaryOperator, right: &mut Expr) -> Option<Expr> {
    let template = match operator {
        BinaryOperator::PGOverlap => "array_has_any(array_compact($1), $1)",
        BinaryOperator::Question => "jsonb_exists(json_get_json($1), $1)",
        BinaryOperator::HashArrow => "json_at_path(json_get_json($1), $1)",
        BinaryOperator::HashLongArrow => "json_as_text(json_at_path(json_get_json($1), $1))",
        _ => return None,
    };
    let items = items_of_text(right).filter(|_| *operator != BinaryOperator::Question);
    Some(expression(template, [take(left), items.map_or_else(|| take(right), syntax::array)]))
}

fn overlaps(left: &mut Expr, right: &mut Expr) -> Expr {
    let bounds = |period: &mut Expr| match period {
        Expr::Tuple(fields) => call("struct", std::mem::take(fields)),
        other => take(other),
    };
    call("overlaps", vec![bounds(left), bounds(right)])
}

/// `ANY` and `ALL`, of a subquery or an array.
fn quantified(place: &mut Expr, copies: &mut SyntaxCopies) -> Result<Option<Expr>, String> {
    let negated = matches!(place, Expr::AllOp { .. });
    let (Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right }) =
        place
    else {
        return Ok(None);
    };
    let is_membership =
        *compare_op == if negated { BinaryOperator::NotEq } else { BinaryOperator::Eq };
    let list = items_of_text(right).filter(|items| is_membership && !items.is_empty());
    Ok(match (take(right), list) {
        (Expr::Subquery(subquery), _) if is_membership => {
            Some(Expr::InSubquery { expr: Box::new(take(left)), subquery, negated })
        }
        (_, Some(list)) => Some(Expr::InList { expr: Box::new(take(left)), list, negated }),
        // DataFusion skips the NULL items of an array in `ANY`.
        (array, _)
            if !negated && !matches!(array, Expr::Subquery(_)) && !has_only_values(&array) =>
        {
            **right = copies.copy(&array)?;
            Some(expression("($1 OR unknown_if_null_item($1))", [take(place), array]))
        }
        (unchanged, _) => {
            **right = unchanged;
            None
        }
    })
}

/// `(a, b) IN (SELECT …)` among the conditions of a `WHERE`. There, NULL means the same as false.
pub(super) fn replace_row_memberships(condition: &mut Expr) {
    match condition {
        Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
            [left, right].into_iter().for_each(|side| replace_row_memberships(side))
        }
        Expr::Nested(inner) => replace_row_memberships(inner),
        Expr::InSubquery { expr, subquery: rows, negated: false } => {
            let Expr::Tuple(fields) = &mut **expr else { return };
            // A single column may have the rows as structs.
            let is_single = rows
                .body
                .as_select()
                .is_some_and(|it| it.projection.len() == 1 && !unions::is_moved(it));
            if is_single || fields.len() > PATTERNS_MAX {
                return;
            }
            let names: Vec<_> = (0..fields.len()).map(|at| format!(r#""field {at}""#)).collect();
            let (columns, tests) = (names.join(", "), names.join(" = $1 AND "));
            let template = format!(
                r#"EXISTS (SELECT 1 FROM (SELECT 1) "in rows" ({columns}) WHERE {tests} = $1)"#
            );
            *condition = syntax::with_rows(expression(&template, std::mem::take(fields)), rows);
        }
        _ => {}
    }
}

fn like_any(test: &mut Expr, copies: &mut SyntaxCopies) -> Result<Expr, String> {
    fn set_pattern(test: &mut Expr, new: Expr) -> Expr {
        let (Expr::Like { any, pattern, .. } | Expr::ILike { any, pattern, .. }) = test else {
            return new;
        };
        *any = false;
        std::mem::replace(pattern, new)
    }
    let mut array = set_pattern(test, syntax::null());
    while let Expr::Nested(inner) | Expr::Cast { expr: inner, data_type: DataType::Array(_), .. } =
        array
    {
        array = *inner;
    }
    let patterns =
        if let Expr::Array(array) = array { Some(array.elem) } else { items_of_text(&array) };
    let patterns = patterns.filter(|patterns| patterns.len() <= PATTERNS_MAX);
    let patterns = patterns
        .ok_or_else(|| format!("LIKE ANY takes ARRAY[…] with at most {PATTERNS_MAX} patterns"))?;
    patterns.into_iter().try_fold(Expr::value(Value::Boolean(false)), |earlier, pattern| {
        let mut next = copies.copy(test)?;
        set_pattern(&mut next, pattern);
        Ok(binary(earlier, BinaryOperator::Or, next))
    })
}

/// The items of a constant such as `'{a,b}'`.
fn items_of_text(constant: &Expr) -> Option<Vec<Expr>> {
    let items = array_items(&constant_text(constant)?, ARRAY_ITEMS_MAX)?;
    Some(items.iter().map(|item| item.as_deref().map_or_else(syntax::null, syntax::text)).collect())
}

/// True for a constant without NULL.
fn has_only_values(constant: &Expr) -> bool {
    match constant {
        Expr::Array(array) => array.elem.iter().all(has_only_values),
        Expr::Cast { expr, .. } => has_only_values(expr),
        Expr::Value(value) => value.value != Value::Null,
        _ => false,
    }
}

/// DataFusion refuses a row that begins with such a field.
fn is_computed(field: &Expr) -> bool {
    !matches!(field, Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_))
}

fn characters_max(kind: &DataType) -> Option<u64> {
    use DataType::{Char, Character, CharacterVarying, Varchar};
    let (Char(limit) | Character(limit) | Varchar(limit) | CharacterVarying(limit)) = kind else {
        return None;
    };
    let CharacterLength::IntegerLength { length, .. } = (*limit)? else { return None };
    Some(length)
}
