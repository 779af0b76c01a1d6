//! `pyralog lease`: distributed locks that expire, with fencing tokens.

use crate::client::{block_on, encode_path_segment};
use crate::flags::ApiFlags;
use clap::{Args, Subcommand};
use pyralog_api::{
    AcquireLeaseRequest, Decimal, LeaseList, LeaseResponse, ReleaseLeaseRequest, RenewLeaseRequest,
};
use pyralog_env::{Entropy, RealEntropy};
use pyralog_model::ErrorCode;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use serde::Serialize;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub enum LeaseCommand {
    /// Acquire a lease and print its fencing token; exit code 4 if it is held by someone else
    Acquire {
        /// Wait until the lease is free
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        lease: LeaseArguments,
        #[command(flatten)]
        ttl: TtlFlag,
    },
    /// Extend a lease
    Renew {
        /// Fencing token printed by `acquire`
        #[arg(long, value_name = "N")]
        fence: u64,
        #[command(flatten)]
        lease: LeaseArguments,
        #[command(flatten)]
        ttl: TtlFlag,
    },
    /// Release a lease before it expires
    Release {
        /// Fencing token printed by `acquire`
        #[arg(long, value_name = "N")]
        fence: u64,
        #[command(flatten)]
        lease: LeaseArguments,
    },
    /// Show whether a lease is held, and its fencing token
    Show(LeaseArguments),
    /// List the leases that are held
    List(ApiFlags),
}

#[derive(Debug, Args)]
pub struct LeaseArguments {
    /// Name of the lease: letters, digits, '.', '_' and '-'
    pub name: String,
    #[command(flatten)]
    pub api: ApiFlags,
}

#[derive(Debug, Clone, Copy, Args)]
pub struct TtlFlag {
    /// Time until the lease expires unless it is renewed; at most one day
    #[arg(long = "ttl", default_value = "30s", value_name = "TIME", value_parser = parse_ttl_ms)]
    pub ttl_ms: u32,
}

fn parse_ttl_ms(text: &str) -> Result<u32, String> {
    let time: Option<jiff::SignedDuration> = text.parse().ok();
    let millis = time.and_then(|time| u32::try_from(time.as_millis()).ok());
    millis.filter(|millis| *millis > 0).ok_or_else(|| "expected a time such as 30s or 5m".into())
}

/// Interval at which `--wait` tries again. It is shorter if the lease expires earlier.
const POLL_INTERVAL_MS: u64 = 500;

pub fn run(command: LeaseCommand) -> Result<(), Failure> {
    match command {
        LeaseCommand::Acquire { wait, lease, ttl } => {
            // Retries of one `acquire` use the same holder id.
            let holder = Some(format!("{:032x}", RealEntropy.next_u128()));
            let request = AcquireLeaseRequest { ttl_ms: ttl.ttl_ms, holder };
            acquire(&lease, &request, wait)
        }
        LeaseCommand::Renew { fence, lease, ttl } => {
            let request = RenewLeaseRequest { fence: Decimal(fence), ttl_ms: ttl.ttl_ms };
            let response = send_request(&lease, "renew", &request)?;
            lease.api.print(&response, || {
                format!("held for {} more", format_duration(response.remaining_ms))
            })
        }
        LeaseCommand::Release { fence, lease } => {
            let response =
                send_request(&lease, "release", &ReleaseLeaseRequest { fence: Decimal(fence) })?;
            lease.api.print(&response, || "released".to_owned())
        }
        LeaseCommand::Show(lease) => {
            let response: LeaseResponse = block_on(lease.api.client()?.get(&path(&lease.name)))?;
            let left = format_duration(response.remaining_ms);
            lease.api.print(&response, || match response.fence {
                Some(fence) => format!("held with token {fence} for {left} more"),
                None => "free".to_owned(),
            })
        }
        LeaseCommand::List(api) => list(&api),
    }
}

fn list(api: &ApiFlags) -> Result<(), Failure> {
    let client = api.client()?;
    let all = block_on(async {
        let mut all: LeaseList = client.get("/v1/leases").await?;
        while let Some(after) = all.next {
            let page: LeaseList = client.get(&format!("/v1/leases?after={after}")).await?;
            all.leases.extend(page.leases);
            all.next = page.next;
        }
        Ok(all)
    })?;
    api.print(&all, || {
        if all.leases.is_empty() {
            return "no lease is held".to_owned();
        }
        let rows = all.leases.iter().map(|lease| {
            let left = format_duration(lease.remaining_ms);
            vec![lease.name.clone(), output::or_dash(lease.fence.as_ref()), left]
        });
        output::table(&["name", "fence", "remaining"], &[1, 2], rows)
    })
}

fn acquire(
    lease: &LeaseArguments,
    request: &AcquireLeaseRequest,
    wait: bool,
) -> Result<(), Failure> {
    let client = lease.api.client()?;
    let path = path(&lease.name);
    let response: LeaseResponse = block_on(async {
        loop {
            match client.post(&format!("{path}/acquire"), request).await {
                Err(failure) if wait && is_retryable(&failure) => {
                    let lease: Result<LeaseResponse, _> = client.get(&path).await;
                    let left_ms = lease.map_or(POLL_INTERVAL_MS, |lease| lease.remaining_ms);
                    let delay = Duration::from_millis(left_ms.clamp(10, POLL_INTERVAL_MS));
                    tokio::time::sleep(delay).await;
                }
                Err(failure) if failure.code == Some(ErrorCode::LeaseHeld) => {
                    return Err(failure.help("--wait waits until the lease is free"));
                }
                done => return done,
            }
        }
    })?;
    lease.api.print(&response, || response.fence.unwrap_or_default().to_string())
}

/// Returns true if `--wait` should try again. This is safe, since all attempts have the same
/// holder id.
fn is_retryable(failure: &Failure) -> bool {
    let passing = [ErrorCode::LeaseHeld, ErrorCode::ObeliskAway, ErrorCode::Timeout];
    failure.code.is_some_and(|code| passing.contains(&code))
}

fn send_request(
    lease: &LeaseArguments,
    action: &str,
    request: &impl Serialize,
) -> Result<LeaseResponse, Failure> {
    let path = format!("{}/{action}", path(&lease.name));
    block_on(lease.api.client()?.post(&path, request))
}

fn path(name: &str) -> String {
    format!("/v1/leases/{}", encode_path_segment(name))
}

fn format_duration(millis: u64) -> String {
    format!("{:#}", jiff::SignedDuration::from_millis(i64::try_from(millis).unwrap_or(i64::MAX)))
}
