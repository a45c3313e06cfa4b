//! Recordings: pieces of streams, where they belong, and how they are played.
//!
//! ```text
//!  at origins                                        at edges
//!  frames ─▶ Writer ─▶ Piece and its bytes ─▶ store ─▶ Timeline ─▶ Player ─▶ frames for one client
//! ```
//!
//! A recording consists of pieces: small complete FLV files of some seconds, which are written once and never changed.
//! A piece begins at a frame that begins a segment of HLS ([`segment::Cut`]), so every origin that records a stream
//! makes the same pieces, with the same bytes under the same names. After the loss of an origin, the next one writes
//! what is missing, and what both have is one piece.
//!
//! Files that people have are cut into pieces, too, without being copied: [`film`](mod@film).
//!
//! The name of a [`Piece`] says what is in it. So a [`Timeline`] is made of names alone, and there is no index that
//! could be wrong.

#![forbid(unsafe_code)]

mod content;
mod export;
pub mod film;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod import;
pub mod limits;
mod metadata;
mod piece;
mod player;
mod playlist;
mod span;
mod timeline;
mod writer;

pub use content::{Content, Damage};
pub use export::{Exporter, File, Format, Plan, Reel};
pub use import::Importer;
pub use piece::{NotAPiece, Piece};
pub use player::{Next, Player, Wanted};
pub use playlist::{name, playlist, read_name};
pub use timeline::{Entry, Timeline};
pub use writer::{Finished, Writer};
