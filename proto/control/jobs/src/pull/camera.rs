//! Classifies the end of a session with an RTSP camera, for [`Readers`](super::Readers) and for operators.

use std::time::{Duration, Instant};

use super::readers::{End, Reader, is_busy, refuses_any_reader};
use crate::endpoint::{Endpoint, Host};
use crate::memory::NO_MEMORY;
use crate::wire::Failure;

/// Why a reader does not read a camera.
#[derive(Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// No other reader would succeed.
    Failed(Failure),
    /// Another reader may succeed.
    Unsupported(Failure),
    /// Only the audio needs FFmpeg.
    Audio(Failure),
}

/// One session of one reader.
#[derive(Debug)]
pub struct CameraSession {
    /// Who reads the camera.
    pub reader: Reader,
    /// Set if the session has failed.
    pub end: Option<End>,
    began: Instant,
    /// When the first and the last media came.
    media: Option<(Instant, Instant)>,
}

impl Obstacle {
    /// Classifies an error of the own reader before the first packet. `text` is the message of the RTSP library, and `why` is
    /// the same without secrets.
    #[must_use]
    pub fn of_error(why: &str, status: Option<u16>, text: &str) -> Self {
        match status {
            Some(200..300) => Self::Unsupported(Failure::new("ffmpeg", why)),
            // The library has not understood the challenge, so it has not tried the password.
            Some(401) if text.contains("WWW-Authenticate") => {
                Self::Unsupported(Failure::new("refused", why))
            }
            Some(status) => Self::of_status(why, status),
            None if text.starts_with("Unable to connect") => {
                Self::Failed(Failure::new("unreachable", why))
            }
            None => Self::Unsupported(Failure::new("broken", why)),
        }
    }

    /// Classifies the status with which a camera has refused FFmpeg.
    #[must_use]
    pub fn of_ffmpeg(at: &Endpoint, status: u16) -> Self {
        let refusal = Self::of_status(&format!("{at} answers with {status}"), status);
        // A busy camera does not show that FFmpeg can read it.
        if is_busy(status) {
            Self::Unsupported(refusal.failure())
        } else {
            refusal
        }
    }

    fn of_status(why: &str, status: u16) -> Self {
        let advice = match status {
            401 | 403 => "; check the user and the password",
            404 => "; check the path",
            461 => "; the camera must allow RTP over TCP",
            _ => "",
        };
        let failure = Failure::new("refused", &format!("{why}{advice}"));
        if refuses_any_reader(status) {
            Self::Failed(failure)
        } else {
            Self::Unsupported(failure)
        }
    }

    /// How the session has ended.
    #[must_use]
    pub fn end(&self) -> End {
        match self {
            Self::Failed(failure) if failure.code == "unreachable" => End::Unreached,
            Self::Failed(_) => End::Refused,
            Self::Unsupported(_) => End::Broken,
            Self::Audio(_) => End::Incomplete,
        }
    }

    /// What operators see.
    #[must_use]
    pub fn failure(self) -> Failure {
        let (Self::Failed(failure) | Self::Unsupported(failure) | Self::Audio(failure)) = self;
        failure
    }
}

/// Checks the result of [`Endpoint::redirected`]. `endpoint` is the rule's URL, and `may_reach` applies `jobs.hosts`.
///
/// # Errors
/// No reader may follow the redirect.
pub fn check_redirect(
    endpoint: &Endpoint,
    next: Option<Endpoint>,
    may_reach: impl FnOnce(&Host) -> bool,
) -> Result<Endpoint, Obstacle> {
    let why = match next {
        Some(next) if may_reach(&next.host) => return Ok(next),
        Some(next) => format!("{}, which is not in jobs.hosts", next.host),
        None => "a URL that is not RTSP, or that has lost its encryption".to_owned(),
    };
    let why = format!("{endpoint} redirects to {why}");
    Err(Obstacle::Failed(Failure::new("refused", &why)))
}

impl CameraSession {
    /// A session that begins now.
    #[must_use]
    pub const fn new(reader: Reader, now: Instant) -> Self {
        Self {
            reader,
            end: None,
            began: now,
            media: None,
        }
    }

    /// The reader has delivered video or audio.
    pub fn handle_media(&mut self, now: Instant) {
        self.media.get_or_insert((now, now)).1 = now;
    }

    /// The reader has failed after the camera has accepted it.
    pub fn handle_failure(&mut self, failure: &Failure) {
        // A worker that cannot afford the own reader cannot afford FFmpeg either.
        let is_poor = failure.code == NO_MEMORY && self.reader == Reader::Own;
        self.end = Some(if is_poor { End::Refused } else { End::Broken });
    }

    /// The arguments for [`Readers::handle_end`](super::Readers::handle_end), if the session is closed now.
    #[must_use]
    pub fn outcome(&self, now: Instant) -> (End, Option<Duration>) {
        let heard = self.media.map_or(self.began, |(_, last)| last);
        let closed = End::Closed(now.saturating_duration_since(heard));
        let lasted = self.media.map(|(first, last)| last - first);
        (self.end.unwrap_or(closed), lasted)
    }
}
