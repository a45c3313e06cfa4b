//! Other spellings of a name that the authorization webhook refuses.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::live::{Live, Pace, Viewer};
use selvage_cluster_tests::lab::raw::{Raw, dial};
use selvage_cluster_tests::lab::{Cluster, PLAYER, http, ports, until};

/// The URL of a webhook that refuses the name `paid`, and allows all others.
fn webhook() -> String {
    let listener = TcpListener::bind(ports::any()).unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut socket in listener.incoming().map_while(Result::ok) {
            let head = http::read_head(&mut socket).unwrap().to_lowercase();
            let mut lengths = head
                .lines()
                .filter_map(|it| it.strip_prefix("content-length: "));
            let length = lengths.next().unwrap().parse().unwrap();
            let mut form = String::new();
            (&socket).take(length).read_to_string(&mut form).unwrap();
            let is_paid = form.split('&').any(|pair| pair == "name=paid");
            let status = if is_paid { "403 Forbidden" } else { "200 OK" };
            let head = "Connection: close\r\nContent-Length: 0";
            write!(socket, "HTTP/1.1 {status}\r\n{head}\r\n\r\n").unwrap();
        }
    });
    url
}

#[test]
fn a_region_does_not_pull_a_refused_stream_under_another_name() {
    let main = Cluster::start(1, 1);
    let source = main.edges[0].addr;
    let _lives = ["paid", "free"].map(|name| Live::publish(source, "live", name, Pace::real()));
    let tables = format!(
        "[access.ask]\nurl = '{}'\nstyle = 'nginx-rtmp'\nabout = ['play', 'publish']\ntimeout = '60s'\n\
         [[pull]]\nname = 'main'\nstreams = 'live/*'\non_demand = true\nurl = 'rtmp://{source}/{{stream}}'",
        webhook()
    );
    let region = Cluster::plan(1, 1)
        .with(&tables)
        .edge_keys("limits.guesses_per_second = 0\n")
        .start();
    let edge = region.public(0);
    for name in [
        "paid",
        "paid%20",
        "%20paid",
        "mp4:paid",
        "paid.flv",
        "flv:mp4:paid.flv%20",
    ] {
        for path in [
            "/live/N.flv",
            "/live/N/index.m3u8",
            "/live/N/tracks.json",
            "/recordings/live/N.mp4",
        ] {
            let path = path.replace('N', name);
            // Only the head: a stream that is served has no end.
            let asked = http::Request::new("GET", &path).begin(dial(edge).unwrap(), "1.1");
            assert_eq!(asked.unwrap().0.status, 403, "{path}");
        }
    }
    let mut client = Raw::connect(edge, "live").unwrap();
    for name in ["mp4:mp4:paid", "paid .flv", "mp4: paid"] {
        let stream = client.create_stream().unwrap();
        assert_eq!(client.play(stream, name).unwrap(), "NetStream.Play.Failed");
        assert_eq!(
            client.publish(stream, name).unwrap(),
            "NetStream.Publish.BadName"
        );
    }

    // These are other streams here, but may be `paid` at a source.
    for name in ["p%61id", "paid/@v0", "smil:paid", "paid.FLV"] {
        let stream = client.create_stream().unwrap();
        assert_eq!(client.play(stream, name).unwrap(), "NetStream.Play.Start");
    }
    let viewer = Viewer::play(edge, "live", "mp4:mp4:free");
    until("the allowed stream is pulled", PLAYER, || {
        viewer.count() > 5
    });
    let jobs = region
        .origin_api(0)
        .until("/jobs", |it| len(&it["rules"][0]["jobs"]) > 0);
    assert_eq!(len(&jobs["rules"][0]["jobs"]), 1, "{jobs}");
}
