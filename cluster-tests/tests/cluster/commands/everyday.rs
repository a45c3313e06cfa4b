//! Client commands in everyday situations: damaged files, cameras that restart, wrong
//! addresses, and foreign players for recordings.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{Ffmpeg, program};
use selvage_cluster_tests::lab::raw::{Message, Raw};
use selvage_cluster_tests::lab::{
    Cluster, Dev, Finished, PLAYER, Process, SOON, feed, ports, until, until_costly,
};

/// Creates a file with the first seconds of the test stream and its own index.
#[track_caller]
fn film(folder: &Path, seconds: u32) -> PathBuf {
    let path = folder.join(format!("film-{seconds}.flv"));
    let mut command = Ffmpeg::Legacy.command();
    command.args(["-v", "error", "-nostdin", "-i"]);
    command.arg(Fixture::H264.path());
    command.args(["-t", &seconds.to_string(), "-c", "copy"]);
    command.args(["-flvflags", "add_keyframe_index"]).arg(&path);
    Process::spawn("ffmpeg", &command)
        .wait(PLAYER)
        .well("ffmpeg");
    path
}

fn selvage(args: &[&str]) -> Process {
    Process::selvage(&format!("selvage {}", args[0]), args)
}

fn run(args: &[&str]) -> Finished {
    selvage(args).wait(PLAYER)
}

/// Starts a recorder before anything is published.
#[track_caller]
fn record(url: &str, to: &Path) -> Process {
    let args = ["play", url, "--linger", "1", "-o", to.to_str().unwrap()];
    let player = selvage(&args);
    player.until_waiting();
    player
}

/// The duration of a file in seconds, and the timestamps of its packets by track, from ffprobe.
#[track_caller]
fn probe(file: &Path) -> (f64, [Vec<i64>; 2]) {
    let mut command = program("ffprobe", "ffmpeg");
    command.args(["-v", "warning", "-of", "csv=p=0", "-show_entries"]);
    command
        .arg("format=duration:packet=stream_index,dts")
        .arg(file);
    let said = Process::spawn("ffprobe", &command)
        .wait(PLAYER)
        .well("ffprobe");
    assert_eq!(said.stderr, "", "ffprobe complained of {}", file.display());
    let (mut length, mut times) = (0.0, [vec![], vec![]]);
    for line in said.stdout.lines().filter(|line| !line.is_empty()) {
        match line.trim_end_matches(',').split_once(',') {
            Some((track, dts)) => {
                times[track.parse::<usize>().unwrap()].push(dts.parse().unwrap());
            }
            None => length = line.parse().unwrap(),
        }
    }
    (length, times)
}

fn tags(file: &Path) -> Vec<Message> {
    feed::tags(&std::fs::read(file).unwrap())
}

/// A client that publishes this stream, and the stream's ID.
#[track_caller]
fn publishing(edge: SocketAddr, name: &str) -> (Raw, u32) {
    let mut raw = Raw::connect(edge, "live").unwrap();
    let stream = raw.create_stream().unwrap();
    assert_eq!(
        raw.publish(stream, name).unwrap(),
        "NetStream.Publish.Start"
    );
    (raw, stream)
}

/// Sends tags, shifted by these times for audio and video, and waits until the recording has them.
#[track_caller]
fn send(
    (raw, stream): &mut (Raw, u32),
    tags: &[Message],
    [audio, video]: [u32; 2],
    recording: &Path,
) {
    let written = std::fs::read(recording).unwrap_or_default().len();
    for tag in tags {
        let shift = if tag.kind == 8 { audio } else { video };
        raw.send(tag.kind, *stream, tag.time + shift, &tag.body)
            .unwrap();
    }
    // The last tag is followed by its length.
    let last = &tags.last().unwrap().body;
    let behind = u32::try_from(last.len()).unwrap() + 11;
    let end = [&last[..], &behind.to_be_bytes()].concat();
    until("the tags are on disk", SOON, || {
        let recorded = std::fs::read(recording).unwrap_or_default();
        recorded.len() > written && recorded.ends_with(&end)
    });
}

/// Records the first half of a file of eight seconds, whose metadata describes all of it.
fn record_half(folder: &Path) -> PathBuf {
    let mut dev = Dev::start(1, 1);
    let (mut tags, copy) = (tags(&film(folder, 8)), folder.join("copy.flv"));
    tags.retain(|tag| tag.time < 4000);
    let mut player = record(&dev.url(0, "live", "a"), &copy);
    let mut publisher = publishing(dev.rtmp(0), "a");
    send(&mut publisher, &tags, [0, 0], &copy);
    player.terminate();
    player.wait(PLAYER).well("selvage play");
    copy
}

#[test]
fn a_recording_has_a_length_a_size_and_an_index_of_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let copy = record_half(folder.path());

    let (length, _) = probe(&copy);
    assert!((3.0..5.0).contains(&length), "{length} s");
    let first = tags(&copy).remove(0);
    assert_eq!(first.kind, 18);
    let metadata = amf::amf0::read_all(&first.body).unwrap().remove(1);
    let field = |name| metadata.get(name).and_then(amf::Value::as_f64);
    let size = copy.metadata().unwrap().len();
    assert_eq!(field("filesize"), Some(size as f64));
    assert_eq!(field("width"), Some(320.0));
    let Some(amf::Value::StrictArray(keys)) =
        metadata.get("keyframes").and_then(|keys| keys.get("times"))
    else {
        panic!("{metadata:?}")
    };
    // A key frame every second.
    assert!((4..=5).contains(&keys.len()), "{keys:?}");
}

#[test]
fn restarted_and_differing_clocks_give_a_recording_of_the_right_length() {
    let mut dev = Dev::start(1, 1);
    let folder = tempfile::tempdir().unwrap();
    let tags = tags(&film(folder.path(), 3));
    let day = 86_400_000;
    for (name, shifts) in [
        // The camera restarts in the middle, with timestamps from 0.
        ("restarted", [[0, 0], [0, 0]]),
        // Its audio timestamps start at another day.
        ("apart", [[5 * day, 0], [5 * day, 0]]),
    ] {
        let copy = folder.path().join(name);
        let mut player = record(&dev.url(0, "live", name), &copy);
        let mut publisher = publishing(dev.rtmp(0), name);
        for shift in shifts {
            send(&mut publisher, &tags, shift, &copy);
        }
        // Like Ctrl-C.
        player.terminate();
        player.wait(PLAYER).well("selvage play");
        let (length, times) = probe(&copy);
        assert!((5.5..6.5).contains(&length), "{name}: {length} s");
        for track in &times {
            assert!(track.is_sorted(), "{name}: the time goes back: {track:?}");
            let step = track.windows(2).map(|pair| pair[1] - pair[0]).max();
            assert!(step < Some(500), "{name}: a hole of {step:?} ms");
        }
    }
}

#[test]
fn a_recording_that_is_killed_can_be_played() {
    let mut dev = Dev::start(1, 1);
    let folder = tempfile::tempdir().unwrap();
    let (film, copy) = (film(folder.path(), 8), folder.path().join("copy.flv"));
    let url = dev.url(0, "live", "a");
    let mut player = record(&url, &copy);
    let _publisher = selvage(&["publish", film.to_str().unwrap(), &url]);
    until("four seconds are recorded", PLAYER, || {
        let index = std::fs::read(&copy).unwrap_or_default();
        let name = b"duration\0";
        let at = index.windows(name.len()).position(|here| here == name);
        at.and_then(|at| index[at + name.len()..].first_chunk())
            .is_some_and(|length| f64::from_be_bytes(*length) > 4.0)
    });
    player.kill();
    let mut command = Ffmpeg::Legacy.command();
    command.args(["-v", "error", "-i"]).arg(&copy);
    command.args(["-f", "null", "-"]);
    Process::spawn("ffmpeg", &command)
        .wait(PLAYER)
        .well("ffmpeg");
    let mut command = program("ffprobe", "ffmpeg");
    command.args(["-v", "error", "-of", "csv=p=0"]);
    command
        .args(["-show_entries", "format=duration"])
        .arg(&copy);
    let said = Process::spawn("ffprobe", &command).wait(PLAYER);
    let length: f64 = said.well("ffprobe").stdout.trim().parse().unwrap();
    assert!(length > 4.0, "{length} s");
}

#[test]
fn a_damaged_file_is_published_to_its_end() {
    let mut dev = Dev::start(1, 1);
    let folder = tempfile::tempdir().unwrap();
    let whole = film(folder.path(), 3);
    let mut bytes = std::fs::read(&whole).unwrap();
    let middle = bytes.len() / 2;
    bytes.drain(middle..middle + 2000);
    bytes.extend_from_slice(b"<html>502 Bad Gateway</html>");
    let damaged = folder.path().join("damaged.flv");
    std::fs::write(&damaged, bytes).unwrap();

    let (url, copy) = (dev.url(0, "live", "a"), folder.path().join("copy.flv"));
    let player = record(&url, &copy);
    let published = run(&["publish", damaged.to_str().unwrap(), &url]).well("selvage publish");
    player.wait(PLAYER).well("selvage play");
    for words in [
        "publishing live/a",
        "the file is damaged here",
        "the last 28 bytes",
    ] {
        assert!(published.stderr.contains(words), "{}", published.stderr);
    }
    let ((_, was), (_, is)) = (probe(&whole), probe(&copy));
    for track in 0..2 {
        let lost = was[track].len() - is[track].len();
        assert!(lost <= 5, "{lost} packets of track {track} are lost");
        assert_eq!(was[track].last(), is[track].last(), "the end has come");
    }
}

#[test]
fn a_file_that_cannot_be_published_is_refused_with_a_hint() {
    let folder = tempfile::tempdir().unwrap();
    let film = folder.path().join("film.mp4");
    let mut command = Ffmpeg::Legacy.command();
    command.args(["-v", "error", "-nostdin", "-i"]);
    command.arg(Fixture::H264.path());
    command.args(["-t", "1", "-c", "copy"]).arg(&film);
    Process::spawn("ffmpeg", &command)
        .wait(PLAYER)
        .well("ffmpeg");
    let nobody = ports::free(1)[0].to_string();
    let url = &format!("rtmp://{nobody}/live/a");
    let refused = run(&["publish", film.to_str().unwrap(), url]);
    assert_eq!(refused.status.code(), Some(1));
    let (_, convert) = refused.stderr.split_once("Convert it: ").unwrap();
    let (convert, _) = convert.split_once(" (").unwrap();
    let words = convert.split(' ').skip(1);
    let mut command = Ffmpeg::Legacy.command();
    command.args(["-v", "error", "-nostdin"]).args(words);
    Process::spawn("ffmpeg", &command)
        .wait(PLAYER)
        .well(convert);
    let converted = film.with_extension("flv");
    let (length, _) = probe(&converted);
    assert!(length > 0.9, "{length} s");
    // The file is valid, but the server does not exist.
    let refused = run(&["publish", converted.to_str().unwrap(), url]);
    assert_eq!(refused.status.code(), Some(3));
    assert!(refused.stderr.contains(&nobody), "{}", refused.stderr);

    std::fs::write(&film, b"").unwrap();
    let refused = run(&["publish", film.to_str().unwrap(), url]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(refused.stderr.contains("is empty"), "{}", refused.stderr);
}

#[test]
fn the_kind_of_an_object_is_detected() {
    let mut dev = Dev::start(1, 1);
    let app = format!("rtmp://{}/game", dev.rtmp(0));
    let so = |args: &[&str]| run(&[&["so", args[0], &app], &args[1..]].concat());
    so(&["set", "score", "home=1", "--persistent"]).well("so set");
    assert_eq!(so(&["get", "score", "home"]).well("so get").stdout, "1\n");
    so(&["set", "score", "home=2"]).well("so set");
    let got = so(&["get", "score", "home", "--persistent"]);
    assert_eq!(got.well("so get").stdout, "2\n");
    let refused = so(&["set", "score", "home=9007199254740993"]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(refused.stderr.contains("2^53"), "{}", refused.stderr);
    assert_eq!(so(&["get", "score", "home"]).well("so get").stdout, "2\n");
}

#[test]
fn a_command_for_operators_says_that_a_port_is_for_health() {
    let mut dev = Dev::start(1, 1);
    let [health, admin] = ["http", "admin"].map(|what| dev.process.listening("edge-0", what));
    let at =
        |addr: SocketAddr, args: &[&str]| run(&[args, &["--admin", &addr.to_string()]].concat());
    for args in [&["status"][..], &["trace", "live/a"], &["drain"]] {
        let refused = at(health, args);
        assert_eq!(refused.status.code(), Some(1));
        assert!(refused.stderr.contains("health port"), "{}", refused.stderr);
    }
    let status = at(admin, &["status"]).well("selvage status");
    assert!(status.stdout.contains("node=edge-0"), "{}", status.stdout);
    let refused = run(&["probe", "--http", &admin.to_string()]);
    assert!(refused.stderr.contains("listen.http"), "{}", refused.stderr);
}

#[test]
fn errors_do_not_repeat_a_key_or_token_given_instead_of_its_file() {
    let (body, name) = ("MC4CAQAwBQYDK2VwBCIEIJ", "SELVAGE_LINK__TLS__KEY");
    let key = format!("-----BEGIN PRIVATE KEY-----\n{body}\n-----END PRIVATE KEY-----\n");
    let status = |args: &[&str], variable: (&str, &str)| {
        let mut command = selvage_cluster_tests::lab::process::selvage();
        command.args(args).env(variable.0, variable.1);
        Process::spawn("selvage", &command).wait(PLAYER)
    };
    let nobody = ports::free(1)[0].to_string();
    let help = status(&["cluster", "status", "--help"], (name, &key)).well("--help");
    assert!(help.stdout.contains(name) && !help.stdout.contains(body));
    let refused = status(&["cluster", "status", "--origin", &nobody], (name, &key)).stderr;
    assert!(
        refused.contains("--tls-key: expected the path"),
        "{refused}"
    );
    assert!(!refused.contains(body), "{refused}");
    let refused = status(
        &["status", "--admin", &nobody],
        ("SELVAGE_ADMIN__TOKEN_FILE", body),
    )
    .stderr;
    assert!(refused.contains("no such file"), "{refused}");
    assert!(!refused.contains(body), "{refused}");
    let url = format!("rtmpt://{nobody}/live/a");
    let refused = run(&["play", &format!("{url}?token=s3cret")]).stderr;
    assert!(refused.contains(&url), "{refused}");
    assert!(!refused.contains("s3cret"), "{refused}");
}

#[test]
fn a_transfer_to_a_dead_origin_fails() {
    let mut cluster = Cluster::start(3, 0);
    let at = cluster.origins[0].addr.to_string();
    let ask = |args: &[&str]| run(&[&["cluster"], args, &["--origin", &at]].concat());
    ask(&["wait"]).well("cluster wait");
    let done = ask(&["transfer", "origin-0"]).well("cluster transfer");
    assert_eq!(done.stdout, "origin-0 is the leader\n");
    cluster.origins[2].process.kill();
    let failed = ask(&["transfer", "origin-2"]);
    assert_eq!(failed.status.code(), Some(3), "{failed:?}");
    assert!(
        failed.stderr.contains("origin-2 has not become the leader"),
        "{failed:?}"
    );
}

#[test]
fn leadership_is_transferred_by_the_name_of_an_origin() {
    let cluster = Cluster::start(3, 0);
    let at = cluster.origins[0].addr.to_string();
    let ask = |args: &[&str]| run(&[&["cluster"], args, &["--origin", &at]].concat());
    let leader = || {
        let said = ask(&["status"]).well("cluster status").stdout;
        let line = said.lines().find(|line| line.contains("role=leader"));
        let name = line.and_then(|line| line.split("name=").nth(1)?.split(' ').next());
        name.map(str::to_owned)
    };
    let names = cluster.origins.iter().map(|origin| origin.id.clone());
    let next = names
        .into_iter()
        .find(|name| Some(name) != leader().as_ref());
    let next = next.unwrap();
    ask(&["transfer", &next]).well("cluster transfer");
    until_costly("it leads", SOON, || leader().filter(|name| *name == next));
    let refused = ask(&["transfer", "nobody"]);
    assert_eq!(refused.status.code(), Some(4));
    assert!(
        refused.stderr.contains("origin-0, origin-1"),
        "{}",
        refused.stderr
    );
}

#[test]
fn a_second_dev_cluster_takes_free_ports_and_reports_them() {
    let host = ports::host().to_string();
    let mut trials = [(); 2].map(|()| selvage(&["dev", "--bind", &host]));
    let addrs = trials.each_mut().map(|trial| {
        ["rtmp", "rtmps", "http", "admin"].map(|what| trial.listening("edge-0", what))
    });
    for (one, other) in addrs[0].iter().zip(&addrs[1]) {
        assert_ne!(one, other);
    }
    // The addresses come through another pipe, which may be read first.
    until("the port in use is reported", SOON, || {
        let said = trials.each_ref().map(Process::stderr).concat();
        said.contains("port 19350 is in use")
    });
    // A configured port is never replaced by another one.
    let port = addrs[0][0].port().to_string();
    let refused = run(&["dev", "--bind", &host, "--rtmp-port", &port]);
    assert!(!refused.status.success());
    assert!(refused.stderr.contains(&port), "{}", refused.stderr);
}

mod needs_system {
    use super::*;

    #[test]
    fn mpv_seeks_with_the_index_of_a_recording() {
        let folder = tempfile::tempdir().unwrap();
        let mut mpv = program("mpv", "mpv");
        mpv.args(["--no-config", "--vo=null", "--ao=null", "--start=2"])
            .arg(record_half(folder.path()));
        let played = Process::spawn("mpv", &mpv).wait(PLAYER).well("mpv");
        assert!(played.stdout.contains("End of file"), "{}", played.stdout);
    }
}

mod timed {
    use super::*;

    /// The benchmark counts the writes of one second, of which a busy machine may complete none.
    #[test]
    fn the_benchmark_of_shared_objects_measures_writers_subscribers_and_the_floor() {
        let args = "bench so --without-etcd --writers 4 --seconds 1 --subscribers 20 --writes 5";
        let args: Vec<_> = args.split(' ').collect();
        let said = run(&args).well("the benchmark").stdout;
        let figures = |begin: &str| -> Vec<f64> {
            let (_, rest) = said.split_once(begin).expect(&said);
            let words = rest.lines().next().unwrap().split(' ');
            words.filter_map(|word| word.parse().ok()).collect()
        };
        for (begin, count) in [
            ("| selvage | 4 |", 4),
            ("5 writes:", 5),
            ("the floor is", 1),
        ] {
            let figures = figures(begin);
            assert_eq!(figures.len(), count, "{said}");
            assert!(figures.iter().all(|figure| *figure > 0.0), "{said}");
        }
    }
}

#[test]
fn a_signal_kills_the_origins_of_dev_in_turn_and_they_return() {
    let args = "dev --origins 3 --rtmp-port 0 --rtmps-port 0 --http-port 0 --admin-port 0";
    let mut dev = Process::selvage("dev", args.split(' '));
    let says = |dev: &Process, text: &str| until(text, PLAYER, || dev.stderr().contains(text));
    says(&dev, &format!("kill -USR1 {}", dev.id()));
    for origin in ["origin-0", "origin-1"] {
        dev.signal(rustix::process::Signal::USR1);
        says(&dev, &format!("{origin} was killed"));
    }
    for origin in ["origin-0", "origin-1"] {
        says(&dev, &format!("{origin} is back"));
    }
    assert!(!dev.stderr().contains("origin-2 was killed"));
}
