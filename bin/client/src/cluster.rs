//! `pyralog cluster`: shows and changes the settings that all nodes share.

use crate::client::block_on;
use crate::flags::ApiFlags;
use clap::Subcommand;
use jiff::SignedDuration;
use pyralog_api::{ChangeClusterSettingsRequest, ClusterSettingsResponse};
use pyralog_text::failure::{Failure, FailureStatus};
use pyralog_text::output::table;
use pyralog_text::size::parse_bytes;

const PATH: &str = "/v1/cluster/settings";

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the settings of the cluster
    Show {
        #[command(flatten)]
        api: ApiFlags,
    },
    /// Change settings of the cluster
    Set {
        /// repair_after=15m or off, auto_balance=on or off, copy_rate=100MB
        #[arg(required = true, value_name = "KEY=VALUE")]
        settings: Vec<String>,
        #[command(flatten)]
        api: ApiFlags,
    },
}

pub fn run(command: ClusterCommand) -> Result<(), Failure> {
    match command {
        ClusterCommand::Show { api } => print(&api, &block_on(api.client()?.get(PATH))?),
        ClusterCommand::Set { settings, api } => {
            let mut request = ChangeClusterSettingsRequest::default();
            for setting in &settings {
                set(&mut request, setting).map_err(|expected| {
                    Failure::new(FailureStatus::Usage, format!("'{setting}' is not valid"))
                        .help(expected)
                })?;
            }
            print(&api, &block_on(api.client()?.patch(PATH, &request))?)
        }
    }
}

/// The error says what is valid.
fn set(request: &mut ChangeClusterSettingsRequest, setting: &str) -> Result<(), &'static str> {
    let (key, value) = setting.split_once('=').unwrap_or((setting, ""));
    match (key.replace('-', "_").as_str(), value) {
        ("repair_after", "off") => request.repair_after_ms = Some(0),
        ("repair_after", time) => {
            let millis = time
                .parse::<SignedDuration>()
                .ok()
                .and_then(|time| u64::try_from(time.as_millis()).ok());
            let millis = millis.filter(|millis| *millis > 0);
            request.repair_after_ms =
                Some(millis.ok_or("give a duration like 15m or 24h, or off")?);
        }
        ("auto_balance", "on" | "true") => request.auto_balance = Some(true),
        ("auto_balance", "off" | "false") => request.auto_balance = Some(false),
        ("auto_balance", _) => return Err("give on or off"),
        ("copy_rate", rate) => {
            let bytes = parse_bytes(rate.trim_end_matches("/s"));
            request.copy_rate = Some(bytes.ok_or("give the bytes per second, like 100MB")?);
        }
        _ => return Err("the settings are repair_after, auto_balance and copy_rate"),
    }
    Ok(())
}

fn print(api: &ApiFlags, settings: &ClusterSettingsResponse) -> Result<(), Failure> {
    let repair_after = match i64::try_from(settings.repair_after_ms).unwrap_or(i64::MAX) {
        0 => "off".to_owned(),
        millis => format!("{:#}", SignedDuration::from_millis(millis)),
    };
    let rows = [
        ("repair_after", repair_after),
        ("auto_balance", if settings.auto_balance { "on" } else { "off" }.to_owned()),
        ("copy_rate", format!("{}/s", bytesize::ByteSize(settings.copy_rate).display().si())),
    ];
    let rows = rows.into_iter().map(|(key, value)| vec![key.to_owned(), value]);
    api.print(settings, || table(&["setting", "value"], &[], rows))
}
