//! `pyralog quota`: the bytes per second of users.

use crate::client::block_on;
use crate::flags::ApiFlags;
use bytesize::ByteSize;
use clap::{ArgGroup, Subcommand};
use pyralog_api::{QuotaList, UserQuota};
use pyralog_text::failure::Failure;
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

pub fn run(command: QuotaCommand) -> Result<(), Failure> {
    let (QuotaList { quotas }, api) = match command {
        QuotaCommand::List { api } => (block_on(api.client()?.get("/v1/quotas"))?, api),
        QuotaCommand::Set { user, produce, consume, api, .. } => {
            let [producer_byte_rate, consumer_byte_rate] =
                [produce, consume].map(|rate| rate.map(|it| it.as_u64()));
            let quota = UserQuota { user, producer_byte_rate, consumer_byte_rate };
            (block_on(api.client()?.post("/v1/quotas", &quota))?, api)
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
