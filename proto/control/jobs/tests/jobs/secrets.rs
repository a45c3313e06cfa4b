//! The secrets of URLs, and the options of SRT.

use model::url;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_jobs::endpoint::Endpoint;
use selvage_jobs::{Definition, Rule};

fn redact(url: &str, text: &str) -> String {
    Endpoint::parse(url, "").unwrap().redact(text)
}

#[test]
fn ordinary_words_of_a_path_stay_in_messages() {
    let said = "Video codec hevc not compatible with flv; h264 stream 1 is not live, main";
    for url in [
        "rtsp://cam/hevc",
        "rtsp://cam/live/h264/stream?codec=hevc&channel=1",
        "rtsp://cam/hevc_main.sdp",
        "rtmp://host/live/live_123456_abcdef",
    ] {
        assert_eq!(redact(url, said), said, "{url}");
    }
    assert_eq!(redact("rtsp://cam/hevc", "no /hevc here"), "no /*** here");
}

#[test]
fn a_password_of_ordinary_words_is_removed_word_by_word() {
    let url = "rtsp://amy:correct horse staple@cam/a b";
    let said = format!("Impossible to open '{url}' now");
    assert_eq!(redact(url, &said), "Impossible to open 'rtsp://*** now");
    assert_eq!(redact(url, "bad login horse"), "bad login ***");
    let url = "rtmp://host/live/open sesame";
    assert_eq!(redact(url, "open is taken"), "*** is taken");
}

#[test]
fn unknown_and_misplaced_srt_options_are_refused() {
    let check = |rest: &str| {
        let endpoint = Endpoint::parse(&format!("srt://{rest}"), "");
        endpoint.unwrap().check_options()
    };
    for (rest, expected) in [
        (":1?mode=listener&password=s3cret", "mean `passphrase`"),
        (":1?Passphrase=s3cret", "mean `passphrase`"),
        (":1?pasphrase=s3cret", "mean `passphrase`"),
        (
            ":1?mode=listener&amp;passphrase=s3cret",
            "mean `passphrase`",
        ),
        (":1?latnecy=1", "mean `latency`"),
        (":1?passphrase=long&tail", "no & in a value"),
        (":1?passphrase=", "not empty"),
        (":1?latency=1?passphrase=s3cret", "with & between"),
        (":1/passphrase=s3cret", "after one ?"),
        ("amy:s3cret@host:1", "no user"),
    ] {
        let why = check(rest).unwrap_err();
        assert!(why.contains(expected), "{rest}: {why}");
    }
    let valid = "host:1?passphrase=a b=?56789&streamid=#!::r=live/a,m=request&latency=200000";
    assert_eq!(check(valid), Ok(()));
}

#[test]
fn a_stored_rule_keeps_its_secrets_and_loads_with_an_unknown_option() {
    let row = br#"{"name":"a","kind":"pull","streams":"live/a","urls":["srt://:1?password=x"]}"#;
    let definition = Definition::decode(row).unwrap();
    let stored = Definition::decode(&definition.encode()).unwrap();
    assert_eq!(stored.urls[0].expose(), "srt://:1?password=x");
    let refused = Rule::new(stored).unwrap().check_new().unwrap_err();
    assert_eq!(refused.field, "url");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, rng_seed: RngSeed::Fixed(51), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_spelling_of_a_secret_stays_in_a_message(
        secret in r"(zq[a-z0-9é]{0,8}[ !$'()*+,;=~.:-]{1,2}){1,3}zq[a-z]{9}",
        form in 0..4_usize,
        is_encoded: bool,
        kept in 0..4_usize,
    ) {
        let encoded = url::encode(&secret).into_owned();
        let written = if is_encoded { &encoded } else { &secret };
        let url = [
            format!("rtsp://amy:{written}@cam/a"),
            format!("srt://cam:1?passphrase={written}"),
            format!("https://cam/a.m3u8?token={written}"),
            format!("rtmp://host/live/{written}"),
        ][form].clone();
        let words: Vec<_> = secret.split(' ').skip(kept).collect();
        for echo in [&url, &secret, &encoded, &encoded.to_lowercase(), &encoded.replace('%', "%25"), &words.join(" ")] {
            let shown = redact(&url, &format!("cannot open '{echo}' today"));
            prop_assert!(!shown.contains("zq") && shown.ends_with(" today"), "{shown}");
        }
        prop_assert!(!url::public(&url).contains("zq"));
    }
}
