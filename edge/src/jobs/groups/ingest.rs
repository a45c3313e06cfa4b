//! Publishes a stream of a group in the cluster.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use client::{
    Arrival, Connection, Error, Message, NetStream, NetStreamEvents, Options, PlayRequest,
    PublishMode, Publisher, Scheme, StreamEvent, Target,
};
use model::MediaTime;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::debug;

use super::figures::Figures;
use super::membership::Membership;
use super::pace::Pace;
use super::past::{Clock, Past, SILENCE_MAX, Shown};
use super::{Pauses, Setup};
use crate::config::Exchange;
use crate::egress::Reader;
use crate::transport::tunnel::Tunnels;

/// How long each step of publishing may take. It includes the time until a lost publisher is given up.
const PATIENCE: Duration = Duration::from_secs(10);

/// How long the log may take to give a turn that nobody has.
const AT_ONCE: Duration = Duration::from_millis(200);

/// How long the stream is published before it has frames. Edges with viewers subscribe then: one that is late begins with the
/// newest key frame, and the first seconds come at once. The last frames of the edge before arrive, too.
const KNOWN_FOR: Duration = Duration::from_millis(400);

/// Plays the stream in the group, and compares it with what viewers in the cluster have.
///
/// An edge does this until it is its turn. Then it publishes what viewers lack.
pub(super) struct Standby {
    member: Option<Player>,
    past: Past,
    cluster: Reader,
    shown: Shown,
}

/// A member that plays the stream.
struct Player {
    membership: Membership,
    events: NetStreamEvents,
    /// Plays until it is dropped.
    _stream: NetStream,
}

/// The stream in the cluster.
struct Published {
    publisher: Publisher,
    clock: Clock,
    pace: Pace,
}

impl Standby {
    pub(super) fn new(exchange: &Exchange, setup: &Setup) -> Self {
        Self {
            member: None,
            past: Past::default(),
            cluster: setup.readers.join_past(exchange.stream.clone()),
            shown: Shown::default(),
        }
    }

    /// Frees the memory of everything else.
    fn into_member(self) -> Option<Player> {
        self.member
    }

    /// Follows the stream, whatever happens. Cancel-safe.
    pub(super) async fn wait(
        &mut self,
        exchange: &Exchange,
        setup: &Setup,
        figures: &Arc<Figures>,
    ) -> Infallible {
        // If no edge has the turn, it comes at once, and a membership would end before it has begun.
        sleep(AT_ONCE).await;
        let mut pauses = Pauses::default();
        loop {
            let began = Instant::now();
            let Err(error) = self.follow(exchange, setup, figures).await;
            debug!(%error, "a member that stands by is interrupted");
            self.member = None;
            self.past = Past::default();
            pauses.wait(began).await;
        }
    }

    /// Joins the group unless that was done, and follows the stream. Cancel-safe.
    ///
    /// # Errors
    /// Always: why the membership has ended.
    async fn follow(
        &mut self,
        exchange: &Exchange,
        setup: &Setup,
        figures: &Arc<Figures>,
    ) -> Result<Infallible, Error> {
        let member = match &mut self.member {
            Some(member) => member,
            none @ None => none.insert(Player::begin(exchange, setup, figures).await?),
        };
        loop {
            tokio::select! {
                event = member.events.next() => match of_stream(event?) {
                    Some(Heard::Message(message)) => self.past.note(message, Instant::now()),
                    Some(Heard::End) => self.past.end(),
                    None => {}
                },
                next = self.cluster.next() => self.shown.note(next),
                ended = member.membership.watch() => return ended,
            }
        }
    }
}

impl Player {
    async fn begin(
        exchange: &Exchange,
        setup: &Setup,
        figures: &Arc<Figures>,
    ) -> Result<Self, Error> {
        let membership = Membership::begin(exchange, setup, figures.clone()).await?;
        let (stream, events) = membership.open_stream().await?;
        stream.play(&exchange.name, PlayRequest::default()).await?;
        Ok(Self {
            membership,
            events,
            _stream: stream,
        })
    }
}

/// Publishes the stream in the cluster while a member of the group publishes it there. It goes on where the edge before has
/// stopped.
///
/// # Errors
/// Always: why the membership has ended, or why the stream cannot be published.
pub(super) async fn run(
    exchange: &Exchange,
    setup: &Setup,
    figures: &Arc<Figures>,
    mut standby: Standby,
) -> Result<Infallible, Error> {
    let mut published = None;
    if standby.past.is_wanted(&standby.shown, Instant::now()) {
        let publisher = {
            let publishing = publish(exchange, &setup.tunnels);
            tokio::select! {
                publisher = publishing => publisher?,
                ended = standby.follow(exchange, setup, figures) => return ended,
            }
        };
        let follow = standby.follow(exchange, setup, figures);
        if let Ok(ended) = timeout(KNOWN_FOR, follow).await {
            return ended;
        }
        published = Published::resume(publisher, &standby).await?;
    }
    let mut member = match standby.into_member() {
        Some(member) => member,
        None => Player::begin(exchange, setup, figures).await?,
    };
    let mut heard = Instant::now();
    loop {
        let event = tokio::select! {
            event = member.events.next() => event?,
            ended = idle(&mut published) => return ended,
            () = sleep_until(heard + SILENCE_MAX), if published.is_some() => {
                // Viewers wait for a lost publisher longer than for one that has ended its stream.
                if let Some(lost) = published.take() {
                    lost.publisher.close_abruptly();
                }
                continue;
            }
            ended = member.membership.watch() => return ended,
        };
        heard = Instant::now();
        match of_stream(event) {
            Some(Heard::Message(message)) => {
                let to = match &mut published {
                    Some(published) => published,
                    None => {
                        let publisher = publish(exchange, &setup.tunnels).await?;
                        sleep(KNOWN_FOR).await;
                        published.insert(Published::begin(publisher))
                    }
                };
                to.send(message).await?;
            }
            Some(Heard::End) => {
                if let Some(published) = published.take() {
                    published.publisher.close().await?;
                }
            }
            None => {}
        }
    }
}

impl Published {
    fn begin(publisher: Publisher) -> Self {
        Self {
            publisher,
            clock: Clock::default(),
            pace: Pace::default(),
        }
    }

    /// Publishes what viewers lack. `None` if the stream has ended there.
    async fn resume(publisher: Publisher, standby: &Standby) -> Result<Option<Self>, Error> {
        let mut this = Self::begin(publisher);
        let (clock, messages) = standby.past.after(&standby.shown);
        for message in messages {
            this.put(message).await?;
        }
        this.clock = clock;
        if standby.past.has_ended() {
            this.publisher.close().await?;
            return Ok(None);
        }
        Ok(Some(this))
    }

    async fn send(&mut self, message: Message) -> Result<(), Error> {
        let message = self.clock.set(message);
        self.put(message).await
    }

    async fn put(&mut self, message: Message) -> Result<(), Error> {
        let due = self
            .pace
            .due(MediaTime(message.time.into()), Instant::now());
        if let Some(due) = due {
            sleep_until(due).await;
        }
        let to = &mut self.publisher;
        to.send(message.kind, message.time, message.payload).await
    }
}

/// What matters of a stream in a group.
enum Heard {
    Message(Message),
    End,
}

fn of_stream(event: StreamEvent) -> Option<Heard> {
    match event {
        StreamEvent::Message(Arrival { message, .. }) => Some(Heard::Message(message)),
        StreamEvent::Status(status) => {
            (status.code == "NetStream.Play.UnpublishNotify").then_some(Heard::End)
        }
        StreamEvent::Progress(_) => None,
    }
}

async fn idle(published: &mut Option<Published>) -> Result<Infallible, Error> {
    match published {
        Some(published) => published.publisher.idle().await,
        None => std::future::pending().await,
    }
}

/// Publishes as the scripts of applications do, which is not limited by access rules.
async fn publish(exchange: &Exchange, tunnels: &Tunnels) -> Result<Publisher, Error> {
    let target = Target {
        scheme: Scheme::Rtmp,
        host: "localhost".to_owned(),
        port: 1935,
        app: exchange.app(),
        stream: String::new(),
    };
    let mut options = Options::publisher().with_patience(PATIENCE);
    fabric::RELAY.clone_into(&mut options.setup.flash_ver);
    let pipe = tunnels.enter_ours().ok_or(Error::Disconnected)?;
    let connection = Connection::over(Box::new(pipe), &target, &options).await?;
    connection
        .publish(exchange.stream.name.as_str(), PublishMode::Live)
        .await
}
