//! LATM and LOAS, transport formats of AAC (ISO/IEC 14496-3, 1.7).

use flv::aac::Config;

use crate::bits::Reader;

/// Bytes of the header of a LOAS frame, which wraps an element of LATM.
const LOAS_HEADER: usize = 3;

/// The length of the LOAS frame at the beginning of `data` (1.7.2).
pub(super) fn loas_len(data: &[u8]) -> Option<usize> {
    let [0x56, high @ 0xe0..=0xff, low, ..] = *data else {
        return None;
    };
    Some(LOAS_HEADER + usize::from(u16::from_be_bytes([high & 0x1f, low])))
}

/// A `StreamMuxConfig` (1.7.3) with one program and one layer.
#[derive(Debug)]
pub(super) struct Latm {
    pub(super) config: Config,
    frames: u32,
}

impl Latm {
    /// The raw frames of a LOAS frame. If it has a configuration, that replaces `known`.
    pub(super) fn frames(known: &mut Option<Self>, loas: &[u8]) -> Option<Vec<Vec<u8>>> {
        let mut bits = Reader::new(loas.get(LOAS_HEADER..)?);
        if !bits.flag()? {
            *known = Self::read(&mut bits);
        }
        let frames = (0..known.as_ref()?.frames).map(|_| {
            let mut len = 0;
            loop {
                let part = bits.take(8)?;
                len += part;
                if part != 255 {
                    break (0..len).map(|_| bits.byte()).collect();
                }
            }
        });
        frames.collect()
    }

    fn read(bits: &mut Reader<'_>) -> Option<Self> {
        fn value(bits: &mut Reader<'_>) -> Option<usize> {
            let bytes = bits.take(2)? as usize + 1;
            Some(bits.take(8 * bytes)? as usize)
        }
        let is_version_1 = bits.flag()?;
        if is_version_1 {
            bits.flag().filter(|is_reserved| !is_reserved)?;
            value(bits)?;
        }
        let frames = (bits.take(7)? & 0x3f) + 1;
        bits.take(7)
            .filter(|further_streams| *further_streams == 0)?;
        let config = if is_version_1 {
            let len = value(bits)?;
            let config = Config::read(&mut bits.clone())?;
            bits.skip(len).map(|()| config)?
        } else {
            Config::read(bits)?
        };
        bits.take(3).filter(|length_type| *length_type == 0)?;
        bits.skip(8)?;
        match (bits.flag()?, is_version_1) {
            (false, _) => {}
            (true, true) => value(bits).map(drop)?,
            (true, false) => while bits.take(9)? >> 8 == 1 {},
        }
        if bits.flag()? {
            bits.skip(8)?;
        }
        Some(Self { config, frames })
    }
}
