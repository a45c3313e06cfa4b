//! Publishers stop and return while viewers stay, and edges start while an origin is down.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::{Fixture, encoded};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::live::is_key;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, program};
use selvage_cluster_tests::lab::players::{Kind, Player};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::{Message, kind};
use selvage_cluster_tests::lab::{
    Cluster, Live, PLAYER, Pace, Process, SOON, Viewer, ports, stays, until, until_some,
};

const PUBLISHED: &str = "NetStream.Play.PublishNotify";
const UNPUBLISHED: &str = "NetStream.Play.UnpublishNotify";

/// How long the publisher is away: long enough to empty every player's buffer.
const AWAY: Duration = Duration::from_secs(5);

#[test]
fn an_edge_that_starts_while_an_origin_is_dead_serves_with_the_others() {
    let mut cluster = Cluster::start(3, 1);
    let origins: Vec<_> = cluster.origins.iter().map(|origin| origin.addr).collect();
    cluster.origins[2].process.kill();
    let edge = Node::edge(1, &origins, &[]);
    until("the new edge is ready", SOON, || edge.is_ready());
    // Each origin owns some of these names.
    for name in ["a", "b", "c", "d"] {
        let viewer = Viewer::play(edge.addr, "live", name);
        let live = Live::publish(edge.addr, "live", name, Pace::default());
        live.go_on(50);
        let sent = live.sent();
        viewer.until_got(sent.last().unwrap());
    }
}

/// A stream with another resolution and another sampling rate.
fn other_settings() -> PathBuf {
    encoded(
        "other-settings",
        "-f lavfi -i testsrc2=size=480x270:rate=25 -f lavfi -i sine=frequency=880:sample_rate=44100 -t 10 \
         -c:v libx264 -preset ultrafast -g 25 -pix_fmt yuv420p -c:a aac -ac 2",
    )
}

/// Starts an encoder repeatedly until it is accepted.
fn publish(file: &Path, url: &str) -> Process {
    let mut command: Command = Ffmpeg::Legacy.command();
    command.args([
        "-v",
        "warning",
        "-nostdin",
        "-re",
        "-stream_loop",
        "-1",
        "-i",
    ]);
    command.arg(file).args(["-c", "copy", "-f", "flv"]);
    command.args([
        "-flvflags",
        "no_duration_filesize",
        "-progress",
        "pipe:1",
        url,
    ]);
    until_some("the publisher is taken", PLAYER, || {
        let mut process = Process::spawn("ffmpeg", &command);
        until("it sends, or is refused", PLAYER, || {
            process.stdout().contains("progress=continue") || process.ended().is_some()
        });
        process.ended().is_none().then_some(process)
    })
}

/// Whether a message was sent.
fn is_of(sent: &[Message], message: &Message) -> bool {
    sent.iter().any(|sent| sent.body == message.body)
}

#[test]
fn viewers_of_a_lost_publisher_wait_for_the_next_on_a_continuous_clock() {
    let cluster = Cluster::start(2, 3);
    let edges: Vec<SocketAddr> = cluster.edges.iter().map(|edge| edge.addr).collect();
    for (name, first, second) in [("same", 0, 0), ("other", 0, 1), ("third", 1, 0)] {
        let old = Live::publish(edges[first], "live", name, Pace::with_key_bytes(4_000));
        let viewers: Vec<Viewer> = edges
            .iter()
            .map(|edge| Viewer::play(*edge, "live", name))
            .collect();
        until("everybody watches", SOON, || {
            viewers.iter().all(|viewer| viewer.count() > 50)
        });
        // Its connection ends without a command.
        let leaving = Instant::now();
        let gone = old.leave();
        for viewer in &viewers {
            viewer.until_got(gone.last().unwrap());
        }
        let left = Instant::now();
        let wait_on = || {
            stays("the viewers wait", Duration::from_secs(1), || {
                viewers
                    .iter()
                    .all(|viewer| viewer.ended().is_none() && !viewer.was_told(UNPUBLISHED))
            });
        };
        wait_on();
        let late: Vec<Viewer> = edges
            .iter()
            .map(|edge| Viewer::play(*edge, "live", name))
            .collect();
        wait_on();
        let least = left.elapsed();
        let new = Live::publish(edges[second], "live", name, Pace::with_key_bytes(6_000));
        new.go_on(10);
        let first = new.newest();
        viewers.iter().for_each(|viewer| viewer.until_got(&first));
        let most = leaving.elapsed();
        new.go_on(50);
        let sent = new.sent();
        for viewer in viewers.iter().chain(&late) {
            viewer.until_got(sent.last().unwrap());
            assert!(!viewer.was_told(UNPUBLISHED), "{name}");
        }
        for viewer in &viewers {
            let (last, next) = viewer.look(|seen| {
                let media = seen.media.iter().map(|(_, message)| message);
                let media: Vec<_> = media.filter(|m| m.kind == kind::VIDEO).collect();
                let next = media
                    .iter()
                    .position(|m| is_of(&sent, m) && !is_of(&gone, m));
                let next = next.unwrap();
                assert!(is_key(media[next]));
                assert_eq!(media[next - 1].body[1], 0, "its configuration comes first");
                (media[next - 2].time, media[next].time)
            });
            // The player's clock advances like real time. Frames need a moment to arrive.
            let step = Duration::from_millis(u64::from(next - last));
            let slack = Duration::from_millis(500);
            assert!(
                (least - slack..most + slack).contains(&step),
                "{step:?}, while the publisher was away for {least:?} to {most:?}"
            );
        }
        for viewer in &late {
            assert_eq!(viewer.judge(&sent), 3, "who waited sees the beginning");
        }
    }
}

#[test]
fn viewers_are_notified_of_the_end_if_no_publisher_follows_in_time() {
    let waits = "[play]\nrepublish_wait = \"1s\"\ninterrupted = \"4s\"\n";
    let cluster = Cluster::with_config(1, "", 2, waits);
    for (name, wait) in [("ended", 1), ("lost", 4)] {
        let viewer = Viewer::play(cluster.edges[1].addr, "live", name);
        let mut encoder = peer::publish(Fixture::H264, &cluster.url(0, "live", name));
        until("it is on air", PLAYER, || viewer.count() > 50);
        assert!(viewer.was_told(PUBLISHED));
        let left = Instant::now();
        if name == "ended" {
            encoder.terminate();
        } else {
            encoder.kill();
        }
        until("the viewer is told", SOON, || viewer.was_told(UNPUBLISHED));
        let told = left.elapsed();
        assert!(told >= Duration::from_secs(wait), "{told:?}");
    }
}

mod needs_system {
    use super::*;

    #[test]
    fn an_origin_whose_name_has_a_dead_address_too_is_enough() {
        let origin = Node::origin(0);
        // A host name with two addresses, of which one has no server. Only this edge sees the file.
        let folder = tempfile::tempdir().unwrap();
        let hosts = folder.path().join("hosts");
        let (alive, dead) = (
            ports::host(),
            Ipv4Addr::from_bits(ports::host().to_bits() | 1 << 23),
        );
        let names = format!("127.0.0.1 localhost\n{alive} origin.test\n{dead} origin.test\n");
        std::fs::write(&hosts, names).unwrap();
        let selvage = selvage();
        let mut command = program("unshare", "util-linux");
        command.args(["--user", "--map-root-user", "--mount", "sh", "-c"]);
        command.arg("mount --bind \"$0\" /etc/hosts && exec \"$@\"");
        command.arg(&hosts).arg(selvage.get_program());
        let origins = format!("dns:origin.test:{}", origin.addr.port());
        command.args(["edge", "--id", "edge-0", "--origins", &origins]);
        command.args(["--rtmp", &ports::any(), "--http", &ports::any()]);
        for (name, _) in selvage.get_envs() {
            command.env_remove(name);
        }
        let mut edge = Process::spawn("edge-0", &command);
        let rtmp = edge.listening("edge-0", "rtmp");
        until("the edge tries both addresses", SOON, || {
            let log = edge.stderr();
            log.contains(&dead.to_string()) && log.contains("link to origin is up")
        });
        let live = until_some("the edge takes a publisher", SOON, || {
            std::panic::catch_unwind(|| Live::publish(rtmp, "live", "a", Pace::default())).ok()
        });
        live.go_on(50);
    }

    #[test]
    fn players_continue_with_the_next_publisher_after_a_loss_a_restart_and_the_end_of_an_edge() {
        // A slow machine needs a while to start an encoder.
        let settings = "play.republish_wait = '1m'";
        let mut cluster = Cluster::with_config(1, "", 3, settings);
        let url = |edge: usize| format!("rtmp://{}/live/a", cluster.edges[edge].addr);
        let urls = [url(0), url(1), url(2)];
        let (first, other) = (Fixture::H264.path(), other_settings());
        let mut encoder = publish(&first, &urls[0]);
        let kinds = [
            Kind::Ffplay,
            Kind::Mpv,
            Kind::Vlc,
            Kind::GStreamer,
            Kind::GStreamer2,
        ];
        let mut players: Vec<Player> = kinds
            .iter()
            .map(|kind| Player::play(*kind, &urls[2]))
            .collect();
        for player in &mut players {
            player.until_shown(50, PLAYER);
        }
        let play_on = |players: &mut [Player], what: &str| {
            eprintln!("{what}");
            let before: Vec<usize> = players.iter().map(Player::pictures).collect();
            for (player, before) in players.iter_mut().zip(before) {
                player.until_shown(before + 75, PLAYER);
            }
        };
        let wait_on = |players: &mut [Player]| {
            stays("the players wait", AWAY, || {
                players.iter_mut().all(|player| player.ended().is_none())
            });
        };

        encoder.kill();
        wait_on(&mut players);
        encoder = publish(&other, &urls[0]);
        play_on(
            &mut players,
            "killed, and back after 5 s with other settings",
        );

        // It ends the stream, and returns at another edge.
        encoder.terminate();
        until("the encoder has ended", SOON, || encoder.ended().is_some());
        encoder = publish(&first, &urls[1]);
        play_on(&mut players, "ended, and back at once at another edge");

        // Its network fails: the old connection remains open and silent.
        encoder.freeze();
        wait_on(&mut players);
        let silent = std::mem::replace(&mut encoder, publish(&other, &urls[1]));
        play_on(&mut players, "silent, and back over another connection");
        drop(silent);

        cluster.edges[1].process.kill();
        drop(encoder);
        let _encoder = publish(&first, &urls[0]);
        play_on(
            &mut players,
            "its edge was killed, and it is back at another",
        );
    }
}
