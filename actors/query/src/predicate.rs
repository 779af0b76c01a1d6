//! Finds the records that a predicate excludes, so that they are not read.
//!
//! A predicate that compares only `_offset` and `_partition` with constants is equal to a set of
//! offsets in each partition, so DataFusion does not evaluate it again. Bounds on `_timestamp` and
//! keys only reduce what is read, and DataFusion still filters the rows.

mod keys;
mod time_bounds;

pub(crate) use keys::keys;
pub(crate) use time_bounds::TimeBounds;

use crate::offset_set::OffsetSet;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use datafusion::scalar::ScalarValue;
use pyralog_columns::SystemColumn;
use std::collections::BTreeSet;

/// A predicate with more ranges is left to DataFusion.
const RANGES_MAX: usize = 10_000;

/// The offsets of `partition` for which `predicate` holds. `None` if the predicate uses anything
/// else than offsets and partitions. Whether it is `None` does not depend on the partition.
pub(crate) fn offsets(predicate: &Expr, partition: u32) -> Option<OffsetSet> {
    let set = match predicate {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => offsets(left, partition)?.intersection(&offsets(right, partition)?),
            Operator::Or => offsets(left, partition)?.union(offsets(right, partition)?),
            _ => compare_either_way(left, *op, right, partition)?,
        },
        Expr::Not(inner) => offsets(inner, partition)?.complement(),
        Expr::Between(between) => {
            let from = compare(&between.expr, Operator::GtEq, &between.low, partition)?;
            let to = compare(&between.expr, Operator::LtEq, &between.high, partition)?;
            negated_if(between.negated, from.intersection(&to))
        }
        Expr::InList(list) => {
            let one = |item| compare(&list.expr, Operator::Eq, item, partition);
            let all = list.list.iter().map(one).collect::<Option<Vec<OffsetSet>>>()?;
            negated_if(list.negated, union_all(all))
        }
        Expr::Literal(ScalarValue::Boolean(Some(truth)), _) => {
            if *truth {
                OffsetSet::all()
            } else {
                OffsetSet::none()
            }
        }
        _ => return None,
    };
    (set.len() <= RANGES_MAX).then_some(set)
}

/// `first`, and the later partitions for which `offsets` can differ from the partition before them.
pub(crate) fn partition_bounds(predicates: &[Expr], first: u32) -> Result<BTreeSet<u32>> {
    let mut bounds = BTreeSet::from([first]);
    let mut visit = |part: &Expr| {
        let (mut has_partition, mut numbers) = (false, Vec::new());
        part.apply_children(|operand| {
            has_partition |= system_column(operand) == Some(SystemColumn::Partition);
            numbers.extend(whole_number(operand).and_then(|number| u32::try_from(number).ok()));
            Ok(TreeNodeRecursion::Continue)
        })?;
        let later = numbers.into_iter().filter(|number| has_partition && *number >= first);
        bounds.extend(later.flat_map(|number| [number, number.saturating_add(1)]));
        Ok(TreeNodeRecursion::Continue)
    };
    predicates.iter().try_for_each(|predicate| predicate.apply(&mut visit).map(drop))?;
    Ok(bounds)
}

/// `left op right`, where either side can be the column.
fn compare_either_way(
    left: &Expr,
    op: Operator,
    right: &Expr,
    partition: u32,
) -> Option<OffsetSet> {
    compare(left, op, right, partition).or_else(|| compare(right, op.swap()?, left, partition))
}

fn compare(column: &Expr, op: Operator, constant: &Expr, partition: u32) -> Option<OffsetSet> {
    let constant = whole_number(constant)?;
    match system_column(column)? {
        SystemColumn::Offset => Some(match op {
            Operator::Eq => OffsetSet::range(constant..constant + 1),
            Operator::NotEq => OffsetSet::range(constant..constant + 1).complement(),
            Operator::Lt => OffsetSet::range(0..constant),
            Operator::LtEq => OffsetSet::range(0..constant + 1),
            Operator::Gt => OffsetSet::range(constant + 1..i128::MAX),
            Operator::GtEq => OffsetSet::range(constant..i128::MAX),
            _ => return None,
        }),
        SystemColumn::Partition => {
            let partition = i128::from(partition);
            let holds = match op {
                Operator::Eq => partition == constant,
                Operator::NotEq => partition != constant,
                Operator::Lt => partition < constant,
                Operator::LtEq => partition <= constant,
                Operator::Gt => partition > constant,
                Operator::GtEq => partition >= constant,
                _ => return None,
            };
            Some(if holds { OffsetSet::all() } else { OffsetSet::none() })
        }
        _ => None,
    }
}

/// The union of all sets. Merging in pairs avoids sorting the whole set for each item.
fn union_all(sets: Vec<OffsetSet>) -> OffsetSet {
    let mut sets = sets;
    while sets.len() > 1 {
        let half = sets.split_off(sets.len() / 2);
        let (left, right) = (union_all(sets), union_all(half));
        sets = vec![left.union(right)];
    }
    sets.pop().unwrap_or_else(OffsetSet::none)
}

fn negated_if(negated: bool, set: OffsetSet) -> OffsetSet {
    if negated { set.complement() } else { set }
}

/// The system column that an expression names.
fn system_column(expression: &Expr) -> Option<SystemColumn> {
    let Expr::Column(column) = expression else { return None };
    SystemColumn::ALL.into_iter().find(|system| system.name() == column.name)
}

/// An integer constant. NULL is not one: a comparison with NULL is never true, and neither is its
/// negation.
fn whole_number(constant: &Expr) -> Option<i128> {
    let Expr::Literal(value, _) = constant else { return None };
    match value {
        ScalarValue::Int8(value) => value.map(i128::from),
        ScalarValue::Int16(value) => value.map(i128::from),
        ScalarValue::Int32(value) => value.map(i128::from),
        ScalarValue::Int64(value) => value.map(i128::from),
        ScalarValue::UInt8(value) => value.map(i128::from),
        ScalarValue::UInt16(value) => value.map(i128::from),
        ScalarValue::UInt32(value) => value.map(i128::from),
        ScalarValue::UInt64(value) => value.map(i128::from),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
