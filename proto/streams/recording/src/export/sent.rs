//! Which version of a file a client continues if its request has no validator, as with `curl -C -`.

use std::ops::Range;

use super::EntityTag;

/// What one edge has sent of one file to one client. The client cannot have more bytes of a version than were sent.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    /// The version that the client has begun last, or else the first that it has asked about.
    pub tag: EntityTag,
    /// The length of the beginning of that version that was sent without a hole.
    bytes: u64,
    /// The highest offset that was reached in any other version.
    other_bytes: u64,
}

impl Sent {
    /// Nothing was sent yet.
    #[must_use]
    pub const fn new(tag: EntityTag) -> Self {
        Self {
            tag,
            bytes: 0,
            other_bytes: 0,
        }
    }

    /// These bytes of a version are about to be sent.
    pub fn note(&mut self, tag: EntityTag, range: &Range<u64>) {
        if tag != self.tag && range.start == 0 {
            self.other_bytes = self.other_bytes.max(self.bytes);
            (self.tag, self.bytes) = (tag, 0);
        }
        if tag != self.tag {
            self.other_bytes = self.other_bytes.max(range.end);
        } else if range.start <= self.bytes {
            self.bytes = self.bytes.max(range.end);
        }
    }

    /// The version that a client with so many bytes has; `None` unless exactly one version fits.
    #[must_use]
    pub fn version_with(&self, bytes: u64) -> Option<EntityTag> {
        (self.other_bytes < bytes && bytes <= self.bytes).then_some(self.tag)
    }
}

#[cfg(test)]
mod tests {
    use super::super::version::REVISION;
    use super::*;

    #[test]
    fn a_download_is_continued_only_where_no_other_version_has_reached() {
        let tag =
            |number| EntityTag::read(&format!("\"{REVISION:x}-0-{number}-0-0-0-0-0\"")).unwrap();
        let (old, new) = (tag(1), tag(2));
        let mut sent = Sent::new(old);
        assert_eq!(sent.version_with(1), None);
        sent.note(old, &(0..100));
        sent.note(old, &(500..600));
        assert_eq!(
            [100, 101, 550].map(|it| sent.version_with(it)),
            [Some(old), None, None]
        );
        sent.note(new, &(0..300));
        assert_eq!(
            [100, 101].map(|it| sent.version_with(it)),
            [None, Some(new)]
        );
        // The first download still runs.
        sent.note(old, &(100..200));
        assert_eq!(
            [200, 201].map(|it| sent.version_with(it)),
            [None, Some(new)]
        );
    }
}
