//! Tickets, with which operators play and download one broadcast, or one stream's whole recording, at the edges.
//!
//! A browser cannot add a header to the requests of a video or a download. So the admin token, which must stay out of URLs,
//! is exchanged for a ticket that allows much less and expires. A ticket ends early when it is revoked, and when its
//! admin token is replaced.

use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes};
use ledger::tables::Schema;
use model::Epoch;

/// Valid tickets of one stream. A further one replaces the oldest.
const TICKETS_MAX: usize = 64;

/// The tickets of a stream, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tickets(Vec<Ticket>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Ticket {
    hash: [u8; 32],
    until_ms: u64,
    /// The fingerprint of the admin token that was exchanged for the ticket, or [`NO_ISSUER`].
    issuer: [u8; 32],
}

/// The issuer of a ticket from a node without an admin token, or of release 0.4.0.
const NO_ISSUER: [u8; 32] = [0; 32];

/// What a new ticket opens, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TicketTerms {
    /// The ID of a broadcast; `None` for the whole recording.
    pub broadcast: Option<Epoch>,
    /// The time in which requests may begin.
    pub seconds: u64,
}

impl TicketTerms {
    /// Enough to begin a download.
    pub const SECONDS_DEFAULT: u64 = 300;

    /// A player requests segments for as long as it plays.
    pub const SECONDS_MAX: u64 = 6 * 3_600;

    /// The text of a ticket. The stored hash covers the ID, so a holder cannot change it.
    #[must_use]
    pub fn ticket(&self, secret: &str) -> String {
        match self.broadcast {
            Some(Epoch(id)) => format!("{id}.{secret}"),
            None => secret.to_owned(),
        }
    }

    /// The end of a ticket that is issued at `now_ms`.
    #[must_use]
    pub const fn end_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_add(self.seconds.saturating_mul(1_000))
    }
}

impl Tickets {
    /// The parameter of a URL that has a ticket.
    pub const PARAMETER: &str = "admin_ticket";

    /// The only broadcast that a valid ticket opens; `None` if it opens the whole recording.
    #[must_use]
    pub fn broadcast_of(ticket: &str) -> Option<Epoch> {
        ticket.split_once('.')?.0.parse().ok().map(Epoch)
    }

    /// Adds the hash of a ticket that is valid from now on. `issuer` is the fingerprint of the admin token, or empty.
    pub fn add(&mut self, hash: [u8; 32], issuer: &[u8], valid_ms: Range<u64>) {
        self.0
            .retain(|known| valid_ms.start < known.until_ms && known.hash != hash);
        self.0.push(Ticket {
            hash,
            until_ms: valid_ms.end,
            issuer: issuer.try_into().unwrap_or(NO_ISSUER),
        });
        self.0.drain(..self.0.len().saturating_sub(TICKETS_MAX));
    }

    /// The other tickets; `None` if no ticket has one of these hashes.
    #[must_use]
    pub fn without(mut self, hashes: &[[u8; 32]]) -> Option<Self> {
        let before = self.0.len();
        self.0.retain(|ticket| !hashes.contains(&ticket.hash));
        (self.0.len() < before).then_some(self)
    }

    /// Whether the ticket with this hash is valid. `tokens` are the fingerprints of the admin tokens that are known to be in
    /// use. If there are any, the ticket's issuer must be among them.
    #[must_use]
    pub fn allows(&self, hash: &[u8; 32], tokens: &[&[u8]], now_ms: u64) -> bool {
        let is_in_use = |issuer: &[u8; 32]| {
            *issuer == NO_ISSUER || tokens.is_empty() || tokens.contains(&issuer.as_slice())
        };
        let mut all = self.0.iter();
        all.any(|it| it.hash == *hash && now_ms < it.until_ms && is_in_use(&it.issuer))
    }
}

impl Schema for Tickets {
    const TABLE: &'static str = "recording-tickets";

    /// The issuers come last, because the rows of release 0.4.0 have none.
    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_u64(self.0.len() as u64);
        for ticket in &self.0 {
            out.put_slice(&ticket.hash);
            out.put_u64(ticket.until_ms);
        }
        out.extend(self.0.iter().flat_map(|it| it.issuer));
        out.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut tickets = Vec::new();
        for _ in 0..bytes.try_get_u64().ok()? {
            let mut hash = [0; 32];
            bytes.try_copy_to_slice(&mut hash).ok()?;
            tickets.push(Ticket {
                hash,
                until_ms: bytes.try_get_u64().ok()?,
                issuer: NO_ISSUER,
            });
        }
        for (ticket, issuer) in tickets.iter_mut().zip(bytes.as_chunks().0) {
            ticket.issuer = *issuer;
        }
        Some(Self(tickets))
    }
}
