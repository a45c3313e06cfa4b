//! Tickets, with which operators play and download one stream's recording at the edges.
//!
//! A browser cannot add a header to the requests of a video or a download. So the admin token, which must stay out of URLs,
//! is exchanged for a ticket that allows much less and expires.

use bytes::{Buf as _, BufMut as _, Bytes};
use ledger::tables::Schema;

/// Valid tickets of one stream. A further one replaces the oldest.
const TICKETS_MAX: usize = 64;

/// The hashes of a stream's tickets with their ends, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tickets(Vec<([u8; 32], u64)>);

impl Tickets {
    /// The parameter of a URL that has a ticket.
    pub const PARAMETER: &str = "admin_ticket";

    /// How long a ticket is valid: a player requests ranges for as long as it plays.
    pub const VALID_MS: u64 = 6 * 3_600_000;

    /// Adds the hash of a ticket that is issued at `now_ms`.
    pub fn add(&mut self, hash: [u8; 32], now_ms: u64) {
        self.0
            .retain(|(other, until_ms)| now_ms < *until_ms && *other != hash);
        self.0.push((hash, now_ms.saturating_add(Self::VALID_MS)));
        self.0.drain(..self.0.len().saturating_sub(TICKETS_MAX));
    }

    /// Whether the ticket with this hash is valid.
    #[must_use]
    pub fn allows(&self, hash: &[u8; 32], now_ms: u64) -> bool {
        let mut all = self.0.iter();
        all.any(|(known, until_ms)| known == hash && now_ms < *until_ms)
    }
}

impl Schema for Tickets {
    const TABLE: &'static str = "recording-tickets";

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_u64(self.0.len() as u64);
        for (hash, until_ms) in &self.0 {
            out.put_slice(hash);
            out.put_u64(*until_ms);
        }
        out.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut tickets = Vec::new();
        for _ in 0..bytes.try_get_u64().ok()? {
            let mut hash = [0; 32];
            bytes.try_copy_to_slice(&mut hash).ok()?;
            tickets.push((hash, bytes.try_get_u64().ok()?));
        }
        Some(Self(tickets))
    }
}
