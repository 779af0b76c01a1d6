//! Numbers the commands of this process. A *lane* carries one command to an actor at a time, so the
//! actor only has to remember the last reply of each lane.

use crate::ActorIdentity;
use crate::reply_cache::CommandId;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The maximum number of commands in flight from one process to one durable actor. Each lane takes
/// one entry in the actor's reply cache.
const LANES: usize = 5;

/// The lanes of this process, for each actor that has unanswered commands.
#[derive(Debug)]
pub(crate) struct CommandLanes {
    /// A random number for this process.
    session: u64,
    sequence: AtomicU64,
    actors: Mutex<HashMap<ActorIdentity, ActorLanes>>,
}

#[derive(Debug)]
struct ActorLanes {
    permits: Arc<Semaphore>,
    is_used: [bool; LANES],
    /// The number of commands that hold a lane or wait for one.
    commands: usize,
}

/// A permit to send one command. `lane` is `None` while the command waits for a free lane.
pub(crate) struct CommandLane<'a> {
    lanes: &'a CommandLanes,
    actor: &'a ActorIdentity,
    lane: Option<(usize, OwnedSemaphorePermit)>,
}

impl CommandLanes {
    pub(crate) fn new(session: u64) -> CommandLanes {
        CommandLanes { session, sequence: AtomicU64::new(0), actors: Mutex::default() }
    }

    pub(crate) async fn acquire<'a>(&'a self, actor: &'a ActorIdentity) -> CommandLane<'a> {
        let permits = {
            let mut actors = self.actors();
            let lanes = actors.entry(actor.clone()).or_insert_with(|| ActorLanes {
                permits: Arc::new(Semaphore::new(LANES)),
                is_used: [false; LANES],
                commands: 0,
            });
            lanes.commands += 1;
            Arc::clone(&lanes.permits)
        };
        let mut acquired = CommandLane { lanes: self, actor, lane: None };
        let permit = permits.acquire_owned().await.expect("the semaphore is never closed");
        let mut actors = self.actors();
        let is_used = &mut actors.get_mut(actor).expect("this command is counted").is_used;
        let lane = is_used.iter().position(|is_used| !is_used).expect("a permit has a free lane");
        is_used[lane] = true;
        acquired.lane = Some((lane, permit));
        acquired
    }

    fn actors(&self) -> MutexGuard<'_, HashMap<ActorIdentity, ActorLanes>> {
        self.actors.lock().expect("no one panics with the lanes")
    }
}

impl CommandLane<'_> {
    pub(crate) fn next_id(&self) -> CommandId {
        let (lane, _) = self.lane.as_ref().expect("the lane is acquired");
        let sequence = self.lanes.sequence.fetch_add(1, Ordering::Relaxed);
        CommandId::Lane { session: self.lanes.session, lane: *lane as u8, sequence }
    }
}

impl Drop for CommandLane<'_> {
    fn drop(&mut self) {
        let mut actors = self.lanes.actors();
        let lanes = actors.get_mut(self.actor).expect("this command is counted");
        if let Some((lane, _)) = &self.lane {
            lanes.is_used[*lane] = false;
        }
        lanes.commands -= 1;
        if lanes.commands == 0 {
            actors.remove(self.actor);
        }
    }
}
