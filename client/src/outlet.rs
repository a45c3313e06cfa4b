//! The queue of events from a task to the program.
//!
//! A full queue makes the task wait, and with it all requests. That is right for a slow reader. A program that keeps the receiver
//! and never reads it would wait for ever, so its events are skipped instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::limits::{EVENTS_MAX, FIRST_READ_TIMEOUT};

const UNREAD: u8 = 0;
const SKIPPING: u8 = 1;
const READ: u8 = 2;

pub(crate) fn channel<T>() -> (Outlet<T>, Inlet<T>) {
    let (sender, receiver) = mpsc::channel(EVENTS_MAX);
    let state = Arc::new(AtomicU8::new(UNREAD));
    let outlet = Outlet {
        sender,
        state: Arc::clone(&state),
        first_read_by: Instant::now() + FIRST_READ_TIMEOUT,
    };
    let inlet = Inlet {
        receiver,
        state,
        before_gap: None,
    };
    (outlet, inlet)
}

/// The sending end, held by the task.
#[derive(Debug)]
pub(crate) struct Outlet<T> {
    sender: mpsc::Sender<T>,
    state: Arc<AtomicU8>,
    first_read_by: Instant,
}

impl<T> Clone for Outlet<T> {
    fn clone(&self) -> Self {
        Self {
            sender: self.sender.clone(),
            state: Arc::clone(&self.state),
            first_read_by: self.first_read_by,
        }
    }
}

impl<T> Outlet<T> {
    /// Returns the event if it has to wait for [`Self::room`].
    pub(crate) fn try_send(&self, event: T) -> Option<T> {
        match self.sender.try_send(event) {
            Err(mpsc::error::TrySendError::Full(event)) if !self.skips() => Some(event),
            Ok(()) | Err(_) => None,
        }
    }

    /// Resolves when [`Self::try_send`] is worth trying again. Cancel-safe.
    pub(crate) async fn room(&self) {
        let is_unread = self.state.load(Ordering::Acquire) != READ;
        tokio::select! {
            _ = self.sender.reserve() => {}
            () = tokio::time::sleep_until(self.first_read_by), if is_unread => {}
        }
    }

    pub(crate) async fn send(&self, mut event: T) {
        while let Some(waiting) = self.try_send(event) {
            event = waiting;
            self.room().await;
        }
    }

    fn skips(&self) -> bool {
        let skip = |state| (state != READ).then_some(SKIPPING);
        Instant::now() >= self.first_read_by
            && (self.state)
                .try_update(Ordering::AcqRel, Ordering::Acquire, skip)
                .is_ok()
    }
}

/// The receiving end, held by the program.
#[derive(Debug)]
pub(crate) struct Inlet<T> {
    receiver: mpsc::Receiver<T>,
    state: Arc<AtomicU8>,
    /// How many queued events are older than the skipped ones.
    before_gap: Option<usize>,
}

impl<T> Inlet<T> {
    /// The next event, or `gap()` in the place of skipped ones; `None` at the end. Cancel-safe.
    pub(crate) async fn recv(&mut self, gap: impl FnOnce() -> T) -> Option<T> {
        if self.state.swap(READ, Ordering::AcqRel) == SKIPPING {
            self.before_gap = Some(EVENTS_MAX);
        }
        if self.before_gap.take_if(|left| *left == 0).is_some() {
            return Some(gap());
        }
        let event = self.receiver.recv().await;
        self.before_gap = self.before_gap.map(|left| left - 1);
        event
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_receiver_that_was_never_read_loses_events_and_is_told() {
        let (outlet, mut inlet) = channel();
        for event in 0..EVENTS_MAX * 2 {
            outlet.send(event).await;
        }
        for expected in (0..EVENTS_MAX).chain([usize::MAX]) {
            assert_eq!(inlet.recv(|| usize::MAX).await, Some(expected));
        }
        (0..EVENTS_MAX).for_each(|event| assert_eq!(outlet.try_send(event), None));
        let blocked = tokio::time::timeout(FIRST_READ_TIMEOUT * 2, outlet.send(0));
        assert!(blocked.await.is_err());
    }
}
