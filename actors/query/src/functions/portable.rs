//! A function in the form in which another node gets it. The name is not enough for those that the planner creates.

use super::ALL_TRUE;
use super::arithmetic::{CheckedArithmetic, Operation};
use super::function_memory::FunctionMemory;
use super::guarded::GuardedFunction;
use super::opaque::Opaque;
use super::substring::Substring;
use super::text::Concatenation;
use super::time_zones::LocalTimeInZone;
use super::value_checks;
use datafusion::common::not_impl_err;
use datafusion::error::Result;
use datafusion::execution::{FunctionRegistry, TaskContext};
use datafusion::logical_expr::{ScalarUDF, SimpleScalarUDF, Volatility};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Types are in the notation of Arrow.
#[derive(Serialize, Deserialize)]
pub(crate) enum PortableFunction {
    Registered,
    Concatenation,
    Substring,
    Arithmetic { operations: Vec<Operation>, data_type: String },
    LocalTimeInZone { from: String, to: String, is_compared: bool },
    AllTrue,
    Opaque,
}

/// Fails if the function could have another result on another node. `common` has the functions of all nodes.
pub(crate) fn to_portable(function: &ScalarUDF, common: &TaskContext) -> Result<PortableFunction> {
    let function = GuardedFunction::unwrap(function);
    let (name, inner) = (function.name(), function.inner());
    // Each query has its own functions that collect warnings.
    let warns = name == "json_text" || value_checks::ALL.iter().any(|it| it.name == name);
    let is_registered =
        common.udf(name).is_ok_and(|registered| GuardedFunction::unwrap(&registered) == function)
            || (warns && inner.is::<SimpleScalarUDF>());
    if let Some(arithmetic) = inner.downcast_ref::<CheckedArithmetic>() {
        Ok(arithmetic.to_portable())
    } else if let Some(conversion) = inner.downcast_ref::<LocalTimeInZone>() {
        Ok(conversion.to_portable())
    } else if inner.is::<Concatenation>() {
        Ok(PortableFunction::Concatenation)
    } else if inner.is::<Substring>() {
        Ok(PortableFunction::Substring)
    } else if inner.is::<Opaque>() {
        Ok(PortableFunction::Opaque)
    } else if function == &**ALL_TRUE {
        Ok(PortableFunction::AllTrue)
    } else if is_registered && function.signature().volatility != Volatility::Volatile {
        Ok(PortableFunction::Registered)
    } else {
        not_impl_err!("{name} on other nodes")
    }
}

pub(crate) fn from_portable(
    portable: PortableFunction,
    name: &str,
    common: &TaskContext,
    memory: &Arc<FunctionMemory>,
) -> Result<Arc<ScalarUDF>> {
    let function: ScalarUDF = match portable {
        PortableFunction::Registered => return common.udf(name),
        PortableFunction::AllTrue => return Ok(Arc::clone(&ALL_TRUE)),
        PortableFunction::Concatenation => Concatenation::new().into(),
        PortableFunction::Substring => Substring::new().into(),
        PortableFunction::Opaque => Opaque::new().into(),
        PortableFunction::Arithmetic { operations, data_type } => {
            CheckedArithmetic::new(operations, data_type.parse()?, String::new()).into()
        }
        PortableFunction::LocalTimeInZone { from, to, is_compared } => {
            LocalTimeInZone::between(from.parse()?, to.parse()?, is_compared)?.into()
        }
    };
    Ok(GuardedFunction::wrap(&Arc::new(function), memory))
}
