//! Conversions of times to a time zone: `AT TIME ZONE`, and comparisons with a time in a zone.
//!
//! DataFusion takes every `TIMESTAMP` for a local time of that zone, and fails at local times that
//! do not exist or occur twice. But `_timestamp` and `now()` are instants in UTC, although their type
//! has no zone. So the plan is searched for the origin of the value.

use super::portable::PortableFunction;
use crate::plan_inputs::{ColumnOrigin, PlanInputs, case_results};
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::{AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type, TimeUnit};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::logical_expr::{
    self, BinaryExpr, Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TryCast, Volatility,
};
use datafusion::sql::sqlparser::ast::{self, TimezoneInfo};
use pyralog_columns::{SystemColumn, UTC, local_offset_seconds};
use std::sync::Arc;

/// The origin of a value is searched in at most so many expressions and plans.
const SEARCH_STEPS_MAX: usize = 500;

/// Gives the type `TIMESTAMPTZ` a zone. In DataFusion it has none unless `now()` has one, too.
/// A session has only one type planner, so this one also makes `JSON` a name of `TEXT`.
#[derive(Debug)]
pub(crate) struct ZonedTypePlanner;

impl TypePlanner for ZonedTypePlanner {
    fn plan_type_field(&self, sql_type: &ast::DataType) -> Result<Option<FieldRef>> {
        if matches!(sql_type, ast::DataType::JSON | ast::DataType::JSONB) {
            return Ok(Some(Arc::new(Field::new("", DataType::Utf8, true))));
        }
        let ast::DataType::Timestamp(digits, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) =
            sql_type
        else {
            return Ok(None);
        };
        let unit = match digits {
            Some(0) => TimeUnit::Second,
            Some(3) => TimeUnit::Millisecond,
            Some(6) => TimeUnit::Microsecond,
            Some(9) | None => TimeUnit::Nanosecond,
            Some(_) => return Ok(None),
        };
        Ok(Some(Arc::new(Field::new("", DataType::Timestamp(unit, Some(UTC.into())), true))))
    }
}

/// The replacement for a cast of `value` to `target`, if that gives a time without a zone one other
/// than UTC. `inputs` are the plans whose columns the value refers to.
pub(super) fn convert(
    value: &Expr,
    target: &DataType,
    schema: &DFSchema,
    inputs: &[LogicalPlan],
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
pub(crate) fn is_instant(value: &Expr, inputs: &[LogicalPlan]) -> bool {
    let inputs = PlanInputs::new(&inputs.iter().collect::<Vec<_>>());
    OriginSearch { steps_left: SEARCH_STEPS_MAX }.is_instant(value, &inputs)
}

struct OriginSearch {
    steps_left: usize,
}

impl OriginSearch {
    fn may_go_on(&mut self) -> bool {
        self.steps_left = self.steps_left.saturating_sub(1);
        self.steps_left > 0
    }

    fn is_instant(&mut self, value: &Expr, inputs: &PlanInputs) -> bool {
        let (function, arguments) = match value {
            _ if !self.may_go_on() => return false,
            Expr::Column(_) | Expr::ScalarSubquery(_) => {
                return self.has_instant(inputs.origins(value));
            }
            Expr::Alias(alias) => return self.is_instant(&alias.expr, inputs),
            Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })
                if matches!(field.data_type(), DataType::Timestamp(..)) =>
            {
                let has_zone = matches!(inputs.type_of(expr), DataType::Timestamp(_, Some(_)));
                return has_zone || self.is_instant(expr, inputs);
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus, right }) => {
                return self.is_instant(left, inputs) || self.is_instant(right, inputs);
            }
            Expr::Case(case) => return case_results(case).any(|it| self.is_instant(it, inputs)),
            Expr::ScalarFunction(call) => (call.name(), &call.args),
            Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
            Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
            _ => return false,
        };
        match function {
            "now" | "scarab_time" | "from_unixtime" => true,
            "date_trunc" | "date_bin" => {
                arguments.get(1).is_some_and(|it| self.is_instant(it, inputs))
            }
            "min" | "max" | "first_value" | "last_value" | "nth_value" | "lag" | "lead"
            | "coalesce" | "greatest" | "least" | "nullif" | "nvl" | "array_agg" | "make_array"
            | "array_element" | "generate_series" | "range" | "round_time" | "only_row"
            | "opaque" => arguments.iter().any(|it| self.is_instant(it, inputs)),
            _ if function.starts_with("to_timestamp") => arguments.first().is_some_and(|first| {
                inputs.type_of(first).is_numeric() || self.is_instant(first, inputs)
            }),
            _ => false,
        }
    }

    fn has_instant(&mut self, origins: Vec<ColumnOrigin<'_>>) -> bool {
        origins.into_iter().any(|origin| match origin {
            _ if !self.may_go_on() => false,
            ColumnOrigin::Computed(value, plan) => self.is_instant(value, &PlanInputs::of(plan)),
            ColumnOrigin::Stored(plan @ LogicalPlan::TableScan(_), index) => {
                plan.schema().field(index).name() == SystemColumn::Timestamp.name()
            }
            other => self.has_instant(other.sources().unwrap_or_default()),
        })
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
