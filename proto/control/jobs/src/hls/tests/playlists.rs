//! Untidy and damaged playlists, and the rules for requests.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use super::*;
use crate::hls::playlist::{self, Key, Playlist};
use crate::hls::{Session, fuzzing};

const TIDY: &str = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:7\n#EXT-X-KEY:METHOD=AES-128,URI=\"k?a=1,2\",IV=0x10\n\
    #EXT-X-MAP:URI=\"i.mp4\",BYTERANGE=\"10@2\"\n#EXTINF:2.5,title\n#EXT-X-BYTERANGE:5@12\na.mp4\n#EXT-X-DISCONTINUITY\n\
    #EXT-X-BYTERANGE:6\n#EXTINF:1,\na.mp4\n#EXT-X-ENDLIST\n";

const CORPUS: &[&str] = &["playlist/live", "playlist/keys", "playlist/variants"];

pub(super) fn seeded(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

#[test]
fn tags_apply_to_their_segments() {
    let Ok(Playlist::Media(media)) = playlist::read(TIDY.as_bytes()) else {
        panic!("a media playlist");
    };
    assert_eq!((media.target.as_millis(), media.has_ended), (2_500, true));
    let segments = media.segments.iter();
    let segments = segments.map(|it| (it.number, it.file.range.clone(), it.is_discontinuous));
    assert_eq!(
        segments.collect::<Vec<_>>(),
        [(7, Some(12..17), false), (8, Some(17..23), true)]
    );
    let init = media.segments[1].init.as_ref().unwrap();
    let (uri, iv) = ("k?a=1,2".to_owned(), Some(16));
    assert_eq!(
        (&init.range, init.key.as_deref()),
        (&Some(2..12), Some(&Key::Aes128 { uri, iv }))
    );
    assert!(playlist::read(b"<html>#EXTM3U").is_err());
}

#[test]
fn credentials_and_cookies_stay_at_their_server() {
    let (mut session, first) = Session::new("http://user:p%40ss@example.com/a.m3u8").unwrap();
    assert_eq!(first.as_str(), "http://example.com/a.m3u8");
    session.hop(&first, |_| true).unwrap();
    for header in ["a=1; Path=/", "b=2", "a=3; Domain=example.com"] {
        session.set_cookie(&first, header);
    }
    for (reference, url, cookies) in [
        ("b.ts", "http://user:p%40ss@example.com/b.ts", "b=2; a=3"),
        (
            "https://example.com/b",
            "https://user:p%40ss@example.com/b",
            "",
        ),
        ("//example.com:81/b", "http://example.com:81/b", ""),
        ("//cdn.example.com/b", "http://cdn.example.com/b", ""),
        (
            "//example.com@other.example/b",
            "http://example.com@other.example/b",
            "",
        ),
    ] {
        let target = Session::redirect(&first, reference.as_bytes()).unwrap();
        let hop = session.hop(&target, |_| true).unwrap();
        assert_eq!((hop.url.as_str(), hop.cookies.as_str()), (url, cookies));
    }
}

#[test]
fn other_schemes_other_hosts_and_a_loss_of_tls_are_refused() {
    let (mut session, first) = Session::new("https://example.com/a.m3u8").unwrap();
    let hosts = ["example.com:443".to_owned(), "[2001:db8::1]".to_owned()];
    for (reference, refusal) in [
        ("https://EXAMPLE.com/s3cret", None),
        ("https://[2001:db8::1]:8443/s3cret", None),
        (
            "file:///s3cret",
            Some("its URL is neither http:// nor https://"),
        ),
        (
            "data:,s3cret",
            Some("its URL is neither http:// nor https://"),
        ),
        (
            "http://example.com/s3cret",
            Some("it is at example.com:80 without TLS, but the rule has https://"),
        ),
        (
            "//example.com:8443/s3cret",
            Some("it is at example.com:8443, which is not in jobs.hosts"),
        ),
        (
            "//other.example\\@example.com/",
            Some("it is at other.example:443, which is not in jobs.hosts"),
        ),
    ] {
        let target = Session::redirect(&first, reference.as_bytes()).unwrap();
        let fault = session.hop(&target, |host| host.is_in(&hosts)).err();
        assert_eq!(fault, refusal.map(|why| Fault::fatal("refused", why)));
    }
}

#[test]
fn every_input_of_the_corpus_makes_requests() {
    for name in CORPUS {
        assert!(fuzzing::run(&corpus(name), Instant::now()) >= 2, "{name}");
    }
}

proptest! {
    #![proptest_config(seeded(300))]

    #[test]
    fn untidy_playlists_are_read_as_tidy_ones(
        start in select(&["", "\u{feff}", "\r\n ", "\u{feff}\n"][..]),
        ends in proptest::collection::vec(
            select(&["\n", "\r\n", "\r", " \t\n ", "\n\n", "\n# comment\n", "\n#EXT-X-NEW:A=\"\n", "\n#EXT\n"][..]), TIDY.lines().count()),
        comma in select(&[",", ", ", " ,", ",,", ",EMPTY=,"][..]),
        has_fractions in any::<bool>(),
    ) {
        let mut text = TIDY.replace("\",", &format!("\"{comma}")).replace("128,", &format!("128{comma}"));
        if has_fractions {
            text = text.replace("DURATION:2", "DURATION: 2.0").replace(":1,", ":1.000").replace(":7", ": 7");
        }
        let lines = text.lines().zip(&ends).map(|(line, end)| format!("{line}{end}"));
        let untidy = format!("{start}{}", lines.collect::<String>());
        prop_assert_eq!(playlist::read(untidy.as_bytes()), playlist::read(TIDY.as_bytes()));
    }

    #[test]
    fn damaged_responses_do_no_harm(
        name in select(CORPUS),
        damages in proptest::collection::vec((any::<Index>(), select(&[
            "", "\n", "\x0c", "\"", ",", "@", "-1", "1e400", "18446744073709551615", "é", "#EXT-X-ENDLIST\n", "#EXT-X-GAP\n", "//",
        ][..]), any::<bool>()), 1..8),
    ) {
        let mut input = corpus(name);
        for (at, text, is_early) in damages {
            let at = at.index(if is_early { 200 } else { input.len() });
            input.splice(at..=at, text.bytes());
        }
        let _ = fuzzing::run(&input, Instant::now());
    }
}
