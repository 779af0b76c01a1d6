//! Keeps the `:upgrade` functions of a trigger in order. Each expects the state that the one before it returns.

use super::KIND;
use pyralog_batuta::{Declarations, TriggerDeclaration};
use pyralog_durable::{DurableActors, FeedSpec};
use pyralog_model::{ApiError, ErrorCode};
use std::sync::Arc;
use tokio::sync::Semaphore;

pub(super) fn upgrade_hash(trigger: &TriggerDeclaration) -> Option<u64> {
    trigger.upgrade.as_ref().map(|(text, _)| twox_hash::XxHash3_64::oneshot(text.as_bytes()))
}

/// Refuses a change that would replace or remove an `:upgrade` before all partitions have run it. `new` are the
/// triggers after the change.
pub async fn check_upgrades(
    actors: &DurableActors,
    program: &str,
    current: &Declarations,
    new: &[TriggerDeclaration],
) -> Result<(), ApiError> {
    for trigger in &current.triggers {
        let TriggerDeclaration { name, log, .. } = trigger;
        let Some(upgrade) = upgrade_hash(trigger) else { continue };
        let next = new.iter().find(|it| it.name == *name && it.log == *log);
        if next.and_then(upgrade_hash) == Some(upgrade) {
            continue;
        }
        let spec = FeedSpec {
            kind: KIND,
            program: program.to_owned(),
            name: name.clone(),
            log: log.clone(),
            version: 0,
            permits: Arc::new(Semaphore::new(0)),
            report: Arc::new(|_| {}),
        };
        if let Some(partition) = actors.wait_for_feed_upgrade(&spec, upgrade).await.first() {
            let message = format!(
                "partition {partition} has not yet run the current :upgrade of the trigger `{name}`, and this \
                 change ends it; let the current version run and try again, or use `pyralog batuta \
                 rollback {program}` if that :upgrade must not run"
            );
            return Err(ApiError::new(ErrorCode::ProgramInvalid, message));
        }
    }
    Ok(())
}
