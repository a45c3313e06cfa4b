//! When a pull gives up an SRT connection that is alive, but brings no media.

use std::time::{Duration, Instant};

use model::Kind;
use remux::Notice;

use crate::endpoint::Endpoint;
use crate::wire::Failure;

/// How long a connection may take for its first frame. A pull waits for ever for a listener, and a caller without media
/// must not keep the encoder out.
const FIRST_FRAME: Duration = Duration::from_secs(12);

/// See the [module](self).
#[derive(Debug)]
pub struct SrtDeadlines {
    read_timeout: Option<Duration>,
    /// `None` once there has been video or audio.
    first_frame_by: Option<Instant>,
    last_payload: Instant,
    /// The demuxer's last notice, which may explain why there is no frame.
    last_notice: Option<Notice>,
}

impl SrtDeadlines {
    /// For a connection that has opened now. See [`Options::read_timeout`](crate::srt::Options::read_timeout).
    #[must_use]
    pub fn new(read_timeout: Option<Duration>, now: Instant) -> Self {
        Self {
            read_timeout,
            first_frame_by: Some(now + FIRST_FRAME),
            last_payload: now,
            last_notice: None,
        }
    }

    /// The connection has delivered bytes.
    pub const fn handle_payload(&mut self, now: Instant) {
        self.last_payload = now;
    }

    /// The demuxer has made a frame.
    pub fn handle_frame(&mut self, kind: Kind) {
        self.first_frame_by.take_if(|_| kind != Kind::Data);
    }

    /// The demuxer leaves something out.
    pub const fn handle_notice(&mut self, notice: Notice) {
        self.last_notice = Some(notice);
    }

    /// Why the connection must end now, if it must.
    #[must_use]
    pub fn overdue(&self, endpoint: &Endpoint, now: Instant) -> Option<Failure> {
        if let Some(timeout) = self.read_timeout
            && now >= self.last_payload + timeout
        {
            let why =
                format!("{endpoint} has sent nothing for the timeout in its URL, {timeout:?}");
            return Some(Failure::new("stalled", &why));
        }
        self.first_frame_by.filter(|by| now >= *by)?;
        let cause = self
            .last_notice
            .map_or("is the stream live there?".into(), |notice| {
                notice.to_string()
            });
        let seconds = FIRST_FRAME.as_secs();
        let why = format!("{endpoint} has sent no media within {seconds} s: {cause}");
        Some(Failure::new("absent", &why))
    }
}
