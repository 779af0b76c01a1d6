//! The supervisor of some feeds. It has a driver for each of their partitions.

use super::driver::{DriverArguments, FeedDriver};
use super::{FeedListing, FeedSpec};
use crate::DurableActors;
use futures::StreamExt;
use futures::stream::BoxStream;
use pyralog_behaviour::{
    ChildSpec, RestartIntensity, StartChildError, SupervisorMessage, SupervisorSpec,
};
use pyralog_model::PartitionId;
use ractor::{Actor, ActorProcessingErr, ActorRef, call};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Mutex;

/// The drivers by their ids in the tree. It outlives a restart of the starter.
type RunningDrivers = Arc<Mutex<BTreeMap<String, DriverArguments>>>;

/// A supervisor with this id. `specs` returns the feeds that should run now, and then each change.
pub fn feeds_child(
    id: &str,
    actors: &DurableActors,
    specs: impl Fn() -> BoxStream<'static, Vec<FeedSpec>> + Send + Sync + 'static,
) -> ChildSpec {
    let (actors, specs) = (actors.clone(), Arc::new(specs));
    ChildSpec::supervisor(id, move |_| {
        let (actors, specs, running) =
            (actors.clone(), Arc::clone(&specs), RunningDrivers::default());
        let starter = ChildSpec::task("_starter", "trigger-starter", move |context| {
            Ok(follow(actors.clone(), specs(), context.supervisor().into(), Arc::clone(&running)))
        });
        SupervisorSpec { children: vec![starter], ..SupervisorSpec::dynamic() }
            .intensity(RestartIntensity::unlimited())
    })
}

async fn follow(
    actors: DurableActors,
    mut changes: BoxStream<'static, Vec<FeedSpec>>,
    supervisor: ActorRef<SupervisorMessage>,
    running: RunningDrivers,
) -> Result<(), ActorProcessingErr> {
    let (mut running, mut directory) =
        (running.lock().await, actors.0.shen.view().watch_directory());
    let mut specs = changes.next().await.unwrap_or_default();
    loop {
        let wanted = wanted_drivers(&actors, &specs);
        let is_kept = |id: &String, old: &DriverArguments| {
            wanted
                .get(id)
                .is_some_and(|new| (&new.actor, new.partition) == (&old.actor, old.partition))
        };
        let ended: Vec<String> = running
            .iter()
            .filter(|(id, old)| !is_kept(id, old))
            .map(|(id, _)| id.clone())
            .collect();
        for id in ended {
            call!(supervisor, SupervisorMessage::StopChild, id.clone())
                .map_err(|error| error.to_string())?;
            running.remove(&id);
        }
        for (id, arguments) in wanted {
            match running.get(&id) {
                None => start_driver(&supervisor, &id, arguments.clone()).await?,
                Some(old) if old.spec.version != arguments.spec.version => {
                    actors.0.feeds.wake(&arguments.actor)
                }
                Some(_) => {}
            }
            running.insert(id, arguments);
        }
        tokio::select! {
            changed = changes.next() => specs = changed.ok_or("the feeds have ended")?,
            changed = directory.changed(), if !specs.is_empty() => changed?,
        }
    }
}

/// A feed whose log does not exist has one driver, which says so.
fn wanted_drivers(actors: &DurableActors, specs: &[FeedSpec]) -> BTreeMap<String, DriverArguments> {
    let mut wanted = BTreeMap::new();
    for spec in specs {
        let (log, feed) = (actors.0.shen.view().log(&spec.log), FeedListing::of(spec));
        for number in 0..log.as_ref().map_or(1, |log| log.partitions) {
            let Ok(actor) = feed.actor(number).inspect_err(|error| (spec.report)(&error.message))
            else {
                break;
            };
            let partition = log.as_ref().map(|log| PartitionId::new(log.number.0, number));
            let arguments = DriverArguments {
                actors: actors.clone(),
                spec: spec.clone(),
                actor,
                number,
                partition,
            };
            wanted.insert(format!("{}:{number}", spec.name.replace('/', ":")), arguments);
        }
    }
    wanted
}

async fn start_driver(
    supervisor: &ActorRef<SupervisorMessage>,
    id: &str,
    arguments: DriverArguments,
) -> Result<(), ActorProcessingErr> {
    let child = ChildSpec::new(id, "trigger", move |context| {
        Actor::spawn_linked(
            None,
            FeedDriver,
            (arguments.clone(), context.vitals()),
            context.supervisor(),
        )
    });
    match call!(supervisor, SupervisorMessage::StartChild, child)
        .map_err(|error| error.to_string())?
    {
        Ok(_) | Err(StartChildError::AlreadyExists(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
