//! A spinner for slow queries, shown only on a terminal.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::io::IsTerminal;
use std::time::Duration;

/// Time before the spinner appears.
const SPINNER_DELAY: Duration = Duration::from_millis(400);
const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// Waits for `work` and shows the elapsed time on standard error if that is a terminal. The
/// spinner is removed afterwards.
pub async fn with_spinner<T>(work: impl Future<Output = T>) -> T {
    if !std::io::stderr().is_terminal() {
        return work.await;
    }
    tokio::pin!(work);
    if let Ok(done) = tokio::time::timeout(SPINNER_DELAY, &mut work).await {
        return done;
    }
    let style = ProgressStyle::with_template("{spinner} {elapsed} (Ctrl-C cancels)");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_spinner());
    let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr())
        .with_elapsed(SPINNER_DELAY)
        .with_style(style);
    loop {
        bar.tick();
        if let Ok(done) = tokio::time::timeout(TICK_INTERVAL, &mut work).await {
            bar.finish_and_clear();
            return done;
        }
    }
}
