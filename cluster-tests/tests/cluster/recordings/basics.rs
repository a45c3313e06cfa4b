//! Recordings: made while origins are lost, and played by players of other vendors.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::disk::Disk;
use selvage_cluster_tests::lab::feed::{Feed, video_frames};
use selvage_cluster_tests::lab::netstream::{LivePoint, NetStream as Player, is_picture};
use selvage_cluster_tests::lab::peer::{self, Decoded, Ffmpeg, program, publish_once_fast};
use selvage_cluster_tests::lab::playback::{duration, until_complete};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{is_timeout, kind};
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, Viewer, http, ports, until, until_some,
};

use super::outage::Show;

/// Everything under `live` is recorded.
fn start(origins: usize, edges: usize) -> Cluster {
    configured(origins, edges, "streams = ['live/*']")
}

fn configured(origins: usize, edges: usize, record: &str) -> Cluster {
    let config = format!("[record]\n{record}");
    Cluster::with_config(origins, &config, edges, "")
}

/// Publishes a file to its end.
fn publish(fixture: Fixture, url: &str) {
    let publisher = publish_once_fast(fixture, url);
    publisher.wait(PLAYER).well("ffmpeg publishing");
}

fn played(url: &str) -> Decoded {
    peer::decode_recording(Ffmpeg::Legacy, url)
}

#[test]
fn players_play_a_recording_at_another_edge_from_any_point() {
    let cluster = start(3, 2);
    publish(Fixture::H264, &cluster.url(0, "live", "a"));
    let url = cluster.url(1, "live", "a");
    let whole = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    until("the recording is complete", PLAYER, || {
        duration(&url) > Duration::from_millis(9_900)
    });
    // With its usual buffer, the player gets the recording in real time.
    assert_eq!(peer::decode(Ffmpeg::Legacy, &url, 3600).video, whole.video);
    let mut player = Player::connect(cluster.edges[1].addr);
    player.say("play", &[Amf::text("a"), Amf::Number(5_000.0)]);
    let first = std::iter::repeat_with(|| player.read()).find(is_picture);
    let published = video_frames(&std::fs::read(Fixture::H264.path()).unwrap());
    assert!(first.unwrap().body == published[125]);
}

#[test]
fn no_picture_is_missing_though_every_origin_is_killed_once() {
    let mut cluster = start(3, 2);
    let to = cluster.url(1, "live", "a");
    let mut show = Show::start(&cluster, &Fixture::H264.lasting(30));
    for (origin, second) in cluster.origins.iter_mut().zip([3, 11, 20]) {
        show.run_to(second);
        show.restart(origin);
    }
    show.finish();
    until("the recording is complete", PLAYER, || {
        duration(&to) > Duration::from_millis(29_800)
    });
    let whole = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path()).video;
    let expected: Vec<String> = whole
        .iter()
        .cycle()
        .take(3 * whole.len())
        .cloned()
        .collect();
    assert_eq!(played(&to).video, expected);
}

#[test]
fn a_recording_outlives_the_disk_of_any_origin() {
    let mut cluster = start(3, 1);
    let url = cluster.url(0, "live", "a");
    Feed::publish(cluster.edges[0].addr, "a", &Fixture::H264.path()).finish();
    until_complete(&url);
    let whole = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path()).video;
    until("each piece is at two origins", SOON, || {
        let mut copies = BTreeMap::<String, usize>::new();
        for name in cluster.origins.iter().flat_map(|origin| origin.recorded()) {
            *copies.entry(name).or_default() += 1;
        }
        copies.len() > 1 && copies.values().all(|count| *count == 2)
    });
    for origin in [0, 1, 2] {
        cluster.origins[origin].process.kill();
        assert_eq!(played(&url).video, whole, "without origin-{origin}");
        cluster.origins[origin].start_again();
        until("the origin is back", PLAYER, || {
            cluster.origins[origin].is_ready()
        });
    }
}

#[test]
fn a_film_is_imported_and_played() {
    let cluster = Cluster::start_with(3, 1, &["--admin", &ports::any()]);
    let admin = cluster.edges[0].listener("admin").to_string();
    let folder = tempfile::tempdir().unwrap();
    let film = folder.path().join("film.mp4");
    let mut ffmpeg = program("ffmpeg", "ffmpeg");
    ffmpeg.args(["-v", "error", "-i"]).arg(Fixture::H264.path());
    ffmpeg.args(["-c", "copy"]).arg(&film);
    Process::spawn("ffmpeg", &ffmpeg)
        .wait(PLAYER)
        .well("ffmpeg");
    let mut import = Command::new("sh");
    let convert = "\"$3\" -v error -i \"$0\" -c copy -f flv - | \"$1\" record import - vod/film --admin \"$2\"";
    import.args(["-c", convert]).arg(&film);
    import.arg(selvage().get_program()).arg(&admin);
    import.arg(ffmpeg.get_program());
    for expected in ["imported vod/film: 00:10", ""] {
        let said = Process::spawn("import", &import).wait(PLAYER);
        assert!(said.stdout.starts_with(expected), "{said:?}");
        assert_eq!(said.status.success(), !expected.is_empty(), "{said:?}");
    }
    let url = cluster.url(0, "vod", "film");
    let whole = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    assert_eq!(played(&url).video, whole.video);

    // And out again. Nothing is left of an export that fails.
    let exported = tempfile::tempdir().unwrap();
    let export = |stream: &str, file: &str| {
        let mut export = selvage();
        export.args(["record", "export", stream, "--admin", &admin]);
        export.arg(exported.path().join(file));
        Process::spawn("export", &export).wait(PLAYER)
    };
    for file in ["film.mp4", "film.flv"] {
        let said = export("vod/film", file)
            .well("selvage record export")
            .stdout;
        assert!(said.starts_with("exported vod/film: 00:10"), "{said}");
        let path = exported.path().join(file);
        let decoded = peer::decode_file(Ffmpeg::Legacy, &path);
        assert_eq!(decoded.video, whole.video, "{file}");
        let length = duration(path.to_str().unwrap()).as_secs_f64();
        assert!((9.9..10.2).contains(&length), "{file}: {length} s");
        let again = export("vod/film", file);
        assert!(
            again.stderr.contains("there is a file with this name"),
            "{again:?}"
        );
    }
    let none = export("vod/none", "none.mp4");
    assert!(none.stderr.contains("nothing is recorded"), "{none:?}");
    assert_eq!(std::fs::read_dir(exported.path()).unwrap().count(), 2);
}

#[test]
fn an_import_reports_the_recorded_duration_if_timestamps_restart() {
    let cluster = Cluster::start_with(1, 1, &["--admin", &ports::any()]);
    let admin = cluster.edges[0].listener("admin").to_string();
    let folder = tempfile::tempdir().unwrap();
    let twice = folder.path().join("twice.flv");
    std::fs::write(
        &twice,
        std::fs::read(Fixture::H264.path()).unwrap().repeat(2),
    )
    .unwrap();
    let said = record(&admin, &["import", twice.to_str().unwrap(), "vod/a"]);
    assert!(said.starts_with("imported vod/a: 00:20"), "{said}");
}

/// What `selvage record` prints. It must succeed.
fn record(admin: &str, args: &[&str]) -> String {
    let mut command = selvage();
    command.arg("record").args(args).args(["--admin", admin]);
    let said = Process::spawn("selvage record", &command).wait(PLAYER);
    said.well("selvage record").stdout
}

#[test]
fn an_operator_has_a_stream_recorded_whichever_origin_carries_it() {
    let mut cluster = Cluster::start_with(3, 1, &["--admin", &ports::any()]);
    let admin = cluster.edges[0].listener("admin");
    let admin = admin.to_string();
    let _publisher = peer::publish_fast(Fixture::H264, &cluster.url(0, "live", "a"));
    let edge = cluster.edges[0].addr;
    let viewer = Viewer::play(edge, "live", "a");
    until("the stream is live", PLAYER, || viewer.count() > 0);
    // How many pieces there are, and whether more will follow.
    let recorded = || {
        let (code, list) = http::get(edge, "/recordings/live/a/index.m3u8").unwrap();
        let pieces = list.matches("#EXTINF").count();
        (code == 200).then(|| (pieces, !list.contains("#EXT-X-ENDLIST")))
    };
    assert_eq!(recorded(), None);
    assert_eq!(record(&admin, &["start", "live/a"]), "recording live/a\n");
    for origin in [0, 1, 2] {
        cluster.origins[origin].process.kill();
        if origin == 0 {
            let said = record(&admin, &["start", "live/b"]);
            assert!(said.contains("not published now"), "{said}");
        }
        let before = recorded().unwrap_or_default().0;
        until("the recording goes on", PLAYER, || {
            recorded().is_some_and(|(pieces, _)| pieces > before)
        });
        cluster.origins[origin].start_again();
        until("the origin is back", PLAYER, || {
            cluster.origins[origin].is_ready()
        });
    }
    let said = record(&admin, &["stop", "live/a"]);
    assert_eq!(said, "live/a is recorded no longer\n");
    let seen = viewer.count();
    until("the recording has ended", PLAYER, || {
        recorded().is_some_and(|(_, goes_on)| !goes_on)
    });
    until("the stream is still live", SOON, || viewer.count() > seen);
}

#[test]
fn clients_seek_pause_and_append_as_with_flash_media_server() {
    let cluster = start(1, 2);
    for name in ["a", "b"] {
        publish(Fixture::H264, &cluster.url(0, "live", name));
        until_complete(&cluster.url(1, "live", name));
    }
    let mut player = Player::connect(cluster.edges[1].addr);
    for (name, length) in [("a", 10.0..10.1), ("none", 0.0..0.1)] {
        let asked = [Amf::Null, Amf::text(name)];
        let answer = player.raw.call(0, "getStreamLength", &asked).unwrap();
        let seconds = answer.last().and_then(Amf::as_number);
        assert!(length.contains(&seconds.unwrap()), "{name}: {answer:?}");
    }
    player.say("play", &[Amf::text("a"), Amf::Number(4_500.0)]);
    player.until("Play.Start");
    // Times begin at 0, wherever a play begins.
    assert_eq!(player.picture(), (0, true));
    player.say("seek", &[Amf::Number(5_500.0)]);
    player.until("Play.Start");
    assert_eq!(player.picture(), (5_000, true));

    // Far from the end: the recording must still play when the pause and the appended plays arrive.
    player.say("seek", &[Amf::Number(1_900.0)]);
    let (codes, _) = player.until("Play.Start");
    assert_eq!(codes, ["Seek.Notify", "Play.Start"]);
    assert_eq!(player.picture(), (1_000, true));

    player.say("pause", &[Amf::Boolean(true), Amf::Number(1_100.0)]);
    let (_, before) = player.until("Pause.Notify");
    player.say("pause", &[Amf::Boolean(false), Amf::Number(1_100.0)]);
    let (_, meanwhile) = player.until("Unpause.Notify");
    let pictures = before.iter().chain(&meanwhile).filter(|it| is_picture(it));
    let last = pictures.map(|picture| picture.time).max();
    let last = last.unwrap_or(1_000);
    assert_eq!(player.picture().0, last + 40, "it goes on");

    player.say(
        "play",
        &[
            Amf::text("b"),
            Amf::Number(8_000.0),
            Amf::Number(-1.0),
            Amf::Number(0.0),
        ],
    );
    player.say(
        "play",
        &[
            Amf::text("c"),
            Amf::Number(0.0),
            Amf::Number(-1.0),
            Amf::Number(0.0),
        ],
    );
    let (codes, media) = player.until("Play.Stop");
    let expected = [
        "Play.StreamNotFound",
        "Play.Switch",
        "Play.Start",
        "Play.Complete",
        "Play.Stop",
    ];
    assert_eq!(codes, expected);
    let times: Vec<u32> = media
        .iter()
        .filter(|it| it.kind == kind::VIDEO)
        .map(|it| it.time)
        .collect();
    assert!(times.is_sorted(), "the client's time goes on: {times:?}");
    let last = times.last().unwrap();
    assert!((11_800..12_100).contains(last), "{last}");

    // After the end. A paused player gets the frame to show, and goes on from there whichever time it names.
    player.say("pause", &[Amf::Boolean(true), Amf::Number(11_000.0)]);
    player.say("seek", &[Amf::Number(2_500.0)]);
    assert_eq!(
        player.until("Play.Start").0,
        ["Pause.Notify", "Seek.Notify", "Play.Start"]
    );
    assert_eq!(player.picture(), (2_000, true));
    player.say("pause", &[Amf::Boolean(false), Amf::Number(11_000.0)]);
    assert!(!player.until("Unpause.Notify").1.iter().any(is_picture));
    assert_eq!(player.picture(), (2_040, false));

    // Before the beginning, also when the edge first waits for a live stream.
    for start in [0.0, -2.0] {
        let mut player = Player::connect(cluster.edges[0].addr);
        player.say("play", &[Amf::text("a"), Amf::Number(start)]);
        player.say("pause", &[Amf::Boolean(true), Amf::Number(0.0)]);
        player.say("seek", &[Amf::Number(6_500.0)]);
        assert!(
            player
                .until("Seek.Notify")
                .0
                .contains(&"Pause.Notify".to_owned())
        );
        assert_eq!(player.picture(), (6_000, true));
    }
    player.say("play", &[Amf::text("none")]);
    player.say("seek", &[Amf::Number(0.0)]);
    player.until("Seek.Failed");
}

#[test]
fn a_player_follows_a_recording_closely_while_it_is_made() {
    let cluster = start(2, 1);
    let edge = cluster.edges[0].addr;
    let _publisher = peer::publish(Fixture::H264, &cluster.url(0, "live", "a"));
    let mut live = LivePoint::watch(edge, "a");
    until("a part is recorded", PLAYER, || {
        let list = http::get(edge, "/recordings/live/a/index.m3u8").unwrap();
        list.1.contains("#EXTINF")
    });
    let asked = [Amf::Null, Amf::text("a")];
    let length = Player::connect(edge)
        .raw
        .call(0, "getStreamLength", &asked)
        .unwrap();
    assert!(
        length.last().and_then(Amf::as_number) > Some(1.0),
        "{length:?}"
    );
    // Complete parts are at least 6 s long. A player that waits for them is 6 s behind live at least once in 200 pictures.
    let began = Instant::now();
    loop {
        // Behind the end: the newest key frame.
        let mut player = Player::connect(edge);
        player.say("play", &[Amf::text("a"), Amf::Number(1_000.0)]);
        let (mut last, mut behind) = (None, Duration::ZERO);
        for _ in 0..400 {
            let message = player.raw.read_media().unwrap();
            if is_picture(&message) {
                let time = message.time;
                // The last picture of the file, which is repeated, lasts a little longer.
                let is_next = |last| (40..50).contains(&(time - last));
                assert!(last.is_none_or(is_next), "{last:?} {time}");
                last = Some(time);
                behind = behind.max(live.behind(&message, Instant::now()));
            }
        }
        if behind.as_secs() < 6 {
            return;
        }
        assert!(began.elapsed() < PLAYER, "{behind:?} behind live");
    }
}

/// Publishes key frames, four times faster than real time, until the server says this.
fn publish_until(publisher: &mut Player, time: &mut u32, code: &str) {
    let deadline = Instant::now() + PLAYER;
    publisher
        .raw
        .socket()
        .set_read_timeout(Some(Duration::from_millis(50)))
        .unwrap();
    loop {
        assert!(Instant::now() < deadline, "the server does not say {code}");
        *time += 200;
        let picture = [&b"\x17\x01\x00\x00\x00"[..], &[7; 20_000]].concat();
        publisher
            .raw
            .send(kind::VIDEO, publisher.stream, *time, &picture)
            .unwrap();
        match publisher.raw.next_status() {
            Ok(status) if status == format!("NetStream.{code}") => return,
            Ok(other) => panic!("{other} instead of {code}"),
            Err(error) => assert!(is_timeout(&error), "{error}"),
        }
    }
}

/// How many files a folder has, once all of them are whole.
fn files(folder: &Path) -> usize {
    until_some("no file is half written", SOON, || {
        let files = std::fs::read_dir(folder).unwrap();
        let files: Vec<_> = files.map(|it| it.unwrap().path()).collect();
        let are_whole = files.iter().all(|it| it.extension().unwrap() == "flv");
        are_whole.then_some(files.len())
    })
}

mod needs_system {
    use super::*;

    #[test]
    fn rtmpdump_downloads_a_part_of_a_recording_and_resumes() {
        let cluster = start(3, 2);
        publish(Fixture::H264, &cluster.url(0, "live", "a"));
        let url = cluster.url(1, "live", "a");
        let whole = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
        until_complete(&url);

        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("part.flv");
        let dump = |args: &[&str]| {
            let mut dump = program("rtmpdump", "rtmpdump");
            dump.args(["--quiet", "-r", &url, "-o"])
                .arg(&file)
                .args(args);
            let dump = Process::spawn("rtmpdump", &dump);
            // Its exit code says whether it has everything to the end of the stream.
            let _ = dump.wait(PLAYER);
            peer::decode_file(Ffmpeg::Legacy, &file).video
        };
        let part = dump(&["--start", "5", "--stop", "8"]);
        assert!((70..=80).contains(&part.len()), "{} pictures", part.len());
        // The newest picture may need one that comes after the end.
        let first = whole.video.iter().position(|sum| *sum == part[0]).unwrap();
        assert_eq!(first, 125);
        assert_eq!(part[..70], whole.video[first..first + 70]);
        // `--resume` continues at the last key frame of the file, and checks that it gets the same one.
        assert!(dump(&["--stop", "6"]).len() < 160);
        assert_eq!(dump(&["--resume"]), whole.video);
    }

    #[test]
    fn publishers_are_told_whether_there_is_a_recording_while_the_disk_is_full() {
        let disk = Disk::memory();
        let folder = disk.path().join("recordings");
        let record = format!(
            "folder = {:?}\nkeep_free = '1MiB'",
            folder.display().to_string()
        );
        let cluster = configured(1, 1, &record);
        let mut publisher = Player::connect(cluster.edges[0].addr);
        publisher.say("publish", &[Amf::text("a"), Amf::text("record")]);
        publisher.until("Record.Start");
        let mut time = 0;
        let configuration = b"\x17\x00\x00\x00\x00\x01\x42\xc0\x0c\xff\xe1\x00\x17\x67\x42\xc0\x0c\xda\x05\x06\x7e\x7c\x04\x40\x00\x00\x03\x00\x40\x00\x00\x0c\x83\xc5\x0a\xa8\x01\x00\x04\x68\xce\x0f\xc8";
        publisher
            .raw
            .send(kind::VIDEO, publisher.stream, 0, configuration)
            .unwrap();
        disk.fill();
        publish_until(&mut publisher, &mut time, "Record.DiskQuotaExceeded");
        disk.empty();
        publish_until(&mut publisher, &mut time, "Record.Start");
        assert!(files(&folder.join("live/_definst_/a")) > 0);
        publisher.say("closeStream", &[]);
        publisher
            .raw
            .socket()
            .set_read_timeout(Some(PLAYER))
            .unwrap();
        publisher.until("Record.Stop");
    }
}
