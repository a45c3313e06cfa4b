//! Stores the events that the webhook has not taken in the origin's data folder, so that a restart does not lose them.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use node::problems::Problems;
use node::shutdown::Drain;
use problems::Event;
use tracing::warn;

/// A JSON array of [`Event`]s. The file exists only while the webhook lacks events.
const FILE: &str = "webhook-events.json";

/// How often the file is brought up to date. A crash loses the events that came after the last save.
const SAVE_EVERY: Duration = Duration::from_secs(2);

/// Gives the stored events to `problems`, and then keeps the file up to date until `stop` has started. A slow disk delays only this
/// task, and not the webhook.
pub(crate) fn start(
    folder: &Path,
    problems: Problems,
    stop: Drain,
) -> node::task::Boxed<'static, ()> {
    let path = folder.join(FILE);
    let events = read(&path).unwrap_or_else(|error| {
        warn!(path = %path.display(), %error, "the stored events for the webhook cannot be read, and are lost");
        Vec::new()
    });
    let saved = outline(&events);
    problems.with(|node, _| node.restore(events));
    Box::pin(keep_saved(path, saved, problems, stop))
}

async fn keep_saved(path: PathBuf, mut saved: Outline, problems: Problems, stop: Drain) {
    let mut has_warned = false;
    loop {
        let is_last = tokio::time::timeout(SAVE_EVERY, stop.draining())
            .await
            .is_ok();
        let events = problems.with(|node, now| node.stranded(now));
        let (current, file) = (outline(&events), path.clone());
        if current != saved {
            let written = node::task::spawn_blocking(move || write(&file, &events)).await;
            match written.unwrap_or_else(|error| Err(io::Error::other(error))) {
                Ok(()) => (saved, has_warned) = (current, false),
                Err(_) if std::mem::replace(&mut has_warned, true) => {}
                Err(error) => {
                    warn!(path = %path.display(), %error, "the events for the webhook cannot be stored, so a restart loses them");
                }
            }
        }
        if is_last {
            if let events @ 1.. = current.0 {
                let stored = saved == current;
                warn!(
                    events,
                    stored, "the event webhook has not taken the last events"
                );
            }
            return;
        }
    }
}

/// The number of events, and the source and number of the newest one. Events leave a list at its front and join it at its end, so
/// every change of the list changes its outline.
type Outline = (usize, Option<(u32, u64)>);

fn outline(events: &[Event]) -> Outline {
    (events.len(), events.last().map(|it| (it.source, it.number)))
}

fn read(path: &Path) -> io::Result<Vec<Event>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

fn write(path: &Path, events: &[Event]) -> io::Result<()> {
    if events.is_empty() {
        return match std::fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
    }
    // The stream name in an event may contain a stream key, so the file must be private.
    node::certificate::write_private(path, &serde_json::to_string(events)?)
}
