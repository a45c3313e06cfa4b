//! A broadcast: one event on a stream, such as last Sunday's service, as a row of the Raft log.
//!
//! The origin that carries a publish reports it, and [`observe`] decides whether the publish continues the stream's newest broadcast
//! or opens another one. Each segment names its broadcast by a [`Label`], so a row has the same size after any number of
//! reconnects. Operators [edit](Edit) the row, and no edit touches a file.
//!
//! The row says until when the broadcast may be continued, so no leader has to end it.

mod codec;
mod course;
mod id;
#[cfg(test)]
mod tests;
mod trim;

use std::ops::RangeInclusive;

use model::{Epoch, Position};

pub use self::course::{Clock, Observation, TAKEOVER_MS, Terms, heartbeat_ms, label, observe};
pub(crate) use self::id::long_id;
pub use self::trim::{Bound, Part, Trim};
pub use crate::label::{Label, Visibility};
use crate::segment_name::Segment;
use crate::title::Title;

/// Epochs that a row lists: the first and the newest ones. All epochs between them belong to the broadcast, too.
const EPOCHS_MAX: usize = 256;

/// The clocks of an edge and an origin are taken to differ by less than this.
const SKEW_MS: u64 = 3_600_000;

/// The row of a broadcast. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broadcast {
    /// The number of the broadcast in its Raft log: the first epoch; or, if the broadcast began within a publish, the entry that ended
    /// the previous broadcast. Users see [`Self::public_id`].
    pub id: Epoch,
    /// Another Raft log may have given the same number to a broadcast of the stream.
    pub(crate) has_long_id: bool,
    /// The name of the Raft log that opened the broadcast; 0 for a row that was made of stored segments.
    pub log: u64,
    /// See [`Label`].
    pub tag: u64,
    /// In order, and never empty.
    pub(crate) epochs: Vec<Epoch>,
    /// The frame of the first epoch at which the broadcast began.
    pub(crate) first_frame: u64,
    /// Segments of the broadcast's epochs with these wall times belong to the broadcast without a label.
    pub(crate) unlabelled: Option<RangeInclusive<u64>>,
    /// An operator has started the recording here, so earlier frames must not be recorded any more.
    pub recorded_from: Option<Position>,
    /// When the first publish began.
    pub began_ms: u64,
    /// When an encoder was last seen.
    pub aired_ms: u64,
    /// A publish that begins until then may continue the broadcast.
    pub(crate) open_until_ms: u64,
    /// The clock that has given these times.
    pub(crate) clock: Clock,
    /// The times on air by earlier settings of the clock. Segments keep such dates.
    pub(crate) earlier_dates: Option<RangeInclusive<u64>>,
    /// Who was last seen to publish.
    pub presence: Presence,
    /// Why the broadcast was closed. [`Self::ending`] also knows whether its time is over.
    pub ending: Option<Ending>,
    pub(crate) is_private: bool,
    pub(crate) is_hidden: bool,
    /// The broadcast began while its channel was in rehearsal.
    pub is_rehearsal: bool,
    /// Grows with each change of the visibility, so that a label tells whether it is newer than a restored row.
    pub(crate) revision: u64,
    /// Empty if there is none.
    pub title: String,
    /// The part of the recording that viewers get.
    pub trim: Trim,
    /// The time of the stream's newest `record` command when an operator stopped the recording. A later command resumes it.
    pub(crate) stop: Option<u64>,
    /// The row stays, because an origin may return with copies of the segments.
    pub is_deleted: bool,
}

/// Who publishes a broadcast.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    /// An encoder or a camera.
    OnAir,
    /// A fallback stands in for a lost encoder.
    Covered,
    /// The encoder was lost.
    Lost,
    /// The encoder has ended its publish.
    #[default]
    Left,
}

/// Why no publish continues a broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// No encoder has continued the broadcast.
    OffAir,
    /// An operator has ended the broadcast.
    Ended,
    /// The channel has become private or public, or has begun or ended a rehearsal.
    Switched,
    /// An operator has hidden, closed, trimmed or deleted the broadcast.
    Edited,
}

/// An operator's change. What is `None` stays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edit {
    /// The new title.
    pub title: Option<Title>,
    /// Whether viewers need a link.
    pub is_private: Option<bool>,
    /// Whether the recording is for operators only.
    pub is_hidden: Option<bool>,
    /// The new trim.
    pub trim: Option<Trim>,
}

impl Edit {
    /// The edit that sets a visibility. A hidden broadcast remembers whether it was private.
    #[must_use]
    pub fn to(visibility: Visibility) -> Self {
        let is_hidden = visibility == Visibility::Hidden;
        Self {
            is_private: (!is_hidden).then_some(visibility == Visibility::Private),
            is_hidden: Some(is_hidden),
            ..Self::default()
        }
    }
}

impl Broadcast {
    /// Who may get the recording.
    #[must_use]
    pub const fn visibility(&self) -> Visibility {
        if self.is_hidden {
            Visibility::Hidden
        } else {
            self.unhidden_visibility()
        }
    }

    /// Who may get the recording unless it is hidden.
    #[must_use]
    pub const fn unhidden_visibility(&self) -> Visibility {
        if self.is_private {
            Visibility::Private
        } else {
            Visibility::Public
        }
    }

    /// The epoch of the first publish.
    #[must_use]
    pub fn first_epoch(&self) -> Epoch {
        self.epochs.first().copied().unwrap_or_default()
    }

    /// The frame of this publish at which the broadcast began; 0 unless the broadcast began within that publish.
    #[must_use]
    pub fn first_frame_in(&self, epoch: Epoch) -> u64 {
        match self.first_epoch() == epoch {
            true => self.first_frame,
            false => 0,
        }
    }

    /// The epoch of the newest publish of an encoder.
    #[must_use]
    pub fn last_epoch(&self) -> Epoch {
        self.epochs.last().copied().unwrap_or_default()
    }

    /// Whether a publish of this log belongs to the broadcast, entirely or in part.
    #[must_use]
    pub fn has_epoch(&self, epoch: Epoch) -> bool {
        (self.first_epoch()..=self.last_epoch()).contains(&epoch)
    }

    /// Whether no other encoder was on air between two publishes of the broadcast.
    #[must_use]
    pub fn had_no_encoder_between(&self, earlier: Epoch, later: Epoch) -> bool {
        let mut next = self.epochs.iter().skip_while(|it| **it != earlier);
        next.next().is_some() && next.next().is_none_or(|it| *it >= later)
    }

    /// `None` while a publish may still continue the broadcast. `log` is the name of the Raft log.
    #[must_use]
    pub fn ending(&self, log: u64, now_ms: u64) -> Option<Ending> {
        let is_over = self.log != log || self.open_until_ms < now_ms;
        self.ending.or(is_over.then_some(Ending::OffAir))
    }

    /// Until when a publish may continue the broadcast, as far as is known now. `None` if the broadcast was closed.
    #[must_use]
    pub fn open_until_ms(&self) -> Option<u64> {
        self.ending.is_none().then_some(self.open_until_ms)
    }

    /// Whether an operator has stopped the recording. `command_ms` is the time of the stream's newest `record` command.
    #[must_use]
    pub fn is_stopped(&self, command_ms: u64) -> bool {
        self.stop.is_some_and(|it| command_ms <= it)
    }

    /// Stops the recording, also for the encoders that continue the broadcast.
    pub const fn stop_recording(&mut self, command_ms: u64) {
        self.stop = Some(command_ms);
    }

    /// Stops the recording of an [interrupted](Self::is_interrupted) broadcast. The operator expects the encoder back, however it has
    /// left.
    pub fn stop_interrupted(&mut self, command_ms: u64) {
        self.stop_recording(command_ms);
        if self.presence == Presence::Left {
            self.presence = Presence::Lost;
        }
    }

    /// The next publish opens another broadcast.
    pub fn close(&mut self, why: Ending, now_ms: u64) {
        let has_expired = self.presence != Presence::OnAir && self.open_until_ms < now_ms;
        if self.presence == Presence::OnAir && self.ending(self.log, now_ms).is_none() {
            self.aired_ms = self.aired_ms.max(now_ms);
        }
        self.ending
            .get_or_insert(if has_expired { Ending::OffAir } else { why });
    }

    /// The broadcast's publish began before the channel was opened, and no row says for whom. The rest of the publish is another broadcast.
    pub const fn close_unseen_beginning(&mut self) {
        (self.is_hidden, self.is_private) = (true, true);
        self.ending = Some(Ending::Switched);
    }

    /// Applies an operator's change. A broadcast whose encoder was lost stays open when it is hidden, so that the rest is hidden, too.
    pub fn edit(&mut self, edit: &Edit, log: u64, now_ms: u64) {
        if let Some(title) = &edit.title {
            title.as_str().clone_into(&mut self.title);
        }
        self.trim = edit.trim.unwrap_or(self.trim);
        let hides = edit.is_hidden == Some(true) && self.presence == Presence::Left;
        let restricts = edit.is_private == Some(true) && !self.is_private;
        let cuts = edit.trim.is_some_and(|it| it.end.is_some());
        if hides || cuts || restricts {
            self.close(Ending::Edited, now_ms);
        }
        if edit.is_private.or(edit.is_hidden).is_some() {
            self.is_private = edit.is_private.unwrap_or(self.is_private);
            self.is_hidden = edit.is_hidden.unwrap_or(self.is_hidden);
            // A row from a backup does not know which revisions the labels have reached.
            let least = if self.log == log {
                0
            } else {
                Label::FINAL_REVISION
            };
            self.revision = least.max(self.revision.saturating_add(1));
        }
    }

    /// Makes garbage of the broadcast's segments.
    pub fn delete(&mut self, now_ms: u64) {
        self.close(Ending::Edited, now_ms);
        (self.is_deleted, self.title) = (true, String::new());
    }

    /// Whether the row withholds segments that their labels would open.
    #[must_use]
    pub fn withholds_any(&self) -> bool {
        let has_closed = self.revision > 0 && self.visibility() != Visibility::Public;
        has_closed || self.is_deleted || self.trim != Trim::default()
    }

    pub(crate) const fn label(&self) -> Label {
        Label {
            visibility: self.visibility(),
            tag: self.tag,
            revision: self.revision,
        }
    }

    pub(crate) fn has_segment(&self, segment: &Segment) -> bool {
        let wall_ms = segment.wall_ms;
        self.has_epoch(segment.epoch)
            && match segment.label() {
                None => self.unlabelled.iter().any(|it| it.contains(&wall_ms)),
                Some(Label::UNKNOWN) => self.was_on_air(wall_ms),
                Some(label) => label.tag == self.tag,
            }
    }

    /// Whether a wall time of an edge may lie within the broadcast.
    #[must_use]
    pub fn was_on_air(&self, wall_ms: u64) -> bool {
        let is_near = |dates: &RangeInclusive<u64>| {
            let until_ms = dates.end().saturating_add(SKEW_MS);
            (dates.start().saturating_sub(SKEW_MS)..=until_ms).contains(&wall_ms)
        };
        is_near(&(self.began_ms..=self.aired_ms)) || self.earlier_dates.iter().any(is_near)
    }

    pub(crate) fn add_epoch(&mut self, epoch: Epoch) {
        if self.epochs.len() >= EPOCHS_MAX {
            self.epochs.remove(1);
        }
        self.epochs.push(epoch);
    }
}
