//! The two connections with SQL: programs run queries, and queries call functions of programs.

use crate::execution::run_slice;
use crate::running::{ProgramCode, RunningProgram};
use futures::future::BoxFuture;
use pyralog_access::Caller;
use pyralog_batuta::{
    Machine, MachineLimits, RunResult, SqlFunctionDeclaration, SqlFunctionType, Value,
};
use pyralog_model::{ApiError, ErrorCode};
use std::fmt;
use std::sync::Arc;

/// The limits of one row.
const ROW_LIMITS: MachineLimits =
    MachineLimits { fuel: 100_000, memory_bytes: 8 << 20, call_depth: 10_000 };
const ARGUMENT_BYTES_SHOWN: usize = 60;

/// Runs the queries of programs.
pub trait ProgramQueries: Send + Sync {
    /// Returns a vector with a map for each row. Its keys are the columns as keywords.
    fn run(&self, query: ProgramQuery) -> BoxFuture<'static, Result<Value, ApiError>>;
}

/// A query of a program.
#[derive(Debug, Clone)]
pub struct ProgramQuery {
    /// One statement.
    pub sql: String,
    /// The values of `$1`, `$2`, ….
    pub parameters: Vec<Value>,
    /// A result with more rows is an error.
    pub rows_max: usize,
    /// A result with more bytes is an error.
    pub bytes_max: usize,
    /// Whose rights the query has.
    pub caller: Caller,
}

/// A `defudf` of one version of a program.
pub struct ProgramSqlFunction {
    name: String,
    program: String,
    declaration: SqlFunctionDeclaration,
    code: Arc<ProgramCode>,
}

impl ProgramSqlFunction {
    pub(crate) fn all(program: &RunningProgram) -> Vec<ProgramSqlFunction> {
        let code = program.code();
        let function = |declaration: &SqlFunctionDeclaration| ProgramSqlFunction {
            name: sql_name(&program.name, &declaration.name),
            program: program.name.clone(),
            declaration: declaration.clone(),
            code: Arc::clone(&code),
        };
        code.program.declarations().sql_functions.iter().map(function).collect()
    }

    /// The name in SQL, such as `shop.net`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The program that defines it.
    pub fn program(&self) -> &str {
        &self.program
    }

    /// The types of the arguments.
    pub fn parameters(&self) -> &[SqlFunctionType] {
        &self.declaration.parameters
    }

    /// The type of the result.
    pub fn result(&self) -> SqlFunctionType {
        self.declaration.result
    }

    /// A closure that computes one row at a time, on the calling thread. Its result is nil or has
    /// the declared type. If an argument is nil, the result is nil and the function does not run.
    pub fn open(&self) -> impl FnMut(&[Value]) -> Result<Value, ApiError> {
        let mut machine = Machine::new(ROW_LIMITS);
        move |arguments| {
            if arguments.iter().any(|argument| matches!(argument, Value::Nil)) {
                return Ok(Value::Nil);
            }
            machine.start(self.declaration.function.clone(), arguments.to_vec());
            self.run(&mut machine).map_err(|cause| {
                let shown = arguments.iter().map(|argument| argument.brief(ARGUMENT_BYTES_SHOWN));
                let shown = shown.collect::<Vec<_>>().join(", ");
                ApiError::new(ErrorCode::QueryFailed, format!("{}({shown}): {cause}", self.name))
            })
        }
    }

    fn run(&self, machine: &mut Machine) -> Result<Value, String> {
        loop {
            match run_slice(machine, &self.code.program) {
                RunResult::Done(result) => return self.checked(result),
                RunResult::OutOfFuel => {}
                RunResult::Effect(effect) if effect.is_savepoint() => machine.resume(Value::Nil),
                RunResult::Effect(effect) => {
                    machine.fail(format!("`{}` is not allowed in a SQL function", effect.name()));
                }
                RunResult::Fault(fault) => return Err(fault.to_string()),
            }
        }
    }

    fn checked(&self, result: Value) -> Result<Value, String> {
        let wanted = self.declaration.result;
        let fits = match wanted {
            _ if matches!(result, Value::Nil) => true,
            SqlFunctionType::Float => match result.as_float() {
                Some(number) => return Ok(Value::Float(number)),
                None => false,
            },
            SqlFunctionType::Int => result.as_int().is_some(),
            SqlFunctionType::Bool => matches!(result, Value::Bool(_)),
            SqlFunctionType::String => result.as_str().is_some(),
            SqlFunctionType::Bytes => result.as_bytes().is_some(),
        };
        match fits {
            true => Ok(result),
            false => Err(format!(
                "the result {} does not fit the declared type {wanted:?}",
                result.brief(ARGUMENT_BYTES_SHOWN)
            )),
        }
    }
}

impl fmt::Debug for ProgramSqlFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ProgramSqlFunction").field(&self.name).finish()
    }
}

/// A name that SQL reads without quotes: `word-count` and `late?` give `word_count.late`.
pub(crate) fn sql_name(program: &str, function: &str) -> String {
    let identifier = |name: &str| {
        let name = name.trim_end_matches(['?', '!']).to_lowercase();
        name.replace(|c: char| !c.is_alphanumeric(), "_")
    };
    format!("{}.{}", identifier(program), identifier(function))
}
