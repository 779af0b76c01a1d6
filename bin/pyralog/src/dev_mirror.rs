//! `pyralog dev --mirror`: a mirror of all topics of a cluster without TLS and logins.

use pyralog_api::CreateMirrorRequest;
use pyralog_client::client::ApiClient;
use pyralog_client::mirror::{describe_plan, request_mirror};
use pyralog_model::ErrorCode;
use pyralog_text::failure::{Failure, FailureStatus};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

const NAME: &str = "source";
/// A new node may need a moment for its first change of the directory.
const ATTEMPTS_MAX: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Writes the file of the source, and returns its folder.
pub fn write_source(data_dir: &Path, bootstrap: &str) -> Result<PathBuf, Failure> {
    let text = pyralog_mirror::source_file_of(bootstrap).map_err(|_| {
        Failure::new(FailureStatus::Usage, "--mirror needs an address, such as localhost:9092")
    })?;
    let folder = data_dir.join("mirror-sources");
    std::fs::create_dir_all(&folder)?;
    std::fs::write(folder.join(format!("{NAME}.properties")), text)?;
    Ok(folder)
}

/// Creates the mirror, unless the data directory has it already. Returns what it copies.
pub async fn begin(http: SocketAddr) -> Result<String, Failure> {
    let (client, request) =
        (ApiClient::new(&format!("http://{http}"))?, CreateMirrorRequest::of_everything(NAME));
    let mut attempts = 1;
    loop {
        match request_mirror(&client, &request).await {
            Ok(plan) => return Ok(describe_plan(&plan)),
            Err(failure) if failure.code == Some(ErrorCode::MirrorExists) => {
                return Ok("the mirror goes on".to_owned());
            }
            Err(failure) if failure.code == Some(ErrorCode::SourceUnavailable) => {
                return Err(failure.help(
                    "check the address of --mirror; for TLS or a login, see docs/migration.md",
                ));
            }
            Err(failure)
                if failure.status == FailureStatus::Retryable && attempts < ATTEMPTS_MAX =>
            {
                attempts += 1
            }
            Err(failure) => return Err(failure),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// What to try next. `server` is the flag that names this node.
pub fn commands(server: &str) -> Vec<String> {
    vec![
        format!("pyralog mirror status {NAME}{server}"),
        format!("pyralog sql \"SELECT * FROM sys.logs\"{server}"),
    ]
}
