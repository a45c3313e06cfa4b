//! Reading from a client. A busy shard reads an encoder once per video frame, or less often if its stream has no viewers. See
//! [`relay::publisher::Publisher::pause_reading`].

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Instant;

use bytes::BytesMut;
use node::moderation;
use tokio::time::{Sleep, sleep_until};

use super::state::{Ending, Role, State};
use crate::session::strangers::{SMALL_READ, Strangers};
use crate::transport::Transport;

/// The timer of a client that is not read for now. It is kept for the next pause.
pub(super) type ReadPause = Option<Pin<Box<Sleep>>>;

impl State {
    /// As [`Transport::poll_read`], but pending during a pause. Unless the client publishes or
    /// [has the turn](Strangers::turn), only a little is read.
    pub(super) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut BytesMut,
        has_turn: bool,
    ) -> Poll<io::Result<usize>> {
        if !has_turn && !self.is_publisher() {
            let read = ready!(self.transport.poll_read(cx, buffer, SMALL_READ))?;
            self.awaits_turn = read == SMALL_READ;
            return Poll::Ready(Ok(read));
        }
        if let Some(pause) = &mut self.read_pause {
            ready!(pause.as_mut().poll(cx));
        }
        let may_pause = (moderation::is_busy() || self.is_unwatched()) && self.is_encoder();
        if may_pause || self.read_pause.is_some() {
            // Without the task's waker, so that sound does not wake it during the pause.
            let read = self.transport.poll_read(
                &mut Context::from_waker(Waker::noop()),
                buffer,
                usize::MAX,
            );
            if read.is_ready() {
                return read;
            }
            ready!(self.poll_pause(may_pause, cx));
        }
        self.transport.poll_read(cx, buffer, usize::MAX)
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

    fn is_unwatched(&self) -> bool {
        let first = self.streams.values().next();
        matches!(first, Some(Role::Publishing(it)) if it.publication.ingest.is_unwatched())
    }

    /// Whether the client only publishes one stream: it makes no calls and no writes that a pause would delay.
    fn is_encoder(&self) -> bool {
        self.streams.len() == 1
            && matches!(self.streams.values().next(), Some(Role::Publishing(_)))
            && matches!(self.transport, Transport::Bytes(_))
            && !self.objects.is_known()
            && !self.application.is_some()
    }

    /// The socket is empty. Pending if a pause begins.
    fn poll_pause(&mut self, may_pause: bool, cx: &mut Context<'_>) -> Poll<()> {
        let mut until = None;
        for role in self.streams.values_mut() {
            if let Role::Publishing(publish) = role {
                until = publish
                    .publication
                    .ingest
                    .pause_reading(may_pause, Instant::now());
            }
        }
        let Some(until) = until.map(Into::into) else {
            self.read_pause = None;
            return Poll::Ready(());
        };
        let pause = self
            .read_pause
            .get_or_insert_with(|| Box::pin(sleep_until(until)));
        pause.as_mut().reset(until);
        pause.as_mut().poll(cx)
    }
}
