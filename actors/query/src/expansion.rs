//! Limits how much the planner multiplies a statement. No memory pool covers the planner.
//!
//! It copies a common table expression for each use, some operands for each comparison, and the groups
//! for each grouping set. Nested copies grow exponentially, so they are weighed in the syntax tree.

mod plans;

pub(crate) use plans::{check_optimized, check_plan};

use crate::parsing::{invalid, visit};
use crate::syntax::{normalized, short_name};
use crate::visiting::has_expression;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, GroupByExpr, Query, Select, TableFactor, Visitor,
};
use pyralog_model::ApiError;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// The weights are roughly proportional to the memory in a plan.
const CONSTANT_WEIGHT: u64 = 1;
const OPERATOR_WEIGHT: u64 = 10;
const TABLE_WEIGHT: u64 = 500;
const GROUPING_SET_WEIGHT: u64 = 100;
/// The most weight that copies may add.
const COPIES_WEIGHT_MAX: u64 = 1_000 * TABLE_WEIGHT;
/// As in PostgreSQL.
const GROUPING_SETS_MAX: u64 = 4_096;
const VOLATILE_FUNCTIONS: [&str; 4] = ["random", "rand", "uuid", "scarab_id"];

pub(crate) fn check(statement: &Statement) -> Result<(), ApiError> {
    let refusal = visit(statement, &mut Weighing::default());
    refusal.map_or(Ok(()), invalid)
}

#[derive(Default)]
struct Weighing {
    /// For each unfinished query and expression, the weights of its finished parts.
    parts: Vec<Vec<u64>>,
    /// The weight of the statement so far, without copies.
    written: u64,
    /// The names of common table expressions, by the address of their query.
    names: BTreeMap<*const Query, String>,
    /// The common table expressions in scope. The innermost is the last.
    tables: Vec<CommonTable>,
    /// The uses so far of common table expressions with a volatile function.
    volatile_uses: usize,
    /// That number at the start of each unfinished query.
    volatile_uses_before: Vec<usize>,
}

struct CommonTable {
    name: String,
    weight: u64,
    is_volatile: bool,
    is_used: bool,
}

impl Weighing {
    fn add(&mut self, own: u64, of_parts: u64) -> ControlFlow<String> {
        self.written += own;
        if of_parts > self.written + COPIES_WEIGHT_MAX {
            return ControlFlow::Break(
                "the query is too large to plan: it nests too many parts that are used several times, \
                 such as WITH queries, BETWEEN and coalesce".to_owned(),
            );
        }
        self.parts.last_mut().into_iter().for_each(|parts| parts.push(own + of_parts));
        ControlFlow::Continue(())
    }
}

impl Visitor for Weighing {
    type Break = String;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<String> {
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.names.insert(&raw const *table.query, normalized(&table.alias.name));
        }
        self.parts.push(Vec::new());
        self.volatile_uses_before.push(self.volatile_uses);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<String> {
        let weight = self.parts.pop().into_iter().flatten().sum();
        let own_tables = query.with.as_ref().map_or(0, |with| with.cte_tables.len());
        self.tables.truncate(self.tables.len() - own_tables);
        let uses_volatile_table = self.volatile_uses_before.pop() != Some(self.volatile_uses);
        self.add(OPERATOR_WEIGHT, weight)?;
        if let Some(name) = self.names.remove(&std::ptr::from_ref(query)) {
            // Only its uses count.
            self.parts.last_mut().and_then(Vec::pop);
            let is_volatile = uses_volatile_table || has_expression(query, is_volatile_call);
            self.tables.push(CommonTable { name, weight, is_volatile, is_used: false });
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<String> {
        let GroupByExpr::Expressions(groups, _) = &select.group_by else {
            return ControlFlow::Continue(());
        };
        match groups.iter().map(grouping_sets).fold(1, u64::saturating_mul) {
            sets @ ..=GROUPING_SETS_MAX => self.add(0, sets * GROUPING_SET_WEIGHT),
            _ => ControlFlow::Break(format!(
                "GROUP BY has more than {GROUPING_SETS_MAX} grouping sets; a CUBE may have 12 columns"
            )),
        }
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<String> {
        let mut copied = 0;
        if let TableFactor::Table { name, .. } = factor
            && let Some(table) = self.tables.iter_mut().rfind(|it| it.name == short_name(name))
        {
            if std::mem::replace(&mut table.is_used, true) && table.is_volatile {
                return ControlFlow::Break(format!(
                    "each use of the WITH query {name} would get other random values or ids; use it \
                     once, or choose rows by a hash such as md5(…)"
                ));
            }
            self.volatile_uses += usize::from(table.is_volatile);
            copied = table.weight;
        }
        self.add(TABLE_WEIGHT, copied)
    }

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<String> {
        self.parts.push(Vec::new());
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &Expr) -> ControlFlow<String> {
        let parts = self.parts.pop().unwrap_or_default();
        let all: u64 = parts.iter().sum();
        let (first, last) = (parts.first().unwrap_or(&0), parts.last().unwrap_or(&0));
        let copies = match expression {
            Expr::Value(_) => return self.add(CONSTANT_WEIGHT, 0),
            // The operator that `everyday` adds to a `CASE` does not reach the plan.
            Expr::BinaryOp { op: BinaryOperator::Custom(_), left, .. }
                if matches!(**left, Expr::Case { .. }) =>
            {
                return self.add(0, *first);
            }
            Expr::Between { .. } => *first,
            // Conditions and results alternate.
            Expr::Case { operand: None, conditions, .. } => {
                parts.iter().step_by(2).take(conditions.len()).sum()
            }
            Expr::AnyOp { compare_op: BinaryOperator::Eq, .. } => 0,
            Expr::AnyOp { .. } | Expr::AllOp { .. } => 5 * all,
            Expr::Function(call)
                if matches!(&*short_name(&call.name), "coalesce" | "nvl" | "ifnull") =>
            {
                all - last
            }
            _ => 0,
        };
        self.add(OPERATOR_WEIGHT, all + copies)
    }
}

fn grouping_sets(group: &Expr) -> u64 {
    match group {
        Expr::Cube(columns) => 2_u64.saturating_pow(columns.len() as u32),
        Expr::Rollup(columns) => columns.len() as u64 + 1,
        Expr::GroupingSets(sets) => sets.len() as u64,
        _ => 1,
    }
}

fn is_volatile_call(expression: &Expr) -> bool {
    matches!(expression, Expr::Function(call) if VOLATILE_FUNCTIONS.contains(&&*short_name(&call.name)))
}
