//! HLS: the timeline of a publish, where segments begin, what is in them, and playlists.
//!
//! ```text
//!  publisher's edge                     any other edge
//!  frames ─▶ Cutter ─▶ frames and cuts ═══════▶ Packager ─▶ playlists, segments, parts
//! ```
//!
//! Every file depends on the frames alone, and on nothing that an edge remembers. So all edges give a player the same
//! bytes under the same names, whenever they began to read the stream, and through the loss of an origin. Only the
//! end of a publish can differ between edges; the name of a segment that ends there includes its last frame.
//!
//! What frames do not say is how many segments there were before. So the publisher's edge numbers the segments: a
//! [`Cutter`] decides at which frames they begin, and a [`Cut`] travels before each of these, as a frame of its own.
//! These stamps also carry the [`timeline`].
//! A [`Packager`] writes the frames as fragmented MP4. An [`aligner`] gives other variants the same segments.

#![forbid(unsafe_code)]

pub mod aligner;
mod audience;
pub mod browsers;
mod configured;
mod cue;
mod cut;
mod cutter;
pub mod data;
mod draft;
mod ending;
mod flow;
pub mod format;
mod fragment;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod inventory;
pub mod limits;
mod mapping;
pub mod mp4_file;
pub mod multivariant;
mod name;
mod packager;
mod parameter_sets;
mod part;
mod picture;
mod pictureless;
mod playlist;
mod popular;
mod recorded;
mod request;
mod segment;
pub mod sei;
pub mod silence;
mod stamp;
pub mod timeline;
mod track;
mod tracks;
pub mod transport;

pub use audience::{Audience, Count};
pub use cut::{Cut, Layout, window_ms};
pub use cutter::Cutter;
pub use ending::Ending;
pub use flow::Flow;
pub use packager::{File, Packager, Problem};
pub use parameter_sets::with_parameter_sets;
pub use picture::picture_size;
pub use pictureless::lacks_picture;
pub use playlist::{Latency, suffix};
pub use popular::Popular;
pub use recorded::{Whole, whole};
pub use request::{QUERY, Refusal, Request, Response};
pub use track::{Colours, Look, Presentation, elementary, id as track_id, is_carried};
