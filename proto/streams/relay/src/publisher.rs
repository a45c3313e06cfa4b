//! One publish of one client, from the request to its end.
//!
//! ```text
//!              grant, standby                      client, log or origin
//!   requested ───────────────▶ accepted: frames ─────────────────────────▶ over
//!       │                      numbered, kept, sent                          ▲
//!       └──────── refused, or not decided in time ───────────────────────────┘
//! ```
//!
//! Frames are numbered and kept in a bounded replay. When the link breaks or the origin fails, another
//! origin continues the publish from the replay; publisher and viewers notice a pause at most. What is
//! sent is bounded by the origin's credit. If the origin does not take it, the client is not read, and
//! TCP slows the encoder. While no origin carries the publish the client is read on, unless it is
//! recorded and faster than real time.
//!
//! If the log has counted the edge as lost, it grants the name again under a new epoch. The edge cannot
//! know which frames of the old epoch have arrived, so it *completes* that epoch first: it sends the
//! replay under the old positions, as after the failure of an origin, and recordings and viewers drop
//! what they have. The new epoch begins at the next segment boundary. So each frame has one position.
//!
//! If another client wants the name, the publisher is pinged. Anything it sends from then on proves
//! that it is alive.
//!
//! How the machine is driven is described in the [crate's documentation](crate).

mod cadence;
mod displaced;
mod feed;
mod health;
mod lead;
mod liveness;
mod local;
mod pieces;
mod uplink;
mod waiting;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub use media::Demand;
use model::{Epoch, Frame, Position};

use self::cadence::Cadence;
use self::feed::Feed;
use self::health::{Monitor, Situation};
use self::liveness::Liveness;
pub use self::local::LocalStream;
pub use self::uplink::{Grant, Outgoing, Uplink};
use crate::limits::{SOUND_WAIT, UNWATCHED_WAIT};
use crate::link::{LinkId, Parting, Reason};
use crate::publication::{Challenger, Tail, ToPlacement, ToPublisher};

/// How long a publisher waits, and is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// A request that is not decided after this time is refused.
    pub wait: Duration,
    /// A publish that no origin has carried for this time is over.
    pub keep: Duration,
    /// How long a publisher may be silent when another client wants its name.
    pub timeout: Duration,
    /// How long a source must have been healthy on standby before it replaces a worse encoder that is healthy, too.
    pub return_after: Duration,
    /// How long frames are collected before they leave for the origin. With `None`, only sound waits: for the
    /// next video frame, and for up to [`SOUND_WAIT`].
    pub coalesce: Option<Duration>,
}

/// What the shell must do, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The client may publish. Pass its frames on with [`Publisher::push`].
    Accept,
    /// The request is refused. The publisher can be dropped.
    Refuse(Cause),
    /// The publish is over, and its client does not know it. The publisher can be dropped.
    End(Cause),
    /// Ask the client for a sign of life. Call [`Publisher::handle_traffic`] for anything that is read
    /// from then on.
    Ping,
    /// Pass a message to [`Placement`](crate::Placement).
    ToPlacement(ToPlacement),
    /// Tell the operator.
    Notice(Notice),
}

/// Why a publish is refused or over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The log or an origin decided so.
    Decided(Reason),
    /// No origin has accepted or carried it for too long.
    NoOrigin,
    /// Another client wants the name, and the publisher gave no sign of life.
    Silent,
}

/// An event for the operator's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// An origin carries the publish again.
    Resumed {
        /// How long none did.
        pause: Duration,
    },
    /// Frames were lost, because the replay did not reach back far enough.
    Skipped {
        /// How many.
        frames: u64,
    },
}

/// Whether the shell reads from the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// It does.
    Read,
    /// It does not, so that the client slows down.
    Paused,
}

/// What a publisher has sent since it was accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Totals {
    /// When it was accepted, or requested if it was not.
    pub since: Instant,
    /// Frames.
    pub frames: u64,
    /// Bytes of payload.
    pub bytes: u64,
}

/// One publish of one client. See the [module](self).
pub struct Publisher<U: Uplink> {
    settings: Settings,
    stage: Stage,
    totals: Totals,
    feed: Feed<U>,
    cadence: Cadence,
    liveness: Liveness,
    monitor: Monitor,
    tails: VecDeque<Tail>,
    actions: VecDeque<Action>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Requested,
    Accepted,
    Over,
}

impl<U: Uplink> Publisher<U> {
    /// A client wants to publish. Pass the request to [`Placement::publish`] as well.
    ///
    /// [`Placement::publish`]: crate::Placement::publish
    #[must_use]
    pub fn new(settings: Settings, now: Instant) -> Self {
        Self {
            settings,
            stage: Stage::Requested,
            totals: Totals {
                since: now,
                frames: 0,
                bytes: 0,
            },
            feed: Feed::new(settings.coalesce),
            cadence: Cadence::default(),
            liveness: Liveness::new(now),
            monitor: Monitor::new(settings.return_after, now),
            tails: VecDeque::new(),
            actions: VecDeque::new(),
        }
    }

    // ----- from the client

    /// The client moves its publish here, and sends each frame on one connection only. So if it begins on standby, all frames that it
    /// has sent by its turn are published. Those of other publishers would repeat the holder's.
    pub const fn keep_standby_frames(&mut self) {
        self.feed.keeps_standby_frames = true;
    }

    /// Takes a frame of an accepted publish, read at `now_micros`: microseconds since 1970. Returns its
    /// position, or `None` while the publisher stands by: its frames are numbered when it takes over.
    /// Call [`send`](Self::send) after the last frame that is ready.
    pub fn push(&mut self, frame: Frame, now_micros: u64) -> Option<Position> {
        self.totals.frames += 1;
        self.totals.bytes += frame.payload.len() as u64;
        self.cadence.note(&frame);
        self.monitor.note(&frame);
        let is_completed = self.feed.is_boundary(&frame) && {
            self.pump();
            self.feed.complete(frame.time)
        };
        let at = self.feed.push(frame, now_micros);
        if is_completed {
            self.report_completed();
        }
        (at.epoch != Epoch::default()).then_some(at)
    }

    /// Attaches a trace to a frame that was pushed: it is passed on whenever the frame is sent.
    pub fn trace(&mut self, at: Position, sample: U::Sample) {
        self.feed.trace(at, sample);
    }

    /// Something was read from the client.
    pub fn handle_traffic(&mut self, now: Instant) {
        // The frames follow when the input is parsed.
        self.feed.prefetch();
        self.monitor.handle_traffic(now);
        if self.liveness.handle_traffic(now) {
            self.report(ToPlacement::Affirm);
        }
    }

    /// The client ends its publish ([`Parting::Ended`]) or is lost ([`Parting::Lost`]).
    pub fn end(&mut self, how: Parting) {
        if self.stage != Stage::Over {
            self.stage = Stage::Over;
            self.feed.add_final_credit();
            self.pump();
            self.tails.extend(self.feed.tails());
            self.feed.end(how);
            self.report(ToPlacement::Unpublish);
        }
    }

    /// Whether more frames may be read from the client.
    #[must_use]
    pub const fn wants_frames(&self) -> bool {
        self.feed.wants_frames()
    }

    /// Everything that the client has sent is read. Returns until when only sound is expected, which waits for
    /// the next video frame anyway: a driver that `may_pause` need not read before then. The pauses are longer if the stream is
    /// [unwatched](Self::is_unwatched), or if its frames are [collected](Settings::coalesce) anyway.
    pub fn pause_reading(&mut self, may_pause: bool, now: Instant) -> Option<Instant> {
        if !may_pause {
            self.cadence.go_on();
            return None;
        }
        match self.feed.collects_for().filter(|time| *time > SOUND_WAIT) {
            Some(time) => self.cadence.pause_collecting(time.min(UNWATCHED_WAIT), now),
            None => self.cadence.pause(now),
        }
    }

    /// See [`Demand::is_unwatched`].
    #[must_use]
    pub const fn is_unwatched(&self) -> bool {
        self.feed.is_unwatched()
    }

    // ----- from links

    /// An origin carries the publish, for the first time or after another one.
    pub fn handle_grant(&mut self, uplink: U, grant: Grant, now: Instant) {
        match self.stage {
            Stage::Requested => {
                self.accept(now);
                self.feed.begin(uplink, grant);
            }
            // It was asked for before the publish was restarted.
            Stage::Accepted if grant.epoch != self.feed.granted() => {
                uplink.unpublish(Parting::Moved);
            }
            // It was asked for before the earlier epoch was complete.
            Stage::Accepted if grant.completes.is_some() && self.feed.completes().is_none() => {
                uplink.unpublish(Parting::Moved);
            }
            Stage::Accepted => {
                if grant.completes != self.feed.completes() {
                    // The earlier epoch was reopened after the request, and this origin takes only the new one.
                    self.feed.restart(grant.epoch, now);
                }
                if let Some(pause) = self.feed.attach(uplink, grant, now) {
                    let notice = Notice::Resumed { pause };
                    self.actions.push_back(Action::Notice(notice));
                }
                self.pump();
            }
            // Viewers continue to wait as for a lost publisher: an encoder that returns over a bad
            // network may need several attempts.
            Stage::Over => uplink.unpublish(Parting::Lost),
        }
    }

    /// Whether an origin's consent to this epoch counts. It may have been asked for before a standby or a restart.
    #[must_use]
    pub fn expects(&self, epoch: Epoch) -> bool {
        self.stage == Stage::Requested || epoch == self.feed.granted()
    }

    /// Adds segment boundaries to the frames that were kept on standby, if they begin this epoch. Call it before
    /// [`Self::handle_grant`]. `stamps` gets each frame and its age in milliseconds, and returns what goes before it.
    pub fn restamp(&mut self, epoch: Epoch, stamps: impl FnMut(&mut Frame, u64) -> Vec<Frame>) {
        if self.stage == Stage::Accepted && self.position().epoch == epoch {
            self.feed.restamp(stamps);
        }
    }

    /// The origin records the publish.
    pub fn handle_recording(&mut self) {
        self.feed.keep_for_recording();
    }

    /// The origin took bytes of payload.
    pub fn handle_credit(&mut self, link: LinkId, bytes: u64) {
        if self.feed.give(link, bytes) {
            self.pump();
        }
    }

    /// The origin says what it needs.
    pub fn handle_demand(&mut self, link: LinkId, demand: Demand) {
        let was_unwatched = self.is_unwatched();
        self.feed.handle_demand(link, demand);
        if was_unwatched && !self.is_unwatched() {
            self.pump();
        }
    }

    /// Sets the stream for local delivery: the origin's only subscriber, if that is at this edge.
    pub fn handle_local_stream(&mut self, link: LinkId, stream: Option<Arc<dyn LocalStream>>) {
        if self.feed.link() == Some(link) && self.feed.set_local_stream(stream) {
            self.pump();
        }
    }

    /// Sends the frames that were pushed, as the origin's credit allows. They may wait for others, see
    /// [`Settings::coalesce`].
    pub fn send(&mut self, now: Instant) {
        self.feed.note_time(now);
        let arrived = self.cadence.unread_since().unwrap_or(now);
        let skipped = self.feed.send(arrived, now);
        self.notice_skipped(skipped);
        self.judge_health(now);
    }

    /// As [`send`](Self::send), but nothing waits.
    pub fn pump(&mut self) {
        let skipped = self.feed.pump();
        self.notice_skipped(skipped);
    }

    fn notice_skipped(&mut self, skipped: u64) {
        if skipped > 0 {
            let notice = Notice::Skipped { frames: skipped };
            self.actions.push_back(Action::Notice(notice));
        }
    }

    // ----- from the placement

    /// Takes a message of the [`Placement`](crate::Placement).
    pub fn handle_placement(&mut self, message: ToPublisher, now: Instant) {
        match (message, self.stage) {
            (_, Stage::Over) => {}
            (ToPublisher::Challenged { by }, _) => self.liveness.challenge(by, now),
            (ToPublisher::Standby, Stage::Requested) => self.accept(now),
            (ToPublisher::Standby, Stage::Accepted) => {
                self.pump();
                self.tails.extend(self.feed.tails());
                self.feed.stand_by();
                self.liveness = Liveness::new(now);
            }
            (ToPublisher::Restart { epoch }, Stage::Accepted) => {
                self.tails.extend(self.feed.take_missed(epoch));
                self.feed.regrant(epoch, now);
                self.report_position();
            }
            (ToPublisher::ReportPosition, Stage::Accepted) => self.report_position(),
            // Only an accepted publish has a position.
            (ToPublisher::Restart { .. } | ToPublisher::ReportPosition, Stage::Requested) => {
                self.report(ToPlacement::Unpublish);
            }
            (ToPublisher::Detached { link }, _) => self.feed.detach(link, now),
            (ToPublisher::Fenced { link }, _) => {
                if self.feed.link() == Some(link) {
                    self.feed.leave(Parting::Lost, now);
                }
            }
            (ToPublisher::Ended { reason }, _) => self.finish(Cause::Decided(reason)),
        }
    }

    // ----- time and output

    /// When [`handle_timeout`](Self::handle_timeout) must be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let overdue = match self.stage {
            Stage::Requested => Some(self.totals.since + self.settings.wait),
            Stage::Accepted => self
                .feed
                .detached_since()
                .map(|since| since + self.settings.keep),
            Stage::Over => return None,
        };
        let health = self
            .monitor
            .deadline()
            .filter(|_| self.stage == Stage::Accepted);
        let due = [
            overdue,
            health,
            self.liveness.deadline(),
            self.feed.deadline(),
        ];
        crate::earliest(due)
    }

    /// Does what is due. A client that is not read cannot give a sign of life, so it counts as alive.
    pub fn handle_timeout(&mut self, input: Input, now: Instant) {
        let overdue = match self.stage {
            Stage::Requested => now >= self.totals.since + self.settings.wait,
            Stage::Accepted => {
                let since = self.feed.detached_since();
                since.is_some_and(|since| now >= since + self.settings.keep)
            }
            Stage::Over => return,
        };
        if overdue {
            self.report(ToPlacement::Unpublish);
            return self.finish(Cause::NoOrigin);
        }
        if self.feed.deadline().is_some_and(|at| at <= now) {
            self.pump();
        }
        self.judge_health(now);
        while let Some(by) = self.liveness.take_due(now) {
            self.check(by, now);
        }
        if self.liveness.take_silence(now) {
            if self.stage == Stage::Accepted && input == Input::Read {
                self.pump();
                self.report(ToPlacement::Unpublish);
                self.finish(Cause::Silent);
            } else {
                self.report(ToPlacement::Affirm);
            }
        }
    }

    /// The next tail for [`Placement::keep_tail`](crate::Placement::keep_tail). Drain tails before [`Self::poll_output`],
    /// because the placement ignores the tail of a publish that it has forgotten.
    pub fn poll_tail(&mut self) -> Option<Tail> {
        self.tails.pop_front()
    }

    /// What the shell must do next.
    pub fn poll_output(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    // ----- state

    /// The epoch of the publish, and the number of its next frame.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.feed.next()
    }

    /// What was published.
    #[must_use]
    pub const fn totals(&self) -> Totals {
        self.totals
    }

    /// Milliseconds from key frame to key frame, as far as known.
    #[must_use]
    pub fn key_frames_apart(&self) -> Option<u64> {
        self.feed.key_frames_apart()
    }

    // ----- steps

    fn accept(&mut self, now: Instant) {
        self.stage = Stage::Accepted;
        self.totals.since = now;
        self.monitor = Monitor::new(self.settings.return_after, now);
        self.actions.push_back(Action::Accept);
    }

    fn judge_health(&mut self, now: Instant) {
        let situation = Situation {
            is_on_air: self.position().epoch != Epoch::default(),
            is_held: !self.wants_frames(),
        };
        if self.stage == Stage::Accepted
            && let Some(health) = self.monitor.judge(situation, now)
        {
            self.report(ToPlacement::Health(health));
        }
    }

    /// Another client wants the name.
    fn check(&mut self, by: Challenger, now: Instant) {
        // A publisher that was just accepted and has sent nothing yet counts as alive.
        let is_new = self.stage == Stage::Accepted
            && self.position().seq == 0
            && now < self.totals.since + self.settings.timeout;
        if is_new {
            return self.report(ToPlacement::Affirm);
        }
        self.liveness.await_answer(by, self.settings.timeout, now);
        self.actions.push_back(Action::Ping);
    }

    fn report_position(&mut self) {
        self.report(ToPlacement::Position {
            epoch: self.feed.granted(),
            completes: self.feed.completes(),
            next: self.position().seq,
        });
    }

    fn report_completed(&mut self) {
        let Position { epoch, seq } = self.position();
        self.report(ToPlacement::Completed { epoch, next: seq });
    }

    fn report(&mut self, message: ToPlacement) {
        self.actions.push_back(Action::ToPlacement(message));
    }

    /// The publish is over, and not by its client.
    fn finish(&mut self, cause: Cause) {
        self.tails.extend(self.feed.tails());
        // An origin may carry it that does not know why it ended.
        self.feed.end(Parting::Lost);
        let before = std::mem::replace(&mut self.stage, Stage::Over);
        self.actions.push_back(if before == Stage::Requested {
            Action::Refuse(cause)
        } else {
            Action::End(cause)
        });
    }
}

#[cfg(test)]
mod tests;
