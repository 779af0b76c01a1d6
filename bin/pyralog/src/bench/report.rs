//! The reports of benchmarks, as JSON or as text.

use super::LatencyHistogram;
use super::latency::LatencyPercentiles;
use super::machine::MachineInfo;
use pyralog_client::flags::OutputFormat;
use pyralog_text::failure::Failure;
use pyralog_text::output;
use serde::Serialize;
use serde_json::{Map, Number, Value};
use std::path::Path;
use std::time::Duration;

/// The result of a benchmark that moves records or bytes.
#[derive(Debug, Clone, Serialize)]
pub struct ThroughputReport {
    /// Name of the benchmark: `produce`, `consume` or `disk`.
    pub bench: &'static str,
    pub settings: Map<String, Value>,
    pub machine: MachineInfo,
    /// Time from the first request to the last response, in seconds.
    pub seconds: f64,
    /// Records that were acknowledged or read. `bench disk` has none.
    pub records: Option<u64>,
    /// Bytes that were acknowledged, read or synced. Batch headers are included.
    pub bytes: u64,
    /// Number of requests or synced writes.
    pub operations: u64,
    pub records_per_second: Option<f64>,
    /// Throughput in 10⁶ bytes per second.
    pub megabytes_per_second: f64,
    /// Latency of one request, or of one write with its sync.
    pub latency_ms: LatencyPercentiles,
}

impl ThroughputReport {
    /// Calculates rates and percentiles. `dir` is a directory on the measured disk.
    pub fn new(
        bench: &'static str,
        settings: Value,
        dir: Option<&Path>,
        elapsed: Duration,
        (records, bytes): (Option<u64>, u64),
        latency: &LatencyHistogram,
    ) -> ThroughputReport {
        // Avoid a division by zero.
        let seconds = elapsed.as_secs_f64().max(1e-9);
        ThroughputReport {
            bench,
            settings: object(settings),
            machine: MachineInfo::detect(dir),
            seconds,
            records,
            bytes,
            operations: latency.count(),
            records_per_second: records.map(|records| records as f64 / seconds),
            megabytes_per_second: bytes as f64 / 1e6 / seconds,
            latency_ms: latency.percentiles(),
        }
    }

    pub fn print(&self, format: OutputFormat) -> Result<(), Failure> {
        let mut results = vec![format!("rate     {:.1} MB/s", self.megabytes_per_second)];
        if let (Some(records), Some(rate)) = (self.records, self.records_per_second) {
            results.push(format!("records  {records}, {rate:.0}/s"));
        }
        results.push(format!(
            "total    {} in {:.2} s, {} operations",
            output::format_size(self.bytes),
            self.seconds,
            self.operations
        ));
        results.push(format!("latency  {}", self.latency_ms));
        print(self, (self.bench, &self.settings, &self.machine), results, format)
    }
}

/// The result of a benchmark that consists of named figures.
#[derive(Debug, Clone, Serialize)]
pub struct MeasurementReport {
    /// Name of the benchmark, such as `ids`, `counters` or `link`.
    pub bench: &'static str,
    pub settings: Map<String, Value>,
    pub machine: MachineInfo,
    /// Figures by name. The last word of a name is the unit.
    pub figures: Map<String, Value>,
}

impl MeasurementReport {
    /// A report without figures. `dir` is a directory on the measured disk.
    pub fn new(bench: &'static str, settings: Value, dir: Option<&Path>) -> MeasurementReport {
        let machine = MachineInfo::detect(dir);
        MeasurementReport { bench, settings: object(settings), machine, figures: Map::new() }
    }

    pub fn with_value(mut self, name: &str, figure: f64) -> MeasurementReport {
        // No run is reproducible to more than four digits.
        let digits = 3 - figure.abs().max(1e-3).log10().floor() as i32;
        let scale = 10f64.powi(digits.clamp(0, 6));
        let rounded = Number::from_f64((figure * scale).round() / scale);
        self.figures.insert(name.to_owned(), rounded.map_or(Value::Null, Value::Number));
        self
    }

    pub fn print(&self, format: OutputFormat) -> Result<(), Failure> {
        let width = self.figures.keys().map(String::len).max().unwrap_or(0);
        let line = |(name, value): (&String, &Value)| {
            format!("{:width$}  {:>12}", name.replace('_', " "), value.to_string())
        };
        let results = self.figures.iter().map(line).collect();
        print(self, (self.bench, &self.settings, &self.machine), results, format)
    }
}

pub(super) fn object(settings: Value) -> Map<String, Value> {
    let Value::Object(settings) = settings else { unreachable!("settings are an object") };
    settings
}

/// Prints a report as JSON, or its head and `results` as text.
pub(super) fn print(
    report: &impl Serialize,
    (bench, settings, machine): (&str, &Map<String, Value>, &MachineInfo),
    results: Vec<String>,
    format: OutputFormat,
) -> Result<(), Failure> {
    if format == OutputFormat::Json {
        return output::print_json(report);
    }
    let settings: Vec<_> = settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let filesystem = machine.filesystem.as_ref().map(|name| format!(", {name}"));
    let mut lines = vec![
        format!("bench    {bench} {}", settings.join(" ")),
        format!(
            "machine  {} × {}, Linux {}{}",
            machine.cores,
            machine.cpu,
            machine.kernel,
            filesystem.unwrap_or_default()
        ),
    ];
    lines.extend(results);
    if machine.debug_build {
        lines.push("warning  this is a debug build; its figures are meaningless".into());
    }
    output::print_line(lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn figures_keep_four_digits() {
        let report = MeasurementReport::new("ids", json!({}), None)
            .with_value("small_ns", 0.123_456)
            .with_value("large_per_second", 12_345_678.9)
            .with_value("none", f64::NAN);
        assert_eq!(report.figures["small_ns"], json!(0.1235));
        assert_eq!(report.figures["large_per_second"], json!(12_345_679.0));
        assert_eq!(report.figures["none"], Value::Null);
    }
}
