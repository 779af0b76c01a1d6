//! Checks and corrects each table in `FROM`, before the planner builds on its types and keys.

use crate::corrections::common_types::{self, TypePurpose};
use crate::corrections::unnested_keys;
use crate::functions::check_width;
use datafusion::error::Result;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::sql::sqlparser::ast::TableFactor;
use std::sync::atomic::{AtomicBool, Ordering};

/// It serves one query.
#[derive(Debug)]
pub(super) struct CheckedTables {
    /// DataFusion asks this planner again before it plans the table itself.
    is_delegating: AtomicBool,
    purpose: TypePurpose,
}

impl CheckedTables {
    pub(super) fn new(purpose: TypePurpose) -> CheckedTables {
        CheckedTables { is_delegating: AtomicBool::new(false), purpose }
    }
}

impl RelationPlanner for CheckedTables {
    fn plan_relation(
        &self,
        table: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        if self.is_delegating.fetch_not(Ordering::Relaxed) {
            return Ok(RelationPlanning::Original(Box::new(table)));
        }
        let plan = common_types::apply_to_unions(context.plan(table)?, self.purpose)?.data;
        plan.schema().fields().iter().try_for_each(|it| check_width(it.data_type()))?;
        let planned = PlannedRelation::new(unnested_keys::hide(plan)?.data, None);
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
}
