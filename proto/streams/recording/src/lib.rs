//! Recordings: segments of streams, where they belong, and how they are played.
//!
//! ```text
//!  at origins                                        at edges
//!  frames ─▶ Writer ─▶ Segment and its bytes ─▶ store ─▶ Timeline ─▶ Player ─▶ frames for one client
//! ```
//!
//! A recording consists of segments: small complete FLV files of some seconds, which are written once and never changed.
//! Each begins at a frame that begins an HLS segment ([`segment::Cut`]), so every origin that records a stream
//! makes the same segments, with the same bytes under the same names. After the loss of an origin, the next one writes
//! what is missing, and what both have is one segment.
//!
//! Files that people have are cut into segments, too, without being copied: [`vod`](mod@vod).
//!
//! The name of a [`Segment`] says what is in it. A [`Timeline`] is made of these names and of the recording's row in the
//! [`Catalog`], which orders sessions and says what was deleted.
//!
//! | module | decides |
//! |---|---|
//! | [`broadcast`], [`sessions`] | where a broadcast begins and ends, and who may get its segments |
//! | [`listing`] | what a recording has, by the answers of several origins |
//! | [`seal`] | whether a file is whole, and which Raft log it belongs to |
//! | [`manifest`] | which files of a folder are claimed, verified, damaged or gone |
//! | [`index`], [`Outline`] | what a long recording has, without listing all of its segments |
//! | [`Catalog::verdict`] | whether a segment that is not played is removed, adopted or left alone |
//! | [`repair`] | when and in which order stores are compared, which copies are made, and whether a disk may be replaced |
//! | [`presence`] | whether the stores lack media that the catalog knows |
//! | [`retention`] | what is removed for its age, or for space |

#![forbid(unsafe_code)]

pub mod broadcast;
mod catalog;
mod content;
mod continuation;
mod decisions;
mod ends;
mod entry;
mod export;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod gaps;
mod import;
pub mod index;
mod label;
pub mod limits;
pub mod listing;
pub mod manifest;
mod marks;
mod metadata;
mod names;
mod outline;
pub mod packed;
mod player;
mod playlist;
mod publish;
pub mod quota;
pub mod repair;
pub mod retention;
pub mod seal;
mod segment_name;
pub mod sessions;
mod span;
pub mod spelling;
mod timeline;
mod title;
pub mod vod;
mod witness;
mod writer;

pub use catalog::presence;
pub use catalog::{
    Catalog, Evidence, ImportRefusal, ImportStep, LogStart, Owner, Recording, Started, Summary,
    Verdict, Verdicts,
};
pub use content::{Content, Damage};
pub use continuation::Session;
pub use ends::Ends;
pub use export::{Body, EntityTag, Export, Exporter, File, Format, Plan, Reel, Sent, Version};
pub use gaps::Gaps;
pub use import::{ImportQueue, Imported, Importer};
pub use marks::Marks;
pub use metadata::with_duration as metadata_with_duration;
pub use names::{Named, name, read_name};
pub use outline::{Day, Folds, Outline};
pub use player::{Next, Player, Wanted};
pub use playlist::playlist;
pub use segment_name::{NotASegment, Segment};
pub use timeline::{Entry, Timeline};
pub use witness::Witnessed;
pub use writer::{Finished, Writer};
