//! Shows what a shorter `--keep` would remove, and asks the operator.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use api::routes::GetChannel;

use super::Named;
use crate::broadcast;
use cli_exit::Failure;

/// Lists the broadcasts that would lose segments, and asks if there is a terminal. `seconds` is the new `keep_seconds`.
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
    let mut affected = broadcast::list(&channel.name.path(), &channel.admin).await?;
    let oldest = node::clock::since_1970().saturating_sub(new).as_secs();
    affected
        .items
        .retain(|old| old.recording.is_some() && old.began < oldest);
    if affected.items.is_empty() && affected.silent.is_empty() {
        return Ok(());
    }
    let _ = write!(
        io::stderr(),
        "These broadcasts move to the trash, as far as they are older than that:\n{}",
        broadcast::listing(&affected)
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
