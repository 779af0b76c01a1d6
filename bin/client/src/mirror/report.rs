//! The plans and the states of mirrors as text. Much of it comes from the source, so each line is escaped.

use pyralog_api::{MirrorPlan, MirrorStatus, MirroredLogStatus, MirroredPartition, PlannedLog};
use pyralog_text::output::{escape_control, format_count, or_dash, table};
use std::collections::BTreeMap;

/// More errors of partitions are only counted.
const ERRORS_MAX: usize = 10;

/// What a new mirror copies.
pub fn describe_plan(plan: &MirrorPlan) -> String {
    let row = |log: &PlannedLog| {
        let setting = |key| or_dash(log.settings.get(key));
        vec![
            log.name.clone(),
            log.partitions.to_string(),
            log.offsets.to_string(),
            setting("cleanup.policy"),
            setting("retention.ms"),
        ]
    };
    let (topics, groups) = (
        format_count(plan.logs.len() as u64, "topic"),
        format_count(plan.groups.len() as u64, "group"),
    );
    let header = ["topic", "partitions", "offsets", "cleanup.policy", "retention.ms"];
    let grants = (!plan.grants.is_empty())
        .then(|| "These commands give this cluster the same ACLs:".to_owned());
    paragraphs([
        lines([format!("cluster {} has {topics} and {groups} to copy", plan.source_cluster)]),
        if plan.logs.is_empty() {
            String::new()
        } else {
            table(&header, &[1, 2, 4], plan.logs.iter().map(row))
        },
        lines((!plan.groups.is_empty()).then(|| format!("groups: {}", plan.groups.join(", ")))),
        lines(plan.notes.iter().map(|note| format!("note: {note}"))),
        lines(grants.into_iter().chain(plan.grants.iter().cloned())),
    ])
}

pub(super) fn describe_all(mirrors: &[MirrorStatus]) -> String {
    match mirrors.is_empty() {
        true => "there is no mirror; `pyralog mirror create` adds one".to_owned(),
        false => paragraphs(mirrors.iter().map(describe)),
    }
}

pub(super) fn describe(status: &MirrorStatus) -> String {
    let log_row = |log: &MirroredLogStatus| {
        let unknown =
            if MirroredPartition::STATES.contains(&log.state.as_str()) { "unknown" } else { "-" };
        vec![
            log.name.clone(),
            log.state.clone(),
            log.partitions.to_string(),
            or_dash(log.percent.map(|percent| format!("{percent} %"))),
            log.lag.map_or(unknown.to_owned(), |lag| lag.to_string()),
            or_dash(log.lag_ms.map(|ms| format!("{:.1} s", ms as f64 / 1e3))),
        ]
    };
    let logs = table(
        &["log", "state", "partitions", "copied", "lag", "behind"],
        &[2, 3, 4, 5],
        status.logs.iter().map(log_row),
    );
    let groups = status
        .groups
        .iter()
        .map(|it| vec![escape_line(&it.name), it.state.clone(), escape_line(&it.reason)]);
    paragraphs([
        lines([format!(
            "mirror {} of cluster {} is {}",
            status.name, status.source_cluster, status.state
        )]),
        if status.logs.is_empty() { "it has no logs".to_owned() } else { logs },
        if status.groups.is_empty() {
            String::new()
        } else {
            table(&["group", "state", "why"], &[], groups)
        },
        lines(
            errors(status)
                .into_iter()
                .chain(status.problems.iter().map(|problem| format!("warning: {problem}"))),
        ),
    ])
}

/// One line for the partitions with the same error. Those that have stopped come first.
fn errors(status: &MirrorStatus) -> Vec<String> {
    let mut by_error = BTreeMap::<_, Vec<&MirroredPartition>>::new();
    for partition in &status.partitions {
        if let Some((code, error)) = partition.error_code.as_ref().zip(partition.error.as_ref()) {
            by_error.entry((&partition.state, code, error)).or_default().push(partition);
        }
    }
    let left_out = by_error.len().saturating_sub(ERRORS_MAX);
    let shown = by_error.into_iter().take(ERRORS_MAX).map(|((state, code, error), partitions)| {
        let more = if partitions.len() > 1 {
            format!(" and {} more", partitions.len() - 1)
        } else {
            String::new()
        };
        format!("{}/{}{more} {state} [{code}]: {error}", partitions[0].log, partitions[0].partition)
    });
    shown
        .chain((left_out > 0).then(|| format!("{left_out} more errors are in sys.mirrors")))
        .collect()
}

pub(super) fn progress_line(status: &MirrorStatus) -> String {
    let current = status.partitions.iter().filter(|it| it.state == "current").count();
    let lag = status
        .partitions
        .iter()
        .map(|it| it.lag)
        .try_fold(0_u64, |sum, lag| Some(sum.saturating_add(lag?)));
    let rest = match (lag, errors(status).first().or(status.problems.first())) {
        (_, Some(error)) => error.clone(),
        (Some(lag), None) => format!("{} to copy", format_count(lag, "offset")),
        (None, None) => "the source is being checked".to_owned(),
    };
    escape_line(&format!("{current} of {} partitions are current; {rest}", status.partitions.len()))
}

/// `before` has the last known lags.
pub(super) fn describe_promotion(
    before: &MirrorStatus,
    after: &MirrorStatus,
    is_forced: bool,
) -> String {
    let is_read_only =
        |status: &MirrorStatus, name: &str| status.partitions.iter().any(|it| it.log == name);
    let promoted = before
        .logs
        .iter()
        .filter(|log| is_read_only(before, &log.name) && !is_read_only(after, &log.name));
    let line = |log: &MirroredLogStatus| {
        let lags = before
            .partitions
            .iter()
            .filter(|it| it.log == log.name)
            .map(|it| Some(it.source_end?.saturating_sub(it.end_offset?)));
        match (is_forced, lags.map(|lag| lag.map(u128::from)).sum::<Option<u128>>()) {
            (false, _) => format!("promoted {}", log.name),
            (true, Some(lag)) => format!(
                "promoted {}; its last known lag is {lag} offsets, and later records of the source are missing too",
                log.name
            ),
            (true, None) => {
                format!("promoted {}; it is unknown how many records it lacks", log.name)
            }
        }
    };
    let text = lines(promoted.map(line));
    let text = if text.is_empty() { "these logs were promoted already".to_owned() } else { text };
    paragraphs([text, lines(after.problems.iter().map(|problem| format!("warning: {problem}")))])
}

fn escape_line(text: &str) -> String {
    escape_control(&text.replace('\n', "\\n")).into_owned()
}

fn lines(all: impl IntoIterator<Item = String>) -> String {
    all.into_iter().map(|line| escape_line(&line)).collect::<Vec<_>>().join("\n")
}

fn paragraphs(all: impl IntoIterator<Item = String>) -> String {
    all.into_iter().filter(|text| !text.is_empty()).collect::<Vec<_>>().join("\n\n")
}
