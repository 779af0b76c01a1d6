//! Internal logs whose partitions are *shards*: the hash of a name selects one, and an actor serves it.
//! Their number is chosen when the log is created, and never changes.

use super::InternalLog;
use pyralog_behaviour::{ChildSpec, Restart, StartChildError, SupervisorMessage, SupervisorSpec};
use pyralog_directory::FeatureLevel;
use pyralog_model::{ApiError, LogSettings};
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

    /// Waits until the log exists. Returns its number of shards.
    pub async fn wait_for_shards(&self) -> u32 {
        let mut directory = self.shen.view().watch_directory();
        loop {
            if let Some(shards) = self.shards() {
                return shards;
            }
            directory.changed().await.expect("the façade has the sender");
        }
    }

    /// A supervisor with a child for each shard. The first 16 start at once, and further ones when the
    /// log exists.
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
                let further = (first..log.wait_for_shards().await).map(&*child).collect();
                start_children(context.supervisor().into(), further).await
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
