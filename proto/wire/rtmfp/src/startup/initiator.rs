//! The initiator's side of a startup (RFC 7016 §3.5.1.1.1).

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::{NO_SIGNATURE, Opened};
use crate::chunk::{
    Chunk, InitiatorHello, InitiatorKeying, Redirect, ResponderHello, ResponderHelloCookieChange,
    ResponderKeying,
};
use crate::crypto::identity::{Certificate, Discriminator, Identity};
use crate::crypto::keying::{Initiation, Policy};
use crate::crypto::{Entropy, Group};
use crate::error::Error;
use crate::limits;

/// An attempt ends after this time in any case.
const OPEN_TIMEOUT: Duration = Duration::from_secs(95);
/// The first retransmission timeout, and its increment (at least 1.5 s).
const BACKOFF: Duration = Duration::from_millis(1500);
/// Bytes of the tag in a hello. At least 8 are recommended.
const TAG_LEN: usize = 16;

/// When to send again. The interval grows linearly (RFC 7016, 3.5.1.1.1).
#[derive(Clone, Copy, Debug)]
struct Resend {
    due: Instant,
    interval: Duration,
}

impl Resend {
    const fn new(now: Instant) -> Self {
        Self {
            due: now,
            interval: BACKOFF,
        }
    }

    fn sent(&mut self, now: Instant) {
        self.due = now + self.interval;
        self.interval += BACKOFF;
    }
}

#[derive(Debug)]
struct Keying {
    to: SocketAddr,
    certificate: Vec<u8>,
    cookie: Vec<u8>,
    cookie_changed: bool,
    begun: Initiation,
    resend: Resend,
}

/// The result of a received chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It changed the state: call [`Opening::next_send`].
    Taken,
    /// It belongs to another attempt, or was late or repeated.
    Ignored,
}

/// An attempt to open a session.
#[derive(Debug)]
pub struct Opening {
    discriminator: Vec<u8>,
    tag: [u8; TAG_LEN],
    near_id: u32,
    strongest: Group,
    policy: Policy,
    candidates: Vec<(SocketAddr, Resend)>,
    keying: Option<Keying>,
    fail_at: Instant,
}

impl Opening {
    /// Starts to look for `discriminator` at each address in `to`, up to
    /// [`limits::CANDIDATES_MAX`]. `near_id` is the unused session id for packets to this end.
    #[must_use]
    pub fn new(
        discriminator: &[u8],
        to: &[SocketAddr],
        near_id: u32,
        (strongest, policy): (Group, Policy),
        entropy: &mut dyn Entropy,
        now: Instant,
    ) -> Self {
        let mut tag = [0; TAG_LEN];
        entropy.fill(&mut tag);
        let mut opening = Self {
            discriminator: discriminator.to_vec(),
            tag,
            near_id,
            strongest,
            policy,
            candidates: Vec::new(),
            keying: None,
            fail_at: now + OPEN_TIMEOUT,
        };
        for address in to {
            opening.add_candidate(*address, now);
        }
        opening
    }

    /// Adds an address to try.
    pub fn add_candidate(&mut self, address: SocketAddr, now: Instant) {
        let known = self.candidates.iter().any(|(known, _)| *known == address);
        let unusable = address.port() == 0 || address.ip().is_unspecified();
        if !known && !unusable && self.candidates.len() < limits::CANDIDATES_MAX {
            self.candidates.push((address, Resend::new(now)));
        }
    }

    /// The tag in its hellos.
    #[must_use]
    pub const fn tag(&self) -> &[u8] {
        &self.tag
    }

    /// Whether a keying was sent to `address`. A keying from there is then a glare.
    #[must_use]
    pub fn is_asking(&self, address: SocketAddr) -> bool {
        match &self.keying {
            Some(keying) => keying.to == address,
            None => self.candidates.iter().any(|(known, _)| *known == address),
        }
    }

    /// Whether the responder has answered a hello.
    #[must_use]
    pub const fn is_answered(&self) -> bool {
        self.keying.is_some()
    }

    /// Repeats the hello to `address` without waiting for its timeout, unless one was answered.
    pub fn repeat_hello(&mut self, address: SocketAddr, now: Instant) {
        if let Some((_, resend)) = self.candidates.iter_mut().find(|it| it.0 == address) {
            resend.due = now;
        }
    }

    /// Whether this certificate belongs to the requested endpoint.
    #[must_use]
    pub fn wants(&self, certificate: &Certificate<'_>) -> bool {
        match &self.keying {
            Some(keying) => keying.certificate == certificate.as_bytes(),
            None => Discriminator::parse(&self.discriminator)
                .is_ok_and(|wanted| wanted.selects(certificate)),
        }
    }

    /// Handles a Responder Hello.
    ///
    /// # Errors
    /// [`Error::OtherCertificate`]: the responder is not the requested endpoint. Also the
    /// errors of [`Certificate::parse`] and [`Initiation::new`]. The attempt continues, because
    /// another responder may answer.
    pub fn handle_hello(
        &mut self,
        from: SocketAddr,
        hello: &ResponderHello<'_>,
        near: &Identity,
        entropy: &mut dyn Entropy,
        now: Instant,
    ) -> Result<Step, Error> {
        if self.keying.is_some() || hello.tag != self.tag {
            return Ok(Step::Ignored);
        }
        if hello.cookie.len() > limits::FAR_COOKIE_MAX {
            return Err(Error::Cookie);
        }
        let far = Certificate::parse(hello.certificate)?;
        if !Discriminator::parse(&self.discriminator)?.selects(&far) {
            return Err(Error::OtherCertificate);
        }
        let begun = Initiation::new(near, &far, self.strongest, self.policy, entropy)?;
        self.keying = Some(Keying {
            to: from,
            certificate: hello.certificate.to_vec(),
            cookie: hello.cookie.to_vec(),
            cookie_changed: false,
            begun,
            resend: Resend::new(now),
        });
        Ok(Step::Taken)
    }

    /// Handles a redirect: adds its addresses, or `from` if it has none.
    pub fn handle_redirect(
        &mut self,
        from: SocketAddr,
        redirect: &Redirect<'_>,
        now: Instant,
    ) -> Step {
        if self.keying.is_some() || redirect.tag != self.tag {
            return Step::Ignored;
        }
        let before = self.candidates.len();
        let mut any = false;
        for address in redirect.to.iter() {
            any = true;
            self.add_candidate(address.at, now);
        }
        if !any {
            self.add_candidate(from, now);
        }
        if self.candidates.len() > before {
            Step::Taken
        } else {
            Step::Ignored
        }
    }

    /// Replaces a cookie that was made for another address of this end. Accepted once per
    /// attempt, so that a responder cannot cause a loop.
    pub fn handle_cookie_change(
        &mut self,
        change: &ResponderHelloCookieChange<'_>,
        now: Instant,
    ) -> Step {
        match &mut self.keying {
            Some(keying)
                if !keying.cookie_changed
                    && keying.cookie == change.old
                    && change.new.len() <= limits::FAR_COOKIE_MAX =>
            {
                keying.cookie = change.new.to_vec();
                keying.cookie_changed = true;
                keying.resend.due = now;
                Step::Taken
            }
            Some(_) | None => Step::Ignored,
        }
    }

    /// Handles the responder's keying, which was received from `from` for this session id.
    /// `None` if the attempt is not in that state.
    ///
    /// # Errors
    /// The errors of [`Initiation::finish`]. The attempt continues, because the chunk may be
    /// forged.
    pub fn handle_keying(
        &self,
        from: SocketAddr,
        keying: &ResponderKeying<'_>,
    ) -> Result<Option<Opened>, Error> {
        let Some(state) = &self.keying else {
            return Ok(None);
        };
        let far = Certificate::parse(&state.certificate)?;
        let keys = state.begun.finish(&far, keying.component)?;
        Ok(Some(Opened {
            keys,
            near_id: self.near_id,
            far_id: keying.session,
            far: from,
            certificate: state.certificate.clone(),
        }))
    }

    /// When to call [`next_send`](Self::next_send) or to give up.
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        let due = match &self.keying {
            Some(keying) => Some(keying.resend.due),
            None => self.candidates.iter().map(|(_, b)| b.due).min(),
        };
        due.map_or(self.fail_at, |due| due.min(self.fail_at))
    }

    /// Whether the attempt has timed out.
    #[must_use]
    pub fn has_failed(&self, now: Instant) -> bool {
        now >= self.fail_at
    }

    /// Returns what to send in startup packets of session 0, and the destination. Call until it
    /// returns `None`.
    pub fn next_send(
        &mut self,
        near: &Identity,
        now: Instant,
        send: impl FnOnce(SocketAddr, Chunk<'_>),
    ) -> bool {
        if let Some(keying) = &mut self.keying {
            if keying.resend.due > now {
                return false;
            }
            keying.resend.sent(now);
            send(
                keying.to,
                Chunk::InitiatorKeying(InitiatorKeying {
                    session: self.near_id,
                    cookie: &keying.cookie,
                    certificate: near.as_bytes(),
                    component: keying.begun.component(),
                    signature: NO_SIGNATURE,
                }),
            );
            return true;
        }
        let mut candidates = self.candidates.iter_mut();
        let Some((to, resend)) = candidates.find(|(_, resend)| resend.due <= now) else {
            return false;
        };
        resend.sent(now);
        send(
            *to,
            Chunk::InitiatorHello(InitiatorHello {
                discriminator: &self.discriminator,
                tag: &self.tag,
            }),
        );
        true
    }
}
