//! The caller's half of the handshake.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::Secret;

use crate::connection::Established;
use crate::crypto::{Keys, Random};
use crate::handshake::{
    self, Blocks, CONCLUSION, Handshake, INDUCTION, Latencies, MAGIC, MTU_MAX, Side, Terms, WINDOW,
};
use crate::packet::{Header, Stamp, TOP};
use crate::{Connection, KeyLength, Passphrase, Reason, Seed, Settings, StreamId};

const REPEAT_EVERY: Duration = Duration::from_millis(250);

/// What a caller presents to the listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dial {
    /// May be empty. Only the first [`StreamId::MAX_LEN`] bytes are sent.
    pub stream_id: Secret,
    /// `None` for a connection without encryption.
    pub passphrase: Option<Passphrase>,
    /// The listener may suggest longer keys.
    pub key_length: KeyLength,
    /// The time for the whole handshake.
    pub timeout: Duration,
}

impl Default for Dial {
    fn default() -> Self {
        Self {
            stream_id: Secret::default(),
            passphrase: None,
            key_length: KeyLength::default(),
            timeout: Duration::from_secs(3),
        }
    }
}

/// Why a call has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The listener has not completed the handshake within [`Dial::timeout`].
    #[error("the listener does not answer")]
    TimedOut,
    /// The listener has sent a refusal.
    #[error("the listener has refused the call: {0}")]
    Refused(Reason),
    /// The listener has answered with terms that the caller cannot accept.
    #[error("the listener's answer cannot be accepted: {0}")]
    Unacceptable(Reason),
}

/// Calls a listener. A driver sends what [`Self::poll_transmit`] returns, at the start, after each datagram and at
/// [`Self::poll_timeout`].
pub struct Caller {
    dial: Dial,
    settings: Settings,
    peer: IpAddr,
    random: Random,
    /// The request to repeat. It becomes a conclusion with the listener's cookie.
    pub(crate) request: Handshake,
    keys: Option<Keys>,
    began: Instant,
    send_at: Instant,
}

impl Caller {
    /// A call to the listener at `peer`.
    #[must_use]
    pub fn new(dial: Dial, settings: Settings, peer: IpAddr, seed: Seed, now: Instant) -> Self {
        let mut random = Random::new(seed);
        // The first request is one of UDT, which every version of SRT understands.
        let request = Handshake {
            version: 4,
            encryption: 0,
            extension: 2,
            first_sequence: random.word() & !TOP,
            mtu: handshake::agree_mtu(&settings, MTU_MAX),
            window: WINDOW,
            kind: INDUCTION,
            socket: random.socket_id(),
            cookie: 0,
        };
        Self {
            dial,
            settings,
            peer,
            random,
            request,
            keys: None,
            began: now,
            send_at: now,
        }
    }

    /// Appends a request to `out` if one is due, and returns its length.
    ///
    /// # Errors
    /// [`CallError::TimedOut`].
    pub fn poll_transmit(
        &mut self,
        now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Option<usize>, CallError> {
        let age = now.saturating_duration_since(self.began);
        if age >= self.dial.timeout {
            return Err(CallError::TimedOut);
        }
        if now < self.send_at {
            return Ok(None);
        }
        self.send_at = now + REPEAT_EVERY;
        let (stamp, start) = (Stamp::new(age, 0), out.len());
        if self.request.kind == INDUCTION {
            self.request.write(stamp, self.peer, out);
        } else {
            let id = self.dial.stream_id.expose().bytes();
            let blocks = Blocks {
                latencies: Latencies::of(&self.settings),
                key_material: self.key_material(),
                stream_id: id.take(StreamId::MAX_LEN).collect(),
            };
            (self.request).write_with(&blocks, Side::Caller, stamp, self.peer, out);
        }
        Ok(Some(out.len() - start))
    }

    /// When to call [`Self::poll_transmit`] again.
    #[must_use]
    pub const fn poll_timeout(&self) -> Instant {
        self.send_at
    }

    /// Handles a datagram from the listener's address. The caller has no further use once it returns the connection.
    ///
    /// # Errors
    /// The call has failed.
    pub fn handle(
        &mut self,
        datagram: &[u8],
        now: Instant,
    ) -> Result<Option<Connection>, CallError> {
        let is_ours = Header::parse(datagram).is_some_and(|it| it.socket == self.request.socket);
        let Some(answer) = Handshake::parse(datagram).filter(|_| is_ours) else {
            return Ok(None);
        };
        if let Some(reason) = Reason::of_handshake_type(answer.kind) {
            return Err(CallError::Refused(reason));
        }
        match (self.request.kind, answer.kind) {
            (INDUCTION, INDUCTION) => self.conclude(&answer, now).map(|()| None),
            (CONCLUSION, CONCLUSION) => self.establish(&answer, datagram, now).map(Some),
            _ => Ok(None),
        }
        .map_err(CallError::Unacceptable)
    }

    fn key_material(&self) -> Vec<u8> {
        self.keys.as_ref().map(Keys::material).unwrap_or_default()
    }

    fn conclude(&mut self, answer: &Handshake, now: Instant) -> Result<(), Reason> {
        if answer.version < 5 || answer.extension != MAGIC {
            return Err(Reason::VERSION);
        }
        let suggested = KeyLength::of_bytes(8 * usize::from(answer.encryption));
        let length = self.dial.key_length.max(suggested.unwrap_or_default());
        let passphrase = self.dial.passphrase.clone();
        self.keys = passphrase.map(|it| Keys::generate(it, length, &mut self.random));
        self.request = Handshake {
            version: 5,
            encryption: self.keys.as_ref().map_or(0, |_| length.field()),
            kind: CONCLUSION,
            cookie: answer.cookie,
            ..self.request
        };
        self.send_at = now;
        Ok(())
    }

    fn establish(
        &mut self,
        answer: &Handshake,
        datagram: &[u8],
        now: Instant,
    ) -> Result<Connection, Reason> {
        /// The state with which a listener that does not enforce encryption reports a wrong passphrase.
        const BAD_SECRET: u8 = 4;
        let blocks = answer.blocks(datagram, Side::Listener)?;
        if blocks.key_material != self.key_material() {
            let state = &blocks.key_material;
            return Err(match state.len() == 4 && state.contains(&BAD_SECRET) {
                true => Reason::WRONG_PASSPHRASE,
                false => Reason::UNSECURE,
            });
        }
        let established = Established {
            terms: Terms {
                socket: self.request.socket,
                peer_socket: answer.socket,
                first_sequence: self.request.first_sequence,
                latencies: Latencies::agree(&self.settings, blocks.latencies),
                mtu: handshake::agree_mtu(&self.settings, answer.mtu),
                peer_window: answer.window,
            },
            keys: self.keys.clone(),
            random: self.random.fork(),
            began: self.began,
            answer: None,
        };
        Ok(Connection::new(established, &self.settings, now))
    }
}
