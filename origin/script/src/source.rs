//! Scripts as people have saved them.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};

/// Why a text with a NUL is refused.
pub(crate) const HAS_NUL: &str =
    "the file has NUL characters, as UTF-16 without a byte-order mark has; save it as UTF-8";

/// A Western top-level domain makes the detector choose Windows-1252 when in doubt.
const WESTERN: &[u8] = b"fr";

/// The text of a script: UTF-8, UTF-16 with a byte-order mark, or an old code page, with any line ends.
pub(crate) fn decode(bytes: &[u8]) -> String {
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(bytes, true);
    let (text, ..) = detector
        .guess(Some(WESTERN), Utf8Detection::Allow)
        .decode(bytes);
    // The engine counts lines by line feeds.
    text.replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn scripts_are_read_as_they_were_saved() {
        let text = "trace('caf\u{e9} \u{20ac}');\n";
        let wide =
            |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<_>>();
        for bytes in [
            text.as_bytes().to_vec(),
            ["\u{feff}", text].concat().into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            b"trace('caf\xe9 \x80');\r\n".to_vec(),
            [vec![0xff, 0xfe], wide(u16::to_le_bytes)].concat(),
            [vec![0xfe, 0xff], wide(u16::to_be_bytes)].concat(),
        ] {
            assert_eq!(decode(&bytes), text);
        }
    }

    #[test]
    fn short_texts_in_windows_1252_are_taken_for_no_other_code_page() {
        for (bytes, text) in [
            (&b"// \xa9 2009"[..], "// © 2009"),
            (b"'Gr\xfc\xdfe'", "'Grüße'"),
            (b"'\xa35, 20\xb0'", "'£5, 20°'"),
            (b"\xbfSe\xf1or?", "¿Señor?"),
            (b"\x93\xe5\xe4\xf6\x94", "“åäö”"),
            (b"n\xe3o \x96 \xe8", "não – è"),
        ] {
            assert_eq!(decode(bytes), text);
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_text(bytes: Vec<u8>) {
            prop_assert!(!decode(&bytes).contains('\r'));
        }
    }
}
