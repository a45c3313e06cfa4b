//! The handover of a play.
//!
//! ```text
//!   old ··· 7 8 9 10 11            seen since the request:  8 9 10 11
//!   new           9 10 11 12 ···   fresh:  C 9 10 11 12
//!                                          ╰ 9 is the seam: 10 and 11 are duplicates, 12 follows
//! ```
//!
//! Servers of one cluster deliver a stream in the same order. As soon as one frame has arrived on
//! both connections, the duplicates on the new one and the difference of the clocks are known.
//! The old connection is played until then, and until its other track has also reached the new connection's first frame.

use std::collections::VecDeque;
use std::time::Instant;

use crate::timer::sleep_until;
use rtmp::{Message, StreamId};
use session::client::{Closed, Event, PlayRequest};

use super::splice::{LastTimes, Seam, Splice, is_seam};
use super::{Attempts, Next, Opened, Reconnect};
use crate::limits::{FRESH_BYTES_MAX, FRESH_MAX, SEAM_PATIENCE, SEEN_BYTES_MAX, SEEN_MAX};
use crate::{Arrival, Connection, Error, PlayStart};

/// The switch of a play to another server.
#[derive(derive_more::Debug)]
#[debug("Switch")]
pub(crate) struct Switch {
    reconnect: Reconnect,
    tc_url: Option<String>,
    next: Next,
    /// Messages of the old connection since the request.
    seen: VecDeque<Message>,
    seen_bytes: usize,
    /// Messages of the new connection.
    fresh: Fresh,
    /// The times of the last delivered messages.
    last: LastTimes,
    /// Why the old connection has ended.
    lost: Option<Error>,
    /// When to stop waiting for a seam.
    until: Option<Instant>,
}

/// What a wait for either connection leads to.
pub(crate) enum Step {
    /// An event of the current connection.
    Event(Event, Instant),
    /// The play continues on the new connection.
    Switched(Box<Switched>),
    /// Both connections have failed.
    Lost(Error),
}

/// A completed switch.
pub(crate) struct Switched {
    pub(crate) connection: Connection,
    pub(crate) stream: StreamId,
    /// Whether the old connection is still open, and must be closed.
    pub(crate) close_old: bool,
    /// The messages that follow the delivered ones.
    pub(crate) ready: Vec<Arrival>,
    pub(crate) splice: Splice,
    /// For the next switch.
    pub(crate) attempts: Attempts,
}

impl Switch {
    /// Opens the new connection in the background.
    pub(crate) fn begin(reconnect: &Reconnect, tc_url: Option<String>, last: LastTimes) -> Self {
        let attempts = reconnect.attempts.requested(Instant::now());
        Self {
            next: open(reconnect, tc_url.as_deref(), attempts),
            reconnect: reconnect.clone(),
            tc_url,
            seen: VecDeque::new(),
            seen_bytes: 0,
            fresh: Fresh::default(),
            last,
            lost: None,
            until: None,
        }
    }

    /// Waits for an event of the old connection or for the switch. Cancel-safe.
    pub(crate) async fn step(&mut self, old: &mut Connection) -> Step {
        loop {
            let lost = self.lost.is_some();
            let until = self.until.map(tokio::time::Instant::from_std);
            let readable = self.fresh.has_room();
            let woken = tokio::select! {
                event = old.next_event(), if !lost => Woken::Old(event),
                woken = wait_for_next(&mut self.next, readable) => woken,
                () = sleep_until(until) => Woken::Late,
            };
            match woken {
                Woken::Old(Ok((event, at))) => return Step::Event(event, at),
                Woken::Old(Err(error)) => {
                    self.lost = Some(error);
                    self.wait_until(Instant::now() + self.reconnect.options.patience);
                }
                Woken::Opened(open) => {
                    self.next = Next::Open(open);
                    if self.reconnect.is_recorded {
                        // The player continues a recording by its own times.
                        self.last = LastTimes::default();
                        return self.finish(None);
                    }
                    self.wait_until(Instant::now() + SEAM_PATIENCE);
                }
                Woken::New(Ok((event, at))) => self.handle_new(event, at),
                Woken::New(Err(_)) => self.retry(),
                Woken::Late if matches!(self.next, Next::Opening(_)) => {
                    if let Some(error) = self.lost.take() {
                        return Step::Lost(error);
                    }
                    self.until = None;
                }
                Woken::Late => return self.finish(self.any_seam()),
            }
            let newest = self.fresh.arrivals.len().checked_sub(1);
            if let Some(seam) = newest.and_then(|it| self.seam_at(it))
                && (self.lost.is_some() || self.leaves_no_gap(seam))
            {
                return self.finish(Some(seam));
            }
            if self.lost.is_some() && self.is_beyond() {
                return self.finish(self.any_seam());
            }
        }
    }

    /// Records a delivered message of the old connection. Returns the switch if it is the seam.
    pub(crate) fn note(&mut self, message: &Message) -> Option<Step> {
        self.last.note(message);
        self.seen_bytes += message.payload.len();
        self.seen.push_back(message.clone());
        while self.seen.len() > SEEN_MAX || self.seen_bytes > SEEN_BYTES_MAX {
            let oldest = self.seen.pop_front();
            self.seen_bytes -= oldest.map_or(0, |oldest| oldest.payload.len());
        }
        let matches = |arrival: &Arrival| is_seam(message, &arrival.message);
        let fresh = self.fresh.arrivals.iter().rposition(matches)?;
        let seen = self.seen.len().checked_sub(1)?;
        let seam = Seam { seen, fresh };
        self.leaves_no_gap(seam).then(|| self.finish(Some(seam)))
    }

    fn wait_until(&mut self, until: Instant) {
        self.until = Some(self.until.map_or(until, |earlier| earlier.min(until)));
    }

    fn handle_new(&mut self, event: Event, at: Instant) {
        let Next::Open(open) = &self.next else {
            return;
        };
        let stream = open.stream;
        if let Some(tc_url) = super::request(&event) {
            // This server is about to end, too.
            self.tc_url = tc_url;
            self.retry();
            return;
        }
        match event {
            Event::Message(message) if message.stream == stream => {
                self.fresh.push(Arrival { message, at });
            }
            Event::Status { stream: of, status } if of == stream && status.is_error() => {
                self.retry();
            }
            Event::Closed { .. } => self.retry(),
            Event::Connected(_)
            | Event::Rejected(_)
            | Event::StreamReady { .. }
            | Event::Status { .. }
            | Event::Message(_)
            | Event::Object(_)
            | Event::Progress { .. }
            | Event::Result { .. }
            | Event::Failed { .. }
            | Event::Call { .. } => {}
        }
    }

    /// Replaces the new connection, which turned out to be useless.
    fn retry(&mut self) {
        self.fresh = Fresh::default();
        if self.lost.is_none() {
            // The wait for a seam starts over.
            self.until = None;
        }
        if let Next::Open(open) = &self.next {
            let attempts = open.attempts.failed(Instant::now());
            self.next = self::open(&self.reconnect, self.tc_url.as_deref(), attempts);
        }
    }

    /// The seam at this fresh message, if the message was seen on the old connection.
    fn seam_at(&self, fresh: usize) -> Option<Seam> {
        let arrival = self.fresh.arrivals.get(fresh)?;
        let matches = |seen: &Message| is_seam(seen, &arrival.message);
        let seen = self.seen.iter().rposition(matches)?;
        Some(Seam { seen, fresh })
    }

    /// The newest seam, even if it leaves a gap: a track may have stopped.
    fn any_seam(&self) -> Option<Seam> {
        let mut newest_first = (0..self.fresh.arrivals.len()).rev();
        newest_first.find_map(|it| self.seam_at(it))
    }

    fn leaves_no_gap(&self, seam: Seam) -> bool {
        seam.leaves_no_gap(&self.seen, &self.fresh.arrivals, self.last)
    }

    /// Whether the new connection has delivered something later than the old one.
    fn is_beyond(&self) -> bool {
        let newest = self.fresh.arrivals.back();
        newest.is_some_and(|newest| self.last.are_before(&newest.message))
    }

    fn finish(&mut self, seam: Option<Seam>) -> Step {
        let opening = Next::Opening(Box::pin(std::future::pending()));
        let Next::Open(open) = std::mem::replace(&mut self.next, opening) else {
            // Callers have checked that it is open.
            return Step::Lost(self.lost.take().unwrap_or(Error::Closed(Closed::Here)));
        };
        let Opened {
            connection,
            stream,
            attempts,
        } = *open;
        let fresh = std::mem::take(&mut self.fresh).arrivals;
        let seen = std::mem::take(&mut self.seen);
        let (splice, ready) = Splice::join(seam, seen, fresh, self.last);
        Step::Switched(Box::new(Switched {
            connection,
            stream,
            close_old: self.lost.is_none(),
            ready,
            splice,
            attempts,
        }))
    }
}

/// Messages of the new connection until the switch. They are limited because the connection is only
/// read while there is room.
#[derive(Default)]
struct Fresh {
    arrivals: VecDeque<Arrival>,
    /// Of their payloads.
    bytes: usize,
}

impl Fresh {
    fn push(&mut self, arrival: Arrival) {
        self.bytes += arrival.message.payload.len();
        self.arrivals.push_back(arrival);
    }

    fn has_room(&self) -> bool {
        self.arrivals.len() < FRESH_MAX && self.bytes < FRESH_BYTES_MAX
    }
}

enum Woken {
    Old(Result<(Event, Instant), Error>),
    New(Result<(Event, Instant), Error>),
    Opened(Box<Opened>),
    Late,
}

async fn wait_for_next(next: &mut Next, readable: bool) -> Woken {
    match next {
        Next::Opening(opening) => Woken::Opened(Box::new(opening.await)),
        Next::Open(open) if readable => Woken::New(open.connection.next_event().await),
        Next::Open(_) => std::future::pending().await,
    }
}

fn open(reconnect: &Reconnect, tc_url: Option<&str>, attempts: Attempts) -> Next {
    // While the publisher is away, a server would give the stream's recording to a live viewer.
    let start = if reconnect.is_recorded {
        PlayStart::Recorded(0.0)
    } else {
        PlayStart::Live
    };
    reconnect.open(tc_url, attempts, move |target, options| async move {
        let name = target.stream()?;
        let mut connection = Connection::open(&target, &options).await?;
        let request = PlayRequest {
            start,
            ..PlayRequest::default()
        };
        let stream = connection.begin_play(name, request).await?;
        Ok((connection, stream))
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use rtmp::MessageKind;

    use super::*;

    /// How many messages of this length are accepted.
    fn taken(length: usize) -> usize {
        let mut fresh = Fresh::default();
        let payload = Bytes::from(vec![0; length]);
        // The second condition ends the loop if there is no limit.
        while fresh.has_room() && fresh.arrivals.len() <= FRESH_MAX {
            let message = Message {
                kind: MessageKind::Video,
                stream: StreamId(1),
                time: 0,
                payload: payload.clone(),
            };
            let at = Instant::now();
            fresh.push(Arrival { message, at });
        }
        fresh.arrivals.len()
    }

    #[test]
    fn fresh_messages_are_limited_in_number_and_bytes() {
        assert_eq!(taken(1), FRESH_MAX);
        let large = 1024 * 1024;
        assert_eq!(taken(large), FRESH_BYTES_MAX / large);
        // The last message may exceed the limit.
        assert_eq!(taken(FRESH_BYTES_MAX - 1), 2);
    }
}
