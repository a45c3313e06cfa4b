//! Who reads a camera, and what passes between FFmpeg and the camera.
#![allow(clippy::disallowed_methods, reason = "a test needs a first instant")]

use std::time::{Duration, Instant};

use model::{Kind, StreamKey, VhostName};
use selvage_jobs::endpoint::Endpoint;
use selvage_jobs::pull::End::{Broken, Closed, Incomplete, Refused, Unreached};
use selvage_jobs::pull::Reader::{Ffmpeg, Own};
use selvage_jobs::pull::{Delivery, End, Proxy, Readers, Stop};

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[test]
fn ffmpeg_keeps_a_camera_only_if_it_does_better() {
    // How a session ends, and its seconds of media. All end at the same time.
    type Session = (End, Option<u64>);
    let cases: &[(&[Session], _)] = &[
        (&[(Broken, None)], Ffmpeg),
        (&[(Broken, Some(300))], Ffmpeg),
        (&[(Closed(seconds(10)), Some(60))], Ffmpeg),
        (&[(Closed(seconds(0)), Some(60))], Own),
        (&[(Broken, Some(3_600))], Own),
        (&[(Unreached, None)], Own),
        (&[(Refused, None)], Own),
        // The camera has restarted.
        (&[(Broken, Some(60)), (Unreached, None)], Own),
        (&[(Broken, Some(60)), (Refused, None)], Own),
        (
            &[(Broken, Some(60)), (Broken, Some(70)), (Broken, Some(60))],
            Own,
        ),
        (
            &[(Broken, Some(60)), (Broken, Some(900)), (Unreached, None)],
            Ffmpeg,
        ),
        (
            &[
                (Broken, None),
                (Broken, Some(900)),
                (Broken, None),
                (Broken, None),
            ],
            Ffmpeg,
        ),
        (&[(Broken, None), (Refused, None), (Refused, None)], Ffmpeg),
        (&[(Incomplete, None), (Refused, None)], Own),
    ];
    for (sessions, next) in cases {
        let (mut readers, now) = (Readers::default(), Instant::now());
        for (end, lasted) in *sessions {
            readers.handle_end(readers.next(), *end, lasted.map(seconds), now);
        }
        assert_eq!(readers.next(), *next, "{sessions:?}");
    }
}

#[test]
fn a_camera_that_no_reader_can_read_rarely_costs_a_process() {
    let (mut readers, zero, mut tries) = (Readers::default(), Instant::now(), 0);
    for second in 0..3_600 {
        tries += usize::from(readers.next() == Ffmpeg);
        readers.handle_end(readers.next(), Broken, None, zero + seconds(second));
    }
    assert_eq!(tries, 11);
}

#[test]
fn a_track_is_missing_unless_it_is_audio_that_the_camera_never_sends() {
    for (sent, has_packets, missing) in [
        (&[Kind::Audio][..], true, vec![(10, Kind::Video)]),
        (&[Kind::Video], true, vec![(10, Kind::Audio)]),
        (&[Kind::Video], false, vec![]),
        (&[Kind::Video, Kind::Audio], true, vec![]),
    ] {
        let (mut delivery, zero) = (Delivery::new(true, true), Instant::now());
        if has_packets {
            delivery.handle_audio_packet();
        }
        let frames = (0..30).zip(sent.iter().cycle());
        let found = frames
            .filter_map(|(at, kind)| Some((at, delivery.handle_frame(*kind, zero + seconds(at))?)));
        assert_eq!(found.collect::<Vec<_>>(), missing);
    }
}

fn stream() -> StreamKey {
    StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap()
}

fn proxy() -> Proxy {
    let camera = Endpoint::parse("rtsps://Mufasa:Circle%20Of%20Life@cam/a?b", "").unwrap();
    Proxy::new(&camera, &stream(), ([127, 0, 0, 1], 9).into(), 7)
}

#[test]
fn only_a_client_with_the_token_gets_the_url_and_the_login_into_its_requests() {
    let (mut own, mut out) = (proxy(), Vec::new());
    let url = own.url().replace("u:p@", "");
    let request = format!("SETUP {url}/1 RTSP/1.0\r\nAuthorization: Basic dTpw\r\n\r\n");
    own.handle_ffmpeg(request.as_bytes(), &mut out).unwrap();
    assert_eq!(
        String::from_utf8(out).unwrap(),
        "SETUP rtsps://cam:322/a?b/1 RTSP/1.0\r\nAuthorization: Basic TXVmYXNhOkNpcmNsZSBPZiBMaWZl\r\n\r\n"
    );
    let guessed = request.replace("07/", "08/");
    assert_eq!(
        proxy().handle_ffmpeg(guessed.as_bytes(), &mut Vec::new()),
        Err(Stop::Stranger)
    );

    // The example of RFC 2617, 3.5.
    let digest = |user, uri, response| {
        format!(
            "Digest username=\"{user}\", realm=\"testrealm@host.com\", nonce=\"dcd98b7102dd2f0e8b11d0f600bfb0c093\", \
             uri=\"{uri}\", response=\"{response}\", qop=\"auth\", cnonce=\"0a4f113b\", nc=00000001"
        )
    };
    let (uri, mut out) = ("/dir/index.html", Vec::new());
    let request = |login| format!("GET {uri} RTSP/1.0\r\nAuthorization: {login}\r\n\r\n");
    own.handle_ffmpeg(request(digest("u", "x", "0")).as_bytes(), &mut out)
        .unwrap();
    let expected = request(digest("Mufasa", uri, "6629fae49393a05397450978507c4ef1"));
    assert_eq!(String::from_utf8(out).unwrap(), expected);
}

#[test]
fn no_redirect_reaches_ffmpeg_however_the_camera_frames_it() {
    let redirect = "RTSP/1.0 302 Found\nlocation: /b\n\n";
    let len = redirect.len();
    let moved = || Err(Stop::Redirect("/b".to_owned()));
    let wrapped = format!("RTSP/1.0 200\r\nContent-Length: {len}\r\n\r\n{redirect}");
    for (sent, result, passed) in [
        (format!("\r\n \0{redirect}"), moved(), ""),
        (format!("$\0\0\x01x{redirect}"), moved(), "$\0\0\x01x"),
        (redirect.replace("302", "3\r02"), moved(), ""),
        (redirect.replace("302", "302x"), Err(Stop::Malformed), ""),
        (
            format!("Content-Length: {len}\n\n{redirect}"),
            Err(Stop::Malformed),
            "",
        ),
        (
            "RTSP/1.0 200\nContent-Length: 999999\n\n".to_owned(),
            Err(Stop::Malformed),
            "",
        ),
        (
            format!("RTSP/1.0 200 OK\n$abc\n Content-Length: {len}x\n\n{redirect}"),
            Ok(()),
            &wrapped,
        ),
    ] {
        let (mut proxy, mut out) = (proxy(), Vec::new());
        let got = sent
            .bytes()
            .try_for_each(|it| proxy.handle_camera(&[it], &mut out));
        assert_eq!((got, &out[..]), (result, passed.as_bytes()), "{sent:?}");
    }
}

#[test]
fn a_redirect_keeps_the_encryption_and_takes_the_login_to_no_other_host() {
    let camera = Endpoint::parse("rtsps://amy:pw@cam/a/b", "").unwrap();
    for (location, url) in [
        ("c", Some("rtsps://amy:pw@cam/a/c")),
        ("rtsps://other/c", Some("rtsps://other/c")),
        ("rtsp://cam/c", None),
        ("https://cam/c", None),
    ] {
        let next = camera.redirected(&stream(), location);
        assert_eq!(next.map(|it| it.url(&stream())).as_deref(), url);
    }
}
