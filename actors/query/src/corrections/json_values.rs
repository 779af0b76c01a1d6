//! JSON has the type of a text. But `to_json` must quote a text and keep JSON, so the origin of a value decides.

use crate::functions::builtin::json_output::{EMBED_JSON, TO_JSON};
use crate::plan_inputs::{ColumnOrigin, PlanInputs, case_results};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::plan_err;
use datafusion::common::tree_node::Transformed;
use datafusion::common::utils::base_type;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};

const SEARCH_STEPS_MAX: usize = 1_000;
const JSON_FUNCTIONS: [&str; 6] =
    ["embed_json", "json_at_path", "json_get_array", "json_get_json", "json_object_of", "to_json"];
/// These return their arguments, or items of them. So do most functions of arrays.
const CHOOSING_FUNCTIONS: [&str; 18] = [
    "any_value",
    "coalesce",
    "first_value",
    "flatten",
    "greatest",
    "lag",
    "last_value",
    "lead",
    "least",
    "list_mode",
    "make_array",
    "max",
    "min",
    "nth_value",
    "nullif",
    "nvl",
    "only_row",
    "opaque",
];

pub(super) fn correct(expression: Expr, inputs: &PlanInputs) -> Result<Transformed<Expr>> {
    match &expression {
        Expr::ScalarFunction(call)
            if call.name() == TO_JSON.name
                && let [value] = &call.args[..] =>
        {
            match JsonSearch::default().in_value(value, inputs) {
                Some(true) => Ok(Transformed::yes(EMBED_JSON.call([value.clone()]))),
                Some(false) => Ok(Transformed::no(expression)),
                None => plan_err!(
                    "{} may be JSON or a text; cast it to json or to text",
                    value.human_display()
                ),
            }
        }
        _ => Ok(Transformed::no(expression)),
    }
}

/// True if the value, or its items, would have the type `json` in PostgreSQL.
pub(crate) fn is_json(value: &Expr, inputs: &PlanInputs) -> bool {
    JsonSearch::default().in_value(value, inputs) == Some(true)
}

/// Its methods return `None` if the origin is unknown.
#[derive(Default)]
struct JsonSearch {
    steps: usize,
}

impl JsonSearch {
    fn in_value(&mut self, value: &Expr, inputs: &PlanInputs) -> Option<bool> {
        self.steps += 1;
        let (function, arguments) = match value {
            _ if self.steps > SEARCH_STEPS_MAX => return None,
            _ if !base_type(&inputs.type_of(value)).is_string() => return Some(false),
            // A cast to `TEXT` gives `Utf8View`.
            Expr::Cast(cast) => return Some(base_type(cast.field.data_type()) == DataType::Utf8),
            Expr::Alias(alias) => return self.in_value(&alias.expr, inputs),
            Expr::Column(_) | Expr::ScalarSubquery(_) => {
                return self.in_origins(inputs.origins(value));
            }
            Expr::OuterReferenceColumn(..) => return None,
            Expr::Case(case) => {
                return any(case_results(case).map(|it| self.in_value(it, inputs)));
            }
            Expr::ScalarFunction(call) => (call.name(), &call.args),
            Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
            Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
            _ => return Some(false),
        };
        let keeps_items = function.starts_with("array_") && function != "array_to_string";
        match keeps_items || CHOOSING_FUNCTIONS.contains(&function) {
            true => any(arguments.iter().map(|it| self.in_value(it, inputs))),
            false => Some(JSON_FUNCTIONS.contains(&function)),
        }
    }

    fn in_origins(&mut self, origins: Vec<ColumnOrigin<'_>>) -> Option<bool> {
        any(origins.into_iter().map(|origin| match origin {
            ColumnOrigin::Computed(value, plan) => self.in_value(value, &PlanInputs::of(plan)),
            ColumnOrigin::Stored(plan @ LogicalPlan::Values(rows), index) => {
                let is_null = |it: &Expr| it.as_literal().is_some_and(|it| it.is_null());
                let first = rows.values.iter().map(|row| &row[index]).find(|it| !is_null(it));
                first.map_or(Some(false), |first| self.in_value(first, &PlanInputs::of(plan)))
            }
            ColumnOrigin::Stored(LogicalPlan::TableScan(scan), _) => {
                (!source_as_provider(&scan.source).ok()?.is::<CteWorkTable>()).then_some(false)
            }
            other => self.in_origins(other.sources()?),
        }))
    }
}

/// A constant beside JSON is JSON too, as in `coalesce(json_agg(…), '[]')`.
fn any(mut branches: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    branches.find(|is_json| *is_json != Some(false)).unwrap_or(Some(false))
}
