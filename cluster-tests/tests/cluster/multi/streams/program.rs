//! A program with many connections that play and publish numbered frames. `client/web/tests/streamer.js` is its twin.
//!
//! It reports `got NAME NUMBER` for a played frame, `paused NAME 0`, and `uses NAME 0` when the connection whose first stream
//! has this name begins to use an edge.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::{
    Item, MultiConnection, MultiEvent, MultiOptions, Need, Options, PlayStart, Player, PublishMode,
    ServerState, Source, Target,
};
use parking_lot::Mutex;
use selvage_cluster_tests::lab::cadence::Cadence;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{Process, numbered};
use tempfile::NamedTempFile;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::{FILM_FRAMES, Language};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Plays the live stream `source`.
    Live,
    /// Plays the recording `film` from second 20.5.
    Film,
    /// The same, and pauses at the first frame.
    Paused,
    /// Plays `film` with a [`Player`], as `selvage play` does.
    Player,
    Publish,
    Record,
    /// Records data messages without video.
    Data,
}

impl Kind {
    pub(super) const fn publishes(self) -> bool {
        matches!(self, Self::Publish | Self::Record | Self::Data)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Stream {
    pub(super) kind: Kind,
    pub(super) name: String,
}

pub(super) enum Program {
    Rust {
        _runtime: Runtime,
        _file: NamedTempFile,
        shared: Shared,
    },
    JavaScript(Box<Process>),
}

#[derive(Clone)]
pub(super) struct Shared {
    urls: [String; 2],
    file: PathBuf,
    lines: Arc<Mutex<String>>,
    renews: bool,
    resumes: watch::Sender<()>,
}

impl Program {
    /// With `renews`, the first token of each connection expires after about 14 s.
    pub(super) fn start(
        language: Language,
        urls: &[String; 2],
        rows: &[Vec<Stream>],
        renews: bool,
    ) -> Self {
        if let Language::JavaScript = language {
            let script = concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/../client/web/tests/streamer.js"
            );
            let names =
                |row: &Vec<Stream>| Vec::from_iter(row.iter().map(|it| &*it.name)).join(",");
            let mut node = program("node", "nodejs");
            node.args([script, &renews.to_string()]);
            node.args(urls).args(rows.iter().map(names));
            return Self::JavaScript(Box::new(Process::converse("node", &node)));
        }
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let file = NamedTempFile::new().unwrap();
        std::fs::write(&file, numbered::flv(1, FILM_FRAMES)).unwrap();
        let shared = Shared {
            urls: urls.clone(),
            file: file.path().to_owned(),
            lines: Arc::default(),
            renews,
            resumes: watch::Sender::new(()),
        };
        for row in rows {
            runtime.spawn(shared.clone().connect(row.clone()));
        }
        Self::Rust {
            _runtime: runtime,
            _file: file,
            shared,
        }
    }

    /// Ends all pauses.
    pub(super) fn resume(&mut self) {
        match self {
            Self::Rust { shared, .. } => shared.resumes.send_replace(()),
            Self::JavaScript(node) => node.say("resume"),
        }
    }

    /// The numbers in the reports of one kind about one stream.
    pub(super) fn reports(&self, kind: &str, name: &str) -> Vec<u32> {
        let text = match self {
            Self::Rust { shared, .. } => shared.lines.lock().clone(),
            Self::JavaScript(node) => node.stdout(),
        };
        let (start, lines) = (format!("{kind} {name} "), text.split_inclusive('\n'));
        let number = |line: &str| line.strip_prefix(&start)?.strip_suffix('\n')?.parse().ok();
        lines.filter_map(number).collect()
    }
}

impl Shared {
    fn report(&self, kind: &str, stream: &Stream, number: u32) {
        let line = format!("{kind} {} {number}\n", stream.name);
        self.lines.lock().push_str(&line);
    }

    async fn connect(self, row: Vec<Stream>) {
        let mut connect = Options::player().following();
        if row[0].kind == Kind::Player {
            let target: Target = format!("{}/film", self.urls[0]).parse().unwrap();
            connect.others = vec![Target::connection(&self.urls[1]).unwrap()];
            let mut player = Box::pin(Player::open(&target, &connect)).await.unwrap();
            while let Some(arrival) = player.next_message().await.unwrap() {
                self.report_frames(&row[0], &arrival.message.payload);
            }
            return;
        }
        let need = Need::One;
        let (multi, mut events) = MultiConnection::with(MultiOptions { connect, need });
        let expiry = if self.renews { now() + 16 } else { 0 };
        let fetch = move || std::future::ready(Ok(token(expiry)));
        multi.refresh_token(fetch).await.unwrap();
        multi.connect(&self.urls).await.unwrap();
        let mut unstarted = row.clone();
        while let Some(event) = events.next().await {
            if matches!(event, MultiEvent::Server { state, .. } if state == ServerState::Primary) {
                self.report("uses", &row[0], 0);
                for stream in unstarted.drain(..) {
                    tokio::spawn(self.clone().run(multi.clone(), stream));
                }
            }
        }
    }

    async fn run(self, multi: MultiConnection, stream: Stream) {
        if !stream.kind.publishes() {
            return self.play(&multi, &stream).await;
        }
        multi.set_net_streams().await;
        if stream.kind != Kind::Data {
            multi.attach_video(Source::Flv(self.file)).await.unwrap();
        }
        let mode = match stream.kind == Kind::Publish {
            true => PublishMode::Live,
            false => PublishMode::Record,
        };
        multi.publish(&stream.name, mode).await.unwrap();
        let mut cadence = Cadence::every(Duration::from_millis(20));
        for number in (0..u32::MAX).take_while(|_| stream.kind == Kind::Data) {
            let text = format!("frame 1 {number};");
            multi
                .ns_send("onText", [text.as_str().into()])
                .await
                .unwrap();
            cadence.tick_async().await;
        }
    }

    async fn play(&self, multi: &MultiConnection, stream: &Stream) {
        let player = match stream.kind == Kind::Live {
            true => multi.play("source", PlayStart::LiveOrRecorded).await,
            false => multi.play("film", PlayStart::Recorded(20.5)).await,
        };
        let (mut player, mut resumes) = (player.unwrap(), self.resumes.subscribe());
        let mut must_pause = stream.kind == Kind::Paused;
        loop {
            let item = tokio::select! {
                item = player.next() => item.unwrap(),
                _ = resumes.changed() => {
                    player.pause(false);
                    continue;
                }
            };
            if let Item::Message(arrival) = item
                && self.report_frames(stream, &arrival.message.payload)
                && std::mem::take(&mut must_pause)
            {
                player.pause(true);
                self.report("paused", stream, 0);
            }
        }
    }

    /// Returns whether the message has a frame.
    fn report_frames(&self, stream: &Stream, payload: &[u8]) -> bool {
        let frames = numbered::frames_in(payload);
        for frame in &frames {
            self.report("got", stream, frame.number);
        }
        !frames.is_empty()
    }
}

fn now() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap().as_secs()
}

/// A JSON Web Token without a signature, which these edges do not check. From shortly before `expiry` on, tokens last an hour.
fn token(expiry: u64) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let expiry = if now() + 5 < expiry {
        expiry
    } else {
        now() + 3600
    };
    // These 18 bytes need no padding.
    let claims = format!("{{\"exp\":{expiry}}}");
    let digits = claims.as_bytes().chunks(3).flat_map(|it| {
        let bits = u32::from_be_bytes([0, it[0], it[1], it[2]]) as usize;
        [18, 12, 6, 0].map(|shift| char::from(DIGITS[bits >> shift & 63]))
    });
    format!("e30.{}.e30", String::from_iter(digits))
}
