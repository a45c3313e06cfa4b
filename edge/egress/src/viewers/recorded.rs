//! One play of a recording: a player, and what it writes to the client.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use flv::Tracks;
use model::{Class, Frame, MediaTime, Position, StreamKey};
use recording::{Next, Player, Segment, Wanted};
use rtmp::chunk::Writer;
use rtmp::{Message, StreamId};

use super::image::{message_kind, shown_at};
use super::stream::WatchedStream;
use edge_access::{Grant, Play};
use edge_cluster::library::{Found, InUse, Loaded};
use edge_transport::Transport;

/// A play of recordings, one after the other.
pub struct Recorded {
    /// The message stream.
    id: StreamId,
    grant: Grant<Play>,
    player: Player,
    /// The permit for the segment that `player` reads.
    segment: Option<Arc<InUse>>,
    /// Those that follow.
    queue: VecDeque<Queued>,
    /// Pays for the fold that the player has unfolded.
    _unfolded: Option<node::budget::Permit>,
    /// The client's time at the first frame of this recording, until that is sent. A play begins at 0, wherever it begins
    /// in the recording: librtmp relies on it. Those that follow continue the client's time.
    begins: Option<MediaTime>,
    /// The client's time less the place in this recording, modulo 2^64.
    shift: u64,
    /// This is the first recording. Its places are those of `seek`.
    is_first: bool,
    /// The newest time that the client was sent.
    time: MediaTime,
    /// What the client has told: it counts for those that follow, too.
    buffer_ms: u32,
    audio: bool,
    video: bool,
    pub(super) tracks: Tracks,
    /// Nothing is sent before.
    waits_until: Option<Instant>,
    /// The library is asked for something.
    is_asking: bool,
    /// Played in those before this one: milliseconds and bytes.
    before: (u64, u64),
    /// The stream is live, and the client wants all of it.
    is_live: bool,
    is_live_wanted: bool,
    /// The live stream, which the client gets as soon as it has caught up. The bookmark keeps the frames that are not recorded yet.
    live: Option<(Rc<WatchedStream>, media::Bookmark)>,
    /// The newest frame that the client has, and its time there.
    reached: Option<(Position, MediaTime)>,
}

struct Queued {
    grant: Grant<Play>,
    found: Found,
    wanted: Wanted,
    /// The client's time goes on as if it was the same recording (`play2`).
    is_transition: bool,
    /// The client has sought before it began.
    is_sought: bool,
}

/// What follows after a write.
pub enum Step {
    /// More can be written when the client has room.
    Written,
    /// The library must load this segment.
    Load(Grant<Play>, Segment),
    /// The library must find the segments of this fold.
    Unfold(Grant<Play>, recording::Entry),
    /// The library must be asked whether the recording has grown.
    Grow(Grant<Play>),
    /// The library must be asked at once: the recording has grown.
    Renew(Grant<Play>),
    /// The next recording of the playlist begins.
    Switched,
    /// What the client asked for with `play2` begins.
    Transitioned,
    /// Everything was played: milliseconds and bytes.
    Complete(u64, u64),
    /// Nothing, until something happens.
    Nothing,
}

/// Bytes that are encoded at a time.
const BURST_BYTES: usize = 128 * 1024;

impl Recorded {
    /// A play on the message stream `id`.
    pub fn new(
        id: StreamId,
        grant: Grant<Play>,
        found: Found,
        wanted: Wanted,
        tracks: Tracks,
    ) -> Self {
        let mut player = Player::new(found.newest, found.is_growing, wanted);
        player.select_tracks(tracks);
        Self {
            id,
            grant,
            is_live: found.is_live && wanted.length_ms.is_none(),
            is_live_wanted: wanted.length_ms.is_none(),
            live: None,
            reached: None,
            player,
            segment: None,
            _unfolded: None,
            queue: VecDeque::new(),
            begins: Some(MediaTime(0)),
            shift: 0,
            is_first: true,
            time: MediaTime(0),
            buffer_ms: 0,
            audio: true,
            video: true,
            tracks,
            waits_until: None,
            is_asking: false,
            before: (0, 0),
        }
    }

    /// The grant of the recording that is played now.
    pub const fn grant(&self) -> &Grant<Play> {
        &self.grant
    }

    /// When there will be more to write.
    pub const fn deadline(&self) -> Option<Instant> {
        self.waits_until
    }

    // ----- the client

    /// A recording follows.
    pub fn append(&mut self, grant: Grant<Play>, found: Found, wanted: Wanted) {
        self.queue.push_back(Queued {
            grant,
            found,
            wanted,
            is_transition: false,
            is_sought: false,
        });
    }

    /// Another recording of the same content follows with its next segment, which begins with a key frame (`play2`).
    pub fn switch_to(&mut self, grant: Grant<Play>, found: Found) {
        self.queue.pop_front_if(|next| next.is_transition);
        let sent = self.player.sent_ms();
        let mut later = found
            .timeline
            .entries()
            .iter()
            .filter(|it| it.end_ms() > sent);
        // The next segment in a fold is not known, so the other recording begins at the key frame before.
        let next = later.find(|it| it.position_ms > sent || it.is_fold());
        let place = next.map(|it| it.position_ms.max(sent));
        let end = found.timeline.duration_ms();
        let place = place.unwrap_or_else(|| end.max(sent));
        self.player.end_at(place);
        let wanted = Wanted {
            start_ms: place,
            length_ms: None,
        };
        self.queue.push_front(Queued {
            grant,
            found,
            wanted,
            is_transition: true,
            is_sought: false,
        });
        self.waits_until = None;
    }

    /// `receiveAudio`.
    pub fn receive_audio(&mut self, wanted: bool) {
        self.audio = wanted;
        self.player.receive_audio(wanted);
    }

    /// `receiveVideo`.
    pub fn receive_video(&mut self, wanted: bool) {
        self.video = wanted;
        self.player.receive_video(wanted);
    }

    /// The length of the client's buffer.
    pub fn set_buffer(&mut self, ms: u32) {
        self.buffer_ms = ms;
        self.player.set_buffer(ms);
        self.waits_until = None;
    }

    /// `pause`, at this time of the client.
    pub fn pause(&mut self, is_paused: bool, at_ms: u64) {
        let at = (at_ms > 0).then(|| at_ms.wrapping_sub(self.shift));
        self.player.pause(is_paused, at);
        self.waits_until = None;
    }

    /// `seek`, to this place of the first recording, or time of the client.
    pub fn seek(&mut self, to_ms: u64) {
        if self.is_first {
            self.begins = None;
            self.shift = 0;
        }
        let to = to_ms.wrapping_sub(self.shift);
        // Before the first recording of a playlist there is nothing.
        let to = if to > u64::MAX / 2 { 0 } else { to };
        self.reached = None;
        match self.queue.front_mut().filter(|next| next.is_transition) {
            // The next one begins there.
            Some(next) => {
                next.wanted.start_ms = to;
                next.is_sought = true;
                self.player.end_at(0);
            }
            None => self.player.seek(to),
        }
        self.waits_until = None;
        self.is_asking = false;
    }

    // ----- the live stream

    /// The stream that the client could get live, since it has everything that is recorded.
    pub fn has_caught_up(&self) -> Option<&Grant<Play>> {
        (self.is_live && self.queue.is_empty() && self.reached.is_some()).then_some(&self.grant)
    }

    /// The live stream that it waits for.
    pub fn live(&self) -> Option<&Rc<WatchedStream>> {
        self.live.as_ref().map(|(stream, _)| stream)
    }

    /// The client gets this stream as soon as it has the last frame of the recording.
    pub fn await_live(&mut self, stream: Option<Rc<WatchedStream>>) {
        let bookmark = stream.as_deref().map(WatchedStream::bookmark);
        self.live = stream.zip(bookmark);
    }

    /// The newest frame that the client has, and its time there.
    pub(super) const fn reached(&self) -> Option<(Position, MediaTime)> {
        self.reached
    }

    /// The client was given this frame of the live stream.
    pub(super) const fn note_live(&mut self, at: Position, time: MediaTime) {
        self.reached = Some((at, time));
    }

    /// Whether the client wants sound, and pictures.
    pub(super) const fn wants(&self) -> (bool, bool) {
        (self.audio, self.video)
    }

    /// The client gets the recording again, behind the last frame of the live stream.
    pub fn leave_live(&mut self) {
        self.live = None;
        self.is_live = false;
        self.is_asking = false;
        self.waits_until = None;
        if let Some((at, time)) = self.reached {
            let next = Position {
                seq: at.seq + 1,
                ..at
            };
            let place = time.0.wrapping_sub(self.shift);
            self.time = self.time.max(time);
            self.player.resume_at(next, place);
        }
    }

    // ----- the library

    /// The entry of the segment that is being sent, or loaded.
    pub fn entry(&self) -> Option<recording::Entry> {
        self.player.entry()
    }

    /// The library has, or has not, loaded a segment.
    pub fn handle_content(&mut self, key: &StreamKey, segment: &Segment, loaded: Option<Loaded>) {
        if self.grant.stream() == key {
            self.is_asking = false;
            let (content, permit) = loaded.map(|it| (it.content, it.permit)).unzip();
            self.segment = permit.or(self.segment.take());
            self.player.handle_content(segment, content);
        }
    }

    /// The library has the segments of a fold.
    pub fn handle_unfolded(
        &mut self,
        key: &StreamKey,
        fold: &recording::Entry,
        (entries, permit): (Vec<recording::Entry>, node::budget::Permit),
    ) {
        if self.grant.stream() == key {
            (self.is_asking, self._unfolded) = (false, Some(permit));
            self.player.handle_unfolded(fold, &entries);
        }
    }

    /// The library knows what the recording has now.
    pub fn handle_found(&mut self, key: &StreamKey, found: Found) {
        if self.grant.stream() == key {
            self.is_asking = false;
            self.is_live = found.is_live && self.is_live_wanted;
            self.player.handle_timeline(found.newest, found.is_growing);
        }
    }

    // ----- writing

    /// Writes the next media that the client has room for.
    pub fn write_next(&mut self, transport: &mut Transport) -> Step {
        let now = Instant::now();
        if self.is_asking || self.waits_until.is_some_and(|until| until > now) {
            return Step::Nothing;
        }
        self.waits_until = None;
        match transport {
            Transport::Bytes(bytes) => {
                if !bytes.has_room_for_media() {
                    return Step::Nothing;
                }
                // Other viewers are elsewhere in the recording: nothing that is encoded here is shared.
                let mut writer = Writer::new(bytes.chunk_size());
                let end = loop {
                    match self.player.next(now) {
                        Next::Frame(frame, time) => {
                            if let Some(message) = self.message(&frame, time) {
                                writer.message(&message);
                                bytes.messages.sent += 1;
                            }
                            if writer.len() >= BURST_BYTES {
                                break None;
                            }
                        }
                        end @ (Next::Load(_)
                        | Next::Unfold(_)
                        | Next::Wait(_)
                        | Next::Grow
                        | Next::Renew
                        | Next::Paused
                        | Next::Complete) => break Some(end),
                    }
                };
                while let Some(encoded) = writer.poll_transmit() {
                    bytes.push_media(encoded, None);
                }
                end.map_or(Step::Written, |end| self.step(end))
            }
            Transport::Flows(flows) => {
                if !flows.has_room_for_media(self.id) {
                    return Step::Nothing;
                }
                match self.player.next(now) {
                    Next::Frame(frame, time) => {
                        if let Some(message) = self.message(&frame, time) {
                            // It is never too late for a recording.
                            flows.write_media(&message, Class::Data, false, now);
                        }
                        Step::Written
                    }
                    end @ (Next::Load(_)
                    | Next::Unfold(_)
                    | Next::Wait(_)
                    | Next::Grow
                    | Next::Renew
                    | Next::Paused
                    | Next::Complete) => self.step(end),
                }
            }
        }
    }

    /// The message for a frame at this place of the recording. `None` if it has none of the client's tracks.
    fn message(&mut self, frame: &Frame, time: MediaTime) -> Option<Message> {
        let frame = self.tracks.select(frame)?;
        if let Some(begins) = self.begins.take() {
            self.shift = begins.0.wrapping_sub(time.0);
        }
        let time = MediaTime(time.0.wrapping_add(self.shift));
        self.time = self.time.max(time);
        Some(Message {
            kind: message_kind(frame.kind),
            stream: self.id,
            time: shown_at(&frame, time).wire(),
            payload: frame.payload.clone(),
        })
    }

    fn step(&mut self, end: Next) -> Step {
        match end {
            Next::Frame(..) => Step::Written,
            Next::Load(segment) => {
                self.is_asking = true;
                self.segment = None;
                Step::Load(self.grant.clone(), segment)
            }
            Next::Unfold(fold) => {
                self.is_asking = true;
                Step::Unfold(self.grant.clone(), fold)
            }
            Next::Grow => {
                self.is_asking = true;
                let reached = self.player.reached();
                let time = |(at, place): (_, u64)| (at, MediaTime(place.wrapping_add(self.shift)));
                self.reached = reached.map(time).or(self.reached);
                Step::Grow(self.grant.clone())
            }
            Next::Renew => {
                self.is_asking = true;
                Step::Renew(self.grant.clone())
            }
            Next::Wait(until) => {
                self.waits_until = Some(until);
                Step::Nothing
            }
            Next::Paused => Step::Nothing,
            Next::Complete => self.complete(),
        }
    }

    fn complete(&mut self) -> Step {
        let (ms, bytes) = self.player.played();
        let played = (self.before.0 + ms, self.before.1 + bytes);
        let Some(Queued {
            grant,
            found,
            wanted,
            is_transition,
            is_sought,
        }) = self.queue.pop_front()
        else {
            return Step::Complete(played.0, played.1);
        };
        self.before = played;
        self.grant = grant;
        self.is_live_wanted = wanted.length_ms.is_none();
        self.is_live = found.is_live && self.is_live_wanted;
        self.reached = None;
        self.player = Player::new(found.newest, found.is_growing, wanted);
        self.player.set_buffer(self.buffer_ms);
        self.player.select_tracks(self.tracks);
        self.player.receive_audio(self.audio);
        self.player.receive_video(self.video);
        if is_transition {
            if !is_sought {
                self.player.begin_exactly();
            }
            return Step::Transitioned;
        }
        self.begins = Some(MediaTime(self.time.0 + 1));
        self.is_first = false;
        Step::Switched
    }
}
