//! Publishes a stream of a group in the cluster.

use std::time::Duration;

use client::{Arrival, Error, Message, NetStream, NetStreamEvents, PlayRequest, StreamEvent};
use jobs::Retries;
use jobs::limits::GRANTED_WITHIN;
use jobs::wire::State;
use model::{MediaTime, Unwrapper};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::debug;

use super::membership::Membership;
use super::pace::Pace;
use super::past::{Past, SILENCE_MAX, Shown, Splice};
use super::{Interruption, Setup};
use crate::job::Job;
use edge_access::Grant;
use edge_egress::Reader;
use edge_ingest::{Options, Over, Source};

/// How long the stream is published before it has frames. Edges with viewers subscribe then: one that is late begins with the
/// newest key frame, and the first seconds come at once. The last frames of the edge before arrive, too.
const KNOWN_FOR: Duration = Duration::from_millis(400);

/// Plays the stream in the group, and compares it with what viewers in the cluster have.
///
/// An edge does this until it has the lease. Then it publishes what viewers lack.
pub(super) struct Standby<'a> {
    job: &'a Job,
    setup: &'a Setup,
    member: Option<Player>,
    /// When the edge joins the group, or has begun to.
    joins: Instant,
    retries: Retries,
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
struct Published<'a> {
    job: &'a Job,
    publisher: Source,
    /// Extends the 32 bits of the group's times.
    times: Unwrapper,
    splice: Splice,
    pace: Pace,
}

impl<'a> Standby<'a> {
    pub(super) fn new(job: &'a Job, setup: &'a Setup) -> Self {
        let grant = job.grant_within(&job.stream);
        Self {
            job,
            setup,
            member: None,
            // A free lease comes at once, and the attempt would cancel a join that is under way.
            joins: Instant::now() + GRANTED_WITHIN,
            retries: Retries::new(
                jobs::runner::longest_pause(&job.rule),
                u64::from_be_bytes(client::random_bytes()),
            ),
            past: Past::default(),
            cluster: job.context.readers.join_past(&grant),
            shown: Shown::default(),
        }
    }

    /// Frees the memory of everything else.
    fn into_member(self) -> Option<Player> {
        self.member
    }

    /// Follows the stream, whatever happens. Cancel-safe.
    pub(super) async fn wait(&mut self) -> ! {
        loop {
            sleep_until(self.joins).await;
            let Err(error) = self.follow().await;
            debug!(%error, "a member that stands by is interrupted");
            self.member = None;
            self.past = Past::default();
            self.joins = Instant::now() + self.retries.pause(true, self.joins.elapsed());
        }
    }

    /// Joins the group unless that was done, and follows the stream. Cancel-safe.
    ///
    /// # Errors
    /// Always: why the membership has ended.
    async fn follow(&mut self) -> Result<!, Error> {
        let member = match &mut self.member {
            Some(member) => member,
            none @ None => none.insert(Player::begin(self.setup).await?),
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
    async fn begin(setup: &Setup) -> Result<Self, Error> {
        let membership = Membership::begin(setup).await?;
        let (stream, events) = membership.open_stream().await?;
        stream
            .play(&setup.exchange.name, PlayRequest::default())
            .await?;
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
pub(super) async fn run(mut standby: Standby<'_>) -> Result<!, Interruption> {
    let (job, setup) = (standby.job, standby.setup);
    let mut published = None;
    if standby.past.is_wanted(&standby.shown, Instant::now()) {
        let publisher = {
            let publishing = publish(job);
            tokio::select! {
                publisher = publishing => publisher?,
                Err(ended) = standby.follow() => return Err(ended.into()),
            }
        };
        if let Ok(Err(ended)) = timeout(KNOWN_FOR, standby.follow()).await {
            return Err(ended.into());
        }
        published = Published::resume(publisher, &standby).await?;
    }
    let mut member = match standby.into_member() {
        Some(member) => member,
        None => Player::begin(setup).await?,
    };
    if published.is_none() {
        job.enter(State::Idle);
    }
    let mut heard = Instant::now();
    loop {
        let event = tokio::select! {
            event = member.events.next() => event?,
            why = ended(&mut published) => return Err(why.into()),
            () = sleep_until(heard + SILENCE_MAX), if published.is_some() => {
                // Viewers wait for a lost publisher longer than for one that has ended its stream.
                published = None;
                job.enter(State::Idle);
                continue;
            }
            Err(ended) = member.membership.watch() => return Err(ended.into()),
        };
        heard = Instant::now();
        match of_stream(event) {
            Some(Heard::Message(message)) => {
                let to = match &mut published {
                    Some(published) => published,
                    None => {
                        let publisher = publish(job).await?;
                        sleep(KNOWN_FOR).await;
                        published.insert(Published::begin(job, publisher))
                    }
                };
                to.send(message).await?;
            }
            Some(Heard::End) => {
                if let Some(published) = published.take() {
                    published.publisher.close().await;
                    job.enter(State::Idle);
                }
            }
            None => {}
        }
    }
}

impl<'a> Published<'a> {
    fn begin(job: &'a Job, publisher: Source) -> Self {
        job.enter(State::Running);
        Self {
            job,
            publisher,
            times: Unwrapper::default(),
            splice: Splice::default(),
            pace: Pace::default(),
        }
    }

    /// Publishes what viewers lack. `None` if the stream has ended there.
    async fn resume(publisher: Source, standby: &Standby<'a>) -> Result<Option<Self>, Over> {
        let mut this = Self::begin(standby.job, publisher);
        let (splice, messages) = standby.past.after(&standby.shown);
        for message in messages {
            this.put(message).await?;
        }
        this.splice = splice;
        if standby.past.has_ended() {
            this.publisher.close().await;
            return Ok(None);
        }
        Ok(Some(this))
    }

    async fn send(&mut self, message: Message) -> Result<(), Over> {
        let message = self.splice.set(message);
        self.put(message).await
    }

    async fn put(&mut self, message: Message) -> Result<(), Over> {
        let due = self
            .pace
            .due(MediaTime(message.time.into()), Instant::now());
        if let Some(due) = due {
            sleep_until(due).await;
        }
        let Some(kind) = message.kind.frame() else {
            debug!(kind = ?message.kind, "a message of a group is no media, and is left out");
            return Ok(());
        };
        self.job.count(message.payload.len());
        match flv::frame(kind, self.times.unwrap(message.time), message.payload) {
            Ok(Some(frame)) => return self.publisher.push(frame).await,
            Ok(None) => {}
            Err(error) => {
                debug!(%error, "a data message of a group cannot be read, and is left out");
            }
        }
        Ok(())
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

async fn ended(published: &mut Option<Published<'_>>) -> Over {
    match published {
        Some(published) => published.publisher.ended().await,
        None => std::future::pending().await,
    }
}

/// The operator has configured the exchange, so access rules do not limit it.
async fn publish(job: &Job) -> Result<Source, Over> {
    let grant = Grant::publish_as_server(job.stream.clone());
    job.context.ingests.open(grant, Options::default()).await
}
