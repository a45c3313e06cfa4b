//! Frames from a WHIP publisher and to a WHEP viewer, and the timeouts of their sessions.
//!
//! Packets, encryption and retransmission are the driver's.

mod breaker;
mod contact;
mod intake;
mod playout;
mod quality;
mod queue;

pub use self::breaker::Breaker;
pub use self::contact::{Contact, Lapse};
pub use self::intake::Intake;
pub use self::playout::{Playout, Sample};
pub use self::quality::{Quality, Verdict};
pub use self::queue::Queue;
