//! An actor that is blocked for a while, with more messages than a shard keeps in memory. They must be parked, and
//! then arrive once and in order.

use super::reads::answered;
use crate::cluster::Cluster;
use crate::report::{count, require};
use crate::world::NodeProcess;
use pyralog_api::WaitingAction;
use pyralog_durable::{ActorIdentity, CommandEffects, DurableActor};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const MESSAGES: u64 = 1_100;
/// This deposit to the first account sends the messages.
const SENDING_DEPOSIT: u64 = 3;
const KEY: &str = "only";
const TIMEOUT: Duration = Duration::from_secs(2);

// All nodes of a run are in this process.
static IS_USED: AtomicBool = AtomicBool::new(false);
static IS_BLOCKED: AtomicBool = AtomicBool::new(true);

/// Counts the numbers that arrive, and those that arrive in their turn.
pub struct Blocked;

impl DurableActor for Blocked {
    const KIND: &'static str = "blocked";
    type State = (u64, u64);
    type Command = u64;
    type Event = u64;
    type Reply = ();

    fn decide(_: &(u64, u64), number: u64, effects: &mut CommandEffects<u64>) {
        if IS_BLOCKED.load(Ordering::Relaxed) {
            effects.append("missing", None, "");
        }
        effects.event(number);
    }

    fn apply((all, in_turn): &mut (u64, u64), number: &u64) {
        (*all, *in_turn) = (*all + 1, *in_turn + u64::from(number == all));
    }
}

/// A part of each deposit to the first account.
pub fn send_with_deposit(balance: u64, effects: &mut CommandEffects<u64>) {
    if balance == SENDING_DEPOSIT && IS_USED.load(Ordering::Relaxed) {
        (0..MESSAGES).for_each(|number| effects.send::<Blocked>(KEY, number));
    }
}

fn identity() -> ActorIdentity {
    ActorIdentity::new(Blocked::KIND, KEY).expect("it is valid")
}

/// Decides for the whole run, so it must come before the first deposit.
pub fn use_in_some_runs(cluster: &Cluster) {
    static IS_DECIDED: AtomicBool = AtomicBool::new(false);
    if !IS_DECIDED.swap(true, Ordering::Relaxed) {
        IS_USED.store(cluster.random.chance(50), Ordering::Relaxed);
    }
}

/// Ends the block some time after messages are parked.
pub async fn release(cluster: Rc<Cluster>) {
    while IS_USED.load(Ordering::Relaxed) && !cluster.is_ending.get() {
        cluster.pause_client(500..2_000).await;
        let Some(process) = cluster.any_process() else { continue };
        let list = process.call(|tree| async move {
            tree.durable.expect("a Pyramid").waiting(&identity()).await
        });
        if let Some(Ok(list)) = list.await
            && list.items.iter().any(|item| item.id.starts_with('p'))
        {
            count("blocked actors with parked messages");
            cluster.random.sleep(0..5_000).await;
            return end_block(&process).await;
        }
    }
}

async fn end_block(process: &NodeProcess) {
    IS_BLOCKED.store(false, Ordering::Relaxed);
    // Without this request the shard tries again after its pause.
    let _ = process
        .call(|tree| async move {
            tree.durable
                .expect("a Pyramid")
                .act_on_waiting(&identity(), WaitingAction::Retry {})
                .await
        })
        .await;
}

/// Fails until all messages have arrived. `deposits` are the acknowledged ones of the first account.
pub async fn check_arrivals(process: &NodeProcess, deposits: u64) -> Result<(), String> {
    if deposits < SENDING_DEPOSIT || !IS_USED.load(Ordering::Relaxed) {
        return Ok(());
    }
    end_block(process).await;
    let state = process.call(|tree| async move {
        tree.durable.expect("a Pyramid").durable::<Blocked>(KEY).state(TIMEOUT).await
    });
    let (all, in_turn) = answered(state.await)?;
    require!(
        all == in_turn && all <= MESSAGES,
        "MESSAGE: {in_turn} of {all} parked messages are in order"
    );
    (all == MESSAGES)
        .then_some(())
        .ok_or_else(|| format!("MESSAGE: {all} of {MESSAGES} parked messages"))
}
