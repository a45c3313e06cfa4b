//! The step of the gate that keeps a rehearsal to previews. Other viewers get a grant that opens the channel's page and its past
//! broadcasts, and under which the live stream is off air.

use model::StreamKey;

use super::grant::{REVIEW_AFTER, Terms};
use super::request::Asked;
use super::rules::uptime_at;
use super::{Cause, Gate, Now, Refusal, Sharing};
use crate::Verb;
use crate::channel::{ChannelName, Visibility};

impl Gate {
    /// Sets whether a channel is in rehearsal. Returns whether grants must be reviewed.
    pub fn set_rehearsal(&mut self, name: ChannelName, is_on: bool) -> bool {
        if is_on {
            self.rehearsals.insert(name)
        } else {
            self.rehearsals.remove(&name)
        }
    }

    /// Whether the stream belongs to a channel in rehearsal.
    pub(super) fn is_rehearsed(&self, stream: &StreamKey) -> bool {
        self.rehearsed(stream).is_some()
    }

    /// Adds what a rehearsal and recent withdrawals mean for a play.
    pub(super) fn withhold(&self, asked: &Asked, terms: &mut Terms, now: Now) {
        let played = terms.stream.as_ref().filter(|_| asked.wanted.is_play());
        let Some(stream) = played else {
            return;
        };
        terms.withdrawn = self.withdrawn(stream, now);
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
        let running = Some(&self.rehearsals).filter(|all| !all.is_empty())?;
        let is_running = |name: &str| running.contains(name).then_some(Visibility::Private);
        Some(
            self.owner(stream, self.suffixes.as_deref(), is_running)?
                .name,
        )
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
