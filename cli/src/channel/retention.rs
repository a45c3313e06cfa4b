//! Shows what a shorter `--keep` would remove, and asks the operator.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use api::Route as _;
use api::response::Session;
use api::routes::{GetChannel, GetRecording};

use super::{Named, TIMEOUT};
use crate::record::sessions;
use cli_exit::Failure;

/// Lists the sessions that would lose segments, and asks if there is a terminal. `seconds` is the new `keep_seconds`.
pub(super) async fn confirm(channel: &Named, seconds: Option<u32>) -> Result<(), Failure> {
    let shown = channel.ask(|name| GetChannel { name }).await?;
    let limit = |seconds: Option<u64>| match seconds.unwrap_or(shown.configured_keep_seconds) {
        0 => Duration::MAX,
        seconds => Duration::from_secs(seconds),
    };
    let new = limit(seconds.map(u64::from));
    if new >= limit(shown.summary.settings.keep_seconds) {
        return Ok(());
    }
    let stream = channel.name.path().as_str().into();
    let call = GetRecording { stream }.call();
    let reply = channel.admin.call(TIMEOUT, call).await?;
    if reply.status == 404 {
        return Ok(());
    }
    let mut recording = GetRecording::response(&reply).map_err(Failure::Unhealthy)?;
    let oldest = node::clock::since_1970().saturating_sub(new).as_secs();
    recording.sessions.retain(|it: &Session| it.began < oldest);
    if recording.sessions.is_empty() && recording.silent.is_empty() {
        return Ok(());
    }
    let _ = write!(
        io::stderr(),
        "These broadcasts move to the trash, as far as they are older than that:\n{}",
        sessions::table(&recording)
    );
    // A script cannot answer, and the trash makes its mistake reversible.
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() || is_confirmed() {
        return Ok(());
    }
    Err(Failure::Refused("nothing was changed".to_owned()))
}

fn is_confirmed() -> bool {
    let _ = write!(io::stderr(), "Continue? [y/N] ");
    let answer = io::stdin().lines().next().and_then(Result::ok);
    answer.is_some_and(|it| ["y", "yes"].contains(&it.trim().to_lowercase().as_str()))
}
