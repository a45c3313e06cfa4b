//! Reading from a client. A busy shard reads an encoder once per video frame, or less often if its stream has no viewers. See
//! [`relay::publisher::Publisher::pause_reading`].

use std::io;
use std::rc::Rc;
use std::sync::OnceLock;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use node::moderation;

use super::Client;
use super::state::{Ending, Role, State};
use crate::strangers::{SMALL_READ, Strangers};
use edge_ingest::Ingest;
use edge_transport::Transport;

/// Leaving the reactor and returning to it pays off for a run of so many pauses.
const LONG_RUN: u8 = 6;

/// The pauses of streams without viewers end at multiples of this time, so that one wake-up serves several streams.
const GRID: Duration = Duration::from_millis(20);

/// The pauses between the reads of a client.
#[derive(Default)]
pub(super) struct Pauses {
    /// Whether the client is among the shard's [`Paused`](super::Paused).
    pub(super) is_paused: bool,
    /// The number of pauses in this run, and in the one before. A run ends when the client's task waits for the socket.
    run: u8,
    last_run: u8,
}

impl Pauses {
    fn end_run(&mut self) {
        if self.run > 0 {
            self.last_run = std::mem::take(&mut self.run);
        }
    }
}

/// The last point of the [`GRID`] from `now` to `until`, or `until` if there is none.
fn on_grid(now: Instant, until: Instant) -> Instant {
    static ZERO: OnceLock<Instant> = OnceLock::new();
    let since = until.saturating_duration_since(*ZERO.get_or_init(|| now));
    let excess = u64::try_from(since.as_nanos() % GRID.as_nanos()).unwrap_or(0);
    let point = until.checked_sub(Duration::from_nanos(excess));
    point.filter(|it| *it > now).unwrap_or(until)
}

impl State {
    /// As [`Transport::poll_read`], but pending during a pause. Unless the client publishes or
    /// [has the turn](Strangers::turn), only a little is read. Without a context, only an encoder between two pauses is read.
    pub(super) fn poll_read(
        &mut self,
        own: &Rc<Client>,
        cx: Option<&mut Context<'_>>,
        buffer: &mut BytesMut,
        has_turn: bool,
    ) -> Poll<io::Result<usize>> {
        if self.pauses.is_paused {
            return Poll::Pending;
        }
        let may_pause = self
            .encoder()
            .is_some_and(|it| moderation::is_busy() || it.is_unwatched());
        let is_limited = !may_pause && !has_turn && !self.is_publisher();
        if may_pause || !is_limited && self.pauses.run > 0 {
            // Without the task's waker, so that sound does not wake it during the pause.
            let read = self.transport.poll_read(None, buffer, usize::MAX);
            if read.is_ready() {
                return read;
            }
            ready!(self.poll_pause(own, may_pause))?;
        }
        if cx.is_none() {
            return Poll::Pending;
        }
        let most = if is_limited { SMALL_READ } else { usize::MAX };
        let read = ready!(self.transport.poll_read(cx, buffer, most))?;
        self.awaits_turn = read == most;
        Poll::Ready(Ok(read))
    }

    /// Counts the input that is held for a client who may not publish, after `read` more bytes.
    ///
    /// # Errors
    /// The client holds more than its share. The text is for people.
    pub(super) fn count_held(
        &mut self,
        strangers: &Strangers,
        read: usize,
    ) -> Result<(), &'static str> {
        self.early = if self.grants.is_asking() {
            self.early + read
        } else {
            0
        };
        let held = if self.is_publisher() {
            0
        } else {
            self.early.max(self.transport.unfinished())
        };
        let before = std::mem::replace(&mut self.held, held);
        match before == held || strangers.hold(before, held) {
            true => Ok(()),
            false => {
                Err("The server holds too many unfinished messages of clients that do not publish.")
            }
        }
    }

    /// Ends the client, unless it is a publisher that has closed its socket. That publisher is read to the end of its input.
    pub(super) fn handle_write_error(&mut self, error: &io::Error) {
        let closed = [io::ErrorKind::BrokenPipe, io::ErrorKind::ConnectionReset];
        if self.is_publisher() && closed.contains(&error.kind()) {
            self.transport.drop_output();
        } else {
            self.end(Ending::Broken(error.to_string()));
        }
    }

    fn is_publisher(&self) -> bool {
        self.streams
            .values()
            .any(|role| matches!(role, Role::Publishing(_)))
    }

    /// The client's publish, if the client does nothing else: it makes no calls and no writes that a pause would delay.
    fn encoder(&self) -> Option<&Ingest> {
        let (_, Role::Publishing(publish)) = self.streams.first_key_value()? else {
            return None;
        };
        let only_publishes = self.streams.len() == 1
            && matches!(self.transport, Transport::Bytes(_))
            && !self.objects.is_known()
            && !self.application.is_some();
        only_publishes.then_some(&publish.publication.ingest)
    }

    /// The socket is empty. Pending if a pause begins.
    fn poll_pause(&mut self, own: &Rc<Client>, may_pause: bool) -> Poll<io::Result<()>> {
        let (mut until, now) = (None, Instant::now());
        for role in self.streams.values_mut() {
            if let Role::Publishing(publish) = role {
                until = publish.publication.ingest.pause_reading(may_pause, now);
            }
        }
        let Some(mut until) = until else {
            self.pauses.end_run();
            return Poll::Ready(Ok(()));
        };
        // A heavily loaded shard does not align pauses: the burst of reads would delay the streams that have viewers.
        if self.encoder().is_some_and(Ingest::is_unwatched)
            && moderation::present_rest() < moderation::REST_MAX / 2
        {
            until = on_grid(now, until);
        }
        let pauses = &mut self.pauses;
        pauses.run = pauses.run.saturating_add(1);
        if pauses.run.max(pauses.last_run) >= LONG_RUN {
            self.transport.ignore_input()?;
        }
        pauses.is_paused = true;
        own.context.paused.insert(own, until);
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn pauses_end_together_and_never_later_than_planned() {
        let start = Instant::now();
        let ends = |length: Duration| -> BTreeSet<_> {
            let end = |index| {
                let now = start + GRID * index / 50;
                let end = on_grid(now, now + length);
                assert!(now < end && end <= now + length);
                end
            };
            (0..50).map(end).collect()
        };
        assert!(ends(5 * GRID).len() <= 2);
        assert!(ends(GRID / 2).len() >= 25);
    }
}
