//! `pyralog actors waiting | retry | drop`: the messages, requests and timers of a durable actor.

use crate::client::{ApiClient, block_on, encode_path_segment};
use crate::flags::ApiFlags;
use crate::get::format_time;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use pyralog_api::{DroppedItems, WaitingAction, WaitingItem, WaitingKind, WaitingList};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output::{self, format_count, or_dash};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// `--all` gives up after this time without progress. A postponed request usually returns within 30 s.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(40);
const PAUSE: Duration = Duration::from_millis(200);
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Subcommand)]
pub enum WaitingCommand {
    /// List the messages, HTTP requests and timers that wait for a durable actor
    Waiting(DurableActor),
    /// Try the waiting messages and HTTP requests of a durable actor again now
    Retry(DurableActor),
    /// Drop waiting items. A message goes to actors.dead, and a request ends with an error
    #[command(group(ArgGroup::new("items").required(true)))]
    Drop {
        #[command(flatten)]
        actor: DurableActor,
        /// Ids from `pyralog actors waiting`
        #[arg(value_name = "ID", group = "items")]
        ids: Vec<String>,
        /// Drop items of this kind until none waits
        #[arg(long, value_name = "KIND", group = "items")]
        all: Option<DroppedKind>,
    },
}

#[derive(Debug, Args)]
pub struct DurableActor {
    /// KIND/KEY of the actor
    name: String,
    #[command(flatten)]
    api: ApiFlags,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum DroppedKind {
    Messages,
    Requests,
    Timers,
}

pub fn run(command: WaitingCommand) -> Result<(), Failure> {
    match command {
        WaitingCommand::Waiting(actor) => {
            let list: WaitingList = block_on(actor.api.client()?.get(&actor.path()))?;
            actor.api.print(&list, || describe(&list))
        }
        WaitingCommand::Retry(actor) => {
            let done: DroppedItems =
                block_on(actor.api.client()?.post(&actor.path(), &WaitingAction::Retry {}))?;
            actor.api.print(&done, || {
                "trying again; `pyralog actors waiting` shows what is left".to_owned()
            })
        }
        WaitingCommand::Drop { actor, ids, all } => {
            let (client, path) = (actor.api.client()?, actor.path());
            let dropped = match all {
                Some(kind) => block_on(drop_all(&client, &path, kind))?,
                None => block_on(drop_each(&client, &path, ids))?,
            };
            let document = serde_json::json!({ "dropped": dropped });
            actor.api.print(&document, || format!("dropped {}", format_count(dropped, "item")))
        }
    }
}

impl DurableActor {
    fn path(&self) -> String {
        format!("/v1/waiting/{}", encode_path_segment(&self.name))
    }
}

async fn drop_each(client: &ApiClient, path: &str, mut ids: Vec<String>) -> Result<u64, Failure> {
    let DroppedItems { dropped } =
        client.post(path, &WaitingAction::Drop { ids: ids.clone() }).await?;
    ids.retain(|id| !dropped.contains(id));
    match ids.is_empty() {
        true => Ok(dropped.len() as u64),
        false => Err(not_dropped(dropped.len() as u64, &ids.join(", "))),
    }
}

async fn drop_all(client: &ApiClient, path: &str, kind: DroppedKind) -> Result<u64, Failure> {
    let kind = match kind {
        DroppedKind::Messages => WaitingKind::Message,
        DroppedKind::Requests => WaitingKind::Request,
        DroppedKind::Timers => WaitingKind::Timer,
    };
    let (mut count, mut progressed, mut reported) = (0, Instant::now(), Instant::now());
    loop {
        let WaitingList { items, .. } = client.get(path).await?;
        let ids: Vec<_> = items.into_iter().filter(|it| it.kind == kind).map(|it| it.id).collect();
        if ids.is_empty() {
            return Ok(count);
        }
        let DroppedItems { dropped } = client.post(path, &WaitingAction::Drop { ids }).await?;
        count += dropped.len() as u64;
        if !dropped.is_empty() {
            progressed = Instant::now();
        } else if progressed.elapsed() < PROGRESS_TIMEOUT {
            sleep(PAUSE).await;
        } else {
            return Err(not_dropped(count, "all"));
        }
        if reported.elapsed() >= REPORT_INTERVAL {
            output::print_note(&format!("dropped {} so far", format_count(count, "item")));
            reported = Instant::now();
        }
    }
}

fn not_dropped(count: u64, what: &str) -> Failure {
    let message = format!("dropped {}, but not {what}", format_count(count, "item"));
    Failure::new(FailureStatus::Failed, message).help(
        "an item cannot be dropped while it is delayed, or on the disk behind those of other \
         actors; `pyralog actors waiting` shows what is left",
    )
}

fn describe(list: &WaitingList) -> String {
    if list.items.is_empty() {
        return "nothing waits for this actor".to_owned();
    }
    let row = |it: &WaitingItem| {
        let kind = match it.kind {
            WaitingKind::Message => "message",
            WaitingKind::Request => "request",
            WaitingKind::Timer => "timer",
            WaitingKind::DelayedMessage => "delayed-message",
        };
        vec![
            it.id.clone(),
            kind.to_owned(),
            or_dash(it.due_ms.map(format_time)),
            or_dash(it.text.as_ref()),
        ]
    };
    let table = output::table(&["id", "kind", "due", "text"], &[], list.items.iter().map(row));
    table + if list.complete { "" } else { "\n\nthese are only the first ones" }
}
