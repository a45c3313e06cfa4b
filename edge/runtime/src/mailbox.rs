//! How a part of the edge sends events without knowing who receives them.
//!
//! Each part defines its own events and is given a [`Mailbox`] for them when the edge is assembled.
//! A shard has one inbox for all parts; it wraps their events into its own messages.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::ids::shard_of;

/// Accepts events of one kind. Never blocks.
pub trait Mailbox<E>: Send + Sync {
    /// Queues an event. One for a receiver that has ended is dropped.
    fn send(&self, event: E);
}

impl<E: Send> Mailbox<E> for mpsc::UnboundedSender<E> {
    fn send(&self, event: E) {
        let _ = Self::send(self, event);
    }
}

/// The mailboxes of all shards, by their index.
pub struct Shards<E>(Vec<Arc<dyn Mailbox<E>>>);

impl<E> Shards<E> {
    /// Adds a mailbox after those of the shards. It gets the events for numbers with the next index.
    pub fn with(mut self, mailbox: impl Mailbox<E> + 'static) -> Self {
        self.0.push(Arc::new(mailbox));
        self
    }

    /// Sends an event to the shard with this index.
    pub fn send(&self, shard: usize, event: E) {
        if let Some(mailbox) = self.0.get(shard) {
            mailbox.send(event);
        }
    }

    /// Sends an event to each shard.
    pub fn send_each(&self, mut event: impl FnMut() -> E) {
        for mailbox in &self.0 {
            mailbox.send(event());
        }
    }

    /// Sends an event to the shard that drew a number.
    pub fn send_to(&self, number: u64, event: E) {
        self.send(shard_of(number), event);
    }
}

impl<E, M: Mailbox<E> + 'static> FromIterator<M> for Shards<E> {
    fn from_iter<I: IntoIterator<Item = M>>(mailboxes: I) -> Self {
        let mailboxes = mailboxes.into_iter();
        Self(mailboxes.map(|it| Arc::new(it) as _).collect())
    }
}
