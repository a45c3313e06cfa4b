//! The names of codecs in messages for people.

use model::FourCc;

/// The usual name of a codec, such as "H.264" or "G.711 A-law". An unknown codec is named by its
/// number in FLV or by its FourCC, in printable ASCII.
#[must_use]
pub fn codec_name(codec: FourCc) -> String {
    let name = match &codec.0 {
        b"avc1" | b"avc3" => "H.264",
        b"hvc1" | b"hev1" => "HEVC",
        b"vvc1" => "VVC",
        b"av01" => "AV1",
        b"vp08" => "VP8",
        b"vp09" => "VP9",
        b"FLV1" => "Sorenson Spark",
        b"FSV1" => "Screen Video",
        b"FSV2" => "Screen Video 2",
        b"VP6F" => "VP6",
        b"VP6A" => "VP6 with alpha",
        b"mp4a" => "AAC",
        b".mp3" => "MP3",
        b"Opus" => "Opus",
        b"fLaC" => "FLAC",
        b"ac-3" => "AC-3",
        b"ec-3" => "E-AC-3",
        b"lpcm" => "PCM",
        b"adpc" => "ADPCM",
        b"nmos" => "Nellymoser",
        b"alaw" => "G.711 A-law",
        b"ulaw" => "G.711 mu-law",
        b"spex" => "Speex",
        b"devs" => "device-specific audio",
        [0, 0, 0, 0] => "unknown codec",
        [b'F', b'L', b'V', id @ 0..=15] => return format!("FLV video codec {id}"),
        [b'F', b'L', b'A', id @ 0..=15] => return format!("FLV audio codec {id}"),
        _ => return format!("codec {codec}"),
    };
    name.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{classify_audio, classify_video};

    #[test]
    fn codecs_of_messages_have_their_usual_names() {
        for (verdict, name) in [
            (classify_audio(b"\x72"), "G.711 A-law"),
            (classify_audio(b"\xb2"), "Speex"),
            (classify_audio(b"\x52"), "Nellymoser"),
            (classify_audio(b"\xc2"), "FLV audio codec 12"),
            (classify_audio(b""), "unknown codec"),
            (classify_video(b"\x12"), "Sorenson Spark"),
            (classify_video(b"\x17\x01"), "H.264"),
            (classify_video(b"\x19"), "FLV video codec 9"),
            (classify_video(b"\x91a\nb\xff"), "codec a\\nb\\xff"),
        ] {
            assert_eq!(codec_name(verdict.codec), name);
        }
    }
}
