//! `pyralog id`: generates ids and timestamps, and decodes ids.

use crate::client::block_on;
use crate::flags::{ApiFlags, OutputFlag, OutputFormat};
use clap::{Args, Subcommand};
use pyralog_api::{
    CausalTimestampRequest, Decimal, IDS_MAX, IdsRequest, IdsResponse, StrictTimestampsRequest,
    StrictTimestampsResponse, TimestampResponse,
};
use pyralog_env::{Clock, RealClock};
use pyralog_model::ScarabId;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;
use serde::Serialize;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct IdArguments {
    #[command(subcommand)]
    pub command: Option<IdCommand>,
    /// Number of consecutive ids
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(IDS_MAX)))]
    pub count: u32,
    #[command(flatten)]
    pub api: ApiFlags,
}

#[derive(Debug, Subcommand)]
pub enum IdCommand {
    /// Get an id as a timestamp; it is greater than all ids that this node has issued
    Timestamp {
        /// Return a timestamp greater than this id, which may come from another node
        #[arg(long, value_name = "ID", conflicts_with = "strict")]
        after: Option<u64>,
        /// Return a strict timestamp: greater than all strict timestamps issued in the cluster
        #[arg(long)]
        strict: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Show the components of an id; needs no server
    Decode {
        /// The id as a decimal number
        id: String,
        #[command(flatten)]
        output: OutputFlag,
    },
}

pub fn run(arguments: IdArguments) -> Result<(), Failure> {
    match arguments.command {
        Some(IdCommand::Decode { id, output }) => decode(&id, output.format),
        Some(IdCommand::Timestamp { after, strict, api }) => {
            let client = api.client()?;
            if strict {
                let request = StrictTimestampsRequest::default();
                let response: StrictTimestampsResponse =
                    block_on(client.post("/v1/timestamps/strict", &request))?;
                return api.print(&response, || response.first.to_string());
            }
            let request = CausalTimestampRequest { after: after.map(Decimal) };
            let response: TimestampResponse =
                block_on(client.post("/v1/timestamps/causal", &request))?;
            api.print(&response, || response.id.to_string())
        }
        None => take_ids(&arguments),
    }
}

fn take_ids(arguments: &IdArguments) -> Result<(), Failure> {
    let request = IdsRequest { count: arguments.count };
    let response: IdsResponse = block_on(arguments.api.client()?.post("/v1/ids", &request))?;
    if arguments.api.output.format == OutputFormat::Json {
        return output::print_json(&response);
    }
    let first = ScarabId(response.first.0);
    output::print_numbers((0..response.count).map(|index| first.nth(u64::from(index))))
}

#[derive(Debug, Serialize)]
struct IdParts {
    id: String,
    /// RFC 3339 timestamp.
    time: String,
    unix_ms: u64,
    lane: u16,
    sequence: u16,
    /// True if the id's time is more than an hour ahead of this machine's clock.
    in_the_future: bool,
}

/// The clocks of one cluster differ by less than this.
const FUTURE_MS: u64 = 3_600_000;

fn decode(text: &str, format: OutputFormat) -> Result<(), Failure> {
    let id = parse_id(text)?;
    let unix_ms = id.time().unix_ms();
    let time =
        i64::try_from(unix_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    let now = u64::try_from(RealClock::new().wall().0).unwrap_or(0);
    let parts = IdParts {
        id: id.to_string(),
        time: time.map(|time| format!("{time:.3}")).unwrap_or_default(),
        unix_ms,
        lane: id.lane().number(),
        sequence: id.sequence(),
        in_the_future: unix_ms > now + FUTURE_MS,
    };
    format.print(&parts, || {
        let note = match parts.in_the_future {
            true => "\nthe time is ahead of this machine's clock: probably not a Scarab id",
            false => "",
        };
        let IdParts { time, lane, sequence, .. } = &parts;
        format!("time      {time}\nlane      {lane}\nsequence  {sequence}{note}")
    })
}

fn parse_id(text: &str) -> Result<ScarabId, Failure> {
    let refused = |reason: &str| {
        Failure::new(FailureStatus::Usage, format!("'{text}' is not a Scarab id: {reason}"))
            .help("an id is a decimal number such as 123456789012345678, as `pyralog id` prints it")
    };
    match text.trim().parse() {
        Ok(0) => Err(refused("0 means \"no id\"")),
        Ok(id) => Ok(ScarabId(id)),
        Err(_) if text.bytes().all(|byte| byte.is_ascii_digit()) && !text.is_empty() => {
            Err(refused("it does not fit into 64 bits"))
        }
        Err(_) => Err(refused("it contains characters other than decimal digits")),
    }
}
