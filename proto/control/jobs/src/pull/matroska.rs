//! Writes one audio track as a Matroska stream. FFmpeg before 8.0 reads neither AC-3 nor Opus from FLV.

use bytes::Bytes;
use model::FourCc;

/// Everything that a decoder must know before the first frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Format {
    codec: &'static str,
    private: Bytes,
}

/// The codec ID for formats of Windows.
const G711: &str = "A_MS/ACM";

/// The segment's ID with an unknown size.
const SEGMENT: &[u8] = b"\x18\x53\x80\x67\xff";

impl Format {
    /// The format of a frame with this `data` and this configuration. `None` for a codec that is not converted, or if
    /// the configuration is missing.
    pub(super) fn of(codec: FourCc, config: Option<&Bytes>, data: &[u8]) -> Option<Self> {
        // WAVEFORMATEX for one channel of 8 bits at 8 kHz.
        const ALAW: &[u8] = b"\x06\0\x01\0\x40\x1f\0\0\x40\x1f\0\0\x01\0\x08\0\0\0";
        const ULAW: &[u8] = b"\x07\0\x01\0\x40\x1f\0\0\x40\x1f\0\0\x01\0\x08\0\0\0";
        let (codec, private) = match &codec.0 {
            b"mp4a" => ("A_AAC", config?.clone()),
            b"Opus" => ("A_OPUS", config?.clone()),
            b"fLaC" => ("A_FLAC", config?.clone()),
            b"ac-3" => ("A_AC3", Bytes::new()),
            b"ec-3" => ("A_EAC3", Bytes::new()),
            b".mp3" if data.get(1)? & 0x06 == 0x04 => ("A_MPEG/L2", Bytes::new()),
            b".mp3" => ("A_MPEG/L3", Bytes::new()),
            b"alaw" => (G711, Bytes::from_static(ALAW)),
            b"ulaw" => (G711, Bytes::from_static(ULAW)),
            _ => return None,
        };
        Some(Self { codec, private })
    }

    /// The beginning of the stream.
    pub(super) fn header(&self) -> Bytes {
        // Only the decoders of G.711 use these values. The others read the frames or the configuration.
        let (rate, channels): (f32, u8) = match self.codec {
            G711 => (8_000.0, 1),
            _ => (48_000.0, 2),
        };
        let audio = [
            element(b"\xb5", &[&rate.to_be_bytes()]),
            element(b"\x9f", &[&[channels]]),
        ];
        let track = element(
            b"\xae",
            &[
                // Number 1, and the type audio.
                b"\xd7\x81\x01\x83\x81\x02",
                &element(b"\x86", &[self.codec.as_bytes()]),
                &element(b"\x63\xa2", &[&self.private]),
                &element(b"\xe1", &[&audio.concat()]),
            ],
        );
        let milliseconds = element(b"\x2a\xd7\xb1", &[&1_000_000_u32.to_be_bytes()]);
        let parts: [&[u8]; 4] = [
            &element(b"\x1a\x45\xdf\xa3", &[b"\x42\x82\x88matroska"]),
            SEGMENT,
            &element(b"\x15\x49\xa9\x66", &[&milliseconds]),
            &element(b"\x16\x54\xae\x6b", &[&track]),
        ];
        parts.concat().into()
    }
}

/// A cluster with one frame.
pub(super) fn cluster(ms: u32, data: &[u8]) -> Bytes {
    // Track 1, the cluster's time, and a key frame.
    let block = element(b"\xa3", &[b"\x81\0\0\x80", data]);
    element(
        b"\x1f\x43\xb6\x75",
        &[b"\xe7\x84", &ms.to_be_bytes(), &block],
    )
    .into()
}

/// An element with a size of four bytes.
fn element(id: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    let len: usize = parts.iter().map(|it| it.len()).sum();
    let mut element = Vec::with_capacity(id.len() + 4 + len);
    element.extend_from_slice(id);
    element.extend((u32::try_from(len).unwrap_or_default() | 1 << 28).to_be_bytes());
    parts.iter().for_each(|it| element.extend_from_slice(it));
    element
}
