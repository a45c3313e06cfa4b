//! A published rendition, such as `live/choir_360p`, is an input of its channel, and has no recording or policy of its own.
//!
//! A rule for renditions may be in the configuration of one worker. The channel's row keeps the rule's suffixes, so that the
//! renditions stay as closed as the channel after the worker or the rule is gone.

use access::channel::{ChannelName, Suffixes, with_suffixes};
use ledger::tables::{Draft, Tables};
use model::{StreamKey, VhostName};

use crate::channel::Channel;

/// Suffixes of one channel. A further one replaces the oldest that no rule has.
const SUFFIXES_MAX: usize = 64;

/// A transaction ends with the row that crosses this size.
const STEP_BYTES: usize = 128 << 10;

/// The channel of which a stream is a rendition. A stream with a channel of its own is no rendition.
#[must_use]
pub fn source(tables: &Tables, stream: &StreamKey) -> Option<ChannelName> {
    let path = stream.path();
    let (name, _) = with_suffixes(&path).find(|(name, suffix)| {
        let row = tables.get::<Channel>(name).row;
        row.is_some_and(|it| it.suffixes.iter().any(|it| it == suffix))
    })?;
    name.parse()
        .ok()
        .filter(|_| Channel::of(tables, stream).is_none())
}

/// The streams that are renditions of a channel.
pub fn streams(name: &ChannelName, row: &Channel) -> impl Iterator<Item = StreamKey> {
    let path = name.path();
    let stream =
        move |suffix| StreamKey::at_path(VhostName::default_vhost(), &format!("{path}{suffix}"));
    row.suffixes.iter().flat_map(stream)
}

/// A stream, followed by the renditions of its channel.
#[must_use]
pub fn with_renditions(tables: &Tables, stream: &StreamKey) -> Vec<StreamKey> {
    let channel = ChannelName::of(stream).zip(Channel::of(tables, stream));
    let published = channel.iter().flat_map(|(name, row)| streams(name, row));
    std::iter::once(stream.clone()).chain(published).collect()
}

/// Adds the suffixes of `rules` to some of the channels that lack them. The next call continues with the others.
pub fn learn(draft: &mut Draft<'_>, rules: &[Suffixes]) {
    if rules.is_empty() || crate::position(draft.peek()).is_none() {
        return;
    }
    for (name, row) in Vec::from_iter(Channel::all(draft.peek())) {
        let fitting = rules.iter().filter(|it| it.of.has(&name.path()));
        let wanted = Vec::from_iter(fitting.flat_map(|it| &it.suffixes).take(SUFFIXES_MAX));
        if wanted.iter().all(|it| row.suffixes.contains(it)) || draft.bytes() >= STEP_BYTES {
            continue;
        }
        let mut row = draft.get::<Channel>(name.as_str()).unwrap_or(row);
        for suffix in wanted {
            row.suffixes.retain(|it| it != suffix);
            row.suffixes.push(suffix.clone());
        }
        row.suffixes
            .drain(..row.suffixes.len().saturating_sub(SUFFIXES_MAX));
        draft.put(name.as_str(), Some(&row));
    }
}
