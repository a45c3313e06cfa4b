//! Notices about recordings, to a server of an operator.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{Ffmpeg, decode_file, publish_fast, publish_once_fast};
use selvage_cluster_tests::lab::{Cluster, PLAYER, ports, until};
use serde_json::Value;

use super::outage::{Show, owner};

/// An HTTP server that takes every request, except for the first, and keeps the bodies.
struct Receiver {
    addr: SocketAddr,
    taken: Arc<Mutex<Vec<Value>>>,
}

impl Receiver {
    fn start() -> Self {
        let listener = TcpListener::bind(ports::any()).unwrap();
        let addr = listener.local_addr().unwrap();
        let taken = Arc::new(Mutex::new(Vec::new()));
        let kept = taken.clone();
        std::thread::spawn(move || {
            for (number, socket) in listener.incoming().enumerate() {
                let body = serve(&socket.unwrap(), number > 0);
                if number > 0 {
                    kept.lock().push(body);
                }
            }
        });
        Self { addr, taken }
    }

    /// The events so far, with their streams, in the order of the alphabet.
    fn events(&self) -> Vec<(String, String)> {
        let taken = self.taken.lock();
        let text = |notice: &Value, key: &str| notice[key].as_str().unwrap().to_owned();
        let events = taken.iter();
        let mut events: Vec<_> = events
            .map(|notice| (text(notice, "stream"), text(notice, "event")))
            .collect();
        events.sort();
        events
    }
}

fn serve(mut socket: &TcpStream, is_taken: bool) -> Value {
    let mut request = BufReader::new(socket);
    let (mut len, mut line) = (0, String::new());
    while request.read_line(&mut line).unwrap() > 2 {
        let lower = line.to_lowercase();
        if let Some(length) = lower.strip_prefix("content-length:") {
            len = length.trim().parse().unwrap();
        }
        line.clear();
    }
    let mut body = vec![0; len];
    request.read_exact(&mut body).unwrap();
    let status = if is_taken { "200 OK" } else { "503 Busy" };
    let answer = format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    socket.write_all(answer.as_bytes()).unwrap();
    serde_json::from_slice(&body).unwrap()
}

#[test]
fn a_server_is_told_when_recordings_begin_and_are_complete_also_at_a_shutdown() {
    let server = Receiver::start();
    let folder = tempfile::tempdir().unwrap();
    let address = format!("http://user:s3same@{}/recorded", server.addr);
    let text = format!(
        "drain_grace = '1s'\n[record]\nstreams = ['live/*']\nnotify_url = '{address}'\n\
         files.folder = '{}'\n",
        folder.path().join("files").display()
    );
    let mut cluster = Cluster::with_config(1, &text, 1, "");
    let all = |stream: &str| {
        let events = ["begin", "done", "file"];
        events.map(|event| (stream.to_owned(), event.to_owned()))
    };
    let film = publish_once_fast(Fixture::H264, &cluster.url(0, "live", "a"));
    film.wait(PLAYER).well("ffmpeg publishing");
    let whole = all("live/a");
    until("the recording is complete", PLAYER, || {
        server.events() == whole
    });
    let notice = |event: &str| {
        let taken = server.taken.lock();
        let notice = taken.iter().find(|notice| notice["event"] == event);
        notice.unwrap().clone()
    };
    let done = notice("done");
    let length = done["milliseconds"].as_u64().unwrap();
    assert!((9_900..10_200).contains(&length), "{done}");
    assert!(done["bytes"].as_u64().unwrap() > 300_000, "{done}");
    assert_eq!(done["file"], "/recordings/live/a.flv");
    let file = notice("file");
    let path = Path::new(file["file"].as_str().unwrap());
    assert!(
        path.starts_with(folder.path().join("files/live/a")),
        "{path:?}"
    );
    assert_eq!(std::fs::metadata(path).unwrap().len(), file["bytes"]);
    let expected = decode_file(Ffmpeg::Legacy, &Fixture::H264.path()).video;
    assert_eq!(decode_file(Ffmpeg::Legacy, path).video, expected);

    let _publisher = publish_fast(Fixture::H264, &cluster.url(0, "live", "b"));
    until("the next one has begun, and has a part", PLAYER, || {
        server.events().len() == 4 && cluster.origins[0].recorded().len() > 2
    });
    let origin = &mut cluster.origins[0].process;
    origin.terminate();
    until("the origin ends", PLAYER, || origin.ended().is_some());
    assert!(!origin.stderr().contains("s3same") && !origin.stdout().contains("s3same"));
    // The mock stores a webhook event only after it has answered, and the origin may have ended by then.
    until("the server has kept the last notice", PLAYER, || {
        server.events().len() >= 6
    });
    assert_eq!(server.events(), [whole, all("live/b")].concat());
}

#[test]
fn a_file_is_written_once_though_an_origin_is_killed_meanwhile() {
    let folder = tempfile::tempdir().unwrap();
    let files = folder.path().join("files");
    let text = format!(
        "[record]\nstreams = ['live/*']\nfiles.folder = '{}'\nfiles.name = '{{stream}}.flv'\n",
        files.display()
    );
    let mut cluster = Cluster::with_config(3, &text, 1, "");
    let mut show = Show::start(&cluster, &Fixture::H264.path());
    show.run_to(7);
    let writer = owner(&mut cluster);
    until("the origin has a part", PLAYER, || {
        !writer.recorded().is_empty()
    });
    show.kill(writer);
    show.finish();
    writer.start_again();
    until("the origin is back", PLAYER, || writer.is_ready());
    let file = files.join("live/a.flv");
    until("there is a file", PLAYER, || file.exists());
    let expected = decode_file(Ffmpeg::Legacy, &Fixture::H264.path()).video;
    assert_eq!(decode_file(Ffmpeg::Legacy, &file).video, expected);
    // A second one would have another name.
    assert_eq!(std::fs::read_dir(files.join("live")).unwrap().count(), 1);
}
