//! JSON has the type of a text. But `to_json` must quote a text and keep JSON, so the origin of a value decides.

use crate::functions::builtin::json_output::{EMBED_JSON, TO_JSON};
use crate::plan_inputs::{
    JSON_CAST, PlanInputs, SearchStep, ValuePart, case_results, function_call, returned_arguments,
    type_in,
};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::plan_err;
use datafusion::common::tree_node::Transformed;
use datafusion::common::utils::base_type;
use datafusion::error::Result;
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, TryCast};

const JSON_FUNCTIONS: [&str; 6] =
    ["embed_json", "json_at_path", "json_get_array", "json_get_json", "json_object_of", "to_json"];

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
    match value {
        _ if !base_type(&type_in(value, schema)).is_string() => SearchStep::Skip,
        Expr::Cast(Cast { field, .. }) | Expr::TryCast(TryCast { field, .. })
            if field.name() == JSON_CAST =>
        {
            SearchStep::Found(JsonOrigin::Json)
        }
        // The planner has added it. A cast to `TEXT` gives `Utf8View`.
        Expr::Cast(cast) if base_type(cast.field.data_type()) == DataType::Utf8 => {
            SearchStep::Operands(vec![&cast.expr])
        }
        Expr::Alias(alias) => SearchStep::Operands(vec![&alias.expr]),
        Expr::Case(case) => SearchStep::Operands(case_results(case).collect()),
        _ if let Some(returned) = returned_arguments(value) => {
            SearchStep::Operands(returned.iter().collect())
        }
        _ if function_call(value).is_some_and(|(name, _)| JSON_FUNCTIONS.contains(&name)) => {
            SearchStep::Found(JsonOrigin::Json)
        }
        _ => SearchStep::Sources,
    }
}

fn find_in_column(plan: &LogicalPlan, index: usize) -> SearchStep<'_, JsonOrigin> {
    match plan {
        LogicalPlan::TableScan(_) => SearchStep::Skip,
        // The planner casts each step to the types of the first rows.
        LogicalPlan::RecursiveQuery(query) => SearchStep::Column(&query.static_term, index),
        LogicalPlan::Union(_) | LogicalPlan::Unnest(_) | LogicalPlan::Values(_) => {
            SearchStep::Sources
        }
        _ => SearchStep::Found(JsonOrigin::Unknown),
    }
}
