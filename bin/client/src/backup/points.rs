//! Restore points in the output of commands, and the wait for a new one.

use super::waiting::Remaining;
use pyralog_api::{BackupResponse, RestoreClusterResponse, RestorePointRange, RestorePointState};
use pyralog_model::ErrorCode;
use pyralog_text::output::{escape_control, format_count, or_dash, print_note};
use std::time::Duration;

/// `None` if the last point has all that was written `waited` before the request, or if there can be no point.
pub(super) fn remaining(status: &BackupResponse, waited: Duration) -> Option<Remaining> {
    let point = status.restore_point.as_ref().filter(|_| status.restoring_from.is_none())?;
    if point.age_ms.is_some_and(|ms| Duration::from_millis(ms) <= waited) {
        return None;
    } else if let Some(error) =
        point.obstacle.as_ref().filter(|it| it.code == ErrorCode::NotSupported)
    {
        print_note(&format!(
            "no restore point was taken, so a restore needs --newest: {}",
            escape_control(&error.message)
        ));
        return None;
    }
    let text = "waiting for a restore point".to_owned();
    Some(match point.obstacle.clone() {
        Some(cause) if point.uploading => {
            Remaining { text: format!("{text}; {cause}"), error: None }
        }
        error => Remaining { text, error },
    })
}

pub(super) fn describe_state(state: &RestorePointState) -> String {
    let obstacle = state
        .obstacle
        .as_ref()
        .map(|it| format!("; the next one waits: {}", escape_control(&it.message)));
    format!(
        "last restore point: {}{}",
        or_dash(state.time_ms.map(time)),
        obstacle.unwrap_or_default()
    )
}

pub(super) fn describe_range(range: &RestorePointRange) -> String {
    format!("{}, from {} to {}", range.count, time(range.first_ms), time(range.last_ms))
}

pub(crate) fn describe_choice(begun: &RestoreClusterResponse) -> String {
    match begun.omitted_logs as u64 {
        0 => describe_point(begun),
        count => format!(
            "{}. This leaves out {} that the old cluster was restoring; repeat that `pyralog log restore` \
             with --from before you delete the old folder",
            describe_point(begun),
            format_count(count, "log")
        ),
    }
}

fn describe_point(begun: &RestoreClusterResponse) -> String {
    let Some(point_ms) = begun.point_ms else {
        return "restoring all uploaded records, without a restore point; the partitions may end at different \
                moments, so transactions can be incomplete, and outputs can be missing or appear twice"
            .to_owned();
    };
    let later = match begun.later_offsets {
        Some(0) => "has no later records".to_owned(),
        Some(count) => {
            format!("has {}, which only --newest takes", format_count(count, "later record"))
        }
        None => "may have later records, which only --newest takes".to_owned(),
    };
    format!("restoring the point of {}; the bucket {later}", time(point_ms))
}

/// With milliseconds, so that `--until` finds exactly this point.
fn time(ms: i64) -> String {
    or_dash(jiff::Timestamp::from_millisecond(ms).ok())
}
