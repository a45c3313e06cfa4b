//! What the operator's acts have closed, and to whom. Frames that were sent while an act was under way are not judged.

use std::collections::BTreeSet;
use std::time::Instant;

use selvage_cluster_tests::lab::numbered::{FrameId, describe};

use super::outlets::{Source, Way};

/// What one client has got.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) way: Way,
    pub(super) source: Source,
    /// The number of the client's share link.
    pub(super) link: Option<usize>,
    pub(super) edge: usize,
    pub(super) began: Instant,
    pub(super) ended: Instant,
    pub(super) frames: BTreeSet<FrameId>,
}

/// The channel as the operator has last set it.
#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    pub(super) is_private: bool,
    pub(super) is_rehearsal: bool,
    pub(super) has_destination_on: bool,
    /// The number of the only valid link.
    pub(super) link: usize,
    /// `None` if it is not known whether a new broadcast has begun since the recording was stopped.
    pub(super) is_recorded: Option<bool>,
}

/// Why frames are closed. The reason also says to whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    Rehearsed,
    /// The encoder has reconnected after the end of its broadcast.
    AfterEnd,
    /// The frames were sent in private, while the link with this number was valid.
    SentInPrivate(usize),
    DestinationOff,
    NotRecorded,
    /// The channel is private now. Links below this number are revoked.
    ChannelPrivate(usize),
    /// The broadcast has this ID.
    Hidden(u64),
    Deleted,
    Restored,
}

#[derive(Debug)]
struct Closure {
    reason: Reason,
    frames: BTreeSet<FrameId>,
    /// Clients that have begun earlier may have got the frames before they were closed.
    from: Option<Instant>,
    until: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Oracle {
    closures: Vec<Closure>,
    /// The frames that were sent while no act was under way.
    pub(super) judged: BTreeSet<FrameId>,
    /// The frames that the recording must have.
    pub(super) kept: BTreeSet<FrameId>,
}

impl Reason {
    fn applies_to(self, round: &Round) -> bool {
        let is_direct = round.source == Source::Channel;
        let lacks_link = |valid| round.link.is_none_or(|link| link < valid);
        match self {
            Self::Rehearsed | Self::AfterEnd | Self::Restored => true,
            Self::SentInPrivate(valid) => !round.source.is_destination() && lacks_link(valid),
            Self::DestinationOff => round.source.is_destination(),
            Self::NotRecorded => round.way.gets_only_recordings(),
            // Another stream has taken the frames while they were public.
            Self::ChannelPrivate(valid) => is_direct && lacks_link(valid),
            Self::Hidden(_) | Self::Deleted => is_direct,
        }
    }
}

impl Oracle {
    /// The encoder has sent these frames while the channel was in this state.
    pub(super) fn note_sent(&mut self, frames: &BTreeSet<FrameId>, state: State) {
        let reasons = [
            state.is_rehearsal.then_some(Reason::Rehearsed),
            state
                .is_private
                .then_some(Reason::SentInPrivate(state.link)),
            (!state.has_destination_on).then_some(Reason::DestinationOff),
            (state.is_recorded == Some(false)).then_some(Reason::NotRecorded),
        ];
        for reason in reasons.into_iter().flatten() {
            self.add(reason, frames.clone(), None);
        }
        self.judged.extend(frames);
        if state.is_recorded == Some(true) {
            self.kept.extend(frames);
        }
    }

    /// No audience may ever get these frames.
    pub(super) fn close_for_ever(&mut self, reason: Reason, frames: BTreeSet<FrameId>) {
        self.add(reason, frames, None);
    }

    /// The server has just acknowledged that these frames are closed.
    pub(super) fn close(&mut self, reason: Reason, frames: BTreeSet<FrameId>) {
        self.add(reason, frames, Some(Instant::now()));
    }

    /// The operator is about to ask for something that ends these reasons.
    pub(super) fn reopen(&mut self, ends: impl Fn(Reason) -> bool) {
        for closure in self
            .closures
            .iter_mut()
            .filter(|closure| ends(closure.reason))
        {
            closure.until.get_or_insert_with(Instant::now);
        }
    }

    /// Describes what a client should not have got.
    pub(super) fn leak(&self, round: &Round) -> Option<String> {
        let in_force = self.closures.iter().filter(|closure| {
            closure.reason.applies_to(round)
                && closure.from.is_none_or(|from| from < round.began)
                && closure.until.is_none_or(|until| round.ended < until)
        });
        let mut leaks = in_force.map(|closure| {
            (
                closure.reason,
                Vec::from_iter(&closure.frames & &round.frames),
            )
        });
        let (reason, frames) = leaks.find(|(_, frames)| !frames.is_empty())?;
        let Round {
            way,
            source,
            link,
            edge,
            ..
        } = round;
        Some(format!(
            "{reason:?}: {source:?} by {way:?} at edge {edge}, with link {link:?}, has {}",
            describe(&frames)
        ))
    }

    fn add(&mut self, reason: Reason, frames: BTreeSet<FrameId>, from: Option<Instant>) {
        self.closures.push(Closure {
            reason,
            frames,
            from,
            until: None,
        });
    }
}
