//! MPEG-2 transport streams (ISO/IEC 13818-1).

mod interleaver;
mod pes;
mod reader;
mod tables;
mod writer;

pub use self::reader::Reader;
pub use self::writer::Writer;
pub use crate::clock::PERIOD_MS;

/// Bytes of a packet.
pub const PACKET: usize = mpeg2ts_reader::packet::Packet::SIZE;

/// The first byte of a packet.
pub const SYNC: u8 = mpeg2ts_reader::packet::Packet::SYNC_BYTE;
