//! What runs in the cluster, as one origin knows it from the reports of all nodes.
//!
//! ```text
//!  node ══ NodeReport ══▶ Roster ──▶ View ──▶ API, problems, audience, FMS routes
//!       ◀══ requests ═══    │
//!                           └──▶ problems::Node: problems, events, presence
//! ```
//!
//! `reports.proto` in the crate `messages` describes a report. A node sends its summary and its [health] each second. The sections
//! that grow with the load are sent only when a [`Survey`] asks for them.
//!
//! An origin drives its [`Roster`] in these steps:
//!
//! 1. Call [`Roster::open`] with the first message of a connection, [`Roster::handle`] with every message, and [`Roster::close`]
//!    at the end.
//! 2. To get fresh reports, call [`Roster::poll_survey`] and send its requests. Repeat that after each answer, until the survey
//!    is complete.
//! 3. Read the result with [`Roster::view`]. A [`View`] is plain data, so whatever judges the cluster can be a pure function of it.
//!
//! Sending the large sections each second to every origin would cost much, and an answer of the API would still be up to a second
//! old.

#![forbid(unsafe_code)]

mod backups;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod health;
mod roster;
mod survey;
mod view;
pub mod viewers;

pub use self::backups::Backups;
pub use self::roster::{ConnectionId, Progress, REQUESTS_MAX, Roster};
pub use self::survey::{ANSWER_TIMEOUT, Survey};
pub use self::view::{Job, Membership, NodeView, Role, View};
