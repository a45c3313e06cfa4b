//! The sessions that a script has disconnected recently.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher as _};
use std::time::{Duration, Instant};

/// How long a session is refused after its last attempt. A `MultiConnection` pauses 8 s at most between two.
const MEMORY: Duration = Duration::from_secs(30);

/// Sessions that are remembered.
const SESSIONS_MAX: usize = 1024;

/// Hashes of sessions with the time of their last attempt, oldest first. A session has the arguments of `connect`, which may be
/// large; it also has a random ID, so nobody can aim at another client's hash.
#[derive(Debug, Default)]
pub(super) struct Dismissed(VecDeque<(u64, Instant)>);

impl Dismissed {
    pub(super) fn insert(&mut self, session: &[u8], now: Instant) {
        if self.0.len() >= SESSIONS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((hash(session), now));
    }

    /// Whether the session is remembered. If so, its time starts over.
    pub(super) fn renew(&mut self, session: &[u8], now: Instant) -> bool {
        while self.0.front().is_some_and(|(_, at)| *at + MEMORY <= now) {
            self.0.pop_front();
        }
        let hash = hash(session);
        let Some(place) = self.0.iter().position(|(it, _)| *it == hash) else {
            return false;
        };
        self.0.remove(place);
        self.0.push_back((hash, now));
        true
    }
}

fn hash(session: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(session);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_refused_until_it_stops_dialling() {
        #[expect(clippy::disallowed_methods, reason = "any time will do")]
        let (mut dismissed, start) = (Dismissed::default(), Instant::now());
        dismissed.insert(b"amy", start);
        assert!(!dismissed.renew(b"bob", start));
        assert!(dismissed.renew(b"amy", start + MEMORY / 2));
        assert!(dismissed.renew(b"amy", start + MEMORY));
        assert!(!dismissed.renew(b"amy", start + MEMORY * 2));
    }
}
