//! Downloads and exports: resumed at another edge, in several files, or without a track.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use selvage_cluster_tests::lab::feed::{Feed, video_frames};
use selvage_cluster_tests::lab::http::{Request, Response};
use selvage_cluster_tests::lab::peer::{Ffmpeg, program};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, ports, until, until_costly};

use super::mp4::{case, clip, decoded, joined, write};
use super::outage::{RATE, Show};

/// A cluster that records everything under `live`, and writes its files to `folder/files`.
fn start(folder: &Path, edges: usize) -> Cluster {
    let config = folder.join("origin.toml");
    let files = folder.join("files");
    let text = format!("[record]\nstreams = ['live/*']\nfiles.folder = {files:?}\n");
    std::fs::write(&config, text).unwrap();
    let args = ["--config", config.to_str().unwrap()];
    Cluster::start_configured(1, &args, edges, &["--admin", &ports::any()])
}

fn ask(edge: SocketAddr, method: &str, file: &str, headers: &[&str]) -> Response {
    let request = Request::new(method, &format!("/recordings/live/{file}"));
    request.headers(headers).send(edge).unwrap()
}

fn publish(edge: SocketAddr, name: &str, file: &Path) {
    let mut feed = Feed::publish(edge, name, file);
    while feed.send(RATE) > 0 {}
    feed.finish();
}

#[test]
fn a_growing_recording_is_resumed_at_another_edge() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 2);
    let (one, other) = (cluster.edges[0].addr, cluster.edges[1].addr);
    let mut show = Show::start(&cluster, &clip(24, 440, "-vf fps=25"));
    // The other edge must not know this client.
    let mut grow_to = |second: usize| {
        show.run_to(second);
        until_costly("the recorder has caught up", PLAYER, || {
            let file = ask(one, "GET", "a.flv", &["User-Agent: watcher"]).body;
            let is_there =
                file.starts_with(b"FLV") && video_frames(&file).len() > (second - 1) * RATE;
            is_there.then_some(())
        });
    };
    grow_to(9);
    let files = ["a.mp4", "a.flv"].map(|file| (file, ask(one, "GET", file, &[])));
    grow_to(17);
    for (file, first) in &files {
        let (tag, half) = (first.header("etag").unwrap(), first.body.len() / 2);
        let range = format!("Range: bytes={half}-");
        let unknown = ask(other, "GET", file, &[&range]);
        assert_eq!(unknown.status, 428, "{}", unknown.text());
        for (edge, validator) in [
            (one, "Accept: */*".to_owned()),
            (other, format!("If-Range: {tag}")),
            (other, format!("If-Match: {tag}")),
        ] {
            let rest = ask(edge, "GET", file, &[&range, &validator]);
            assert_eq!(
                (rest.status, rest.header("etag")),
                (206, Some(tag)),
                "{validator}"
            );
            assert!(rest.body == first.body[half..], "{file}: {validator}");
        }
        for validator in ["\"1-of-another-release\"", &format!("W/{tag}")] {
            let whole = ask(
                other,
                "GET",
                file,
                &[&range, &format!("If-Range: {validator}")],
            );
            assert_eq!(whole.status, 200);
            assert!(whole.body.len() > first.body.len());
        }
        assert_eq!(
            ask(one, "GET", file, &[&format!("If-Match: {tag}")]).status,
            412
        );
    }
    show.finish();
    until("the recording is complete at both edges", PLAYER, || {
        let is_whole = |edge| video_frames(&ask(edge, "GET", "a.flv", &[]).body).len() == 24 * RATE;
        let tags = [one, other].map(|edge| ask(edge, "GET", "a.mp4", &[]));
        is_whole(one) && is_whole(other) && tags[0].header("etag") == tags[1].header("etag")
    });
    // A version with an unfinished segment is made again of the finished one.
    let (file, first) = &files[0];
    let validator = format!("If-Range: {}", first.header("etag").unwrap());
    assert!(ask(other, "GET", file, &["Range: bytes=9-", &validator]).body == first.body[9..]);

    // Without its tag, the rest of the final file would follow the beginning of an earlier one.
    let resume = |edge, header| ask(edge, "GET", file, &["Range: bytes=9-", header]).status;
    ask(other, "HEAD", file, &["User-Agent: wget"]);
    assert_eq!(resume(other, "User-Agent: wget"), 428);
    assert_eq!(resume(one, "Accept: */*"), 428, "it has begun two versions");
    // Of its versions, only the final file is that long.
    let agent = "User-Agent: curl";
    let longer = ask(one, "GET", file, &[]).body;
    let range = format!("Range: bytes={}-", longer.len() - 1);
    let rest = ask(one, "GET", file, &[&range]);
    assert_eq!(
        (rest.status, &rest.body[..]),
        (206, &longer[longer.len() - 1..])
    );
    // This edge has sent ten bytes, so the others may be of any version.
    ask(other, "GET", file, &["Range: bytes=0-9", agent]);
    assert_eq!(ask(other, "GET", file, &[&range, agent]).status, 428);
    assert_eq!(resume(other, agent), 206);
    for player in ["Icy-MetaData: 1", "Sec-Fetch-Dest: video"] {
        assert_eq!(resume(other, player), 206);
    }
}

#[test]
fn a_finished_recording_has_one_tag_and_follows_the_rules_of_http() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 2);
    let admin = cluster.edges[0].listener("admin").to_string();
    let (one, other) = (cluster.edges[0].addr, cluster.edges[1].addr);
    let mut import = selvage();
    import.args(["record", "import"]).arg(clip(3, 440, ""));
    import.args(["live/a", "--admin", &admin]);
    Process::spawn("import", &import)
        .wait(PLAYER)
        .well("import");
    let whole = ask(one, "GET", "a.mp4", &["Origin: https://example.com"]);
    let tag = whole.header("etag").unwrap();
    assert!(
        whole
            .header("access-control-expose-headers")
            .unwrap()
            .contains("ETag")
    );
    assert_ne!(ask(one, "GET", "a.flv", &[]).header("etag"), Some(tag));

    let known = ask(other, "GET", "a.mp4", &[&format!("If-None-Match: {tag}")]);
    assert_eq!((known.status, known.header("etag")), (304, Some(tag)));
    let head = ask(other, "HEAD", "a.mp4", &["Range: bytes=5-"]);
    assert_eq!((head.status, head.body.len()), (200, 0));
    assert_eq!(
        head.header("content-length"),
        whole.header("content-length")
    );

    let path = folder.path().join("a.mp4");
    std::fs::write(&path, &whole.body[..5_000]).unwrap();
    let mut curl = program("curl", "curl");
    curl.args(["-fsS", "--noproxy", "*", "-C", "-", "-o"])
        .arg(&path);
    curl.arg(format!("http://{other}/recordings/live/a.mp4"));
    Process::spawn("curl", &curl).wait(PLAYER).well("curl");
    assert!(std::fs::read(&path).unwrap() == whole.body);
}

#[test]
fn another_sample_rate_makes_two_files_for_downloads_exports_and_archives() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 1);
    let admin = cluster.edges[0].listener("admin").to_string();
    let edge = cluster.edges[0].addr;
    let sources = [case("republished-at-48khz.flv"), clip(3, 880, "-ar 44100")];
    let expected = decoded(Ffmpeg::Legacy, &sources);
    let both = folder.path().join("both.flv");
    write(&joined(&sources[0], &sources[1], 4_100), &both);
    for (name, file) in [("a", &sources[0]), ("a", &sources[1]), ("b", &both)] {
        publish(edge, name, file);
    }
    // Files are written when their publish is over and recorded.
    let archived = |name: &str| {
        let files = std::fs::read_dir(folder.path().join("files/live").join(name));
        let files = files.into_iter().flatten().map(|it| it.unwrap().path());
        let mut files: Vec<PathBuf> = files
            .filter(|it| it.extension().unwrap() == "mp4")
            .collect();
        files.sort_by_key(|file| file.with_extension(""));
        files
    };
    until("the files are written", PLAYER, || {
        archived("a").len() == 2 && archived("b").len() == 2
    });
    assert!(decoded(Ffmpeg::Legacy, &archived("b")) == expected);

    let choice = ask(edge, "GET", "a.mp4?from=test", &[]);
    assert_eq!(choice.status, 300, "{}", choice.text());
    let link = "</recordings/live/a.mp4?file=1&from=test>; rel=\"alternate\"";
    assert_eq!(choice.header("link"), Some(link));
    assert!(
        choice
            .text()
            .contains("\n/recordings/live/a.mp4?file=2&from=test\n")
    );
    assert_eq!(ask(edge, "GET", "a.mp4?file=3", &[]).status, 404);
    let urls = [1, 2].map(|file| format!("http://{edge}/recordings/live/a.mp4?file={file}").into());
    assert!(decoded(Ffmpeg::Legacy, &urls) == expected);

    let paths = ["out.mp4", "out-2.mp4"].map(|name| folder.path().join(name));
    let mut export = selvage();
    export
        .args(["record", "export", "live/a", "--admin", &admin])
        .arg(&paths[0]);
    let said = Process::spawn("export", &export)
        .wait(PLAYER)
        .well("export");
    assert!(
        said.stdout.contains("2 files") && said.stdout.contains("out-2.mp4"),
        "{said:?}"
    );
    assert!(decoded(Ffmpeg::Legacy, &paths) == expected);
}

#[test]
fn codecs_that_mp4_cannot_carry_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = start(folder.path(), 1);
    let admin = cluster.edges[0].listener("admin").to_string();
    let edge = cluster.edges[0].addr;
    let old = clip(3, 440, "-c:v flv -c:a nellymoser -ar 22050");
    publish(edge, "camera", &case("g711-audio.flv"));
    publish(edge, "old", &old);
    let origin = &cluster.origins[0].process;
    until("the origin's log names the codecs", PLAYER, || {
        let log = origin.stderr();
        log.contains("omitted=\"audio (G.711") && log.contains("video (Sorenson Spark): use a name")
    });

    let camera = ask(edge, "GET", "camera.mp4", &[]);
    assert_eq!(camera.status, 200);
    assert!(
        camera
            .header("selvage-omitted")
            .unwrap()
            .starts_with("audio (G.711")
    );
    assert_eq!(
        ask(edge, "GET", "camera.flv", &[]).header("selvage-omitted"),
        None
    );
    let refused = ask(edge, "GET", "old.mp4", &[]);
    assert_eq!(refused.status, 406);
    let why = "audio (Nellymoser), video (Sorenson Spark): download /recordings/live/old.flv";
    assert!(refused.text().contains(why), "{}", refused.text());

    for (name, is_written, codec) in [("camera", true, "G.711"), ("old", false, "Nellymoser")] {
        let path = folder.path().join(format!("{name}.mp4"));
        let mut export = selvage();
        export.args([
            "record",
            "export",
            &format!("live/{name}"),
            "--admin",
            &admin,
        ]);
        let said = Process::spawn("export", export.arg(&path)).wait(PLAYER);
        assert!(said.stderr.contains(codec), "{said:?}");
        assert_eq!(
            (said.status.success(), path.exists()),
            (is_written, is_written)
        );
    }
}
