//! How the end of a session with a camera is classified.
#![allow(clippy::disallowed_methods, reason = "a test needs a first instant")]

use std::time::{Duration, Instant};

use selvage_jobs::endpoint::Endpoint;
use selvage_jobs::memory::NO_MEMORY;
use selvage_jobs::pull::{CameraSession, End, Obstacle, Reader, check_redirect};
use selvage_jobs::wire::Failure;

fn camera(host: &str) -> Endpoint {
    Endpoint::parse(&format!("rtsp://user:s3cret@{host}/main"), "").unwrap()
}

#[test]
fn ffmpeg_follows_only_an_error_that_it_might_not_meet() {
    for (status, text, end, code) in [
        (Some(401), "Unauthorized", End::Refused, "refused"),
        (
            Some(401),
            "Unparsable WWW-Authenticate header",
            End::Broken,
            "refused",
        ),
        (Some(404), "", End::Refused, "refused"),
        (Some(453), "", End::Refused, "refused"),
        (Some(461), "", End::Broken, "refused"),
        (Some(500), "", End::Broken, "refused"),
        (Some(200), "Unable to parse SDP", End::Broken, "ffmpeg"),
        (
            None,
            "Unable to connect to RTSP server",
            End::Unreached,
            "unreachable",
        ),
        (None, "Framing error", End::Broken, "broken"),
    ] {
        let obstacle = Obstacle::of_error("why", status, text);
        assert_eq!(obstacle.end(), end, "{status:?} {text}");
        assert_eq!(obstacle.failure().code, code, "{status:?} {text}");
    }
}

#[test]
fn a_refusal_says_what_to_check_without_quoting_the_library() {
    let message = |status| {
        Obstacle::of_error("why", Some(status), "s3cret")
            .failure()
            .message
    };
    assert_eq!(message(403), "why; check the user and the password");
    assert_eq!(message(404), "why; check the path");
    assert_eq!(message(461), "why; the camera must allow RTP over TCP");
    assert_eq!(message(500), "why");
}

#[test]
fn a_busy_camera_counts_against_ffmpeg_and_a_wrong_login_does_not() {
    let end = |status| Obstacle::of_ffmpeg(&camera("one"), status).end();
    assert_eq!([453, 503, 500].map(end), [End::Broken; 3]);
    assert_eq!([401, 403, 404].map(end), [End::Refused; 3]);
}

#[test]
fn no_reader_follows_a_redirect_to_an_unlisted_host_or_to_an_unusable_url() {
    let follow = |next| check_redirect(&camera("one"), next, |host| host.name == "listed");
    assert_eq!(follow(Some(camera("listed"))), Ok(camera("listed")));
    for (next, words) in [
        (
            Some(camera("other")),
            "other:554, which is not in jobs.hosts",
        ),
        (None, "not RTSP"),
    ] {
        let obstacle = follow(next).unwrap_err();
        assert_eq!(obstacle.end(), End::Refused);
        let message = obstacle.failure().message;
        assert!(
            message.contains(words) && !message.contains("s3cret"),
            "{message}"
        );
    }
}

#[test]
fn a_closed_session_reports_its_silence_and_how_long_it_had_media() {
    let (start, seconds) = (Instant::now(), Duration::from_secs);
    let mut session = CameraSession::new(Reader::Own, start);
    assert_eq!(
        session.outcome(start + seconds(3)),
        (End::Closed(seconds(3)), None)
    );
    for second in [4, 5, 64] {
        session.handle_media(start + seconds(second));
    }
    assert_eq!(
        session.outcome(start + seconds(70)),
        (End::Closed(seconds(6)), Some(seconds(60)))
    );
}

#[test]
fn a_worker_without_memory_for_the_own_reader_does_not_try_ffmpeg() {
    let end = |reader, code| {
        let now = Instant::now();
        let mut session = CameraSession::new(reader, now);
        session.handle_failure(&Failure::new(code, ""));
        session.outcome(now).0
    };
    assert_eq!(end(Reader::Own, NO_MEMORY), End::Refused);
    assert_eq!(end(Reader::Ffmpeg, NO_MEMORY), End::Broken);
    assert_eq!(end(Reader::Own, "broken"), End::Broken);
}
