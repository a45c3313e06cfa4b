//! Finds the frames that all readers of a backlog have read, without a list of the readers.
//!
//! Each reader holds a counted reference to a segment boundary that it has passed. The frames before the oldest boundary that
//! a reader holds are [released](Backlog::release).

use std::sync::Arc;

use model::{Epoch, Position};

use crate::{Backlog, Cursor};

/// Tracks the oldest frame of a backlog that any of its readers still needs.
#[derive(Debug)]
pub struct Bookmarks {
    /// The newest boundary.
    newest: Bookmark,
    /// Earlier boundaries that readers held at the last change, oldest first.
    earlier: Vec<Bookmark>,
}

/// Keeps the frames from one position on, within the limits of the backlog.
#[derive(Debug)]
pub struct Bookmark(Arc<Position>);

impl Default for Bookmarks {
    fn default() -> Self {
        let (epoch, seq) = (Epoch(0), 0);
        Self {
            newest: Bookmark(Arc::new(Position { epoch, seq })),
            earlier: Vec::new(),
        }
    }
}

impl Bookmarks {
    /// A bookmark for a new reader. It keeps all frames that are not released yet.
    #[must_use]
    pub fn open(&self) -> Bookmark {
        Bookmark(self.oldest().0.clone())
    }

    /// Moves a reader's bookmark to the newest boundary, if its cursor has passed that.
    pub fn advance(&self, bookmark: &mut Bookmark, cursor: &Cursor) {
        let newest = &self.newest.0;
        if !Arc::ptr_eq(&bookmark.0, newest) && cursor.next() > Some(**newest) {
            bookmark.0 = newest.clone();
        }
    }

    /// Releases the frames that no bookmark keeps. Call it before each batch of pushes.
    pub fn release(&mut self, backlog: &mut Backlog) {
        self.earlier.retain(|it| Arc::strong_count(&it.0) > 1);
        if let Some(boundary) = backlog.boundary().filter(|it| *it > *self.newest.0) {
            let before = std::mem::replace(&mut self.newest, Bookmark(Arc::new(boundary)));
            self.earlier
                .extend((Arc::strong_count(&before.0) > 1).then_some(before));
        }
        backlog.release(*self.oldest().0);
    }

    fn oldest(&self) -> &Bookmark {
        self.earlier.first().unwrap_or(&self.newest)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{Class, FourCc, Frame, Kind, MediaTime, Slot};
    use proptest::prelude::*;

    use super::*;
    use crate::Read;

    /// Frames of a segment: a boundary, a key frame and inter frames, 100 ms apart.
    const SEGMENT: u64 = 10;

    fn push(backlog: &mut Backlog) {
        let seq = backlog.head().map_or(0, |it| it.seq + 1);
        let (kind, class) = match seq % SEGMENT {
            0 => (Kind::Data, Class::Cut),
            1 => (Kind::Video, Class::Key),
            _ => (Kind::Video, Class::Delta),
        };
        let frame = Frame {
            kind,
            class,
            slot: Slot::MAJOR_CUT,
            codec: FourCc::NONE,
            time: MediaTime(seq * 100),
            payload: Bytes::new(),
        };
        backlog.append(Epoch(1), frame);
    }

    fn read_all(backlog: &Backlog, cursor: &mut Cursor) -> Vec<Result<u64, u64>> {
        let next = || match backlog.read(cursor) {
            Read::Frame(item) => Some(Ok(item.at.seq)),
            Read::Skipped { frames } => Some(Err(frames)),
            Read::InForce { .. } | Read::Pending => None,
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn a_backlog_keeps_one_segment_unless_a_reader_lags() {
        let (mut backlog, mut bookmarks) = (Backlog::default(), Bookmarks::default());
        let (mut cursor, mut bookmark) = (Cursor::join(), bookmarks.open());
        let mut longest = |bookmarks: &mut Bookmarks, frames| {
            let lengths = (0..frames).map(|_| {
                bookmarks.release(&mut backlog);
                push(&mut backlog);
                read_all(&backlog, &mut cursor);
                bookmarks.advance(&mut bookmark, &cursor);
                backlog.len()
            });
            lengths.skip(1).max().unwrap()
        };
        assert_eq!(longest(&mut bookmarks, 205), 12);
        let stalled = bookmarks.open();
        // 8 s, and a boundary, which does not move the backlog's clock.
        assert_eq!(longest(&mut bookmarks, 200), 82);
        assert!(bookmarks.earlier.len() <= 2);
        drop(stalled);
        assert_eq!(longest(&mut bookmarks, 200), 12);
    }

    proptest! {
        /// A step is a push, and a bit for each reader that reads after it.
        #[test]
        fn readers_get_the_same_as_from_a_backlog_that_releases_nothing(steps in prop::collection::vec((1..30_u8, 0..8_u8), 0..60)) {
            let (mut trimmed, mut full) = (Backlog::default(), Backlog::default());
            let mut bookmarks = Bookmarks::default();
            let mut readers = [None, None, None];
            for (pushes, reading) in steps {
                for _ in 0..pushes {
                    bookmarks.release(&mut trimmed);
                    push(&mut trimmed);
                    push(&mut full);
                }
                for (_, reader) in readers.iter_mut().enumerate().filter(|it| reading >> it.0 & 1 == 1) {
                    let (own, other, bookmark) = reader.get_or_insert_with(|| (Cursor::join(), Cursor::join(), bookmarks.open()));
                    prop_assert_eq!(read_all(&trimmed, own), read_all(&full, other));
                    bookmarks.advance(bookmark, own);
                }
            }
        }
    }
}
