//! The data folder of `selvage serve` opens whole in a later release.

mod broadcasts;
mod channel;

use std::net::SocketAddr;
use std::path::Path;

use selvage_cluster_tests::lab::field::copy;
use selvage_cluster_tests::lab::numbered::{
    Encoder, End, FrameId, SHORT, frames_in, frames_of, has_frames, record,
};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{SOON, Server, ServerPlan, http, until, until_ok};
use selvage_cluster_tests::target::target_dir;
use serde_json::Value;

/// The key that allows playing `live/private`.
const VIEWER_KEY: &str = "a-key-of-an-earlier-release";

/// The stream name at the destination of the push, which only the rule knows.
const PUSH_KEY: &str = "a-destination-key-of-an-earlier-release";

/// The other server of the stored rules. Its address is part of the data, and outside the range of `ports::host`.
const PARTNER: &str = "127.3.0.1:19350";

/// A backup of the data folder. Releases from 0.4.0 on write it.
const BACKUP: &str = "backup.tar";

/// Starts a server that may reach [`PARTNER`].
fn start(plan: ServerPlan) -> Server {
    let settings = format!("jobs.hosts = ['{PARTNER}']\n{}", channel::SETTINGS);
    plan.config(&settings).start()
}

/// The output of a client's command of the server's own release. The command must succeed.
#[track_caller]
fn run(server: &Server, line: &str) -> String {
    server.plan.run(line).well(line).stdout
}

/// A viewer's request.
fn get(server: &Server, target: &str) -> http::Response {
    http::Request::new("GET", target).send(server.rtmp).unwrap()
}

fn recorded() -> Vec<FrameId> {
    [frames_of(1, SHORT), frames_of(2, SHORT)].concat()
}

/// Lets a release fill a data folder. `written` gets that folder, and the stream key that only the first start prints.
fn write_data(launch: Launch, written: &Path) {
    let server = start(Server::plan().launch(launch));
    let key = &server.printed("Stream key").unwrap();
    record(server.rtmp, key, "live", 1);
    record(server.rtmp, key, "append", 2);
    until_ok(SOON, || has_frames(server.rtmp, "main", &recorded()));

    server.plan.write("viewer.key", VIEWER_KEY);
    server.tell("key new viewer --may write --on live --key-file viewer.key");
    let url = format!("rtmp://{}/live?key={VIEWER_KEY}", server.rtmp);
    run(&server, &format!("so set --persistent {url} board slot=42"));
    server.plan.write("push.key", PUSH_KEY);
    server.tell(&format!(
        "push add live/main rtmp://{PARTNER}/live --key-file push.key --name out"
    ));
    server.tell(&format!(
        "pull add cams/door rtmp://{PARTNER}/live/door --name door"
    ));
    std::fs::create_dir_all(written).unwrap();
    channel::write(&server, written);
    broadcasts::write(&server, written);
    server.tell(&format!("backup {}", written.join(BACKUP).display()));
    let plan = server.stop();
    copy(&plan.path("selvage-data"), &written.join("selvage-data")).unwrap();
    std::fs::write(written.join("stream.key"), key).unwrap();
}

/// Starts the server under test on a copy of a folder from [`write_data`], and uses everything in it.
fn opens_whole(written: &Path) {
    let plan = Server::plan();
    copy(written, &plan.folder).unwrap();
    let has_backup = !written.ends_with("0.3.0");
    let has_broadcasts = has_backup && !written.ends_with("0.4.0");
    let has_index = written.ends_with("0.5.0");
    if has_index {
        broadcasts::unpack_long(&plan.folder);
    }
    let read = |folder: &Path, name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
    // The first start may migrate the folder, and the second one must find the result.
    let server = start(plan).stop().start();
    let token = "selvage-data/admin.token";
    assert_eq!(read(&server.plan.folder, token), read(written, token));

    until_ok(SOON, || has_frames(server.rtmp, "main", &recorded()));
    server.tell("record export live/main main.mp4");
    let exported = std::fs::read(server.plan.path("main.mp4")).unwrap();
    assert_eq!(frames_in(&exported), recorded());
    let url = format!("rtmp://{}/live?key={VIEWER_KEY}", server.rtmp);
    assert_eq!(run(&server, &format!("so get {url} board slot")), "42\n");
    run(&server, &format!("so set --persistent {url} board slot=43"));

    if has_backup {
        let restored = restore(&server, written);
        for server in [&server, &restored] {
            channel::check(server, written);
            if has_broadcasts {
                broadcasts::check(server, written);
            }
        }
    }
    if has_index {
        broadcasts::check_long(&server);
    }
    if has_broadcasts {
        broadcasts::check_labels(written);
    }

    let _partner = partner();
    let partner: SocketAddr = PARTNER.parse().unwrap();
    let _camera = Encoder::start(partner, "door", "live", 3);
    until("the stored pull runs", SOON, || {
        server.tell("streams").contains("cams/door")
    });
    let encoder = Encoder::start(server.rtmp, &read(written, "stream.key"), "append", 4);
    until("the stored push delivers under its key", SOON, || {
        let file = http::get_bytes(partner, &format!("/recordings/live/{PUSH_KEY}.flv"));
        let frames = frames_in(&file.unwrap_or_default());
        frames.iter().any(|frame| frame.session == 4)
    });
    assert_eq!(encoder.finish(), End::Finished);
    let all = [recorded(), encoder.frames()].concat();
    until_ok(SOON, || has_frames(server.rtmp, "main", &all));
}

/// Starts another server from the backup in `written`.
fn restore(server: &Server, written: &Path) -> Server {
    let plan = Server::plan();
    let (backup, data) = (written.join(BACKUP), plan.path("selvage-data"));
    run(
        server,
        &format!("restore {} --data {}", backup.display(), data.display()),
    );
    let restored = start(plan);
    restored.tell("open --yes");
    restored
}

/// Checks that `now` has every field of `then`, with the same value.
fn contains(now: &Value, then: &Value, path: &str) -> Result<(), String> {
    match (now, then) {
        (Value::Object(_), Value::Object(then)) => (then.iter())
            .try_for_each(|(key, then)| contains(&now[key], then, &format!("{path}/{key}"))),
        (Value::Array(now), Value::Array(then)) if now.len() == then.len() => {
            (now.iter().zip(then)).try_for_each(|(now, then)| contains(now, then, path))
        }
        _ if now == then => Ok(()),
        _ => Err(format!("{path} is {now}, and was {then}")),
    }
}

/// The server at [`PARTNER`]. It records `live/*`, and asks for no keys.
fn partner() -> Server {
    let plan = Server::plan().config("access.trust_loopback = true");
    plan.flags(&format!("--rtmp {PARTNER}")).start()
}

/// One test opens all folders, because they share [`PARTNER`]. The new folder stays in `target`;
/// `cluster-tests/releases/README.md` says how it becomes a fixture.
#[test]
fn a_folder_that_the_previous_release_serves_and_the_stored_ones_open_whole() {
    let written = target_dir().join("earlier-served");
    let _there_is_none = std::fs::remove_dir_all(&written);
    write_data(Launch::earlier(), &written);
    opens_whole(&written);

    let releases = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("releases"));
    let folders = releases.unwrap().map(|entry| entry.unwrap().path());
    let stored: Vec<_> = folders
        .filter(|it| it.join("selvage-data").is_dir())
        .collect();
    assert!(!stored.is_empty(), "no release has a folder of serve");
    for folder in stored {
        opens_whole(&folder);
    }
}

#[test]
fn commands_change_and_show_a_server_of_the_previous_release() {
    let mut server = start(Server::plan().launch(Launch::earlier()));
    server.plan.launch = Launch::default();
    for change in [
        "channel new choir --title Spring --private --keep 90d",
        "channel set choir --keep default --low-latency",
        "channel link new choir --label Parents --for 1h",
        "channel qualities set choir --ladder low=360:800k",
        "channel fallback set choir --duration 1m",
        &format!("channel destination add choir rtmp://{PARTNER}/live/a --no-silence"),
        &format!("pull add live/b rtmp://{PARTNER}/live/b --on-demand"),
        "key new amy --may play,read --at-once 2",
        "key rotate amy",
        "record start live/c",
        "backup backup.tar",
        "status",
        "doctor --json",
    ] {
        server.tell(change);
    }
    let lists = "channel list,channel show choir,channel link list choir,channel destination presets,key list,jobs,nodes,streams,\
                 clients,record list,app list";
    for line in lists
        .split(',')
        .flat_map(|it| [it.to_owned(), format!("{it} --json")])
    {
        let [earlier, today] = [Launch::earlier(), Launch::default()].map(|launch| {
            server.plan.launch = launch;
            server.tell(&line)
        });
        // Release 0.5.0 puts the stream key itself into the SRT URL.
        let earlier = earlier.replace(
            "publish:live/KEY\n",
            "publish:live/SRT_KEY&passphrase=PASSPHRASE\n",
        );
        assert_eq!(today, earlier, "{line}");
    }
}
