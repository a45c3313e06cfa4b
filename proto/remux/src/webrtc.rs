//! Frames from a WHIP publisher, and to a WHEP viewer. Packets, encryption and retransmission are the driver's.

mod intake;
mod playout;
mod quality;

pub use self::intake::Intake;
pub use self::playout::{Playout, Sample};
pub use self::quality::{Quality, Verdict};
