//! The state of a WebRTC client: its connection, and what it publishes.

use std::rc::Rc;
use std::time::{Duration, Instant};

use remux::rtp::Packet;
use remux::webrtc::Intake;
use tokio::sync::oneshot;
use tracing::info;
use webrtc::{Closed, Output, Peer};

use super::Shared;
use super::wire::Wire;
use crate::neutral::{self, Adapter, Denial, Outcome, Parting, Publication, Waiting, Watched};
use edge_observe::metrics::Protocol;
use edge_observe::trace::{Fault, RequestTrace};

pub(super) type Client = neutral::Client<State>;

/// See the [module](self).
pub(super) struct State {
    pub(super) shared: Shared,
    pub(super) peer: Peer,
    pub(super) wire: Wire,
    pub(super) inflow: Option<Box<Inflow>>,
    pub(super) watched: Watched<()>,
    pub(super) trace: RequestTrace,
    pub(super) began: Instant,
    pub(super) is_connected: bool,
    /// The bits per second that the path to a viewer carries, if they are estimated.
    pub(super) estimate: Option<u64>,
    /// When a draining edge closes the session.
    pub(super) leave_at: Option<Instant>,
    pub(super) ending: Option<Ending>,
    /// The bytes that a viewer was sent in the present and in the previous [`Peer::KEPT_FOR`], and when the present one began.
    kept: ([usize; 2], Instant),
    charged: u64,
}

/// Passes a WHIP publisher's frames to the ingest.
pub(super) struct Inflow {
    pub(super) publication: Publication,
    pub(super) intake: Intake,
    pub(super) waiting: Waiting,
    /// Gets the decision about the claim.
    pub(super) decided: Option<oneshot::Sender<Result<(), Denial>>>,
}

/// Why a session ends.
#[derive(Clone)]
pub(super) enum Ending {
    ByClient,
    /// The stream is over, or the edge ends.
    ByServer,
    Silent,
    /// Another edge goes on with it.
    HandedOver,
    Failed(Fault),
    Expelled(Fault),
}

impl Ending {
    /// How the session's publish ends.
    fn parting(&self, is_connected: bool, is_draining: bool) -> Parting<'_> {
        match self {
            // No broadcast has begun, so none is lost or has ended.
            Self::ByClient | Self::Failed(_) if !is_connected => Parting::Closed,
            Self::ByClient => Parting::Unpublished,
            Self::ByServer | Self::Expelled(_) if !is_draining => Parting::Closed,
            Self::Expelled(_) => Parting::Closed,
            Self::ByServer => Parting::Broken("the edge drains"),
            Self::Silent => Parting::Silent,
            Self::HandedOver => Parting::Broken("the publisher has reached another edge"),
            Self::Failed(fault) => Parting::Broken(&fault.text),
        }
    }
}

impl State {
    pub(super) fn new(shared: Shared, peer: Peer, wire: Wire, now: Instant) -> Self {
        Self {
            shared,
            peer,
            wire,
            inflow: None,
            watched: Watched::default(),
            trace: RequestTrace::default(),
            began: now,
            is_connected: false,
            estimate: None,
            leave_at: None,
            ending: None,
            kept: ([0; 2], now),
            charged: 0,
        }
    }

    /// Ends the session. If it has already ended, the earlier reason stays.
    pub(super) fn end(&mut self, ending: Ending) {
        self.ending.get_or_insert(ending);
    }

    /// Takes the outputs of the connection, and sends its packets.
    pub(super) fn drain(&mut self, own: &Client, now: Instant) {
        while let Some(output) = self.peer.poll(now) {
            match (output, &mut self.inflow) {
                (Output::Packet(to, packet), _) => self.wire.push(to, packet),
                (Output::Connected, _) => self.is_connected = true,
                (Output::Estimate(bitrate), _) => self.estimate = Some(bitrate),
                (Output::Closed(Closed::ByClient), _) => self.end(Ending::ByClient),
                (Output::Closed(Closed::Failed(why)), _) => {
                    let why = format!("The WebRTC connection has failed: {why}.");
                    self.end(Ending::Failed(Fault::new("protocol_error", why)));
                }
                (
                    Output::Media {
                        media,
                        arrived,
                        follows_loss,
                    },
                    Some(inflow),
                ) => {
                    let frame = Packet {
                        kind: media.kind,
                        stamp: model::MediaTime(media.ticks).wire(),
                        is_marked: true,
                        follows_loss,
                        payload: &media.data,
                    };
                    inflow.intake.push(&frame, millis(self.began, arrived));
                }
                (Output::Report(kind, stamp, ntp), Some(inflow)) => {
                    inflow.intake.push_report(kind, stamp, ntp);
                }
                (Output::Media { .. } | Output::Report(..), None) => {}
            }
        }
        let sent = self.wire.flush();
        own.context.metrics.sent(Protocol::Webrtc, sent);
        let ([present, previous], since) = &mut self.kept;
        if now >= *since + Peer::KEPT_FOR {
            (*previous, *since) = (std::mem::take(present), now);
        }
        *present += sent;
    }

    fn pass_frames(&mut self, own: &Rc<Client>, now: Instant) {
        let Some(inflow) = self.inflow.as_deref_mut() else {
            return;
        };
        let Inflow {
            publication,
            intake,
            waiting,
            ..
        } = inflow;
        let now_ms = millis(self.began, now);
        while let Some(notice) = intake.poll_notice() {
            info!(client = own.number, stream = %publication.ingest.stream(), "{notice}");
            self.trace.session().inspect(|it| it.note_skipped(notice));
        }
        let passed = waiting.pass(publication, || intake.poll_frame(now_ms));
        if intake.asks_for_key_frame(now_ms) {
            self.peer.request_key_frame();
        }
        let dropped = intake.damaged() + waiting.frames.dropped();
        self.trace.session().inspect(|it| it.set_damaged(dropped));
        match passed {
            Ok(true) => publication.ingest.send(now),
            Ok(false) => {}
            Err(fault) => self.expel(own, fault, now),
        }
        own.drive_publication(self, (), now);
        self.drain(own, now);
    }

    /// Tells the client, the traces and the cluster that the session is over.
    pub(super) fn finish(&mut self, own: &Rc<Client>, ending: &Ending, now: Instant) {
        if let Ending::Failed(fault) | Ending::Expelled(fault) = ending {
            info!(client = own.number, peer = %own.peer, why = %fault.text, "closing a WebRTC session");
            self.trace.close(fault.clone());
        }
        if let Some(inflow) = &mut self.inflow {
            inflow.waiting.is_finished = true;
        }
        self.pass_frames(own, now);
        self.peer.close();
        self.drain(own, now);
        let parting = ending.parting(self.is_connected, own.context.is_draining.get());
        if let Some(inflow) = self.inflow.take() {
            own.end_publication(inflow.publication, parting);
        }
    }
}

impl Client {
    /// [Prefetches](model::prefetch) the state of the connection. The state must not be borrowed.
    pub(super) fn prefetch_state(&self) {
        self.footprint.borrow_mut().prefetch(|into| {
            let state = &mut *self.state.borrow_mut();
            into.add(self);
            state.wire.footprint(into);
            state.peer.footprint(into);
        });
    }
}

fn millis(began: Instant, now: Instant) -> i64 {
    let passed: Duration = now.saturating_duration_since(began);
    i64::try_from(passed.as_millis()).unwrap_or(i64::MAX)
}

impl Adapter for State {
    type Stream = ();

    fn settle(&mut self, own: &Rc<Client>, now: Instant) {
        self.drain(own, now);
        self.pass_frames(own, now);
        let inflow = self.inflow.as_ref();
        let held = inflow.map_or(0, |it| it.intake.held() + it.waiting.frames.bytes());
        let kept = self.kept.0[0].max(self.kept.0[1]).min(Peer::KEPT_BYTES);
        let held = held + self.wire.held() + self.peer.held() + kept;
        if let Err(short) = own.admitted.charge.hold_about(held, &mut self.charged) {
            self.expel(own, short.into(), now);
        }
    }

    /// WebRTC has no back pressure, so this is about the frames that wait.
    fn wants_input(&self) -> bool {
        (self.inflow.as_ref()).is_none_or(|it| it.publication.ingest.wants_frames())
    }

    /// A client sends reports and checks by itself.
    fn ping(&mut self) {}

    fn expel(&mut self, _: &Rc<Client>, fault: Fault, _: Instant) {
        self.end(Ending::Expelled(fault));
    }

    fn close_traces(&self, fault: &Fault) {
        self.trace.close(fault.clone());
    }

    fn watched(&mut self) -> &mut Watched<()> {
        &mut self.watched
    }

    fn publications(&mut self) -> impl Iterator<Item = ((), &mut Publication)> {
        self.inflow.iter_mut().map(|it| ((), &mut it.publication))
    }

    fn publication(&mut self, (): ()) -> Option<&mut Publication> {
        Some(&mut self.inflow.as_mut()?.publication)
    }

    fn handle_outcome(&mut self, _: &Rc<Client>, (): (), outcome: Outcome, _: Instant) {
        let decision = match outcome {
            Outcome::Accepted => Ok(()),
            // WHIP has no message for it. The API and the problems show it.
            Outcome::Recording(_) => return,
            Outcome::Refused(denial) => Err(denial),
            Outcome::Ended(cause) => Err(cause.into()),
        };
        let waiter = self.inflow.as_mut().and_then(|it| it.decided.take());
        let is_told = waiter.is_some_and(|it| it.send(decision).is_ok());
        self.inflow.take_if(|_| decision.is_err());
        if decision.is_err() && !is_told {
            self.end(Ending::ByServer);
        }
    }

    /// WHIP and WHEP cannot redirect a running session, so it stays until the last quarter of the drain.
    fn request_reconnect(&mut self, now: Instant) {
        let stays = self.inflow.is_some() && self.shared.0.keeps_publishers;
        self.leave_at = (!stays).then(|| now + self.shared.0.leave_after);
    }

    fn close(&mut self, _: Instant) {
        self.end(Ending::ByServer);
    }

    fn make_room(&mut self, own: &Rc<Client>) {
        let taken = self.kept.0[0] as u64;
        if let Some(why) = own
            .admitted
            .charge
            .must_close(taken, self.wire.is_blocked())
        {
            self.end(Ending::Expelled(Fault::new("limit", why)));
            own.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault() -> Fault {
        Fault::new("timeout", "why")
    }

    #[test]
    fn a_publisher_that_has_never_connected_neither_ends_nor_loses_a_broadcast() {
        let failed = Ending::Failed(fault());
        assert_eq!(Ending::ByClient.parting(false, false), Parting::Closed);
        assert_eq!(failed.parting(false, false), Parting::Closed);
        assert_eq!(Ending::ByClient.parting(true, false), Parting::Unpublished);
        assert_eq!(failed.parting(true, false), Parting::Broken("why"));
    }

    #[test]
    fn a_publish_may_go_on_elsewhere_after_a_drain_or_a_handover_but_not_after_an_expulsion() {
        assert_eq!(Ending::ByServer.parting(true, false), Parting::Closed);
        assert!(matches!(
            Ending::ByServer.parting(true, true),
            Parting::Broken(_)
        ));
        assert!(matches!(
            Ending::HandedOver.parting(false, false),
            Parting::Broken(_)
        ));
        assert_eq!(
            Ending::Expelled(fault()).parting(true, true),
            Parting::Closed
        );
    }
}
