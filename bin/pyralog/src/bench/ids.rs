//! `bench ids`: the cost of a Scarab id that is generated in this process, and of a batch of ids
//! from a server.

use super::{LatencyHistogram, MeasurementReport};
use clap::Args;
use hdrhistogram::Histogram;
use pyralog_api::{IdsRequest, IdsResponse};
use pyralog_client::client::ApiClient;
use pyralog_client::flags::OutputFlag;
use pyralog_counter::{LaneIdError, LaneIdGenerator};
use pyralog_env::{Clock, RealClock};
use pyralog_model::{Lane, LogicalTime};
use pyralog_text::failure::Failure;
use serde_json::json;
use std::hint::black_box;
use std::time::Duration;

#[derive(Debug, Args)]
pub struct IdsBench {
    /// Also request batches of ids from this server
    #[arg(long, value_name = "URLS")]
    pub server: Option<String>,
    /// Ids per request to the server
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub batch: u32,
    /// Duration of the server benchmark in seconds
    #[arg(long, default_value_t = 5)]
    pub seconds: u64,
    #[command(flatten)]
    pub output: OutputFlag,
}

/// Ids claimed between two clock readings. Reading the clock costs as much as claiming an id.
const CLAIMS_PER_SAMPLE: u64 = 32;
/// How many seconds of a lane's ids are issued. One second has 8,192,000 ids.
const LAYOUT_SECONDS: u64 = 10;
const IDS_PER_SECOND: u64 = 1_000 * LogicalTime::IDS_PER_MS;

pub async fn run(arguments: &IdsBench) -> Result<MeasurementReport, Failure> {
    let lane = measure_lane().map_err(Failure::failed)?;
    let settings = json!({
        "layout_seconds": LAYOUT_SECONDS, "group": CLAIMS_PER_SAMPLE, "batch": arguments.batch,
        "server": arguments.server,
    });
    let mut report = MeasurementReport::new("ids", settings, None)
        .with_value(
            "claim_p50_ns",
            lane.group_ns.value_at_quantile(0.5) as f64 / CLAIMS_PER_SAMPLE as f64,
        )
        .with_value(
            "claim_p99_ns",
            lane.group_ns.value_at_quantile(0.99) as f64 / CLAIMS_PER_SAMPLE as f64,
        )
        .with_value("lane_million_per_second", lane.per_second / 1e6)
        .with_value("layout_million_per_second", IDS_PER_SECOND as f64 / 1e6);
    if let Some(server) = &arguments.server {
        let (latency, per_second) =
            measure_server(&ApiClient::select(Some(server), None)?, arguments).await?;
        let percentiles = latency.percentiles();
        report = report
            .with_value("http_batch_p50_ms", percentiles.p50)
            .with_value("http_batch_p99_ms", percentiles.p99)
            .with_value("http_million_per_second", per_second / 1e6);
    }
    Ok(report)
}

struct LaneTimes {
    /// Time of `CLAIMS_PER_SAMPLE` claims, each with the clock reading that it needs.
    group_ns: Histogram<u64>,
    /// Ids per second when the logical clock never has to wait for the wall clock.
    per_second: f64,
}

fn measure_lane() -> Result<LaneTimes, LaneIdError> {
    let clock = RealClock::new();
    let started = clock.monotonic();
    let from = LogicalTime::from_unix_ms(u64::try_from(clock.wall().0).unwrap_or(0));
    let now = || from.plus_ms(clock.monotonic().since(started).as_millis() as u64);
    // The lease and its bound must not end during the measurement.
    let to = from.plus_ms(3_600_000);
    let lane = LaneIdGenerator::new(Lane::new(7).expect("there are 1,024"), from, to);
    lane.set_durable(to);
    let mut group_ns = Histogram::new_with_bounds(1, 1_000_000_000, 3).expect("good bounds");
    for _ in 0..100_000 {
        let before = clock.monotonic();
        for _ in 0..CLAIMS_PER_SAMPLE {
            black_box(lane.claim(now(), 1)?);
        }
        let spent = clock.monotonic().since(before).as_nanos();
        group_ns.saturating_record(u64::try_from(spent).unwrap_or(u64::MAX).max(1));
    }
    // Derive the time from the last id instead of a clock, so that only the lane is measured.
    let ids = LAYOUT_SECONDS * IDS_PER_SECOND;
    let before = clock.monotonic();
    let mut at = lane.next();
    for _ in 0..ids {
        at = black_box(lane.claim(at, 1)?).time();
    }
    let seconds = clock.monotonic().since(before).as_secs_f64();
    Ok(LaneTimes { group_ns, per_second: ids as f64 / seconds })
}

/// Requests batches from a server one after the other. Returns the latency of a batch and the ids
/// per second.
async fn measure_server(
    client: &ApiClient,
    arguments: &IdsBench,
) -> Result<(LatencyHistogram, f64), Failure> {
    let clock = RealClock::new();
    let started = clock.monotonic();
    let (mut latency, mut ids) = (LatencyHistogram::default(), 0);
    let request = IdsRequest { count: arguments.batch };
    while clock.monotonic().since(started) < Duration::from_secs(arguments.seconds) {
        let before = clock.monotonic();
        let response: IdsResponse = client.post("/v1/ids", &request).await?;
        latency.record(clock.monotonic().since(before));
        ids += u64::from(response.count);
    }
    let seconds = clock.monotonic().since(started).as_secs_f64().max(1e-9);
    Ok((latency, ids as f64 / seconds))
}
