//! Checks and corrects each table in `FROM`, before the planner builds on its types and keys.

use crate::corrections::unnested_keys;
use crate::functions::check_width;
use datafusion::error::Result;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::sql::sqlparser::ast::TableFactor;
use std::sync::atomic::{AtomicBool, Ordering};

/// It serves one query.
#[derive(Debug, Default)]
pub(super) struct CheckedTables {
    /// DataFusion asks this planner again before it plans the table itself.
    is_delegating: AtomicBool,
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
        let plan = context.plan(table)?;
        plan.schema().fields().iter().try_for_each(|it| check_width(it.data_type()))?;
        let planned = PlannedRelation::new(unnested_keys::hide(plan)?.data, None);
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
}
