//! One play of one client: a cursor in the backlog, and what it writes to the client.

use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flv::Tracks;
use media::{Backlog, Bookmark, Read, View};
use model::{Class, Frame, MediaTime, Position};
use rtmp::{Message, StreamId};
use session::{Notice, PlayWindow};

use super::image::{BURSTS, Burst, Shape, at_time, image, message_kind, shown_at};
use super::recorded::Recorded;
use super::stream::{Store, WatchedStream};
use crate::joining;
use edge_access::{self as access, Grant};
use edge_observe::trace::{RequestTrace, Watch};
use edge_transport::rtmfp::Flows;
use edge_transport::{ByteStream, Pages, Transport};

/// A play from the live point.
pub struct Play {
    /// The message stream.
    id: StreamId,
    stream: Rc<WatchedStream>,
    /// The session reviews a grant for as long as it is kept.
    grant: Grant<access::Play>,
    view: View,
    bookmark: Bookmark,
    tracks: Tracks,
    is_paused: bool,
    /// Milliseconds of media to play, and the time of the first frame.
    length: Option<u64>,
    began: Option<MediaTime>,
    /// There was a publisher since it began.
    has_source: bool,
    /// The client's time less that of the stream, modulo 2^64.
    shift: u64,
    /// The recording that the client followed until it had caught up. It gets that again to seek, or if it lacks frames.
    recording: Option<Box<Recorded>>,
    /// What it plays until this stream has a key frame (`play2`).
    before: Option<Box<Self>>,
    /// Another play follows at its key frame, which a burst could pass.
    is_replaced: bool,
}

/// What [`Play::write_next`] did.
pub enum Next {
    /// Media was written.
    Written,
    /// The client must be notified first.
    Notice(Notice),
    /// What the client asked for with `play2` begins: this is over.
    Transitioned(Box<Play>),
    /// The client gets the recording again that it has followed: the live stream is over, or lacks frames.
    Recording,
    /// There is nothing to write.
    Nothing,
}

enum Found<T> {
    Media(T),
    Notice(Notice),
    /// So many frames are lost.
    Skipped(u64),
    Nothing,
}

/// A frame at the cursor.
struct Current<'a> {
    frame: &'a Frame,
    time: MediaTime,
    /// `None` for a configuration in force where the view joins.
    at: Option<Position>,
}

/// Media for a viewer that gets chunks.
#[derive(Default)]
struct Chunks {
    /// Precedes the image, if the viewer has times of its own.
    front: Bytes,
    image: Bytes,
    /// The image in a file.
    pages: Option<Pages>,
    messages: u64,
}

/// A frame for a viewer that gets whole messages.
struct WholeFrame {
    frame: Frame,
    time: MediaTime,
    /// It is a picture that needs all pictures before it since a key frame.
    depends: bool,
}

impl Play {
    /// A play on the message stream `id`, which joins at most `join_age` behind the live point.
    pub fn new(
        id: StreamId,
        (stream, grant): (Rc<WatchedStream>, Grant<access::Play>),
        (window, tracks): (PlayWindow, Tracks),
        join_age: Duration,
    ) -> Self {
        // Longer than any stream is the same as no limit.
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "saturates"
        )]
        let length = window.seconds.map(|seconds| (seconds * 1000.0) as u64);
        let join_ms = u32::try_from(join_age.as_millis()).unwrap_or(u32::MAX);
        Self {
            id,
            bookmark: stream.bookmark(),
            stream,
            view: joining::above_floor(joining::view(&grant, join_ms), &grant.past()),
            grant,
            tracks,
            is_paused: false,
            length,
            began: None,
            has_source: false,
            shift: 0,
            recording: None,
            before: None,
            is_replaced: false,
        }
    }

    /// Goes on live behind a recording that the client has followed. `Err` if the stream does not have its last frame.
    pub fn catch_up(
        id: StreamId,
        stream: Rc<WatchedStream>,
        recording: Box<Recorded>,
    ) -> Result<Self, Box<Recorded>> {
        let known = recording.reached().and_then(|(last, time)| {
            let store = stream.store.borrow();
            let there = store.backlog.get(last)?.frame.time;
            Some((last, time.0.wrapping_sub(there.0)))
        });
        let Some((last, shift)) = known else {
            return Err(recording);
        };
        let (audio, video) = recording.wants();
        let mut view = joining::above_floor(View::resume_after(last), &recording.grant().past());
        view.receive_audio(audio);
        view.receive_video(video);
        Ok(Self {
            id,
            bookmark: stream.bookmark(),
            stream,
            grant: recording.grant().clone(),
            view,
            tracks: recording.tracks,
            is_paused: false,
            length: None,
            began: None,
            has_source: true,
            shift,
            recording: Some(recording),
            before: None,
            is_replaced: false,
        })
    }

    /// Plays `before` until this stream has a key frame.
    #[must_use]
    pub fn behind(mut self, mut before: Box<Self>) -> Self {
        // It has not begun either.
        if let Some(earlier) = before.before.take() {
            before = earlier;
        }
        before.is_replaced = true;
        self.before = Some(before);
        self
    }

    /// The recording that the client followed, from where it is now.
    pub fn take_recording(&mut self) -> Option<Box<Recorded>> {
        let mut recording = self.recording.take()?;
        recording.leave_live();
        Some(recording)
    }

    /// The stream is published.
    pub const fn note_source(&mut self) {
        self.has_source = true;
    }

    /// Whether the client knows of a publisher. One that came after the last one had left waits for the next, and is not told
    /// that the stream is over.
    pub const fn has_source(&self) -> bool {
        // While a recording or another stream is played, that one tells the client when it ends.
        self.has_source && self.recording.is_none() && self.before.is_none()
    }

    /// The message stream.
    pub const fn id(&self) -> StreamId {
        self.id
    }

    /// The trace of its request.
    pub fn trace(&self) -> &RequestTrace {
        self.grant.trace()
    }

    /// What it plays.
    pub const fn stream(&self) -> &Rc<WatchedStream> {
        &self.stream
    }

    /// Whether it plays this stream.
    pub fn plays(&self, stream: &WatchedStream) -> bool {
        std::ptr::eq(&raw const *self.stream, stream)
    }

    /// Whether it reads this stream: the one before, too.
    pub fn reads(&self, stream: &WatchedStream) -> bool {
        self.plays(stream) || self.before.as_ref().is_some_and(|it| it.reads(stream))
    }

    /// What it plays until this stream has a key frame.
    pub fn take_before(&mut self) -> Option<Box<Self>> {
        self.before.take()
    }

    /// `receiveAudio`.
    pub fn receive_audio(&mut self, wanted: bool) {
        self.view.receive_audio(wanted);
        if let Some(recording) = &mut self.recording {
            recording.receive_audio(wanted);
        }
        if let Some(before) = &mut self.before {
            before.receive_audio(wanted);
        }
    }

    /// `receiveVideo`.
    pub fn receive_video(&mut self, wanted: bool) {
        self.view.receive_video(wanted);
        if let Some(recording) = &mut self.recording {
            recording.receive_video(wanted);
        }
        if let Some(before) = &mut self.before {
            before.receive_video(wanted);
        }
    }

    /// `pause`. The play resumes at the live point.
    pub fn pause(&mut self, is_paused: bool) {
        if self.is_paused && !is_paused {
            self.view.rejoin();
        }
        self.is_paused = is_paused;
        if let Some(before) = &mut self.before {
            before.pause(is_paused);
        }
    }

    /// Whether it will be written the key frame at this position.
    pub fn expects(&self, at: Position) -> bool {
        let next = self.view.cursor().next();
        !self.is_paused && self.view.wants_video() && next.is_none_or(|next| next <= at)
    }

    /// Writes the next media that the client has room for.
    pub fn write_next(&mut self, transport: &mut Transport, watch: &mut Watch) -> Next {
        if let Some(mut before) = self.before.take() {
            let next = match self.transition(&before, false) {
                Some(shift) => Err(shift),
                None => Ok(before.write_next(transport, watch)),
            };
            // A client that receives too little gets the other stream at once.
            let shift = match next {
                Err(shift) => Some(shift),
                Ok(Next::Notice(Notice::InsufficientBandwidth)) => self.transition(&before, true),
                Ok(_) => None,
            };
            if let Some(shift) = shift {
                self.shift = shift;
                return Next::Transitioned(before);
            }
            self.before = Some(before);
            return next.unwrap_or(Next::Nothing);
        }
        match self.write(transport, watch) {
            Next::Notice(Notice::InsufficientBandwidth) if self.recording.is_some() => {
                Next::Recording
            }
            Next::Nothing if self.recording.is_some() && !self.stream.is_joinable() => {
                Next::Recording
            }
            next @ (Next::Written
            | Next::Notice(_)
            | Next::Transitioned(_)
            | Next::Recording
            | Next::Nothing) => next,
        }
    }

    fn write(&mut self, transport: &mut Transport, watch: &mut Watch) -> Next {
        joining::follow_floor(&mut self.view, || self.grant.past());
        match transport {
            Transport::Bytes(bytes) => {
                if !bytes.has_room_for_media() {
                    return Next::Nothing;
                }
                match self.next_image(bytes) {
                    Found::Media(chunks) => {
                        self.has_source = true;
                        if !watch.is_empty() {
                            self.note_read(watch, bytes.queued(), Some(&chunks.image));
                        }
                        bytes.messages.sent += chunks.messages;
                        bytes.push_media(chunks.front, None);
                        bytes.push_media(chunks.image, chunks.pages);
                        Next::Written
                    }
                    Found::Notice(notice) => self.notice(notice, watch, bytes.queued()),
                    Found::Skipped(frames) => {
                        bytes.messages.dropped += frames;
                        self.notice(Notice::InsufficientBandwidth, watch, bytes.queued())
                    }
                    Found::Nothing => Next::Nothing,
                }
            }
            Transport::Flows(flows) => {
                if !flows.has_room_for_media(self.id) {
                    return Next::Nothing;
                }
                if flows.take_skipped(self.id) {
                    return self.notice(Notice::InsufficientBandwidth, watch, 0);
                }
                match self.next_frame() {
                    Found::Media(whole) => {
                        self.has_source = true;
                        self.write_frame(flows, &whole);
                        if !watch.is_empty() {
                            self.note_read(watch, flows.queued(), Some(&whole.frame.payload));
                            // The frame is in its flow, where it is not watched further.
                            watch.written(usize::MAX);
                        }
                        Next::Written
                    }
                    Found::Notice(notice) => self.notice(notice, watch, 0),
                    Found::Skipped(frames) => {
                        flows.messages.dropped += frames;
                        self.notice(Notice::InsufficientBandwidth, watch, 0)
                    }
                    Found::Nothing => Next::Nothing,
                }
            }
        }
    }

    fn notice(&self, notice: Notice, watch: &mut Watch, queued: usize) -> Next {
        if notice == Notice::InsufficientBandwidth && !watch.is_empty() {
            self.note_read(watch, queued, None);
        }
        Next::Notice(notice)
    }

    /// Notes for traced frames that they are in `read`, or were skipped.
    fn note_read(&self, watch: &mut Watch, queued: usize, read: Option<&Bytes>) {
        let lag = self.view.lag_frames(&self.stream.store.borrow().backlog);
        let next = self.view.cursor().next();
        let end = |at: Position| {
            let read = read?;
            let behind = Position {
                seq: at.seq + 1,
                ..at
            };
            // Alone, or in a burst.
            let alone = || (next == Some(behind)).then_some(read.len());
            self.stream.end_in_burst(at, read).or_else(alone)
        };
        watch.read(self.id, next, (lag, queued), end);
    }

    fn write_frame(&self, flows: &mut Flows, whole: &WholeFrame) {
        let WholeFrame {
            frame,
            time,
            depends,
        } = whole;
        let message = Message {
            kind: message_kind(frame.kind),
            stream: self.id,
            time: time.wire(),
            payload: frame.payload.clone(),
        };
        flows.write_media(&message, frame.class, *depends, Instant::now());
    }

    /// What the client's time is then, if the stream can begin now behind the one before: the client has everything until its
    /// newest key frame. `is_urgent`: it need not have everything.
    fn transition(&self, before: &Self, is_urgent: bool) -> Option<u64> {
        let store = self.stream.store.borrow();
        let backlog = &store.backlog;
        if !self.stream.is_attached() || !backlog.is_joinable() {
            return None;
        }
        let begins = backlog.get(backlog.join_point().or(backlog.head())?)?;
        let begins = begins.frame.time.0;
        let old = before.stream.store.borrow();
        let next = before.view.cursor().next();
        let last = next.and_then(|next| {
            let seq = next.seq.checked_sub(1)?;
            old.backlog.get(Position { seq, ..next })
        });
        let Some(last) = last.map(|last| last.frame.time.0.wrapping_add(before.shift)) else {
            // The client has nothing of it.
            return Some(0);
        };
        let is_aligned = begins.abs_diff(last) <= ALIGNED_MS;
        if is_urgent || !is_aligned {
            // The client's time goes on.
            return Some(match begins > last && is_aligned {
                true => 0,
                false => last.wrapping_add(1).wrapping_sub(begins),
            });
        }
        let newest = backlog.newest().map_or(begins, |it| it.frame.time.0);
        let next = next.and_then(|next| old.backlog.get(next));
        let is_due = match next {
            Some(next) => next.frame.time.0.wrapping_add(before.shift) >= begins,
            // It may still come, unless that stream has stopped.
            None => newest.saturating_sub(begins) >= LATE_MS,
        };
        (begins > last && is_due).then_some(0)
    }

    /// Returns whether this is a plain live play that has read the newest frame. If so, releases the frames that it has read.
    pub fn release_if_caught_up(&mut self) -> bool {
        let (store, cursor) = (self.stream.store.borrow(), self.view.cursor());
        let is_plain = self.before.is_none() && self.recording.is_none();
        let is_caught_up = is_plain && cursor.is_caught_up(&store.backlog);
        if is_caught_up {
            store.bookmarks.advance(&mut self.bookmark, cursor);
        }
        is_caught_up
    }

    /// The next bytes for a byte stream.
    fn next_image(&mut self, to: &ByteStream) -> Found<Chunks> {
        if !self.may_read() {
            return Found::Nothing;
        }
        let mut store = self.stream.store.borrow_mut();
        let Store {
            backlog,
            bookmarks,
            images,
            bursts,
            file,
            traced,
        } = &mut *store;
        bookmarks.advance(&mut self.bookmark, self.view.cursor());
        if self.view.cursor().is_caught_up(backlog) {
            return Found::Nothing;
        }
        self.view.select_tracks(self.tracks, backlog);
        let shape = Shape {
            stream: self.id,
            chunk_size: to.chunk_size(),
            tracks: self.view.tracks(),
        };
        let is_shared = self.stream.is_shared();
        let shift = self.shift;
        if self.length.is_none() && shift == 0 && self.recording.is_none() && !self.is_replaced {
            let burst = match bursts.iter().position(|it| it.fits(shape, &self.view)) {
                Some(found) => bursts.get_mut(found),
                None if bursts.len() < BURSTS => {
                    let built = Burst::build(&self.view, backlog, shape, traced);
                    built.map(|burst| bursts.push_mut(burst))
                }
                None => None,
            };
            if let Some(burst) = burst {
                let ((image, after), messages) = (burst.read(), burst.messages);
                self.view = after;
                let file = file.as_mut().filter(|_| to.takes_pages());
                let pages = file.and_then(|file| burst.pages(file, self.stream.viewers()));
                if !is_shared && traced.is_empty() {
                    bursts.clear();
                }
                return Found::Media(Chunks {
                    image,
                    pages,
                    messages,
                    ..Chunks::default()
                });
            }
        }
        match read(&mut self.view, backlog, self.length, &mut self.began) {
            Found::Media(current) => {
                let time = shown_at(current.frame, shifted(current.time, shift));
                if let (Some(recording), Some(at)) = (&mut self.recording, current.at) {
                    recording.note_live(at, shifted(current.time, shift));
                }
                let build = |time| image(current.frame, time, shape);
                let shared = current.at.filter(|_| is_shared);
                let shared = shared.map(|at| images.get(shape, at, || build(current.time)));
                let (front, image) = match shared {
                    Some(image) if shift == 0 => (Bytes::new(), image),
                    Some(image) => {
                        at_time(&image, time).unwrap_or_else(|| (Bytes::new(), build(time)))
                    }
                    None => (Bytes::new(), build(time)),
                };
                Found::Media(Chunks {
                    front,
                    image,
                    pages: None,
                    messages: 1,
                })
            }
            Found::Notice(notice) => Found::Notice(notice),
            Found::Skipped(frames) => Found::Skipped(frames),
            Found::Nothing => Found::Nothing,
        }
    }

    /// The next frame as a whole message.
    fn next_frame(&mut self) -> Found<WholeFrame> {
        if !self.may_read() {
            return Found::Nothing;
        }
        let mut store = self.stream.store.borrow_mut();
        let Store {
            backlog,
            bookmarks,
            images,
            ..
        } = &mut *store;
        bookmarks.advance(&mut self.bookmark, self.view.cursor());
        self.view.select_tracks(self.tracks, backlog);
        match read(&mut self.view, backlog, self.length, &mut self.began) {
            Found::Media(current) => {
                let time = shifted(current.time, self.shift);
                if let (Some(recording), Some(at)) = (&mut self.recording, current.at) {
                    recording.note_live(at, time);
                }
                let mut frame = current.frame.clone();
                if self.view.tracks() == Tracks::First && flv::is_multitrack(&frame) {
                    let build = || self.view.present(current.frame).payload.clone();
                    frame.payload = match current.at.filter(|_| self.stream.is_shared()) {
                        Some(at) => images.get(Shape::UNWRAPPED, at, build),
                        None => build(),
                    };
                }
                Found::Media(WholeFrame {
                    frame,
                    time: shown_at(current.frame, time),
                    depends: current.frame.class == Class::Delta
                        && !current.at.is_some_and(|at| backlog.is_keyless(at)),
                })
            }
            Found::Notice(notice) => Found::Notice(notice),
            Found::Skipped(frames) => Found::Skipped(frames),
            Found::Nothing => Found::Nothing,
        }
    }

    fn may_read(&self) -> bool {
        !self.is_paused && self.stream.is_attached()
    }
}

/// Renditions of one content have nearly the same times. Others have any.
const ALIGNED_MS: u64 = 10_000;

/// A stream that is so much behind another one has stopped.
const LATE_MS: u64 = 1_000;

const fn shifted(time: MediaTime, shift: u64) -> MediaTime {
    MediaTime(time.0.wrapping_add(shift))
}

/// Reads the next frame of a play that lasts `length` milliseconds since `began`.
fn read<'a>(
    view: &mut View,
    backlog: &'a Backlog,
    length: Option<u64>,
    began: &mut Option<MediaTime>,
) -> Found<Current<'a>> {
    match view.read(backlog) {
        Read::InForce { frame, time, .. } => Found::Media(Current {
            frame,
            time: shown_at(frame, time),
            at: None,
        }),
        Read::Frame(item) => {
            let time = item.frame.time;
            if let Some(length) = length {
                let began = *began.get_or_insert(time);
                if time.0.saturating_sub(began.0) >= length {
                    return Found::Notice(Notice::Complete { ms: 0, bytes: 0 });
                }
            }
            Found::Media(Current {
                frame: &item.frame,
                time: shown_at(&item.frame, time),
                at: Some(item.at),
            })
        }
        Read::Skipped { frames } => Found::Skipped(frames),
        Read::Pending => Found::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use model::{Epoch, FourCc, Kind, Slot, StreamKey};
    use session::PlayStart;

    use super::super::WatchId;
    use super::*;

    struct Ignored;

    impl relay::Output<edge_observe::trace::Spans> for Ignored {
        fn handle(&self, _: relay::SubscriptionId, _: relay::Event<edge_observe::trace::Spans>) {}
    }

    /// A key frame, and a picture every second after it.
    fn film(seconds: u64) -> Backlog {
        let mut backlog = Backlog::default();
        for second in 0..seconds {
            let class = if second == 0 {
                Class::Key
            } else {
                Class::Delta
            };
            let frame = Frame {
                kind: Kind::Video,
                class,
                slot: Slot(0),
                codec: FourCc::NONE,
                time: MediaTime(second * 1000),
                payload: Bytes::from_static(b"picture"),
            };
            backlog.append(Epoch(1), frame);
        }
        backlog
    }

    /// With intra-refresh there is no key frame after which pictures could continue.
    #[test]
    fn pictures_depend_on_others_only_while_key_frames_are_expected() {
        let key = StreamKey::at_path(model::VhostName::default_vhost(), "live/a").unwrap();
        let (streams, _requests) = edge_cluster::streams::channel();
        let subscription = streams.subscribe(key.clone(), std::sync::Arc::new(Ignored), None);
        let grant = Grant::play_in_test(key.clone());
        let stream = Rc::new(WatchedStream::new(
            key,
            WatchId(1),
            subscription,
            edge_cluster::streams::OutputCharge::free(),
        ));
        let window = PlayWindow {
            start: PlayStart::Live,
            seconds: None,
            is_transition: false,
        };
        let join_age = Duration::from_millis(media::limits::JOIN_MS.into());
        let mut play = Play::new(
            StreamId(1),
            (stream.clone(), grant),
            (window, Tracks::First),
            join_age,
        );
        let mut depending = |seconds| {
            stream.attach(film(seconds), None);
            let mut depending = Vec::new();
            while let Found::Media(whole) = play.next_frame() {
                depending.push(whole.depends);
            }
            depending
        };
        assert_eq!(depending(4), [false, true, true, true]);
        assert_eq!(depending(11), [true; 7]);
        assert_eq!(depending(13), [false; 2]);
    }
}
