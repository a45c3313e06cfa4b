//! Reads the encoders of a shard when their [pauses](super::reading) end, without waking their tasks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::task::{Poll, Waker};
use std::time::Instant;

use super::state::Ending;
use super::{Client, IDLE, READS_IN_A_ROW};

/// The encoders of a shard that are in a pause.
#[derive(Default)]
pub struct Paused {
    /// The key is the end of the pause, and the client's number.
    clients: RefCell<BTreeMap<(Instant, u64), Weak<Client>>>,
    /// Set while [`read_paused`] sleeps: the end of its sleep, and its waker.
    sleeper: Cell<Option<(Instant, Waker)>>,
}

impl Paused {
    /// The shard reads `client` at `until`.
    pub(super) fn insert(&self, client: &Rc<Client>, until: Instant) {
        (self.clients.borrow_mut()).insert((until, client.number), Rc::downgrade(client));
        match self.sleeper.take() {
            Some((end, waker)) if until < end => waker.wake(),
            other => self.sleeper.set(other),
        }
    }

    fn first_end(&self) -> Option<Instant> {
        Some(self.clients.borrow().first_key_value()?.0.0)
    }

    /// Removes the next client whose pause has ended by `now`, and prefetches its state.
    fn take_due(&self, now: Instant) -> Option<Rc<Client>> {
        let mut clients = self.clients.borrow_mut();
        loop {
            let first = clients.first_entry().filter(|it| it.key().0 <= now)?;
            if let Some(client) = first.remove().upgrade() {
                client.prefetch_state();
                return Some(client);
            }
        }
    }
}

/// Reads the shard's encoders whenever their pauses end. Other tasks run between two rounds.
pub async fn read_paused(paused: &Paused) -> ! {
    let mut timer = pin!(tokio::time::sleep(IDLE));
    let rounds = poll_fn(|cx| {
        paused.sleeper.take();
        if timer.is_elapsed() {
            let now = Instant::now();
            let mut next = paused.take_due(now);
            while let Some(client) = next {
                // The state of the next client arrives while the kernel reads from this one.
                next = paused.take_due(now);
                // A panic that one client's input causes must not end the shard.
                if catch_unwind(AssertUnwindSafe(|| end_pause(&client))).is_err() {
                    let why = "the client's input has caused an internal error";
                    client.state.borrow_mut().end(Ending::Broken(why.into()));
                    client.wake.notify_one();
                }
            }
        }
        let end = (paused.first_end()).unwrap_or_else(|| Instant::now() + IDLE);
        if timer.deadline() != end.into() {
            timer.as_mut().reset(end.into());
        }
        if timer.as_mut().poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        paused.sleeper.set(Some((end, cx.waker().clone())));
        Poll::Pending
    });
    // With tokio's budget for one task, TLS sockets late in a round would appear empty.
    tokio::task::unconstrained(rounds).await
}

/// Reads until the client's next pause begins. Wakes the client's task if there is no pause, or if there are responses to write.
fn end_pause(client: &Rc<Client>) {
    client.state.borrow_mut().pauses.is_paused = false;
    for _ in 0..READS_IN_A_ROW {
        if client.poll_input(None, false).is_pending() {
            break;
        }
    }
    client.set_timer();
    let state = client.state.borrow();
    if !state.pauses.is_paused || state.transport.queued() > 0 {
        client.wake.notify_one();
    }
}
