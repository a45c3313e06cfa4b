//! Spellings of stream names that servers read as another name.
//!
//! An authorization webhook may refuse `paid` and allow everything else. It must not be asked about `mp4:paid` if that
//! opens `paid`, here or at the server that the stream is pulled from.

use model::{InstanceName, StreamKey, url};

/// The file types that RTMP clients write before a name.
const FILE_TYPES: [&str; 5] = ["flv", "mp4", "mp3", "id3", "raw"];

/// Further prefixes, which Adobe Media Server and Wowza remove.
const FOREIGN_TYPES: [&str; 4] = ["f4v", "smil", "amlst", "ngrp"];

/// The stream without file type prefixes, without `.flv`, and without white space around its last segment. Applying it
/// again changes nothing. A step that would leave no valid name is not taken.
#[must_use]
pub fn canonical(stream: StreamKey) -> StreamKey {
    let mut stream = stream.canonical();
    // Each step shortens the path.
    while let Some(shorter) = shorten(&stream) {
        stream = shorter;
    }
    stream
}

fn shorten(stream: &StreamKey) -> Option<StreamKey> {
    let texts = [stream.at.instance.as_str(), stream.name.as_str()];
    let is_suspect = |it: char| it == ':' || it == '.' || it.is_whitespace();
    if !texts.iter().any(|text| text.contains(is_suspect)) {
        return None;
    }
    let path = stream.path();
    let mut segments: Vec<&str> = path.split('/').collect();
    for segment in &mut segments[1..] {
        while let Some((kind, rest)) = segment.split_once(':')
            && FILE_TYPES.contains(&kind)
        {
            *segment = rest;
        }
    }
    let last = segments.last_mut()?;
    *last = last.trim();
    let stem = last.trim_end_matches(".flv");
    if !stem.is_empty() {
        *last = stem;
    }
    let shorter = StreamKey::at_path(stream.at.vhost.clone(), &segments.join("/")).ok()?;
    (shorter != *stream).then_some(shorter)
}

/// Whether other servers read a path as it is written. Only such names, if viewers choose them, go into the URL of a pull.
#[must_use]
pub fn is_unambiguous(path: &str) -> bool {
    let default_instance = InstanceName::default_instance();
    let is_plain = |segment: &str| {
        let lower = segment.to_ascii_lowercase();
        let mut types = FILE_TYPES.iter().chain(&FOREIGN_TYPES);
        let prefix = lower.split_once(':').map(|(kind, _)| kind);
        segment == segment.trim()
            && !types.any(|kind| Some(*kind) == prefix)
            && lower.strip_suffix(".flv").is_none()
            && lower != default_instance.as_str()
            // HLS has the renditions and tracks of a stream in such folders.
            && !segment.starts_with('@')
            // Windows ignores a final dot, and SRS reads three dots as `?`.
            && !segment.ends_with('.')
            && !segment.contains("...")
            && !segment.contains(['?', '#'])
    };
    url::decode(path) == path
        && unicode_normalization::is_nfc(path)
        && path.split('/').all(is_plain)
}

#[cfg(test)]
mod tests {
    use model::VhostName;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn key(path: &str) -> Option<StreamKey> {
        StreamKey::at_path(VhostName::default_vhost(), path).ok()
    }

    #[test]
    fn other_spellings_have_the_same_canonical_name() {
        for name in [
            "paid ",
            "\u{a0}paid",
            "mp4:paid",
            "mp4:flv: raw:paid",
            "paid.flv",
            "paid.flv .flv",
            "mp4:/paid",
            "mp4:_definst_/paid",
            "paid/ ",
            "paid.flv/mp4:",
        ] {
            let path = format!("live/{name}");
            assert_eq!(canonical(key(&path).unwrap()).path(), "live/paid", "{name}");
            assert!(!is_unambiguous(&path), "{name}");
        }
    }

    #[test]
    fn ordinary_names_stay_and_are_pulled() {
        for path in [
            "live/a",
            "cams/00:1a:2b",
            "live/my show 100%",
            "vod/a/Zoë.mp4",
            "live/amy@tv",
        ] {
            assert_eq!(canonical(key(path).unwrap()).path(), path);
            assert!(is_unambiguous(path), "{path}");
        }
    }

    #[test]
    fn names_that_only_other_servers_change_are_not_pulled() {
        for name in [
            "p%61id",
            "paid?a",
            "paid#a",
            "paid/@v0",
            "paid.FLV",
            "MP4:paid",
            "smil:paid",
            "paid.",
            "room /paid",
            "room/_definst_/paid",
            "Zoe\u{308}",
        ] {
            assert!(!is_unambiguous(&format!("live/{name}")), "{name}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_canonical_name_stays(path in "live/(a|/| |\\.|:|mp4:|raw:|\\.flv|_definst_){1,8}") {
            if let Some(stream) = key(&path) {
                let once = canonical(stream.clone());
                prop_assert_eq!(&canonical(once.clone()), &once);
                prop_assert!(once == stream || !is_unambiguous(&stream.path()));
            }
        }
    }
}
