//! `sessions.json`: a recording with its broadcasts.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::response::Response;
use recording::broadcast::Visibility;
use recording::sessions::Session;
use serde_json::{Value, json};

use super::responses::{lacking, nothing};
use crate::sender::Sender;
use crate::sharing::{self, briefly};
use edge_access::{Grant, Play};
use edge_egress::Recordings;

/// With `?newest`, only the last broadcast is listed. `earlier` then tells a page that polls whether the others have changed. `current`
/// is the broadcast that is being recorded.
pub(super) async fn list(store: &Recordings, grant: &Grant<Play>, sender: &Sender) -> Response {
    let (found, stream) = (store.find(grant).await, grant.stream().path());
    let Some(summary) = api::recordings::summarize(stream, &found.timeline, found.is_recorded)
    else {
        return briefly(nothing(&found));
    };
    let sessions = found.grouping.sessions(&found.timeline);
    let (earlier, mut hash) = (sessions.len().saturating_sub(1), DefaultHasher::new());
    for session in &sessions[..earlier] {
        (session.id().0, session.title).hash(&mut hash);
    }
    let is_newest = model::url::pairs(sender.query()).any(|(name, _)| name == "newest");
    let listed = &sessions[if is_newest { earlier } else { 0 }..];
    let mut shown = json!(api::recordings::summary(&summary));
    shown["sessions"] = listed.iter().map(show).collect();
    shown["earlier"] = format!("{:x}", hash.finish()).into();
    shown["current"] = found.current_session().map(|id| id.0).into();
    if let Some(lack) = found.lack {
        shown["omitted"] = lacking(lack).into();
    }
    briefly(sharing::json(&shown, "no-cache"))
}

/// Each number in `publishes` names the whole broadcast in `?publish=`.
fn show(session: &Session<'_>) -> Value {
    let timeline = session.timeline();
    json!({
        "id": session.id().0,
        "publishes": Vec::from_iter(session.ids().iter().map(|id| id.0)),
        "title": session.title,
        "hidden": session.visibility == Visibility::Hidden,
        "private": session.visibility == Visibility::Private,
        "began": session.began_ms() / 1_000,
        "seconds": timeline.duration_ms() / 1_000,
        "bytes": timeline.bytes(),
    })
}
