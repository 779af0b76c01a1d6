//! Skips the row groups whose smallest and largest values show that no row matches.

use crate::predicate::offsets;
use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::common::pruning::PruningStatistics;
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::pruning::{PruningPredicate, PruningPredicateBuilder};
use pyralog_columns::ColumnFileFooter;
use std::collections::HashSet;
use std::sync::Arc;

pub(crate) struct GroupFilter(PruningPredicate);

impl GroupFilter {
    /// True for comparisons of columns with constants.
    pub(crate) fn supports(filter: &Expr) -> bool {
        use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, Or};
        match filter {
            Expr::BinaryExpr(BinaryExpr { left, op: And | Or, right }) => {
                GroupFilter::supports(left) && GroupFilter::supports(right)
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Eq | Lt | LtEq | Gt | GtEq, right }) => {
                matches!((&**left, &**right), (Expr::Column(_), Expr::Literal(..)))
            }
            _ => false,
        }
    }

    /// `table` has all columns of the log.
    pub(crate) fn new(
        session: &dyn Session,
        table: &SchemaRef,
        filters: &[Expr],
    ) -> Option<GroupFilter> {
        // The ranges of the scan already have only the wanted offsets.
        let is_useful =
            |filter: &&Expr| GroupFilter::supports(filter) && offsets(filter, 0).is_none();
        let all = conjunction(filters.iter().filter(is_useful).cloned())?;
        let physical =
            session.create_physical_expr(all, &DFSchema::try_from(Arc::clone(table)).ok()?).ok()?;
        GroupFilter::of(physical, table)
    }

    pub(super) fn condition(&self) -> &Arc<dyn PhysicalExpr> {
        self.0.orig_expr()
    }

    pub(super) fn of(condition: Arc<dyn PhysicalExpr>, table: &SchemaRef) -> Option<GroupFilter> {
        PruningPredicateBuilder::new()
            .with_file_schema(Arc::clone(table))
            .try_build(condition)
            .ok()
            .map(GroupFilter)
    }

    /// For each row group, whether it may have a matching row.
    pub(super) fn apply(&self, footer: &ColumnFileFooter) -> Option<Vec<bool>> {
        self.0.prune(&FooterStatistics { footer, table: self.0.schema() }).ok()
    }
}

struct FooterStatistics<'a> {
    footer: &'a ColumnFileFooter,
    table: &'a SchemaRef,
}

impl FooterStatistics<'_> {
    fn bounds(&self, column: &Column) -> Option<[ArrayRef; 2]> {
        let (position, field) = self.table.column_with_name(&column.name)?;
        self.footer.bounds(position, field.data_type())
    }
}

impl PruningStatistics for FooterStatistics<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column).map(|[lower, _]| lower)
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column).map(|[_, upper]| upper)
    }

    fn num_containers(&self) -> usize {
        self.footer.group_offsets().len()
    }

    fn null_counts(&self, _: &Column) -> Option<ArrayRef> {
        None
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        None
    }

    fn contained(&self, _: &Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}
