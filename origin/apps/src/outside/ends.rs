//! Where a stream of a script comes from, and where it goes to: a server, or a group.

use std::sync::Arc;

use amf::Value;
use bytes::{BufMut as _, Bytes, BytesMut};
use client::{
    Error, Item, Message, MessageKind, NetGroup, NetStream, NetStreamEvents, PlayRequest, Player,
    PublishMode, Publisher, StreamEvent, StreamId,
};
use model::Kind;

use super::groups::Member;
use super::ingest::Ingest;
use super::relay::Place;
use crate::pipes::Pipes;

/// See the [module](self).
pub(super) enum End {
    Server(Place),
    Group(Member),
}

/// A stream that is played.
pub(super) enum Source {
    Server(Box<Player>),
    Group(InGroup),
}

/// A stream that is published.
pub(super) enum Sink {
    /// In this cluster.
    Ingest(Box<Ingest>),
    Server(Box<Publisher>),
    Group(InGroup),
}

/// A stream in a group, for as long as this lives.
pub(super) struct InGroup {
    stream: NetStream,
    events: NetStreamEvents,
    _group: Arc<NetGroup>,
}

impl End {
    pub(super) async fn play(
        &self,
        pipes: &Pipes,
        name: &str,
        request: PlayRequest,
    ) -> Result<Source, Error> {
        match self {
            Self::Server(place) => {
                let connection = place.connect(pipes, place.stream_options()).await?;
                let player = connection.play(name, request).await?;
                Ok(Source::Server(Box::new(player)))
            }
            Self::Group(member) => {
                let opened = InGroup::open(member, name).await?;
                opened.stream.play(name, request).await?;
                Ok(Source::Group(opened))
            }
        }
    }

    /// The edges of this cluster know a publisher that returns by its token.
    pub(super) async fn publish(
        &self,
        pipes: &Pipes,
        name: &str,
        mode: PublishMode,
        token: &str,
    ) -> Result<Sink, Error> {
        match self {
            Self::Server(place) if place.is_own => {
                match Ingest::open(place, pipes, name, mode, token).await? {
                    Some(ingest) => Ok(Sink::Ingest(Box::new(ingest))),
                    None => Err(Error::Disconnected),
                }
            }
            Self::Server(place) => {
                let connection = place.connect(pipes, place.stream_options()).await?;
                let publisher = connection.publish(name, mode).await?;
                Ok(Sink::Server(Box::new(publisher)))
            }
            Self::Group(member) => {
                let opened = InGroup::open(member, name).await?;
                opened.stream.publish(name, mode).await?;
                Ok(Sink::Group(opened))
            }
        }
    }
}

impl InGroup {
    async fn open(member: &Member, name: &str) -> Result<Self, Error> {
        let group = member.joined().await?;
        let (stream, events) = NetStream::open_in_group(&group, member.settings(name)).await?;
        Ok(Self {
            stream,
            events,
            _group: group,
        })
    }
}

impl Source {
    /// Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Item, Error> {
        match self {
            Self::Server(player) => player.next().await,
            Self::Group(group) => loop {
                match group.events.next().await? {
                    StreamEvent::Message(arrival) => return Ok(Item::Message(arrival)),
                    // Another member may publish it again.
                    StreamEvent::Status(status) => return Ok(Item::Status(status)),
                    StreamEvent::Progress(_) => {}
                }
            },
        }
    }
}

impl Sink {
    /// Sends what a player has got, unless that concerns only players.
    pub(super) async fn send(
        &mut self,
        kind: MessageKind,
        time: u32,
        payload: Bytes,
    ) -> Result<(), Error> {
        let name = (kind == MessageKind::DataAmf0).then(|| amf::amf0::read_prefix(&payload));
        let name = name.and_then(Result::ok).map(|(name, _)| name);
        let name = name.as_ref().and_then(Value::as_str);
        if let Some("|RtmpSampleAccess" | "onStatus" | "onPlayStatus") = name {
            return Ok(());
        }
        let for_server = |payload| match name {
            Some("onMetaData") => marked(&payload),
            Some(_) | None => payload,
        };
        match self {
            Self::Ingest(ingest) => ingest.send(kind_of(kind), time, for_server(payload)).await,
            Self::Server(publisher) => publisher.send(kind, time, for_server(payload)).await,
            Self::Group(group) => {
                let stream = StreamId::CONNECTION;
                let message = Message {
                    kind,
                    stream,
                    time,
                    payload,
                };
                group.stream.send_message(message).await
            }
        }
    }

    pub(super) async fn send_data(
        &mut self,
        time: u32,
        handler: &str,
        args: Vec<Value>,
    ) -> Result<(), Error> {
        match self {
            Self::Ingest(ingest) => {
                let values: Vec<Value> = std::iter::once(handler.into()).chain(args).collect();
                let payload =
                    amf::amf0::write_all(&values).map_err(session::client::Error::Unwritable)?;
                ingest.send(Kind::Data, time, payload).await
            }
            Self::Server(publisher) => publisher.send_data(time, handler, args).await,
            Self::Group(group) => group.stream.send(time, handler, args).await,
        }
    }

    /// Waits until it fails. Cancel-safe.
    pub(super) async fn idle(&mut self) -> Error {
        match self {
            Self::Ingest(ingest) => ingest.ended().await,
            Self::Server(publisher) => match publisher.idle().await {
                Err(error) => error,
            },
            Self::Group(group) => loop {
                if let Err(error) = group.events.next().await {
                    return error;
                }
            },
        }
    }

    pub(super) async fn close(self) {
        // What has failed is closed, too.
        let _ = match self {
            Self::Ingest(ingest) => return ingest.close().await,
            Self::Server(publisher) => publisher.close().await,
            Self::Group(group) => group.stream.close().await,
        };
    }
}

/// The kind of a message that a player has got.
pub(super) fn kind_of(kind: MessageKind) -> Kind {
    if kind == MessageKind::Audio {
        Kind::Audio
    } else if kind == MessageKind::Video {
        Kind::Video
    } else {
        Kind::Data
    }
}

/// Metadata for a server, which keeps them for players that come later.
fn marked(payload: &Bytes) -> Bytes {
    let mut marked = BytesMut::with_capacity(payload.len() + 16);
    let _ = amf::amf0::write(&"@setDataFrame".into(), &mut marked);
    marked.put_slice(payload);
    marked.freeze()
}
