//! `pyralog batuta`: runs, tests, checks and deploys programs in the Batuta language.

#![allow(clippy::result_large_err, reason = "a fault is returned once for a whole run")]

mod node_prompt;
mod programs;
mod prompt;
mod report;
mod sources;
mod testing;
mod world;

use crate::flags::{OutputFlag, OutputFormat};
use bytesize::ByteSize;
use clap::{Args, Subcommand};
use pyralog_batuta::{LocalScheduler, MachineLimits, Program, ProgramSource, SourceDiagnostic};
use pyralog_text::failure::Failure;
use pyralog_text::output;
use std::path::{Path, PathBuf};
use world::TerminalWorld;

/// Subcommand of `pyralog batuta`.
#[derive(Debug, Subcommand)]
pub enum BatutaCommand {
    /// Run a program on this machine, without a node
    Run {
        /// The main file of the program
        file: PathBuf,
        /// The text that `read-line` reads; it may be compressed as .zst or .gz
        #[arg(default_value = "-")]
        input: PathBuf,
        #[command(flatten)]
        limits: LimitFlags,
    },
    /// Run the `deftest` forms of files, or of all .ba files in folders
    Test {
        /// Files and folders
        #[arg(default_value = ".")]
        paths: Vec<PathBuf>,
        #[command(flatten)]
        limits: LimitFlags,
        #[command(flatten)]
        output: OutputFlag,
    },
    /// Compile a program and report its errors; no effect happens
    Check {
        /// The main file of the program
        file: PathBuf,
        #[command(flatten)]
        limits: LimitFlags,
        #[command(flatten)]
        output: OutputFlag,
    },
    /// Evaluate forms at a prompt, or from standard input
    Repl {
        /// Run the forms in a node, with its logs, SQL and actors [default: $PYRALOG_SERVER]
        #[arg(long, value_name = "URLS", conflicts_with_all = ["fuel", "memory"])]
        server: Option<Option<String>>,
        #[command(flatten)]
        limits: LimitFlags,
    },
    #[command(flatten)]
    Program(programs::ProgramCommand),
}

/// The limits of a program that runs without a node.
#[derive(Debug, Clone, Copy, Args)]
pub struct LimitFlags {
    /// Steps for each message, form of the top level and line of input
    #[arg(long, value_name = "STEPS", default_value_t = MachineLimits::default().fuel,
          value_parser = clap::value_parser!(u64).range(1_000..))]
    fuel: u64,
    /// Memory of each process
    #[arg(long, value_name = "SIZE", default_value = "64MiB", value_parser = parse_memory)]
    memory: ByteSize,
}

fn parse_memory(text: &str) -> Result<ByteSize, String> {
    let size = text.parse().ok().filter(|size| *size >= ByteSize::mib(1));
    size.ok_or_else(|| "expected a size of at least 1MiB, such as 256MiB".to_owned())
}

impl LimitFlags {
    fn limits(self) -> MachineLimits {
        let memory_bytes = usize::try_from(self.memory.0).unwrap_or(usize::MAX);
        MachineLimits { fuel: self.fuel, memory_bytes, ..MachineLimits::default() }
    }
}

pub fn run(command: BatutaCommand) -> Result<(), Failure> {
    match command {
        BatutaCommand::Run { file, input, limits } => run_file(&file, &input, limits.limits()),
        BatutaCommand::Test { paths, limits, output } => {
            testing::run(&paths, limits.limits(), output.format)
        }
        BatutaCommand::Check { file, limits, output } => {
            check(&file, limits.limits(), output.format)
        }
        BatutaCommand::Program(command) => programs::run(command),
        BatutaCommand::Repl { server: Some(servers), .. } => {
            prompt::run(node_prompt::NodeEvaluator::connect(servers)?)
        }
        BatutaCommand::Repl { server: None, limits } => {
            prompt::run(prompt::LocalEvaluator::new(limits.limits())?)
        }
    }
}

fn run_file(file: &Path, input: &Path, limits: MachineLimits) -> Result<(), Failure> {
    let sources = sources::load(file)?;
    let program = Program::compile(&sources, limits)
        .map_err(|diagnostics| report::not_compiled(&diagnostics, &sources))?;
    report::print_warnings(&program, &sources);
    let mut scheduler =
        LocalScheduler::new(program, limits, TerminalWorld::with_input(sources, input)?);
    let outcome = scheduler.run_top_level().and_then(|_| scheduler.settle(true));
    scheduler.world().conclude(outcome)
}

fn compile_for_node(
    sources: &[ProgramSource],
    limits: MachineLimits,
) -> Result<Program, Vec<SourceDiagnostic>> {
    let program = Program::compile(sources, limits)?;
    program.check_deployable().map(|()| program)
}

fn check(file: &Path, limits: MachineLimits, format: OutputFormat) -> Result<(), Failure> {
    let sources = sources::load(file)?;
    match (format, compile_for_node(&sources, limits)) {
        (OutputFormat::Table, Ok(program)) => {
            report::print_warnings(&program, &sources);
            let warnings = match program.warnings().len() as u64 {
                0 => String::new(),
                count => format!(", and {}", output::format_count(count, "warning")),
            };
            output::print_line(format!("{} has no errors{warnings}", file.display()))
        }
        (OutputFormat::Table, Err(errors)) => Err(report::not_compiled(&errors, &sources)),
        (OutputFormat::Json, compiled) => {
            let errors = compiled.as_ref().err().map_or(&[][..], Vec::as_slice);
            let warnings = compiled.as_ref().map_or(&[][..], Program::warnings);
            output::print_json(
                &serde_json::json!({ "diagnostics": errors, "warnings": warnings }),
            )?;
            compiled.map(drop).map_err(|_| Failure::failed("the program has errors"))
        }
    }
}
