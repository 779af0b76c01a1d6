//! `pyralog mirror`: copies topics and groups from another cluster, and promotes them.

mod report;
mod verify;

pub use report::describe_plan;

use crate::client::{ApiClient, block_on, encode_path_segment};
use crate::flags::{ApiFlags, parse_key_value};
use clap::{Args, Subcommand};
use pyralog_api::{
    CreateMirrorRequest, MirrorList, MirrorPlan, MirrorStatus, PromoteMirrorRequest,
    ResumeMirrorRequest,
};
use pyralog_model::ErrorCode;
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output::print_note;
use pyralog_text::size::parse_bytes;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const PATH: &str = "/v1/mirrors";
const WATCH_INTERVAL: Duration = Duration::from_secs(2);
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Copy topics and the offsets of groups from the source in NAME.properties
    Create(CreateMirrorArguments),
    /// Show the lag, and the groups that can move
    Status {
        /// The mirror [default: all, without their groups]
        name: Option<String>,
        /// Show the progress until no log has a lag
        #[arg(long, requires = "name")]
        wait: bool,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Compare the records of both sides
    Verify {
        #[command(flatten)]
        target: MirrorTarget,
        /// Only this log; may be repeated [default: all that are not promoted]
        #[arg(long = "log", value_name = "NAME")]
        logs: Vec<String>,
    },
    /// Stop copying, and let clients write. Stop the producers at the source first
    Promote {
        #[command(flatten)]
        target: MirrorTarget,
        /// Only this log, or a pattern such as 'orders*'; may be repeated [default: all]
        #[arg(long = "log", value_name = "NAME")]
        logs: Vec<String>,
        /// The source is gone: give up the records that are not copied
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Copy nothing until `resume`
    Pause(MirrorTarget),
    /// End a pause, and let stopped partitions try again
    Resume {
        #[command(flatten)]
        target: MirrorTarget,
        /// Limit the next two flags to this log or pattern; may be repeated
        #[arg(long = "log", value_name = "NAME")]
        logs: Vec<String>,
        /// Go on without the records or schemas that the source has removed
        #[arg(long)]
        accept_data_loss: bool,
        /// Delete these logs, and copy their topics again
        #[arg(long, requires = "logs")]
        from_scratch: bool,
        /// From now on, copy values of all logs although their ids may mean other schemas here
        #[arg(long)]
        accept_other_schemas: bool,
    },
    /// End a mirror. Its logs stay read-only until they are promoted
    Delete(MirrorTarget),
}

#[derive(Debug, Args)]
pub struct MirrorTarget {
    /// The mirror
    name: String,
    #[command(flatten)]
    api: ApiFlags,
}

#[derive(Debug, Args)]
pub struct CreateMirrorArguments {
    /// Each Pyramid has NAME.properties in its mirror_sources_dir
    name: String,
    /// The topics, such as 'orders*,payments'. Later ones are copied too
    #[arg(long, value_name = "PATTERNS", value_delimiter = ',', default_value = "*")]
    logs: Vec<String>,
    /// The groups whose offsets are copied; '' for none
    #[arg(long, value_name = "PATTERNS", value_delimiter = ',', default_value = "*")]
    groups: Vec<String>,
    /// Show what would be copied, and change nothing
    #[arg(long)]
    check: bool,
    /// Go on although the ids of its schemas mean other schemas here
    #[arg(long)]
    accept_other_schemas: bool,
    /// The bytes per second that each node may fetch, such as 50MB
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    rate: Option<u64>,
    /// Also remove the records that the source has removed from the start of a topic
    #[arg(long)]
    follow_deletes: bool,
    /// The copies of each partition [default: as for any new log]
    #[arg(long, value_name = "NUMBER")]
    replication_factor: Option<u16>,
    /// A setting of the new logs, instead of the source's; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_key_value)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    api: ApiFlags,
}

pub fn run(command: MirrorCommand) -> Result<(), Failure> {
    match command {
        MirrorCommand::Create(arguments) => create(arguments),
        MirrorCommand::Status { name: None, api, .. } => {
            let list: MirrorList = block_on(api.client()?.get(PATH))?;
            api.print(&list, || report::describe_all(&list.mirrors))?;
            list.mirrors.iter().try_for_each(check_none_has_stopped)
        }
        MirrorCommand::Status { name: Some(name), wait, api } => {
            let client = api.client()?.without_timeout();
            if wait {
                block_on(wait_until_current(&client, &name))?;
            }
            let status: MirrorStatus = block_on(client.get(&path_of(&name)))?;
            api.print(&status, || report::describe(&status))?;
            check_none_has_stopped(&status)
        }
        MirrorCommand::Verify { target, logs } => verify::run(&target, &logs),
        MirrorCommand::Promote { target, logs, accept_data_loss } => {
            promote(&target, PromoteMirrorRequest { logs, accept_data_loss })
        }
        MirrorCommand::Pause(target) => target.order("pause", &()),
        MirrorCommand::Resume {
            target,
            logs,
            accept_data_loss,
            from_scratch,
            accept_other_schemas,
        } => target.order(
            "resume",
            &ResumeMirrorRequest { logs, accept_data_loss, from_scratch, accept_other_schemas },
        ),
        MirrorCommand::Delete(MirrorTarget { name, api }) => {
            let status: MirrorStatus = block_on(api.client()?.delete(&path_of(&name)))?;
            api.print(&status, || match status.partitions.is_empty() {
                true => format!("deleted mirror {name}"),
                false => format!(
                    "mirror {name} copies nothing more. Its logs stay read-only until you delete them, or run \
                     `pyralog mirror promote {name} --accept-data-loss`"
                ),
            })
        }
    }
}

/// Sends the request for a new mirror. The source may need some time for many topics.
pub async fn request_mirror(
    client: &ApiClient,
    request: &CreateMirrorRequest,
) -> Result<MirrorPlan, Failure> {
    client.without_timeout().post(PATH, request).await
}

fn create(arguments: CreateMirrorArguments) -> Result<(), Failure> {
    let CreateMirrorArguments {
        name,
        logs,
        groups,
        check,
        accept_other_schemas,
        rate,
        follow_deletes,
        replication_factor,
        settings,
        api,
    } = arguments;
    let patterns = |all: Vec<String>| {
        all.iter().map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).collect()
    };
    let (logs, groups, settings) =
        (patterns(logs), patterns(groups), settings.into_iter().collect());
    let request = CreateMirrorRequest {
        name,
        logs,
        groups,
        rate,
        follow_deletes,
        replication_factor,
        settings,
        check,
        accept_other_schemas,
    };
    let plan = block_on(request_mirror(&api.client()?, &request))?;
    let next = match check {
        true => "Nothing was changed. Without --check, the mirror begins.".to_owned(),
        false => format!(
            "The mirror has begun. `pyralog mirror status {} --wait` shows its progress.",
            request.name
        ),
    };
    api.print(&plan, || format!("{}\n\n{next}", describe_plan(&plan)))
}

fn promote(target: &MirrorTarget, request: PromoteMirrorRequest) -> Result<(), Failure> {
    let before = block_on(summary_of(&target.api.client()?, &target.name))?;
    if !request.accept_data_loss {
        print_note("checking for 5 s that the source gets no records");
    }
    let after = target.post("promote", &request)?;
    target
        .api
        .print(&after, || report::describe_promotion(&before, &after, request.accept_data_loss))
}

/// Ends early if a partition has stopped or the mirror does not run. Each line says what it waits for.
async fn wait_until_current(client: &ApiClient, name: &str) -> Result<(), Failure> {
    let (mut current_rounds, mut ends, mut progress_at) = (0, Vec::new(), Instant::now());
    let (mut first_ends, mut asks_source) = (BTreeMap::new(), false);
    loop {
        // Only the whole status has the partitions that the source has just added.
        asks_source |= current_rounds > 0;
        let status = match asks_source {
            true => client.get(&path_of(name)).await?,
            false => summary_of(client, name).await?,
        };
        let mut is_current = status.logs.iter().all(|log| log.state != "creating");
        for partition in &status.partitions {
            // A busy source may always have an open transaction. Those that began after this command do not count.
            let key = (partition.log.clone(), partition.partition);
            let first_end = partition.source_end.map(|end| *first_ends.entry(key).or_insert(end));
            let awaits_transaction =
                partition.error_code == Some(ErrorCode::SourceActive.to_string());
            is_current &= partition.state == "current"
                || awaits_transaction && partition.end_offset >= first_end;
        }
        // The second round sees a log that was being created during the first.
        current_rounds = if is_current { current_rounds + 1 } else { 0 };
        if current_rounds == 2
            || status.state != "running"
            || check_none_has_stopped(&status).is_err()
        {
            return Ok(());
        }
        let earlier = std::mem::replace(
            &mut ends,
            status.partitions.iter().map(|it| it.end_offset).collect(),
        );
        if earlier != ends {
            progress_at = Instant::now();
        } else if progress_at.elapsed() > STALL_TIMEOUT {
            return Err(Failure::new(
                FailureStatus::Retryable,
                format!("no progress for a minute: {}", report::progress_line(&status)),
            ));
        }
        if !is_current {
            print_note(&report::progress_line(&status));
        }
        tokio::time::sleep(if is_current { WATCH_INTERVAL / 4 } else { WATCH_INTERVAL }).await;
    }
}

/// The status without groups, for which the source is not asked.
async fn summary_of(client: &ApiClient, name: &str) -> Result<MirrorStatus, Failure> {
    match client
        .get::<MirrorList>(PATH)
        .await?
        .mirrors
        .into_iter()
        .find(|mirror| mirror.name == name)
    {
        Some(status) => Ok(status),
        None => client.get(&path_of(name)).await,
    }
}

fn check_none_has_stopped(status: &MirrorStatus) -> Result<(), Failure> {
    match status.partitions.iter().any(|partition| partition.state == "stopped") {
        true => Err(Failure::failed(format!("partitions of mirror {} have stopped", status.name))),
        false => Ok(()),
    }
}

impl MirrorTarget {
    fn post(&self, action: &str, body: &impl Serialize) -> Result<MirrorStatus, Failure> {
        block_on(
            self.api
                .client()?
                .without_timeout()
                .post(&format!("{}/{action}", path_of(&self.name)), body),
        )
    }

    fn order(&self, action: &str, body: &impl Serialize) -> Result<(), Failure> {
        let status = self.post(action, body)?;
        self.api.print(&status, || format!("mirror {} is {}", status.name, status.state))
    }
}

fn path_of(name: &str) -> String {
    format!("{PATH}/{}", encode_path_segment(name))
}

fn parse_rate(text: &str) -> Result<u64, String> {
    parse_bytes(text.trim_end_matches("/s")).ok_or_else(|| "give a size, such as 50MB".to_owned())
}
