//! `array_agg` and `string_agg` that sort the values of each group themselves. DataFusion would sort all input
//! rows for them, take hundreds of bytes for each value, and refuse two calls with different orders.

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::ScalarValue;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::error::Result;
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::functions_aggregate::string_agg::string_agg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Documentation, GroupsAccumulator, Signature,
};
use std::sync::Arc;

const DECODED_ROWS_MAX: usize = 8_192;

pub(super) fn all() -> [AggregateUDF; 2] {
    [array_agg(), CollectingAggregate(string_agg_udaf()).into()]
}

/// Other nodes run only this function of that name.
pub(crate) fn array_agg() -> AggregateUDF {
    CollectingAggregate(array_agg_udaf()).into()
}

pub(crate) fn sorts_its_values(function: &AggregateUDF) -> bool {
    function.inner().is::<CollectingAggregate>()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct CollectingAggregate(Arc<AggregateUDF>);

impl AggregateUDFImpl for CollectingAggregate {
    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        _: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.0.return_type(arguments)
    }

    fn state_fields(&self, call: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        match is_sorted_here(call.is_distinct, call.ordering_fields.len(), &call.input_fields[0]) {
            true => Ok(vec![Arc::new(Field::new(
                call.name,
                DataType::new_list(DataType::Binary, true),
                true,
            ))]),
            false => self.0.state_fields(call),
        }
    }

    fn accumulator(&self, call: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if !is_sorted_here(call.is_distinct, call.order_bys.len(), &call.expr_fields[0]) {
            return self.0.accumulator(call);
        }
        let kind = call.expr_fields[0].data_type().clone();
        let keys = call.order_bys.iter().map(|key| {
            Ok(SortField::new_with_options(key.expr.data_type(call.schema)?, key.options))
        });
        let converter = RowConverter::new(
            keys.chain([Ok(SortField::new(kind.clone()))]).collect::<Result<_>>()?,
        )?;
        let (rows, arguments) = (converter.empty_rows(0, 0), call.exprs.len());
        let unordered = self.0.accumulator(AccumulatorArgs { order_bys: &[], ..call })?;
        Ok(Box::new(SortedValues { converter, rows, arguments, kind, unordered }))
    }

    fn groups_accumulator_supported(&self, call: AccumulatorArgs) -> bool {
        self.0.groups_accumulator_supported(call)
    }

    fn create_groups_accumulator(
        &self,
        call: AccumulatorArgs,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        self.0.create_groups_accumulator(call)
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.0.supports_null_handling_clause()
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }
}

fn is_sorted_here(is_distinct: bool, keys: usize, value: &Field) -> bool {
    !is_distinct
        && keys > 0
        && RowConverter::supports_fields(&[SortField::new(value.data_type().clone())])
}

#[derive(Debug)]
struct SortedValues {
    converter: RowConverter,
    /// Each has the sort keys, and then the value.
    rows: Rows,
    /// The sort keys of the input follow its arguments.
    arguments: usize,
    kind: DataType,
    /// It gets the sorted values, and makes the result.
    unordered: Box<dyn Accumulator>,
}

impl SortedValues {
    fn take_rows(&mut self) -> Rows {
        std::mem::replace(&mut self.rows, self.converter.empty_rows(0, 0))
    }
}

impl Accumulator for SortedValues {
    fn update_batch(&mut self, input: &[ArrayRef]) -> Result<()> {
        Ok(self
            .converter
            .append(&mut self.rows, &[&input[self.arguments..], &input[..1]].concat())?)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let rows = Arc::new(self.take_rows().try_into_binary()?);
        Ok(vec![SingleRowListArrayBuilder::new(rows).build_list_scalar()])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let parser = self.converter.parser();
        for rows in states[0].as_list::<i32>().iter().flatten() {
            rows.as_binary::<i32>()
                .iter()
                .flatten()
                .for_each(|row| self.rows.push(parser.parse(row)));
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let rows = self.take_rows();
        let mut order: Vec<_> = (0..rows.num_rows()).collect();
        order.sort_unstable_by_key(|at| rows.row(*at));
        for chunk in order.chunks(DECODED_ROWS_MAX) {
            let columns = self.converter.convert_rows(chunk.iter().map(|at| rows.row(*at)))?;
            self.unordered.update_batch(&[cast(&columns[columns.len() - 1], &self.kind)?])?;
        }
        self.unordered.evaluate()
    }

    fn size(&self) -> usize {
        size_of::<SortedValues>() + self.converter.size() + self.rows.size() + self.unordered.size()
    }
}
