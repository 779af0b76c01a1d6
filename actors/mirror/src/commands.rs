//! Pauses, resumes and deletes mirrors.

use crate::mirror::Mirror;
use crate::mirrors::Mirrors;
use crate::orders::MirrorOrder;
use crate::patterns::{is_selected, matches};
use crate::schemas::check_may_replace;
use pyralog_api::{MirrorStatus, ResumeMirrorRequest};
use pyralog_directory::{
    FeatureLevel, MirrorCommand, MirrorStage, MirrorState, MirroredLog, MirroredLogChange,
};
use pyralog_model::{ApiError, ErrorCode, SCHEMAS_LOG};

impl Mirrors {
    /// Stops copying until the mirror is resumed.
    ///
    /// # Errors
    /// There is no such mirror, or the directory cannot be changed.
    pub async fn pause(&self, name: &str) -> Result<MirrorStatus, ApiError> {
        self.set_state(name, MirrorState::Paused).await
    }

    /// Ends a mirror. Its logs stay read-only until they are promoted or deleted.
    ///
    /// # Errors
    /// As `pause`.
    pub async fn delete(&self, name: &str) -> Result<MirrorStatus, ApiError> {
        self.set_state(name, MirrorState::Deleted).await
    }

    /// Ends a pause and the planned promotions that wait, and lets stopped partitions try again.
    ///
    /// # Errors
    /// As `pause`.
    pub async fn resume(
        &self,
        name: &str,
        request: ResumeMirrorRequest,
    ) -> Result<MirrorStatus, ApiError> {
        let mirror = self.mirror(name)?;
        mirror.check_selection(&request.logs)?;
        if request.accept_other_schemas && !mirror.accepts_other_schemas() {
            let admin = self.node.shen.admin();
            admin
                .require_level(
                    FeatureLevel::OTHER_SCHEMAS,
                    "--accept-other-schemas for a running mirror",
                )
                .await?;
            admin.change_mirror(MirrorCommand::AcceptOtherSchemas(name.to_owned())).await?;
            admin.wait_until_pyramids_follow().await;
        }
        if request.from_scratch {
            mirror.delete_logs(&request.logs, request.accept_data_loss).await?;
        }
        let directory = self.node.directory();
        let selected = || {
            mirror.logs(&directory).filter(|(log, _)| is_selected(&request.logs, log.name.as_str()))
        };
        let planned = selected().filter(|(_, log)| {
            matches!(log.stage, MirrorStage::Promoting { is_forced: false, .. })
        });
        let to = MirrorStage::Mirroring;
        let changes = planned
            .map(|(log, it)| (log.name.clone(), MirroredLogChange::Stage { from: it.stage, to }));
        self.node.change_logs(name, changes.collect()).await?;
        let diverged =
            selected().filter(|(_, log)| request.accept_data_loss && !log.diverged.is_empty());
        self.node
            .change_logs(
                name,
                diverged
                    .map(|(log, _)| (log.name.clone(), MirroredLogChange::ForgetDivergence))
                    .collect(),
            )
            .await?;
        let lossy =
            selected().filter(|_| request.accept_data_loss).map(|(log, _)| log.number).collect();
        mirror.ask_all(MirrorOrder::Resume { lossy }).await.check()?;
        self.set_state(name, MirrorState::Running).await
    }

    async fn set_state(&self, name: &str, state: MirrorState) -> Result<MirrorStatus, ApiError> {
        let mirror = self.mirror(name)?;
        if mirror.state() != state {
            self.node
                .shen
                .admin()
                .change_mirror(MirrorCommand::SetState(name.to_owned(), state))
                .await?;
        }
        Ok(mirror.status(None).await)
    }
}

impl Mirror {
    /// Refuses a pattern that matches no log, which is probably a mistake.
    pub(crate) fn check_selection(&self, patterns: &[String]) -> Result<(), ApiError> {
        let directory = self.node.directory();
        let is_used = |pattern: &String| {
            directory.mirrors().logs_of(&self.name).any(|(name, _)| matches(pattern, name.as_str()))
        };
        patterns.iter().find(|pattern| !is_used(pattern)).map_or(Ok(()), |pattern| {
            let message = format!(
                "mirror '{0}' has no log {pattern:?}; `pyralog mirror status {0}` lists its logs",
                self.name
            );
            Err(ApiError::new(ErrorCode::LogNotFound, message))
        })
    }

    /// Deletes logs, and lets the mirror create them again. A log that clients may have written is never deleted.
    async fn delete_logs(&self, patterns: &[String], accepts_loss: bool) -> Result<(), ApiError> {
        let invalid = |message: String| Err(ApiError::new(ErrorCode::RequestInvalid, message));
        let directory = self.node.directory();
        let logs = Vec::from_iter(
            directory
                .mirrors()
                .logs_of(&self.name)
                .filter(|(name, _)| is_selected(patterns, name.as_str())),
        );
        if patterns.is_empty() {
            return invalid("--from-scratch deletes logs; name them with --log".to_owned());
        } else if self.state() == MirrorState::Deleted {
            return invalid(format!(
                "the mirror is deleted; run `pyralog mirror resume {}` first",
                self.name
            ));
        } else if let Some((name, _)) = logs.iter().find(|(name, it)| {
            !matches!(it.stage, MirrorStage::Mirroring | MirrorStage::Replacing)
                && directory.log(name).is_some()
        }) {
            return invalid(format!(
                "log '{name}' is not mirrored any more; delete it first if it shall be replaced"
            ));
        }
        // These may be the last copies of the records.
        let metadata = self.metadata(std::time::Duration::ZERO).await?;
        logs.iter().try_for_each(|(name, _)| metadata.topic(name.as_str()).map(drop))?;
        let has_schemas = logs.iter().any(|(name, _)| name.as_str() == SCHEMAS_LOG);
        if has_schemas && !accepts_loss && !self.accepts_other_schemas() {
            check_may_replace(&self.node.shen, &self.source, &metadata).await?;
        }
        for (name, mirrored) in logs {
            let change = |change| self.node.change_logs(&self.name, vec![(name.clone(), change)]);
            match (directory.log(name), mirrored.stage) {
                (Some(log), from) => {
                    change(MirroredLogChange::Stage { from, to: MirrorStage::Replacing }).await?;
                    match self.node.shen.admin().delete_log(log.number).await {
                        Err(error) if error.code != ErrorCode::LogNotFound => return Err(error),
                        _ => {}
                    }
                }
                (None, MirrorStage::Deleted) => {
                    change(MirroredLogChange::Claim(MirroredLog::new(
                        &self.name,
                        MirrorStage::Mirroring,
                    )))
                    .await?
                }
                (None, _) => {}
            }
        }
        Ok(())
    }
}
