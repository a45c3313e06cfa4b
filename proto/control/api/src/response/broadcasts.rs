//! Stored broadcasts.

use recording::broadcast::{Ending, Visibility};
use serde::{Deserialize, Serialize};

use super::Paging;
use crate::word::{Word, words};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StoredBroadcasts {
    pub broadcasts: Vec<StoredBroadcast>,
    /// Origins that do not answer, and may have more of the recordings.
    pub silent: Vec<String>,
    #[serde(flatten)]
    pub paging: Paging,
}

/// One event on a stream, with all its reconnects. Times are seconds since 1970.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StoredBroadcast {
    /// Unique among the broadcasts of the stream. `/audience` and `?publish=` take it, too.
    pub id: u64,
    pub stream: String,
    pub title: Option<String>,
    /// Who may get the recording.
    pub visibility: Word<Visibility>,
    /// The visibility that undoes `hidden`. Null unless the broadcast is hidden.
    pub unhidden_visibility: Option<Word<Visibility>>,
    pub state: Word<BroadcastState>,
    pub began: u64,
    /// When its last encoder was last seen.
    pub ended: Option<u64>,
    pub why_ended: Option<Word<Ending>>,
    /// Null if nothing is recorded.
    pub recording: Option<BroadcastRecording>,
    /// An operator has stopped the recording.
    pub recording_stopped: bool,
    /// Null if viewers get all of the recording.
    pub trim: Option<BroadcastTrim>,
}

/// The whole recording of a broadcast, without regard to its trim.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BroadcastRecording {
    pub seconds: u64,
    pub bytes: u64,
}

/// The part that viewers get, in milliseconds since the beginning of the recording.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BroadcastTrim {
    /// At a key frame.
    pub from_ms: u64,
    /// Null for the end of the recording.
    pub to_ms: Option<u64>,
}

words! {
    /// While `waiting`, an encoder that returns continues the broadcast.
    pub enum BroadcastState {
        OnAir = "on_air",
        Fallback = "fallback",
        Waiting = "waiting",
        Ended = "ended",
    }
}

words!(impl Visibility { Public = "public", Private = "private", Hidden = "hidden" });

words!(impl Ending {
    OffAir = "off_air",
    Ended = "operator",
    Switched = "channel_visibility",
    Edited = "edited",
});
