//! SQL functions of Pyralog, and memory limits for functions whose output can be much larger than
//! their input.
//!
//! - `ids`, `text`: functions that only Pyralog has. `json`: nested JSON.
//! - `substring`, `time_zones`: replace what DataFusion does with bytes and with zones.
//! - `builtin`: PostgreSQL's functions that DataFusion lacks, and those that corrections call.
//! - `programs`: functions that Batuta programs define.
//! - `arithmetic`, `sum`: as in DataFusion, but an overflow is an error.
//! - `collecting`: the order of `array_agg` and `string_agg`.
//! - `value_checks`: warn of values for which PostgreSQL has another result.
//! - `guarded`, `function_memory`: limit and account for the output of functions.
//! - `portable`: sends functions to other nodes. `opaque`: hides an expression from the optimizer.
//! - `rewriting`: the analyzer rule that replaces functions and operators in a plan.

mod arithmetic;
pub(crate) mod builtin;
mod collecting;
mod correlation;
mod function_memory;
mod guarded;
mod ids;
mod json;
mod opaque;
mod portable;
mod programs;
mod rewriting;
mod substring;
mod sum;
mod text;
mod time_zones;
pub(crate) mod value_checks;

use arithmetic::SignedDifference;
pub(crate) use collecting::{array_agg, sorts_its_values};
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::and_kleene;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{
    AggregateUDF, ColumnarValue, Expr, LogicalPlan, ScalarUDF, Signature, SimpleScalarUDF,
    TypeSignature, Volatility,
};
pub(crate) use function_memory::FunctionMemory;
use guarded::GuardedFunction;
pub(crate) use ids::StrictTimestamp;
use ids::{SCARAB_ID, ScarabIdFunction};
pub(crate) use opaque::{Opaque, opaque};
pub(crate) use portable::{from_portable, to_portable};
pub(crate) use programs::register_programs;
use pyralog_columns::{QueryWarnings, SchemaRegistry};
use pyralog_partition::ScarabIdSource;
use rewriting::RewriteExpressions;
pub(crate) use rewriting::check_width;
use std::sync::{Arc, LazyLock};
pub(crate) use substring::SubstringPlanner;
use sum::CheckedSum;
use text::{LengthFunction, TEXT};
pub(crate) use time_zones::is_instant;

/// `AND` that computes all of its conditions for all rows. Only the planner calls it.
pub(crate) static ALL_TRUE: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    simple_function(
        "all_true",
        vec![TypeSignature::Variadic(vec![DataType::Boolean])],
        DataType::Boolean,
        |conditions| {
            let first = conditions[0].as_boolean().clone();
            Ok(Arc::new(
                conditions[1..]
                    .iter()
                    .try_fold(first, |all, next| and_kleene(&all, next.as_boolean()))?,
            ))
        },
    )
});

/// Registers the functions. `scarab_id()` takes its ids from `ids`.
pub(crate) fn register(state: &mut SessionState, ids: Option<Arc<dyn ScarabIdSource>>) {
    let functions = [
        Arc::new(ScalarUDF::from(ScarabIdFunction::new(ids))),
        ids::scarab_time(),
        Arc::clone(&TEXT),
        Arc::new(ScalarUDF::from(LengthFunction::new())),
        Arc::new(ScalarUDF::from(LengthFunction::octets())),
    ];
    // `register_udf` returns the replaced function, or an error of registries that are read-only.
    for function in functions.into_iter().chain(builtin::all()) {
        let _ = state.register_udf(function);
    }
    let corrected =
        [AggregateUDF::from(CheckedSum::new()), correlation::StableCorrelation::default().into()];
    for function in collecting::all().into_iter().chain(corrected) {
        let _ = state.register_udaf(Arc::new(function));
    }
    let _ = state.register_expr_planner(Arc::new(SignedDifference));
}

/// Lets the scans and functions of one query add to its warnings.
pub(crate) fn collect_warnings(
    state: &mut SessionState,
    registry: &SchemaRegistry,
    warnings: &QueryWarnings,
) {
    state.config_mut().set_extension(Arc::new(warnings.clone()));
    let _ = state.register_udf(text::json_text(registry.clone(), warnings.clone()));
    for check in value_checks::ALL {
        let _ = state.register_udf(check.function(warnings));
    }
    json::register(state, registry, warnings);
}

/// Creates a function whose result depends only on its arguments. `signatures` are the accepted
/// argument types.
pub(crate) fn simple_function(
    name: &str,
    signatures: Vec<TypeSignature>,
    return_type: DataType,
    compute: impl Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync + 'static,
) -> Arc<ScalarUDF> {
    let signature = Signature::one_of(signatures, Volatility::Immutable);
    let invoke = move |arguments: &[ColumnarValue]| {
        compute(&ColumnarValue::values_to_arrays(arguments)?).map(ColumnarValue::Array)
    };
    let function =
        SimpleScalarUDF::new_with_signature(name, signature, return_type, Arc::new(invoke));
    Arc::new(ScalarUDF::from(function))
}

/// Wraps the functions of one query so that its memory limits their output.
pub(crate) fn guard(state: &mut SessionState) -> Arc<FunctionMemory> {
    let function_memory = Arc::new(FunctionMemory::new(&state.runtime_env().memory_pool));
    let all: Vec<_> = state.scalar_functions().values().map(Arc::clone).collect();
    for function in all {
        let guarded = GuardedFunction::wrap(&function, &function_memory);
        if !Arc::ptr_eq(&guarded, &function) {
            let _ = state.register_udf(guarded);
        }
    }
    state.add_analyzer_rule(Arc::new(RewriteExpressions(Arc::clone(&function_memory))));
    function_memory
}

/// True if the plan calls `scarab_id()`.
pub(crate) fn makes_ids(plan: &LogicalPlan) -> bool {
    calls(plan, SCARAB_ID)
}

fn calls(plan: &LogicalPlan, function: &str) -> bool {
    let mut found = false;
    let visited = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expression| {
            expression.apply(|part| {
                found |= matches!(part, Expr::ScalarFunction(call) if call.name() == function);
                Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
            })
        })
    });
    visited.is_ok() && found
}
