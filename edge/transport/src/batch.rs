//! Collects the datagrams for one receiver into as few system calls as segmentation offload allows.

use super::datagrams::BATCH;

/// Datagrams that are not sent yet. All in a batch have one length, except that the last may be shorter.
#[derive(Debug, Default)]
pub struct Batch {
    /// The batch, and after it at most one datagram that was too long for it.
    bytes: Vec<u8>,
    end: usize,
    segment: usize,
}

impl Batch {
    /// Adds datagrams until the batch has `most`, or cannot go on. `next` appends one, and returns its length.
    /// Returns the batch and the length of its datagrams, or `None` if it is empty.
    pub fn fill(
        &mut self,
        most: usize,
        mut next: impl FnMut(&mut Vec<u8>) -> Option<usize>,
    ) -> Option<(&[u8], usize)> {
        while self.is_open(most)
            && let Some(length) = next(&mut self.bytes)
        {
            if self.end == 0 {
                self.segment = length;
            }
            if length <= self.segment {
                self.end += length;
            }
        }
        (self.end > 0).then(|| (&self.bytes[..self.end], self.segment))
    }

    /// The batch is sent.
    pub fn take(&mut self) {
        self.bytes.drain(..self.end);
        (self.end, self.segment) = (self.bytes.len(), self.bytes.len());
    }

    /// The memory that it keeps.
    pub const fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    const fn is_open(&self, most: usize) -> bool {
        let Self { end, segment, .. } = *self;
        end == 0
            || end == self.bytes.len()
                && end.is_multiple_of(segment)
                && end / segment < most
                && end + segment <= BATCH
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_receiver_gets_the_same_datagrams(
            lengths in prop::collection::vec(prop::sample::select(vec![20_usize, 44, 1332]), 0..200),
            is_full in prop::collection::vec(any::<bool>(), 0..50),
            most in 1_usize..70,
        ) {
            let datagrams: Vec<_> = lengths.iter().zip(0_u8..).map(|(length, byte)| vec![byte; *length]).collect();
            let (mut batch, mut source, mut is_full) = (Batch::default(), datagrams.iter(), is_full.into_iter());
            let mut next = |out: &mut Vec<u8>| source.next().inspect(|it| out.extend(*it)).map(Vec::len);
            let mut received = Vec::new();
            while let Some((bytes, segment)) = batch.fill(most, &mut next) {
                prop_assert!(bytes.len() <= BATCH && bytes.chunks(segment).len() <= most);
                if is_full.next() != Some(true) {
                    received.extend(bytes.chunks(segment).map(<[u8]>::to_vec));
                    batch.take();
                }
            }
            prop_assert_eq!(received, datagrams);
        }
    }
}
