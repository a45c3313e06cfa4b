//! The recordings of a deleted channel stay under its name. A later channel of that name does not decide how long they are kept.

use std::ops::Range;

use ledger::tables::{Draft, Tables};
use model::StreamKey;
use recording::Recording;
use serde::{Deserialize, Serialize};

use crate::row::json_table;

/// A stream's last deleted channel, if that channel has left a recording.
#[derive(Serialize, Deserialize)]
struct FormerChannel {
    /// The end of its recording, in milliseconds since 1970.
    until_ms: u64,
}

json_table!(FormerChannel, "former-channels");

/// The stream's channel is deleted at `now_ms`.
pub(crate) fn note(draft: &mut Draft<'_>, stream: &StreamKey, keeps_recording: bool, now_ms: u64) {
    let name = stream.to_string();
    let listed = draft.peek().get::<Recording>(&name).row;
    let summary = listed
        .and_then(|row| row.summary())
        .filter(|_| keeps_recording);
    let row = summary.map(|summary| FormerChannel {
        until_ms: summary.ended_ms.max(now_ms),
    });
    draft.put(&name, row.as_ref());
}

/// The wall times of the segments that stay, whatever the stream's present channel says. `record.max_age` removes the segments
/// before `expired_ms`.
#[must_use]
pub fn spared(tables: &Tables, stream: &StreamKey, expired_ms: u64) -> Range<u64> {
    let row = tables.get::<FormerChannel>(&stream.to_string()).row;
    expired_ms..row.map_or(0, |row| row.until_ms)
}
