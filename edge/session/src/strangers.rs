//! Bounds what the input of clients who may not publish costs a shard. Each could otherwise begin two messages of 8 MiB, and
//! thousands of large commands would be parsed before a publisher is read again.

use std::cell::Cell;

use tokio::sync::{Mutex, MutexGuard};

use edge_config::limits::STRANGERS_BYTES;

/// What all such clients of a shard hold.
#[derive(Debug, Default)]
pub(crate) struct Strangers {
    bytes: Cell<usize>,
    holders: Cell<usize>,
    turn: Mutex<()>,
}

/// Bytes that are read at a time without a [turn](Strangers::turn): a handshake, or ordinary commands.
pub(crate) const SMALL_READ: usize = 4096;

/// A client may always hold this much: an ordinary command.
const SHARE_MIN: usize = 4096;

impl Strangers {
    /// The right to read much. Clients get it in order, and all other tasks of the shard run between two of them.
    pub(crate) async fn turn(&self) -> MutexGuard<'_, ()> {
        let turn = self.turn.lock().await;
        tokio::task::yield_now().await;
        turn
    }

    /// Notes that a client holds `now` bytes instead of `before`. Returns whether it may.
    ///
    /// When the budget is used up, a client may still grow to an equal share of it, so that strangers cannot keep the
    /// others from sending. The total then grows with the logarithm of the number of clients.
    pub(crate) fn hold(&self, before: usize, now: usize) -> bool {
        let bytes = self.bytes.get() - before + now;
        let holders = self.holders.get() - usize::from(before > 0) + usize::from(now > 0);
        self.bytes.set(bytes);
        self.holders.set(holders);
        now <= before || bytes <= STRANGERS_BYTES || now <= SHARE_MIN.max(STRANGERS_BYTES / holders)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_clients_leave_room_for_a_modest_one() {
        let strangers = Strangers::default();
        assert!(strangers.hold(0, STRANGERS_BYTES));
        for holders in 2..=100 {
            let share = STRANGERS_BYTES / holders;
            assert!(strangers.hold(0, share));
            assert!(!strangers.hold(share, share + 1));
            assert!(strangers.hold(share + 1, share));
        }
        assert!(strangers.bytes.get() < 6 * STRANGERS_BYTES);
        assert!(strangers.hold(0, 64 * 1024));
    }
}
