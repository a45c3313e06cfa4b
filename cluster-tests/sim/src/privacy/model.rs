//! What users are promised about broadcasts, without epochs, labels or rows.
//!
//! * A frame belongs to the broadcast that was on air. Near a change of the channel's visibility, it may belong to the private one.
//! * An encoder that returns soon continues the broadcast and its stop, unless the encoder has left a hidden broadcast on purpose.
//! * Strangers get public broadcasts of a public channel, and holders of a link also private ones, both within the trim. Operators
//!   get all that is not deleted. Nobody gets frames from while the recording was stopped.
//! * Strangers play the live stream and its renditions only while the channel is public. Renditions are not recorded.
//! * Retention removes only old frames, and no closed frame whose broadcast is unknown.
//! * After a restore, broadcasts are as the backup has them, and what was recorded later is no more open than it was then. A frame whose
//!   broadcast is unknown is public if it was so when it was recorded, and for operators otherwise.
//!
//! The last rule describes a server that its operator has reviewed and opened. Until then, it gives no frame to any viewer.

use std::collections::{BTreeMap, BTreeSet};

use super::{Act, Audience, BATCH, Counts, FRAME_MS, Frame, KEY_EVERY, Name, Visibility};
use crate::Dice;

/// Frames of a recording segment, at most.
const SEGMENT: usize = 70;

#[derive(Default)]
pub(super) struct Model {
    state: State,
    frames: BTreeMap<Frame, Sent>,
    /// The next frame of the encoder that is on air.
    encoder: Option<Frame>,
    publishes: u32,
    broadcasts: usize,
    /// The newest broadcast, until a long pause or another log.
    newest: Option<Newest>,
    /// The next frames may share a segment with this private broadcast.
    shared: Option<usize>,
    has_resumed: bool,
    /// The publishes with smaller numbers are an hour old.
    aged: u32,
    backup: Option<(State, Frame)>,
}

/// What the Raft log has.
#[derive(Clone, Default)]
struct State {
    is_private: bool,
    shows: BTreeMap<usize, Show>,
    /// The frames whose broadcasts are unknown.
    orphans: BTreeSet<Frame>,
    /// The frames that are newer than their restored broadcasts, and the frames that may share a segment with those.
    late: BTreeSet<Frame>,
    near: BTreeSet<Frame>,
}

#[derive(Clone, Default)]
struct Show {
    name: Option<Name>,
    is_private: bool,
    is_hidden: bool,
    is_deleted: bool,
    /// What the trim leaves out, and what it may leave out to begin at a key frame.
    cut: BTreeSet<Frame>,
    nearly_cut: BTreeSet<Frame>,
}

#[derive(Clone, Copy)]
struct Newest {
    show: usize,
    is_open: bool,
    has_left: bool,
    is_stopped: bool,
}

struct Sent {
    /// The broadcasts that the frame may belong to.
    shows: Vec<usize>,
    /// The least and the most closed that the frame was until its segment was stored.
    born: (Visibility, Visibility),
    is_recorded: bool,
    /// The frame need not exist: it was deleted once, or not stored yet at a crash.
    may_lack: bool,
}

impl Show {
    fn visibility(&self) -> Visibility {
        match (self.is_hidden, self.is_private) {
            (true, _) => Visibility::Hidden,
            (false, true) => Visibility::Private,
            (false, false) => Visibility::Public,
        }
    }
}

impl Model {
    /// The frames that an audience must get, and those that it may get.
    pub(super) fn frames(&self, audience: Audience) -> (BTreeSet<Frame>, BTreeSet<Frame>) {
        let state = &self.state;
        let opens = |visibility| match audience {
            Audience::Viewer => visibility == Visibility::Public && !state.is_private,
            Audience::Invited => visibility != Visibility::Hidden,
            Audience::Operator => true,
        };
        let orphaned = |born| {
            opens(if born == Visibility::Public {
                born
            } else {
                Visibility::Hidden
            })
        };
        let (mut must, mut may) = (BTreeSet::new(), BTreeSet::new());
        let unfinished = self.unfinished();
        for (frame, sent) in self.frames.iter().filter(|it| it.1.is_recorded) {
            let rights = |show: &usize| match state
                .shows
                .get(show)
                .filter(|_| !state.orphans.contains(frame))
            {
                None => (orphaned(sent.born.1), orphaned(sent.born.0)),
                Some(show) => {
                    let is_open = !show.is_deleted && opens(show.visibility());
                    let is_whole = audience == Audience::Operator;
                    let must = (is_whole || !show.nearly_cut.contains(frame))
                        && (!state.near.contains(frame) || opens(sent.born.1));
                    let may = (is_whole || !show.cut.contains(frame))
                        && (!state.late.contains(frame) || opens(sent.born.0));
                    (is_open && must, is_open && may)
                }
            };
            if !sent.may_lack
                && !unfinished.contains(frame)
                && sent.shows.iter().all(|it| rights(it).0)
            {
                must.insert(*frame);
            }
            if sent.shows.iter().any(|it| rights(it).1) {
                may.insert(*frame);
            }
        }
        (must, may)
    }

    pub(super) const fn is_private(&self) -> bool {
        self.state.is_private
    }

    /// An act that is possible now; `None` if the dice have chosen another one.
    pub(super) fn choose(&self, dice: &mut Dice, has_outages: bool) -> Option<Act> {
        let is_on_air = self.encoder.is_some();
        let known = Vec::from_iter(self.state.shows.iter().filter(|it| !it.1.is_deleted));
        // Operators mostly deal with the newest broadcast.
        let back = dice.below(2) * dice.below(4);
        let chosen = known
            .iter()
            .rev()
            .nth(back)
            .and_then(|(index, it)| Some((**index, it.name?)));
        let newest = self
            .newest
            .filter(|it| Some(it.show) == chosen.map(|it| it.0));
        let off_air = chosen
            .map(|it| it.1)
            .filter(|_| !is_on_air || newest.is_none());
        let is_stopped = self.newest.is_some_and(|it| it.is_stopped);
        match (dice.below(27), is_on_air) {
            (0..=7, false) => Some(Act::Publish(self.publishes)),
            (0..=2, true) => Some(Act::Leave),
            (3..=4, true) => Some(Act::Lose),
            (5, true) => Some(Act::TakeOver(self.publishes)),
            (6..=7, true) if is_stopped => Some(Act::StartRecording),
            (6..=7, true) => Some(Act::StopRecording),
            (8..=9, false) => has_outages.then_some(Act::Outage {
                has_fallback: dice.below(2) == 0,
            }),
            (10..=12, _) => Some(Act::Switch {
                is_private: !self.state.is_private,
                opens_past: self.state.is_private && dice.below(4) == 0,
            }),
            (13..=14, _) => Some(Act::Set(chosen?.1, Visibility::Hidden)),
            (15, _) if dice.below(2) == 0 => Some(Act::Set(off_air?, Visibility::Private)),
            (15, _) => Some(Act::Set(chosen?.1, Visibility::Public)),
            (16, _) => {
                let from_ms = dice.below(50) as u64 * FRAME_MS;
                Some(Act::Trim(
                    off_air?,
                    from_ms,
                    from_ms + (15 + dice.below(80) as u64) * FRAME_MS,
                ))
            }
            (17, _) => newest.and(Some(Act::End(chosen?.1))),
            (18, _) => off_air.map(Act::Delete),
            (19..=20, _) => Some(Act::BackUp),
            (21, _) => Some(Act::Restart),
            (22, _) => self.backup.is_some().then_some(Act::Restore),
            (23, _) => (dice.below(2) == 0).then_some(Act::LoseLog),
            (24, _) => Some([Act::Rendition, Act::Transcode][dice.below(2)]),
            (25, _) => Some(Act::RemoveRule),
            (26, _) => has_outages.then_some(Act::Expire),
            _ => None,
        }
    }

    /// `recording` has the frames of the broadcast that is trimmed or deleted.
    pub(super) fn apply(&mut self, act: Act, recording: &[Frame], counts: &mut Counts) {
        match act {
            Act::Publish(number) | Act::TakeOver(number) => {
                (self.encoder, self.publishes, self.shared) = (Some((number, 0)), number + 1, None);
                let is_hidden_check =
                    |newest: &Newest| newest.has_left && self.state.shows[&newest.show].is_hidden;
                let newest = self.newest;
                match newest.filter(|newest| newest.is_open && !is_hidden_check(newest)) {
                    Some(it) => {
                        counts.joins += 1;
                        self.newest = Some(Newest {
                            has_left: false,
                            ..it
                        });
                    }
                    None => {
                        counts.splits += 1;
                        self.open(newest.is_some_and(|it| it.is_stopped));
                    }
                }
            }
            Act::Leave | Act::Lose => {
                self.encoder = None;
                self.change_newest(|it| it.has_left = act == Act::Leave);
            }
            Act::Rendition | Act::Transcode | Act::RemoveRule => {}
            Act::Expire => self.expire(),
            Act::Outage { has_fallback } => {
                self.aged = self.publishes;
                self.newest = self
                    .newest
                    .filter(|it| has_fallback && it.is_open && !it.has_left);
            }
            Act::Switch {
                is_private,
                opens_past,
            } => self.switch(is_private, opens_past),
            Act::Set(name, visibility) => self.set(self.index(name), visibility),
            Act::Trim(name, from_ms, to_ms) => {
                let (from, to) = ((from_ms / FRAME_MS) as usize, (to_ms / FRAME_MS) as usize);
                let outside = |from, to| {
                    let all = recording.iter().enumerate();
                    all.filter(|(index, _)| !(from..to).contains(index))
                        .map(|it| *it.1)
                        .collect()
                };
                let index = self.index(name);
                let show = self.state.shows.get_mut(&index).unwrap();
                (show.cut, show.nearly_cut) =
                    (outside(from, to), outside(from + KEY_EVERY as usize, to));
                if to < recording.len() {
                    self.close(index);
                }
            }
            Act::End(_) => {
                let was_closed = self.newest.is_some_and(|it| !it.is_open);
                (self.encoder, self.newest) = (None, self.newest.filter(|_| was_closed));
            }
            Act::Delete(name) => {
                let index = self.index(name);
                self.state.shows.get_mut(&index).unwrap().is_deleted = true;
                self.close(index);
                let deleted = self.frames.iter_mut().filter(|it| recording.contains(it.0));
                deleted.for_each(|it| it.1.may_lack = true);
            }
            Act::StopRecording | Act::StartRecording => {
                self.has_resumed = act == Act::StartRecording;
                self.change_newest(|it| it.is_stopped = act == Act::StopRecording);
            }
            Act::BackUp => {
                let mut state = self.state.clone();
                state.near.extend(self.unfinished());
                self.backup = Some((state, self.encoder.unwrap_or((self.publishes, u32::MAX))));
            }
            Act::Restart | Act::Restore | Act::LoseLog => self.crash(act, counts),
        }
    }

    /// The next frames of the encoder, if one is on air.
    pub(super) fn send(&mut self) -> Option<Vec<Frame>> {
        let ((publish, first), newest) = (self.encoder?, self.newest?);
        self.encoder = Some((publish, first + BATCH));
        let (shared, has_resumed) = (self.shared.take(), std::mem::take(&mut self.has_resumed));
        let visibility = self.state.shows[&newest.show].visibility();
        let frames = Vec::from_iter((first..first + BATCH).map(|it| (publish, it)));
        for (index, frame) in frames.iter().enumerate() {
            let shared = shared.filter(|_| index < SEGMENT);
            let other = shared.map(|it| self.state.shows[&it].visibility());
            let sent = Sent {
                shows: [newest.show].into_iter().chain(shared).collect(),
                born: (visibility, visibility.max(other.unwrap_or_default())),
                is_recorded: !newest.is_stopped,
                // A recording begins at a segment boundary.
                may_lack: has_resumed && index < SEGMENT / 2,
            };
            self.frames.insert(*frame, sent);
        }
        Some(frames)
    }

    /// Checks that the subject has continued the broadcast exactly if the model has.
    pub(super) fn name_on_air(&mut self, name: Name) -> Result<(), String> {
        let index = self.newest.unwrap().show;
        let is_taken = self
            .state
            .shows
            .iter()
            .any(|(other, it)| *other != index && it.name == Some(name));
        let own = self
            .state
            .shows
            .get_mut(&index)
            .unwrap()
            .name
            .get_or_insert(name);
        match (is_taken, *own == name) {
            (true, _) => Err(format!("the publish has joined the broadcast {name:?}")),
            (false, false) => Err(format!(
                "the publish has not continued the broadcast {own:?}"
            )),
            (false, true) => Ok(()),
        }
    }

    fn open(&mut self, is_stopped: bool) {
        let (show, is_private) = (self.broadcasts, self.state.is_private);
        self.broadcasts += 1;
        self.state.shows.insert(
            show,
            Show {
                is_private,
                ..Show::default()
            },
        );
        self.newest = Some(Newest {
            show,
            is_open: true,
            has_left: false,
            is_stopped,
        });
    }

    fn switch(&mut self, is_private: bool, opens_past: bool) {
        self.state.is_private = is_private;
        let before = self.newest.filter(|_| self.encoder.is_some());
        self.change_newest(|it| it.is_open = false);
        if opens_past {
            let private = self
                .state
                .shows
                .iter()
                .filter(|it| it.1.visibility() == Visibility::Private);
            for index in Vec::from_iter(private.map(|it| *it.0)) {
                let near = self.state.near.clone();
                self.set(index, Visibility::Public);
                self.state.near = near;
            }
        }
        let Some(before) = before else { return };
        self.open(before.is_stopped);
        let (next, old) = (self.broadcasts - 1, &self.state.shows[&before.show]);
        // Two broadcasts that are equally private share their segment in either way.
        self.shared = (old.is_private || !is_private).then_some(before.show);
        if is_private || !old.is_private {
            let visibility = self.state.shows[&next].visibility();
            for frame in self.unfinished() {
                let sent = self.frames.get_mut(&frame).unwrap();
                sent.shows.push(next);
                sent.born.1 = sent.born.1.max(visibility);
            }
        }
    }

    fn set(&mut self, index: usize, visibility: Visibility) {
        let show = self.state.shows.get_mut(&index).unwrap();
        let restricts = visibility == Visibility::Private && !show.is_private;
        show.is_hidden = visibility == Visibility::Hidden;
        if !show.is_hidden {
            show.is_private = visibility == Visibility::Private;
        }
        let hides_finished = show.is_hidden && self.newest.is_some_and(|it| it.has_left);
        if restricts || hides_finished {
            self.close(index);
        }
        let unfinished = self.unfinished();
        for (frame, sent) in self
            .frames
            .iter_mut()
            .filter(|it| it.1.shows.contains(&index))
        {
            self.state.late.remove(frame);
            if sent.shows.len() == 1 {
                self.state.near.remove(frame);
            }
            if unfinished.contains(frame) {
                sent.born = (sent.born.0.min(visibility), sent.born.1.max(visibility));
            }
        }
    }

    fn expire(&mut self) {
        for (frame, sent) in self.frames.range_mut(..(self.aged, 0)) {
            let is_known =
                |show| self.state.shows.contains_key(show) && !self.state.orphans.contains(frame);
            sent.may_lack |= sent.born.0 == Visibility::Public || sent.shows.iter().any(is_known);
        }
    }

    fn crash(&mut self, act: Act, counts: &mut Counts) {
        for frame in self.unfinished() {
            self.frames.get_mut(&frame).unwrap().may_lack = true;
        }
        self.encoder = None;
        if act == Act::Restart {
            return;
        }
        counts.recoveries += 1;
        let backup = self.backup.clone().filter(|_| act == Act::Restore);
        let (state, (publish, next)) = backup.unwrap_or((State::default(), (0, u32::MAX)));
        (self.state, self.newest) = (state, None);
        for frame in self.frames.keys().filter(|it| it.0 >= publish) {
            if frame.0 > publish || next == u32::MAX {
                self.state.orphans.insert(*frame);
            } else if frame.1 >= next {
                self.state.late.insert(*frame);
                self.state.near.insert(*frame);
            }
        }
    }

    /// The frames whose segment may not be stored yet.
    fn unfinished(&self) -> BTreeSet<Frame> {
        let frames = |(publish, next): Frame| {
            (next.saturating_sub(SEGMENT as u32)..next).map(move |it| (publish, it))
        };
        self.encoder.into_iter().flat_map(frames).collect()
    }

    fn close(&mut self, index: usize) {
        self.change_newest(|it| it.is_open &= it.show != index);
    }

    fn change_newest(&mut self, change: impl FnOnce(&mut Newest)) {
        self.newest.as_mut().map(change);
    }

    fn index(&self, name: Name) -> usize {
        *self
            .state
            .shows
            .iter()
            .find(|it| it.1.name == Some(name))
            .unwrap()
            .0
    }
}
