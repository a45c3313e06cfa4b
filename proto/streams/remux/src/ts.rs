//! MPEG-2 transport streams (ISO/IEC 13818-1).

mod interleaver;
mod pes;
mod probe;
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

/// What follows the header and the adaptation field. `None` if the packet is damaged.
fn payload<'a>(packet: &mpeg2ts_reader::packet::Packet<'a>) -> Option<&'a [u8]> {
    let bytes = packet.buffer();
    // The accessors of the library would write a log line for each invalid length.
    let start = match packet.adaptation_control().has_adaptation_field() {
        true => 5 + usize::from(bytes[4]),
        false => 4,
    };
    (bytes.get(start..)).filter(|_| !packet.transport_error_indicator())
}
