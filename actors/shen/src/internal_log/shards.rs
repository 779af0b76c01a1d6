//! Internal logs whose partitions are *shards*: the hash of a name selects one, and an actor serves it.
//! Their number is chosen when the log is created. It grows only if their owner can split them.

use super::InternalLog;
use crate::view::LogMetadata;
use pyralog_behaviour::{ChildSpec, Restart, StartChildError, SupervisorMessage, SupervisorSpec};
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, ErrorCode, LogSettings, PartitionId};
use ractor::{ActorProcessingErr, ActorRef, call};
use std::sync::Arc;

/// The default, and the lowest number. Below feature level 3 it is the only one.
pub const SHARDS_DEFAULT: u32 = 16;
/// Every Pyramid has an idle actor for each shard.
pub const SHARDS_MAX: u32 = 256;

impl InternalLog {
    /// Like `create`, with the configured number of shards.
    ///
    /// # Errors
    /// As `create`; `not-supported` if a node prevents the feature level.
    pub async fn create_with_shards(&self, settings: LogSettings) -> Result<(), ApiError> {
        let shards = self.shen.view().settings().shards;
        if shards != SHARDS_DEFAULT && self.shen.view().log(self.name).is_none() {
            let feature = format!("shards = {shards}");
            self.shen.admin().require_level(FeatureLevel::PROPERTIES, &feature).await?;
        }
        self.create(shards, settings).await
    }

    /// The number of shards, if the log exists.
    pub fn shards(&self) -> Option<u32> {
        self.metadata().map(|log| log.partitions)
    }

    /// The number of shards before the first split, if the log exists.
    pub fn first_shards(&self) -> Option<u32> {
        self.metadata().map(|log| log.settings.first_shards().unwrap_or(log.partitions))
    }

    /// Waits until the log exists. Returns its number of shards.
    pub async fn wait_for_shards(&self) -> u32 {
        self.wait_for_shards_above(0).await
    }

    /// Waits until the log has more shards than `known`. Returns their number.
    pub async fn wait_for_shards_above(&self, known: u32) -> u32 {
        let mut directory = self.shen.view().watch_directory();
        loop {
            if let Some(shards) = self.shards().filter(|shards| *shards > known) {
                return shards;
            }
            directory.changed().await.expect("the façade has the sender");
        }
    }

    /// Checks that doubling the shards gives `total`.
    ///
    /// # Errors
    /// `partitions-invalid`.
    pub fn check_shards(&self, total: u32) -> Result<Arc<LogMetadata>, ApiError> {
        let log = self.metadata().ok_or_else(|| ApiError::unavailable("the directory"))?;
        let doubled = std::iter::successors(Some(log.partitions * 2), |it| Some(it * 2));
        let allowed: Vec<u32> = doubled.take_while(|it| *it <= SHARDS_MAX).collect();
        if !allowed.contains(&total) {
            let remedy = match allowed.is_empty() {
                true => String::new(),
                false => format!("; choose one of {allowed:?}"),
            };
            let message = format!(
                "{} has {} shards, which can only be doubled, up to {SHARDS_MAX}{remedy}",
                self.name, log.partitions
            );
            return Err(ApiError::new(ErrorCode::PartitionsInvalid, message));
        }
        Ok(log)
    }

    /// Adds partitions until the log has `total`. Its shards must then split themselves.
    ///
    /// # Errors
    /// As `check_shards` and `add_partitions`; `not-supported` if a node prevents the feature level.
    pub async fn add_shards(&self, total: u32) -> Result<(), ApiError> {
        let (log, admin) = (self.check_shards(total)?, self.shen.admin());
        // A parent waits for its child. So the loss of a child's only copy would stop both for good.
        let directory = self.shen.view().directory();
        let nodes_of_parent = |child: u32| {
            let parent = PartitionId::new(log.number.0, child % log.partitions);
            Some(
                directory
                    .placement(parent)
                    .filter(|_| log.replication_factor == 1)?
                    .replicas
                    .iter()
                    .copied()
                    .take(1)
                    .collect(),
            )
        };
        let nodes: Option<Vec<_>> = (log.partitions..total).map(nodes_of_parent).collect();
        admin.add_partitions_on(log.number, total, nodes.clone(), true).await?;
        admin.require_level(FeatureLevel::SPLIT_SHARDS, "splitting shards").await?;
        admin.keep_first_shards(log.number).await?;
        admin.add_partitions_on(log.number, total, nodes, false).await
    }

    /// A supervisor with a child for each shard. The first 16 start at once, and further ones when the
    /// log has them.
    pub fn shard_supervisor(
        &self,
        child: impl Fn(u32) -> ChildSpec + Send + Sync + 'static,
    ) -> SupervisorSpec {
        let first = self.shards().unwrap_or(SHARDS_DEFAULT);
        let mut children: Vec<ChildSpec> = (0..first).map(&child).collect();
        let (log, child) = (self.clone(), Arc::new(child));
        let starter = ChildSpec::task("further-shards", "shard-starter", move |context| {
            let (log, child) = (log.clone(), Arc::clone(&child));
            Ok(async move {
                let mut started = first;
                while started < SHARDS_MAX {
                    let shards = log.wait_for_shards_above(started).await;
                    let further = (started..shards).map(&*child).collect();
                    start_children(context.supervisor().into(), further).await?;
                    started = shards;
                }
                Ok(())
            })
        });
        children.push(starter.restart(Restart::Transient));
        SupervisorSpec { children, ..SupervisorSpec::dynamic() }
    }
}

async fn start_children(
    supervisor: ActorRef<SupervisorMessage>,
    children: Vec<ChildSpec>,
) -> Result<(), ActorProcessingErr> {
    for child in children {
        match call!(supervisor, SupervisorMessage::StartChild, child)
            .map_err(|error| error.to_string())?
        {
            Ok(_) | Err(StartChildError::AlreadyExists(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
