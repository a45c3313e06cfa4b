//! A stalled uplink often delivers every frame a moment later, while the fallback is on air. Viewers continue at the newest
//! key frame. The frames before it become a [`Tail`] of the earlier epoch, so that the recording has them.

use media::{Backlog, Cursor, Read};
use model::{Epoch, Position};

use crate::publication::Tail;

/// The last epoch of a recorded publisher that stands by.
pub(super) struct Displaced {
    pub(super) replay: Backlog,
    /// The position on standby of the first frame that is no repeated configuration.
    pub(super) first_new: Position,
}

impl Displaced {
    /// Whether the replay on standby still continues the epoch without a gap.
    pub(super) fn is_continued_by(&self, standby: &Backlog) -> bool {
        standby.tail().is_none_or(|it| it.seq <= self.first_new.seq)
    }

    /// The epoch with the frames on standby that `resumed_in` will not have. `None` if there are no such frames.
    pub(super) fn into_tail(
        self,
        standby: &Backlog,
        resumed_in: Epoch,
        read_micros: u64,
    ) -> Option<Tail> {
        let Self {
            mut replay,
            first_new,
        } = self;
        let mut cursor = Cursor::join();
        let joined = loop {
            match standby.read(&mut cursor) {
                Read::Frame(item) => break item.at.seq,
                Read::Pending => break standby.head()?.seq + 1,
                Read::InForce { .. } | Read::Skipped { .. } => {}
            }
        };
        replay.hold(replay.tail());
        for seq in first_new.seq..joined {
            let item = standby.get(Position { seq, ..first_new })?;
            replay.append(replay.epoch(), item.frame.clone());
        }
        (joined > first_new.seq).then(|| Tail {
            frames: Box::new(replay),
            read_micros,
            ended_on: None,
            resumed_in: Some(resumed_in),
        })
    }
}
