//! The step of the gate that keeps a rehearsal to previews. Other viewers get a grant that opens the channel's page and its past
//! broadcasts, and under which the live stream is off air.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::StreamKey;

use super::channels::PAST_KEPT;
use super::grant::{Grant, Opening, REVIEW_AFTER, Terms};
use super::request::Asked;
use super::rules::uptime_at;
use super::{Cause, Gate, Now, Play, Refusal, Sharing};
use crate::Verb;
use crate::channel::{ChannelName, Visibility};

#[derive(Debug, Default)]
pub(super) struct Rehearsals {
    running: BTreeSet<ChannelName>,
    /// The uptime at which the last rehearsal of each channel has ended.
    ended: BTreeMap<ChannelName, Duration>,
}

impl Gate {
    /// Sets whether a channel is in rehearsal. Returns whether grants must be reviewed.
    pub fn set_rehearsal(&mut self, name: ChannelName, is_on: bool, now: Now) -> bool {
        let Rehearsals { running, ended } = &mut self.rehearsals;
        if is_on {
            return running.insert(name);
        }
        ended.retain(|name, at| self.channels.contains_key(name) || now.uptime < *at + PAST_KEPT);
        let has_ended = running.remove(&name);
        ended.extend(has_ended.then_some((name, now.uptime)));
        has_ended
    }

    /// The grant with which a part of the server passes a stream on to an audience. It opens no frame of a rehearsal.
    #[must_use]
    pub fn play_for_audience(&self, stream: StreamKey, now: Now) -> Grant<Play> {
        let is_withheld = self.is_rehearsed(&stream);
        let opening = self.end_of_closed_past(&stream, now);
        let mut grant = Grant::play_as_server(stream);
        let terms = &mut grant.granted.terms;
        (terms.is_withheld, terms.opening) = (is_withheld, opening);
        grant
    }

    /// Whether the stream belongs to a channel in rehearsal.
    #[must_use]
    pub fn is_rehearsed(&self, stream: &StreamKey) -> bool {
        self.rehearsed(stream).is_some()
    }

    /// Adds what a running or a recent rehearsal means for a play.
    pub(super) fn withhold(&self, asked: &Asked, terms: &mut Terms, now: Now) {
        let played = terms.stream.as_ref().filter(|_| asked.wanted.is_play());
        let Some(stream) = played else {
            return;
        };
        terms.withdrawn = self.withdrawn(stream, now);
        if let Some(ended) = self.end_of_closed_past(stream, now) {
            let public = terms.opening.unwrap_or(ended);
            terms.opening = Some(Opening {
                at: ended.at.max(public.at),
                is_recent: ended.is_recent || public.is_recent,
                ..ended
            });
        }
        terms.is_withheld = false;
        let Some(channel) = self.rehearsed(stream) else {
            return;
        };
        let (caller, path) = (&asked.caller, channel.path());
        let keys = caller.keys.iter().filter(|_| caller.pass.is_none());
        let previews = keys.filter_map(|key| self.find(key, now)).filter(|it| {
            it.key.link.as_ref().is_some_and(|link| link.is_preview)
                && it.allows(Verb::Play, &path, now.unix)
        });
        let Some(preview) = previews.max_by_key(|it| (it.until.is_none(), it.until)) else {
            terms.is_withheld = true;
            return;
        };
        let ends = (preview.until).map(|it| uptime_at(it, now).max(now.uptime + REVIEW_AFTER));
        terms.until = terms.until.into_iter().chain(ends).min();
        terms.sharing = terms.sharing.max(Sharing::Private);
    }

    fn rehearsed(&self, stream: &StreamKey) -> Option<ChannelName> {
        let running = Some(&self.rehearsals.running).filter(|it| !it.is_empty())?;
        let is_running = |name: &str| running.contains(name).then_some(Visibility::Private);
        Some(
            self.owner(stream, self.suffixes.as_deref(), is_running)?
                .name,
        )
    }

    fn end_of_rehearsal(&self, stream: &StreamKey) -> Option<Duration> {
        let ended = Some(&self.rehearsals.ended).filter(|it| !it.is_empty())?;
        let has_ended = |name: &str| ended.contains_key(name).then_some(Visibility::Private);
        let owner = self.owner(stream, self.suffixes.as_deref(), has_ended)?;
        ended.get(&owner.name).copied()
    }

    fn end_of_closed_past(&self, stream: &StreamKey, now: Now) -> Option<Opening> {
        let at = self
            .end_of_rehearsal(stream)
            .max(self.withdrawal_within_publish(stream))?;
        let is_recent = now.uptime < at + PAST_KEPT;
        Some(Opening {
            at,
            is_recent,
            follows_rehearsal: is_recent,
        })
    }
}

/// Ends a play whose live stream has been withheld or released. An output keeps the stream that it has opened, so the viewer must
/// begin again.
pub(super) fn changed(is_withheld: bool) -> Refusal {
    let why = match is_withheld {
        true => "The channel has gone off air.",
        false => "The channel has gone on air. Play the stream again.",
    };
    Refusal::new(Cause::Unavailable, "unavailable", why)
}
