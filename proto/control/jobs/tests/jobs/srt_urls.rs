//! The options of SRT URLs.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::{StreamKey, VhostName};
use selvage_jobs::endpoint::Endpoint;
use selvage_jobs::srt::{Guesses, Options};
use srt::{KeyLength, Passphrase};

fn endpoint(query: &str, key: &str) -> Endpoint {
    Endpoint::parse(&format!("srt://host:9000?{query}"), key).unwrap()
}

fn options(query: &str, key: &str, stream: &str) -> Options {
    let stream = StreamKey::at_path(VhostName::default_vhost(), stream).unwrap();
    endpoint(query, key).srt(&stream).unwrap()
}

#[test]
fn options_have_the_units_of_ffmpeg() {
    let query = "latency=2000000&peerlatency=500999&timeout=1500000&connect_timeout=700&pbkeylen=32\
                 &mss=1200&pkt_size=940&kmrefreshrate=200&ipttl=-1&maxbw=1";
    let options = options(query, "", "live/a");
    let (settings, dial) = (&options.settings, &options.dials()[0]);
    let times = [
        settings.receive_latency,
        settings.send_latency,
        options.read_timeout.unwrap(),
        dial.timeout,
    ];
    assert_eq!(times.map(|it| it.as_millis()), [2000, 500, 1500, 700]);
    assert_eq!(
        (settings.mtu, settings.payload_size, settings.key_refresh),
        (1200, 940, 200)
    );
    assert_eq!((dial.key_length, options.hops), (KeyLength::Aes256, None));
}

#[test]
fn the_stream_id_is_the_key_or_an_option_and_no_name_adds_a_field_to_it() {
    for (query, key, stream, expected) in [
        ("", "live/a?key=a+%41&b", "live/x", "live/a?key=a+%41&b"),
        ("", "publish:{stream}", "live/a b", "publish:live/a b"),
        (
            "streamid=#!::r=live/a,s=a+b",
            "",
            "live/x",
            "#!::r=live/a,s=a b",
        ),
        (
            "srt_streamid=%23!::r%3D{stream}",
            "",
            "live/a",
            "#!::r=live/a",
        ),
        (
            "streamid=#!::r={name}",
            "",
            "live/a,m=publish",
            "#!::r=a%2Cm%3Dpublish",
        ),
        ("streamid=read:{name}", "", "live/a:b", "read:a%3Ab"),
    ] {
        assert_eq!(
            options(query, key, stream).dials()[0].stream_id.expose(),
            expected
        );
    }
}

#[test]
fn a_passphrase_with_escapes_is_tried_as_each_ffmpeg_reads_it() {
    let phrase = |text: &str| Some(Passphrase::new(text.into()).unwrap());
    let tried = |query| {
        let dials = options(query, "", "live/a").dials().into_iter();
        dials.map(|it| it.passphrase).collect::<Vec<_>>()
    };
    assert_eq!(tried(""), [None]);
    assert_eq!(tried("passphrase=one+two+three"), [phrase("one two three")]);
    assert_eq!(
        tried("passphrase=long%26enough"),
        [phrase("long&enough"), phrase("long%26enough")]
    );
    assert_eq!(tried("passphrase=short%26er"), [phrase("short%26er")]);
}

#[test]
fn values_that_cannot_work_are_refused() {
    for (query, key, expected) in [
        ("passphrase=123456789", "", "10 to 80"),
        (&format!("passphrase={}", "x".repeat(81)), "", "10 to 80"),
        ("pbkeylen=128", "", "16, 24 or 32"),
        ("mode=listen", "", "mode=listener"),
        ("", &"x".repeat(513), "512 bytes"),
        ("streamid=a", "b", "the key is the stream ID"),
        ("mode=listener", "b", "only for a caller"),
        ("mode=listener", "", "anybody could publish"),
        ("mode=caller&mode=listener&tlpktdrop=0", "", "anybody"),
        (
            "mode=listener&passphrase=0123456789&enforced_encryption=0",
            "",
            "anybody",
        ),
    ] {
        let why = endpoint(query, key).check_options().unwrap_err();
        assert!(why.contains(expected), "{query}: {why}");
    }
}

#[test]
fn only_options_that_change_the_protocol_need_ffmpeg() {
    for query in [
        "mode=rendezvous",
        "transtype=file",
        "smoother=file",
        "messageapi=0",
        "tlpktdrop=0",
        "tsbpd=false",
        "passphrase=0123456789&enforced_encryption=0",
    ] {
        assert!(!endpoint(query, "").is_native_srt(), "{query}");
    }
    let usual =
        "mode=listener&transtype=live&tlpktdrop=1&messageapi=-1&enforced_encryption=0&nakreport=0";
    assert!(endpoint(usual, "").is_native_srt());
}

#[test]
fn a_wrong_passphrase_delays_its_address_and_many_delay_all() {
    #[allow(clippy::disallowed_methods, reason = "any instant will do")]
    let (mut guesses, now) = (Guesses::default(), Instant::now());
    let address = |last| IpAddr::from([192, 0, 2, last]);
    for last in 0..16 {
        assert!(guesses.allows(address(last), now));
        guesses.add(address(last), now);
        assert!(!guesses.allows(address(last), now));
    }
    assert!(!guesses.allows(address(99), now));
    assert!(guesses.allows(address(0), now + Duration::from_millis(250)));
}
