//! When a server gives up the connection below a session: during the handshake, while the client reads nothing, and after the
//! end of the session.

use std::time::{Duration, Instant};

/// Longest TLS and RTMP handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a client may take to receive what is queued when its session is over.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// See the [module](self). The media path calls some methods for each write, so those read the clock only if they need it.
#[derive(Debug)]
pub struct Timeouts {
    opened: Instant,
    stalled: Option<Instant>,
    ended: Option<Instant>,
}

/// Why a connection is given up. The text is for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Expiry {
    /// See [`HANDSHAKE_TIMEOUT`].
    #[error("no handshake in time")]
    Handshake,
    /// The socket has been full for too long.
    #[error("the client receives nothing")]
    Stall,
    /// See [`CLOSE_TIMEOUT`].
    #[error("the client does not receive the end of its session")]
    Close,
}

impl Timeouts {
    /// For a connection that has opened now.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            opened: now,
            stalled: None,
            ended: None,
        }
    }

    /// The socket has taken bytes, or nothing is queued.
    #[inline]
    pub const fn handle_progress(&mut self) {
        self.stalled = None;
    }

    /// The socket takes nothing, although bytes are queued.
    pub fn handle_full(&mut self, now: impl FnOnce() -> Instant) {
        self.stalled.get_or_insert_with(now);
    }

    /// The session is over.
    pub fn handle_end(&mut self, now: Instant) {
        self.ended.get_or_insert(now);
    }

    /// Since when the socket has been full.
    #[inline]
    #[must_use]
    pub const fn stalled_since(&self) -> Option<Instant> {
        self.stalled
    }

    /// When the first timeout expires. `is_open` says that the handshake is complete, and `stall` is how long the socket may be full.
    #[inline]
    #[must_use]
    pub fn deadline(&self, is_open: bool, stall: Duration) -> Option<Instant> {
        self.all(is_open, stall)
            .into_iter()
            .filter_map(|(_, at)| at)
            .min()
    }

    /// The timeouts that have expired. See [`Self::deadline`] for the arguments.
    pub fn expired(
        &self,
        is_open: bool,
        stall: Duration,
        now: Instant,
    ) -> impl Iterator<Item = Expiry> + use<> {
        let all = self.all(is_open, stall).into_iter();
        all.filter_map(move |(expiry, at)| (now >= at?).then_some(expiry))
    }

    #[inline]
    fn all(&self, is_open: bool, stall: Duration) -> [(Expiry, Option<Instant>); 3] {
        [
            (
                Expiry::Handshake,
                (!is_open).then(|| self.opened + HANDSHAKE_TIMEOUT),
            ),
            (Expiry::Stall, self.stalled.map(|since| since + stall)),
            (Expiry::Close, self.ended.map(|at| at + CLOSE_TIMEOUT)),
        ]
    }
}
