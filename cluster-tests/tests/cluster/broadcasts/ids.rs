//! A broadcast has one ID, also when a new Raft log grants its epoch again.

use std::fs;
use std::path::Path;

use selvage_cluster_tests::lab::numbered::{Manual, frames_in, frames_of};
use selvage_cluster_tests::lab::{SOON, Server, http, until};
use serde_json::{Value, json};

use super::{create, fetch, frames_at, send, until_off_air};

/// `selvage serve` with the channel `choir`. All data folders share the folder of the recordings.
pub(super) struct Choir {
    pub(super) server: Server,
    link: String,
}

impl Choir {
    pub(super) fn start(folder: &Path, data: &str) -> Self {
        let config =
            "access.trust_loopback = true\nrecord.folder = 'recordings'\nrecord.keep_free = '1MiB'";
        let server = Server::in_folder(folder).config(config).data(data).start();
        server.api.until("/recordings", |_| true);
        let link = create(&server.api, false);
        Self { server, link }
    }

    /// Records a broadcast whose frames have this mark. Returns its ID, after checking that the audience and the events show it, too.
    pub(super) fn show(&self, mark: u32) -> Value {
        let mut encoder = Manual::publish(self.server.rtmp, "choir");
        send(&mut encoder, (self.server.rtmp, &self.link), mark, 0..100);
        let id = self.server.json("broadcast show choir latest")["id"].clone();
        self.server
            .api
            .until("/audience", |list| list["broadcasts"][0]["id"] == id);
        let audience = self
            .server
            .json(&format!("channel audience choir --broadcast {id}"));
        assert_eq!(audience["id"], id);
        let log = self.server.api.must("GET /event-log?after=0");
        let mut events = log["events"].as_array().unwrap().iter();
        let began = events.rfind(|event| event["type"] == "stream.began");
        assert_eq!(began.unwrap()["broadcast"], id);
        encoder.finish();
        until_off_air(&self.server.api);
        id
    }
}

#[test]
fn links_and_commands_keep_their_broadcasts_after_the_raft_log_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let lost = Choir::start(folder.path(), "lost");
    // With these entries, the next log has yet to reach the epoch of the first broadcast.
    for _ in 0..30 {
        lost.server.api.must("POST /channels/choir/links {}");
    }
    let old = lost.show(1);
    drop(lost);

    let choir = Choir::start(folder.path(), "new");
    (choir.server.api).until("/opening", |review| review["restored"] == true);
    choir.server.tell("open --yes");
    choir
        .server
        .api
        .until("/recordings", |list| list["total"] == 1);
    let new = choir.show(2);
    assert_eq!(new.to_string().len(), 14, "{new} may be an epoch");
    let ids = |list: &Value| {
        Value::from_iter(list.as_array().unwrap().iter().map(|one| one["id"].clone()))
    };
    let listed = choir.server.json("broadcast list choir");
    assert_eq!(ids(&listed["broadcasts"]), json!([new, old]));
    let frames =
        |id: &dyn std::fmt::Display| frames_at(choir.server.rtmp, &format!(".flv?publish={id}"));
    until("the edge has the new broadcast", SOON, || {
        frames(&new) == frames_of(2, 100)
    });
    assert_eq!(frames(&old), frames_of(1, 100));
    let shown: Value =
        serde_json::from_slice(&fetch(choir.server.rtmp, "/sessions.json").unwrap()).unwrap();
    assert_eq!(ids(&shown["sessions"]), json!([old, new]));

    let latest =
        http::get_bytes(choir.server.rtmp, "/recordings/choir.flv?publish=latest").unwrap();
    assert_eq!(frames_in(&latest), frames_of(2, 100));
    let page = http::Request::new("GET", "/recordings/choir?publish=latest")
        .headers(&["Accept: text/html"]);
    assert_eq!(
        page.send(choir.server.rtmp).unwrap().header("location"),
        Some("live/choir?publish=latest")
    );
    for (id, mark) in [("latest".to_owned(), 2), (old.to_string(), 1)] {
        choir
            .server
            .json(&format!("record export choir {mark}.flv --session {id}"));
        let file = fs::read(folder.path().join(format!("{mark}.flv"))).unwrap();
        assert_eq!(frames_in(&file), frames_of(mark, 100));
    }

    choir.server.json(&format!("broadcast delete choir {old}"));
    assert_eq!(
        fetch(choir.server.rtmp, &format!(".flv?publish={old}")),
        None
    );
    assert_eq!(choir.server.json("broadcast show choir latest")["id"], new);
    assert_eq!(frames(&new), frames_of(2, 100));
}
