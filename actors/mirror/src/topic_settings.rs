//! The settings that a log takes from its topic. Replicas, durability and tiering are local choices.

use crate::source::{AskSettings, SourceClient, SourceMetadata, source_unavailable};
use pyralog_directory::{Directory, FeatureLevel};
use pyralog_model::{ApiError, ErrorCode, KEY_ORDER, LogSettings};
use std::collections::BTreeMap;

pub(crate) const COPIED_KEYS: [&str; 14] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    KEY_ORDER,
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];
pub(crate) const TOPICS_PER_REQUEST: usize = 500;
/// No valid value of these keys is longer, and the directory stores them.
const VALUE_BYTES_MAX: usize = 32;

pub(crate) type Settings = BTreeMap<String, String>;

/// The settings of one topic.
#[derive(Debug, Clone, Default)]
pub(crate) struct TopicSettings {
    pub(crate) copied: Settings,
    /// Why the others are left out.
    pub(crate) refused: Vec<String>,
}

/// The settings of each of these topics, in order.
pub(crate) async fn settings_of(
    source: &SourceClient,
    metadata: &SourceMetadata,
    topics: &[&str],
    directory: &Directory,
) -> Result<Vec<Result<TopicSettings, ApiError>>, ApiError> {
    let mut all = Vec::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        let mut answers = Err(source_unavailable("the source names no broker"));
        for address in metadata.brokers.values() {
            if answers.as_ref().is_err_and(|error| error.code == ErrorCode::SourceUnavailable) {
                answers =
                    source.call(address, &AskSettings { topics: chunk, keys: &COPIED_KEYS }).await;
            }
        }
        match answers {
            Err(error) if error.code == ErrorCode::NotSupported => {
                let refused =
                    vec!["the source does not tell the settings of its topics".to_owned()];
                all.extend(
                    chunk.iter().map(|_| {
                        Ok(TopicSettings { refused: refused.clone(), ..Default::default() })
                    }),
                );
            }
            answers => {
                let mut answers = answers?;
                all.extend(chunk.iter().map(|topic| {
                    let answer = answers
                        .remove(*topic)
                        .unwrap_or_else(|| Err(source_unavailable("the source has left them out")));
                    let explain = |it: ApiError| {
                        ApiError::new(
                            it.code,
                            format!("the settings of topic '{topic}' are unknown: {it}"),
                        )
                    };
                    answer.map(|settings| usable(topic, settings, directory)).map_err(explain)
                }));
            }
        }
    }
    Ok(all)
}

fn usable(topic: &str, mut settings: Settings, directory: &Directory) -> TopicSettings {
    // Copies have other ids. Below that level, timestamps decide without a setting.
    let stores_order = directory.supported_level() >= FeatureLevel::COMPARED_TIMES;
    settings.retain(|key, value| key != KEY_ORDER || (stores_order && value == "timestamp"));
    let mut usable = TopicSettings::default();
    for (key, value) in settings {
        match LogSettings::default().set(&key, &value) {
            Ok(()) if value.len() <= VALUE_BYTES_MAX => _ = usable.copied.insert(key, value),
            Ok(()) => usable
                .refused
                .push(format!("{key} of topic '{topic}' is not copied: its value is too long")),
            Err(error) => usable.refused.push(format!(
                "{key} of topic '{topic}' is not copied: {:.200}",
                error.to_string()
            )),
        }
    }
    usable
}

/// For how long a topic keeps its tombstones. `None` if it is not compacted.
pub(crate) fn tombstone_ms(copied: &Settings) -> Option<i64> {
    copied.get("cleanup.policy").filter(|policy| policy.contains("compact"))?;
    let default_ms = || LogSettings::default().cleanup.delete_retention_ms as i64;
    Some(
        copied.get("delete.retention.ms").and_then(|ms| ms.parse().ok()).unwrap_or_else(default_ms),
    )
}
