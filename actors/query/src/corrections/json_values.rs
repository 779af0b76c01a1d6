//! JSON has the type of a text. But `to_json` must quote a text and keep JSON, so the origin of a value decides.

use crate::functions::builtin::json_output::{EMBED_JSON, TO_JSON};
use crate::plan_inputs::{PlanInputs, SearchStep, ValuePart, case_results, function_call, type_in};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::plan_err;
use datafusion::common::tree_node::Transformed;
use datafusion::common::utils::base_type;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};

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
            match inputs.search(value, find_json) {
                Some(JsonOrigin::Json) => Ok(Transformed::yes(EMBED_JSON.call([value.clone()]))),
                None => Ok(Transformed::no(expression)),
                Some(JsonOrigin::Unknown) => plan_err!(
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
    inputs.search(value, find_json) == Some(JsonOrigin::Json)
}

#[derive(PartialEq)]
enum JsonOrigin {
    Json,
    Unknown,
}

/// One such origin decides, because a constant beside JSON is JSON too, as in `coalesce(json_agg(…), '[]')`.
fn find_json(part: ValuePart<'_>) -> SearchStep<'_, JsonOrigin> {
    let (value, schema) = match part {
        ValuePart::Computed(value, schema) => (value, schema),
        ValuePart::Unresolved(_) => return SearchStep::Found(JsonOrigin::Unknown),
        ValuePart::Stored(plan, index) => return find_in_column(plan, index),
    };
    let (function, arguments) = match value {
        _ if !base_type(&type_in(value, schema)).is_string() => return SearchStep::Skip,
        // A cast to `TEXT` gives `Utf8View`.
        Expr::Cast(cast) if base_type(cast.field.data_type()) == DataType::Utf8 => {
            return SearchStep::Found(JsonOrigin::Json);
        }
        Expr::Alias(alias) => return SearchStep::Operands(vec![&alias.expr]),
        Expr::Case(case) => return SearchStep::Operands(case_results(case).collect()),
        _ if let Some(call) = function_call(value) => call,
        _ => return SearchStep::Sources,
    };
    let keeps_items = function.starts_with("array_") && function != "array_to_string";
    if keeps_items || CHOOSING_FUNCTIONS.contains(&function) {
        SearchStep::Operands(arguments.iter().collect())
    } else if JSON_FUNCTIONS.contains(&function) {
        SearchStep::Found(JsonOrigin::Json)
    } else {
        SearchStep::Skip
    }
}

fn find_in_column(plan: &LogicalPlan, index: usize) -> SearchStep<'_, JsonOrigin> {
    match plan {
        LogicalPlan::Values(rows) => {
            let is_null = |it: &Expr| it.as_literal().is_some_and(|it| it.is_null());
            let mut cells = rows.values.iter().map(|row| &row[index]).filter(|it| !is_null(it));
            let first = cells.next();
            // The planner casts later cells to the type of the first. That cast looks like one to `json`.
            let later = cells.map(|cell| match cell {
                Expr::Cast(cast)
                    if base_type(cast.field.data_type()) == DataType::Utf8
                        && type_in(&cast.expr, plan.schema()) != DataType::Utf8 =>
                {
                    &*cast.expr
                }
                _ => cell,
            });
            SearchStep::Operands(first.into_iter().chain(later).collect())
        }
        LogicalPlan::TableScan(_) => SearchStep::Skip,
        // The planner casts each step to the types of the first rows.
        LogicalPlan::RecursiveQuery(query) => SearchStep::Column(&query.static_term, index),
        LogicalPlan::Union(_) | LogicalPlan::Unnest(_) => SearchStep::Sources,
        _ => SearchStep::Found(JsonOrigin::Unknown),
    }
}
