//! Requests a byte range, and finds that range in the response, also if the server ignores the request's header.

use std::ops::Range;

use bytes::{Buf as _, Bytes};

use super::Fault;

const PARTIAL_CONTENT: u16 = 206;

/// The wanted bytes in the rest of a response's body.
#[derive(Debug)]
pub struct Window {
    /// Bytes before the range.
    skip: u64,
    /// Bytes up to the end of the range.
    left: u64,
}

/// The value of the header `Range`. A range that ends at `u64::MAX` reaches to the end of the file.
#[must_use]
pub fn range_header(range: &Range<u64>) -> String {
    if range.end == u64::MAX {
        format!("bytes={}-", range.start)
    } else {
        format!("bytes={}-{}", range.start, range.end.saturating_sub(1))
    }
}

impl Window {
    /// For a successful response with this status and this header `Content-Range`. Without a range, the whole body is wanted.
    ///
    /// # Errors
    /// The body begins after the start of the range.
    pub fn new(
        wanted: Option<Range<u64>>,
        status: u16,
        content_range: Option<&str>,
    ) -> Result<Self, Fault> {
        let Range { start, end } = wanted.unwrap_or(0..u64::MAX);
        let first = content_range
            .filter(|_| status == PARTIAL_CONTENT)
            .and_then(|header| {
                let range = header.strip_prefix("bytes")?;
                range.split('-').next()?.trim().parse::<u64>().ok()
            });
        let skip = start.checked_sub(first.unwrap_or(0));
        Ok(Self {
            skip: skip
                .ok_or_else(|| Fault::new("broken", "the server sends another byte range"))?,
            left: end - start,
        })
    }

    /// Reduces the next chunk of the body to its wanted bytes.
    pub fn trim(&mut self, chunk: &mut Bytes) {
        let skipped = usize::try_from(self.skip).map_or(chunk.len(), |skip| skip.min(chunk.len()));
        chunk.advance(skipped);
        chunk.truncate(usize::try_from(self.left).unwrap_or(usize::MAX));
        self.skip -= skipped as u64;
        self.left -= chunk.len() as u64;
    }

    /// How many of the body's next `bytes` are wanted.
    #[must_use]
    pub fn within(&self, bytes: u64) -> usize {
        usize::try_from(bytes.saturating_sub(self.skip).min(self.left)).unwrap_or(usize::MAX)
    }

    /// Ends the range after so many further bytes.
    pub const fn end_after(&mut self, bytes: u64) {
        self.left = bytes;
    }

    /// Whether the rest of the body is not wanted.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.left == 0
    }
}
