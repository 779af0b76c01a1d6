//! The report of a comparison: the medians of each load on both clusters.

use super::{CompareBench, CompareLoad, RECORD_BYTES, application};
use crate::bench::latency::{LatencyHistogram, LatencyPercentiles};
use crate::bench::machine::MachineInfo;
use crate::bench::report::{ThroughputReport, object, print};
use pyralog_client::flags::OutputFormat;
use pyralog_text::failure::Failure;
use pyralog_text::output::table;
use serde::Serialize;
use serde_json::{Map, Value, json};

#[derive(Debug, Serialize)]
pub struct ComparisonReport {
    bench: &'static str,
    settings: Map<String, Value>,
    machine: MachineInfo,
    loads: Vec<ComparedLoad>,
    application: ComparedApplication,
}

/// The delays from a producer to a consumer in milliseconds, over all rounds.
#[derive(Debug, Serialize)]
pub(super) struct ComparedApplication {
    partitions: i32,
    records_per_second: u64,
    this: LatencyPercentiles,
    other: LatencyPercentiles,
}

#[derive(Debug, Serialize)]
pub(super) struct ComparedLoad {
    name: &'static str,
    connections: u32,
    record_bytes: u32,
    batch_bytes: u32,
    in_flight: u32,
    this: RoundMedians,
    other: RoundMedians,
    /// The records per second of this cluster, divided by those of the other one.
    ratio: f64,
}

#[derive(Debug, Serialize)]
struct RoundMedians {
    records_per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    /// The records per second of each round.
    rounds: Vec<f64>,
}

impl ComparedLoad {
    pub(super) fn new(load: &CompareLoad, rounds: &[Vec<ThroughputReport>; 2]) -> ComparedLoad {
        let [this, other] = rounds.each_ref().map(|rounds| RoundMedians::of(rounds));
        let CompareLoad { name, connections, batch_bytes, in_flight } = *load;
        let ratio = this.records_per_second / other.records_per_second;
        ComparedLoad {
            name,
            connections,
            record_bytes: RECORD_BYTES,
            batch_bytes,
            in_flight,
            this,
            other,
            ratio,
        }
    }

    fn row(&self) -> Vec<String> {
        let cells = |it: &RoundMedians| {
            [
                format!("{:.0}", it.records_per_second),
                format!("{:.2}", it.p50_ms),
                format!("{:.2}", it.p99_ms),
            ]
        };
        [
            &[self.name.to_owned()][..],
            &cells(&self.this),
            &cells(&self.other),
            &[format!("{:.2}", self.ratio)],
        ]
        .concat()
    }
}

impl ComparedApplication {
    pub(super) fn new(delays: &[LatencyHistogram; 2]) -> ComparedApplication {
        let [this, other] = delays.each_ref().map(LatencyHistogram::percentiles);
        let (partitions, records_per_second) =
            (application::PARTITIONS, application::RECORDS_PER_SECOND);
        ComparedApplication { partitions, records_per_second, this, other }
    }

    fn row(&self) -> Vec<String> {
        let cells = |it: &LatencyPercentiles| {
            [
                self.records_per_second.to_string(),
                format!("{:.2}", it.p50),
                format!("{:.2}", it.p99),
            ]
        };
        let name = "application, to a consumer".to_owned();
        [&[name][..], &cells(&self.this), &cells(&self.other), &["-".to_owned()]].concat()
    }
}

impl RoundMedians {
    fn of(reports: &[ThroughputReport]) -> RoundMedians {
        let rounds: Vec<f64> =
            reports.iter().map(|it| it.records_per_second.unwrap_or(0.0).round()).collect();
        RoundMedians {
            records_per_second: median(rounds.clone()),
            p50_ms: median(reports.iter().map(|it| it.latency_ms.p50).collect()),
            p99_ms: median(reports.iter().map(|it| it.latency_ms.p99).collect()),
            rounds,
        }
    }
}

impl ComparisonReport {
    pub(super) fn new(
        arguments: &CompareBench,
        loads: Vec<ComparedLoad>,
        application: ComparedApplication,
    ) -> ComparisonReport {
        let settings = object(json!({
            "this": arguments.bootstrap,
            "other": arguments.other,
            "replicas": arguments.replicas,
            "rounds": arguments.rounds,
            "seconds": arguments.seconds,
        }));
        ComparisonReport {
            bench: "compare",
            settings,
            machine: MachineInfo::detect(None),
            loads,
            application,
        }
    }

    pub fn print(&self, format: OutputFormat) -> Result<(), Failure> {
        let header = ["LOAD", "THIS/S", "P50 MS", "P99 MS", "OTHER/S", "P50 MS", "P99 MS", "RATIO"];
        let rows = self.loads.iter().map(ComparedLoad::row).chain([self.application.row()]);
        let rows = table(&header, &[1, 2, 3, 4, 5, 6, 7], rows);
        print(self, (self.bench, &self.settings, &self.machine), vec![String::new(), rows], format)
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}
