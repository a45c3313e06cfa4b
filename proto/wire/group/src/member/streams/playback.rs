//! Puts the messages of a stream together, in order.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};

use super::stream::Stored;
use crate::member::Media;

/// Where a player is in a stream.
#[derive(Debug, Default)]
pub(super) struct Playback {
    /// The next fragment. Playing begins with the first one that arrives.
    next: Option<u64>,
    /// Where playing has begun.
    first: Option<u64>,
    /// The message whose fragments arrive.
    open: Option<Open>,
}

#[derive(Debug)]
struct Open {
    kind: u8,
    time: u32,
    parts: Vec<Bytes>,
}

impl Open {
    fn finish(mut self) -> Media {
        let payload = match self.parts.len() {
            1 => self.parts.remove(0),
            _ => {
                let mut payload = BytesMut::with_capacity(self.parts.iter().map(Bytes::len).sum());
                self.parts
                    .iter()
                    .for_each(|part| payload.extend_from_slice(part));
                payload.freeze()
            }
        };
        Media {
            kind: self.kind,
            time: self.time,
            payload,
        }
    }
}

impl Playback {
    /// The next fragment that is needed.
    pub(super) const fn next(&self) -> Option<u64> {
        self.next
    }

    /// Where it has begun.
    pub(super) const fn first(&self) -> Option<u64> {
        self.first
    }

    /// Begins with this fragment, unless it has begun.
    pub(super) fn begin(&mut self, first: u64) {
        self.next.get_or_insert(first);
        self.first.get_or_insert(first);
    }

    /// Begins anew with the next fragment that arrives.
    pub(super) fn restart(&mut self) {
        *self = Self::default();
    }

    /// Returns the messages that are complete. A missing fragment is waited for while those behind it are
    /// younger than `window`.
    pub(super) fn advance(
        &mut self,
        fragments: &BTreeMap<u64, Stored>,
        window: Duration,
        now: Instant,
    ) -> Vec<Media> {
        let mut complete = Vec::new();
        let Some(mut next) = self.next.or(fragments.keys().next().copied()) else {
            return complete;
        };
        self.first.get_or_insert(next);
        for (id, stored) in fragments.range(next..) {
            if *id != next {
                if stored.at + window > now {
                    break;
                }
                self.open = None;
            }
            next = id + 1;
            let fragment = &stored.fragment;
            if let Some((kind, time)) = fragment.head {
                let parts = Vec::new();
                self.open = Some(Open { kind, time, parts });
            }
            // Without its beginning, a message is left out.
            let Some(open) = &mut self.open else { continue };
            open.parts.push(fragment.payload.clone());
            if fragment.left == 0 {
                complete.extend(self.open.take().map(Open::finish));
            }
        }
        self.next = Some(next);
        complete
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::media::Fragment;

    const WINDOW: Duration = Duration::from_secs(8);

    #[expect(clippy::disallowed_methods, reason = "any instant is a start")]
    fn begin() -> Instant {
        Instant::now()
    }

    fn stored(id: u64, head: Option<(u8, u32)>, left: u8, at: Instant) -> (u64, Stored) {
        let payload = Bytes::copy_from_slice(&id.to_be_bytes()[7..]);
        let fragment = Fragment {
            id,
            head,
            left,
            payload,
        };
        let wire = fragment.encode();
        (id, Stored { fragment, wire, at })
    }

    #[test]
    fn messages_come_in_order_and_a_hole_is_waited_for() {
        let (mut playback, now) = (Playback::default(), begin());
        let mut fragments = BTreeMap::from([
            stored(5, None, 0, now),
            stored(6, Some((8, 60)), 0, now),
            stored(7, Some((9, 70)), 2, now),
            stored(9, None, 0, now),
            stored(10, Some((8, 100)), 0, now),
        ]);
        let mut times = |fragments: &_, now| -> Vec<(u32, usize)> {
            let complete = playback.advance(fragments, WINDOW, now);
            complete
                .iter()
                .map(|media| (media.time, media.payload.len()))
                .collect()
        };
        assert_eq!(times(&fragments, now), [(60, 1)]);
        assert_eq!(times(&fragments, now), []);
        fragments.extend([stored(8, None, 1, now)]);
        assert_eq!(times(&fragments, now), [(70, 3), (100, 1)]);
        // One that does not come.
        fragments.extend([stored(12, None, 0, now), stored(13, Some((8, 130)), 0, now)]);
        assert_eq!(times(&fragments, now), []);
        assert_eq!(times(&fragments, now + WINDOW), [(130, 1)]);
    }
}
