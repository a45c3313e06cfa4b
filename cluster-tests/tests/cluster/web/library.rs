//! The JavaScript client: in a browser, and as a package.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{Ffmpeg, decode, program, publish};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, until_some};
use selvage_cluster_tests::target::target_dir;

/// Opens a page of an edge and runs a script in it, with the client's classes. `watch(video)` gives what it has shown.
fn in_page(edge: SocketAddr, script: &str) -> Process {
    let page = r#"
        const context = await browser.newContext({ permissions: ["camera", "microphone"] });
        const page = await context.newPage();
        page.on("pageerror", (error) => { throw error; });
        page.on("console", (message) => console.log(message.text()));
        await page.exposeFunction("told", told);
        // This document has no policy, so it may connect to all edges.
        await page.goto("http://EDGE/selvage/client/index.js");
        await page.evaluate(async () => {
            const { MultiConnection, NetConnection, NetStream, SharedObject } = await import("/selvage/client/index.js");
            const video = document.createElement("video");
            video.muted = true;
            document.body.replaceChildren(video);
            const shown = { pictures: 0, last: 0 };
            const next = () => video.requestVideoFrameCallback((now) => {
                shown.last = now;
                shown.pictures++;
                next();
            });
            next();
            const until = async (what, holds) => {
                for (const began = Date.now(); !holds(); ) {
                    if (Date.now() - began > 80000) {
                        throw new Error(`waited in vain until ${what}: ${JSON.stringify(shown)}`);
                    }
                    await new Promise((done) => setTimeout(done, 20));
                }
            };
            const seen = async (pictures) => {
                const all = shown.pictures + pictures;
                await until(`${pictures} more pictures`, () => shown.pictures >= all);
            };
            SCRIPT
        });"#;
    browse(
        &page
            .replace("EDGE", &edge.to_string())
            .replace("SCRIPT", script),
    )
}

/// The number behind a word that a page has said.
#[track_caller]
fn number(said: &str, word: &str) -> f64 {
    let mut found = said.split_whitespace().skip_while(|text| *text != word);
    let number = found.nth(1).and_then(|text| text.parse().ok());
    number.unwrap_or_else(|| panic!("{word} in {said}"))
}

/// A program that uses the package, with types.
const PROGRAM: &str = r#"
import { MultiConnection, NetConnection, NetStream, SharedObject } from "@selvage/client";

const multi = new MultiConnection();
await multi.connect(["ws://EDGE/chat"]);
multi.close();
const connection = new NetConnection();
connection.addEventListener("netStatus", ({ info }) => console.log(info.code.toUpperCase()));
await connection.connect("ws://EDGE/chat");
const stream: NetStream = new NetStream(connection);
stream.client.onMetaData = () => {};
const board = SharedObject.getRemote("board");
board.addEventListener("sync", ({ changes }) => {
  for (const { code, name } of changes) {
    console.log(code, name);
    if (code === "success") {
      connection.close();
    }
  }
});
await board.connect(connection);
board.setProperty("topic", "Weaving");
"#;

const PROJECT: &str =
    r#"{ "private": true, "type": "module", "allowScripts": { "@selvage/client": true } }"#;

const TYPES: &str = r#"{
    "compilerOptions": { "strict": true, "skipDefaultLibCheck": true, "module": "nodenext", "target": "es2022", "lib": ["es2022", "dom"], "types": [] },
    "files": ["program.ts"]
}"#;

/// A file of the packages that `cluster-tests/peers/install` installs.
fn peers(path: &str) -> std::path::PathBuf {
    target_dir().join("peers/node/node_modules").join(path)
}

/// Runs a command in a folder. Returns what it says.
#[track_caller]
fn run(command: &mut Command, folder: &Path) -> String {
    // The compiler that builds the types, if it is not installed with the package.
    let path = std::env::var_os("PATH").unwrap_or_default();
    let paths = std::env::split_paths(&path).chain([peers(".bin")]);
    command.env("PATH", std::env::join_paths(paths).unwrap());
    command.env("npm_config_cache", target_dir().join("tmp/npm"));
    let name = format!("{command:?}");
    let done = command.current_dir(folder).output().expect("it starts");
    let said = String::from_utf8_lossy(&done.stdout).into_owned();
    let complaint = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{name}: {said}\n{complaint}");
    said
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn a_page_plays_through_the_loss_of_the_origin() {
        let mut cluster = Cluster::start(3, 2);
        let _publisher = publish(Fixture::H264, &cluster.url(0, "live", "a"));
        let mut page = in_page(
            cluster.edges[1].addr,
            r#"
            const connection = new NetConnection();
            await connection.connect(`ws://${location.host}/live`);
            const stream = new NetStream(connection);
            stream.attach(video);
            stream.client.onMetaData = ({ width }) => console.log("width", width);
            await stream.play("a");
            await seen(10);
            console.log("plays");
            await told();
            // Frames that had not arrived when the origin was killed.
            const received = video.currentTime + stream.bufferLength;
            await until("it plays on", () => video.currentTime > received + 2);
            await seen(10);
            await until("it is near the live point", () => stream.bufferLength < 2);
            console.log("sound", video.webkitAudioDecodedByteCount);"#,
        );
        until_said(&mut page, "plays");
        let owner = until_some("an origin owns the stream", SOON, || {
            let mut origins = cluster.origins.iter();
            origins.position(|origin| {
                let log = origin.process.stderr();
                log.lines()
                    .any(|line| line.contains("granted") && line.contains("live/_definst_/a"))
            })
        });
        cluster.origins[owner].process.kill();
        page.say("killed");
        let said = page.wait(PLAYER).well("the page").stdout;
        assert!(number(&said, "width") > 0.0, "{said}");
        assert!(number(&said, "sound") > 0.0, "{said}");
    }

    #[weight(graphical)]
    #[test]
    fn a_page_plays_one_publisher_after_the_other() {
        let cluster = Cluster::start(1, 2);
        let mut page = in_page(
            cluster.edges[1].addr,
            r#"
            const connection = new NetConnection();
            await connection.connect(`ws://${location.host}/live`);
            const stream = new NetStream(connection);
            stream.attach(video);
            await stream.play("a");
            console.log("waits");
            for (const name of ["h264", "av1", "vp9", "video"]) {
                const sound = video.webkitAudioDecodedByteCount;
                await seen(25);
                const hasSound = name !== "video";
                await until(`${name} has sound: ${hasSound}`, () => video.webkitAudioDecodedByteCount > sound === hasSound);
                console.log(name, "sound", hasSound);
                // The next one begins when this has ended.
                await told();
                await until("it ends", () => performance.now() - shown.last > 1000);
                console.log(name, "ended");
            }"#,
        );
        until_said(&mut page, "waits");
        let streams = [
            ("h264", Fixture::H264),
            ("av1", Fixture::Av1),
            ("vp9", Fixture::Vp9),
            ("video", Fixture::VideoOnly),
        ];
        for (name, fixture) in streams {
            let publisher = publish(fixture, &cluster.url(0, "live", "a"));
            until_said(&mut page, &format!("{name} sound"));
            drop(publisher);
            page.say("stopped");
            until_said(&mut page, &format!("{name} ended"));
        }
        page.wait(PLAYER).well("the page");
    }

    #[weight(graphical)]
    #[test]
    fn a_page_publishes_its_camera() {
        let cluster = Cluster::start(1, 2);
        let mut page = in_page(
            cluster.edges[0].addr,
            r#"
            const connection = new NetConnection();
            await connection.connect(`ws://${location.host}/live`);
            const stream = new NetStream(connection);
            stream.attach(await navigator.mediaDevices.getUserMedia({ audio: true, video: true }));
            await stream.publish("camera");
            console.log("publishes");
            await new Promise(() => {});"#,
        );
        until_said(&mut page, "publishes");
        let decoded = decode(Ffmpeg::Modern, &cluster.url(1, "live", "camera"), 3);
        // The number of frames depends on the machine: a busy browser leaves some out.
        assert!(!decoded.video.is_empty(), "{decoded:?}");
        assert!(!decoded.audio.is_empty(), "{decoded:?}");
    }

    #[weight(graphical)]
    #[test]
    fn a_page_goes_on_at_another_edge() {
        let config = Libraries::Absent.config("http.pages = ['*']");
        let mut cluster = Cluster::start_with(1, 3, &["--config", config.to_str().unwrap()]);
        let _publisher = publish(Fixture::H264, &cluster.url(2, "live", "a"));
        let [one, other, last] = [0, 1, 2].map(|edge: usize| cluster.edges[edge].addr.to_string());
        let script = r#"
            const multi = new MultiConnection();
            await multi.connect(["ws://ONE/live", "ws://OTHER/live"]);
            const stream = new NetStream(multi);
            stream.attach(video);
            await stream.play("a");
            const board = SharedObject.getRemote("board");
            await board.connect(multi);
            const witness = new NetConnection();
            await witness.connect("ws://LAST/live");
            const copy = SharedObject.getRemote("board");
            const heard = [];
            copy.client.note = (number) => heard.push(number);
            await copy.connect(witness);
            await seen(10);
            // Writes before, during and after the loss of the edge.
            const first = multi.uri;
            let all = Infinity;
            for (let number = 1; number <= all; number++) {
                if (number === 20) console.log("uses", first);
                if (all === Infinity && multi.uri && multi.uri !== first) all = number - (number % 10) + 50;
                board.setProperty(`slot${number % 10}`, number);
                board.send("note", number);
                await new Promise((done) => setTimeout(done, 10));
            }
            await until("everything has arrived", () => heard.length >= all && copy.data.slot0 === all);
            console.log("once", heard.every((number, index) => number === index + 1) && heard.length === all);
            const received = video.currentTime + stream.bufferLength;
            await until("it plays on", () => video.currentTime > received + 1);
            console.log("now", multi.uri);"#;
        let script = script
            .replace("ONE", &one)
            .replace("OTHER", &other)
            .replace("LAST", &last);
        let mut page = in_page(cluster.edges[2].addr, &script);
        until_said(&mut page, "uses ws");
        let said = page.stdout();
        let used = usize::from(!said.contains(&format!("uses ws://{one}/live")));
        cluster.edges[used].process.kill();
        let said = page.wait(PLAYER).well("the page").stdout;
        let next = if used == 0 { other } else { one };
        assert!(said.contains("once true"), "{said}");
        assert!(said.contains(&format!("now ws://{next}/live")), "{said}");
    }

    #[weight(graphical)]
    #[test]
    fn the_package_installs_from_a_file_and_from_a_repository() {
        let cluster = Cluster::start(1, 1);
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/web");
        run(
            program("cp", "coreutils")
                .arg("-r")
                .arg(sources)
                .arg(at("client")),
            folder.path(),
        );
        for made in ["dist", "node_modules"] {
            // They may not exist.
            let _ = std::fs::remove_dir_all(at("client").join(made));
        }

        let git = |args: &[&str]| {
            let mut git = program("git", "git");
            git.args(["-c", "user.name=a", "-c", "user.email=a@example.com"])
                .args(args);
            run(&mut git, &at("client"));
        };
        git(&["init", "--quiet"]);
        git(&["add", "."]);
        git(&["commit", "--quiet", "--message", "Begin"]);
        let repository = format!("git+file://{}", at("client").display());

        run(
            program("npm", "npm").args(["pack", "--silent", "--pack-destination", ".."]),
            &at("client"),
        );
        let packed = at(concat!(
            "selvage-client-",
            env!("CARGO_PKG_VERSION"),
            ".tgz"
        ))
        .display()
        .to_string();
        run(
            program("node", "nodejs")
                .arg(peers("publint/src/cli.js"))
                .args(["--strict", &packed]),
            folder.path(),
        );

        for (number, package) in [packed, repository].iter().enumerate() {
            let project = at(&format!("project{number}"));
            std::fs::create_dir(&project).unwrap();
            let program_text = PROGRAM.replace("EDGE", &cluster.edges[0].addr.to_string());
            let files = [
                ("package.json", PROJECT),
                ("tsconfig.json", TYPES),
                ("program.ts", &program_text),
            ];
            for (name, text) in files {
                std::fs::write(project.join(name), text).unwrap();
            }
            let install = [
                "install",
                "--no-audit",
                "--no-fund",
                "--prefer-offline",
                package,
            ];
            run(program("npm", "npm").args(install), &project);
            run(
                program("node", "nodejs").arg(peers("typescript/bin/tsc")),
                &project,
            );
            let mut node = program("node", "nodejs");
            node.arg("program.js");
            let said = run(&mut node, &project);
            assert!(said.contains("NETCONNECTION.CONNECT.SUCCESS"), "{said}");
            assert!(said.contains("success topic"), "{said}");
        }

        // The types of an object's data fit those of React and Svelte.
        let project = at("project0");
        for name in ["@types", "svelte"] {
            let link = project.join("node_modules").join(name);
            std::os::unix::fs::symlink(peers(name), link).unwrap();
        }
        std::fs::write(project.join("program.ts"), include_str!("typed-room.ts")).unwrap();
        let mut tsc = program("node", "nodejs");
        tsc.arg(peers("typescript/bin/tsc")).arg("--skipLibCheck");
        run(&mut tsc, &project);
    }
}
