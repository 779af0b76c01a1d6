//! DataFusion omits sorts, and groups rows as they come, if it knows that a column is constant or sorted. It derives
//! that wrongly for some operators, so their inputs hide what is known:
//!
//! - A constant stays one after an outer join or `ROLLUP`, which add NULL.
//! - The result of a join has the order of one side and then that of the other, even if the first has ties.

use crate::functions::Opaque;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::{Column, lit};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use std::collections::BTreeSet;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// It must run before DataFusion's rules.
#[derive(Debug)]
pub(super) struct HideProperties;

impl PhysicalOptimizerRule for HideProperties {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let hidden = plan.transform_up(|node| {
            let is_join = node.name().ends_with("JoinExec");
            let hides_all = match node.downcast_ref::<AggregateExec>() {
                Some(aggregate) if !aggregate.group_expr().null_expr().is_empty() => true,
                _ if is_join => node.children().into_iter().all(may_be_sorted),
                _ => return Ok(Transformed::no(node)),
            };
            node.map_children(|input| {
                let columns = if hides_all {
                    (0..input.schema().fields().len()).collect()
                } else {
                    in_constants(&input)
                };
                hide(input, &columns, config)
            })
        });
        Ok(hidden?.data)
    }

    fn name(&self) -> &str {
        "HideProperties"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The sorts below windows are added later.
fn may_be_sorted(plan: &Plan) -> bool {
    let sorts = |node: &Plan| {
        Ok(node.name().ends_with("WindowAggExec") || node.name().starts_with("SortExec"))
    };
    plan.output_ordering().is_some() || plan.exists(sorts).unwrap_or(true)
}

/// The columns that the constant expressions of a plan use.
fn in_constants(plan: &Plan) -> BTreeSet<usize> {
    let constants = plan.equivalence_properties().constants();
    constants.iter().flat_map(|it| collect_columns(&it.expr)).map(|it| it.index()).collect()
}

fn hide(
    input: Plan,
    columns: &BTreeSet<usize>,
    config: &ConfigOptions,
) -> Result<Transformed<Plan>> {
    if columns.is_empty() {
        return Ok(Transformed::no(input));
    }
    let (schema, config, mut values) = (input.schema(), Arc::new(config.clone()), Vec::new());
    let opaque = |arguments| -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(ScalarFunctionExpr::try_new(
            Arc::new(Opaque::new().into()),
            arguments,
            &schema,
            Arc::clone(&config),
        )?))
    };
    for (index, field) in schema.fields().iter().enumerate() {
        let mut value: Arc<dyn PhysicalExpr> = Arc::new(Column::new(field.name(), index));
        if columns.contains(&index) {
            // A call without arguments never counts as constant. The index tells equal columns apart.
            value = opaque(vec![value, opaque(Vec::new())?, lit(index as u64)])?;
        }
        values.push((value, field.name().clone()));
    }
    Ok(Transformed::yes(Arc::new(ProjectionExec::try_new(values, input)?)))
}
