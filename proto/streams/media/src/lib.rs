//! Time and memory of a live stream: backlog, cursors, join points.
//!
//! A [`Backlog`] is a ring of numbered frames with a pinned join point. Origins,
//! viewers' edges and the publisher's edge (as its replay) use it. Readers are [`Cursor`]s: values of a few words that the backlog knows nothing
//! of, so a slow reader costs nothing but its own skip.
//!
//! ```text
//!        tail                 join point           head
//!         |                       |                 |
//!   ... [ a  v  v  a  v ][ C ][ K  a  v  v  a  C' v ]
//!                           \___/              \
//!             in force at K: C     C' is met on the way
//! ```
//!
//! A reader that joins at K is given C, although C' is newer: the pictures up to C' were
//! encoded with C. So every key frame pins the configurations that were in force at it.
//!
//! # Writing
//!
//! [`Backlog::append`] numbers frames (at the publisher's edge), [`Backlog::push`] takes
//! numbered ones from a link. A *run* is a contiguous sequence of frames of one epoch. A
//! gap or a newer epoch begins a new run: older frames are dropped, and the configuration
//! in force is what [`Backlog::prime_at`] supplied for its first frame. Frames of older
//! epochs are refused, frames it had already are ignored.
//!
//! # Reading
//!
//! * **Joins.** First each configuration in force at the join point
//!   ([`Read::InForce`]: data, video, audio), then every frame from there on. The join
//!   point is the newest key frame (of the lowest slot, if there are several tracks). If there
//!   is none, or it is older than the reader accepts, the reader joins at the head: audio and
//!   data never wait for video, and no reader begins far behind the others.
//! * **From the start.** A reader that was waiting before an epoch began reads it from frame
//!   0, as long as that is kept, also if the first key frame is still to come.
//! * **Loss.** If its next frame was dropped, a reader gets [`Read::Skipped`] with the number of
//!   frames it misses, and joins again. It never goes back within an epoch. Unread frames of an
//!   epoch that ended count as missed.
//! * **Resumption.** [`Cursor::resume_after`] continues exactly behind a frame if the backlog
//!   has the next one.
//! * **Memory.** A backlog keeps [`Limits::time_ms`] for slow readers. If its readers have [`Bookmarks`], it keeps only what
//!   the slowest one needs of that.
//! * Later configurations are ordinary frames, and so are `Clear`s, which links forward and
//!   players never see.
//!
//! # Players
//!
//! Players read through a [`View`]: it leaves out audio or video that is not wanted, and
//! pictures of a track before its first key frame. If a stream has had no key frame for long,
//! as with intra-refresh, players get its pictures without one ([`Limits::keyless_ms`]).
//! [`Rebase`] keeps a player's time continuous across epochs. Pass it `at.epoch` and the time of
//! everything that is sent; for [`Read::InForce`] that is the time that comes with it.
//!
//! ```
//! # use selvage_media as media;
//! # use bytes::Bytes;
//! # use model::{Class, Epoch, FourCc, Frame, Kind, MediaTime, Slot};
//! # let frame = |class, time| Frame {
//! #     kind: Kind::Video, class, slot: Slot(0), codec: FourCc(*b"avc1"),
//! #     time: MediaTime(time), payload: Bytes::new(),
//! # };
//! use media::{Backlog, Limits, Read, View};
//!
//! let mut backlog = Backlog::new(Limits::DEFAULT);
//! for (class, time) in [(Class::Config, 0), (Class::Key, 0), (Class::Delta, 40)] {
//!     backlog.append(Epoch(1), frame(class, time));
//! }
//! let mut view = View::default();
//! let mut got = Vec::new();
//! loop {
//!     match view.read(&backlog) {
//!         Read::InForce { frame, .. } => got.push(frame.class),
//!         Read::Frame(item) => got.push(item.frame.class),
//!         Read::Skipped { .. } => {}
//!         Read::Pending => break,
//!     }
//! }
//! assert_eq!(got, [Class::Config, Class::Key, Class::Delta]);
//! ```
//!
//! # Cost
//!
//! Reads and pushes take constant time (a configuration copies the set in force, at most
//! [`Limits::configs`] handles; a join looks its key frame up). Reads allocate nothing. A push
//! copies the payload into memory of the backlog's own, one behind the other: a slice would keep
//! the whole buffer that it was read into. So [`Limits`] bound the memory that is really in use.
//! [`Backlog::share`] makes a second backlog with the same payloads.

mod backlog;
mod blocks;
mod bookmarks;
mod clock;
mod config;
pub mod credit;
mod cursor;
mod demand;
mod keys;
pub mod limits;
mod marks;
mod payloads;
mod pulse;
mod rebase;
mod tail;
mod view;

pub use backlog::{Backlog, PushError, Pushed, Read, is_boundary};
pub use bookmarks::{Bookmark, Bookmarks};
pub use config::Configs;
pub use credit::{Credit, Owed};
pub use cursor::{Cursor, JoinAt};
pub use demand::Demand;
pub use limits::Limits;
pub use marks::Marks;
pub use pulse::Pulse;
pub use rebase::{CONTINUES_MS, Rebase, STEP_MS};
pub use tail::TailOf;
pub use view::{Selection, View};
