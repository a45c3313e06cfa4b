//! A client's publish on its shard: the [`Ingest`], its place among the shard's publishes, and its outcomes as types.

use std::rc::Rc;
use std::time::Instant;

use bytes::Bytes;
use model::Frame;
use node::moderation;
use problems::End;
use relay::publisher::Cause;
use relay::{Priority, PublicationId, Reason, Recording};
use tracing::{debug, info};

use super::{Adapter, Client};
use crate::context::Context;
use edge_access::{Grant, Publish};
use edge_egress::Full;
use edge_ingest::{self as ingest, Event, Ingest, Options};
use edge_observe::trace::Fault;

/// One publish of a client.
pub struct Publication {
    pub ingest: Ingest,
    listed: Listed,
}

/// The shard passes the cluster's events for this publication to its client until this is dropped.
struct Listed(Rc<Context>, PublicationId);

/// What a client must be told about a publication.
#[derive(Clone, Copy, Debug)]
pub enum Outcome {
    /// It may send frames.
    Accepted,
    /// The request is refused. The adapter must drop the publication.
    Refused(Denial),
    /// The cluster has ended the publish. The adapter must drop the publication.
    Ended(Cause),
    /// Whether the origin records the publish.
    Recording(Recording),
}

/// Why a client with a grant cannot publish.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum Denial {
    #[error("Another publisher has the name.")]
    InUse,
    #[error("{}", Full::Streams)]
    Full,
    #[error("The server cannot take the stream.")]
    Unable,
    #[error("{}", edge_access::READ_ONLY)]
    ReadOnly,
    #[error("The publish was not decided in time: {}.", ingest::why_refused(*.0))]
    Undecided(Cause),
}

/// How a publish ends on the client's side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Parting<'a> {
    /// The client has ended it.
    Unpublished,
    /// The connection has broken, for this reason.
    Broken(&'a str),
    /// The client does not answer.
    Silent,
    /// The edge has closed the connection.
    Closed,
}

impl<'a> Parting<'a> {
    /// The end of the broadcast, a word for its trace, and the reason for the log. `is_closing` says that the edge shuts down.
    const fn describe(self, is_closing: bool) -> (End, &'static str, &'a str) {
        match self {
            Self::Unpublished => (End::Unpublished, "unpublished", "the client ended it"),
            _ if is_closing => (End::Drained, "drained", "the edge has shut down"),
            Self::Broken(why) => (End::Lost, "disconnected", why),
            Self::Silent => (End::Lost, "session", "the client does not answer"),
            Self::Closed => (End::Closed, "session", "the connection was closed"),
        }
    }
}

impl Publication {
    /// See [`Ingest::push`].
    ///
    /// # Errors
    /// The client sends more than it may.
    pub fn push(&mut self, frame: Frame, read_micros: impl FnOnce() -> u64) -> Result<(), Fault> {
        self.listed.0.metrics.frames.inc();
        moderation::count(1);
        let pushed = self.ingest.push(frame, read_micros);
        pushed.map_err(|why| Fault::new("bitrate_exceeded", why))
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.0.end_publish(self.1);
    }
}

impl From<Cause> for Denial {
    fn from(cause: Cause) -> Self {
        match cause {
            Cause::Decided(Reason::InUse | Reason::Superseded) => Self::InUse,
            Cause::Decided(Reason::Limit) => Self::Full,
            Cause::Decided(Reason::Unspecified | Reason::Invalid | Reason::Draining) => {
                Self::Unable
            }
            Cause::NoOrigin | Cause::Silent => Self::Undecided(cause),
        }
    }
}

impl<A: Adapter> Client<A> {
    /// Claims the stream of a grant. The answer arrives in [`Adapter::handle_outcome`].
    ///
    /// # Errors
    /// The shard has as many publishes as it may.
    pub(crate) fn open_publication(
        &self,
        grant: Grant<Publish>,
        options: Options,
        now: Instant,
    ) -> Result<Publication, Denial> {
        let Some(id) = self.context.begin_publish(self.number) else {
            grant.trace().close(Full::Streams.into());
            info!(client = self.number, peer = %self.peer, stream = %grant.stream(), "publish refused: limits.streams is reached");
            return Err(Denial::Full);
        };
        self.admitted.charge.set_publisher();
        Ok(Publication {
            ingest: Ingest::open(&self.context.settings.ingest, id, grant, options, now),
            listed: Listed(self.context.clone(), id),
        })
    }

    /// Acts on the events of a publication. Call it after every call to its ingest.
    pub(crate) fn drive_publication(
        self: &Rc<Self>,
        state: &mut A,
        stream: A::Stream,
        now: Instant,
    ) {
        while let Some(Publication { ingest, .. }) = state.publication(stream)
            && let Some(event) = ingest.poll_event()
        {
            let (client, key) = (self.number, ingest.stream());
            let outcome = match event {
                Event::Accepted => {
                    if ingest.is_standing_by() {
                        info!(client, stream = %key, "standing by for another publisher");
                    }
                    ingest.announce();
                    Outcome::Accepted
                }
                Event::Refused(Cause::NoOrigin) if self.context.settings.gate.is_read_only() => {
                    let why = "the Raft log cannot be written";
                    info!(client, peer = %self.peer, stream = %key, why, "publish refused");
                    Outcome::Refused(Denial::ReadOnly)
                }
                Event::Refused(cause) => {
                    let why = ingest::why_refused(cause);
                    info!(client, peer = %self.peer, stream = %key, why, "publish refused");
                    Outcome::Refused(cause.into())
                }
                Event::Ended(cause) => {
                    info!(client, stream = %key, why = ingest::why_ended(cause), "publish ended");
                    Outcome::Ended(cause)
                }
                Event::Recording(recording) => Outcome::Recording(recording),
                Event::Challenged => {
                    debug!(client, stream = %key, "is the publisher alive?");
                    state.ping();
                    continue;
                }
            };
            state.handle_outcome(self, stream, outcome, now);
        }
    }

    /// The client ends a publish, or is gone.
    pub(crate) fn end_publication(&self, publication: Publication, parting: Parting<'_>) {
        let (how, word, why) = parting.describe(self.context.is_closing.get());
        let mut ingest = publication.ingest;
        if how == End::Lost && matches!(parting, Parting::Silent) {
            ingest.note_timeout();
        }
        if !ingest.is_requested() {
            info!(client = self.number, stream = %ingest.stream(), why, "publish ended");
        }
        ingest.end(how, word);
    }
}

/// Identifies a publisher: `publisher` in the query of its stream's name. Another with the same token stands by instead
/// of being refused. A token of more than [`TOKEN_BYTES_MAX`](ledger::limits::TOKEN_BYTES_MAX) bytes is ignored.
pub(crate) fn publisher_token(query: &str) -> Bytes {
    let value = model::url::values(query, "publisher")
        .next()
        .unwrap_or_default();
    // A truncated token could be another publisher's.
    let is_usable = value.len() <= ledger::limits::TOKEN_BYTES_MAX;
    Bytes::copy_from_slice(if is_usable { value.as_bytes() } else { &[] })
}

/// `priority` in the query of a stream's name. A value that is no number is meant for a webhook or a script.
pub(crate) fn publisher_priority(query: &str) -> Option<Priority> {
    let number = model::url::values(query, "priority").next()?.parse().ok()?;
    Some(Priority::of_encoder(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broadcast_is_lost_only_if_its_connection_fails_at_an_edge_that_stays() {
        for (parting, staying, closing) in [
            (Parting::Unpublished, End::Unpublished, End::Unpublished),
            (Parting::Broken("reset"), End::Lost, End::Drained),
            (Parting::Silent, End::Lost, End::Drained),
            (Parting::Closed, End::Closed, End::Drained),
        ] {
            assert_eq!(parting.describe(false).0, staying, "{parting:?}");
            assert_eq!(parting.describe(true).0, closing, "{parting:?}");
        }
    }

    #[test]
    fn a_token_that_is_too_long_is_ignored_and_not_truncated() {
        let longest = "a".repeat(ledger::limits::TOKEN_BYTES_MAX);
        assert_eq!(
            publisher_token(&format!("key=k&publisher={longest}")),
            longest
        );
        assert_eq!(publisher_token(&format!("publisher={longest}a")), "");
        assert_eq!(publisher_token("key=k"), "");
    }

    #[test]
    fn a_priority_is_the_nearest_one_of_an_encoder_unless_it_is_no_number() {
        let queries = [
            "priority=2",
            "priority=0",
            "priority=10",
            "priority=high",
            "",
        ];
        let priorities = queries.map(|query| publisher_priority(query).map(Priority::get));
        assert_eq!(priorities, [Some(2), Some(1), Some(9), None, None]);
    }
}
