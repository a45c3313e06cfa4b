//! The one reader of recordings: for viewers, fallbacks, operators, scripts, exports and backups.
//!
//! Each origin has some segments of a recording. A [`Reader`] asks all origins, and [`recording::listing`] joins their answers.
//! The reader decides nothing about access. Callers pass the stream's rows, and narrow the result with
//! [`Grouping::for_audience`](recording::sessions::Grouping::for_audience).
//!
//! | to | call |
//! |---|---|
//! | list a recording | [`Reader::ask_indexed`] and [`Answers::join`](recording::listing::Answers::join); later [`Reader::refresh`] |
//! | get the segments behind the folds of a long recording | [`Reader::unfold`] |
//! | learn whether a stream is being recorded, or get a page of segments | [`Reader::ask`] |
//! | get the file of a segment | [`Reader::read`] |
//! | name all recorded streams | [`Reader::streams`] |

mod asking;
mod listing;
mod reading;

use std::time::Duration;

use fabric::v1::recordings_client::RecordingsClient;
use model::LogIndex;
use node::origins::Origin;

pub use self::asking::Wanted;
pub use self::reading::{Unreadable, read_from};

/// How long the other origins may take once the answers have all that the catalog lists.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(2);

/// The same for viewers, whose players would stall.
const OTHERS_TIMEOUT_FOR_VIEWERS: Duration = Duration::from_millis(250);

/// See the [crate].
#[derive(Clone)]
pub struct Reader {
    origins: Vec<Origin>,
    others_timeout: Duration,
    /// See [`Self::since`].
    generation: LogIndex,
}

impl Reader {
    /// A reader that asks these origins. It takes a segment from the first one that has it.
    #[must_use]
    pub const fn new(origins: Vec<Origin>) -> Self {
        Self {
            origins,
            others_timeout: OTHERS_TIMEOUT,
            generation: LogIndex(0),
        }
    }

    /// The same, but a slow origin delays a listing only if the other origins lack segments.
    #[must_use]
    pub const fn for_viewers(origins: Vec<Origin>) -> Self {
        Self {
            origins,
            others_timeout: OTHERS_TIMEOUT_FOR_VIEWERS,
            generation: LogIndex(0),
        }
    }

    /// Takes segments only from origins that know the deletion in this entry of the Raft log.
    #[must_use]
    pub const fn since(mut self, generation: LogIndex) -> Self {
        self.generation = generation;
        self
    }
}

fn client(origin: Origin) -> RecordingsClient<Origin> {
    RecordingsClient::new(origin).max_decoding_message_size(fabric::GRPC_MESSAGE_MAX)
}
