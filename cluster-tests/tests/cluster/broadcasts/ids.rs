//! A broadcast has one ID, also when a new Raft log grants its epoch again.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use selvage_cluster_tests::lab::http;
use selvage_cluster_tests::lab::numbered::{Manual, frames_in, frames_of};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{PLAYER, Process, SOON, ports, until};
use serde_json::{Value, json};

use super::{create, fetch, frames_at, send, until_off_air};
use crate::product::site::Api;

/// `selvage serve` with the channel `choir`. All data folders share the folder of the recordings.
pub(super) struct Server<'a> {
    _process: Process,
    folder: &'a Path,
    data: &'a str,
    edge: SocketAddr,
    pub(super) api: Api,
    link: String,
}

impl<'a> Server<'a> {
    pub(super) fn start(folder: &'a Path, data: &'a str) -> Self {
        let config =
            "access.trust_loopback = true\nrecord.folder = 'recordings'\nrecord.keep_free = '1MiB'";
        fs::write(folder.join("selvage.toml"), config).unwrap();
        let any = ports::any();
        let words = format!("serve --data {data} --rtmp {any} --http {any} --admin {any}");
        let mut process = spawn(folder, &words);
        let [edge, addr] = ["rtmp", "admin"].map(|what| process.listening("edge-0", what));
        let token = fs::read_to_string(folder.join(data).join("admin.token")).unwrap();
        let token = token.trim().to_owned();
        let api = Api { addr, token };
        api.until("/recordings", |_| true);
        Self {
            _process: process,
            link: create(&api, false),
            folder,
            data,
            edge,
            api,
        }
    }

    #[track_caller]
    fn command(&self, words: &str) -> Value {
        let (admin, data) = (self.api.addr, self.data);
        let words = format!("{words} --json --admin {admin} --token-file {data}/admin.token");
        let finished = spawn(self.folder, &words).wait(PLAYER).well(&words);
        serde_json::from_str(&finished.stdout).unwrap()
    }

    /// Records a broadcast whose frames have this mark. Returns its ID, after checking that the audience and the events show it, too.
    pub(super) fn show(&self, mark: u32) -> Value {
        let mut encoder = Manual::publish(self.edge, "choir");
        send(&mut encoder, (self.edge, &self.link), mark, 0..100);
        let id = self.command("broadcast show choir latest")["id"].clone();
        (self.api).until("/audience", |list| list["broadcasts"][0]["id"] == id);
        let audience = self.command(&format!("channel audience choir --broadcast {id}"));
        assert_eq!(audience["id"], id);
        let log = self.api.must("GET /event-log?after=0");
        let mut events = log["events"].as_array().unwrap().iter();
        let began = events.rfind(|event| event["type"] == "stream.began");
        assert_eq!(began.unwrap()["broadcast"], id);
        encoder.finish();
        until_off_air(&self.api);
        id
    }
}

fn spawn(folder: &Path, words: &str) -> Process {
    Process::spawn(words, selvage().args(words.split(' ')).current_dir(folder))
}

#[test]
fn links_and_commands_keep_their_broadcasts_after_the_raft_log_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let lost = Server::start(folder.path(), "lost");
    // With these entries, the next log has yet to reach the epoch of the first broadcast.
    for _ in 0..30 {
        lost.api.must("POST /channels/choir/links {}");
    }
    let old = lost.show(1);
    drop(lost);

    let server = Server::start(folder.path(), "new");
    server.api.until("/recordings", |list| list["total"] == 1);
    let new = server.show(2);
    assert_eq!(new.to_string().len(), 14, "{new} may be an epoch");
    let ids = |list: &Value| {
        Value::from_iter(list.as_array().unwrap().iter().map(|one| one["id"].clone()))
    };
    let listed = server.command("broadcast list choir");
    assert_eq!(ids(&listed["broadcasts"]), json!([new, old]));
    let frames = |id: &dyn std::fmt::Display| frames_at(server.edge, &format!(".flv?publish={id}"));
    until("the edge has the new broadcast", SOON, || {
        frames(&new) == frames_of(2, 100)
    });
    assert_eq!(frames(&old), frames_of(1, 100));
    let shown: Value =
        serde_json::from_slice(&fetch(server.edge, "/sessions.json").unwrap()).unwrap();
    assert_eq!(ids(&shown["sessions"]), json!([old, new]));

    let latest = http::get_bytes(server.edge, "/recordings/choir.flv?publish=latest").unwrap();
    assert_eq!(frames_in(&latest), frames_of(2, 100));
    let page = http::Request::new("GET", "/recordings/choir?publish=latest")
        .headers(&["Accept: text/html"]);
    assert_eq!(
        page.send(server.edge).unwrap().header("location"),
        Some("live/choir?publish=latest")
    );
    for (id, mark) in [("latest".to_owned(), 2), (old.to_string(), 1)] {
        server.command(&format!("record export choir {mark}.flv --session {id}"));
        let file = fs::read(folder.path().join(format!("{mark}.flv"))).unwrap();
        assert_eq!(frames_in(&file), frames_of(mark, 100));
    }

    server.command(&format!("broadcast delete choir {old}"));
    assert_eq!(fetch(server.edge, &format!(".flv?publish={old}")), None);
    assert_eq!(server.command("broadcast show choir latest")["id"], new);
    assert_eq!(frames(&new), frames_of(2, 100));
}
