//! Keeps a play or a publish on the primary of a facade.
//!
//! In a planned change of servers there are two message streams, and the owner decides when the next one takes over. Each holds
//! its connection open, also after the facade has left that connection.

use std::future::pending;
use std::pin::Pin;

use tokio::sync::watch;
use tokio::time::Instant;

use super::driver::Primary;
use super::limits::{REOPEN_PAUSE, SILENCE_MAX};
use crate::net::{NetConnection, NetStream, NetStreamEvents, StreamEvent};
use crate::timer::sleep_until;
use crate::{Error, Message, PlayRequest, PublishMode};

pub(super) struct Carrier {
    /// The message stream that carries the media.
    pub(super) current: Option<MessageStream>,
    /// A newer message stream whose command is confirmed, and that has not taken over yet.
    pub(super) next: Option<MessageStream>,
    opening: Option<(usize, Opening)>,
    /// When to try again after a failure.
    retry_at: Option<Instant>,
    primary: watch::Receiver<Primary>,
}

type Opening = Pin<Box<dyn Future<Output = Result<MessageStream, Error>> + Send>>;

/// A message stream at one server.
pub(super) struct MessageStream {
    pub(super) server: usize,
    pub(super) stream: NetStream,
    nc: NetConnection,
    events: NetStreamEvents,
}

/// The command for a new message stream.
pub(super) enum Command {
    Play(String, PlayRequest),
    Publish(String, PublishMode),
}

/// Which of the two message streams is meant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Current,
    Next,
}

pub(super) enum Step {
    /// The primary lacks a message stream: call [`Carrier::open`].
    Due,
    /// There is a new [`Carrier::next`].
    Ready,
    /// An event of the message stream at this server.
    Event(Side, usize, StreamEvent),
    /// The message stream at this server is gone, or could not be opened.
    Failed(usize, Error),
    /// The facade has ended.
    Over,
}

impl Carrier {
    pub(super) fn new(mut primary: watch::Receiver<Primary>) -> Self {
        primary.mark_changed();
        Self {
            current: None,
            next: None,
            opening: None,
            retry_at: None,
            primary,
        }
    }

    /// Cancel-safe.
    pub(super) async fn step(&mut self) -> Step {
        loop {
            let (side, (server, event)) = tokio::select! {
                biased;
                changed = self.primary.changed() => match changed {
                    Ok(()) if self.is_due() => return Step::Due,
                    Ok(()) => continue,
                    Err(_) => return Step::Over,
                },
                () = sleep_until(self.retry_at) => {
                    self.retry_at = None;
                    if self.opening.is_none() && self.is_due() {
                        return Step::Due;
                    }
                    continue;
                }
                (server, opened) = opened(self.opening.as_mut()) => {
                    self.opening = None;
                    match opened {
                        Ok(next) => {
                            self.next = Some(next);
                            return Step::Ready;
                        }
                        Err(error) => (Side::Next, (server, Err(error))),
                    }
                }
                event = event(self.current.as_mut()) => (Side::Current, event),
                event = event(self.next.as_mut()) => (Side::Next, event),
            };
            return match event {
                Ok(event) => Step::Event(side, server, event),
                Err(error) => {
                    self.give_up(side);
                    Step::Failed(server, error)
                }
            };
        }
    }

    /// Whether there is a primary, and no message stream at it.
    pub(super) fn is_due(&self) -> bool {
        self.primary.borrow().as_ref().is_some_and(|(_, nc)| {
            let mut streams = self.current.iter().chain(&self.next);
            nc.is_open() && !streams.any(|it| it.nc.is_same(nc))
        })
    }

    pub(super) const fn is_opening(&self) -> bool {
        self.opening.is_some()
    }

    /// Begins to open the next message stream at the primary.
    pub(super) fn open(&mut self, command: Command) {
        let Some((server, nc)) = self.primary.borrow_and_update().clone() else {
            return;
        };
        let opening = async move {
            let (stream, events) = NetStream::open(&nc).await?;
            match command {
                Command::Play(name, request) => stream.play(&name, request).await?,
                Command::Publish(name, mode) => stream.publish(&name, mode).await?,
            }
            Ok(MessageStream {
                server,
                stream,
                nc,
                events,
            })
        };
        self.next = None;
        self.opening = Some((server, Box::pin(opening)));
    }

    /// The next message stream takes over. Returns whether there was one.
    pub(super) fn promote(&mut self) -> bool {
        let has_next = self.next.is_some();
        if has_next {
            self.current = self.next.take();
        }
        has_next
    }

    /// Deletes a message stream that has failed. Another is due after a pause, or with the next primary.
    pub(super) fn give_up(&mut self, side: Side) {
        match side {
            Side::Current => self.current = None,
            Side::Next => self.next = None,
        }
        self.retry_at = Some(Instant::now() + REOPEN_PAUSE);
    }

    /// Deletes all message streams.
    pub(super) fn clear(&mut self) {
        (self.current, self.next, self.opening) = (None, None, None);
    }

    /// Sends on the current message stream. Waits for a slow server, but not for long once the facade has left it.
    pub(super) async fn send(&mut self, message: Message) -> Result<(), Error> {
        let Some(MessageStream { stream, nc, .. }) = &mut self.current else {
            return Ok(());
        };
        let mut primary = self.primary.clone();
        let abandoned = async {
            let is_left = |it: &Primary| it.as_ref().is_none_or(|(_, it)| !it.is_same(nc));
            // An error means that the facade has ended.
            let _ = primary.wait_for(is_left).await;
            tokio::time::sleep(SILENCE_MAX).await;
        };
        tokio::select! {
            biased;
            sent = stream.send_message(message) => sent,
            () = abandoned => Err(Error::Disconnected),
        }
    }
}

async fn opened(opening: Option<&mut (usize, Opening)>) -> (usize, Result<MessageStream, Error>) {
    match opening {
        Some((server, opening)) => (*server, opening.await),
        None => pending().await,
    }
}

async fn event(of: Option<&mut MessageStream>) -> (usize, Result<StreamEvent, Error>) {
    match of {
        Some(it) => (it.server, it.events.next().await),
        None => pending().await,
    }
}
