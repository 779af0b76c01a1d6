//! `corr` that computes each group as it computes a total.
//!
//! For groups, DataFusion subtracts sums of squares. That loses all digits of values that lie close together, such
//! as seconds since 1970.

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::error::Result;
use datafusion::functions_aggregate::correlation::Correlation;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDFImpl, Documentation, Signature};

#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct StableCorrelation(Correlation);

impl AggregateUDFImpl for StableCorrelation {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.0.return_type(arguments)
    }

    fn accumulator(&self, call: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(call)
    }

    fn state_fields(&self, call: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.0.state_fields(call)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }
}
