//! `pyralog quota`: the bytes per second of users.

use crate::client::block_on;
use crate::flags::ApiFlags;
use crate::grant::{note_unknown_user, principal};
use bytesize::ByteSize;
use clap::{ArgGroup, Subcommand};
use pyralog_api::{QuotaList, UserQuota};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output;

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Limit the bytes per second of a user on each node; a rate of 0 removes the limit
    #[command(group(ArgGroup::new("rates").required(true).multiple(true)))]
    Set {
        /// Name of the user
        #[arg(required_unless_present = "default")]
        user: Option<String>,
        /// Limit each user who has no quota of its own
        #[arg(long, conflicts_with = "user")]
        default: bool,
        /// Limit for writes, such as 10MB
        #[arg(long, value_name = "SIZE", group = "rates")]
        produce: Option<ByteSize>,
        /// Limit for reads
        #[arg(long, value_name = "SIZE", group = "rates")]
        consume: Option<ByteSize>,
        #[command(flatten)]
        api: ApiFlags,
    },
    /// List the quotas
    List {
        #[command(flatten)]
        api: ApiFlags,
    },
}

fn user_name(who: &str) -> Result<String, Failure> {
    let principal = principal(who);
    let name = principal.strip_prefix("User:").filter(|name| !name.contains('*'));
    name.map(str::to_owned).ok_or_else(|| {
        Failure::new(
            FailureStatus::Usage,
            format!("'{who}' is not a user, so it can have no quota"),
        )
        .help("--default limits each user who has no quota of its own")
    })
}

pub fn run(command: QuotaCommand) -> Result<(), Failure> {
    let (QuotaList { quotas }, api) = match command {
        QuotaCommand::List { api } => (block_on(api.client()?.get("/v1/quotas"))?, api),
        QuotaCommand::Set { user, produce, consume, api, .. } => {
            let [producer_byte_rate, consumer_byte_rate] =
                [produce, consume].map(|rate| rate.map(|it| it.as_u64()));
            let (user, client) = (user.as_deref().map(user_name).transpose()?, api.client()?);
            let quota = UserQuota { user, producer_byte_rate, consumer_byte_rate };
            let quotas = block_on(client.post("/v1/quotas", &quota))?;
            quota.user.iter().for_each(|name| note_unknown_user(&client, name));
            (quotas, api)
        }
    };
    let rate = |bytes: Option<u64>| {
        output::or_dash(bytes.map(|bytes| format!("{}/s", output::format_size(bytes))))
    };
    let row = |quota: &UserQuota| {
        vec![
            quota.user.clone().unwrap_or_else(|| "(default)".to_owned()),
            rate(quota.producer_byte_rate),
            rate(quota.consumer_byte_rate),
        ]
    };
    api.print(&quotas, || match quotas.is_empty() {
        true => "no quotas".to_owned(),
        false => output::table(&["user", "produce", "consume"], &[1, 2], quotas.iter().map(row)),
    })
}
