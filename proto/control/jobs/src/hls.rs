//! Reads an HLS source: decides what to request and when, and turns the responses into frames in real time.
//!
//! ```text
//!  multivariant playlist ─┬─▶ Lane of the variant ─────────┬─▶ Pacer ─▶ frames
//!                         └─▶ Lane of its audio rendition ─┘
//!  Lane: media playlist ─▶ key, init segment, segment ─▶ Demuxer
//! ```
//!
//! The driver sends the requests, under the rules of a [`Session`]. Frames keep the source's times: the pacer only decides when
//! they are passed on. A URL that has no playlist is read by [`mod@file`].

mod cursor;
mod demuxer;
pub mod file;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod lane;
pub mod limits;
mod pacer;
mod playlist;
mod range;
mod session;
#[cfg(test)]
mod tests;
mod variant;

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

use model::{Class, FourCc, Frame, MediaTime};
pub use url::Url;

pub use self::cursor::Cursor;
use self::lane::{Lane, Role};
use self::limits::{AUDIO_WAIT, CATCH_UP_PERCENT};
use self::pacer::Pacer;
use self::playlist::Playlist;
pub use self::range::{Window, range_header};
pub use self::session::{Hop, Session};
use self::variant::Choice;
pub use self::variant::is_name as is_variant_name;

/// Identifies a request. A lane has at most one request for its playlist and one for other files at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    is_audio: bool,
    is_playlist: bool,
    /// The number of variants that were given up before the request. [`Source::poll`] sets it.
    variant: usize,
}

/// A GET request. Each one gets exactly one [`Source::handle`].
#[derive(Clone, PartialEq, Eq)]
pub struct Request {
    /// For [`Source::handle`].
    pub id: RequestId,
    /// It may have secrets.
    pub url: Url,
    /// The bytes that are wanted, unless it is the whole file.
    pub range: Option<Range<u64>>,
    /// A longer body is a fault.
    pub bytes_max: usize,
    /// How long the server may send nothing.
    pub timeout: Duration,
}

/// A successful response.
pub struct Response {
    /// The URL after all redirects.
    pub url: Url,
    /// The bytes that were wanted.
    pub body: Vec<u8>,
}

/// Why a request or the source has failed. The text has no secret: of a URL it names only the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// A [`Failure::code`](crate::wire::Failure::code).
    pub code: &'static str,
    /// The reason.
    pub text: String,
    /// The request is not repeated, and the attempt ends.
    pub is_final: bool,
}

/// What the driver must do.
#[derive(Clone, PartialEq, Eq)]
pub enum Action {
    /// Sends a request.
    Fetch(Request),
    /// Passes a frame on.
    Frame(Frame),
    /// Tells operators that media is missing, and why.
    Skipped(String),
    /// Tells operators of a variant that is left out.
    Notice(String),
    /// Tells operators what the demuxer leaves out.
    LeftOut(remux::Notice),
    /// The source has ended in order, or has failed.
    End(Result<(), Fault>),
    /// Waits for a response, or until this time.
    Wait(Option<Instant>),
}

/// See the [module](self). One connection of a pull.
pub struct Source {
    /// The variants that are tried if the present one gives no frame. The next one is last.
    spares: Vec<Choice>,
    given_up: usize,
    /// What earlier connections have published.
    published: Cursor,
    main: Lane,
    audio: Option<Lane>,
    pacer: Pacer,
    /// Since when the first frame has been waiting for the audio rendition.
    awaits_audio: Option<Instant>,
    /// The position of the first frame of the variant.
    first: Option<i64>,
    /// The audio configuration that was passed on last, and whether no frame has followed it yet.
    audio_config: Option<Frame>,
    is_changing: bool,
    actions: VecDeque<Action>,
}

impl Fault {
    /// A fault after which the request may be repeated.
    #[must_use]
    pub fn new(code: &'static str, text: impl Into<String>) -> Self {
        Self {
            code,
            text: text.into(),
            is_final: false,
        }
    }

    /// A fault that another try would not cure.
    #[must_use]
    pub fn fatal(code: &'static str, text: impl Into<String>) -> Self {
        Self {
            is_final: true,
            ..Self::new(code, text)
        }
    }

    /// The fault of a response with this status.
    #[must_use]
    pub fn of_status(status: u16) -> Self {
        let code = match status {
            404 | 410 => "absent",
            400..500 => "refused",
            _ => "broken",
        };
        Self::new(code, format!("HTTP status {status}"))
    }

    /// Names the file that has the fault.
    #[must_use]
    pub fn of(self, file: &str) -> Self {
        let text = format!("{file}: {}", self.text);
        Self { text, ..self }
    }
}

impl Source {
    /// Begins with the response for the rule's URL. `variant` is the rule's setting, and `published` is the last
    /// [`Self::cursor`] of this URL.
    ///
    /// # Errors
    /// The playlist cannot be used, or lacks the variant.
    pub fn new(
        first: &Response,
        variant: &str,
        published: Cursor,
        now: Instant,
    ) -> Result<Self, Fault> {
        let mut source = Self {
            spares: Vec::new(),
            given_up: 0,
            published,
            main: Lane::new(first.url.clone(), Role::Whole, published, now),
            audio: None,
            pacer: Pacer::default(),
            awaits_audio: None,
            first: None,
            audio_config: None,
            is_changing: false,
            actions: VecDeque::new(),
        };
        match playlist::read(&first.body)? {
            Playlist::Media(media) => source.main.follow(media, now, &mut source.actions),
            Playlist::Multivariant(all) => {
                source.spares = variant::choose(&all, &first.url, variant)?;
                source.take_spare(now);
            }
        }
        Ok(source)
    }

    /// How far the source has been published.
    #[must_use]
    pub const fn cursor(&self) -> Cursor {
        self.main.cursor()
    }

    /// Bytes of playlists, segments and frames.
    #[must_use]
    pub fn held(&self) -> usize {
        self.main.held() + self.audio.as_ref().map_or(0, Lane::held)
    }

    /// The number of damaged frames that were dropped.
    #[must_use]
    pub fn damaged(&self) -> u64 {
        self.main.damaged() + self.audio.as_ref().map_or(0, Lane::damaged)
    }

    /// A request has ended.
    pub fn handle(&mut self, id: RequestId, result: Result<Response, Fault>, now: Instant) {
        if id.variant != self.given_up {
            return;
        }
        let lane = match id.is_audio {
            true => self.audio.as_mut(),
            false => Some(&mut self.main),
        };
        match lane {
            Some(lane) if id.is_playlist => lane.handle_playlist(result, now, &mut self.actions),
            Some(lane) => lane.handle_file(result, now, &mut self.actions),
            None => {}
        }
    }

    /// The next thing to do. Do not call it after [`Action::End`].
    pub fn poll(&mut self, now: Instant) -> Action {
        loop {
            self.advance(now);
            if let Some(mut action) = self.actions.pop_front() {
                if let Action::Fetch(request) = &mut action {
                    request.id.variant = self.given_up;
                }
                return action;
            }
            if let Some(action) = self.next_frame(now) {
                return action;
            }
        }
    }

    fn take_spare(&mut self, now: Instant) {
        let Some(choice) = self.spares.pop() else {
            return;
        };
        let role = choice.audio.as_ref().map_or(Role::Whole, |_| Role::Video);
        self.main = Lane::new(choice.url, role, self.published, now);
        self.audio = (choice.audio).map(|url| Lane::new(url, Role::Audio, Cursor::default(), now));
    }

    /// Lets the lanes send requests and demultiplex, and ends the source if they cannot go on.
    fn advance(&mut self, now: Instant) {
        self.main.advance(now, &mut self.actions);
        if let Some(fault) = self.main.failure(now) {
            let is_unreadable = self.main.joined().is_none() || self.main.has_only_skipped();
            if fault.is_final || !is_unreadable || self.spares.is_empty() {
                return self.actions.push_back(Action::End(Err(fault)));
            }
            let notice = format!("the next variant is tried: {}", fault.text);
            self.actions.push_back(Action::Notice(notice));
            self.actions.retain(|it| !matches!(it, Action::Fetch(_)));
            self.given_up += 1;
            self.take_spare(now);
            return self.main.advance(now, &mut self.actions);
        }
        let Some((audio, joined)) = self.audio.as_mut().zip(self.main.joined()) else {
            return;
        };
        self.main.queue.position(&mut self.pacer);
        audio.accompany(joined, self.pacer.video_ms());
        audio.advance(now, &mut self.actions);
        match audio.failure(now).map(|it| it.of("the audio rendition")) {
            Some(fault) if fault.is_final => self.actions.push_back(Action::End(Err(fault))),
            Some(fault) => {
                audio.try_again(now);
                self.actions.push_back(Action::Skipped(fault.text));
            }
            None => {}
        }
    }

    /// `None` if a frame was dropped or an action was queued.
    fn next_frame(&mut self, now: Instant) -> Option<Action> {
        let lanes = std::iter::once(&self.main).chain(&self.audio);
        let deadline = lanes.filter_map(|lane| lane.deadline(now)).min();
        let wait = |until: Instant| Some(Action::Wait(deadline.into_iter().chain([until]).min()));
        let queue = &mut self.main.queue;
        let mut is_joined = self.audio.is_some() && queue.precedes_rendition(self.is_changing);
        if let Some(present) = self.audio_config.as_ref().filter(|_| !is_joined) {
            queue.join_changes(self.audio.as_mut().map(|it| &mut it.queue), present);
            is_joined = self.audio.is_some() && queue.precedes_rendition(false);
        }
        let main = self.main.queue.position(&mut self.pacer);
        if self.first.is_none() {
            let Some(position) = main else {
                return Some(self.idle(deadline));
            };
            if let Some(audio) = &self.audio {
                let until = *self.awaits_audio.get_or_insert(now) + AUDIO_WAIT;
                if audio.queue.front().is_none() && !audio.is_done() && now < until {
                    return wait(until);
                }
                let video = self.main.queue.front().map(|it| it.codec);
                let audio = audio.queue.front().map_or(FourCc(*b"mp4a"), |it| it.codec);
                let time = self.main.queue.front().map_or(MediaTime(0), |it| it.time);
                let metadata = remux::metadata(video, Some(audio), time);
                self.actions.push_back(Action::Frame(metadata));
            }
            self.first = Some(position);
            return None;
        }
        let audio = self.audio.as_mut().filter(|_| !is_joined);
        let audio = audio.and_then(|lane| Some((lane.queue.position(&mut self.pacer)?, lane)));
        let (position, lane, is_main) = match (main, audio) {
            (Some(main), Some((audio, lane))) if audio < main => (audio, lane, false),
            (None, Some((audio, lane))) => (audio, lane, false),
            (Some(main), _) => (main, &mut self.main, true),
            (None, None) => return Some(self.idle(deadline)),
        };
        // The rendition is joined a segment early, since the playlists do not say which segments belong together.
        let is_early = lane.has_joined_live() && self.first.is_some_and(|it| position < it);
        if is_early && !is_main && lane.queue.front()?.class != Class::Config {
            lane.queue.pop();
            return None;
        }
        if !is_early && let Some(due) = self.pacer.due(position, now) {
            return wait(due);
        }
        let speed = if lane.is_behind() {
            CATCH_UP_PERCENT
        } else {
            100
        };
        if !is_early {
            self.pacer.pass(position, speed, now);
        }
        let frame = lane.queue.pop()?;
        let is_config = pacer::is_audio_config(&frame);
        self.is_changing = is_config || self.is_changing && frame.class == Class::Config;
        if is_config {
            self.audio_config = Some(frame.clone());
        }
        Some(Action::Frame(frame))
    }

    fn idle(&self, deadline: Option<Instant>) -> Action {
        let is_audio_done = self.first.is_none() || self.audio.as_ref().is_none_or(Lane::is_idle);
        match self.main.is_done() && is_audio_done {
            true => Action::End(Ok(())),
            false => Action::Wait(deadline),
        }
    }
}
