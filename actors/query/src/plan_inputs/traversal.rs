//! Changes all nodes of a plan. The inputs of a node in a subquery also know the outer queries.

use super::PlanInputs;
use super::origin_search::is_lateral;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

type ChangedPlan = Result<Transformed<LogicalPlan>>;

/// Changes a node before its inputs.
pub(crate) fn downwards(
    plan: LogicalPlan,
    mut change: impl FnMut(LogicalPlan, &PlanInputs) -> ChangedPlan,
) -> Result<LogicalPlan> {
    let traversal = Traversal::default();
    let enter = |node| {
        let inputs = traversal.inputs_of(&node);
        change(traversal.enter(node), &inputs)
    };
    let leave = |node| Ok(Transformed::no(traversal.leave(node)));
    Ok(plan.transform_down_up_with_subqueries(enter, leave)?.data)
}

/// Changes a node after its inputs. Fails if a search for an origin has ended early.
pub(crate) fn upwards(
    plan: LogicalPlan,
    mut change: impl FnMut(LogicalPlan, &PlanInputs) -> ChangedPlan,
) -> Result<LogicalPlan> {
    let traversal = Traversal::default();
    let enter = |node| Ok(Transformed::no(traversal.enter(node)));
    let leave = |node| {
        let inputs = traversal.inputs_of(&node);
        let changed = change(traversal.leave(node), &inputs)?;
        inputs.check_searches().map(|()| changed)
    };
    Ok(plan.transform_down_up_with_subqueries(enter, leave)?.data)
}

#[derive(Default)]
struct Traversal {
    /// The nodes from the root to the current one.
    path: RefCell<Vec<LogicalPlan>>,
    search_steps: Rc<Cell<usize>>,
}

impl Traversal {
    fn enter(&self, node: LogicalPlan) -> LogicalPlan {
        self.path.borrow_mut().push(node.clone());
        node
    }

    fn leave(&self, node: LogicalPlan) -> LogicalPlan {
        self.path.borrow_mut().pop();
        node
    }

    fn inputs_of(&self, node: &LogicalPlan) -> PlanInputs {
        let (mut inputs, mut is_above_subquery) = (PlanInputs::of(node), false);
        for ancestor in self.path.borrow().iter().rev() {
            match ancestor {
                LogicalPlan::Subquery(_) => is_above_subquery = true,
                LogicalPlan::RecursiveQuery(_) => inputs.outer.push(ancestor.clone()),
                _ if is_lateral(ancestor) => {}
                _ if std::mem::take(&mut is_above_subquery) => {
                    inputs.outer.extend(ancestor.inputs().into_iter().cloned())
                }
                _ => {}
            }
        }
        PlanInputs { search_steps: Rc::clone(&self.search_steps), ..inputs }
    }
}
