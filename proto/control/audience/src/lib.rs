//! The audience of each broadcast, and the history of the cluster's totals.
//!
//! The Raft leader asks the edges for their numbers of viewers, and gives each [`Observation`] to a [`Tracker`]. The tracker adds it to
//! one [`Broadcast`] for each stream on air and to the [`History`], and decides when these rows are written to the replicated tables.
//! The next leader continues from the rows. The admin API shows only stored rows, so a crash loses no value that was shown.
//!
//! Nothing here identifies a viewer. Times are wall times, because they continue at another origin.

#![forbid(unsafe_code)]

mod beacon;
mod broadcast;
mod codec;
mod crowd;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod history;
pub mod limits;
mod observation;
mod playback;
mod saving;
mod series;
mod steady;
mod tracker;

pub use self::beacon::{Beacon, INTERVAL};
pub use self::broadcast::{Broadcast, Dimension, Sample, Share, Summary};
pub use self::crowd::{Count, Crowd, FIRST_RARER};
pub use self::history::{History, Totals, Window};
pub use self::observation::{Observation, Published, Segment, Source, Traffic, Viewers};
pub use self::playback::Playback;
pub use self::tracker::{Change, Receipt, Tracker};

/// The quality of viewers who get the video as it was published.
pub const SOURCE: &str = "source";
