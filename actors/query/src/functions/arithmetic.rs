//! Checked `+`, `-`, `*` and negation of integers.
//!
//! DataFusion's operators wrap around on overflow. The functions here return an error. Division
//! already fails on overflow.
//!
//! `a + b - c` becomes one function with three arguments. The planner visits everything below a
//! function repeatedly, so nested functions would take it minutes.

use super::portable::PortableFunction;
use crate::plan_inputs::implicit_cast;
use datafusion::arrow::compute::kernels::numeric::{add, mul, neg, sub};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DataFusionError};
use datafusion::error::Result;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Expr, ExprSchemable, Operator, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr_common::datum::apply;
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::BinaryOperator;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The longest name that is kept. The planner requests the name of each operator in a chain.
/// Complete names would take memory that grows with the square of the chain's length.
const NAME_CHARACTERS_MAX: usize = 200;

/// A chain of operators on integers of one type.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct CheckedArithmetic {
    /// Applied from left to right, each to the previous result and the next argument.
    operations: Vec<Operation>,
    /// The symbols of the operations.
    name: String,
    data_type: DataType,
    /// The planner's name of the expression.
    schema_name: String,
    signature: Signature,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Operation {
    Add,
    Subtract,
    Multiply,
    /// Has no second operand.
    Negate,
}

/// Replaces an operator on integers by its checked function. Both sides must already have the same
/// type.
pub(super) fn checked(expression: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let (left, operation, right) = match expression {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match operation(op) {
            // The right side of a chain is short, so it is checked first.
            Some(operation)
                if is_integer(&right, schema)
                    && type_of(&left, schema) == type_of(&right, schema) =>
            {
                (*left, operation, Some(*right))
            }
            _ => return Transformed::no(Expr::BinaryExpr(BinaryExpr { left, op, right })),
        },
        Expr::Negative(value) if is_integer(&value, schema) => (*value, Operation::Negate, None),
        other => return Transformed::no(other),
    };
    let data_type = type_of(&left, schema).unwrap_or(DataType::Int64);
    let mut schema_name = operation.schema_name(&left, right.as_ref());
    if let Some((end, _)) = schema_name.char_indices().nth(NAME_CHARACTERS_MAX) {
        schema_name.truncate(end);
    }
    let (mut operations, mut arguments) = chain(left);
    operations.push(operation);
    arguments.extend(right);
    let function = ScalarUDF::from(CheckedArithmetic::new(operations, data_type, schema_name));
    Transformed::yes(Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function), arguments)))
}

/// The operations and arguments of a checked function. Any other expression is a single argument
/// without operations.
fn chain(expression: Expr) -> (Vec<Operation>, Vec<Expr>) {
    match expression {
        Expr::ScalarFunction(call) => {
            let checked = call.func.inner().downcast_ref::<CheckedArithmetic>();
            match checked.map(|checked| checked.operations.clone()) {
                Some(operations) => (operations, call.args),
                None => (Vec::new(), vec![Expr::ScalarFunction(call)]),
            }
        }
        other => (Vec::new(), vec![other]),
    }
}

fn operation(operator: Operator) -> Option<Operation> {
    match operator {
        Operator::Plus => Some(Operation::Add),
        Operator::Minus => Some(Operation::Subtract),
        Operator::Multiply => Some(Operation::Multiply),
        _ => None,
    }
}

/// The type of an expression. A checked function stores its type. Otherwise the planner would
/// visit the whole chain for each operator.
fn type_of(expression: &Expr, schema: &DFSchema) -> Option<DataType> {
    match expression {
        Expr::ScalarFunction(call) => match call.func.inner().downcast_ref::<CheckedArithmetic>() {
            Some(checked) => Some(checked.data_type.clone()),
            None => expression.get_type(schema).ok(),
        },
        _ => expression.get_type(schema).ok(),
    }
}

fn is_integer(expression: &Expr, schema: &DFSchema) -> bool {
    type_of(expression, schema).is_some_and(|data_type| data_type.is_integer())
}

impl Operation {
    fn symbol(self) -> &'static str {
        match self {
            Operation::Add => "+",
            Operation::Subtract | Operation::Negate => "-",
            Operation::Multiply => "*",
        }
    }

    /// The planner's name of the operator that is replaced.
    fn schema_name(self, left: &Expr, right: Option<&Expr>) -> String {
        match right {
            None => format!("(- {})", left.schema_name()),
            Some(right) => {
                format!("{} {} {}", left.schema_name(), self.symbol(), right.schema_name())
            }
        }
    }

    /// Applies the operation to the previous result.
    fn apply(
        self,
        left: &ColumnarValue,
        arguments: &mut impl Iterator<Item = ColumnarValue>,
    ) -> Result<ColumnarValue> {
        let mut right = || {
            let missing = || DataFusionError::Internal("an operand is missing".to_owned());
            arguments.next().ok_or_else(missing)
        };
        match (self, left) {
            (Operation::Add, _) => apply(left, &right()?, add),
            (Operation::Subtract, _) => apply(left, &right()?, sub),
            (Operation::Multiply, _) => apply(left, &right()?, mul),
            (Operation::Negate, ColumnarValue::Array(values)) => {
                Ok(ColumnarValue::Array(neg(values)?))
            }
            (Operation::Negate, ColumnarValue::Scalar(value)) => {
                let negated = neg(&value.to_array()?)?;
                Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&negated, 0)?))
            }
        }
    }
}

impl CheckedArithmetic {
    pub(super) fn new(
        operations: Vec<Operation>,
        data_type: DataType,
        schema_name: String,
    ) -> CheckedArithmetic {
        let name = operations.iter().map(|operation| operation.symbol()).collect();
        let arguments =
            1 + operations.iter().filter(|operation| **operation != Operation::Negate).count();
        let signature = Signature::any(arguments, Volatility::Immutable);
        CheckedArithmetic { operations, name, data_type, schema_name, signature }
    }

    pub(super) fn to_portable(&self) -> PortableFunction {
        PortableFunction::Arithmetic {
            operations: self.operations.clone(),
            data_type: self.data_type.to_string(),
        }
    }
}

impl ScalarUDFImpl for CheckedArithmetic {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, _arguments: &[Expr]) -> Result<String> {
        Ok(self.schema_name.clone())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> Result<DataType> {
        Ok(self.data_type.clone())
    }

    fn return_field_from_args(&self, arguments: ReturnFieldArgs) -> Result<FieldRef> {
        let nullable = arguments.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name(), self.data_type.clone(), nullable)))
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mut arguments = call.args.into_iter();
        let first = arguments.next().unwrap_or(ColumnarValue::Scalar(ScalarValue::Null));
        self.operations
            .iter()
            .try_fold(first, |left, operation| operation.apply(&left, &mut arguments))
    }
}

/// Makes the difference of two unsigned numbers signed. `row_number()` is unsigned, and the
/// difference of two row numbers can be negative.
#[derive(Debug)]
pub(super) struct SignedDifference;

/// Holds every unsigned number. DataFusion uses the same type if only one side is unsigned.
const SIGNED: DataType = DataType::Decimal128(20, 0);

impl ExprPlanner for SignedDifference {
    fn plan_binary_op(
        &self,
        expression: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        let RawBinaryExpr { op, left, right } = expression;
        let is_unsigned =
            |side: &Expr| side.get_type(schema).is_ok_and(|found| found.is_unsigned_integer());
        if op != BinaryOperator::Minus || !is_unsigned(&right) || !is_unsigned(&left) {
            return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }));
        }
        let name = format!("{} - {}", left.schema_name(), right.schema_name());
        let difference = implicit_cast(left, SIGNED) - implicit_cast(right, SIGNED);
        Ok(PlannerResult::Planned(difference.alias(name)))
    }
}
