//! The publishes of this edge's clients: claimed in the replicated log, placed at an origin.
//!
//! ```text
//!               granted by the log         granted by an origin
//!   requested ───────────────────▶ held ─────────────────────────▶ running
//!       │ standby                    ▲                                │
//!       └─────────▶ standing by      └──── another grant of the log ──┘
//! ```
//!
//! The log decides who holds a name, and gives the epoch. An origin accepts any publish whose epoch is
//! not smaller than the greatest it knows. A running publish continues while the log is unreachable.
//!
//! Only the log ends a publish. An origin also reports an epoch as superseded when the log has merely
//! counted this edge as lost, and that report may arrive before the log's. So the claim is verified,
//! and the publish continues under a new epoch unless another publisher has the name.

use std::net::IpAddr;
use std::time::Instant;

use ledger::replica::ClaimOutcome;
use model::{Epoch, RecordMode, StreamKey};

use super::recordings::Recorded;
use super::turns::Turn;
use super::{Action, Command, Notice, Placement, Request, ToLog};
use crate::link::{LinkId, OnLink, Parting, Reason};
use crate::publication::{Challenger, Priority, PublicationId, ToPlacement, ToPublisher};
use crate::telemetry::Traces;

/// One publish of one client.
#[derive(Debug)]
pub(super) struct Publication<T: Traces> {
    pub(super) key: StreamKey,
    client: IpAddr,
    span: Option<T::Span>,
    pub(super) record: Option<RecordMode>,
    pub(super) recorded: Recorded,
    pub(super) turn: Turn,
    /// Span context of the origin that carries it, or did.
    owner: Option<T::Span>,
    claim: Claim,
    /// The epoch from which on viewers see one stream. The first grant of the log says it.
    pub(super) began: Option<Epoch>,
    /// The origin that carries it.
    pub(super) granted: Option<OnLink>,
    /// The origin that was asked to carry it.
    asked: Option<OnLink>,
    /// The link that the end of the earlier epoch was sent on, until an origin carries the new one.
    completed_on: Option<LinkId>,
    /// The client was accepted: it sends frames, and the publisher knows its position.
    is_begun: bool,
    /// The publisher was asked for its position.
    is_reporting: bool,
    /// Where the next origin continues, once the publisher has reported it.
    position: Option<Resume>,
}

/// See [`ToPlacement::Position`].
#[derive(Clone, Copy, Debug)]
struct Resume {
    epoch: Epoch,
    completes: Option<Epoch>,
    next: u64,
}

impl Resume {
    const fn at(epoch: Epoch, next: u64) -> Self {
        Self {
            epoch,
            completes: None,
            next,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    /// The log has not granted the name yet.
    Open,
    /// It holds the name.
    Held(Epoch),
    /// An origin does not accept this epoch, and the log is asked whether it is still valid.
    Doubted(Epoch),
    /// The log lost the grant, and the name is claimed again.
    Lost,
}

impl<T: Traces> Placement<T> {
    /// A client wants to publish. The publisher is notified of the outcome.
    pub fn publish(&mut self, publication: PublicationId, request: Request<T>) {
        let Request {
            key,
            token,
            client,
            span,
            record,
            priority,
            must_wait,
        } = request;
        // Only a job publishes a rendition, so a rendition has no other sources.
        let turn = Turn::new(priority, token, !key.is_rendition());
        self.publications.insert(
            publication,
            Publication {
                key,
                client: client.to_canonical(),
                span,
                record,
                recorded: Recorded::default(),
                turn,
                owner: None,
                claim: Claim::Open,
                began: None,
                granted: None,
                asked: None,
                completed_on: None,
                is_begun: false,
                is_reporting: false,
                position: None,
            },
        );
        if must_wait {
            self.wait_for_turn(publication);
        } else {
            self.begin_turn(publication);
        }
    }

    /// Asks the log for the name.
    pub(super) fn claim_name(&mut self, publication: PublicationId) {
        let Some(entry) = self.publications.get(&publication) else {
            return;
        };
        // A log that was lost with all its origins counts epochs from 1 again. Viewers here would
        // refuse what it grants, unless it is greater than what they have seen.
        let above = self.newest_epoch(&entry.key);
        self.actions.push_back(Action::ToLog(ToLog::Claim {
            publication,
            key: entry.key.clone(),
            token: entry.turn.token.clone(),
            above,
        }));
    }

    /// Accepts the client if it was not accepted before, and keeps its frames from viewers.
    pub(super) fn stand_by(&mut self, publication: PublicationId) {
        let Some(entry) = self.publications.get_mut(&publication) else {
            return;
        };
        entry.claim = Claim::Open;
        entry.is_begun = true;
        // A publisher that lost its name may still be at an origin, which it leaves itself.
        entry.granted = None;
        let asked = entry.asked.take();
        self.withdraw(asked, Parting::Lost);
        self.notify(publication, ToPublisher::Standby);
    }

    /// The publisher reports.
    pub fn handle_publisher(
        &mut self,
        publication: PublicationId,
        message: ToPlacement,
        now: Instant,
    ) {
        match message {
            ToPlacement::Position {
                epoch,
                completes,
                next,
            } => {
                if let Some(entry) = self.publications.get_mut(&publication)
                    // Another report follows if the publish was restarted meanwhile.
                    && entry.claim == Claim::Held(epoch)
                {
                    entry.is_reporting = false;
                    entry.position = Some(Resume {
                        epoch,
                        completes,
                        next,
                    });
                    self.place(publication, now);
                }
            }
            ToPlacement::Completed { epoch, next } => {
                let Some(entry) = self.publications.get_mut(&publication) else {
                    return;
                };
                let (granted, asked) = (entry.granted.take(), entry.asked.take());
                entry.completed_on = granted.map(|at| at.link);
                entry.position = None;
                if granted.is_some() && entry.claim == Claim::Held(epoch) {
                    entry.is_reporting = false;
                    entry.position = Some(Resume::at(epoch, next));
                }
                self.withdraw(asked, Parting::Moved);
                self.place(publication, now);
            }
            ToPlacement::Health(health) => self.handle_health(publication, health, now),
            ToPlacement::Affirm => {
                let affirm = ToLog::Affirm(publication);
                self.actions.push_back(Action::ToLog(affirm));
            }
            ToPlacement::Unpublish => {
                if let Some(entry) = self.publications.remove(&publication) {
                    // It has not begun at the origin that was asked: viewers continue to wait as for
                    // a lost publisher.
                    self.withdraw(entry.asked, Parting::Lost);
                    let release = ToLog::Release(publication);
                    self.actions.push_back(Action::ToLog(release));
                    self.end_turn(publication, entry.turn);
                }
            }
        }
    }

    // ----- from the replicated log

    /// The log decided about a claim.
    pub fn handle_claim(
        &mut self,
        publication: PublicationId,
        outcome: ClaimOutcome,
        now: Instant,
    ) {
        self.handle_mark(publication, &outcome, now);
        let entry = self.publications.get_mut(&publication);
        let Some(entry) = entry.filter(|entry| entry.turn.has_claim()) else {
            // It was released meanwhile.
            return;
        };
        match outcome {
            // The origin knows a newer publish that the log has under another split of the path.
            ClaimOutcome::Granted { epoch, .. } if entry.claim == Claim::Doubted(epoch) => {
                self.end(publication, Reason::Superseded);
            }
            ClaimOutcome::Granted { epoch, takeover } => {
                let takeover = takeover || entry.is_begun && entry.claim == Claim::Open;
                entry.claim = Claim::Held(epoch);
                entry.turn.handle_granted();
                // The publisher before may have taken over from another, too, so viewers continue
                // from any epoch.
                let first = if takeover { Epoch::default() } else { epoch };
                entry.began.get_or_insert(first);
                // An answer to a request under another epoch must not count.
                let asked = entry.asked.take();
                if entry.is_begun {
                    let key = entry.key.clone();
                    entry.granted = None;
                    entry.position = None;
                    entry.is_reporting = true;
                    self.withdraw(asked, Parting::Moved);
                    self.actions
                        .push_back(Action::Notice(Notice::PublishRestarts {
                            key,
                            epoch,
                            takeover,
                        }));
                    self.notify(publication, ToPublisher::Restart { epoch });
                } else {
                    entry.position = Some(Resume::at(epoch, 0));
                    self.withdraw(asked, Parting::Moved);
                    self.place(publication, now);
                }
            }
            ClaimOutcome::Standby => self.handle_queued(publication),
            ClaimOutcome::Lost => {
                entry.claim = Claim::Lost;
                let notice = Notice::ClaimLost(entry.key.clone());
                self.actions.push_back(Action::Notice(notice));
            }
            ClaimOutcome::Refused => self.lose_claim(publication, Reason::InUse, now),
            ClaimOutcome::Ended { .. } => self.lose_claim(publication, Reason::Superseded, now),
        }
        self.take_turn(publication, now);
    }

    /// Another client wants the name of a publish.
    pub fn handle_challenge(&mut self, publication: PublicationId) {
        // Sources of equal priority wait in line for a mark, and need no answer.
        if self.turns.has_mark(publication) {
            return;
        }
        let Some(entry) = self.publications.get(&publication) else {
            let release = ToLog::Release(publication);
            self.actions.push_back(Action::ToLog(release));
            return;
        };
        if !entry.turn.has_claim() {
            return;
        }
        let is_same = |other: &Publication<T>| {
            other.claim == Claim::Open && other.client == entry.client && other.key == entry.key
        };
        let by = if self.publications.values().any(is_same) {
            Challenger::SameAddress
        } else {
            Challenger::Other
        };
        self.notify(publication, ToPublisher::Challenged { by });
    }

    // ----- from links

    /// An origin accepted a publish. `span` is the span context of the origin.
    pub fn handle_granted(
        &mut self,
        at: OnLink,
        publication: PublicationId,
        span: Option<T::Span>,
        now: Instant,
    ) {
        let Some(entry) = self.publications.get_mut(&publication) else {
            return;
        };
        if entry.asked != Some(at) {
            return;
        }
        entry.asked = None;
        entry.granted = Some(at);
        entry.completed_on = None;
        entry.owner = span;
        entry.recorded.withheld = None;
        entry.is_begun = true;
        if let Some(link) = self.links.get(&at.link) {
            let place = ToLog::Place(publication, link.origin.clone());
            self.actions.push_back(Action::ToLog(place));
        }
        // The owner may have changed while this origin was asked.
        self.place(publication, now);
    }

    /// An origin refused a publish.
    pub fn handle_refused(
        &mut self,
        at: OnLink,
        publication: PublicationId,
        reason: Reason,
        now: Instant,
    ) {
        let Some(entry) = self.publications.get_mut(&publication) else {
            return;
        };
        if entry.asked != Some(at) {
            return;
        }
        entry.asked = None;
        match reason {
            Reason::Draining => {
                entry.restore_start();
                if let Some(link) = self.links.get_mut(&at.link) {
                    link.is_draining = true;
                }
                self.place(publication, now);
            }
            Reason::Superseded => self.doubt(publication),
            Reason::InUse | Reason::Limit | Reason::Invalid | Reason::Unspecified => {
                entry.restore_start();
                let is_carried = entry.granted.is_some();
                if reason == Reason::Limit && self.avoid_substitute(at.link, publication, now) {
                    self.place(publication, now);
                } else if is_carried {
                    // It continues where it is, and only could not move.
                    self.report_withheld(publication);
                } else {
                    self.end(publication, reason);
                }
            }
        }
    }

    /// An origin ended a publish that it carried.
    pub fn handle_ended(&mut self, at: OnLink, publication: PublicationId, reason: Reason) {
        let entry = self.publications.get_mut(&publication);
        let Some(entry) = entry.filter(|entry| entry.granted == Some(at)) else {
            return;
        };
        if reason != Reason::Superseded {
            return self.end(publication, reason);
        }
        entry.granted = None;
        self.notify(publication, ToPublisher::Fenced { link: at.link });
        self.doubt(publication);
    }

    /// A link is down.
    pub(super) fn detach_publications(&mut self, link: LinkId) {
        for (publication, entry) in &mut self.publications {
            let is_unconfirmed = entry.completed_on.take_if(|on| *on == link).is_some()
                && entry.asked.is_none_or(|at| at.link == link);
            if is_unconfirmed {
                entry.position = None;
            }
            if entry.granted.take_if(|at| at.link == link).is_some() || is_unconfirmed {
                self.actions.push_back(Action::ToPublisher {
                    publication: *publication,
                    message: ToPublisher::Detached { link },
                });
            }
            if entry.asked.is_some_and(|at| at.link == link) {
                entry.asked = None;
                entry.restore_start();
            }
        }
    }

    // ----- placement

    /// Asks the owner of a publication to carry it, unless it does or is asked already.
    pub(super) fn place(&mut self, publication: PublicationId, now: Instant) {
        let Some(entry) = self.publications.get(&publication) else {
            return;
        };
        let current = entry.granted.map(|at| at.link);
        let is_busy = entry.is_reporting || entry.asked.is_some();
        if is_busy || !matches!(entry.claim, Claim::Held(_)) {
            return;
        }
        let Some(link) = self.carrier(entry, now) else {
            return self.report_withheld(publication);
        };
        if current == Some(link) {
            return self.report_withheld(publication);
        }
        let (Some(to), Some(entry)) = (
            self.links.get_mut(&link),
            self.publications.get_mut(&publication),
        ) else {
            return;
        };
        let Some(Resume {
            epoch,
            completes,
            next,
        }) = entry.position.take()
        else {
            entry.is_reporting = true;
            return self.notify(publication, ToPublisher::ReportPosition);
        };
        let id = to.draw_id();
        entry.asked = Some(OnLink { link, id });
        let command = Command::Publish {
            id,
            publication,
            key: entry.key.clone(),
            epoch,
            completes,
            next,
            began: entry.began.unwrap_or(epoch),
            span: entry.span,
            follows: entry.owner,
            record: entry.record,
            is_fallback: entry.turn.priority == Priority::FALLBACK,
        };
        self.send(link, command);
    }

    /// Withdraws the request to an origin that has not answered.
    fn withdraw(&mut self, asked: Option<OnLink>, how: Parting) {
        if let Some(OnLink { link, id }) = asked
            && self.links.contains_key(&link)
        {
            self.send(link, Command::Unpublish { id, how });
        }
    }

    /// An origin reports that a publish is superseded. It is not placed until the log has answered.
    fn doubt(&mut self, publication: PublicationId) {
        if self.finish_yielding(publication) {
            return;
        }
        if let Some(entry) = self.publications.get_mut(&publication)
            && let Claim::Held(epoch) = entry.claim
        {
            entry.claim = Claim::Doubted(epoch);
            let verify = ToLog::Verify(publication, epoch);
            self.actions.push_back(Action::ToLog(verify));
        }
    }

    /// Ends a publish that an origin refuses.
    fn end(&mut self, publication: PublicationId, reason: Reason) {
        let release = ToLog::Release(publication);
        self.actions.push_back(Action::ToLog(release));
        self.forget(publication, reason);
    }

    pub(super) fn forget(&mut self, publication: PublicationId, reason: Reason) {
        if let Some(entry) = self.publications.remove(&publication) {
            self.end_turn(publication, entry.turn);
        }
        self.notify(publication, ToPublisher::Ended { reason });
    }

    fn notify(&mut self, publication: PublicationId, message: ToPublisher) {
        self.actions.push_back(Action::ToPublisher {
            publication,
            message,
        });
    }
}

impl<T: Traces> Publication<T> {
    /// The epoch under which it holds the name, unless that is in doubt.
    pub(super) const fn held(&self) -> Option<Epoch> {
        match self.claim {
            Claim::Held(epoch) => Some(epoch),
            Claim::Open | Claim::Doubted(_) | Claim::Lost => None,
        }
    }

    /// Whether the client is accepted, and its frames are kept from viewers.
    pub(super) fn is_standing_by(&self) -> bool {
        self.is_begun && self.claim == Claim::Open
    }

    /// Whether the log has granted the name, so that another origin may carry the publish.
    pub(super) const fn may_move(&self) -> bool {
        matches!(self.claim, Claim::Held(_))
    }

    /// The origin that was asked did not take the position, and a publish that has not begun cannot
    /// report it again.
    const fn restore_start(&mut self) {
        if let Claim::Held(epoch) = self.claim
            && !self.is_begun
        {
            self.position = Some(Resume::at(epoch, 0));
        }
    }
}
