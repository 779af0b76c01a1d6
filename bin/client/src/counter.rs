//! `pyralog counter`: creates, increments and raises counters.

use crate::client::{ApiClient, Resource, block_on};
use crate::flags::{ApiFlags, OutputFormat};
use clap::Subcommand;
use pyralog_api::{
    CounterDescription, CounterList, CounterSummary, CreateCounterRequest, Decimal,
    NextValuesRequest, NextValuesResponse, RaiseCounterRequest, RaiseCounterResponse,
};
use pyralog_model::CounterMode;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;

#[derive(Debug, Subcommand)]
pub enum CounterCommand {
    /// Create a counter; succeeds if it already exists with the same mode
    Create {
        /// Name of the counter: letters, digits, '.', '_' and '-'
        name: String,
        /// exact: values are ordered and have no gaps; leased: values come from blocks, which is
        /// much faster
        #[arg(long, default_value = "exact", value_name = "MODE", value_parser = parse_counter_mode)]
        mode: CounterMode,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Increment a counter and print the new values
    Next {
        /// Name of the counter
        name: String,
        /// Number of consecutive values
        #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        count: u32,
        /// Create the counter with this mode if it does not exist
        #[arg(long, value_name = "MODE", value_parser = parse_counter_mode)]
        mode: Option<CounterMode>,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Let a counter issue only values above a number; a counter that is higher stays as it is
    Raise {
        /// Name of the counter
        name: String,
        /// The last value that was issued elsewhere
        #[arg(long, value_name = "N")]
        to: u64,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Show the last issued value
    Value {
        /// Name of the counter
        name: String,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// List all counters
    List {
        #[command(flatten)]
        api: ApiFlags,
    },
}

fn parse_counter_mode(text: &str) -> Result<CounterMode, String> {
    text.parse().map_err(|()| "expected 'exact' or 'leased'".into())
}

pub fn run(command: CounterCommand) -> Result<(), Failure> {
    match command {
        CounterCommand::Create { name, mode, api } => {
            let request = CreateCounterRequest { name, mode };
            let counter: CounterSummary = block_on(api.client()?.post("/v1/counters", &request))?;
            let CounterSummary { name, mode, number } = &counter;
            api.print(&counter, || format!("counter {name}: mode {mode}, number {number}"))
        }
        CounterCommand::Next { name, count, mode, api } => {
            let client = api.client()?;
            let (path, request) =
                (Resource::Counter.path(&name), NextValuesRequest { count, mode });
            let response: NextValuesResponse =
                client.run(Resource::Counter, &name, client.post(&path, &request))?;
            match api.output.format {
                OutputFormat::Json => output::print_json(&response),
                OutputFormat::Table => output::print_numbers(response.first.0..=response.last.0),
            }
        }
        CounterCommand::Raise { name, to, api } => raise(&name, to, &api),
        CounterCommand::Value { name, api } => {
            let counter: CounterDescription = api.client()?.get_one(Resource::Counter, &name)?;
            api.print(&counter, || counter.value.to_string())
        }
        CounterCommand::List { api } => {
            let counters = block_on(fetch_all(&api.client()?))?;
            api.print(&counters, || match counters.as_slice() {
                [] => "no counters; `pyralog counter create NAME` creates one".to_owned(),
                counters => {
                    output::table(&["name", "mode", "number"], &[2], counters.iter().map(row))
                }
            })
        }
    }
}

fn raise(name: &str, to: u64, api: &ApiFlags) -> Result<(), Failure> {
    let client = api.client()?;
    let (path, request) = (
        format!("{}/raise", Resource::Counter.path(name)),
        RaiseCounterRequest { to: Decimal(to) },
    );
    let raised: RaiseCounterResponse =
        client.run(Resource::Counter, name, client.post(&path, &request))?;
    api.print(&raised, || format!("counter {name} issues only values above {}", raised.floor))?;
    if raised.unconfirmed.is_empty() {
        return Ok(());
    }
    let message = format!(
        "these nodes have not confirmed that, and may still issue lower values if they run: {}",
        raised.unconfirmed.join(", ")
    );
    Err(Failure::new(FailureStatus::Retryable, message)
        .help("repeat the command through a Pyramid; a node that has stopped has no values left"))
}

fn row(CounterSummary { name, mode, number }: &CounterSummary) -> Vec<String> {
    vec![name.clone(), mode.to_string(), number.to_string()]
}

/// Requests all pages of the list.
async fn fetch_all(client: &ApiClient) -> Result<Vec<CounterSummary>, Failure> {
    let mut counters = Vec::new();
    let mut path = "/v1/counters".to_owned();
    loop {
        let page: CounterList = client.get(&path).await?;
        counters.extend(page.counters);
        match page.next {
            Some(after) => path = format!("/v1/counters?after={after}"),
            None => return Ok(counters),
        }
    }
}
