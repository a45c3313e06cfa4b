//! Feeds a stream of the cluster into a group.

use client::{Error, Message, MessageKind, NetConnection, NetStream, PublishMode, StreamId};
use jobs::wire::State;
use model::{Class, Frame, Kind, MediaTime};
use tokio::time::{Instant, sleep_until};

use super::Setup;
use super::membership::Membership;
use super::pace::Pace;
use crate::job::Job;
use edge_access::{Grant, Outlet, Play};
use edge_egress::{Next, Reader};

/// Publishes the stream in the group whenever it is published in the cluster. If the attempt `resumes`, it begins some
/// seconds ago, so that members miss nothing: they leave out what they have had.
///
/// # Errors
/// Always: why the membership has ended.
pub(super) async fn run(job: &Job, setup: &Setup, mut resumes: bool) -> Result<!, Error> {
    loop {
        let grant = job.grant_for(Outlet::Public).await;
        tokio::select! {
            biased;
            () = job.until_ended(&grant) => {}
            ended = feed(job, setup, &grant, resumes) => return ended,
        }
        resumes = false;
    }
}

async fn feed(job: &Job, setup: &Setup, grant: &Grant<Play>, resumes: bool) -> Result<!, Error> {
    let readers = &job.context.readers;
    // The stream arrives while this edge joins.
    let mut reader = if resumes {
        readers.join_past(grant)
    } else {
        readers.join(grant)
    };
    let mut member = Membership::begin(setup).await?;
    loop {
        job.enter(State::Idle);
        tokio::select! {
            () = reader.begin() => {}
            ended = member.watch() => return ended,
        }
        // A stream of a group that has ended cannot go on.
        let (stream, _) = member.open_stream().await?;
        let published = Published {
            stream,
            connection: Some(member.connection().clone()),
        };
        let name = &setup.exchange.name;
        published.stream.publish(name, PublishMode::Live).await?;
        job.enter(State::Running);
        tokio::select! {
            sent = send(job, &mut reader, &published.stream) => sent?,
            ended = member.watch() => return ended,
        }
        published.end().await?;
        reader = readers.join(grant);
    }
}

/// A stream in the group. If it is dropped, another edge goes on with it.
struct Published {
    stream: NetStream,
    connection: Option<NetConnection>,
}

impl Published {
    /// Tells the members that it is over.
    async fn end(mut self) -> Result<(), Error> {
        self.connection = None;
        self.stream.close().await
    }
}

impl Drop for Published {
    fn drop(&mut self) {
        if let Some(connection) = &self.connection {
            connection.abandon();
        }
    }
}

/// Sends frames until the stream ends.
async fn send(job: &Job, reader: &mut Reader, to: &NetStream) -> Result<(), Error> {
    let mut pace = Pace::default();
    loop {
        match reader.next().await {
            Next::Frame { frame, time } => {
                if let Some(due) = pace.due(time, Instant::now()) {
                    sleep_until(due).await;
                }
                if let Some(message) = message(frame, time) {
                    job.count(message.payload.len());
                    to.send_message(message).await?;
                }
            }
            Next::Skipped => job.count_skip(),
            Next::Unpublished => return Ok(()),
        }
    }
}

fn message(frame: Frame, time: MediaTime) -> Option<Message> {
    let kind = match frame.kind {
        Kind::Audio => MessageKind::Audio,
        Kind::Video => MessageKind::Video,
        Kind::Data => MessageKind::DataAmf0,
    };
    // Only edges need the numbers of segments.
    (frame.class != Class::Cut).then(|| Message {
        kind,
        stream: StreamId::CONNECTION,
        time: time.wire(),
        payload: frame.payload,
    })
}
