//! Drives an established SRT connection, for clients and for jobs. The protocol is in the crate `srt`.
//!
//! The owner of a [`Driver`] supplies the socket: clients share the UDP port of their shard, and each job has its own. The
//! owner repeats these steps:
//!
//! 1. Send the output with [`Driver::transmit`].
//! 2. Set a [`Timer`] to [`Connection::poll_timeout`], or to an earlier deadline of its own, and wait.
//! 3. Pass on what has happened: [`Driver::handle_datagram`], [`Driver::handle_timeout`], or a command.
//!
//! The timer is apart from the driver so that a shard's listener can feed the driver while the client's task sleeps.

use std::pin::Pin;
use std::time::Instant;

use model::Class;
use srt::{Connection, Received};
use tokio::time::{Sleep, sleep_until};

use super::batch::Batch;
use super::datagrams::Path;

/// A connection, and its output on the way to a socket.
pub struct Driver {
    connection: Connection,
    path: Path,
    /// Datagrams that the socket has not taken yet.
    unsent: Batch,
}

impl Driver {
    pub fn new(connection: Connection, path: Path) -> Self {
        Self {
            connection,
            path,
            unsent: Batch::default(),
        }
    }

    /// The connection, for its state, deadline and statistics.
    pub const fn connection(&self) -> &Connection {
        &self.connection
    }

    /// The memory of the connection's packets and of the unsent datagrams.
    pub const fn held(&self) -> usize {
        self.connection.held() + self.unsent.capacity()
    }

    /// Whether a datagram belongs to this connection.
    pub fn owns(&self, from: Path, datagram: &[u8]) -> bool {
        from.far == self.path.far && self.connection.owns(datagram)
    }

    /// Handles a datagram that the driver [owns](Self::owns).
    pub fn handle_datagram(
        &mut self,
        datagram: &mut [u8],
        now: Instant,
        deliver: impl FnMut(Received<'_>),
    ) {
        self.connection.handle(datagram, now, deliver);
    }

    /// See [`Connection::handle_timeout`].
    pub fn handle_timeout(&mut self, now: Instant, deliver: impl FnMut(Received<'_>)) {
        self.connection.handle_timeout(now, deliver);
    }

    /// Passes the output to `try_send`, in batches of at most `batch_max` datagrams, with the length of a batch's datagrams.
    /// Returns `false` as soon as `try_send` does, which means that the socket is full; the next call repeats that batch.
    ///
    /// The connection paces its packets by `clock`, which is read for each datagram.
    pub fn transmit(
        &mut self,
        clock: impl Fn() -> Instant,
        batch_max: usize,
        mut try_send: impl FnMut(Path, &[u8], usize) -> bool,
    ) -> bool {
        let mut next = |out: &mut Vec<u8>| self.connection.poll_transmit(clock(), out);
        while let Some((datagrams, segment)) = self.unsent.fill(batch_max, &mut next) {
            if !try_send(self.path, datagrams, segment) {
                return false;
            }
            self.unsent.take();
        }
        true
    }

    /// See [`Connection::send`].
    pub fn send(&mut self, frame: &[u8], class: Class, now: Instant) -> bool {
        self.connection.send(frame, class, now)
    }

    /// See [`Connection::finish`].
    pub fn finish(&mut self, now: Instant) {
        self.connection.finish(now);
    }

    /// See [`Connection::close`].
    pub fn close(&mut self) {
        self.connection.close();
    }

    /// Closes the connection and drops the unsent datagrams, so that the shutdown does not wait for them.
    pub fn abort(&mut self) {
        self.close();
        self.unsent = Batch::default();
    }
}

/// Wakes the owner of a [`Driver`] no later than at its deadline.
pub struct Timer(Pin<Box<Sleep>>);

impl Timer {
    pub fn new(due: Instant) -> Self {
        Self(Box::pin(sleep_until(due.into())))
    }

    /// Returns when the timer fires, which may be before `due`. Most deadlines move later, and a timer that fires early
    /// costs less than one that is moved for each datagram.
    pub fn set(&mut self, due: Instant) -> Instant {
        if self.0.is_elapsed() || due < self.0.deadline().into_std() {
            self.0.as_mut().reset(due.into());
        }
        self.0.deadline().into_std()
    }

    /// Waits for `input`, or returns `None` if the timer fires first. Cancel safe if `input` is.
    pub async fn wait<F: Future>(&mut self, input: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            output = input => Some(output),
            () = &mut self.0 => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use srt::{Caller, Dial, Heard, Listener, Settings};

    use super::*;

    /// The driver of an accepted call, whose answer is not sent yet, and the caller.
    fn accepted(now: Instant) -> (Driver, Caller) {
        let path = Path {
            far: ([192, 0, 2, 1], 9000).into(),
            near: None,
        };
        let (settings, ip) = (Settings::default(), path.far.ip());
        let mut caller = Caller::new(Dial::default(), settings.clone(), ip, [1; 32], now);
        let listener = Listener::new([2; 32], now);
        loop {
            let mut request = Vec::new();
            caller.poll_transmit(now, &mut request).unwrap();
            match listener.handle(&request, path.far, now) {
                Heard::Reply(reply) => assert!(caller.handle(&reply, now).unwrap().is_none()),
                Heard::Call(call) => {
                    let unlocked = call.unlock(None).unwrap();
                    let connection = call.accept(unlocked, &settings, [3; 32], now);
                    return (Driver::new(connection, path), caller);
                }
                Heard::Nothing | Heard::Unsupported { .. } => panic!("the call is not heard"),
            }
        }
    }

    #[test]
    fn a_datagram_that_finds_the_socket_full_is_sent_later() {
        let now = Instant::now();
        let (mut driver, mut caller) = accepted(now);
        assert!(!driver.transmit(|| now, 1, |_, _, _| false));
        let mut sent = Vec::new();
        let is_sent = driver.transmit(
            || now,
            1,
            |_, datagram, _| {
                sent.push(datagram.to_vec());
                true
            },
        );
        assert!(is_sent);
        assert!(caller.handle(&sent[0], now).unwrap().is_some());
    }

    #[tokio::test]
    async fn a_running_timer_moves_only_to_an_earlier_time() {
        let (now, minute) = (Instant::now(), Duration::from_secs(60));
        let mut timer = Timer::new(now + 2 * minute);
        assert_eq!(timer.set(now + 3 * minute), now + 2 * minute);
        assert_eq!(timer.set(now + minute), now + minute);
    }
}
