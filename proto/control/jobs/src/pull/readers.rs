//! Decides whether Selvage's own reader or FFmpeg reads an RTSP camera.
//!
//! | a session | the next session |
//! |---|---|
//! | of the own reader fails early, or lacks a track | is FFmpeg's, unless FFmpeg has recently failed |
//! | of FFmpeg lasts clearly longer than that one | is FFmpeg's, also after the camera has been down |
//! | of FFmpeg does no better | is the own reader's, which needs far less memory |

use std::time::{Duration, Instant};

use model::Kind;

use super::{CALM, Doubling, WORKED};
use crate::limits::STALL;

/// The first and the longest pause after FFmpeg has done no better. Each try costs a process and a login.
const FFMPEG_PAUSES: Doubling = Doubling::new(10, 600);

/// Who reads a camera.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// Selvage itself.
    Own,
    /// A child process.
    Ffmpeg,
}

/// Why a session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The camera has not accepted the connection.
    Unreached,
    /// The camera would refuse any reader: see [`refuses_any_reader`].
    Refused,
    /// The session has failed in another way.
    Broken,
    /// The own reader gets media, but cannot use all of it.
    Incomplete,
    /// The pull has closed the session, which had delivered no media for this long.
    Closed(Duration),
}

/// What is known of one camera. See the [module](self).
#[derive(Debug)]
pub struct Readers {
    next: Reader,
    /// How long the own reader's last failed session had media. `None` if that reader cannot read the camera at all.
    own_lasted: Option<Duration>,
    /// FFmpeg has done better than that.
    is_proven: bool,
    ffmpeg_at: Option<Instant>,
    pause: Doubling,
}

/// Notices an announced track that gives no frames while the other track does.
#[derive(Debug)]
pub struct Delivery {
    awaits_video: bool,
    awaits_audio: bool,
    has_audio_packets: bool,
    first: Option<Instant>,
}

/// Whether an RTSP status says that the login or the path is wrong, or that the camera is busy.
#[must_use]
pub const fn refuses_any_reader(status: u16) -> bool {
    matches!(status, 401 | 403 | 404) || is_busy(status)
}

/// Whether an RTSP status says that the camera takes no session at present.
#[must_use]
pub const fn is_busy(status: u16) -> bool {
    matches!(status, 453 | 503)
}

impl Default for Readers {
    fn default() -> Self {
        Self {
            next: Reader::Own,
            own_lasted: None,
            is_proven: false,
            ffmpeg_at: None,
            pause: FFMPEG_PAUSES,
        }
    }
}

impl Readers {
    /// The reader of the next session.
    #[must_use]
    pub const fn next(&self) -> Reader {
        self.next
    }

    /// Whether FFmpeg would follow a failure of the own reader.
    #[must_use]
    pub fn may_try_ffmpeg(&self, now: Instant) -> bool {
        self.ffmpeg_at.is_none_or(|at| now >= at)
    }

    /// A session has ended. `lasted` is the time from its first media to its last, if it had any.
    pub fn handle_end(&mut self, reader: Reader, end: End, lasted: Option<Duration>, now: Instant) {
        // A camera that has expired a session may stop sending without closing the connection.
        let end = match end {
            End::Closed(silence) if silence >= STALL / 2 => End::Broken,
            End::Unreached | End::Refused | End::Broken | End::Incomplete | End::Closed(_) => end,
        };
        match reader {
            Reader::Own => self.end_own(end, lasted, now),
            Reader::Ffmpeg => self.end_ffmpeg(end, lasted, now),
        }
    }

    fn end_own(&mut self, end: End, lasted: Option<Duration>, now: Instant) {
        self.own_lasted = match end {
            End::Incomplete => Some(lasted.unwrap_or_default()),
            End::Broken if lasted.is_none_or(|it| it < CALM) => lasted,
            End::Broken | End::Unreached | End::Refused | End::Closed(_) => return,
        };
        if self.may_try_ffmpeg(now) {
            (self.next, self.is_proven) = (Reader::Ffmpeg, false);
        }
    }

    fn end_ffmpeg(&mut self, end: End, lasted: Option<Duration>, now: Instant) {
        let needed = 2 * self.own_lasted.unwrap_or_default() + WORKED;
        if lasted.is_some_and(|it| it >= needed) {
            *self = Self {
                next: Reader::Ffmpeg,
                own_lasted: self.own_lasted,
                is_proven: true,
                ..Self::default()
            };
            return;
        }
        let stays = match end {
            End::Closed(_) => true,
            End::Unreached => self.is_proven,
            // The own reader would only hide the reason, or double the wrong logins.
            End::Refused => self.own_lasted.is_none(),
            End::Broken | End::Incomplete => {
                if !self.is_proven {
                    self.ffmpeg_at = Some(now + self.pause.double());
                }
                false
            }
        };
        if !stays {
            self.next = Reader::Own;
        }
    }
}

impl Delivery {
    /// For a session with these tracks.
    #[must_use]
    pub const fn new(has_video: bool, has_audio: bool) -> Self {
        Self {
            awaits_video: has_video,
            awaits_audio: has_audio,
            has_audio_packets: false,
            first: None,
        }
    }

    /// A packet has come that is audio, or may be. Many cameras announce audio and have no microphone, which FFmpeg cannot change.
    pub const fn handle_audio_packet(&mut self) {
        self.has_audio_packets = true;
    }

    /// Takes the kind of a frame with media. Returns the track that is missing, once.
    pub fn handle_frame(&mut self, kind: Kind, now: Instant) -> Option<Kind> {
        self.awaits_video &= kind != Kind::Video;
        self.awaits_audio &= kind != Kind::Audio;
        if now < *self.first.get_or_insert(now) + STALL {
            return None;
        }
        let video = std::mem::take(&mut self.awaits_video);
        let audio = std::mem::take(&mut self.awaits_audio) && self.has_audio_packets;
        (video.then_some(Kind::Video)).or(audio.then_some(Kind::Audio))
    }
}
