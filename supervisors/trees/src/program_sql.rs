//! Connects programs and SQL, which do not know each other, and converts their values.

use futures::future::BoxFuture;
use pyralog_model::{ApiError, ErrorCode};
use pyralog_programs::{
    ProgramQueries, ProgramQuery, ProgramSqlFunction, ProgramStatus, Programs, SqlFunctionType,
    Value,
};
use pyralog_query::{
    CollectedRows, ProgramFunction, ProgramFunctionCalls, ProgramFunctions, ProgramTable, Queries,
    RunOptions, SqlScalar, SqlScalarType,
};
use serde_json::json;
use std::sync::Arc;

/// Runs the queries of programs.
pub(crate) struct QueriesOfPrograms(pub(crate) Queries);

impl ProgramQueries for QueriesOfPrograms {
    fn run(&self, query: ProgramQuery) -> BoxFuture<'static, Result<Value, ApiError>> {
        let (queries, ProgramQuery { sql, parameters, rows_max, bytes_max, caller }) =
            (self.0.clone(), query);
        Box::pin(async move {
            let parameters = parameters.iter().map(to_scalar).collect::<Result<_, _>>()?;
            let result = queries
                .run_with_parameters(sql, parameters, RunOptions { time_max: None, caller })
                .await?;
            let CollectedRows { columns, rows } =
                CollectedRows::collect(result, rows_max, bytes_max).await?;
            let mut names = columns.iter().enumerate();
            if let Some((_, name)) = names.find(|(index, name)| columns[..*index].contains(name)) {
                let message = format!("two columns are called {name}; rename one with AS");
                return Err(ApiError::new(ErrorCode::QueryInvalid, message));
            }
            let keys: Vec<Value> = columns.iter().map(|name| Value::keyword(name)).collect();
            let map = |row: Vec<SqlScalar>| {
                Value::map(keys.iter().cloned().zip(row.iter().map(to_value)))
            };
            Ok(Value::vector(rows.into_iter().map(map)))
        })
    }
}

/// The functions and tables of programs.
pub(crate) struct ProgramsInSql(pub(crate) Programs);

impl ProgramFunctions for ProgramsInSql {
    fn functions(&self) -> Vec<Arc<dyn ProgramFunction>> {
        let functions = self.0.sql_functions().into_iter();
        functions.map(|function| Arc::new(FunctionInSql(function)) as _).collect()
    }

    fn rows(
        &self,
        table: ProgramTable,
    ) -> BoxFuture<'static, Result<Vec<serde_json::Value>, ApiError>> {
        let programs = self.0.clone();
        Box::pin(async move {
            Ok(match table {
                ProgramTable::Programs => programs.list().await?.iter().map(program_row).collect(),
                ProgramTable::Processes => {
                    let (processes, silent) = programs.processes().await?;
                    let unknown = silent
                        .iter()
                        .map(|(program, node)| json!({ "program": program, "node": node }));
                    processes.iter().map(|process| json!(process)).chain(unknown).collect()
                }
            })
        })
    }
}

fn program_row(status: &ProgramStatus) -> serde_json::Value {
    let mut row = json!(status);
    if !status.silent_nodes.is_empty() {
        for sum in ["processes", "memory_bytes", "faults"] {
            row[sum] = serde_json::Value::Null;
        }
    }
    row
}

struct FunctionInSql(ProgramSqlFunction);

impl ProgramFunction for FunctionInSql {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn program(&self) -> &str {
        self.0.program()
    }

    fn types(&self) -> (Vec<SqlScalarType>, SqlScalarType) {
        (
            self.0.parameters().iter().copied().map(scalar_type).collect(),
            scalar_type(self.0.result()),
        )
    }

    fn open(&self) -> ProgramFunctionCalls<'_> {
        let (mut call, mut arguments) = (self.0.open(), Vec::new());
        Box::new(move |row| {
            arguments.clear();
            arguments.extend(row.iter().map(to_value));
            to_scalar(&call(&arguments)?)
        })
    }
}

fn scalar_type(kind: SqlFunctionType) -> SqlScalarType {
    match kind {
        SqlFunctionType::Int => SqlScalarType::Integer,
        SqlFunctionType::Float => SqlScalarType::Float,
        SqlFunctionType::Bool => SqlScalarType::Boolean,
        SqlFunctionType::String => SqlScalarType::Text,
        SqlFunctionType::Bytes => SqlScalarType::Bytes,
    }
}

fn to_value(scalar: &SqlScalar) -> Value {
    match scalar {
        SqlScalar::Null => Value::Nil,
        SqlScalar::Boolean(value) => Value::Bool(*value),
        SqlScalar::Integer(number) => Value::integer(*number),
        SqlScalar::Float(number) => Value::Float(*number),
        SqlScalar::Decimal(digits) => {
            Value::from_decimal(digits).unwrap_or_else(|| Value::string(digits))
        }
        SqlScalar::Text(text) => Value::string(text),
        SqlScalar::Bytes(bytes) => Value::bytes(bytes),
        SqlScalar::Json(json) => Value::from_json(json).unwrap_or_else(|_| Value::string(json)),
    }
}

/// The exact digits of a number, if a float would lose some of them.
fn long_decimal(number: &Value) -> Option<String> {
    let nearest = number.as_float()?;
    number.to_json().ok().filter(|digits| *digits != format!("{nearest:?}"))
}

/// A keyword is its name. A ratio is a float, unless it is a long decimal.
fn to_scalar(value: &Value) -> Result<SqlScalar<'static>, ApiError> {
    Ok(match value {
        Value::Nil => SqlScalar::Null,
        Value::Bool(value) => SqlScalar::Boolean(*value),
        Value::Int(number) => SqlScalar::Integer((*number).into()),
        Value::Float(number) => SqlScalar::Float(*number),
        Value::Ratio(_) if let Some(digits) = long_decimal(value) => SqlScalar::Decimal(digits),
        _ => match (
            value.as_str().or_else(|| value.as_keyword()),
            value.as_bytes(),
            value.as_float(),
        ) {
            (Some(text), ..) => SqlScalar::Text(text.to_owned().into()),
            (_, Some(bytes), _) => SqlScalar::Bytes(bytes.to_vec().into()),
            // A Scarab id may need all 64 bits.
            (.., Some(number)) => {
                value.brief(50).parse().map_or(SqlScalar::Float(number), SqlScalar::Integer)
            }
            _ => {
                let message = format!(
                    "{} cannot be a parameter of a query; use a string, a number, a boolean or nil",
                    value.type_name()
                );
                return Err(ApiError::new(ErrorCode::QueryInvalid, message));
            }
        },
    })
}
