//! Whether a `play` gets the live stream or the recording. The shell looks the recording up, and describes it as a [`Lookup`].
//!
//! | `start` | first | then |
//! |---|---|---|
//! | live only | the live stream | |
//! | live or recorded | the live stream | [`Lookup::fall_back`], if no media has come within [`LIVE_TIMEOUT`] |
//! | a position, or any play after a recording in a playlist | a lookup | [`Lookup::resolve`] |

use std::sync::Arc;
use std::time::Duration;

use crate::event::{PlayStart, Refusal};

/// A player that takes what there is gets the recording if there is no live media by then. Live streams that are
/// published are much faster.
pub const LIVE_TIMEOUT: Duration = Duration::from_millis(150);

/// How often the recording is looked up again if the stream seems to be published, and sends nothing.
const LIVE_AGAIN: Duration = Duration::from_millis(500);

/// How often a lookup that has failed is repeated.
const UNAVAILABLE_AGAIN: Duration = Duration::from_secs(1);

/// What a message stream does when its client asks for a play.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// The message stream is unused.
    Idle,
    /// The message stream plays a recording, which further recordings can follow.
    Recording,
    /// The message stream plays or publishes a live stream.
    Live,
}

/// What the shell has found under the name of a stream.
#[derive(Clone, Debug, Default)]
pub struct Lookup {
    /// There is a recording to play.
    pub has_segments: bool,
    /// The stream is published.
    pub is_live: bool,
    /// The lookup has failed, and may succeed later.
    pub is_unavailable: bool,
    /// Why a recording or a VOD file of this name cannot be played.
    pub unplayable: Option<Arc<str>>,
}

/// The answer to a request for a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// The client gets the recording, after the one that the message stream plays.
    Recording,
    /// The client gets the live stream instead.
    Live,
    /// The client gets [`Lookup::refusal`].
    Refused,
}

/// What becomes of a player that waits for a live stream, and would also take the recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// The player gets the recording.
    Recording,
    /// The player waits, and the shell repeats the lookup after this time.
    Again(Duration),
    /// The player waits for a publisher.
    Wait,
    /// The play fails for this reason.
    Fail(Arc<str>),
}

impl PlayStart {
    /// Whether a play begins with the live stream, without a lookup. A playlist continues with recordings.
    #[must_use]
    pub fn begins_live(self, activity: Activity) -> bool {
        matches!(self, Self::Live | Self::LiveOrRecorded) && activity != Activity::Recording
    }
}

impl Lookup {
    /// Answers a request for the recording from `start_ms` on. Players that do not know that a stream is live ask for its
    /// beginning (librtmp without `live=1`), and get the live stream if nothing is recorded.
    #[must_use]
    pub const fn resolve(&self, activity: Activity, start_ms: u64) -> Resolution {
        let may_be_live = self.unplayable.is_none() || self.is_live;
        match activity {
            Activity::Idle | Activity::Recording if self.has_segments => Resolution::Recording,
            Activity::Idle if start_ms == 0 && may_be_live => Resolution::Live,
            Activity::Idle | Activity::Recording | Activity::Live => Resolution::Refused,
        }
    }

    /// The status for [`Resolution::Refused`]. Only origins can tell that a stream does not exist, so a client gets
    /// `cut_off_text` if the edge `is_cut_off` from them, or if none has answered.
    #[must_use]
    pub fn refusal(&self, is_cut_off: bool, cut_off_text: &str) -> Refusal {
        let unknown = (is_cut_off || self.is_unavailable).then_some(cut_off_text);
        match self.unplayable.as_deref().or(unknown) {
            Some(why) => Refusal::Failed {
                description: why.to_owned(),
            },
            None => Refusal::StreamNotFound,
        }
    }

    /// Decides about a player that still has no live media.
    #[must_use]
    pub fn fall_back(self) -> Fallback {
        if self.is_unavailable {
            // The recording may return, or a publisher may come.
            Fallback::Again(UNAVAILABLE_AGAIN)
        } else if !self.has_segments {
            let why = self.unplayable.filter(|_| !self.is_live);
            why.map_or(Fallback::Wait, Fallback::Fail)
        } else if self.is_live {
            // The publisher may have left a moment ago.
            Fallback::Again(LIVE_AGAIN)
        } else {
            Fallback::Recording
        }
    }
}
