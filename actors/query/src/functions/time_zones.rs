//! Conversions of times to a time zone: `AT TIME ZONE`, and comparisons with a time in a zone.
//!
//! DataFusion takes every `TIMESTAMP` for a local time of that zone, and fails at local times that
//! do not exist or occur twice. But `_timestamp` and `now()` are instants in UTC, although their type
//! has no zone. So the plan is searched for the origin of the value.

use super::portable::PortableFunction;
use crate::plan_inputs::{
    PlanInputs, SearchStep, ValuePart, case_results, function_call, returned_arguments, type_in,
};
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::{AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Int64Type, TimeUnit};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::{
    self, BinaryExpr, Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TryCast, Volatility,
};
use pyralog_columns::{SystemColumn, UTC, local_offset_seconds};
use std::sync::Arc;

/// The replacement for a cast of `value` to `target`, if that gives a time without a zone one other
/// than UTC.
pub(super) fn convert(
    value: &Expr,
    target: &DataType,
    schema: &DFSchema,
    inputs: &PlanInputs,
) -> Option<Expr> {
    let DataType::Timestamp(_, Some(zone)) = target else { return None };
    let local_unit = match value.get_type(schema).ok()? {
        _ if matches!(&**zone, UTC | "UTC") => return None,
        DataType::Timestamp(unit, None) => unit,
        DataType::Date32 | DataType::Date64 => TimeUnit::Second,
        _ => return None,
    };
    let as_type = |zone: Option<&str>| {
        logical_expr::cast(value.clone(), DataType::Timestamp(local_unit, zone.map(Into::into)))
    };
    Some(match is_instant(value, inputs) {
        true => logical_expr::cast(as_type(Some(UTC)), target.clone()),
        false => {
            let function = LocalTimeInZone::between(
                DataType::Timestamp(local_unit, None),
                target.clone(),
                false,
            )
            .ok()?;
            ScalarUDF::from(function).call(vec![as_type(None)])
        }
    })
}

/// Lets the local times in a comparison lie beyond the range of nanoseconds, as 9999-12-31 does.
pub(super) fn in_comparison(comparison: Expr) -> Result<Transformed<Expr>> {
    comparison.map_children(|side| {
        if let Expr::ScalarFunction(call) = &side
            && let Some(function) = call.func.inner().downcast_ref::<LocalTimeInZone>()
        {
            let function = LocalTimeInZone { is_compared: true, ..function.clone() };
            return Ok(Transformed::yes(ScalarUDF::from(function).call(call.args.clone())));
        }
        Ok(Transformed::no(side))
    })
}

/// True if a time without a zone is known to be an instant in UTC.
pub(crate) fn is_instant(value: &Expr, inputs: &PlanInputs) -> bool {
    inputs.search(value, find_instant).is_some()
}

fn find_instant(part: ValuePart<'_>) -> SearchStep<'_, ()> {
    let by_name = |it: &Field| SearchStep::found_if(it.name() == SystemColumn::Timestamp.name());
    let (value, schema) = match part {
        ValuePart::Computed(value, schema) => (value, schema),
        ValuePart::Unresolved(field) => return by_name(field),
        ValuePart::Stored(plan @ LogicalPlan::TableScan(_), index) => {
            return by_name(plan.schema().field(index));
        }
        ValuePart::Stored(..) => return SearchStep::Sources,
    };
    let (function, arguments) = match value {
        Expr::Alias(alias) => return SearchStep::Operands(vec![&alias.expr]),
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })
            if matches!(field.data_type(), DataType::Timestamp(..)) =>
        {
            return match type_in(expr, schema) {
                DataType::Timestamp(_, Some(_)) => SearchStep::Found(()),
                _ => SearchStep::Operands(vec![expr]),
            };
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus, right }) => {
            return SearchStep::Operands(vec![left, right]);
        }
        Expr::Case(case) => return SearchStep::Operands(case_results(case).collect()),
        _ if let Some(call) = function_call(value) => call,
        _ => return SearchStep::Sources,
    };
    match function {
        "now" | "scarab_time" | "from_unixtime" => SearchStep::Found(()),
        "date_trunc" | "date_bin" => SearchStep::Operands(arguments.get(1).into_iter().collect()),
        "generate_series" | "range" | "round_time" => {
            SearchStep::Operands(arguments.iter().collect())
        }
        _ if let Some(returned) = returned_arguments(value) => {
            SearchStep::Operands(returned.iter().collect())
        }
        _ => match arguments.first().filter(|_| function.starts_with("to_timestamp")) {
            Some(first) if type_in(first, schema).is_numeric() => SearchStep::Found(()),
            first => SearchStep::Operands(first.into_iter().collect()),
        },
    }
}

/// The instant at which the clocks of a zone show a time.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct LocalTimeInZone {
    local_unit: TimeUnit,
    unit: TimeUnit,
    zone: Arc<str>,
    /// A time beyond the range of `unit` becomes the end of that range instead of an error.
    is_compared: bool,
    signature: Signature,
}

impl LocalTimeInZone {
    pub(super) fn between(
        from: DataType,
        to: DataType,
        is_compared: bool,
    ) -> Result<LocalTimeInZone> {
        let (DataType::Timestamp(local_unit, None), DataType::Timestamp(unit, Some(zone))) =
            (from, to)
        else {
            return internal_err!("only a time without a zone can get one");
        };
        Ok(LocalTimeInZone {
            local_unit,
            unit,
            zone,
            is_compared,
            signature: Signature::any(1, Volatility::Immutable),
        })
    }

    pub(super) fn to_portable(&self) -> PortableFunction {
        PortableFunction::LocalTimeInZone {
            from: DataType::Timestamp(self.local_unit, None).to_string(),
            to: DataType::Timestamp(self.unit, Some(Arc::clone(&self.zone))).to_string(),
            is_compared: self.is_compared,
        }
    }
}

impl ScalarUDFImpl for LocalTimeInZone {
    fn name(&self) -> &str {
        "at_time_zone"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Timestamp(self.unit, Some(Arc::clone(&self.zone))))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let zone: Tz = self.zone.parse()?;
        let ticks_per_second = ticks_per_second_of(self.local_unit);
        let factor = (ticks_per_second_of(self.unit) / ticks_per_second).max(1);
        let limit = if self.is_compared { i64::MAX / factor } else { i64::MAX };
        let local = cast(&call.args[0].to_array(call.number_rows)?, &DataType::Int64)?;
        let instants: Int64Array = local.as_primitive::<Int64Type>().unary_opt(|ticks| {
            let offset = local_offset_seconds(&zone, ticks.div_euclid(ticks_per_second))?;
            Some(ticks.checked_sub(offset * ticks_per_second)?.clamp(-limit, limit))
        });
        let in_zone = DataType::Timestamp(self.local_unit, Some(Arc::clone(&self.zone)));
        ColumnarValue::Array(cast(&instants, &in_zone)?).cast_to(call.return_type(), None)
    }
}

pub(super) fn ticks_per_second_of(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::Second => 1,
        TimeUnit::Millisecond => 1_000,
        TimeUnit::Microsecond => 1_000_000,
        TimeUnit::Nanosecond => 1_000_000_000,
    }
}
