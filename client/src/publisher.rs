//! A connection that publishes one stream.

use std::hash::{BuildHasher as _, RandomState};

use amf::Value;
use bytes::Bytes;
use rtmp::{Message, MessageKind, StreamId};
use session::PublishMode;
use session::client::Event;

use crate::handover::publish::{Configs, Standby, SwitchPoints};
use crate::handover::{self, Opened, Reconnect};
use crate::limits::UNSENT_MAX;
use crate::{Blame, Connection, Error};

/// A connection that publishes one stream.
#[derive(Debug)]
pub struct Publisher {
    connection: Connection,
    stream: StreamId,
    /// How to follow a reconnect request; `None` if it is not wanted.
    reconnect: Option<Box<Reconnect>>,
    configs: Configs,
    points: SwitchPoints,
    /// The next connection, after a reconnect request.
    standby: Option<Box<Standby>>,
    /// Why the old connection ended before the switch.
    lost: Option<Error>,
    /// See [`Self::take_reconnect_request`].
    request: Option<String>,
}

impl Connection {
    /// Publishes on a new stream. `name` may have a type prefix and a query.
    ///
    /// # Errors
    /// [`Error::Refused`] with the server's status, or why the connection failed.
    pub async fn publish(mut self, name: &str, mode: PublishMode) -> Result<Publisher, Error> {
        let stream = self.begin_publish(name, mode).await?;
        Ok(Publisher::new(self, stream))
    }
}

impl Publisher {
    fn new(connection: Connection, stream: StreamId) -> Self {
        Self {
            connection,
            stream,
            reconnect: None,
            configs: Configs::default(),
            points: SwitchPoints::default(),
            standby: None,
            lost: None,
            request: None,
        }
    }

    /// Connects to the target and publishes its stream live.
    ///
    /// With [`Options::following`](crate::Options) the stream's name gets a `publisher=` in its
    /// query, unless it has one, by which the cluster recognises the publisher.
    ///
    /// # Errors
    /// The step that failed.
    pub async fn open(target: &crate::Target, options: &crate::Options) -> Result<Self, Error> {
        let target = if options.follow {
            &target
                .clone()
                .with_publisher(RandomState::new().hash_one(0))
        } else {
            target
        };
        let name = target.stream()?;
        let connection = Connection::open(target, options).await?;
        let mut publisher = connection.publish(name, PublishMode::Live).await?;
        publisher.reconnect = Reconnect::of(target, options);
        Ok(publisher)
    }

    /// Sends one message body at a time in milliseconds. Waits while the network is too
    /// slow for what was sent before.
    ///
    /// # Errors
    /// The server's refusal, or why the connection failed.
    pub async fn send(
        &mut self,
        kind: MessageKind,
        time: u32,
        payload: Bytes,
    ) -> Result<(), Error> {
        if self.reconnect.is_some() && !self.follow(kind, time, &payload).await? {
            return Ok(());
        }
        let sent = self.put(kind, time, payload).await;
        self.tolerate(sent)
    }

    async fn put(&mut self, kind: MessageKind, time: u32, payload: Bytes) -> Result<(), Error> {
        self.handle_events()?;
        self.connection.send(Message {
            kind,
            stream: self.stream,
            time,
            payload,
        })?;
        self.connection.flush_to(UNSENT_MAX).await?;
        self.handle_events()
    }

    /// Switches to the next connection, if it is open and this message is a switch point. False if
    /// the message needs no further handling.
    async fn follow(
        &mut self,
        kind: MessageKind,
        time: u32,
        payload: &Bytes,
    ) -> Result<bool, Error> {
        let class = self.configs.note(kind, payload);
        let switches = class.is_some_and(|class| self.points.note(kind, class, time));
        let lost = self.lost.is_some();
        let Some(standby) = &mut self.standby else {
            return Ok(true);
        };
        standby.nudge().await;
        if lost && !standby.is_open() {
            let patience = self
                .reconnect
                .as_ref()
                .map(|reconnect| reconnect.options.patience);
            let opened = tokio::time::timeout(patience.unwrap_or_default(), standby.opened());
            if opened.await.is_err() {
                return Err(self.lost.take().unwrap_or(Error::Disconnected));
            }
        }
        if !switches || !standby.is_open() {
            return Ok(!lost);
        }
        match self.standby.take().and_then(|standby| standby.into_open()) {
            Some(opened) => self.switch(opened, kind, time, payload).await,
            None => Ok(true),
        }
    }

    /// Continues on the next connection with this message. False if it has been sent.
    async fn switch(
        &mut self,
        opened: Opened,
        kind: MessageKind,
        time: u32,
        payload: &Bytes,
    ) -> Result<bool, Error> {
        self.stream = opened.stream;
        let old = std::mem::replace(&mut self.connection, opened.connection);
        if let Some(reconnect) = &mut self.reconnect {
            reconnect.attempts = opened.attempts;
        }
        if self.lost.take().is_none() {
            // `close` returns when the server has taken everything, so nothing of it arrives after
            // what the next server gets. Its result does not matter.
            let _ = old.close().await;
        }
        // The message may itself be one of the configurations.
        let mut sent = false;
        for (carrier, config) in self.configs.all() {
            sent |= carrier == kind && config == *payload;
            self.put(carrier, time, config).await?;
        }
        if sent {
            return Ok(false);
        }
        // In RTMFP audio overtakes video. The next server begins with this frame and drops what
        // arrives before it.
        if self.connection.near_id().is_some() {
            self.connection.flush().await?;
            self.put(kind, time, payload.clone()).await?;
            self.connection.flush().await?;
            return Ok(false);
        }
        Ok(true)
    }

    /// After a reconnect request the old connection may end before the switch.
    fn tolerate(&mut self, sent: Result<(), Error>) -> Result<(), Error> {
        match sent {
            Err(error) if self.standby.is_some() && error.blame() == Blame::Interruption => {
                self.lost.get_or_insert(error);
                Ok(())
            }
            sent => sent,
        }
    }

    /// Sends a data message: the handler's name, then values. To keep it for late viewers, send
    /// `@setDataFrame` with the name as the first value.
    ///
    /// # Errors
    /// The server's refusal, or why the connection failed.
    pub async fn send_data(
        &mut self,
        time: u32,
        handler: &str,
        args: impl IntoIterator<Item = Value>,
    ) -> Result<(), Error> {
        let values: Vec<Value> = std::iter::once(handler.into()).chain(args).collect();
        let payload = amf::amf0::write_all(&values).map_err(session::client::Error::Unwritable)?;
        self.send(MessageKind::DataAmf0, time, payload).await
    }

    /// Writes everything that is queued.
    ///
    /// # Errors
    /// The server's refusal, or why the connection failed.
    pub async fn flush(&mut self) -> Result<(), Error> {
        if self.lost.is_some() {
            return Ok(());
        }
        let flushed = match self.connection.flush().await {
            Ok(()) => self.handle_events(),
            Err(error) => Err(error),
        };
        self.tolerate(flushed)
    }

    /// Sends and answers what is due while there is nothing to publish; returns only when
    /// the publish is over. Use it in a `select!` with the time of the next message.
    ///
    /// # Errors
    /// Always: the server's refusal, or why the connection failed.
    pub async fn idle(&mut self) -> Result<!, Error> {
        loop {
            let event = match &mut self.standby {
                Some(standby) => {
                    let lost = self.lost.is_some();
                    tokio::select! {
                        event = self.connection.next_event(), if !lost => event,
                        () = standby.advance() => continue,
                    }
                }
                None => self.connection.next_event().await,
            };
            let handled = match event {
                Ok((event, _)) => self.handle(&event),
                Err(error) => Err(error),
            };
            self.tolerate(handled)?;
        }
    }

    /// For a publisher that does not [follow](crate::Options::following) by itself: the `tcUrl` in the server's newest
    /// reconnect request, which is empty if the request names none.
    pub fn take_reconnect_request(&mut self) -> Option<String> {
        // The request may have arrived together with the end of the connection.
        if self.connection.ending().is_some() {
            let _ = self.handle_events();
        }
        self.request.take()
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

    /// Unpublishes and closes the connection.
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

    fn handle_events(&mut self) -> Result<(), Error> {
        while let Some((event, _)) = self.connection.poll_event() {
            self.handle(&event)?;
        }
        Ok(())
    }

    fn handle(&mut self, event: &Event) -> Result<(), Error> {
        if self.standby.is_none()
            && let Some(reconnect) = &self.reconnect
            && let Some(tc_url) = handover::request(event)
        {
            self.standby = Some(Box::new(Standby::begin(reconnect, tc_url)));
        }
        if self.reconnect.is_none()
            && let Some(tc_url) = handover::request(event)
        {
            self.request = Some(tc_url.unwrap_or_default());
        }
        if let Event::Closed { reason } = event {
            return Err(Error::Closed(reason.clone()));
        }
        if let Event::Status { stream, status } = event
            && *stream == self.stream
        {
            return Error::of_publish(status).map_or(Ok(()), Err);
        }
        Ok(())
    }
}
