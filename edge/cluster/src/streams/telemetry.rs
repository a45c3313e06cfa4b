//! Spans and log lines of decisions about streams.

use ledger::replica::ClaimOutcome;
use model::{OriginId, StreamKey};
use node::telemetry::{Kind, Phase, SpanPlace};
use parking_lot::Mutex;
use problems::recording::TailsWatch;
use relay::placement::{Command, Notice, TailState};
use tracing::{debug, info, warn};

use crate::link;
use edge_observe::trace::Spans;

/// A command with the span of its request.
pub(super) fn traced(command: Command<Spans>, origin: &OriginId) -> link::Command {
    let request = |name, key: &StreamKey, span, before: Option<SpanPlace>| {
        let mut phase = Phase::linked(name, Kind::Client, span, before.as_slice());
        phase.show("selvage.stream.key", key);
        phase.show("selvage.owner", origin);
        phase.set("rpc.system.name", "grpc");
        phase.set("rpc.method", "selvage.fabric.v1.Media/Link");
        phase
    };
    match command {
        Command::Publish {
            id,
            publication,
            key,
            epoch,
            completes,
            next,
            began,
            span,
            follows,
            record,
            is_fallback,
        } => {
            debug!(stream = %key, %origin, "asking an origin to carry a publish");
            link::Command::Publish {
                id,
                publication,
                resume: (epoch, next),
                completes,
                began,
                follows,
                record,
                is_fallback,
                phase: request("fabric.publish", &key, span, follows),
                key,
            }
        }
        Command::Unpublish { id, how } => link::Command::Unpublish { id, how },
        Command::Tail { id, of, frames } => {
            link::Command::Tail(fabric::tail::messages(id, &of, frames.as_deref()))
        }
        Command::Subscribe {
            id,
            stream,
            join,
            span,
        } => {
            debug!(stream = %stream.key(), %origin, "subscribing");
            link::Command::Subscribe {
                id,
                join,
                phase: request("fabric.subscribe", stream.key(), span, stream.publish()),
                stream,
            }
        }
        Command::Unsubscribe { id } => link::Command::Unsubscribe { id },
    }
}

/// The log has decided about a claim.
pub(super) fn end_claim(mut claim: Phase, outcome: &ClaimOutcome) {
    match outcome {
        ClaimOutcome::Granted { epoch, takeover } => {
            claim.count("selvage.epoch", epoch.0);
            claim.set("selvage.takeover", *takeover);
        }
        ClaimOutcome::Standby => claim.set("selvage.standby", true),
        ClaimOutcome::Refused => {
            claim.set("error.type", "in_use");
            claim.fail("another publisher holds the name");
        }
        ClaimOutcome::Lost | ClaimOutcome::Ended { .. } => {}
    }
}

/// Logs a notice. `tails` gets those that may become problems.
pub(super) fn report(notice: &Notice, tails: &Mutex<TailsWatch>) {
    match notice {
        Notice::OriginDrains(origin) => info!(%origin, "origin drains: moving its streams"),
        Notice::OriginRecords(origin, true) => {
            info!(%origin, "an origin can store recordings again");
        }
        Notice::OriginRecords(origin, false) => {
            info!(%origin, "an origin cannot store recordings: recorded streams go to other origins");
        }
        Notice::NoOrigin => warn!("no origin is reachable: publishers and viewers wait"),
        Notice::OriginReachable => info!("an origin is reachable again"),
        Notice::PublishRestarts {
            key,
            epoch,
            takeover,
        } => info!(stream = %key, %epoch, takeover, "publish restarts under a new epoch"),
        Notice::ClaimLost(key) => info!(stream = %key, "the log lost a publish: claiming it again"),
        Notice::NotPublished(key) => info!(stream = %key, "viewers wait: stream is not published"),
        Notice::Awaiting { key, lost, wait } => {
            info!(stream = %key, lost, wait = node::config::format_duration(*wait), "viewers wait for the next publisher");
        }
        Notice::Tail(of, state) => {
            let mut tails = tails.lock();
            let (stream, epoch) = (&of.key, of.end.epoch.0);
            match state {
                TailState::Waiting => {
                    info!(%stream, epoch, "the end of a recording is not stored: sending it to an origin again");
                    tails.note_waiting(stream.path(), epoch);
                }
                TailState::Stored => {
                    info!(%stream, epoch, "an origin has confirmed the end of a recording");
                    tails.note_stored(stream.path(), epoch);
                }
                TailState::Lost => {
                    warn!(%stream, epoch, "no origin has confirmed the end of a recording: its last seconds may be lost");
                    tails.note_lost(stream.path(), epoch);
                }
            }
        }
        Notice::Over(key) => {
            info!(stream = %key, "no publisher followed: viewers are notified of the end");
        }
    }
}
