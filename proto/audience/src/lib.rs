//! The audience of each broadcast, and the history of the cluster's totals.
//!
//! The Raft leader asks the edges for their numbers of viewers, and gives each [`Observation`] to a [`Tracker`]. The tracker adds it to
//! one [`Broadcast`] for each stream on air and to the [`History`], and decides when these rows are written to the replicated tables.
//! The next leader continues from the rows. The admin API shows only stored rows, so a crash loses no value that was shown.
//!
//! Nothing here identifies a viewer. Times are wall times, because they continue at another origin.

#![forbid(unsafe_code)]

mod broadcast;
mod codec;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod history;
pub mod limits;
mod observation;
mod saving;
mod series;
mod steady;
mod tracker;

pub use self::broadcast::{Broadcast, Dimension, Sample, Share, Summary};
pub use self::history::{History, Totals, Window};
pub use self::observation::{Observation, Published, Segment, Source, Traffic, Viewers};
pub use self::tracker::{Change, Receipt, Tracker};

/// The quality of viewers who get the video as it was published.
pub const SOURCE: &str = "source";
