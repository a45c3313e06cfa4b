//! The Raft log of a server that has run for long.

use std::path::Path;

use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::object::Batch;
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::{PLAYER, SOON, Server};

const CONFIGURATION: &str = "[[access.allow]]\nmay = ['read', 'write']\non = 'chat/*'\n";

/// A client of one persistent object.
struct Chat {
    raw: Raw,
    /// The object as the client got it first.
    opened: Batch,
    operations: u32,
}

impl Chat {
    fn open(server: &Server) -> Self {
        let mut raw = Raw::connect(server.rtmp, "chat").unwrap();
        raw.socket().set_read_timeout(Some(PLAYER)).unwrap();
        let opened = raw.ask(&Batch::new("room", 0).kept().use_it()).unwrap();
        Self {
            raw,
            opened,
            operations: 0,
        }
    }

    /// Appends lines to a list that keeps `max` of them, and waits until all are acknowledged.
    fn say(&mut self, lines: &[String], max: u32) {
        let first = self.operations + 1;
        for line in lines {
            self.operations += 1;
            let numbers = [max, self.operations, first].map(|it| Amf::Number(it.into()));
            let [object, slot, line] = ["room", "lines", line].map(Amf::text);
            let args = [&[Amf::Null, object, slot, line], &numbers[..]].concat();
            self.raw.command(0, "selvage.append", 9.0, &args).unwrap();
        }
        let mut answered = 0;
        while answered < lines.len() {
            let message = self.raw.read().unwrap();
            if message.kind == kind::COMMAND {
                let answer = message.command().unwrap();
                assert!(answer[3].get("value").is_some(), "{answer:?}");
                answered += 1;
            }
        }
    }

    fn had(&self, line: &str) -> bool {
        let mut events = self.opened.events.iter();
        events.any(|(_, data)| contains(data, line))
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|it| it == text.as_bytes())
}

fn is_stored(path: &Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(mut all) => all.any(|it| is_stored(&it.unwrap().path(), text)),
        Err(_) => std::fs::read(path).is_ok_and(|bytes| contains(&bytes, text)),
    }
}

fn folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("selvage.toml"), CONFIGURATION).unwrap();
    folder
}

#[test]
fn each_stop_takes_a_snapshot_and_three_of_them_erase_a_removed_line() {
    let folder = folder();
    let lines = ["my phone number", "second", "third", "fourth"];
    for (run, line) in lines.into_iter().enumerate() {
        let mut server = Server::start(folder.path());
        let mut chat = Chat::open(&server);
        assert!(run == 0 || chat.had(lines[run - 1]));
        chat.say(&[line.to_owned()], 1);
        drop(chat);
        server.process.terminate();
        server.process.wait(SOON).well("serve");
        assert!(is_stored(folder.path(), line));
    }
    assert!(!is_stored(folder.path(), lines[0]));
}

mod timed {
    use std::time::{Duration, Instant};

    use selvage_cluster_tests::lab::tier::within;

    use super::*;

    /// Measures until a client has the object.
    fn start(folder: &Path) -> (Server, Chat, Duration) {
        let began = Instant::now();
        let server = Server::start(folder);
        let chat = Chat::open(&server);
        (server, chat, began.elapsed())
    }

    /// With `SELVAGE_LINES_AT_ONCE=1` each line is an entry of its own, which takes some minutes.
    #[test]
    fn a_start_after_100_000_chat_lines_takes_at_most_a_second_longer() {
        let at_once = std::env::var("SELVAGE_LINES_AT_ONCE").map_or(20, |it| it.parse().unwrap());
        let folder = folder();
        start(folder.path()).0.process.kill();
        let (mut server, mut chat, empty) = start(folder.path());
        println!("empty: {empty:?}");
        let line = |number| format!("line {number:06}: what a viewer has to say about this show");
        let lines = Vec::from_iter((0..100_000).map(line));
        for some in lines.chunks(at_once) {
            chat.say(some, 1_000);
        }
        for stop in ["kill -9", "an orderly stop"] {
            drop(chat);
            if stop == "kill -9" {
                server.process.kill();
            } else {
                server.process.terminate();
                server.process.wait(SOON).well("serve");
            }
            let took;
            (server, chat, took) = start(folder.path());
            assert!(chat.had(&lines[99_000]) && chat.had(&lines[99_999]));
            within(stop, empty + Duration::from_secs(1), took);
        }
    }
}
