//! Commands of operators and scripts about whether one stream is recorded, whoever publishes it. The command for a
//! [channel](crate::channel)'s stream is in the channel's row.
//!
//! A command stays until the next one for its stream. Until its first command, a channel has an [`initial`] setting, and another
//! stream follows the configuration.

use access::channel::ChannelName;
use ledger::tables::{Draft, Tables};
use model::StreamKey;

use crate::channel::Channel;
pub use crate::command::Command;

/// The time under which an initial setting is stored. Every command is later, and so replaces the setting.
const INITIAL_MS: u64 = 0;

/// The command that applies to a stream.
#[must_use]
pub fn of(tables: &Tables, stream: &StreamKey) -> Option<Command> {
    stored(tables, stream).filter(|command| command.at_ms != INITIAL_MS)
}

/// Whether a channel's stream is recorded while there is no command. The setting only takes the place of the configuration: unlike a
/// command, it does not keep a publisher from asking for a recording.
#[must_use]
pub fn initial(tables: &Tables, stream: &StreamKey) -> Option<bool> {
    let setting = stored(tables, stream).filter(|command| command.at_ms == INITIAL_MS);
    setting.map(|setting| setting.is_on)
}

fn stored(tables: &Tables, stream: &StreamKey) -> Option<Command> {
    let of_channel = Channel::of(tables, stream).and_then(|it| it.record);
    of_channel.max(tables.get(&stream.to_string()).row)
}

/// The time of that command, or 0.
#[must_use]
pub fn time_of(tables: &Tables, stream: &StreamKey) -> u64 {
    of(tables, stream).map_or(0, |it| it.at_ms)
}

/// Gives a stream its [`initial`] setting, unless it has one or a command.
pub fn decide(draft: &mut Draft<'_>, stream: &StreamKey, is_on: bool) {
    let channel = ChannelName::of(stream).and_then(|name| draft.get::<Channel>(name.as_str()));
    let stored = channel.and_then(|row| row.record);
    let command = stored.or_else(|| draft.get::<Command>(&stream.to_string()));
    merge(
        draft,
        stream,
        command.unwrap_or(Command {
            at_ms: INITIAL_MS,
            is_on,
        }),
    );
}

/// Stores a command, unless a greater one is stored. So a late repetition changes nothing.
pub fn merge(draft: &mut Draft<'_>, stream: &StreamKey, command: Command) {
    let key = stream.to_string();
    let command = draft.get::<Command>(&key).max(Some(command));
    if let Some(name) = ChannelName::of(stream)
        && let Some(mut channel) = draft.get::<Channel>(name.as_str())
    {
        channel.record = channel.record.max(command);
        draft.put(name.as_str(), Some(&channel));
        return draft.remove::<Command>(&key);
    }
    draft.put(&key, command.as_ref());
}
