//! What a viewer has proved about itself, for a channel's chat. The right to watch is a separate decision.

use super::{Caller, Gate, Now};
use crate::Verb;
use crate::channel::ChannelName;

/// What the links and tokens of a viewer say about that viewer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The viewer has a link of the channel, or a token that allows to play the channel.
    pub is_invited: bool,
    /// The viewer has a moderator's link, or a preview.
    pub is_moderator: bool,
    /// The viewer has an operator's preview.
    pub has_preview: bool,
    /// The claim `sub` of the viewer's token.
    pub member: Option<String>,
    /// The claim `name` of that token.
    pub name: Option<String>,
}

impl Gate {
    /// The standing of a client in a channel. The caller's tokens must be verified.
    #[must_use]
    pub fn standing(&self, caller: &Caller, channel: &ChannelName, now: Now) -> Standing {
        let (path, mut standing) = (channel.path(), Standing::default());
        let keys = caller.keys.iter().filter_map(|key| self.find(key, now));
        for key in keys.filter(|it| it.allows(Verb::Play, &path, now.unix)) {
            if let Some(link) = &key.key.link {
                standing.is_invited = true;
                standing.is_moderator |= link.is_moderator || link.is_preview;
                standing.has_preview |= link.is_preview;
            }
        }
        for token in self.tokens(caller, now) {
            if token.satisfies_rule(Verb::Play, now.unix) && token.is_about(&path, now.unix) {
                standing.is_invited = true;
                if let Some(member) = token.subject.filter(|it| !it.is_empty()) {
                    (standing.member, standing.name) = (Some(member), token.name);
                }
            }
        }
        standing
    }
}
