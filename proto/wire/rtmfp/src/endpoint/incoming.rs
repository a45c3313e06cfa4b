//! Handles received datagrams.

use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use super::{Endpoint, Event, OpeningId, queue};
use crate::chunk::{Chunk, InitiatorHello, InitiatorKeying, ResponderHelloCookieChange};
use crate::crypto::Suite;
use crate::crypto::identity::{Certificate, Discriminator};
use crate::error::Error;
use crate::limits;
use crate::packet::{Mode, Packet, STARTUP_SESSION, open_multiplex};
use crate::startup::{self, Cookie, Opening};

impl Endpoint {
    /// Handles a datagram that was received from `from`. Its content is overwritten.
    pub fn handle_datagram(&mut self, from: SocketAddr, datagram: &mut [u8], now: Instant) {
        self.handle_datagram_at(from, None, datagram, now);
    }

    /// The same for a host with several addresses: `near` is the datagram's destination.
    /// Responses are sent from it ([`super::Batch::near`]).
    pub fn handle_datagram_at(
        &mut self,
        from: SocketAddr,
        near: Option<IpAddr>,
        datagram: &mut [u8],
        now: Instant,
    ) {
        self.near = near;
        self.handle(from, datagram, now);
        self.near = None;
    }

    fn handle(&mut self, from: SocketAddr, datagram: &mut [u8], now: Instant) {
        let room = datagram.len();
        if room > limits::STARTUP_DATAGRAM_MAX {
            self.stats.dropped += 1;
            return;
        }
        let Ok((id, sealed)) = open_multiplex(datagram) else {
            self.stats.dropped += 1;
            return;
        };
        if let Some(entry) = self.sessions.get_mut(&id) {
            match entry.suite.open(sealed) {
                Ok(plain) => {
                    if let Some(near) = self.near {
                        entry.near.handle(near, from == entry.session.far());
                    }
                    entry.session.handle_packet(from, plain, now);
                    queue(&mut self.ready, id, entry);
                    if !entry.proved {
                        self.prove(id);
                    }
                }
                Err(_) => self.stats.dropped += 1,
            }
            return;
        }
        if id != STARTUP_SESSION && !self.openings.contains_key(&id) {
            self.stats.unknown_session += 1;
            return;
        }
        if self.handle_startup(from, id, sealed, room, now).is_err() {
            self.stats.dropped += 1;
        }
    }

    fn handle_startup(
        &mut self,
        from: SocketAddr,
        id: u32,
        sealed: &mut [u8],
        room: usize,
        now: Instant,
    ) -> Result<(), Error> {
        let packet = Packet::parse(self.startup.open(sealed)?)?;
        if packet.header.mode != Mode::Startup {
            return Err(Error::PacketMode);
        }
        // Startup packets contain one chunk. Handling more would only give attackers more work
        // per packet.
        match packet.chunks().next() {
            Some(Chunk::PacketFragment(part)) => {
                let part = self
                    .fragments
                    .handle_fragment(from, Mode::Startup, &part, now);
                let Some(whole) = part else { return Ok(()) };
                let packet = Packet::parse(&whole)?;
                if packet.header.mode != Mode::Startup {
                    return Err(Error::PacketMode);
                }
                match packet.chunks().next() {
                    // The sender spent this many bytes, so the response may have as many.
                    Some(chunk) => self.handle_chunk(from, id, chunk, whole.len(), now),
                    None => Ok(()),
                }
            }
            Some(chunk) => self.handle_chunk(from, id, chunk, room, now),
            None => Ok(()),
        }
    }

    fn handle_chunk(
        &mut self,
        from: SocketAddr,
        id: u32,
        chunk: Chunk<'_>,
        room: usize,
        now: Instant,
    ) -> Result<(), Error> {
        match (chunk, id) {
            (Chunk::InitiatorHello(hello), STARTUP_SESSION) => {
                self.answer_hello(&hello, from, room, now);
            }
            (Chunk::InitiatorKeying(keying), STARTUP_SESSION) => {
                self.handle_keying(&keying, from, room, now)?;
            }
            (Chunk::ResponderHello(hello), STARTUP_SESSION) => {
                if let Some(opening) = opening_of(&mut self.openings, hello.tag) {
                    let (near, entropy) = (&self.config.identity, &mut *self.entropy);
                    opening.handle_hello(from, &hello, near, entropy, now)?;
                }
            }
            (Chunk::Redirect(redirect), STARTUP_SESSION) => {
                if let Some(opening) = opening_of(&mut self.openings, redirect.tag) {
                    opening.handle_redirect(from, &redirect, now);
                }
            }
            (Chunk::CookieChange(change), _) => {
                if let Some(opening) = self.openings.get_mut(&id) {
                    opening.handle_cookie_change(&change, now);
                }
            }
            (Chunk::ResponderKeying(keying), _) => {
                let opening = self.openings.get(&id);
                let opened = opening
                    .map(|o| o.handle_keying(from, &keying))
                    .transpose()?;
                if let Some(opened) = opened.flatten() {
                    self.openings.remove(&id);
                    self.insert(opened, Mode::Initiator, None, Some(OpeningId(id)), now);
                }
            }
            _ => self.stats.dropped += 1,
        }
        Ok(())
    }

    /// Responds to a hello for this endpoint, and reports one for another. A hello for an
    /// unknown endpoint is ignored.
    pub(super) fn answer_hello(
        &mut self,
        hello: &InitiatorHello<'_>,
        from: SocketAddr,
        room: usize,
        now: Instant,
    ) {
        let wanted = Discriminator::parse(hello.discriminator);
        let Ok(wanted) = wanted.map_err(|_| self.stats.dropped += 1) else {
            return;
        };
        if hello.tag.len() > limits::TAG_MAX {
            self.stats.dropped += 1;
        } else if wanted.selects_identity(&self.config.identity) {
            if !self.hellos.take_own(from.ip(), now) {
                self.stats.limited += 1;
                return;
            }
            self.stats.hellos += 1;
            let timestamp = self.timestamp(now);
            let (suite, outbox) = (&mut self.startup, &mut self.outbox);
            if outbox.len() >= limits::STARTUP_QUEUE_MAX {
                self.stats.limited += 1;
                return;
            }
            let (near, cookies) = (&self.config.identity, &self.cookies);
            let to = (from, self.near);
            startup::write_hello(hello, from, near, cookies, now, |chunk| {
                super::push_startup(suite, outbox, to, STARTUP_SESSION, timestamp, &chunk);
            });
        } else if let Some(target) = wanted.fingerprint {
            if !self.introductions.take(now) || self.events.len() >= limits::STARTUP_QUEUE_MAX {
                self.stats.limited += 1;
                return;
            }
            self.events.push_back(Event::Introduce {
                target: *target,
                held: self.session_of(target),
                from,
                tag: hello.tag.to_vec(),
                room,
            });
        }
    }

    fn handle_keying(
        &mut self,
        keying: &InitiatorKeying<'_>,
        from: SocketAddr,
        room: usize,
        now: Instant,
    ) -> Result<(), Error> {
        if !self.check_cookie(keying, from, room, now)? {
            return Ok(());
        }
        let certificate = Certificate::parse(keying.certificate)?;
        let request = startup::request_of(keying);
        if self.repeat_response(keying, from, &request, now) {
            return Ok(());
        }
        // A session of another certificate remains, unless it is closed.
        let there = self.by_address.get(&from).copied();
        let entry = there.and_then(|id| self.sessions.get(&id));
        if entry.is_some_and(|e| e.session.is_open() && e.certificate != keying.certificate) {
            return Ok(());
        }
        // Glare (§3.5.1.3): the end whose certificate sorts first continues.
        let mut asking = self.openings.iter_mut().find(|(_, o)| o.is_asking(from));
        if let Some((_, opening)) = &mut asking
            && self.config.identity.as_bytes() <= keying.certificate
        {
            // The far end is reachable, and waits for a hello that may have been lost.
            opening.repeat_hello(from, now);
            return Ok(());
        }
        let asking = asking.map(|(id, opening)| (*id, opening.wants(&certificate)));
        if !self.keyings.take(from.ip(), now) || !self.has_room() {
            self.stats.limited += 1;
            return Ok(());
        }
        self.stats.keyings += 1;
        let id = self.fresh_id();
        let (near, policy) = (&self.config.identity, &self.config.answer);
        let (opened, component) =
            startup::answer(keying, from, near, id, policy, &mut *self.entropy)?;
        // The same certificate at the same address: the old session is stale (§3.5.1.1.2).
        if let Some(entry) = there.and_then(|id| self.sessions.get_mut(&id)) {
            entry.session.abort();
            queue(&mut self.ready, there.unwrap_or_default(), entry);
        }
        let fulfilled = asking.filter(|(_, wanted)| *wanted).map(|(id, _)| id);
        if let Some(opening) = fulfilled {
            self.openings.remove(&opening);
        }
        let chunk = startup::keying_chunk(id, &component);
        self.send_startup(from, keying.session, &chunk, limits::DATAGRAM_MAX, now);
        let answered = Some((request, component));
        let opening = fulfilled.map(OpeningId);
        self.insert(opened, Mode::Responder, answered, opening, now);
        Ok(())
    }

    /// Whether the keying's cookie is valid for its sender. One that was made for another address
    /// is replaced.
    fn check_cookie(
        &mut self,
        keying: &InitiatorKeying<'_>,
        from: SocketAddr,
        room: usize,
        now: Instant,
    ) -> Result<bool, Error> {
        match self.cookies.check(keying.cookie, from, now) {
            Cookie::Good => Ok(true),
            Cookie::OtherAddress => {
                if !self.hellos.take_own(from.ip(), now) {
                    self.stats.limited += 1;
                    return Ok(false);
                }
                let new = self.cookies.make(from, now);
                let chunk = Chunk::CookieChange(ResponderHelloCookieChange {
                    old: keying.cookie,
                    new: &new,
                });
                // The sender's address may be forged, with a valid cookie of the attacker's own
                // address. So the response must not be longer than the request; a keying with a
                // key is long enough.
                self.send_startup(from, keying.session, &chunk, room, now);
                Ok(false)
            }
            Cookie::Forged | Cookie::Expired => {
                self.stats.cookies_refused += 1;
                Err(Error::Cookie)
            }
        }
    }

    /// Responds to a retransmitted keying as before. Returns false if it is a new one.
    fn repeat_response(
        &mut self,
        keying: &InitiatorKeying<'_>,
        from: SocketAddr,
        request: &startup::Request,
        now: Instant,
    ) -> bool {
        let Some(id) = self.by_address.get(&from).copied() else {
            return false;
        };
        let answered = self.sessions.get(&id).and_then(|e| e.answered.as_ref());
        let Some((_, component)) = answered.filter(|(known, _)| known == request) else {
            return false;
        };
        let component = component.clone();
        let chunk = startup::keying_chunk(id, &component);
        self.send_startup(from, keying.session, &chunk, limits::DATAGRAM_MAX, now);
        true
    }

    /// Closes the old sessions of a peer that returned from another address and proved that it
    /// has its certificate's static key. An ephemeral key proves nothing, because anyone may
    /// have copied the certificate.
    pub(super) fn override_others(&mut self, id: u32) {
        let Some(entry) = self.sessions.get(&id) else {
            return;
        };
        if !Certificate::parse(&entry.certificate).is_ok_and(|c| c.is_static()) {
            return;
        }
        let certificate = entry.certificate.clone();
        let same = self.by_fingerprint.get(&entry.fingerprint);
        let others: Vec<_> = same.into_iter().flatten().copied().collect();
        for other in others.into_iter().filter(|other| *other != id) {
            if let Some(entry) = self.sessions.get_mut(&other)
                && entry.certificate == certificate
            {
                entry.session.abort();
                queue(&mut self.ready, other, entry);
            }
        }
    }
}

fn opening_of<'a>(
    openings: &'a mut std::collections::BTreeMap<u32, Opening>,
    tag: &[u8],
) -> Option<&'a mut Opening> {
    openings.values_mut().find(|opening| opening.tag() == tag)
}
