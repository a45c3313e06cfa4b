//! Bytes queued for one client.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes};
use model::prefetch::Footprint;

use super::pages::Pages;
use edge_config::limits::WRITE_SLICES;

/// A queue of shared byte strings, the first of which may be partly written.
#[derive(Default)]
pub(super) struct Outbox {
    queue: VecDeque<Piece>,
    len: usize,
    media: usize,
}

struct Piece {
    bytes: Bytes,
    is_media: bool,
    /// The same bytes in a file.
    pages: Option<Pages>,
}

impl Piece {
    fn open_pages(&self) -> Option<&Pages> {
        self.pages.as_ref().filter(|pages| pages.is_open())
    }
}

impl Outbox {
    /// Bytes queued.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Bytes queued that are not media.
    pub(super) fn responses(&self) -> usize {
        self.len - self.media
    }

    /// Whether nothing is queued.
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether the queue fills one vectored write.
    pub(super) fn fills_a_write(&self) -> bool {
        self.queue.len() >= WRITE_SLICES
    }

    pub(super) fn footprint(&self, into: &mut Footprint) {
        into.add_slots(&self.queue, 1);
    }

    /// Queues bytes.
    pub(super) fn push(&mut self, bytes: Bytes) {
        self.queue(bytes, false, None);
    }

    /// Queues bytes of a stream that the client plays.
    pub(super) fn push_media(&mut self, bytes: Bytes, pages: Option<Pages>) {
        self.media += bytes.len();
        self.queue(bytes, true, pages);
    }

    fn queue(&mut self, bytes: Bytes, is_media: bool, pages: Option<Pages>) {
        if !bytes.is_empty() {
            self.len += bytes.len();
            self.queue.push_back(Piece {
                bytes,
                is_media,
                pages,
            });
        }
    }

    /// The first bytes of the queue, and their number, if they can be sent from a file.
    pub(super) fn pages(&self) -> Option<(&Pages, usize)> {
        let front = self.queue.front()?;
        Some((front.open_pages()?, front.bytes.len()))
    }

    /// The queued bytes, if they are in a single buffer.
    pub(super) fn only_piece(&self) -> Option<&[u8]> {
        let only = self.queue.front().filter(|_| self.queue.len() == 1)?;
        Some(&only.bytes)
    }

    /// Fills `slices` from the front of the queue, for one vectored write. Returns how many. They end
    /// before later bytes that can be sent from a file.
    pub(super) fn slices<'a>(&'a self, slices: &mut [IoSlice<'a>; WRITE_SLICES]) -> usize {
        let mut count = 0;
        for (slot, piece) in slices.iter_mut().zip(&self.queue) {
            if count > 0 && piece.open_pages().is_some() {
                break;
            }
            *slot = IoSlice::new(&piece.bytes);
            count += 1;
        }
        count
    }

    /// Removes written bytes from the front.
    pub(super) fn advance(&mut self, mut written: usize) {
        while let Some(front) = self.queue.front_mut() {
            let taken = written.min(front.bytes.len());
            self.len -= taken;
            if front.is_media {
                self.media -= taken;
            }
            if taken < front.bytes.len() {
                front.bytes.advance(taken);
                if let Some(pages) = &mut front.pages {
                    pages.advance(taken);
                }
                return;
            }
            written -= taken;
            self.queue.pop_front();
        }
        // The next bytes use the first slot, which `footprint` names.
        self.queue.clear();
        // Joining takes slots for a whole group of pictures; most viewers need a handful afterwards.
        if self.queue.capacity() > WRITE_SLICES {
            self.queue.shrink_to(8);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_bytes_are_removed_wherever_the_write_ended() {
        let all: Vec<u8> = (0..=255).collect();
        for step in 1..40 {
            let mut outbox = Outbox::default();
            for part in all.chunks(7) {
                outbox.push(Bytes::copy_from_slice(part));
            }
            outbox.push(Bytes::new());
            let mut seen = Vec::new();
            while !outbox.is_empty() {
                let mut slices = [IoSlice::new(&[]); WRITE_SLICES];
                let count = outbox.slices(&mut slices);
                let flat: Vec<u8> = slices[..count]
                    .iter()
                    .flat_map(|s| s.iter().copied())
                    .take(step)
                    .collect();
                seen.extend_from_slice(&flat);
                outbox.advance(flat.len());
            }
            assert_eq!(seen, all);
            assert_eq!(outbox.len(), 0);
        }
    }

    #[test]
    fn media_is_not_counted_as_responses() {
        let mut outbox = Outbox::default();
        outbox.push(Bytes::from_static(&[1; 10]));
        outbox.push_media(Bytes::from_static(&[2; 20]), None);
        outbox.push(Bytes::from_static(&[3; 5]));
        for (written, left) in [(0, (35, 15)), (15, (20, 5)), (17, (3, 3)), (3, (0, 0))] {
            outbox.advance(written);
            assert_eq!((outbox.len(), outbox.responses()), left);
        }
    }
}
