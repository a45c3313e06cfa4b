//! Cursors in streams, for outputs that run in tasks of their own.
//!
//! A stream is received once for all its readers.

mod readers;

use std::collections::VecDeque;
use std::sync::Arc;

use flv::Tracks;
use media::{Backlog, Bookmark, Bookmarks, Read, View};
use model::{Frame, MediaTime, Position, Sequenced, StreamKey};
use node::budget::Short;
use node::telemetry::SpanPlace;
use node::telemetry::frames::Passing;
use parking_lot::Mutex;
use relay::limits::SOUND_WAIT;
use relay::stream::Item;
use relay::{Event, Output, Reach, SubscriptionId};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use self::readers::Readers;
use super::frame_traces::Arrived;
use super::run::Run;
use super::times::{Given, Times};
use crate::joining;
use edge_access::{Grant, Past, Play};
use edge_cluster::streams::{self, OutputCharge, Subscription};
use edge_observe::trace::{Fault, RequestTrace, Spans};

/// Reads one stream, until it is dropped.
///
/// It joins as any viewer does: with the configuration in force and the newest key frame. A slow reader
/// does not delay others. It skips frames when it falls too far behind.
pub struct Reader {
    feed: Arc<Feed>,
    changed: watch::Receiver<()>,
    view: View,
    past: Past,
    bookmark: Bookmark,
    tracks: Tracks,
    /// Set if it reads [on the timeline](Self::on_timeline).
    given: Option<Given>,
    /// What was read and not taken.
    found: VecDeque<Found>,
    /// It has read everything since the stream changed.
    is_current: bool,
    /// The reader joins only after the stream's backlog has arrived, since it would begin at an old key frame otherwise.
    awaits_past: bool,
    /// As in [`State`], of what was told.
    ends: u64,
    trace: RequestTrace,
}

/// What a [`Reader`] finds at once.
#[derive(Clone, Debug)]
pub enum Found {
    /// Frames at their own times.
    Run(Arc<Run>),
    /// Anything.
    Single(Next),
}

/// What a [`Reader`] finds.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// The next frame, or a configuration in force where the reader joins.
    Frame {
        /// The frame.
        frame: Frame,
        /// Its decoding time, which continues across publishers; that of `frame` does not.
        time: MediaTime,
    },
    /// The reader was too slow and has lost frames. It continues at a key frame.
    Skipped,
    /// The publisher left, and no other followed in time. An output that stays gets the next one.
    Unpublished,
}

/// A stream that is received for its readers.
struct Feed {
    shared: Arc<Shared>,
    subscription: Subscription,
    /// Wakes readers for sound that no picture follows.
    _sound: JoinSet<()>,
}

/// Written by the stream, read by readers.
struct Shared {
    state: Mutex<State>,
    /// What is kept for slow readers.
    limits: media::Limits,
    /// How far back the feed is received. Only a [`Reach::Live`] feed drops frames once all readers have read them.
    reach: Reach,
    /// Wakes the readers.
    changed: watch::Sender<()>,
    /// Sound arrived that waits for a picture.
    sound: Notify,
    charge: OutputCharge,
}

struct State {
    /// `None` until the stream has sent it: a view that reads an empty one would join there.
    backlog: Option<Backlog>,
    bookmarks: Bookmarks,
    /// Set once a reader wants the times of the timeline.
    times: Option<Times>,
    /// What was read since the stream changed.
    bursts: Vec<Burst>,
    /// See [`Event::Behind`].
    behind: Option<Position>,
    /// How often the stream has ended.
    ends: u64,
    is_unpublished: bool,
    has_publisher: bool,
    /// Span context of the publish.
    publish: Option<SpanPlace>,
    /// When the oldest sound arrived that waits for a picture.
    sound_since: Option<Instant>,
    traced: Arrived,
    /// Set when the process could not afford the stream's media. The feed has ended for good then.
    short: Option<Short>,
}

/// What a view reads next, and the view after it.
///
/// Reading is a function of the view and the backlog, so readers with equal views share it until the backlog changes.
struct Burst {
    before: View,
    after: View,
    run: Arc<Run>,
}

/// Bursts kept until the stream changes. Usually one is enough; readers that join together share others.
const BURSTS: usize = 8;

/// Frames that a reader takes at a time.
const BATCH_MAX: usize = 64;

/// Other things that it takes at a time.
const FOUND_MAX: usize = 64;

/// Bytes after which it takes no more: it holds their memory until its client has them.
const BATCH_BYTES: usize = edge_config::limits::OUTBOX_HIGH_WATER;

impl Reader {
    fn new(feed: Arc<Feed>, view: View, grant: &Grant<Play>) -> Self {
        let state = feed.shared.state.lock();
        let (ends, bookmark) = (state.ends, state.bookmarks.open());
        drop(state);
        let past = grant.past();
        Self {
            bookmark,
            changed: feed.shared.changed.subscribe(),
            feed,
            view: joining::above_floor(view, &past),
            past,
            tracks: Tracks::All,
            given: None,
            found: VecDeque::new(),
            is_current: false,
            awaits_past: false,
            ends,
            trace: grant.trace().clone(),
        }
    }

    /// Span context of the publish.
    pub fn publish(&self) -> Option<SpanPlace> {
        self.feed.shared.state.lock().publish
    }

    /// The trace of a key frame that it has read, if the frame has one.
    pub fn trace_of(&self, frame: &Frame) -> Option<Passing> {
        self.feed.shared.state.lock().traced.of(frame)
    }

    /// Whether it has read everything that has arrived.
    pub fn is_current(&mut self) -> bool {
        if self.found.is_empty() {
            self.changed.mark_unchanged();
            self.is_current = false;
            self.look();
        }
        self.found.is_empty()
    }

    /// Reads these tracks, instead of all.
    #[must_use]
    pub const fn with_tracks(mut self, tracks: Tracks) -> Self {
        self.tracks = tracks;
        self
    }

    /// Reads the first tracks with the times of the [timeline](segment::timeline), for an output whose clock must not jump.
    ///
    /// The `time` of each [`Next::Frame`] then counts from 0, never goes back within video or audio, and continues across
    /// publishers. There are no [`Found::Run`]s. Call it before the first read.
    #[must_use]
    pub fn on_timeline(self) -> Self {
        self.with_times(Times::new, Given::default())
    }

    fn with_times(mut self, new: fn() -> Times, given: Given) -> Self {
        let mut state = self.feed.shared.state.lock();
        let State { backlog, times, .. } = &mut *state;
        let times = times.get_or_insert_with(new);
        backlog.iter().for_each(|backlog| times.follow(backlog));
        drop(state);
        self.given = Some(given);
        self.with_tracks(Tracks::First)
    }

    /// Waits until there is a frame to read. Cancel safe.
    pub async fn begin(&mut self) {
        loop {
            match self.found.front() {
                Some(Found::Run(_) | Found::Single(Next::Frame { .. })) => return,
                Some(Found::Single(Next::Skipped | Next::Unpublished)) => {
                    self.found.pop_front();
                }
                None => self.wait().await,
            }
        }
    }

    /// Waits for the next frame or change. Cancel safe.
    pub async fn next(&mut self) -> Next {
        loop {
            match self.next_found().await {
                Found::Single(next) => return next,
                Found::Run(run) => {
                    for frame in run.frames().iter().rev() {
                        let (frame, time) = (frame.clone(), frame.time);
                        let next = Next::Frame { frame, time };
                        self.found.push_front(Found::Single(next));
                    }
                }
            }
        }
    }

    /// As [`Self::next`], with frames that were there together. Cancel safe.
    pub async fn next_found(&mut self) -> Found {
        loop {
            if let Some(found) = self.found.pop_front() {
                match found {
                    Found::Single(Next::Skipped) => self.trace.fail(Fault::SKIPPED),
                    Found::Single(Next::Unpublished) => {
                        if let Some(short) = self.feed.shared.state.lock().short {
                            self.trace.close(short.into());
                        }
                        self.trace.end_stream(self.feed.subscription.is_cut_off());
                    }
                    Found::Single(Next::Frame { ref frame, .. }) => {
                        self.trace.count(frame.payload.len() as u64);
                    }
                    Found::Run(ref run) => self.trace.count(run.bytes()),
                }
                return found;
            }
            self.wait().await;
        }
    }

    /// Waits until something is found.
    async fn wait(&mut self) {
        while self.found.is_empty() {
            if !self.is_current {
                self.changed.mark_unchanged();
                self.look();
            }
            if self.found.is_empty() {
                // The stream lives as long as this reader.
                if self.changed.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
                self.is_current = false;
            }
        }
    }

    fn look(&mut self) {
        joining::follow_floor(&mut self.view, || self.past.clone());
        let mut state = self.feed.shared.state.lock();
        let State {
            backlog,
            bookmarks,
            times,
            bursts,
            behind,
            ends,
            is_unpublished,
            ..
        } = &mut *state;
        let has_past = |it: &Backlog| {
            it.head().is_some_and(|head| {
                Some(Position {
                    seq: head.seq + 1,
                    ..head
                }) >= *behind
            })
        };
        self.awaits_past &= !backlog.as_ref().is_some_and(has_past);
        let Some(backlog) = backlog.as_mut().filter(|_| !self.awaits_past) else {
            self.is_current = true;
            return;
        };
        bookmarks.advance(&mut self.bookmark, self.view.cursor());
        self.view.select_tracks(self.tracks, backlog);
        let (mut timed, mut bytes) = (self.given.as_mut().zip(times.as_ref()), 0);
        while self.found.len() < FOUND_MAX && bytes < BATCH_BYTES {
            if timed.is_none()
                && let Some((run, after)) = read_run(&self.view, backlog, bursts)
            {
                self.view = after;
                self.found.push_back(Found::Run(run));
                // Its client takes these first.
                return;
            }
            let next = match self.view.read(backlog) {
                Read::InForce { frame, time, .. } => Next::Frame {
                    frame: self.view.present(frame).into_owned(),
                    time: timed
                        .as_ref()
                        .map_or(time, |(given, _)| given.beside(frame)),
                },
                Read::Frame(Sequenced { at, frame }) => {
                    bytes += frame.payload.len();
                    Next::Frame {
                        frame: self.view.present(frame).into_owned(),
                        time: match &mut timed {
                            Some((given, times)) => given.place(times, *at, frame),
                            None => frame.time,
                        },
                    }
                }
                Read::Skipped { .. } => Next::Skipped,
                Read::Pending if *is_unpublished && self.ends < *ends => {
                    self.ends = *ends;
                    Next::Unpublished
                }
                Read::Pending => {
                    self.is_current = true;
                    return;
                }
            };
            self.found.push_back(Found::Single(next));
        }
    }
}

impl Drop for Reader {
    /// A client that receives nothing never reads on to find that it has lost frames.
    fn drop(&mut self) {
        let is_skipped =
            |backlog: &Backlog| matches!(self.view.clone().read(backlog), Read::Skipped { .. });
        if self.trace.is_on()
            && self
                .feed
                .shared
                .state
                .lock()
                .backlog
                .as_ref()
                .is_some_and(is_skipped)
        {
            self.trace.fail(Fault::STALLED);
        }
    }
}

/// The frames that follow this view, and the view behind them. `None` if something else is next.
fn read_run(view: &View, backlog: &Backlog, bursts: &mut Vec<Burst>) -> Option<(Arc<Run>, View)> {
    if let Some(burst) = bursts.iter().find(|it| it.before == *view) {
        return Some((burst.run.clone(), burst.after.clone()));
    }
    let (mut frames, mut bytes) = (Vec::new(), 0);
    let mut after = view.clone();
    let mut reader = view.clone();
    while frames.len() < BATCH_MAX
        && bytes < BATCH_BYTES
        && let Read::Frame(item) = reader.read(backlog)
    {
        bytes += item.frame.payload.len();
        frames.push(view.present(&item.frame).into_owned());
        after = reader.clone();
    }
    if frames.is_empty() {
        return None;
    }
    let run = Arc::new(Run::new(frames));
    if bursts.len() < BURSTS {
        bursts.push(Burst {
            before: view.clone(),
            after: after.clone(),
            run: run.clone(),
        });
    }
    Some((run, after))
}

impl Feed {
    fn new(
        streams: &streams::Handle,
        wanted: (StreamKey, Reach),
        limits: media::Limits,
        span: Option<SpanPlace>,
        charge: OutputCharge,
    ) -> Self {
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                backlog: None,
                bookmarks: Bookmarks::default(),
                times: None,
                bursts: Vec::new(),
                behind: None,
                ends: 0,
                is_unpublished: false,
                has_publisher: false,
                publish: None,
                sound_since: None,
                traced: Arrived::default(),
                short: None,
            }),
            limits,
            reach: wanted.1,
            changed: watch::Sender::default(),
            sound: Notify::new(),
            charge,
        });
        let mut sound = JoinSet::new();
        sound.spawn(node::task::boxed(release_sound(shared.clone())));
        Self {
            subscription: streams.subscribe_with(wanted, shared.clone(), span),
            shared,
            _sound: sound,
        }
    }
}

/// Wakes readers when sound has waited for a picture long enough.
async fn release_sound(shared: Arc<Shared>) {
    loop {
        let since = shared.state.lock().sound_since;
        match since.map(|since| since + SOUND_WAIT) {
            None => shared.sound.notified().await,
            Some(due) if due <= Instant::now() => {
                shared.state.lock().sound_since = None;
                shared.changed.send_replace(());
            }
            Some(due) => tokio::time::sleep_until(due).await,
        }
    }
}

impl Output<Spans> for Shared {
    /// Puts frames into the backlog at once, which returns their credit: an output that keeps events would
    /// stop the stream for all outputs.
    fn handle(&self, _: SubscriptionId, event: Event<Spans>) {
        let mut state = self.state.lock();
        if state.short.is_some() {
            return;
        }
        state.bursts.clear();
        state.has_publisher = event.has_publisher().unwrap_or(state.has_publisher);
        match event {
            Event::Attached {
                mut backlog,
                publish,
                ..
            } => {
                state.publish = publish;
                backlog.set_limits(self.limits);
                state.times.iter_mut().for_each(|it| it.follow(&backlog));
                state.backlog = Some(*backlog);
            }
            Event::Media {
                items,
                arrived,
                traced,
                ..
            } => {
                state.traced.note(&items, &traced);
                let State {
                    backlog,
                    bookmarks,
                    times,
                    ..
                } = &mut *state;
                if let Some(backlog) = backlog {
                    if self.reach == Reach::Live {
                        bookmarks.release(backlog);
                    }
                    for item in items.iter() {
                        item.add_to(backlog);
                        times.iter_mut().for_each(|it| it.follow(backlog));
                    }
                    state.short = self.charge.keep(backlog.bytes()).err();
                }
                if state.short.is_some() {
                    state.backlog = Some(Backlog::new(self.limits));
                    state.is_unpublished = true;
                    state.ends += 1;
                } else if !items.iter().any(Item::is_video) {
                    let is_first = state.sound_since.is_none();
                    state.sound_since.get_or_insert(arrived.into());
                    drop(state);
                    if is_first {
                        self.sound.notify_one();
                    }
                    return;
                }
                state.sound_since = None;
            }
            Event::Concluded => {
                if let Some(backlog) = &mut state.backlog {
                    backlog.conclude();
                }
            }
            Event::Unpublished => {
                if let Some(backlog) = &mut state.backlog {
                    backlog.end();
                }
                state.is_unpublished = true;
                state.ends += 1;
            }
            Event::Published => state.is_unpublished = false,
            Event::Traced { publish, .. } => {
                state.publish = publish;
                return;
            }
            Event::Behind { next } => return state.behind = Some(next),
        }
        drop(state);
        self.changed.send_replace(());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use model::{Class, Epoch, FourCc, Kind, Slot, VhostName};
    use relay::{OutputId, Stream};

    use super::*;

    fn frame(class: Class, time: u64) -> Frame {
        Frame {
            kind: Kind::Video,
            class,
            codec: FourCc(*b"avc1"),
            slot: Slot(0),
            time: MediaTime(time),
            payload: Bytes::from_static(&[0x17, 1, 0, 0, 0, 9]),
        }
    }

    #[tokio::test]
    async fn a_reader_joins_at_the_key_frame_and_follows_the_stream() {
        let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
        let (streams, _requests) = streams::channel();
        let readers = Readers::new(&streams, Duration::from_secs(10));
        let mut reader = readers.join(&Grant::play_in_test(key.clone()));
        let stream = Stream::<Spans>::new(SubscriptionId(1), key.clone());
        let credit: Arc<dyn Send + Sync> = Arc::new(());
        let push = |seq, class| {
            let epoch = Epoch(1);
            let item = Item::Frame(Sequenced {
                at: Position { epoch, seq },
                frame: frame(class, seq * 40),
            });
            let now = std::time::Instant::now();
            stream.push(vec![item], Vec::new(), 0, &credit, now);
        };
        stream.handle_published(Epoch(1), None, None);
        for (seq, class) in [Class::Config, Class::Key, Class::Delta, Class::Key]
            .into_iter()
            .enumerate()
        {
            push(seq as u64, class);
        }
        reader.look();
        assert!(reader.found.is_empty());
        stream.attach(OutputId(1), reader.feed.shared.clone());
        push(4, Class::Delta);
        let mut read = Vec::new();
        for _ in 0..3 {
            let Next::Frame { frame, time } = reader.next().await else {
                panic!("no frame");
            };
            read.push((frame.class, time.0));
        }
        let expected = [(Class::Config, 120), (Class::Key, 120), (Class::Delta, 160)];
        assert_eq!(read, expected);
        reader.look();
        assert!(reader.found.is_empty());
        let mut other = readers.join(&Grant::play_in_test(key)).on_timeline();
        for expected in [0, 0, 40] {
            let next = other.next().await;
            assert!(matches!(next, Next::Frame { time, .. } if time.0 == expected));
        }
        assert!(
            Arc::ptr_eq(&other.feed, &reader.feed),
            "they share the stream"
        );
        assert_eq!(Arc::strong_count(&credit), 1, "the credit is returned");
    }
}
