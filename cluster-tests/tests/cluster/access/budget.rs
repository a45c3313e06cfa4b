//! The memory budget, in a control group of 512 MB: no route lets viewers take the server off the air.

mod flood;
mod server;

use std::net::Ipv4Addr;

use selvage_cluster_tests::lab::peer::Nginx;
use selvage_cluster_tests::lab::{PLAYER, until};

use self::flood::Flood;
use self::server::{CAP, CappedServer};
use super::matrix::routes::Route;

/// Addresses of the loopback interface that no server of a test has.
fn addresses(first: u32, count: u32) -> Vec<Ipv4Addr> {
    let base = Ipv4Addr::new(127, 255, 0, 1).to_bits();
    (first..first + count).map(|n| (base + n).into()).collect()
}

/// Asks on all routes at once, and keeps the connections.
fn flood_all(site: &CappedServer, addresses: &[Ipv4Addr], count: usize) -> Flood {
    let mut flood = Flood::new();
    for route in Route::all() {
        flood.ask(route, site, addresses, count);
    }
    flood
}

/// Adds a push of `live/a`, and waits until its destination has the stream.
fn push(site: &CappedServer, destination: &Nginx, name: &str) {
    let url = format!("rtmp://{}/live/{name}", destination.addr);
    site.server.api.must(&format!(
        r#"POST /jobs {{"kind":"push","name":"{name}","streams":"live/a","url":"{url}"}}"#
    ));
    let publish = format!("publish: name='{name}'");
    until("the push starts", PLAYER, || {
        destination.count(&publish) > 0
    });
}

mod needs_system {
    use std::io::{BufRead as _, BufReader, Read as _, Write as _};
    use std::net::TcpStream;

    use selvage_cluster_tests::lab::http::Request;
    use selvage_cluster_tests::lab::raw::{Raw, dial};
    use selvage_cluster_tests::lab::until_some;

    use super::*;

    #[weight(heavy)]
    #[test]
    fn no_route_lets_one_address_disturb_the_others() {
        let (began, mut site) = (std::time::Instant::now(), CappedServer::start());
        assert_eq!(site.memory("limit"), CAP);
        for (number, route) in (0..).zip(Route::all()) {
            let mut flood = Flood::new();
            flood.ask(route, &site, &addresses(number, 1), 16);
            site.is_on_air(&format!("{route:?}"));
            let segment = site.files("/live/big/live.m3u8").pop().unwrap();
            for path in [
                &segment,
                "/live/a/@v0.video/live.m3u8",
                "/recordings/vod/film0/index.m3u8",
            ] {
                let response = site.get(path);
                assert_eq!(
                    response.status,
                    200,
                    "{path} during {route:?}: {}",
                    response.text()
                );
            }
            let [viewers, measured] = ["viewers", "measured"].map(|part| site.memory(part) >> 20);
            println!(
                "{route:?} at {:.1?}: viewers hold {viewers} MiB, the process uses {measured} MiB",
                began.elapsed()
            );
        }
        until("the permits are returned", PLAYER, || {
            site.memory("viewers") < CAP / 8
        });
        until("the memory is returned", PLAYER, || {
            site.memory("measured") < CAP / 2
        });
        let (log, minutes) = (
            site.server.process.stderr().len() as u64,
            began.elapsed().as_secs() / 60 + 1,
        );
        assert!(log < minutes << 20, "the log has {log} bytes");
    }

    #[weight(heavy)]
    #[test]
    fn an_address_with_its_share_is_told_to_retry_and_loses_what_it_does_not_read() {
        let mut site = CappedServer::start();
        let mut reading = Raw::connect(site.rtmp, "live").unwrap();
        let stream = reading.create_stream().unwrap();
        reading.play(stream, "a").unwrap();
        let reading =
            std::thread::spawn(move || (0..600).try_for_each(|_| reading.read_media().map(drop)));

        let mut flood = Flood::new();
        let refusal = until_some("a new viewer is refused", PLAYER, || {
            flood.ask(Route::RecordingSegment, &site, &[Ipv4Addr::LOCALHOST], 1);
            let response = Request::new("GET", "/live/a/tracks.json")
                .send(site.rtmp)
                .unwrap();
            (response.status != 200).then_some(response)
        });
        assert_eq!(
            (refusal.status, refusal.header("retry-after")),
            (503, Some("5")),
            "{refusal:?}"
        );
        let mut encoder = Raw::connect(site.rtmp, "live").unwrap();
        let stream = encoder.create_stream().unwrap();
        assert_eq!(
            encoder.publish(stream, "new?key=k").unwrap(),
            "NetStream.Publish.Start"
        );
        site.server.api.until("/problems", |all| {
            let text = all.to_string();
            text.contains("memory_short") && text.contains("Clients at 127.0.0.1 held")
        });

        until("the address can play again", PLAYER, || {
            Request::new("GET", "/live/a/tracks.json")
                .send(site.rtmp)
                .unwrap()
                .status
                == 200
        });
        site.is_on_air("the flood");
        reading
            .join()
            .unwrap()
            .expect("a viewer at that address who reads goes on");
    }

    #[weight(heavy)]
    #[test]
    fn invented_rooms_of_a_large_script_do_not_exhaust_the_server() {
        let mut site = CappedServer::start();
        let enter = |number| Raw::connect(site.rtmp, &format!("large/room{number}"));
        let entered = std::thread::scope(|scope| {
            let clients: Vec<_> = (0..200)
                .map(|number| scope.spawn(move || enter(number)))
                .collect();
            clients
                .into_iter()
                .map(|it| it.join().unwrap())
                .collect::<Vec<_>>()
        });
        let admitted = entered.iter().flatten().count();
        assert!(
            (10..100).contains(&admitted),
            "{admitted} rooms have started"
        );
        site.is_on_air("the rooms");
        Raw::connect_from_elsewhere(site.rtmp, "large/honest").unwrap();
    }

    /// Reads a response with a `Content-Length`, and returns its status line and its body.
    fn response(socket: &mut BufReader<TcpStream>) -> (String, Vec<u8>) {
        let head: Vec<_> = socket
            .lines()
            .map(Result::unwrap)
            .take_while(|line| !line.is_empty())
            .collect();
        let len = head
            .iter()
            .find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
        let mut body = vec![0; len.unwrap_or_else(|| panic!("{head:?}"))];
        socket.read_exact(&mut body).unwrap();
        (head[0].clone(), body)
    }

    #[weight(heavy)]
    #[test]
    fn two_thousand_hls_viewers_at_one_address_all_play() {
        let mut site = CappedServer::start();
        let mut viewers: Vec<_> = (0..2000)
            .map(|_| BufReader::new(dial(site.rtmp).unwrap()))
            .collect();
        // All viewers ask at the same moment, each with a link of its own.
        let mut fetch = |path: &str| {
            for (number, viewer) in viewers.iter_mut().enumerate() {
                let request = format!("GET {path}?token={number} HTTP/1.1\r\nHost: x\r\n\r\n");
                viewer.get_mut().write_all(request.as_bytes()).unwrap();
            }
            for viewer in &mut viewers {
                let (status, body) = response(viewer);
                assert!(
                    status.contains(" 200 ") && body.len() > 100,
                    "{path}: {status} {}",
                    String::from_utf8_lossy(&body)
                );
            }
        };
        for _ in 0..3 {
            fetch("/live/a/live.m3u8");
            fetch(&site.files("/live/a/live.m3u8").pop().unwrap());
        }
        site.is_on_air("2,000 viewers");
        assert!(
            !site
                .server
                .api
                .must("GET /problems")
                .to_string()
                .contains("memory_short")
        );
    }
}

mod timed {
    use std::time::{Duration, Instant};

    use selvage_cluster_tests::lab::raw::Raw;
    use selvage_cluster_tests::lab::tier;

    use super::*;
    use crate::access::matrix::routes::Carrier;

    #[test]
    fn the_operator_is_served_at_once_during_floods_from_one_address_and_from_a_thousand() {
        let (mut site, destination) = (
            CappedServer::start(),
            Nginx::start("application live { live on; }"),
        );
        for (name, addresses) in [("one", addresses(0, 1)), ("thousand", addresses(1, 1000))] {
            let mut flood = flood_all(&site, &addresses, 8);
            flood.ask(Route::Objects(Carrier::Rtmp), &site, &addresses, 100);
            let (limit, began) = (Duration::from_secs(2), Instant::now());
            assert!(site.server.tell("streams").contains("live/a"));
            tier::within("an admin command", limit, began.elapsed());
            let began = Instant::now();
            push(&site, &destination, name);
            tier::within("a new push", limit, began.elapsed());
            let began = Instant::now();
            let mut encoder = Raw::connect_from_elsewhere(site.rtmp, "live").unwrap();
            let stream = encoder.create_stream().unwrap();
            let said = encoder.publish(stream, &format!("{name}?key=k")).unwrap();
            assert_eq!(said, "NetStream.Publish.Start");
            tier::within("a new publish", limit, began.elapsed());
            site.is_on_air(name);
            println!(
                "{name}: the peak is {} MiB",
                site.server.process.peak_resident() >> 20
            );
        }
    }
}
