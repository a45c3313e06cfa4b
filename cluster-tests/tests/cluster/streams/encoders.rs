//! Encoders and players with unusual behaviour: they return before the server notices their
//! loss, do not wait for responses, do not read while they send, or request the start of a live
//! stream.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, Nginx, program};
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Message, Raw, kind, until_closed};
use selvage_cluster_tests::lab::{
    Cadence, Cluster, Live, PLAYER, Pace, Process, SOON, Viewer, tier, until,
};

const START: &str = "NetStream.Publish.Start";
const BAD_NAME: &str = "NetStream.Publish.BadName";

/// AVC and AAC configurations, a key frame and a block of audio.
const OPENING: [(u8, &[u8]); 4] = [
    (kind::VIDEO, &[0x17, 0, 0, 0, 0, 1, 0x42, 0, 0x1f]),
    (kind::AUDIO, &[0xaf, 0, 0x11, 0x90]),
    (kind::VIDEO, &[0x17, 1, 0, 0, 0, 9, 9, 9]),
    (kind::AUDIO, &[0xaf, 1, 7, 7]),
];

/// GStreamer publishes a test picture in real time.
#[track_caller]
fn gstreamer(sink: &str, url: &str) -> Process {
    gstreamer_of("videotestsrc is-live=true", sink, url)
}

#[track_caller]
fn gstreamer_of(source: &str, sink: &str, url: &str) -> Process {
    let mut command = program("gst-launch-1.0", "gstreamer1.0-tools");
    let format = "! video/x-raw,width=320,height=180,framerate=25/1";
    let rest = "! avenc_flv ! flvmux streamable=true !";
    for part in ["--quiet", source, format, rest, sink] {
        command.args(part.split_whitespace());
    }
    command.arg(format!("location={url}"));
    Process::spawn(&format!("{sink} publishing {url}"), &command)
}

/// Publishes a name. Returns the connection and the response.
#[track_caller]
fn ask(edge: SocketAddr, name: &str) -> (Raw, String) {
    let mut raw = Raw::connect(edge, "live").unwrap();
    let stream = raw.create_stream().unwrap();
    let code = raw.publish(stream, name).unwrap();
    (raw, code)
}

/// The response to a client with another address than the holder of the name.
#[track_caller]
fn challenge(edge: SocketAddr, name: &str) -> String {
    let mut raw = Raw::connect_from_elsewhere(edge, "live").unwrap();
    let stream = raw.create_stream().unwrap();
    raw.publish(stream, name).unwrap()
}

#[test]
fn a_returning_encoder_is_accepted_and_a_second_publisher_is_refused() {
    let cluster = Cluster::start(1, 2);
    for edge in [0, 1] {
        let name = format!("back{edge}");
        let mut first = peer::publish(Fixture::H264, &cluster.url(0, "live", &name));
        let viewer = Viewer::play(cluster.edges[1].addr, "live", &name);
        until("it is on air", PLAYER, || viewer.count() > 50);
        for _ in 0..5 {
            let code = challenge(cluster.edges[edge].addr, &name);
            assert_eq!(code, BAD_NAME, "a live publisher lost its name");
        }
        assert!(first.ended().is_none(), "{}", first.tail());
        // The server gets no end of the connection, as after a network failure.
        first.freeze();
        let (_raw, code) = ask(cluster.edges[edge].addr, &name);
        assert_eq!(code, START);
        // When the old publisher continues, it learns that it was replaced.
        first.thaw();
        until("the old publisher ends", PLAYER, || first.ended().is_some());
    }
}

#[test]
fn a_publisher_that_does_not_read_what_it_plays_still_publishes_and_loses_its_name_when_silent() {
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    let large = Pace {
        key_bytes: 400_000,
        ..Pace::default()
    };
    let large = Live::publish(edge, "live", "large", large);
    let (mut both, code) = ask(edge, "both");
    assert_eq!(code, START);
    let stream = both.create_stream().unwrap();
    both.play(stream, "large").unwrap();
    let viewer = Viewer::play(edge, "live", "both");
    // It stops reading, and all buffers on the way to it fill up.
    large.go_on(700);
    for (kind, body) in OPENING {
        both.send(kind, 1, 0, body).unwrap();
    }
    until("its own stream goes on", SOON, || {
        viewer.count() >= OPENING.len()
    });
    let (_raw, code) = ask(edge, "both");
    assert_eq!(code, START);
}

#[test]
fn an_encoder_with_a_token_soon_replaces_its_own_dead_connection() {
    // Only the shorter timeout for a client with the same address is short enough.
    let settings = "[publish]\ntimeout = \"1h\"\n";
    let cluster = Cluster::with_config(1, "", 1, settings);
    let name = "a?publisher=me";
    let mut first = peer::publish(Fixture::H264, &cluster.url(0, "live", name));
    let viewer = Viewer::play(cluster.edges[0].addr, "live", "a");
    until("it is on air", PLAYER, || viewer.count() > 50);
    first.freeze();
    let second = Live::publish(cluster.edges[0].addr, "live", name, Pace::real());
    second.go_on(50);
    let sent = second.sent();
    viewer.until_got(sent.last().unwrap());
}

#[test]
fn media_that_follow_publish_without_waiting_reach_every_viewer() {
    let cluster = Cluster::start(3, 2);
    for round in 0..5 {
        let name = format!("hasty{round}");
        let mut raw = Raw::connect(cluster.edges[0].addr, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        let args = [Amf::Null, Amf::text(&name), Amf::text("live")];
        raw.command(stream, "publish", 0.0, &args).unwrap();
        for (kind, body) in OPENING {
            raw.send(kind, stream, 0, body).unwrap();
        }
        assert_eq!(raw.next_status().unwrap(), START);
        let viewer = Viewer::play(cluster.edges[1].addr, "live", &name);
        until("the viewer has all of it", SOON, || {
            viewer.count() >= OPENING.len()
        });
        viewer.look(|seen| {
            let got: Vec<(u8, &[u8])> = seen
                .media
                .iter()
                .map(|(_, message)| (message.kind, &message.body[..]))
                .collect();
            for sent in OPENING {
                assert!(got.contains(&sent), "{sent:?} is missing in {got:?}");
            }
        });
    }
}

#[test]
fn an_encoder_that_ignores_its_refusal_is_disconnected() {
    // The holder keeps its name even if it stalls while another client asks for it.
    let settings = "publish.timeout = '1h'";
    let cluster = Cluster::with_config(1, "", 1, settings);
    let _holder = Live::publish(cluster.edges[0].addr, "live", "a", Pace::real());
    let mut deaf = Raw::connect_from_elsewhere(cluster.edges[0].addr, "live").unwrap();
    let stream = deaf.create_stream().unwrap();
    let args = [Amf::Null, Amf::text("a"), Amf::text("live")];
    deaf.command(stream, "publish", 0.0, &args).unwrap();
    let mut frames = Cadence::every(Duration::from_millis(40));
    until("the connection is closed", SOON, || {
        frames.tick();
        deaf.send(kind::AUDIO, stream, 0, &[0xaf, 1, 7]).is_err()
    });
    until("the log has the reason", SOON, || {
        let log = cluster.edges[0].process.stderr();
        log.contains("another publisher holds the name, and is alive")
    });
}

#[test]
fn players_that_ask_for_the_beginning_get_a_live_stream() {
    let cluster = Cluster::start(1, 1);
    // One player connects before the stream exists.
    let mut early = Raw::connect(cluster.edges[0].addr, "live").unwrap();
    let stream = early.create_stream().unwrap();
    let args = [Amf::Null, Amf::text("a"), Amf::Number(0.0)];
    early.command(stream, "play", 0.0, &args).unwrap();
    let url = cluster.url(0, "live", "a");
    let _publisher = peer::publish_fast(Fixture::H264, &url);
    early.read_media().unwrap();

    let mut command = Ffmpeg::Legacy.command();
    command.args([
        "-v",
        "error",
        "-nostdin",
        "-rtmp_live",
        "recorded",
        "-i",
        &url,
    ]);
    command.args(["-t", "2", "-f", "null", "-"]);
    let name = "ffmpeg -rtmp_live recorded";
    Process::spawn(name, &command).wait(PLAYER).well(name);

    // A live stream has no later position to seek to.
    let mut late = Raw::connect(cluster.edges[0].addr, "live").unwrap();
    let stream = late.create_stream().unwrap();
    let args = [Amf::Null, Amf::text("a"), Amf::Number(60_000.0)];
    late.command(stream, "play", 0.0, &args).unwrap();
    assert_eq!(late.next_status().unwrap(), "NetStream.Play.StreamNotFound");
}

fn size_of(file: &Path) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len())
}

#[test]
fn clients_are_not_promised_a_recording_that_is_not_made() {
    let cluster = Cluster::with_config(1, "record.on_request = false", 1, "");
    for how in ["record", "append"] {
        let mut raw = Raw::connect(cluster.edges[0].addr, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        let args = [Amf::Null, Amf::text("a"), Amf::text(how)];
        raw.command(stream, "publish", 0.0, &args).unwrap();
        assert_eq!(raw.next_status().unwrap(), START);
        assert_eq!(raw.next_status().unwrap(), "NetStream.Record.NoAccess");
        raw.command(stream, "closeStream", 0.0, &[Amf::Null])
            .unwrap();
        assert_eq!(raw.next_status().unwrap(), "NetStream.Unpublish.Success");
    }
}

#[test]
fn an_edge_that_drains_ends_with_its_last_client() {
    let mut cluster = Cluster::with_config(1, "", 2, "drain_grace = '1h'");
    let _publisher = Live::publish(cluster.edges[1].addr, "live", "a", Pace::real());
    let edge = &mut cluster.edges[0];
    let viewers = [(); 3].map(|()| Viewer::play(edge.addr, "live", "a"));
    until("everybody watches", SOON, || {
        viewers.iter().all(|viewer| viewer.count() > 25)
    });
    edge.process.terminate();
    until("it drains", SOON, || !edge.is_ready());
    assert!(edge.process.ended().is_none(), "it waits for its clients");
    drop(viewers);
    until("it ends", SOON, || edge.process.ended().is_some());
}

#[test]
fn a_client_that_exceeds_a_limit_learns_which() {
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    let description = |raw: &mut Raw| loop {
        let values = raw.read().unwrap().command().unwrap_or_default();
        let info = values.get(3).and_then(|info| info.get("description"));
        if let Some(text) = info.and_then(Amf::as_text) {
            return text.to_owned();
        }
    };
    let mut talker = Raw::connect(edge, "live").unwrap();
    talker.set_chunk_size(65_536).unwrap();
    let long = Amf::text(&"x".repeat(60_000));
    let args: Vec<Amf> = [Amf::Null].into_iter().chain(vec![long; 5]).collect();
    talker.command(0, "say", 0.0, &args).unwrap();
    let told = description(&mut talker);
    assert!(told.contains("262144"), "{told}");
    until_closed(talker.socket(), SOON);

    let (mut painter, code) = ask(edge, "large");
    assert_eq!(code, START);
    painter.set_chunk_size(65_536).unwrap();
    // The server may close before everything is written.
    let _closed = painter.send(kind::VIDEO, 1, 0, &vec![0x17; 9 << 20]);
    let told = description(&mut painter);
    assert!(told.contains("8388608"), "{told}");
    until_closed(painter.socket(), SOON);
    until("the log names both limits", SOON, || {
        let log = cluster.edges[0].process.stderr();
        log.contains("262144") && log.contains("8388608")
    });
}

#[test]
fn the_log_explains_a_missing_picture() {
    // The holder keeps its name even if it stalls while another client asks for it.
    let settings = "publish.timeout = '1h'";
    let cluster = Cluster::with_config(1, "", 1, settings);
    let edge = cluster.edges[0].addr;
    let log = || cluster.edges[0].process.stderr();
    let _viewer = Viewer::play(edge, "live", "nobody");
    until("it says that the stream is not published", SOON, || {
        log().contains("stream is not published") && log().contains("/nobody")
    });
    let holder = Live::publish(edge, "live", "cam?key=s3cret", Pace::real());
    assert_eq!(challenge(edge, "cam?key=s3cret"), BAD_NAME);
    until("it says who was refused and why", SOON, || {
        log().contains("another publisher holds the name")
    });
    holder.leave();
    until("it says that the publish ended", SOON, || {
        log().contains("publish ended")
    });
    assert!(!log().contains("s3cret"), "{}", log());
    let (mut sparse, code) = ask(edge, "sparse");
    assert_eq!(code, START);
    for time in [0, 6_000] {
        let (key, body) = OPENING[2];
        sparse.send(key, 1, time, body).unwrap();
    }
    until("it says that key frames are far apart", SOON, || {
        log().contains("key frames are more than 5 s apart")
    });
}

/// A shard with so many frames leaves sound in the sockets of encoders until a picture is expected.
#[test]
fn an_encoder_at_a_busy_edge_loses_nothing_and_its_end_is_noticed() {
    // The holder keeps its name even if it stalls while another client asks for it.
    let settings = "shards = 1\npublish.timeout = '1h'\n";
    let cluster = Cluster::with_config(1, "", 1, settings);
    let edge = cluster.edges[0].addr;
    let load = format!("bench publishers --addr {edge} --streams 40 --bits 150000");
    let load = Process::selvage("publishers", load.split(' '));
    until("the others publish", SOON, || {
        load.stdout().starts_with("publishing")
    });
    let url = cluster.url(0, "live", "a");
    let mut encoder = peer::publish(Fixture::H264, &url);
    let source = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    peer::decode(Ffmpeg::Legacy, &url, 5).shows(&source);
    assert_eq!(challenge(edge, "a"), BAD_NAME);
    encoder.kill();
    assert_eq!(ask(edge, "a").1, START);
}

mod needs_system {
    use super::*;

    #[test]
    fn librtmp_players_that_ask_for_the_beginning_get_a_live_stream() {
        let cluster = Cluster::start(1, 1);
        let url = cluster.url(0, "live", "a");
        let _publisher = peer::publish_fast(Fixture::H264, &url);
        let viewer = Viewer::play(cluster.edges[0].addr, "live", "a");
        until("it is on air", PLAYER, || viewer.count() > 0);

        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("dump.flv");
        let mut command = program("rtmpdump", "rtmpdump");
        command.args(["-r", &url, "-o"]).arg(&file);
        let dump = Process::spawn("rtmpdump without --live", &command);
        until("rtmpdump records", PLAYER, || size_of(&file) > 100_000);
        drop(dump);

        let pipeline =
            format!("rtmpsrc location={url} ! flvdemux name=d d.video ! fakesink num-buffers=50");
        peer::gstreamer(pipeline.split_whitespace());
    }

    #[test]
    fn nginx_pushes_without_waiting_and_its_first_pictures_can_be_decoded() {
        let cluster = Cluster::start(1, 1);
        let nginx = Nginx::start(&format!(
            "application ingest {{ live on; wait_key off; wait_video off; push rtmp://{}/live; }}",
            cluster.edges[0].addr
        ));
        let viewer = Viewer::play(cluster.edges[0].addr, "live", "a");
        let _publisher = peer::publish(Fixture::H264, &format!("rtmp://{}/ingest/a", nginx.addr));
        until("pictures come", PLAYER, || viewer.count() > 50);
        viewer.look(|seen| {
            let of =
                |message: &Message| (message.kind == kind::VIDEO).then(|| message.body.clone());
            let first = seen
                .media
                .iter()
                .find_map(|(_, message)| of(message))
                .unwrap();
            assert_eq!(
                first.get(1),
                Some(&0),
                "the first message is no configuration"
            );
        });
        let decoded = peer::decode(Ffmpeg::Legacy, &cluster.url(0, "live", "a"), 2);
        assert!(decoded.video.len() >= 40, "{decoded:?}\n{}", nginx.log());
    }

    #[test]
    fn encoders_notice_that_no_origin_takes_their_stream() {
        let mut cluster = Cluster::with_config(1, "", 1, "[publish]\nkeep = \"2s\"\n");
        let url = |name| cluster.url(0, "live", name);
        let mut encoders = [
            peer::publish(Fixture::H264, &url("ffmpeg")),
            gstreamer("rtmpsink", &url("librtmp")),
            gstreamer("rtmp2sink", &url("rtmp2")),
        ];
        for name in ["ffmpeg", "librtmp", "rtmp2"] {
            let viewer = Viewer::play(cluster.edges[0].addr, "live", name);
            until("it is on air", PLAYER, || viewer.count() > 25);
        }
        cluster.origins[0].process.kill();
        for encoder in &mut encoders {
            until("the encoder ends", PLAYER, || encoder.ended().is_some());
        }
        until("the log has the reason", SOON, || {
            let log = cluster.edges[0].process.stderr();
            log.contains("no origin has taken it for publish.keep")
        });
    }

    #[test]
    fn viewers_are_told_at_once_when_an_encoder_ends_its_stream() {
        // Viewers of a lost publisher wait longer than this test takes.
        let waits = "[play]\nrepublish_wait = \"1s\"\ninterrupted = \"10m\"\n";
        let cluster = Cluster::with_config(1, "", 2, waits);
        // GStreamer's own client sends the chosen commands; librtmp, as in OBS, and FFmpeg send
        // FCUnpublish and deleteStream.
        let sinks = [
            ("nothing", "rtmp2sink stop-commands=none"),
            ("fcunpublish", "rtmp2sink stop-commands=fcunpublish"),
            ("closestream", "rtmp2sink stop-commands=closestream"),
            ("deletestream", "rtmp2sink stop-commands=deletestream"),
            ("librtmp", "rtmpsink"),
        ];
        let mut streams: Vec<(&str, Viewer, Process)> = Vec::new();
        for (name, sink) in sinks {
            let viewer = Viewer::play(cluster.edges[1].addr, "live", name);
            let source = "videotestsrc is-live=true num-buffers=50";
            let encoder = gstreamer_of(source, sink, &cluster.url(0, "live", name));
            streams.push((name, viewer, encoder));
        }
        let viewer = Viewer::play(cluster.edges[1].addr, "live", "ffmpeg");
        let encoder = peer::publish_once_fast(Fixture::H264, &cluster.url(0, "live", "ffmpeg"));
        streams.push(("ffmpeg", viewer, encoder));
        for (name, viewer, encoder) in &mut streams {
            until(&format!("{name} has ended"), PLAYER, || {
                encoder.ended().is_some()
            });
            // An encoder can end before its first frame has reached the other edge.
            let what = format!("the viewer of {name} has media: {}", encoder.tail());
            until(&what, SOON, || viewer.count() > 0);
            // An encoder that sends none of the commands counts as lost.
            if *name != "nothing" {
                until(&format!("the viewer of {name} is told"), SOON, || {
                    viewer.was_told("NetStream.Play.UnpublishNotify")
                });
            }
        }
        let lost = &streams[0].1;
        assert!(!lost.was_told("NetStream.Play.UnpublishNotify"));
        assert_eq!(lost.ended(), None);
    }

    #[test]
    fn a_librtmp_encoder_notices_that_it_was_replaced() {
        let cluster = Cluster::start(1, 1);
        let mut old = gstreamer("rtmpsink", &cluster.url(0, "live", "a"));
        let viewer = Viewer::play(cluster.edges[0].addr, "live", "a");
        until("it is on air", PLAYER, || viewer.count() > 25);
        old.freeze();
        let (_new, code) = ask(cluster.edges[0].addr, "a");
        assert_eq!(code, START);
        old.thaw();
        until("the old encoder ends", PLAYER, || old.ended().is_some());
    }
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn a_client_with_the_address_of_the_holder_is_answered_soon() {
        let cluster = Cluster::start(1, 1);
        let edge = cluster.edges[0].addr;
        let viewer = Viewer::play(edge, "live", "a");
        let mut holder = peer::publish(Fixture::H264, &cluster.url(0, "live", "a"));
        until("it is on air", PLAYER, || viewer.count() > 25);
        let answer = |expected: &str, limit: u64| {
            let asked = Instant::now();
            assert_eq!(ask(edge, "a").1, expected);
            tier::within(expected, Duration::from_millis(limit), asked.elapsed());
        };
        for _ in 0..3 {
            answer(BAD_NAME, 1_000);
        }
        holder.freeze();
        // Less than `publish.timeout`.
        answer(START, 1_900);
    }
}
