//! One media playlist: reloads it, downloads its segments in order, and demultiplexes them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Class, Frame, Kind};
use url::Url;

use super::cursor::{Cursor, Join, Relation};
use super::demuxer::{self, Container, Demuxer, Download};
use super::limits::{
    BEHIND_TARGETS, INIT_BYTES_MAX, PLAYLIST_BYTES_MAX, PREFETCH, PREFETCH_BYTES, RETRY_PAUSES,
    SEGMENT_BYTES_MAX, SKIPS_MAX, STALE_TARGETS,
};
use super::pacer::{Queue, STEADY_MS};
use super::playlist::{self, File, Key, Media, Playlist, Segment};
use super::session::resolve;
use super::{Action, Fault, Request, RequestId, Response};
use crate::limits::STALL;

/// The least and the longest pause between two requests for a playlist.
const RELOAD_MIN: Duration = Duration::from_millis(250);
const RELOAD_MAX: Duration = Duration::from_secs(5);

/// The longest pause while the lane has nothing to download.
const STARVED_RELOAD: Duration = Duration::from_secs(1);

/// How long a server may be silent about a segment, at least. It may take a target duration, up to [`STALL`].
const TIMEOUT_MIN: Duration = Duration::from_secs(3);

/// Segments that wait to be demultiplexed, whatever their durations are.
const PREFETCH_SEGMENTS: usize = 8;

/// Bytes of the response for a key. It has 16, unless it is an error page.
const KEY_BYTES_MAX: usize = 4 << 10;

/// The tracks that a lane gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Whole,
    /// A variant whose audio is in another playlist.
    Video,
    Audio,
}

/// What precedes a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Seam {
    /// The clock or the codecs may change.
    is_discontinuous: bool,
    /// The duration of segments that are missing.
    missing: Option<Duration>,
}

/// A segment that waits to be demultiplexed.
struct Ready {
    number: u64,
    duration: Duration,
    seam: Seam,
    download: Download,
}

/// The file that a request is for.
enum Wanted {
    Key(String),
    Init(Arc<File>),
    Segment,
}

pub(super) struct Lane {
    role: Role,
    url: Url,
    /// The URL of the last playlist after its redirects.
    base: Url,
    /// Moves with the downloads.
    cursor: Cursor,
    /// The number after the last segment that has been demultiplexed.
    published: Option<u64>,
    /// Where the lane has joined; for an audio rendition, where its variant has.
    join: Option<Join>,
    /// For an audio rendition, the time that its variant has reached.
    video_ms: Option<i64>,
    has_playlist: bool,
    has_ended: bool,
    target: Duration,
    /// When the playlist is requested; `None` while a request runs, and after its end.
    reload_at: Option<Instant>,
    /// Since when a stale playlist of an audio rendition has been reported.
    tolerated: Option<Instant>,
    /// Why the last request for the playlist has failed, and whether the one before it has failed, too.
    playlist_fault: Option<(Fault, bool)>,
    /// The segments from the cursor on, their duration, and their bytes.
    listed: VecDeque<Segment>,
    listed_duration: Duration,
    listed_bytes: usize,
    /// The running request, and the segment that needs it.
    loading: Option<(Wanted, Segment)>,
    /// The failed requests for the next segment, and when the next one is sent.
    retry: Option<(usize, Instant)>,
    /// Segments in a row that could not be read, and the last reason.
    skipped: Option<(u32, Fault)>,
    fatal: Option<Fault>,
    /// The last keys by their URIs. An init segment may have another key than the segments.
    keys: VecDeque<(String, [u8; 16])>,
    /// The present init segment, and its bytes until a segment has taken them.
    init: Option<(Arc<File>, Option<Bytes>)>,
    seam: Seam,
    ready: VecDeque<Ready>,
    demuxer: Demuxer,
    /// The demuxer has been told that the next segment does not continue the last one.
    is_flushed: bool,
    needs_key_frame: bool,
    /// The longest pause before the next video frame and the next audio frame, if they follow a seam.
    pauses_ms: [Option<i64>; 2],
    pub(super) queue: Queue,
}

impl Lane {
    pub(super) fn new(url: Url, role: Role, cursor: Cursor, now: Instant) -> Self {
        Self {
            role,
            base: url.clone(),
            url,
            cursor,
            published: cursor.next,
            join: None,
            video_ms: None,
            has_playlist: false,
            has_ended: false,
            target: Duration::ZERO,
            reload_at: Some(now),
            tolerated: None,
            playlist_fault: None,
            listed: VecDeque::new(),
            listed_duration: Duration::ZERO,
            listed_bytes: 0,
            loading: None,
            retry: None,
            skipped: None,
            fatal: None,
            keys: VecDeque::new(),
            init: None,
            seam: Seam::default(),
            ready: VecDeque::new(),
            demuxer: Demuxer::default(),
            is_flushed: true,
            needs_key_frame: true,
            pauses_ms: [None; 2],
            queue: Queue::default(),
        }
    }

    /// The cursor for the next connection. It does not count segments that were only downloaded.
    pub(super) const fn cursor(&self) -> Cursor {
        let mut cursor = self.cursor;
        cursor.next = self.published;
        cursor
    }

    pub(super) const fn joined(&self) -> Option<Join> {
        self.join
    }

    /// Tells an audio rendition where its variant has joined, and the time of the video.
    pub(super) const fn accompany(&mut self, join: Join, video_ms: Option<i64>) {
        (self.join, self.video_ms) = (Some(join), video_ms);
    }

    /// Whether segments were requested, and none of them could be read.
    pub(super) const fn has_only_skipped(&self) -> bool {
        self.skipped.is_some() && self.demuxer.container.is_none()
    }

    pub(super) fn has_joined_live(&self) -> bool {
        self.role == Role::Audio && self.join != Some(Join::Vod)
    }

    pub(super) fn held(&self) -> usize {
        self.listed_bytes + self.ready_bytes() + self.demuxer.held() + self.queue.held()
    }

    pub(super) const fn damaged(&self) -> u64 {
        self.demuxer.damaged()
    }

    /// Whether the lane has nothing to download or to pass on at present.
    pub(super) fn is_idle(&self) -> bool {
        self.listed.is_empty()
            && self.loading.is_none()
            && self.ready.is_empty()
            && self.queue.front().is_none()
    }

    pub(super) fn is_done(&self) -> bool {
        self.has_ended && self.is_idle()
    }

    /// Whether a live playlist is so far ahead that the lane should catch up.
    pub(super) fn is_behind(&self) -> bool {
        let waiting = self.listed_duration + self.ready_duration();
        self.role != Role::Audio && !self.has_ended && waiting > BEHIND_TARGETS * self.target
    }

    /// When the lane has something to do without a response.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let times = [
            self.reload_at,
            self.retry.map(|(_, at)| at),
            self.stale_at(),
        ];
        times.into_iter().flatten().filter(|at| *at > now).min()
    }

    /// Why the lane cannot go on. Unless that is final, the lane first passes on what it has.
    pub(super) fn failure(&self, now: Instant) -> Option<Fault> {
        if self.fatal.is_some() {
            return self.fatal.clone();
        }
        let skipped = self.skipped.as_ref().filter(|(count, _)| {
            let has_nothing = self.is_done() && self.demuxer.container.is_none();
            *count >= SKIPS_MAX && self.ready.is_empty() && self.queue.front().is_none()
                || has_nothing
        });
        if let Some((_, fault)) = skipped {
            return Some(fault.clone());
        }
        let playlist_fault = self.playlist_fault.as_ref().filter(|(_, again)| *again);
        let playlist_fault = playlist_fault.map(|(fault, _)| fault);
        if !self.has_playlist {
            return playlist_fault.cloned();
        }
        if self.is_done() && self.demuxer.container.is_none() && self.role != Role::Audio {
            let why = "the playlist has ended, and has no segment that is new";
            return Some(Fault::new("absent", why));
        }
        self.stale_at().filter(|at| *at <= now && self.is_idle())?;
        let seconds = self.stale_after().as_secs();
        let why = format!("the playlist is stale: it has had no new segment for {seconds} s");
        Some((playlist_fault.cloned()).unwrap_or_else(|| Fault::new("stalled", why)))
    }

    /// Goes on after a failure. Video does not end with its audio rendition, which may recover.
    pub(super) fn try_again(&mut self, now: Instant) {
        (self.skipped, self.playlist_fault, self.tolerated) = (None, None, Some(now));
        if !self.has_playlist {
            self.reload_at = Some(now + RELOAD_MAX);
        }
    }

    /// Demultiplexes some frames, and sends the requests that are due.
    pub(super) fn advance(&mut self, now: Instant, actions: &mut VecDeque<Action>) {
        if self.reload_at.take_if(|at| *at <= now).is_some() {
            actions.push_back(Action::Fetch(Request {
                id: self.request_id(true),
                url: self.url.clone(),
                range: None,
                bytes_max: PLAYLIST_BYTES_MAX,
                timeout: STALL,
            }));
        }
        self.demultiplex(actions);
        self.download(now, actions);
        // Gaps may have been all that was left.
        self.demultiplex(actions);
    }

    // ----- the playlist

    pub(super) fn handle_playlist(
        &mut self,
        result: Result<Response, Fault>,
        now: Instant,
        actions: &mut VecDeque<Action>,
    ) {
        let read = result
            .map_err(|it| it.of("the playlist"))
            .and_then(|response| match playlist::read(&response.body)? {
                Playlist::Media(media) => Ok((media, response.url)),
                Playlist::Multivariant(_) => Err(Fault::new(
                    "broken",
                    "the playlist of a variant lists further variants",
                )),
            });
        match read {
            Ok((media, url)) => {
                self.base = url;
                self.follow(media, now, actions);
            }
            Err(fault) if fault.is_final => self.fatal = Some(fault),
            Err(fault) => {
                self.playlist_fault = Some((fault, self.playlist_fault.is_some()));
                self.reload_at = Some(now + STARVED_RELOAD);
            }
        }
    }

    pub(super) fn follow(&mut self, media: Media, now: Instant, actions: &mut VecDeque<Action>) {
        let is_first = !std::mem::replace(&mut self.has_playlist, true);
        (self.playlist_fault, self.has_ended) = (None, media.has_ended);
        self.target = media.target.max(Duration::from_secs(1));
        if is_first && self.role != Role::Audio && self.cursor.is_vod(&media) {
            (self.join, self.cursor, self.published) = (Some(Join::Vod), Cursor::default(), None);
        }
        let relation = self.cursor.follow(&media, now);
        if is_first || self.cursor.next.is_none() {
            self.begin(&media);
        }
        match relation {
            Relation::Continues => {}
            Relation::Missed(_) if is_first => {}
            Relation::Missed(count) => {
                let why = format!("{count} segments have left the playlist before they were read");
                actions.push_back(Action::Skipped(why));
                self.interrupt();
            }
            Relation::Restarted => {
                self.published = self.cursor.next;
                self.interrupt();
            }
        }
        let last = media.segments.last().map_or(self.target, |it| it.duration);
        let next = self.cursor.next.unwrap_or_default();
        self.listed = media
            .segments
            .into_iter()
            .filter(|it| it.number >= next)
            .collect();
        self.listed.shrink_to_fit();
        self.listed_duration = self.listed.iter().map(|it| it.duration).sum();
        self.listed_bytes = self.listed.iter().map(Segment::bytes).sum();
        // RFC 8216, 6.3.4. A lane that has just caught up asks more often, since it has no reserve.
        let pause = match self.cursor.changed() == Some(now) && self.listed.len() > 1 {
            true => last.min(RELOAD_MAX),
            false if self.is_idle() => (last / 2).min(STARVED_RELOAD),
            false => (last / 2).min(RELOAD_MAX),
        };
        self.reload_at = (!self.has_ended).then(|| now + pause.max(RELOAD_MIN));
    }

    /// Chooses the first segment.
    fn begin(&mut self, media: &Media) {
        let after = |number: u64| {
            let later = media.segments.iter().filter(|it| it.number >= number);
            later.map(|it| it.duration).sum()
        };
        let start = match (self.join, self.role) {
            (Some(Join::Vod), _) => media.first,
            (Some(Join::Live(lead)), Role::Audio) => {
                let mut left = lead + self.target;
                let mut earlier = media.segments.iter().rev();
                let start = earlier.find(|it| {
                    left = left.saturating_sub(it.duration);
                    left.is_zero()
                });
                start.map_or(media.first, |it| it.number)
            }
            _ => {
                let start = media.live_start().max(self.cursor.next.unwrap_or_default());
                self.join = Some(Join::Live(after(start)));
                start
            }
        };
        // An empty playlist does not show the numbers of its source yet.
        if !media.segments.is_empty() {
            self.cursor.next = Some(start);
        }
    }

    /// The next segment is unrelated to the last one.
    fn interrupt(&mut self) {
        self.seam = Seam {
            is_discontinuous: true,
            missing: Some(Duration::ZERO),
        };
        (self.init, self.retry) = (None, None);
        self.keys.clear();
    }

    fn stale_after(&self) -> Duration {
        (STALE_TARGETS * self.target).max(STALL)
    }

    fn stale_at(&self) -> Option<Instant> {
        let changed = self.cursor.changed().max(self.tolerated);
        let changed = changed.filter(|_| self.has_playlist && !self.has_ended)?;
        Some(changed + self.stale_after())
    }

    // ----- downloads

    const fn request_id(&self, is_playlist: bool) -> RequestId {
        RequestId {
            is_audio: matches!(self.role, Role::Audio),
            is_playlist,
            variant: 0,
        }
    }

    fn ready_bytes(&self) -> usize {
        self.ready.iter().map(|it| it.download.data.len()).sum()
    }

    fn ready_duration(&self) -> Duration {
        self.ready.iter().map(|it| it.duration).sum()
    }

    /// Requests the next file that the first listed segment needs.
    fn download(&mut self, now: Instant, actions: &mut VecDeque<Action>) {
        while self.loading.is_none()
            && self.fatal.is_none()
            && self.retry.is_none_or(|(_, at)| at <= now)
            && self
                .skipped
                .as_ref()
                .is_none_or(|(count, _)| *count < SKIPS_MAX)
            && self.ready.len() < PREFETCH_SEGMENTS
            && self.ready_duration() < PREFETCH
            && self.ready_bytes() < PREFETCH_BYTES
            && let Some(segment) = self.listed.front().cloned()
        {
            if segment.is_gap || segment.file.range.as_ref().is_some_and(|it| it.is_empty()) {
                self.pass_over(&segment);
                continue;
            }
            match self.request(&segment) {
                Ok((wanted, request)) => {
                    self.loading = Some((wanted, segment));
                    actions.push_back(Action::Fetch(request));
                }
                Err(fault) => self.handle_fault(&segment, fault, now, actions),
            }
        }
    }

    fn request(&self, segment: &Segment) -> Result<(Wanted, Request), Fault> {
        // An encoder that restarts may write another init segment under the same name.
        let is_known = |init: &&Arc<File>| {
            self.init.as_ref().is_some_and(|(known, bytes)| {
                known == *init && (bytes.is_some() || !segment.is_discontinuous)
            })
        };
        let init = segment.init.as_ref().filter(|it| !is_known(it));
        let file = init.map_or(&segment.file, |it| it);
        let (wanted, uri, range, bytes_max) = match (file.key.as_deref(), init) {
            (Some(Key::Unsupported(method)), _) => {
                let why = format!("it is encrypted with {method}; only AES-128 is supported");
                return Err(Fault::fatal("refused", why));
            }
            (Some(Key::Aes128 { uri, .. }), _) if self.key(uri).is_none() => {
                (Wanted::Key(uri.clone()), uri, &None, KEY_BYTES_MAX)
            }
            (_, Some(init)) => (
                Wanted::Init(init.clone()),
                &file.uri,
                &file.range,
                INIT_BYTES_MAX,
            ),
            (_, None) => (Wanted::Segment, &file.uri, &file.range, SEGMENT_BYTES_MAX),
        };
        let request = Request {
            id: self.request_id(false),
            url: resolve(&self.base, uri)?,
            range: range.clone(),
            bytes_max,
            timeout: self.target.clamp(TIMEOUT_MIN, STALL),
        };
        Ok((wanted, request))
    }

    fn key(&self, uri: &str) -> Option<&[u8; 16]> {
        self.keys.iter().find(|it| it.0 == uri).map(|it| &it.1)
    }

    pub(super) fn handle_file(
        &mut self,
        result: Result<Response, Fault>,
        now: Instant,
        actions: &mut VecDeque<Action>,
    ) {
        let Some((wanted, segment)) = self.loading.take() else {
            return;
        };
        // The cursor may have moved meanwhile.
        if self.cursor.next != Some(segment.number) {
            return;
        }
        let name = match wanted {
            Wanted::Key(_) => Some("its key"),
            Wanted::Init(_) => Some("its init segment"),
            Wanted::Segment => None,
        };
        if let Err(fault) = result.and_then(|it| self.accept(wanted, &segment, it.body)) {
            let fault = name.into_iter().fold(fault, Fault::of);
            self.handle_fault(&segment, fault, now, actions);
        }
    }

    fn accept(&mut self, wanted: Wanted, segment: &Segment, body: Vec<u8>) -> Result<(), Fault> {
        match wanted {
            Wanted::Key(uri) => {
                let key = <[u8; 16]>::try_from(body);
                let key = key.map_err(|_| Fault::new("broken", "it does not have 16 bytes"))?;
                self.keys.truncate(1);
                self.keys.push_front((uri, key));
            }
            Wanted::Init(file) => {
                let (_, data) = self.open(&file, segment.number, body)?;
                self.init = Some((file, Some(data)));
            }
            Wanted::Segment => {
                let (container, data) = self.open(&segment.file, segment.number, body)?;
                let init = self.init.as_mut().and_then(|(_, bytes)| bytes.take());
                let download = Download {
                    container,
                    data,
                    offset: segment.file.range.as_ref().map_or(0, |it| it.start),
                    init,
                };
                self.step_over(segment);
                self.skipped = None;
                self.ready.push_back(Ready {
                    number: segment.number,
                    duration: segment.duration,
                    seam: std::mem::take(&mut self.seam),
                    download,
                });
            }
        }
        Ok(())
    }

    /// Decrypts a file, and checks that it is media.
    fn open(
        &mut self,
        file: &File,
        number: u64,
        mut body: Vec<u8>,
    ) -> Result<(Container, Bytes), Fault> {
        if let Some(Key::Aes128 { uri, iv }) = file.key.as_deref()
            && let Some(key) = self.key(uri)
        {
            demuxer::decrypt(&mut body, key, iv.unwrap_or(number.into()));
        }
        let Some(container) = Container::detect(&body) else {
            // The server may have replaced the key under the same URI.
            self.keys.clear();
            let why = match file.key {
                Some(_) => "its key does not decrypt it",
                None => "it is not MPEG-TS, MP4 or packed audio",
            };
            return Err(Fault::new("broken", why));
        };
        Ok((container, body.into()))
    }

    fn handle_fault(
        &mut self,
        segment: &Segment,
        fault: Fault,
        now: Instant,
        actions: &mut VecDeque<Action>,
    ) {
        let fault = fault.of("a segment");
        // A request that has timed out has used up the time of two.
        let failures = self.retry.map_or(0, |(count, _)| count);
        let cost = 1 + usize::from(fault.code == "stalled");
        if fault.is_final {
            self.fatal = Some(fault);
        } else if let Some(pause) = RETRY_PAUSES.get(failures) {
            self.retry = Some((failures + cost, now + *pause));
        } else {
            actions.push_back(Action::Skipped(fault.text.clone()));
            let count = self.skipped.take().map_or(0, |(count, _)| count);
            self.skipped = Some((count + 1, fault));
            self.pass_over(segment);
        }
    }

    /// Leaves a segment out.
    fn pass_over(&mut self, segment: &Segment) {
        self.step_over(segment);
        *self.seam.missing.get_or_insert_default() += segment.duration;
        self.init.take_if(|_| segment.is_discontinuous);
    }

    /// Moves the cursor after a segment.
    fn step_over(&mut self, segment: &Segment) {
        if let Some(listed) = self.listed.pop_front_if(|it| it.number == segment.number) {
            self.listed_duration -= listed.duration;
        }
        (self.cursor.next, self.retry) = (Some(segment.number + 1), None);
        self.seam.is_discontinuous |= segment.is_discontinuous;
    }

    // ----- frames

    fn demultiplex(&mut self, actions: &mut VecDeque<Action>) {
        let wants = |queue: &Queue| queue.has_room() || queue.looks_for_change();
        while wants(&self.queue) && (self.role != Role::Audio || self.video_ms.is_some()) {
            if let Some(frame) = self.demuxer.poll() {
                self.enqueue(frame);
                continue;
            } else if !self.queue.has_room() {
                break;
            }
            let is_last = self.has_ended && self.listed.is_empty() && self.loading.is_none();
            let is_apart = self.ready.front().map_or(is_last, |it| {
                it.seam != Seam::default() || Some(it.download.container) != self.demuxer.container
            });
            if is_apart && !std::mem::replace(&mut self.is_flushed, true) {
                self.demuxer.finish();
            } else if let Some(ready) = self.ready.pop_front() {
                self.begin_segment(ready, actions);
            } else {
                break;
            }
        }
        while let Some(notice) = self.demuxer.poll_notice() {
            actions.push_back(Action::LeftOut(notice));
        }
    }

    fn begin_segment(&mut self, ready: Ready, actions: &mut VecDeque<Action>) {
        let Ready { seam, .. } = ready;
        self.is_flushed = false;
        if self.join != Some(Join::Vod) {
            self.published = Some(ready.number + 1);
        }
        self.needs_key_frame |= seam.missing.is_some();
        // A gap keeps its length only if another lane goes on during it.
        let missing = seam.missing.filter(|_| self.role != Role::Whole);
        if seam != Seam::default() {
            let kept = missing.filter(|_| !seam.is_discontinuous);
            self.pauses_ms = [Some(kept.map_or(STEADY_MS, |it| self.pause_ms(it))); 2];
        }
        if let Err(fault) = self.demuxer.begin(ready.download) {
            let fault = fault.of("a segment");
            actions.push_back(Action::Skipped(fault.text));
            self.needs_key_frame = true;
        }
    }

    /// The longest pause between frames, if segments of this duration are missing between them.
    fn pause_ms(&self, missing: Duration) -> i64 {
        let ms = (self.target + missing).as_millis();
        i64::from(u32::try_from(ms).unwrap_or(u32::MAX)) + STEADY_MS
    }

    fn enqueue(&mut self, mut frame: Frame) {
        let is_wanted = match self.role {
            Role::Whole => true,
            Role::Video => frame.kind == Kind::Video,
            Role::Audio => frame.kind == Kind::Audio,
        };
        self.needs_key_frame &= frame.class != Class::Key;
        if !is_wanted || frame.class == Class::Delta && self.needs_key_frame {
            return;
        }
        // The readers of both lanes may have begun on different sides of a wrap of the clock.
        if let Some(video) = self
            .video_ms
            .filter(|_| self.demuxer.container != Some(Container::Mp4))
        {
            const PERIOD: i128 = 1 << 33;
            let time = i128::from(frame.time.0);
            let periods = ((i128::from(video) - time) * 90 + PERIOD / 2).div_euclid(PERIOD);
            frame.time.0 = u64::try_from(time + periods * PERIOD / 90).unwrap_or(frame.time.0);
        }
        let pause = &mut self.pauses_ms[usize::from(frame.kind == Kind::Audio)];
        let pause = pause.take_if(|_| frame.class != Class::Config);
        let pause = pause.unwrap_or_else(|| self.pause_ms(Duration::ZERO));
        self.queue.push(frame, pause);
    }
}

impl Segment {
    /// An estimate of its memory. Keys and init segments may differ for each segment.
    fn bytes(&self) -> usize {
        let key = match self.file.key.as_deref() {
            Some(Key::Aes128 { uri, .. }) => uri.len(),
            Some(Key::Unsupported(_)) | None => 0,
        };
        let init = self.init.as_ref().map_or(0, |it| it.uri.len());
        size_of::<Self>() + self.file.uri.len() + (key + init).min(256)
    }
}
