//! Limits of a chat. Rates count at each edge.

use std::time::Duration;

/// Characters of a line, and of a poll's question.
pub const TEXT_MAX: usize = 300;

/// Characters of a nickname.
pub const NAME_MAX: usize = 40;

/// Characters of a poll's option.
pub const OPTION_MAX: usize = 100;

/// Options of a poll.
pub const OPTIONS_MAX: usize = 8;

/// Polls of one broadcast. They leave room for 100,000 voters in their object.
pub const POLLS_MAX: usize = 40;

/// Bytes of a request's body: a poll with the longest texts fits.
pub const MESSAGE_BYTES_MAX: usize = 8 << 10;

/// Lines that readers get.
pub const LINES_SHOWN: usize = 100;

/// Lines of a running chat that stay in its shared object, where moderators can act on them. At twice as many, the older ones are saved.
pub const LINES_KEPT: usize = 1_000;

/// The same in bytes.
pub const LINE_BYTES_KEPT: usize = 256 << 10;

/// Lines that wait to be saved, at most. The rest of the object's slots is for lines that other edges add meanwhile.
pub const UNSAVED_LINES_MAX: usize = 3_500;

/// The same in bytes.
pub const UNSAVED_BYTES_MAX: usize = 850 << 10;

/// Bytes of the saved lines of one broadcast: about 150,000 short lines. A full chat refuses further lines.
pub const SAVED_BYTES_MAX: usize = 30 << 20;

/// Muted and banned writers of a channel.
pub const BLOCKS_MAX: usize = 2_000;

/// How long a mute lasts.
pub const MUTE: Duration = Duration::from_secs(600);

/// How long a ban also covers the writer's address, which may pass to somebody else.
pub const ADDRESS_BAN: Duration = Duration::from_secs(86_400);

/// The longest pause that the slow mode demands between two lines of a writer.
pub const SLOW_MAX: Duration = Duration::from_secs(600);

/// Lines and votes of one writer in a second, after a burst of five.
pub const WRITER_RATE: u32 = 1;

/// Lines from one address in a second, after a burst of ten seconds. Members and moderators do not count.
pub const ADDRESS_LINE_RATE: u32 = 2;

/// Votes from one address in a second, after a burst of a minute. Viewers with a link or a token do not count.
pub const ADDRESS_VOTE_RATE: u32 = 5;

/// Lines of one chat in a second. Nobody can read more.
pub const LINE_RATE: u32 = 50;

/// Writers and addresses whose rates are counted at a time.
pub const COUNTED_MAX: usize = 20_000;

const _: () = assert!(
    UNSAVED_LINES_MAX < ledger::limits::SLOTS_MAX
        && UNSAVED_BYTES_MAX < ledger::limits::OBJECT_BYTES_MAX
);
