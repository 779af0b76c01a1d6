//! Copies the setting `pyralog.sources`, which names the logs whose rules also apply to the readers of a log.
//!
//! Pyralog extends the setting before it writes a dead letter of another log. So an answer that follows a fetch covers
//! all its records.

use super::Fetcher;
use crate::source::{AskSettings, BrokerConnection, source_unavailable};
use crate::topic_settings::TOPICS_PER_REQUEST;
use futures::future::try_join_all;
use pyralog_model::{ApiError, ErrorCode, PartitionId};
use std::collections::BTreeMap;

const SOURCES: &str = "pyralog.sources";
/// Each log of Pyralog has this setting, and no topic of another broker does.
const DURABILITY: &str = "pyralog.durability";

impl Fetcher {
    /// Comes between the fetch and the append of these partitions. Those whose rules are not stored begin again.
    pub(super) async fn copy_read_rules(
        &mut self,
        connection: &mut BrokerConnection,
        ids: Vec<PartitionId>,
    ) -> Result<(), ApiError> {
        if !self.may_be_pyralog {
            return Ok(());
        }
        let mut by_topic = BTreeMap::<String, Vec<PartitionId>>::new();
        for id in ids {
            if let Some(copy) = self.copies.get(&id) {
                by_topic.entry(copy.route.source.topic.clone()).or_default().push(id);
            }
        }
        let all = Vec::from_iter(by_topic.keys().map(String::as_str));
        for topics in all.chunks(TOPICS_PER_REQUEST) {
            let request = AskSettings { topics, keys: &[SOURCES, DURABILITY] };
            let mut answers = match connection.call(&request).await {
                Ok(answers)
                    if answers.values().flatten().all(|one| one.contains_key(DURABILITY)) =>
                {
                    answers
                }
                Err(error) if error.code != ErrorCode::NotSupported => return Err(error),
                _ => {
                    self.may_be_pyralog = false;
                    return Ok(());
                }
            };
            for topic in topics {
                let missing = || Err(source_unavailable("the source has left them out"));
                let added = match answers.remove(*topic).unwrap_or_else(missing) {
                    Ok(mut settings) => self.add_sources(topic, settings.remove(SOURCES)).await,
                    Err(error) => Err(error),
                };
                if let Err(error) = added {
                    let message =
                        format!("the settings of topic '{topic}' are not copied: {error}");
                    for id in &by_topic[*topic] {
                        self.fail(*id, ApiError::new(error.code, message.clone()));
                    }
                }
            }
        }
        Ok(())
    }

    /// `names` is the value of the setting at the source.
    async fn add_sources(&mut self, log: &str, names: Option<String>) -> Result<(), ApiError> {
        let Some(names) = names else { return Ok(()) };
        let shen = &self.mirror.node.shen;
        let (admin, own) = (shen.admin(), shen.view().log(log));
        let mut changes = Vec::new();
        for name in names.split(',') {
            if !own.iter().flat_map(|own| own.settings.sources()).any(|known| known == name) {
                changes.push(admin.add_source(log, name));
            }
        }
        try_join_all(changes).await.map(drop)
    }
}
