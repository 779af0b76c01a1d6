//! Estimates the distinct values of join keys, from which DataFusion chooses the side that becomes a hash table.
//!
//! Without them it takes each key for unique, and so each join for as small as its smaller side. But most joins
//! follow a foreign key, which has at most as many values as the smaller log has records.

use crate::plan_inputs::{PlanInputs, SearchStep, ValuePart};
use crate::table::scanned_records;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use std::collections::BTreeMap;

/// The names of a log and of its column.
type LogColumn = (String, String);

#[derive(Default)]
pub(crate) struct JoinKeys(BTreeMap<LogColumn, usize>);

impl JoinKeys {
    /// The plan must be optimized, and its snapshot fixed.
    pub(crate) fn of(plan: &LogicalPlan) -> Result<JoinKeys> {
        let mut pairs = Vec::new();
        plan.apply_with_subqueries(|node| {
            if let LogicalPlan::Join(join) = node {
                let inputs = PlanInputs::of(node);
                pairs.extend(join.on.iter().filter_map(|(left, right)| {
                    Some([source(left, &inputs)?, source(right, &inputs)?])
                }));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        let mut values = BTreeMap::new();
        for [(left, left_records), (right, right_records)] in pairs {
            for key in [left, right] {
                // With the largest estimate, the join by a key of several columns does not seem to multiply rows.
                let known: &mut usize = values.entry(key).or_default();
                *known = left_records.min(right_records).max(*known);
            }
        }
        Ok(JoinKeys(values))
    }

    pub(crate) fn values(&self, log: &str, column: &str) -> Option<usize> {
        self.0.get(&(log.to_owned(), column.to_owned())).copied()
    }
}

/// Also returns the records of the log.
fn source(key: &Expr, inputs: &PlanInputs) -> Option<(LogColumn, usize)> {
    let (plan, scan, index) = inputs.search(key, |part| match part {
        ValuePart::Computed(Expr::Column(_), _) => SearchStep::Sources,
        ValuePart::Stored(plan @ LogicalPlan::TableScan(scan), index) => {
            SearchStep::Found((plan, scan, index))
        }
        _ => SearchStep::Skip,
    })?;
    let names = (scan.table_name.table().to_owned(), plan.schema().field(index).name().clone());
    Some((names, scanned_records(plan)?.max(1) as usize))
}
