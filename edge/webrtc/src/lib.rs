//! One WebRTC connection of a WHIP publisher or a WHEP viewer, without sockets. Only this crate uses `str0m`.
//!
//! ```text
//!  SDP ─▶ Offer ─┐
//!                ├─▶ Peer ─▶ Answer ─▶ SDP with candidates
//!  Identity ─────┘    ▲ │
//!          packets ───┘ └─▶ packets, a publisher's frames
//! ```
//!
//! The server is an ICE-lite agent: it sends no checks, and learns the client's addresses from the client's checks.
//! The same offer and [`Identity`] make an equal [`Peer`] in any process, so a session can move until its first check is answered.
//!
//! `str0m` reads the clock and draws random numbers, so this crate is not under `proto/`.
//!
//! There is no TURN, simulcast, data channel, ICE restart or VP8. Publishers send H.264 or HEVC, and Opus. Clients need an ECDSA
//! certificate, which `GStreamer` has from release 1.28 on. Firefox needs `OpenH264`.

mod answer;
mod av1;
mod crypto;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod identity;
mod offer;
mod order;
mod peer;
pub mod stun;

pub use self::answer::{Answer, Endpoint};
pub use self::identity::Identity;
pub use self::offer::{OFFER_BYTES_MAX, Offer, Refusal, Role, ice_user};
pub use self::order::order_for_offload;
#[cfg(any(test, feature = "fuzzing"))]
pub use self::peer::testing::Call;
pub use self::peer::{Closed, Media, Output, Peer};
