//! Streams of data messages, such as those of a whiteboard.

use std::net::SocketAddr;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::feed::{tags, video_frames};
use selvage_cluster_tests::lab::netstream::{NetStream, is_picture};
use selvage_cluster_tests::lab::raw::amf::{self, Amf};
use selvage_cluster_tests::lab::raw::{Message, Raw, kind};
use selvage_cluster_tests::lab::{Cluster, SOON, http, until, until_ok};

fn publish(edge: SocketAddr, name: &str, times: &[u32]) -> NetStream {
    let mut board = NetStream::connect(edge);
    board.say("publish", &[Amf::text(name), Amf::text("record")]);
    board.until("Record.Start");
    draw(&mut board, times);
    board
}

fn draw(board: &mut NetStream, times: &[u32]) {
    for time in times {
        let body = amf::bytes(&[Amf::text("draw"), Amf::Number((*time).into())]);
        board
            .raw
            .send(kind::DATA, board.stream, *time, &body)
            .unwrap();
    }
}

fn end(mut board: NetStream) {
    board.say("closeStream", &[]);
    board.until("Unpublish.Success");
}

/// The times of all data messages but the metadata.
fn drawn(messages: &[Message]) -> Vec<u32> {
    let name = |it: &Message| Some(amf::values(&it.body)?.first()?.as_text()?.to_owned());
    let data = messages.iter().filter(|it| it.kind == kind::DATA);
    let drawn = data.filter(|it| match name(it).as_deref() {
        Some("draw") => true,
        Some("onMetaData" | "onStatus" | "|RtmpSampleAccess") => false,
        other => panic!("a client gets {other:?}"),
    });
    drawn.map(|it| it.time).collect()
}

#[track_caller]
fn until_file(edge: SocketAddr, stream: &str, is_wanted: impl Fn(&[u8]) -> bool) {
    until_ok(SOON, || {
        let file = http::get_bytes(edge, &format!("/recordings/{stream}.flv"));
        let file = file.map_err(|it| it.to_string())?;
        let why = || format!("{stream} has {:?}", drawn(&tags(&file)));
        is_wanted(&file).then_some(()).ok_or_else(why)
    });
}

/// The times of the messages that a player gets before `Play.Complete`.
fn play_board(edge: SocketAddr) -> Vec<u32> {
    let mut player = NetStream::connect(edge);
    // A buffer of two hours takes everything at once.
    let buffer = [
        &[0, 3][..],
        &player.stream.to_be_bytes(),
        &7_200_000_u32.to_be_bytes(),
    ]
    .concat();
    player.raw.send(4, 0, 0, &buffer).unwrap();
    player.say("play", &[Amf::text("board"), Amf::Number(0.0)]);
    drawn(&player.until("Play.Complete").1)
}

#[test]
fn an_hour_of_messages_that_was_sent_at_once_plays_to_its_end() {
    let cluster = Cluster::start(1, 1);
    let (edge, times) = (cluster.edges[0].addr, [0, 40, 3_600_000]);
    end(publish(edge, "board", &times));
    until_file(edge, "live/board", |it| drawn(&tags(it)) == times);
    assert_eq!(play_board(edge), times);
}

#[test]
fn a_whiteboard_is_listed_played_and_downloaded_although_its_origin_is_killed() {
    let mut site = Cluster::plan(1, 1).start();
    let edge = site.public(0);
    let times = [0, 40, 3_600_000, 3_630_000, 3_630_500];
    let mut board = publish(edge, "board", &times[..3]);
    let single = publish(edge, "single", &[0]);
    let origin = &mut site.origins[0];
    until("both are stored without a further message", SOON, || {
        origin.recorded().len() >= 2
    });
    origin.process.kill();
    // No edge can send this message again.
    drop(single);
    draw(&mut board, &times[3..4]);
    origin.start_again();
    until_file(edge, "live/board", |it| drawn(&tags(it)) == times[..4]);
    draw(&mut board, &times[4..]);
    end(board);
    until_file(edge, "live/board", |it| drawn(&tags(it)) == times);
    until_file(edge, "live/single", |it| drawn(&tags(it)) == [0]);
    site.api(0)
        .until("/recordings", |it| len(&it["recordings"]) == 2);
    site.api(0)
        .until("/recordings/live/board", |it| it["recording"] == false);
    site.api(0).until_recorded("live/board", 1);

    assert_eq!(play_board(edge), times);

    for file in ["board/index.m3u8", "board.mp4"] {
        let (status, why) = http::get(edge, &format!("/recordings/live/{file}")).unwrap();
        assert_eq!(status, 406, "{file}: {why}");
        assert!(
            why.contains("neither audio nor video") && why.contains(".flv"),
            "{why}"
        );
    }
}

#[test]
fn messages_of_a_script_and_messages_before_the_media_are_recorded() {
    let apps = tempfile::tempdir().unwrap();
    let script = "application.onAppStart = function () {
        var notes = application.notes = Stream.get('notes');
        notes.record();
        notes.send('draw', 1);
        setTimeout(function () { notes.send('draw', 2); }, 3000);
    };";
    std::fs::create_dir(apps.path().join("room")).unwrap();
    std::fs::write(apps.path().join("room/main.asc"), script).unwrap();
    let settings = format!("apps.folder = {:?}", apps.path());
    let cluster = Cluster::with_config(1, &settings, 1, "");
    let edge = cluster.edges[0].addr;
    let _guest = Raw::connect(edge, "room").unwrap();

    let film = tags(&std::fs::read(Fixture::H264.path()).unwrap());
    for (name, times, begin) in [("lesson", &[0, 20_000][..], 30_000), ("prompt", &[0], 0)] {
        let mut lesson = publish(edge, name, times);
        let second = film.iter().take_while(|it| it.time < 1_000);
        for tag in second.filter(|it| it.kind != kind::DATA) {
            let sent = lesson
                .raw
                .send(tag.kind, lesson.stream, begin + tag.time, &tag.body);
            sent.unwrap();
        }
        end(lesson);
        until_file(edge, &format!("live/{name}"), |file| {
            let first = tags(file).into_iter().find(is_picture);
            drawn(&tags(file)) == times
                && first.is_some_and(|it| it.time.abs_diff(begin) < 100)
                && video_frames(file).len() >= 24
        });
        let path = format!("/recordings/live/{name}");
        // The file includes the unfinished segment. The playlist has only finished ones.
        let playlist = until_ok(SOON, || {
            match http::get(edge, &format!("{path}/index.m3u8")).unwrap() {
                (200, playlist) => Ok(playlist),
                (status, why) => Err(format!("{path}: {status} {why}")),
            }
        });
        let segments: Vec<_> = playlist.lines().filter(|it| !it.starts_with('#')).collect();
        assert_eq!(segments.len(), 1, "{playlist}");
        http::get_bytes(edge, &format!("{path}/{}", segments[0])).unwrap();
        http::get_bytes(edge, &format!("{path}.mp4")).unwrap();
    }

    until_file(edge, "room/notes", |it| {
        matches!(drawn(&tags(it))[..], [0, 250..=u32::MAX])
    });
}
