//! RTMFP between clients and edges, and among the members of a group.

use std::sync::mpsc;
use std::sync::mpsc::TryRecvError;
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::datagrams::Datagrams;
use selvage_cluster_tests::lab::peer::Ffmpeg;
use selvage_cluster_tests::lab::raw::{Message, Raw, kind};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, peer};

/// A group of pictures with audio: a key frame of several packets, and following frames.
fn frames() -> Vec<Message> {
    let message = |kind, time, body| Message {
        kind,
        stream: 1,
        time,
        body,
    };
    let mut key = vec![0x17, 1, 0, 0, 0];
    key.extend((0..40_000_u32).map(|n| n.to_be_bytes()[3]));
    let mut frames = vec![
        message(kind::VIDEO, 0, vec![0x17, 0, 0, 0, 0, 1, 2, 3, 4]),
        message(kind::AUDIO, 0, vec![0xaf, 0, 0x12, 0x10]),
        message(kind::VIDEO, 0, key),
    ];
    for number in 1..20 {
        let [.., low] = number_bytes(number);
        frames.push(message(kind::AUDIO, number * 40, vec![0xaf, 1, low]));
        frames.push(message(
            kind::VIDEO,
            number * 40,
            vec![0x27, 1, 0, 0, 0, low],
        ));
    }
    frames
}

fn number_bytes(number: u32) -> [u8; 4] {
    number.to_be_bytes()
}

/// The bodies of one kind, in order. Timestamps differ between players.
fn bodies(messages: &[Message], wanted: u8) -> Vec<&[u8]> {
    messages
        .iter()
        .filter(|message| message.kind == wanted)
        .map(|message| &message.body[..])
        .collect()
}

/// Collects as many audio and video messages as were sent.
fn collect(count: usize, mut next: impl FnMut() -> Message) -> Vec<Message> {
    let mut got = Vec::new();
    while got.len() < count {
        let message = next();
        if message.kind != kind::DATA {
            got.push(message);
        }
    }
    got
}

#[track_caller]
fn same(sent: &[Message], got: &[Message]) {
    for kind in [kind::AUDIO, kind::VIDEO] {
        assert_eq!(bodies(got, kind), bodies(sent, kind));
    }
}

#[test]
fn an_rtmfp_publisher_is_played_from_another_edge_by_both_protocols() {
    let cluster = Cluster::start_lossless(2, 2);
    let (near, far) = (cluster.rtmfp(0), cluster.rtmfp(1));
    let mut publisher = Datagrams::connect(near, "live").unwrap();
    let stream = publisher.create_stream().unwrap();
    let code = publisher.ask(stream, "publish", "a").unwrap();
    assert_eq!(code, "NetStream.Publish.Start");

    let mut player = Raw::connect(cluster.edges[1].addr, "live").unwrap();
    let raw_stream = player.create_stream().unwrap();
    assert_eq!(
        player.play(raw_stream, "a").unwrap(),
        "NetStream.Play.Start"
    );
    let mut other = Datagrams::connect(far, "live").unwrap();
    let other_stream = other.create_stream().unwrap();
    let code = other.ask(other_stream, "play", "a").unwrap();
    assert_eq!(code, "NetStream.Play.Start");

    // Audio can overtake a video frame of many packets, and a new viewer starts with the key
    // frame. So the rest is sent when both viewers have received that.
    let frames = frames();
    let (first, rest) = frames.split_at(3);
    let (go_on, told) = mpsc::channel();
    let mut parts = [first.to_vec(), rest.to_vec()].into_iter();
    go_on.send(()).unwrap();
    let going = std::thread::spawn(move || {
        // The publisher's session retransmits while the players are read.
        loop {
            match told.try_recv() {
                Ok(()) => {
                    for frame in parts.next().unwrap() {
                        publisher
                            .send(frame.kind, stream, frame.time, &frame.body)
                            .unwrap();
                    }
                }
                Err(TryRecvError::Empty) => publisher.turn(Duration::from_millis(20)).unwrap(),
                Err(TryRecvError::Disconnected) => return,
            }
        }
    });
    let mut got = collect(first.len(), || player.read_media().unwrap());
    let mut other_got = collect(first.len(), || other.read_media().unwrap());
    go_on.send(()).unwrap();
    got.extend(collect(rest.len(), || player.read_media().unwrap()));
    same(&frames, &got);
    other_got.extend(collect(rest.len(), || other.read_media().unwrap()));
    same(&frames, &other_got);
    drop(go_on);
    going.join().unwrap();
}

#[test]
fn an_rtmfp_player_gets_an_rtmp_stream_and_continues_from_another_port() {
    let cluster = Cluster::start_lossless(2, 2);
    let far = cluster.rtmfp(1);
    let mut player = Datagrams::connect(far, "live").unwrap();
    let stream = player.create_stream().unwrap();
    let code = player.ask(stream, "play", "b").unwrap();
    assert_eq!(code, "NetStream.Play.Start");

    let mut publisher = Raw::connect(cluster.edges[0].addr, "live").unwrap();
    let raw_stream = publisher.create_stream().unwrap();
    let code = publisher.publish(raw_stream, "b").unwrap();
    assert_eq!(code, "NetStream.Publish.Start");
    let frames = frames();
    let mut publish = |part: &[Message]| {
        for frame in part {
            publisher
                .send(frame.kind, raw_stream, frame.time, &frame.body)
                .unwrap();
        }
    };
    let (first, second) = frames.split_at(frames.len() / 2);
    publish(first);
    let mut got = collect(first.len(), || player.read_media().unwrap());
    // The edge finds the player at its new address, even if another shard receives its packets.
    player.move_away().unwrap();
    publish(second);
    got.extend(collect(second.len(), || player.read_media().unwrap()));
    same(&frames, &got);
}

#[test]
fn a_name_is_refused_to_a_second_publisher_of_either_protocol() {
    let cluster = Cluster::start_lossless(1, 1);
    let mut first = Datagrams::connect(cluster.rtmfp(0), "live").unwrap();
    let stream = first.create_stream().unwrap();
    let code = first.ask(stream, "publish", "c").unwrap();
    assert_eq!(code, "NetStream.Publish.Start");
    let mut second = Raw::connect_from_elsewhere(cluster.edges[0].addr, "live").unwrap();
    let stream = second.create_stream().unwrap();
    let asking = std::thread::spawn(move || second.publish(stream, "c").unwrap());
    while !asking.is_finished() {
        first.turn(Duration::from_millis(20)).unwrap();
    }
    assert_eq!(asking.join().unwrap(), "NetStream.Publish.BadName");
}

#[test]
fn a_stream_passes_between_members_of_a_group_at_two_edges() {
    let cluster = Cluster::start(1, 2);
    let [near, far] = [0, 1].map(|edge| format!("rtmfp://{}/hall/film", cluster.rtmfp(edge)));
    let made = Process::selvage("make", ["group", "make", "cinema"])
        .wait(SOON)
        .well("make");
    let group = made.stdout.trim();
    let copy = cluster.folder.path().join("copy.flv");
    let [source, target] = [&Fixture::H264.path(), &copy].map(|path| path.display().to_string());
    let player = Process::selvage(
        "player",
        [
            "play",
            "--group",
            group,
            "--duration",
            "2",
            "-o",
            &target,
            &far,
        ],
    );
    player.until_waiting();
    let _publisher = Process::selvage(
        "publisher",
        ["publish", "--loop", &source, "--group", group, &near],
    );
    player.wait(PLAYER).well("the player");
    let [played, whole] =
        [copy, Fixture::H264.path()].map(|file| peer::decode_file(Ffmpeg::Legacy, &file));
    // The player may stop before the B-frames that precede its last frames.
    played.but_the_last(4).shows(&whole);
}
