//! Configures logging to standard error.

use clap::ValueEnum;
use pyralog_text::failure::{Failure, FailureStatus};
use std::backtrace::Backtrace;
use std::io::IsTerminal;
use tracing_subscriber::EnvFilter;

const FORMAT_VARIABLE: &str = "PYRALOG_LOG_FORMAT";

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable.
    Text,
    /// One JSON document per line.
    Json,
}

impl LogFormat {
    /// The format of a node: that of its flag, or else of its environment.
    pub fn of_node(flag: Option<LogFormat>) -> Result<LogFormat, Failure> {
        let variable = std::env::var(FORMAT_VARIABLE).ok().filter(|value| !value.is_empty());
        match (flag, variable) {
            (Some(format), _) => Ok(format),
            (None, None) => Ok(LogFormat::Text),
            (None, Some(value)) => LogFormat::from_str(&value, true).map_err(|_| {
                let message = format!("{FORMAT_VARIABLE} is '{value}'; it must be text or json");
                Failure::new(FailureStatus::Usage, message)
            }),
        }
    }
}

/// Starts logging. `PYRALOG_LOG` sets the filter, such as `debug` or
/// `pyralog_partition=trace,info`. Without it the filter is `default`.
pub fn start(default: &str, format: LogFormat) {
    // openraft logs each message to an unreachable node as an error. `pyralog_consensus` logs what
    // matters.
    let default = format!("{default},openraft=off");
    let filter = EnvFilter::try_from_env("PYRALOG_LOG").unwrap_or_else(|_| EnvFilter::new(default));
    // No filter hides why the process has ended.
    let always = format!("{}=error", module_path!()).parse().expect("the directive is valid");
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter.add_directive(always))
        .with_writer(std::io::stderr);
    // Logging may already be started by another test in this process.
    let _ = match format {
        LogFormat::Text => {
            let has_colours =
                std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
            subscriber.with_ansi(has_colours).try_init()
        }
        LogFormat::Json => {
            std::panic::set_hook(Box::new(|panic| {
                tracing::error!(backtrace = %Backtrace::capture(), "{panic}");
            }));
            subscriber.json().with_span_list(false).try_init()
        }
    };
}

/// Logs the failure that ends a node, so that the last line has the format of the others.
pub fn log_exit(failure: &Failure) {
    tracing::error!(exit_code = failure.status as u8, "{failure}");
}
