//! An address is one stream, wherever a client splits it into application and name. An edge's
//! name belongs to one edge.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{
    Cluster, Live, PLAYER, Pace, Process, SOON, Viewer, ports, until, until_some,
};

/// A recording of this size contains video.
const ENOUGH: u64 = 20_000;

/// Programs, and how they split the address `live/ROOM/a`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Client {
    /// FFmpeg uses two segments as the application.
    Ffmpeg,
    /// Like OBS: server `rtmp://host/live`, key `ROOM/a`.
    FfmpegLikeObs,
    /// GStreamer's older element, which uses librtmp.
    GStreamer,
    /// GStreamer's newer element uses all but the last segment as the application.
    GStreamer2,
    /// `rtmpdump -r URL`.
    Rtmpdump,
    /// `rtmpdump --app live --playpath ROOM/a`.
    RtmpdumpByParts,
    /// The `selvage` command.
    Selvage,
    /// The `selvage` command, with an explicit `_definst_` in the address.
    SelvageInstance,
}

use Client::{
    Ffmpeg, FfmpegLikeObs, GStreamer, GStreamer2, Rtmpdump, RtmpdumpByParts, Selvage,
    SelvageInstance,
};

const PUBLISHERS: [Client; 6] = [
    Ffmpeg,
    FfmpegLikeObs,
    GStreamer,
    GStreamer2,
    Selvage,
    SelvageInstance,
];

const PLAYERS: [Client; 8] = [
    Ffmpeg,
    FfmpegLikeObs,
    GStreamer,
    GStreamer2,
    Rtmpdump,
    RtmpdumpByParts,
    Selvage,
    SelvageInstance,
];

fn words(command: &mut Command, text: &str) {
    command.args(text.split_whitespace());
}

impl Client {
    #[track_caller]
    fn publish(self, edge: SocketAddr, room: &str) -> Process {
        let file = Fixture::H264.path();
        let url = format!("rtmp://{edge}/live/{room}/a");
        let command = match self {
            Self::Ffmpeg | Self::FfmpegLikeObs => {
                let mut command = program("ffmpeg", "ffmpeg");
                words(&mut command, "-v error -nostdin -re -stream_loop -1 -i");
                command.arg(file);
                words(&mut command, "-c copy -f flv");
                if self == Self::FfmpegLikeObs {
                    words(&mut command, "-rtmp_app live -rtmp_playpath");
                    command.arg(format!("{room}/a"));
                }
                command.arg(url);
                command
            }
            Self::GStreamer | Self::GStreamer2 => {
                let sink = if self == Self::GStreamer {
                    "rtmpsink"
                } else {
                    "rtmp2sink"
                };
                let mut command = program("gst-launch-1.0", "gstreamer1.0-tools");
                words(
                    &mut command,
                    "--quiet --no-fault videotestsrc is-live=true ! \
                     video/x-raw,width=320,height=180 ! avenc_flv gop-size=25 ! \
                     flvmux streamable=true !",
                );
                command.args([sink, &format!("location={url}")]);
                command
            }
            Self::Selvage | Self::SelvageInstance => {
                let mut command = selvage();
                words(&mut command, "publish --loop");
                command.arg(file).arg(self.url(edge, room));
                command
            }
            Self::Rtmpdump | Self::RtmpdumpByParts => panic!("rtmpdump publishes nothing"),
        };
        Process::spawn(&format!("{self:?} publishing"), &command)
    }

    #[track_caller]
    fn play(self, edge: SocketAddr, room: &str, file: &Path) -> Process {
        let url = self.url(edge, room);
        let command = match self {
            Self::Ffmpeg | Self::FfmpegLikeObs => {
                let mut command = program("ffmpeg", "ffmpeg");
                words(&mut command, "-v error -nostdin -y");
                if self == Self::FfmpegLikeObs {
                    words(&mut command, "-rtmp_app live -rtmp_playpath");
                    command.arg(format!("{room}/a"));
                }
                words(&mut command, "-i");
                command.arg(url);
                words(&mut command, "-c copy -f flv -flush_packets 1");
                command.arg(file);
                command
            }
            Self::GStreamer | Self::GStreamer2 => {
                let mut command = program("gst-launch-1.0", "gstreamer1.0-tools");
                words(&mut command, "--quiet --no-fault");
                if self == Self::GStreamer {
                    command.args(["rtmpsrc", &format!("location={url} live=1")]);
                } else {
                    command.args(["rtmp2src", &format!("location={url}")]);
                }
                words(&mut command, "! filesink buffer-mode=unbuffered");
                command.arg(format!("location={}", file.display()));
                command
            }
            Self::Rtmpdump | Self::RtmpdumpByParts => {
                let mut command = program("rtmpdump", "rtmpdump");
                words(&mut command, "--live --quiet -r");
                if self == Self::Rtmpdump {
                    command.arg(url);
                } else {
                    command.arg(format!("rtmp://{edge}"));
                    words(&mut command, "--app live --playpath");
                    command.arg(format!("{room}/a"));
                }
                command.arg("-o").arg(file);
                command
            }
            Self::Selvage | Self::SelvageInstance => {
                let mut command = selvage();
                words(&mut command, "play -o");
                command.arg(file).arg(url);
                command
            }
        };
        Process::spawn(&format!("{self:?} playing"), &command)
    }

    fn url(self, edge: SocketAddr, room: &str) -> String {
        let instance = if self == Self::SelvageInstance {
            "_definst_/"
        } else {
            ""
        };
        format!("rtmp://{edge}/live/{instance}{room}/a")
    }
}

/// The streams that an edge logs as published.
fn published(edge: &Node) -> Vec<String> {
    let log = edge.process.stderr();
    log.lines()
        .filter(|line| line.contains(" publish begins"))
        .filter_map(|line| line.split_once("stream=")?.1.split_whitespace().next())
        .map(|stream| stream.trim_matches('"').to_owned())
        .collect()
}

#[test]
fn untidy_addresses_are_the_same_stream() {
    // The holder keeps its name even if it stalls while another client asks for it.
    let settings = "publish.timeout = '1h'";
    let cluster = Cluster::with_config(1, "", 2, settings);
    let (here, there) = (cluster.edges[0].addr, cluster.edges[1].addr);
    // The whole address as the server, without a key.
    let live = Live::publish(here, "live/room1/a?key=k", "", Pace::real());
    let cuts = [
        ("live/room1/a", ""),
        ("live", "room1/a"),
        ("/live/", "/room1//a/"),
        ("live?key=k", "flv:room1/a?key=k"),
        ("live/_definst_/room1", "a.flv"),
    ];
    for (app, name) in cuts {
        let viewer = Viewer::play(there, app, name);
        until(&format!("'{app}' and '{name}' show it"), SOON, || {
            assert_eq!(viewer.ended(), None);
            viewer.count() > 0
        });
    }
    // It has one publisher, too.
    let mut other = Raw::connect(there, "live").unwrap();
    let stream = other.create_stream().unwrap();
    let answer = other.publish(stream, "room1/a").unwrap();
    assert_eq!(answer, "NetStream.Publish.BadName");
    // No part of the address names a stream.
    let stream = other.create_stream().unwrap();
    assert_eq!(
        other.publish(stream, "").unwrap(),
        "NetStream.Publish.BadName"
    );
    live.leave();
}

/// Starts an edge without a configured name, and returns the one that it uses.
fn nameless(origin: SocketAddr) -> (Process, String) {
    let known = origin.to_string();
    let any = ports::any();
    let args = ["edge", "--origins", &known, "--rtmp", &any, "--http", &any];
    let edge = Process::selvage("an edge without a name", args);
    let name = until_some("the edge says its name", SOON, || {
        let said = edge.stdout();
        let name = said.split_once("node=")?.1.split_whitespace().next()?;
        Some(name.to_owned())
    });
    (edge, name)
}

#[test]
fn edges_without_a_name_get_different_ones() {
    let origin = Node::origin(0);
    let (first, second) = (nameless(origin.addr), nameless(origin.addr));
    assert!(first.1.starts_with("edge-"), "{}", first.1);
    assert_ne!(first.1, second.1);
    for edge in [&first.0, &second.0] {
        until("the edge has a link to the origin", SOON, || {
            edge.stderr().contains("link to origin is up")
        });
    }
}

#[test]
fn a_second_edge_of_a_name_waits_and_a_restarted_one_does_not() {
    let origins = Cluster::start(3, 0).origins;
    let known: Vec<_> = origins.iter().map(|origin| origin.addr).collect();
    let mut first = Node::lasting_edge(0, &known, &[]);
    until("the first is ready", SOON, || first.is_ready());
    let live = Live::publish(first.addr, "live", "a", Pace::real());

    let second = Node::edge(0, &known, &[]);
    until("the second says why it waits", SOON, || {
        second
            .readiness()
            .is_err_and(|said| said.contains("another running edge has its name"))
    });
    until("it says what to do", SOON, || {
        second.process.stderr().contains("--id")
    });
    // The running edge is not affected.
    live.go_on(50);
    assert!(first.is_ready());
    let log = first.process.stderr();
    assert!(!log.contains("the log lost a publish"), "{log}");
    drop(live);
    drop(second);

    // After a crash, the edge can use its name again at once.
    first.restart();
    until("the restarted edge is ready", SOON, || first.is_ready());
    assert!(
        !first.process.stderr().contains("another running edge"),
        "it was kept waiting"
    );

    // When the running edge ends, the waiting one takes over its name.
    let waits = Node::edge(0, &known, &[]);
    until("it says that it waits", SOON, || {
        let said = waits.readiness();
        said.is_err_and(|said| said.contains("another running edge has its name"))
    });
    first.process.kill();
    until("it serves", SOON, || waits.is_ready());
}

mod needs_system {
    use super::*;

    #[test]
    fn every_player_finds_the_stream_of_every_encoder_at_the_same_address() {
        let cluster = Cluster::start(1, 2);
        let folder = tempfile::tempdir().unwrap();
        for publisher in PUBLISHERS {
            let room = format!("{publisher:?}").to_lowercase();
            let _publishes = publisher.publish(cluster.edges[0].addr, &room);
            let key = format!("live/{room}/a");
            until(&format!("{key} is published"), PLAYER, || {
                published(&cluster.edges[0]).contains(&key)
            });
            let plays: Vec<_> = PLAYERS
                .into_iter()
                .map(|player| {
                    let file = folder.path().join(format!("{room}-{player:?}.flv"));
                    let process = player.play(cluster.edges[1].addr, &room, &file);
                    (player, file, process)
                })
                .collect();
            for (player, file, mut process) in plays {
                let what = format!("{player:?} has what {publisher:?} publishes");
                until(&what, PLAYER, || {
                    let size = std::fs::metadata(&file).map_or(0, |file| file.len());
                    if size < ENOUGH
                        && let Some(status) = process.ended()
                    {
                        panic!("{player:?} ended ({status}): {}", process.tail());
                    }
                    size >= ENOUGH
                });
            }
        }
    }
}
