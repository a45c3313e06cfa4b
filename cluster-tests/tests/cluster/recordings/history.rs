//! Recordings that are long enough for an index.

use std::fs;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use bytes::BytesMut;
use flv::file::{Reader, Tag};
use model::{Epoch, RecordMode};
use recording::{Importer, Segment};
use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::http::{Request, Response};
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::numbered::{FrameId, RATE, flv, frames_in, record};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{PLAYER, Process, Server, until_costly};
use serde_json::{Value, json};

use super::operated::{Operated, files_below};

const RECORDING: &str = "/recordings/live/camera";

/// The long publish begins at 22:00 UTC, so its second day begins after [`MIDNIGHT`] seconds.
const BEGAN_MS: u64 = 1_793_570_400_000;
const MIDNIGHT: u32 = 7_200;

/// The epochs and the seconds of the long publish, and of a short one a week later.
const LONG: (u64, u32) = (1_000_001, 14_700);
const SHORT: (u64, u32) = (1_000_002, 600);

/// Seconds of a frame. All are key frames, and a segment has three.
const FRAME: u32 = 2;

/// Like [`until_costly`], for a condition.
#[track_caller]
fn until(what: &str, patience: Duration, mut holds: impl FnMut() -> bool) {
    until_costly(what, patience, || holds().then_some(()));
}

fn tags_in(file: &[u8]) -> Vec<Tag> {
    let (mut reader, mut file) = (Reader::new(), BytesMut::from(file));
    std::iter::from_fn(|| reader.handle_bytes(&mut file).unwrap()).collect()
}

/// Writes the segments of a publish. The first tag is the configuration.
fn write_publish(folder: &Path, epoch: u64, began_ms: u64, tags: impl Iterator<Item = Tag>) {
    fs::create_dir_all(folder).unwrap();
    let mut importer = Importer::new(began_ms);
    let timed = (0_u32..).zip(tags).map(|(index, tag)| Tag {
        time: index.saturating_sub(1) * FRAME * 1_000,
        ..tag
    });
    let mut all = Vec::from_iter(timed.flat_map(|it| importer.push(it)));
    all.extend(importer.end());
    for finished in all {
        let segment = Segment {
            epoch: Epoch(epoch),
            mode: RecordMode::Append,
            ..finished.segment
        };
        let path = folder.join(segment.to_string());
        fs::write(&path, finished.data.concat()).unwrap();
        let stored = UNIX_EPOCH + Duration::from_millis(segment.wall_ms);
        fs::File::open(path).unwrap().set_modified(stored).unwrap();
    }
}

/// Writes [`LONG`] and [`SHORT`] as the sessions 1 and 2.
fn write_history(folder: &Path) {
    for (session, (epoch, seconds), began_ms) in
        [(1, LONG, BEGAN_MS), (2, SHORT, BEGAN_MS + 7 * 86_400_000)]
    {
        let tags = tags_in(&flv(session, seconds / FRAME * RATE)).into_iter();
        write_publish(
            folder,
            epoch,
            began_ms,
            tags.filter(|it| it.payload[0] == 0x17),
        );
    }
}

fn served_folder(folder: &Path) -> PathBuf {
    folder.join("selvage-data/origin-0/recordings/live/_definst_/camera")
}

/// The frames of a session in a range of seconds.
fn frames(session: u32, seconds: Range<u32>) -> Vec<FrameId> {
    let numbers = (seconds.start / FRAME..seconds.end / FRAME).map(|it| it * RATE);
    numbers.map(|number| FrameId { session, number }).collect()
}

fn get(edge: SocketAddr, rest: &str) -> Response {
    Request::new("GET", &format!("{RECORDING}{rest}"))
        .send(edge)
        .unwrap()
}

/// Waits for a list that is not stale, and has sessions of these lengths.
#[track_caller]
fn until_listed(edge: SocketAddr, seconds: &[u32]) {
    until("the sessions are listed", PLAYER, || {
        let listed: Value =
            serde_json::from_slice(&get(edge, "/sessions.json").body).unwrap_or_default();
        let all = listed["sessions"].as_array().into_iter().flatten();
        json!(Vec::from_iter(all.map(|it| &it["seconds"]))) == json!(seconds)
            && !listed["omitted"].to_string().contains("indexed")
    });
}

fn segments_in(playlist: &Response) -> Vec<String> {
    let text = playlist.text();
    text.lines()
        .filter(|it| !it.starts_with('#'))
        .map(|it| format!("/{it}"))
        .collect()
}

fn start(folder: &Path) -> Server {
    let config = "access.trust_loopback = true\nrecord.keep_free = '1MiB'";
    Server::in_folder(folder).config(config).start()
}

#[test]
fn every_output_finds_the_segments_of_a_long_recording() {
    let folder = tempfile::tempdir().unwrap();
    write_history(&served_folder(folder.path()));
    let server = start(folder.path());
    let (api, edge, id) = (&server.api, server.rtmp, LONG.0);
    until_listed(edge, &[LONG.1, SHORT.1]);
    let newest: Value = serde_json::from_slice(&get(edge, "/sessions.json?newest").body).unwrap();
    assert_eq!(
        (&newest["sessions"][0]["id"], &newest["sessions"][1]),
        (&json!(SHORT.0), &Value::Null)
    );

    let whole = get(edge, "/index.m3u8");
    assert_eq!(segments_in(&whole).len(), (LONG.1 + SHORT.1) as usize / 6);
    let across = MIDNIGHT - 30..MIDNIGHT + 30;
    let (from, to) = (across.start, across.end);
    let found = get(
        edge,
        &format!("/index.m3u8?publish={id}&from={}&to={to}", from + 1),
    );
    assert_eq!(
        found.header("selvage-offset"),
        Some(&*format!("{from}.000"))
    );
    let first = found.header("selvage-first").unwrap();
    for part in [
        &found,
        &get(
            edge,
            &format!("/index.m3u8?publish={id}&first={first}&to=60"),
        ),
    ] {
        let played = segments_in(part)
            .into_iter()
            .flat_map(|it| frames_in(&get(edge, &it).body));
        assert_eq!(Vec::from_iter(played), frames(1, across.clone()));
        assert!(part.text().ends_with("#EXT-X-ENDLIST\n"));
    }
    assert_eq!(get(edge, "/index.m3u8?from=99999").status, 400);
    let clip = get(edge, &format!(".flv?publish={id}&from={from}&to={to}"));
    assert_eq!(frames_in(&clip.body), frames(1, across.clone()));
    let file = get(edge, &format!(".mp4?publish={}", SHORT.0));
    assert_eq!(frames_in(&file.body), frames(2, 0..SHORT.1));

    let mut player = NetStream::connect(edge);
    let buffer = [
        &[0, 3][..],
        &player.stream.to_be_bytes(),
        &120_000_u32.to_be_bytes(),
    ];
    player.raw.send(4, 0, 0, &buffer.concat()).unwrap();
    player.say(
        "play",
        &[
            Amf::text("camera"),
            Amf::Number(f64::from(from) * 1e3),
            Amf::Number(59e3),
        ],
    );
    let (_, media) = player.until("Play.Stop");
    assert_eq!(
        Vec::from_iter(media.iter().flat_map(|it| frames_in(&it.body))),
        frames(1, across)
    );

    let session = api.must(&format!("GET /broadcasts/{id}/segments?stream=live/camera"));
    assert_eq!(
        session["segments"].as_array().unwrap().len(),
        LONG.1 as usize / 6
    );
    api.must(&format!(
        r#"POST /broadcasts/{id}/trim?stream=live/camera {{"from_ms":999000,"to_ms":1060000}}"#
    ));
    assert_eq!(
        frames_in(&get(edge, &format!(".flv?publish={id}")).body),
        frames(1, 1_000..1_060)
    );

    let deleted = api.must(&format!("DELETE /broadcasts/{id}?stream=live/camera"));
    assert_eq!(deleted["segments"], LONG.1 / 6);
    until_listed(edge, &[SHORT.1]);
    until("the files are removed", PLAYER, || {
        files_below(&served_folder(folder.path()), ".flv").len() == SHORT.1 as usize / 6
    });
}

#[test]
fn an_index_outlasts_a_kill_and_follows_damage_and_other_programs() {
    let folder = tempfile::tempdir().unwrap();
    let (stream, own) = (
        served_folder(folder.path()),
        folder
            .path()
            .join("selvage-data/origin-0/recordings/.selvage"),
    );
    write_history(&stream);
    let has_scanned = |server: &Server| server.process.stderr().contains("indexed a recording");
    let mut server = start(folder.path());
    until_listed(server.rtmp, &[LONG.1, SHORT.1]);
    record(server.rtmp, "camera", "append", 3);
    until_listed(server.rtmp, &[LONG.1, SHORT.1, 3]);
    until("all files are verified", PLAYER, || {
        let manifest = fs::read_to_string(&files_below(&own.join("manifests"), "")[0]).unwrap();
        manifest.matches("\nv ").count() == files_below(&stream, ".flv").len()
    });
    // A further request waits until the last change is complete.
    server.api.must(&format!("GET {RECORDING}"));
    assert!(has_scanned(&server));
    server.process.kill();

    let mut server = start(folder.path());
    until_listed(server.rtmp, &[LONG.1, SHORT.1, 3]);
    assert!(!has_scanned(&server), "{}", server.process.stderr());
    let mut files = files_below(&stream, ".flv");
    files.sort();
    files[1_000..1_010]
        .iter()
        .for_each(|it| fs::remove_file(it).unwrap());
    until_listed(server.rtmp, &[LONG.1 - 60, SHORT.1, 3]);
    until("a file says what it lacks", PLAYER, || {
        let clip = get(server.rtmp, ".flv?from=5990&to=6010");
        clip.header("selvage-omitted") == Some("unknown segments: some are in no store")
    });
    server.process.kill();

    for file in files_below(&own.join("indexes"), "")
        .iter()
        .filter(|it| it.extension().is_some())
    {
        fs::write(file, "damaged").unwrap();
    }
    let server = start(folder.path());
    until_listed(server.rtmp, &[LONG.1 - 60, SHORT.1, 3]);
    let clip = get(server.rtmp, ".flv?from=600&to=660");
    assert_eq!(frames_in(&clip.body), frames(1, 600..660));
    assert!(has_scanned(&server));
}

#[test]
fn retention_removes_the_old_days_of_a_long_recording() {
    let folder = tempfile::tempdir().unwrap();
    let stream = served_folder(folder.path());
    write_history(&stream);
    let days = (UNIX_EPOCH.elapsed().unwrap().as_secs() - BEGAN_MS / 1_000) / 86_400 - 3;
    let config = format!("access.trust_loopback = true\nrecord.max_age = '{days}d'");
    fs::write(folder.path().join("selvage.toml"), config).unwrap();
    let server = Server::start(folder.path());
    until_listed(server.rtmp, &[SHORT.1]);
    assert_eq!(files_below(&stream, ".flv").len(), SHORT.1 as usize / 6);
}

#[test]
fn the_list_of_recordings_follows_retention_before_the_next_sweep() {
    let config = "access.trust_loopback = true\nrecord.max_age = '3s'\nrecord.keep_trash = '1s'";
    let server = Server::with_config(config);
    let list = |count: usize| {
        server
            .api
            .until("/recordings", |it| len(&it["recordings"]) == count)
    };
    list(0);
    record(server.rtmp, "camera", "append", 1);
    until("the segment is removed", PLAYER, || {
        server.process.stderr().contains("removed old recordings")
    });
    list(0);
}

#[test]
fn an_origin_without_memory_refuses_all_names_and_exports_a_part() {
    let site = Operated::of(&Launch::default(), &["limits.memory = '1MiB'"]);
    let (stream, staged) = (site.stream(0, "camera"), site.folders[0].join("staged"));
    write_history(&staged);
    fs::create_dir_all(stream.parent().unwrap()).unwrap();
    fs::rename(staged, &stream).unwrap();
    until_listed(site.edge, &[LONG.1, SHORT.1]);
    let session = LONG.0.to_string();
    for route in ["segments", &format!("broadcasts/{session}/segments")] {
        let target = format!("/api/v1/{route}?stream=live/camera");
        let refused = Request::new("GET", &target)
            .authorized()
            .send(site.admin)
            .unwrap();
        assert_eq!(refused.status, 503);
        assert!(refused.text().contains("from_ms"), "{}", refused.text());
    }
    let across = MIDNIGHT - 30..MIDNIGHT + 32;
    let later = LONG.1 + 100..LONG.1 + 110;
    for (name, seconds, only, expected) in [
        ("a.flv", &across, &[][..], frames(1, across.clone())),
        (
            "b.flv",
            &across,
            &["--session", &session],
            frames(1, across.clone()),
        ),
        ("c.flv", &later, &[], frames(2, 100..110)),
    ] {
        let path = site.folders[0].join(name);
        let [from, to] = [seconds.start, seconds.end].map(|it| it.to_string());
        let words = [
            "export",
            "live/camera",
            path.to_str().unwrap(),
            "--from",
            &from,
            "--to",
            &to,
        ];
        site.command(&[&words[..], only].concat()).well("export");
        assert_eq!(frames_in(&fs::read(path).unwrap()), expected);
    }
    let words = [
        "broadcast",
        "list",
        "camera",
        "--admin",
        &site.admin.to_string(),
    ];
    let listed = Process::selvage("broadcast", words).wait(PLAYER).stdout;
    assert!(listed.contains(" 4:05:00.0\n"), "{listed}");
}

#[test]
fn a_long_recording_gets_its_copies_and_answers_say_what_they_lack() {
    let mut site = Operated::of(&Launch::default(), &["record.keep_free = '1MiB'"; 3]);
    let streams = [0, 1, 2].map(|it| site.stream(it, "camera"));
    let staged = site.folders[0].join("staged");
    write_history(&staged);
    fs::create_dir_all(streams[0].parent().unwrap()).unwrap();
    fs::rename(staged, &streams[0]).unwrap();
    until_listed(site.edge, &[LONG.1, SHORT.1]);
    let count = (LONG.1 + SHORT.1) as usize / 6;
    let counts = || streams.each_ref().map(|it| files_below(it, ".flv").len());
    until("each segment has two copies", 2 * PLAYER, || {
        counts().iter().sum::<usize>() == 2 * count
    });
    site.wait(0, "35s").well("cluster wait");

    let mut files = files_below(&streams[0], ".flv");
    files.sort();
    let whole = fs::read(&files[100]).unwrap();
    fs::write(&files[100], "damaged").unwrap();
    site.wait(0, "35s").well("cluster wait");
    assert_eq!(fs::read(&files[100]).unwrap(), whole);

    // The origins that stay have only the first minute.
    site.cluster.origins[0].process.kill();
    for stream in &streams[1..] {
        for file in files_below(stream, ".flv") {
            fs::remove_file(file).unwrap();
        }
    }
    fs::create_dir_all(&streams[2]).unwrap();
    for file in &files[..10] {
        fs::copy(file, streams[2].join(file.file_name().unwrap())).unwrap();
    }
    site.cluster.edges[0].process.kill();
    site.cluster.edges[0].start_again();
    let edge = site.cluster.edges[0].addr;
    let why = Some("unknown segments: an origin does not answer");
    // The origins answer with 503 while they index their changed folders.
    let [_, _, file, playlist] = until_costly("the edge has the first minute", PLAYER, || {
        let send = |rest| {
            Request::new("GET", &format!("{RECORDING}{rest}"))
                .send(edge)
                .ok()
        };
        let [part, list, file, playlist] =
            [".flv?to=120", "/sessions.json", ".flv", "/index.m3u8"].map(send);
        let all = [part?, list?, file?, playlist?];
        let has_minute = frames_in(&all[0].body) == frames(1, 0..60)
            && all[1].text().contains(r#""seconds":60,"#);
        (has_minute && all.iter().all(|response| response.status == 200)).then_some(all)
    });
    assert_eq!(frames_in(&file.body), frames(1, 0..60));
    for response in [&file, &playlist] {
        assert_eq!(response.header("selvage-omitted"), why);
    }
    assert!(!playlist.text().contains("ENDLIST"));
}

mod needs_system {
    use selvage_cluster_tests::lab::browser::browse;
    use selvage_cluster_tests::lab::fixture::encoded;

    use super::*;

    const SCRIPT: &str = r##"
        const page = await browser.newPage();
        page.on("pageerror", (error) => { throw error; });
        page.on("response", async (it) => {
            const bytes = it.url().includes("recordings/") && it.url().includes(".m3u8") ? (await it.body().catch(() => "")).length : 0;
            if (bytes > 100000) throw new Error(`${it.url()} has ${bytes} bytes`);
        });
        const plays = (from, to) => page.waitForFunction(([from, to]) => {
            const [{ paused, readyState }, { valueAsNumber }] = ["video", "#position"].map((it) => document.querySelector(it));
            return !paused && readyState > 2 && from < valueAsNumber && valueAsNumber < to;
        }, [from, to], { polling: 100 });
        const seek = (seconds) => page.locator("#position").evaluate((slider, seconds) => {
            slider.value = seconds;
            for (const type of ["input", "change"]) slider.dispatchEvent(new Event(type));
        }, seconds);
        await page.goto(PAGE);
        await plays(0, 100);
        await seek(9000);
        await plays(9000, 9100);
        // The part ends at 10680 s.
        await seek(10678);
        await plays(10682, 10780);
        await seek(4000);
        await plays(4000, 4100);
    "##;

    #[weight(graphical)]
    #[test]
    fn the_page_plays_a_long_session_in_parts() {
        let folder = tempfile::tempdir().unwrap();
        let file = encoded(
            "one-key-frame",
            "-f lavfi -i color=s=64x64 -frames:v 1 -c:v libx264 -pix_fmt yuv420p",
        );
        let mut tags = tags_in(&fs::read(file).unwrap());
        tags.retain(|it| it.type_id == 9 && it.payload[1] < 2);
        let repeated = std::iter::repeat_n(tags[1].clone(), (LONG.1 / FRAME) as usize);
        let tags = std::iter::once(tags[0].clone()).chain(repeated);
        write_publish(&served_folder(folder.path()), LONG.0, BEGAN_MS, tags);
        let server = start(folder.path());
        until_listed(server.rtmp, &[LONG.1]);
        let page = format!("http://{}/live/camera#broadcast={}", server.rtmp, LONG.0);
        browse(&format!("const PAGE = {page:?};{SCRIPT}"))
            .wait(2 * PLAYER)
            .well("playwright");
    }
}
