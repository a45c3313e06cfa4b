//! Bytes of the calls of clients, for `Client.getStats`: scripts measure with them how fast a client is.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

/// The traffic of an instance. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Traffic(Arc<Mutex<Counts>>);

#[derive(Default)]
struct Counts {
    /// To all clients at once.
    broadcast: u64,
    clients: HashMap<u64, Client>,
}

#[derive(Default)]
struct Client {
    received: u64,
    sent: u64,
    /// What was broadcast before it came.
    before: u64,
}

impl Traffic {
    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock()
    }

    pub(super) fn enter(&self, client: u64) {
        let mut counts = self.lock();
        let before = counts.broadcast;
        let begun = Client {
            before,
            ..Client::default()
        };
        counts.clients.insert(client, begun);
    }

    pub(super) fn leave(&self, client: u64) {
        self.lock().clients.remove(&client);
    }

    pub(super) fn received(&self, client: u64, bytes: usize) {
        if let Some(client) = self.lock().clients.get_mut(&client) {
            client.received += bytes as u64;
        }
    }

    pub(super) fn sent(&self, client: u64, bytes: usize) {
        if let Some(client) = self.lock().clients.get_mut(&client) {
            client.sent += bytes as u64;
        }
    }

    pub(super) fn broadcast(&self, bytes: usize) {
        self.lock().broadcast += bytes as u64;
    }

    /// Bytes that have come from a client, and gone to it.
    #[expect(clippy::cast_precision_loss, reason = "scripts have only such numbers")]
    pub(super) fn of(&self, client: u64) -> [f64; 2] {
        let counts = self.lock();
        let sent = |client: &Client| client.sent + counts.broadcast - client.before;
        let found = counts.clients.get(&client);
        found.map_or([0.0; 2], |it| [it.received as f64, sent(it) as f64])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_count_what_was_broadcast_while_they_were_there() {
        let traffic = Traffic::default();
        traffic.enter(1);
        traffic.broadcast(100);
        traffic.enter(2);
        traffic.broadcast(10);
        traffic.sent(2, 1);
        traffic.received(2, 5);
        assert_eq!(
            [1, 2, 3].map(|client| traffic.of(client)),
            [[0.0, 110.0], [5.0, 11.0], [0.0, 0.0]]
        );
        traffic.leave(2);
        assert_eq!(traffic.of(2), [0.0, 0.0]);
    }
}
