//! The status and the message with which an edge refuses an offer.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::{Cluster, PLAYER, peer, until_ok};
use webrtc::Role;

use super::caller::{offer, post, until_answered};
use super::site;

#[test]
fn a_refusal_has_its_status_and_names_its_cause() {
    let site = site(1, 2, "[webrtc]\nviewers = 1\n[publish]\ntimeout = '60s'\n");
    let (edge, publisher) = (site.public(0), offer(Role::Publisher));
    let held = post(edge, "/live/held/whip", &[]).unwrap();
    let location = held.location();
    let _held = held.connect().keep();
    let restart = "a=ice-ufrag:another\r\n".to_owned();
    let cases = [
        ("POST /live/b/whip", "{}".to_owned(), 400, "no SDP"),
        ("POST /live/b/whip", "a".repeat(70_000), 400, "at most"),
        ("POST /live/whip", publisher.clone(), 400, "no stream"),
        ("POST /live/b/whep", publisher.clone(), 422, "/whip"),
        (
            "POST /live/b/whip",
            publisher.replace("H264/", "VP8/"),
            422,
            "lacks H.264",
        ),
        ("POST /live/held/whip", publisher, 409, "name"),
        ("POST /live/b/whep", offer(Role::Viewer), 409, "publish"),
        (&format!("PATCH {location}"), restart, 422, "ICE restart"),
        (
            &format!("PATCH {location}"),
            "a=end-of-candidates".to_owned(),
            204,
            "",
        ),
        ("OPTIONS /live/b/whep", String::new(), 204, ""),
        ("GET /live/b/whip", String::new(), 204, ""),
        (&format!("GET {location}"), String::new(), 204, ""),
        (
            "DELETE /selvage/webrtc/%C3%A4",
            String::new(),
            404,
            "no such session",
        ),
    ];
    for (line, body, status, cause) in cases {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::new(method, path).body(body.as_bytes());
        // The holder sends no media. A rival at its own edge may get the name after 0.5 s without a packet.
        let to = site.public(usize::from(path == "/live/held/whip"));
        let response = request.send(to).unwrap();
        let text = response.text();
        assert!(
            response.status == status && text.contains(cause),
            "{line}: {} {text}",
            response.status
        );
        assert_eq!(
            response.header("access-control-allow-origin"),
            Some("*"),
            "{line}"
        );
    }
    let _encoder = peer::publish(Fixture::AudioOnly, &site.url(0, "live", "a"));
    let _first = until_answered(edge, "/live/a/whep").connect().keep();
    let why = post(edge, "/live/a/whep", &[]).err().unwrap().to_string();
    assert!(
        why.contains("503") && why.contains("webrtc.viewers"),
        "{why}"
    );
}

#[test]
fn without_ffmpeg_a_viewer_is_told_the_setting_of_the_encoder() {
    let site = Cluster::plan(1, 1).start_with("[jobs]\nffmpeg = '/absent'\n");
    let _encoder = peer::publish(Fixture::H264, &site.url(0, "live", "a"));
    until_ok(PLAYER, || {
        let refused = post(site.public(0), "/live/a/whep", &[]).err();
        let why = refused.map(|it| it.to_string()).unwrap_or_default();
        (why.contains("422") && why.contains("bframes=0"))
            .then_some(())
            .ok_or(why)
    });
}

#[test]
fn a_key_that_names_no_stream_does_not_become_its_name() {
    let site = site(1, 1, "");
    let bearer = [format!("Authorization: Bearer {PLANTED}")];
    let in_query = format!("/live/whip?key={PLANTED}");
    for (path, headers) in [("/live/whip", &bearer[..]), (&in_query, &[])] {
        let why = post(site.public(0), path, headers).err().unwrap();
        assert!(
            why.to_string().contains("Neither the URL nor the key"),
            "{why}"
        );
    }
}

#[test]
fn an_encoder_that_gives_up_at_once_reveals_a_wrong_address_and_is_not_lost() {
    let site = Cluster::plan(1, 1)
        .edge_keys("http.public_url = 'http://localhost/tv/'\n")
        .start();
    let location = post(site.public(0), "/live/a/whip", &[])
        .unwrap()
        .location();
    assert!(location.starts_with("/tv/"), "{location}");
    assert_eq!(super::playing::delete(site.public(0), &location), 200);
    let found = site.api(0).until("/problems", |it| {
        it.to_string().contains("webrtc_unreachable")
    });
    assert!(!found.to_string().contains("publisher_lost"), "{found}");
}
