//! Encoders have a reserve of connections, which viewers cannot take.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::object::Batch;
use selvage_cluster_tests::lab::raw::{Raw, dial, until_closed};
use selvage_cluster_tests::lab::{
    Cluster, Live, PLAYER, Pace, Process, Viewer, bridge, ports, until,
};

use crate::srt::caller::Caller;
use crate::webrtc::caller::post;

const CONNECTIONS: usize = 12;

/// An edge with the stream `live/a`, whose viewers have all of its connections.
struct Full {
    site: Cluster,
    edge: SocketAddr,
    viewers: Vec<Viewer>,
    _streams: Vec<TcpStream>,
    live: Live,
}

impl Full {
    fn start(keys: &str) -> Self {
        let edge_keys = format!(
            "limits.connections = {CONNECTIONS}\nlimits.connect_time = '1h'\nlisten.rtmps = '{any}'\nlisten.rtmfp = '{any}'\ntls.self_signed = true\n{keys}\n",
            any = ports::any()
        );
        let site = Cluster::plan(1, 1).edge_keys(&edge_keys).start();
        let edge = site.public(0);
        let live = Live::publish(edge, "live", "a", Pace::real());
        let viewers: Vec<_> = (1..CONNECTIONS / 2)
            .map(|_| Viewer::play(edge, "live", "a"))
            .collect();
        let flv = |_| {
            let request = Request::new("GET", "/live/a.flv");
            let (response, socket) = request.begin(dial(edge).unwrap(), "1.1").unwrap();
            assert_eq!(response.status, 200);
            let mut reading = socket.try_clone().unwrap();
            std::thread::spawn(move || std::io::copy(&mut reading, &mut std::io::sink()));
            socket
        };
        Self {
            _streams: (0..CONNECTIONS / 2).map(flv).collect(),
            site,
            edge,
            viewers,
            live,
        }
    }

    fn refused(&self) -> u64 {
        let name = "selvage_connections_refused_total{reason=\"total\"}";
        http::metric(self.site.edges[0].http, name).unwrap_or(0)
    }

    fn is_published(&self, name: &str) -> bool {
        self.site.api(0).ask(&format!("GET /streams/live/{name}")).1["seconds"].as_u64() >= Some(1)
    }

    /// Opens far more connections than the reserve has: silent ones, unfinished requests, and RTMP clients that do nothing.
    fn idlers(&self) -> Vec<TcpStream> {
        let before = self.refused();
        let beginnings: [&[u8]; 3] = [b"", b"GET /live/a HTTP/1.1\r\n", &[3]];
        let idler = |number: usize| {
            let mut socket = dial(self.edge).unwrap();
            let _is_refused = socket.write_all(beginnings[number % 3]);
            socket
        };
        let idlers = (0..600).map(idler).collect();
        // Half of the reserve stays free.
        until("the edge has closed most idle connections", PLAYER, || {
            self.refused() - before >= 600 - 128
        });
        idlers
    }
}

#[test]
fn each_kind_of_encoder_publishes_to_a_full_edge_at_its_first_try_and_stays() {
    let (file, mut full) = (Fixture::H264.lasting(300), Full::start(""));
    let (edge, srt) = (full.edge, full.site.srt(0));
    let rtmps = (full.site.edges[0].process).listening("edge-0", "rtmps");
    let rtmfp = full.site.rtmfp(0);
    let _idlers = full.idlers();
    let ffmpeg = |ffmpeg, output: &str| {
        encoder(
            ffmpeg,
            &format!("-re -i {} -c copy {output}", file.display()),
        )
    };
    let own = |url: &str| {
        Process::spawn(
            "selvage publish",
            selvage().arg("publish").arg(&file).arg(url),
        )
    };
    let start = |name: &str| match name {
        "rtmp" | "rtmpt" => ffmpeg(
            Ffmpeg::Legacy,
            &format!("-f flv {name}://{edge}/live/{name}"),
        ),
        "rtmps" => ffmpeg(
            Ffmpeg::Legacy,
            &format!("-f flv rtmps://{rtmps}/live/rtmps"),
        ),
        "srt" => ffmpeg(
            Ffmpeg::Modern,
            &format!("-f mpegts srt://{srt}?connect_timeout=30000&streamid=publish:live/srt"),
        ),
        "whip" => encoder(
            Ffmpeg::Modern,
            &format!(
                "-re -f lavfi -i color=s=64x48 -f lavfi -i sine=r=48000 -c:v libx264 -profile:v baseline -g 25 -ac 2 -c:a libopus \
                 -f whip -handshake_timeout 60000 http://{edge}/live/whip/whip"
            ),
        ),
        "rtmfp" => own(&format!("rtmfp://{rtmfp}/live/rtmfp")),
        _ => {
            let bridge = bridge::web_socket(edge, &[]);
            ffmpeg(Ffmpeg::Legacy, &format!("-f flv rtmp://{bridge}/live/ws"))
        }
    };
    let mut encoders = ["rtmp", "rtmps", "rtmpt", "srt", "whip", "rtmfp", "ws"].map(|name| {
        let mut encoder = start(name);
        until(&format!("{name} is published"), PLAYER, || {
            assert!(encoder.ended().is_none(), "{name}: {}", encoder.stderr());
            full.is_published(name)
        });
        (name, encoder)
    });

    // The connection that does not publish is younger than those of the encoders, and outlasts the idle ones.
    let _idlers = full.idlers();
    let mut last = Raw::connect(edge, "live").unwrap();
    until_closed(last.socket(), PLAYER);
    for (name, encoder) in &mut encoders {
        assert!(encoder.ended().is_none(), "{name}: {}", encoder.stderr());
        assert!(full.is_published(name), "{name}");
    }
    let newest = full.live.newest();
    full.viewers.iter().for_each(|it| it.until_got(&newest));
}

#[test]
fn no_kind_of_viewer_gets_the_reserve() {
    let mut full = Full::start("");
    let (edge, srt) = (full.edge, full.site.srt(0));
    let requests = [
        ("GET", "/live/a.flv"),
        ("GET", "/live/a/live.m3u8"),
        ("GET", "/selvage/status/live/a"),
        ("POST", "/selvage/status/live/a"),
        ("POST", "/live/a/whep"),
    ];
    for (method, path) in requests {
        let request = Request::new(method, path).begin(dial(edge).unwrap(), "1.1");
        let (response, mut socket) = request.unwrap();
        assert_eq!(
            (response.status, response.header("retry-after")),
            (503, Some("5")),
            "{method} {path}"
        );
        let mut text = String::new();
        socket.read_to_string(&mut text).unwrap();
        assert!(text.contains("limits.connections"), "{text}");
    }
    let mut player = Raw::connect(edge, "live").unwrap();
    let stream = player.create_stream().unwrap();
    assert_eq!(
        player.play(stream, "a").unwrap(),
        "NetConnection.Connect.Closed"
    );
    let mut chatter = Raw::connect(edge, "live").unwrap();
    chatter.say(&Batch::new("board", 0).use_it()).unwrap();
    assert_eq!(
        chatter.next_status().unwrap(),
        "NetConnection.Connect.Closed"
    );
    assert!(Caller::call(srt, "read:live/a", None).is_err());
    assert!(full.refused() >= 8);
    let tunnelled = encoder(
        Ffmpeg::Legacy,
        &format!("-i rtmpt://{edge}/live/a -f null -"),
    );
    assert!(!tunnelled.wait(PLAYER).status.success());

    full.viewers.pop();
    until("a viewer gets the free connection", PLAYER, || {
        http::get(edge, "/live/a/tracks.json").is_ok_and(|it| it.0 == 200)
    });
}

#[test]
fn an_edge_without_a_reserve_refuses_encoders_too() {
    let full = Full::start("limits.encoder_reserve = 0");
    assert!(Raw::connect(full.edge, "live").is_err());
    assert!(post(full.edge, "/live/b/whip", &[]).is_err());
    let encoder = peer::publish(Fixture::H264, &format!("rtmp://{}/live/b", full.edge));
    assert!(!encoder.wait(PLAYER).status.success());
}
