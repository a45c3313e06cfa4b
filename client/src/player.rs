//! A connection that plays one stream.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Instant;

use model::{Frame, Unwrapper};
use rtmp::{Message, StreamId};
use session::client::{Event, PlayRequest, Progress, Status};

use crate::handover::play::{Step, Switch};
use crate::handover::progress::PlayProgress;
use crate::handover::splice::{LastTimes, Splice};
use crate::handover::{self, Reconnect};
use crate::{Arrival, Connection, Error};

/// A connection that plays one stream.
#[derive(derive_more::Debug)]
#[debug("Player({connection:?}, {stream:?})")]
pub struct Player {
    connection: Connection,
    stream: StreamId,
    clock: Unwrapper,
    ended: Option<Ended>,
    /// How to follow a reconnect request; `None` if it is not wanted.
    reconnect: Option<Box<Reconnect>>,
    /// The switch to another server, after a reconnect request.
    switch: Option<Box<Switch>>,
    splice: Splice,
    /// Messages of the new connection that arrived before the switch.
    ready: VecDeque<Arrival>,
    /// The times of the last messages.
    last: LastTimes,
    /// How far a recording has come. Only for a player that follows reconnect requests.
    progress: Box<PlayProgress>,
    /// The old connection while it closes.
    closing: Option<Closing>,
}

type Closing = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What a player receives.
#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// Audio, video or data.
    Message(Arrival),
    /// A status of the stream: `NetStream.Play.UnpublishNotify` and the like.
    Status(Box<Status>),
    /// The stream has ended; the connection is still open.
    Ended(Ended),
}

/// How a play ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The requested stream was played to its end (`NetStream.Play.Stop`, `Play.Complete`).
    Complete,
    /// The server ended it with an error; its status code.
    Failed(String),
}

impl Connection {
    /// Plays on a new stream and returns when the server confirms the start. Messages that arrived
    /// by then are kept.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's status, or why the connection failed.
    pub async fn play(mut self, name: &str, request: PlayRequest) -> Result<Player, Error> {
        let stream = self.begin_play(name, request).await?;
        Ok(Player::new(self, stream))
    }
}

impl Player {
    fn new(connection: Connection, stream: StreamId) -> Self {
        Self {
            connection,
            stream,
            clock: Unwrapper::default(),
            ended: None,
            reconnect: None,
            switch: None,
            splice: Splice::default(),
            ready: VecDeque::new(),
            last: LastTimes::default(),
            progress: Box::default(),
            closing: None,
        }
    }

    /// Connects to the target and plays its stream: live if there is one, else recorded,
    /// else live when it begins.
    ///
    /// # Errors
    /// The step that failed.
    pub async fn open(target: &crate::Target, options: &crate::Options) -> Result<Self, Error> {
        let name = target.stream()?;
        let connection = Connection::open(target, options).await?;
        let mut player = connection.play(name, PlayRequest::default()).await?;
        player.reconnect = Reconnect::of(target, options);
        Ok(player)
    }

    /// The next message or status of the stream.
    ///
    /// # Errors
    /// Why the connection failed.
    pub async fn next(&mut self) -> Result<Item, Error> {
        loop {
            if let Some(arrival) = self.ready.pop_front() {
                self.note(&arrival.message);
                return Ok(Item::Message(arrival));
            }
            let step = match &mut self.switch {
                Some(switch) => switch.step(&mut self.connection).await,
                None => {
                    let (event, at) = self.next_event().await?;
                    Step::Event(event, at)
                }
            };
            if let Some(item) = self.handle(step)? {
                return Ok(item);
            }
        }
    }

    /// The next event, while the old connection closes.
    async fn next_event(&mut self) -> Result<(Event, Instant), Error> {
        if let Some(closing) = &mut self.closing {
            tokio::select! {
                biased;
                event = self.connection.next_event() => return event,
                () = closing => self.closing = None,
            }
        }
        self.connection.next_event().await
    }

    fn handle(&mut self, step: Step) -> Result<Option<Item>, Error> {
        match step {
            Step::Lost(error) => Err(error),
            Step::Switched(switched) => {
                self.stream = switched.stream;
                if let Some(reconnect) = &mut self.reconnect {
                    reconnect.attempts = switched.attempts;
                }
                let old = std::mem::replace(&mut self.connection, switched.connection);
                if switched.close_old {
                    self.closing = Some(Box::pin(async move {
                        // The result of closing it does not matter.
                        let _ = old.close().await;
                    }));
                }
                self.splice = switched.splice;
                self.progress.restart(Instant::now());
                self.ready.extend(switched.ready);
                self.switch = None;
                Ok(None)
            }
            Step::Event(event, at) => {
                if self.switch.is_none()
                    && let Some(reconnect) = &self.reconnect
                    && let Some(tc_url) = handover::request(&event)
                {
                    self.switch = Some(Box::new(Switch::begin(reconnect, tc_url, self.last)));
                }
                let item = self.sort(event, at);
                if let (Some(Item::Message(arrival)), Some(switch)) = (&item, &mut self.switch)
                    && let Some(step) = switch.note(&arrival.message)
                {
                    self.handle(step)?;
                }
                Ok(item)
            }
        }
    }

    /// The next message of the stream; `None` when the play is over.
    ///
    /// # Errors
    /// Why the connection failed.
    pub async fn next_message(&mut self) -> Result<Option<Arrival>, Error> {
        while self.ended.is_none() {
            match self.next().await? {
                Item::Message(arrival) => return Ok(Some(arrival)),
                Item::Status(_) | Item::Ended(_) => {}
            }
        }
        Ok(None)
    }

    /// The next audio, video or data message as a classified frame, with the time
    /// unwrapped, and when it was read from the socket; `None` when the play is over.
    ///
    /// # Errors
    /// Why the connection failed, or [`Error::Media`].
    pub async fn next_frame(&mut self) -> Result<Option<(Frame, Instant)>, Error> {
        while let Some(arrival) = self.next_message().await? {
            let Some(kind) = arrival.message.kind.frame() else {
                continue;
            };
            let time = self.clock.unwrap(arrival.message.time);
            let frame = flv::frame(kind, time, arrival.message.payload).map_err(Error::Media)?;
            if let Some(frame) = frame {
                return Ok(Some((frame, arrival.at)));
            }
        }
        Ok(None)
    }

    /// How the play ended, if it did.
    #[must_use]
    pub const fn ended(&self) -> Option<&Ended> {
        self.ended.as_ref()
    }

    /// The message stream.
    #[must_use]
    pub const fn stream(&self) -> StreamId {
        self.stream
    }

    /// The connection.
    pub const fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    /// Stops playing and closes the connection.
    ///
    /// # Errors
    /// Why the close was not graceful; the connection is closed anyway.
    pub async fn close(self) -> Result<(), Error> {
        self.connection.close().await
    }

    /// Drops the connection without closing its streams; TCP is reset.
    pub fn close_abruptly(self) {
        self.connection.close_abruptly();
    }

    fn sort(&mut self, event: Event, at: Instant) -> Option<Item> {
        if let Event::Message(message) = event {
            if message.stream != self.stream {
                return None;
            }
            let arrival = self.splice.pass(Arrival { message, at })?;
            if self.progress.is_recorded && !self.is_new_in_recording(&arrival) {
                return None;
            }
            self.note(&arrival.message);
            return Some(Item::Message(arrival));
        }
        if let Event::Progress {
            stream,
            progress: Progress::Begin,
        } = event
            && stream == self.stream
        {
            // The next item of a playlist.
            self.ended = None;
        }
        if let Event::Progress {
            stream,
            progress: Progress::Recorded,
        } = event
            && stream == self.stream
            && let Some(reconnect) = &mut self.reconnect
        {
            reconnect.is_recorded = true;
            self.progress.is_recorded = true;
        }
        let Event::Status { stream, status } = event else {
            return None;
        };
        if stream != self.stream {
            return None;
        }
        match status.code.as_str() {
            "NetStream.Play.Stop" | "NetStream.Play.Complete" => self.end(Ended::Complete),
            code if status.is_error() => self.end(Ended::Failed(code.to_owned())),
            _ => Some(Item::Status(status)),
        }
    }

    /// The next server plays a recording from its start, so this moves it to where the player was.
    fn is_new_in_recording(&mut self, arrival: &Arrival) -> bool {
        if self.progress.must_skip(&arrival.message) {
            let (session, position) = (self.connection.session(), self.progress.position());
            for is_paused in [true, false] {
                // The next event reports a session that is over.
                let _ = session.pause(self.stream, is_paused, position);
            }
        }
        self.progress.pass(arrival)
    }

    /// The times are only needed to follow a reconnect request.
    fn note(&mut self, message: &Message) {
        if self.reconnect.is_some() {
            self.last.note(message);
        }
    }

    /// The end is reported once, even if the server sends several statuses for it.
    fn end(&mut self, how: Ended) -> Option<Item> {
        if self.ended.is_some() {
            return None;
        }
        self.ended = Some(how.clone());
        Some(Item::Ended(how))
    }
}
