//! `Stream.play` and `NetStream.publish`: plays streams, from here or from another server, and publishes them as one.
//!
//! The times of the published stream go on while its sources change.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use amf::Value;
use bytes::Bytes;
use client::{
    Connection, Ended, Error, Fallback, Item, MessageKind, Options, PlayRequest, PlayStart,
    PublishMode,
};
use media::{Configs, Limits, Rebase};
use model::{AppInstance, Epoch, InstanceName, Kind, MediaTime, Unwrapper};
use script::Event;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::debug;

use super::address::Allowed;
use super::ends::{End, Sink, Source, kind_of};
use super::reporter::{Reporter, status};
use super::tracks::Tracks;
use crate::pipes::Pipes;
use crate::room::Held;

/// A server, and how to connect to it.
#[derive(Clone)]
pub(super) struct Place {
    pub(super) target: client::Target,
    args: Vec<Value>,
    /// It is this cluster.
    pub(super) is_own: bool,
    /// `apps.connect` also lists the port that is used if UDP is blocked.
    may_fall_back: bool,
}

/// What is published, and where.
pub(super) struct Target {
    pub(super) to: End,
    pub(super) name: String,
    pub(super) mode: String,
    /// Whether it begins with audio, and with video.
    pub(super) tracks: (bool, bool),
}

/// A source.
pub(super) struct Piece {
    pub(super) from: End,
    pub(super) name: String,
    /// As in `Stream.play`: -2 live or recorded, -1 live, else seconds.
    pub(super) start: f64,
    /// Seconds; all of it if negative.
    pub(super) length: f64,
    /// It replaces what was played before.
    pub(super) is_first: bool,
    pub(super) _held: Held,
}

pub(super) enum Order {
    /// Plays a source, or adds it to those that are played.
    Play(Piece),
    /// Sends data to the players.
    Data { method: String, args: Vec<Value> },
    /// Chooses the tracks.
    Receive { audio: bool, video: bool },
    /// Ends the stream.
    Stop,
}

/// What scripts say they are.
const AGENT: &str = concat!("FMS/5,0,17,1 (Selvage ", env!("CARGO_PKG_VERSION"), ")");

/// How long each step of a connection may take.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

/// Pause before a lost source or target is tried again.
pub(super) const PAUSE: Duration = Duration::from_millis(300);

/// How often in a row that fails before the stream ends.
pub(super) const ATTEMPTS: u32 = 20;

/// How often a stream of this cluster asks again for a name that is in use. The publisher that the script has just ended may
/// still hold it.
const REFUSALS: u32 = 5;

/// The time between two sources, in milliseconds: that of a picture.
const STEP_MS: u64 = 40;

/// What servers say when a source begins.
const STARTED: [&str; 2] = ["NetStream.Play.Reset", "NetStream.Play.Start"];

/// What an edge says when it ends a play whose grant has ended.
const PLAY_FAILED: &str = "NetStream.Play.Failed";

/// Sources that wait for their turn.
const QUEUE_MAX: usize = 1024;

impl Place {
    /// Another server, which `allowed` lists.
    pub(super) fn other(target: client::Target, args: Vec<Value>, allowed: &Allowed) -> Self {
        let fallback = target.without_datagrams();
        Self {
            target,
            args,
            is_own: false,
            may_fall_back: fallback.is_some_and(|to| allowed.check_host(&to.host, to.port).is_ok()),
        }
    }

    /// This cluster, at the application of `target`.
    pub(super) const fn at_own(target: client::Target, args: Vec<Value>) -> Self {
        Self {
            target,
            args,
            is_own: true,
            may_fall_back: false,
        }
    }

    /// This cluster, at an instance.
    pub(super) fn own(at: &AppInstance) -> Self {
        let is_usual = at.instance == InstanceName::default_instance();
        let app = match is_usual {
            true => at.app.to_string(),
            false => at.to_string(),
        };
        let target = client::Target {
            scheme: client::Scheme::Rtmp,
            host: "localhost".to_owned(),
            port: 1935,
            app,
            stream: String::new(),
        };
        Self::at_own(target, Vec::new())
    }

    /// How a script connects for calls.
    pub(super) fn options(&self) -> Options {
        let mut options = Options::player()
            .with_patience(PATIENCE)
            .with_args(self.args.iter().cloned());
        AGENT.clone_into(&mut options.setup.flash_ver);
        match self.may_fall_back {
            true => options,
            false => options.with_fallback(Fallback::Never),
        }
    }

    /// How it connects for streams. Its own applications are not asked about them.
    pub(super) fn stream_options(&self) -> Options {
        let mut options = self.options();
        if self.is_own {
            fabric::RELAY.clone_into(&mut options.setup.flash_ver);
        }
        options
    }

    pub(super) async fn connect(
        &self,
        pipes: &Pipes,
        options: Options,
    ) -> Result<Connection, Error> {
        if !self.is_own {
            return Connection::open(&self.target, &options).await;
        }
        let pipe = pipes.open().await.ok_or(Error::Disconnected)?;
        Connection::over(Box::new(pipe), &self.target, &options).await
    }
}

/// Publishes what is ordered until it is stopped, or everything was played.
pub(super) async fn run(
    (stream, time): (u32, Arc<AtomicU32>),
    target: Target,
    pipes: Pipes,
    mut orders: mpsc::UnboundedReceiver<(Order, Held)>,
    reporter: Reporter,
) {
    let mut tracks = Tracks::default();
    tracks.set(target.tracks.0, target.tracks.1);
    let mut relay = Relay {
        tracks,
        stream,
        target,
        pipes,
        reporter,
        queue: VecDeque::new(),
        playing: None,
        publisher: None,
        time,
        playlist: Playlist::new(),
        configs: Configs::new(),
        failures: 0,
        // The same publisher may return after its edge was lost.
        token: format!("{:016x}", node::random::nonzero()),
    };
    while relay.step(&mut orders).await {}
    relay.time.store(0, Ordering::Relaxed);
    if let Some(publisher) = relay.publisher {
        publisher.close().await;
    }
}

struct Relay {
    stream: u32,
    target: Target,
    pipes: Pipes,
    reporter: Reporter,
    queue: VecDeque<Piece>,
    playing: Option<(Piece, Source)>,
    publisher: Option<Sink>,
    /// How far it has got, for the script.
    time: Arc<AtomicU32>,
    playlist: Playlist,
    /// The configurations in force. A publish that replaces a lost one begins with them.
    configs: Configs,
    tracks: Tracks,
    /// In a row.
    failures: u32,
    token: String,
}

/// Puts the sources of a playlist one after the other. Each keeps its own steps and jumps.
struct Playlist {
    /// Counts the sources.
    source: Epoch,
    times: Unwrapper,
    rebase: Rebase,
}

impl Playlist {
    /// The stream begins at 0.
    fn new() -> Self {
        let (source, mut rebase) = (Epoch(0), Rebase::default());
        rebase.map(source, MediaTime(0));
        Self {
            source,
            times: Unwrapper::default(),
            rebase,
        }
    }

    fn next(&mut self, time: u32) -> u32 {
        let time = self.times.unwrap(time);
        self.rebase.map(self.source, time).wire()
    }

    /// Another source follows.
    fn change(&mut self) {
        (self.source.0, self.times) = (self.source.0 + 1, Unwrapper::default());
        self.rebase.pause(STEP_MS);
    }
}

impl Relay {
    fn say(&self, code: &str, level: &str, name: &str) {
        self.reporter.say_of_stream(self.stream, code, level, name);
    }

    /// Does the next thing. Returns false at the end.
    async fn step(&mut self, orders: &mut mpsc::UnboundedReceiver<(Order, Held)>) -> bool {
        if self.playing.is_none()
            && let Some(piece) = self.queue.pop_front()
        {
            return self.begin(piece).await;
        }
        tokio::select! {
            order = orders.recv() => {
                let (order, _held) = order.unzip();
                self.follow(order).await
            }
            item = next(&mut self.playing) => self.handle(item).await,
            error = idle(&mut self.publisher) => {
                debug!(%error, "a published stream of an application is interrupted");
                self.publisher = None;
                self.playing.is_some() || !self.queue.is_empty() || self.publish().await
            }
        }
    }

    async fn follow(&mut self, order: Option<Order>) -> bool {
        match order {
            Some(Order::Play(piece)) => {
                if piece.is_first {
                    self.queue.clear();
                    self.playing = None;
                }
                if self.queue.len() < QUEUE_MAX {
                    self.queue.push_back(piece);
                }
                true
            }
            Some(Order::Data { method, args }) => {
                if !self.publish().await {
                    return false;
                }
                if let Some(publisher) = &mut self.publisher {
                    let time = self.playlist.rebase.latest().wire();
                    let _ = publisher.send_data(time, &method, args).await;
                }
                true
            }
            Some(Order::Receive { audio, video }) => {
                self.tracks.set(audio, video);
                true
            }
            Some(Order::Stop) | None => {
                self.say("NetStream.Unpublish.Success", "status", &self.target.name);
                false
            }
        }
    }

    /// Publishes the stream, if it is not yet.
    async fn publish(&mut self) -> bool {
        let mut refusals = 0;
        while self.publisher.is_none() {
            let Target { to, name, mode, .. } = &self.target;
            let is_own = matches!(to, End::Server(place) if place.is_own);
            let mode = match mode.as_str() {
                "record" => PublishMode::Record,
                "append" | "appendWithGap" => PublishMode::Append,
                _ => PublishMode::Live,
            };
            match to.publish(&self.pipes, name, mode, &self.token).await {
                Ok(mut publisher) => {
                    let time = self.playlist.rebase.latest().wire();
                    for config in self.configs.frames().iter() {
                        let kind = match config.kind {
                            Kind::Audio => MessageKind::Audio,
                            Kind::Video => MessageKind::Video,
                            Kind::Data => MessageKind::DataAmf0,
                        };
                        // A publisher that fails here reports that while it is idle.
                        let _ = publisher.send(kind, time, config.payload.clone()).await;
                    }
                    self.publisher = Some(publisher);
                    self.say("NetStream.Publish.Start", "status", &self.target.name);
                }
                Err(Error::Refused { .. }) if is_own && refusals < REFUSALS => {
                    refusals += 1;
                    sleep(PAUSE).await;
                }
                Err(Error::Refused { status, .. }) => {
                    let info = status.info;
                    let stream = self.stream;
                    self.reporter.say(Event::Stream { stream, info });
                    return false;
                }
                Err(error) => {
                    if !self.retry(&error).await {
                        return false;
                    }
                }
            }
        }
        true
    }

    /// Waits after a failure, unless there were too many.
    async fn retry(&mut self, error: &Error) -> bool {
        self.failures += 1;
        if self.failures > ATTEMPTS {
            let info = status("NetStream.Failed", "error", &error.to_string());
            let stream = self.stream;
            self.reporter.say(Event::Stream { stream, info });
            return false;
        }
        sleep(PAUSE).await;
        true
    }

    async fn begin(&mut self, piece: Piece) -> bool {
        let start = if piece.start >= 0.0 {
            PlayStart::Recorded(piece.start)
        } else if piece.start < -1.5 {
            PlayStart::LiveOrRecorded
        } else {
            PlayStart::Live
        };
        let request = PlayRequest {
            start,
            seconds: Some(piece.length).filter(|it| *it > 0.0 || *it == 0.0 && piece.start >= 0.0),
            reset: true,
        };
        match piece.from.play(&self.pipes, &piece.name, request).await {
            Ok(player) => {
                self.playlist.change();
                if piece.is_first {
                    self.say("NetStream.Play.Reset", "status", &piece.name);
                }
                self.say("NetStream.Play.Start", "status", &piece.name);
                self.playing = Some((piece, player));
                self.publish().await
            }
            Err(Error::Refused { status, .. }) => {
                let (stream, info) = (self.stream, status.info);
                self.reporter.say(Event::Stream { stream, info });
                !self.queue.is_empty()
            }
            Err(error) => {
                let again = self.retry(&error).await;
                self.queue.push_front(piece);
                again
            }
        }
    }

    async fn handle(&mut self, item: Result<Item, Error>) -> bool {
        match item {
            Ok(Item::Message(arrival)) => {
                self.failures = 0;
                let time = self.playlist.next(arrival.message.time);
                self.time.store(time, Ordering::Relaxed);
                let kind = arrival.message.kind;
                if kind == MessageKind::DataAmf0
                    && let Some(value) = metadata(&arrival.message.payload)
                {
                    let stream = self.stream;
                    self.reporter.say_or_drop(Event::Metadata { stream, value });
                }
                let payloads = self.tracks.pass(kind, arrival.message.payload);
                for payload in payloads.iter().flatten() {
                    if let Ok(Some(frame)) =
                        flv::frame(kind_of(kind), MediaTime(0), payload.clone())
                    {
                        self.configs.note(&frame, &Limits::DEFAULT);
                    }
                }
                let Some(publisher) = &mut self.publisher else {
                    return self.publish().await;
                };
                for payload in payloads.into_iter().flatten() {
                    if let Err(error) = publisher.send(kind, time, payload).await {
                        debug!(%error, "a published stream of an application is interrupted");
                        self.publisher = None;
                        return self.retry(&error).await && self.publish().await;
                    }
                }
                true
            }
            // Said already.
            Ok(Item::Status(status)) if STARTED.contains(&status.code.as_str()) => true,
            Ok(Item::Status(status)) => {
                let (stream, info) = (self.stream, status.info);
                self.reporter.say_or_drop(Event::Stream { stream, info });
                true
            }
            // An edge ends the plays of a channel at both ends of a rehearsal. A channel that is private now refuses the next play.
            Ok(Item::Ended(Ended::Failed(code)))
                if code == PLAY_FAILED && self.is_playing_own_live_stream() =>
            {
                self.play_again(&Error::Disconnected).await
            }
            Ok(Item::Ended(ended)) => {
                let name = self.playing.take().map(|(piece, _)| piece.name);
                let name = name.unwrap_or_default();
                match ended {
                    Ended::Complete => self.say("NetStream.Play.Stop", "status", &name),
                    Ended::Failed(code) => self.say(&code, "error", &name),
                }
                !self.queue.is_empty()
            }
            Err(error) => self.play_again(&error).await,
        }
    }

    fn is_playing_own_live_stream(&self) -> bool {
        self.playing.as_ref().is_some_and(|(piece, _)| {
            piece.start < 0.0 && matches!(&piece.from, End::Server(place) if place.is_own)
        })
    }

    async fn play_again(&mut self, error: &Error) -> bool {
        if let Some((piece, _)) = self.playing.take() {
            self.queue.push_front(piece);
        }
        self.retry(error).await
    }
}

async fn next(playing: &mut Option<(Piece, Source)>) -> Result<Item, Error> {
    match playing {
        Some((_, player)) => player.next().await,
        None => std::future::pending().await,
    }
}

async fn idle(publisher: &mut Option<Sink>) -> Error {
    match publisher {
        Some(publisher) => publisher.idle().await,
        None => std::future::pending().await,
    }
}

/// The metadata in a message, if it has any.
fn metadata(payload: &Bytes) -> Option<Value> {
    let (name, length) = amf::amf0::read_prefix(payload).ok()?;
    let rest = payload.get(length..)?;
    (name.as_str() == Some("onMetaData")).then(|| Some(amf::amf0::read_prefix(rest).ok()?.0))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_go_on_from_source_to_source() {
        let mut playlist = Playlist::new();
        let mut times = Vec::new();
        for source in [&[5000, 5040, 5020][..], &[0, 40], &[u32::MAX - 9, 30]] {
            playlist.change();
            times.extend(source.iter().map(|time| playlist.next(*time)));
        }
        assert_eq!(times, [40, 80, 60, 120, 160, 200, 240]);
    }
}
