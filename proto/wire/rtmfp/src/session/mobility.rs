//! Follows a far end whose address changes (RFC 7016 §3.5.3, §3.5.4.2).
//!
//! A new address gets nothing but one small ping at a time, which only the holder of the
//! session's keys at that address can answer. The ping contains a mark, the time and a MAC over
//! these and the address, so the session need not remember it.
//!
//! A widespread family of clients answers pings without their message. The echoed timestamps
//! have only 16 bits, so such a client could guess them and redirect media to another host.
//! Instead, it gets data of a flow that does not exist, whose number has 55 random bits. It
//! acknowledges the number, which only the holder of the keys at that address can decrypt.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// Bytes of the message in a ping that checks an address: a mark, the time in milliseconds of
/// this end's clock, and a MAC.
pub(super) const CHECK_LEN: usize = 1 + 8 + CODE_LEN;

const MARK: u8 = b'M';
const FLOW_MARK: u8 = b'F';
const CODE_LEN: usize = 16;

/// The interval of checks, however many packets arrive from other addresses.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// An unanswered check is repeated after this time, so that a single loss does not delay the
/// change until the far end's next keepalive.
const REPEAT_AFTER: Duration = Duration::from_millis(300);

/// How often a check is sent to one address.
const REPEATS: u8 = 4;

/// Later answers are ignored.
const GOOD_FOR: Duration = Duration::from_secs(120);

/// The state of one session's address.
#[derive(Debug)]
pub(super) struct Mobility {
    secret: [u8; 32],
    origin: Instant,
    /// When a new address was last checked for the first time.
    begun: Option<Instant>,
    /// The newest answered check, in milliseconds.
    answered: Option<u64>,
    checking: Option<Checking>,
}

#[derive(Clone, Copy, Debug)]
struct Checking {
    address: SocketAddr,
    /// When to send the next one.
    due: Option<Instant>,
    left: u8,
    /// The number of the nonexistent flow, if the far end answers pings without their message.
    flow: Option<u64>,
}

/// A check of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    /// A ping with this message.
    Ping([u8; CHECK_LEN]),
    /// Data of a nonexistent flow with this number.
    Flow(u64),
}

impl Mobility {
    pub(super) const fn new(secret: [u8; 32], origin: Instant) -> Self {
        Self {
            secret,
            origin,
            begun: None,
            answered: None,
            checking: None,
        }
    }

    /// Handles a valid packet from an address that is not the far end's.
    pub(super) fn handle_new_address(&mut self, from: SocketAddr, now: Instant) {
        let recently = self
            .begun
            .is_some_and(|begun| now.saturating_duration_since(begun) < CHECK_EVERY);
        let being_checked = self
            .checking
            .is_some_and(|check| check.address == from && check.due.is_some());
        if !recently && !being_checked {
            self.begun = Some(now);
            self.checking = Some(Checking {
                address: from,
                due: Some(now),
                left: REPEATS,
                flow: None,
            });
        }
    }

    /// When a check is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.checking?.due
    }

    /// Returns the check that is due, and its destination.
    pub(super) fn poll_check(&mut self, now: Instant) -> Option<(SocketAddr, Check)> {
        let check = self.checking.as_mut()?;
        check.due.filter(|due| *due <= now)?;
        check.left -= 1;
        check.due = (check.left > 0).then_some(now + REPEAT_AFTER);
        let address = check.address;
        if let Some(flow) = check.flow {
            return Some((address, Check::Flow(flow)));
        }
        let mut message = [0; CHECK_LEN];
        message[..9].copy_from_slice(&self.head(MARK, now));
        let code = self.code(&message[..9], address);
        message[9..].copy_from_slice(&code[..CODE_LEN]);
        Some((address, Check::Ping(message)))
    }

    /// Handles a ping reply without a message. If a check was sent there, the next one uses a
    /// flow.
    pub(super) fn handle_empty_reply(&mut self, from: SocketAddr, now: Instant) {
        let was_asked = self.checking.is_some_and(|check| {
            check.address == from && check.flow.is_none() && check.left < REPEATS
        });
        // A packet can contain hundreds of empty replies, and MACs are expensive.
        if !was_asked {
            return;
        }
        let code = self.code(&self.head(FLOW_MARK, now), from);
        let chance = code
            .first_chunk()
            .map_or(0, |code| u64::from_be_bytes(*code));
        self.checking = Some(Checking {
            address: from,
            due: Some(now),
            left: REPEATS,
            flow: Some(chance >> 9 | 1 << 55),
        });
    }

    /// Handles the acknowledgement of a nonexistent flow. Returns whether it proves that the
    /// far end is at `from`.
    pub(super) fn handle_ack(&mut self, flow: u64, from: SocketAddr) -> bool {
        let right = self
            .checking
            .is_some_and(|check| check.address == from && check.flow == Some(flow));
        if right {
            self.checking = None;
        }
        right
    }

    /// Handles a ping reply. Returns whether it proves that the far end is at `from`.
    pub(super) fn handle_reply(&mut self, message: &[u8], from: SocketAddr, now: Instant) -> bool {
        let Some((head, code)) = message.split_at_checked(9) else {
            return false;
        };
        let Some((&MARK, sent)) = head.split_first() else {
            return false;
        };
        let Ok(sent) = sent.try_into().map(u64::from_be_bytes) else {
            return false;
        };
        let right = code.len() == CODE_LEN
            && self.mac(head, from).verify_truncated_left(code).is_ok()
            && sent <= self.millis(now)
            && u128::from(self.millis(now) - sent) <= GOOD_FOR.as_millis()
            && self.answered.is_none_or(|answered| answered < sent);
        if right {
            self.answered = Some(sent);
            self.checking = None;
        }
        right
    }

    fn head(&self, mark: u8, now: Instant) -> [u8; 9] {
        let mut head = [mark; 9];
        head[1..].copy_from_slice(&self.millis(now).to_be_bytes());
        head
    }

    fn millis(&self, now: Instant) -> u64 {
        let elapsed = now.saturating_duration_since(self.origin);
        u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
    }

    fn mac(&self, head: &[u8], address: SocketAddr) -> Hmac<Sha256> {
        // A key that is shorter than the hash's block is padded with zeros (RFC 2104 §2).
        let mut block = [0; 64];
        block[..self.secret.len()].copy_from_slice(&self.secret);
        let mut mac = <Hmac<Sha256> as KeyInit>::new(&block.into());
        mac.update(head);
        match address.ip() {
            IpAddr::V4(ip) => mac.update(&ip.octets()),
            IpAddr::V6(ip) => mac.update(&ip.octets()),
        }
        mac.update(&address.port().to_be_bytes());
        mac
    }

    fn code(&self, head: &[u8], address: SocketAddr) -> [u8; 32] {
        self.mac(head, address).finalize().into_bytes().into()
    }
}
