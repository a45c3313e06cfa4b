//! The label in a segment's name: which broadcast the segment belongs to, and who could watch that broadcast then.
//!
//! A label keeps a segment closed when the Raft log is lost, or restored from an older backup. Earlier releases refuse names with
//! further fields, so the label has the upper decimal digits of [`Segment::discontinuity`]:
//!
//! ```text
//!   visibility (1 to 3) | tag (7 digits) | revision (1 digit) | the count of discontinuities (10 digits)
//! ```

use crate::segment_name::Segment;

const COUNTS: u64 = 10_000_000_000;
const REVISIONS: u64 = 10;
const TAGS: u64 = 10_000_000;

/// Who may get the recording of a broadcast, from the most to the fewest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visibility {
    /// Everybody who may play the stream.
    #[default]
    Public,
    /// Viewers with a link of the stream's channel.
    Private,
    /// Operators only.
    Hidden,
}

/// See the [module](self).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label {
    pub(crate) visibility: Visibility,
    /// Tells the broadcast from others with the same epochs.
    pub(crate) tag: u64,
    /// How often the broadcast's visibility had been changed.
    pub(crate) revision: u64,
}

impl Label {
    /// The label of an origin that is behind the Raft log. The segment is hidden until a broadcast has its epoch.
    pub const UNKNOWN: Self = Self {
        visibility: Visibility::Hidden,
        tag: 0,
        revision: 0,
    };

    /// A revision that is later than that of every label.
    pub(crate) const FINAL_REVISION: u64 = REVISIONS;

    /// A tag that every origin derives alike. It differs from the tag of [`Self::UNKNOWN`].
    pub(crate) fn tag_of(numbers: [u64; 3]) -> u64 {
        let bytes = numbers.map(u64::to_be_bytes).concat();
        crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, &bytes) % (TAGS - 1) + 1
    }
}

impl Segment {
    /// `None` for imports, VOD files, and recordings of releases up to 0.4.0.
    #[must_use]
    pub const fn label(&self) -> Option<Label> {
        let digits = self.discontinuity / COUNTS;
        if digits == 0 {
            return None;
        }
        Some(Label {
            visibility: match digits / REVISIONS / TAGS {
                1 => Visibility::Public,
                2 => Visibility::Private,
                _ => Visibility::Hidden,
            },
            tag: digits / REVISIONS % TAGS,
            revision: digits % REVISIONS,
        })
    }

    /// Whether the labels of two segments name different broadcasts.
    pub(crate) fn is_of_other_broadcast(&self, other: &Self) -> bool {
        let tag = |it: &Self| {
            it.label()
                .filter(|it| *it != Label::UNKNOWN)
                .map(|it| it.tag)
        };
        tag(self)
            .zip(tag(other))
            .is_some_and(|(own, other)| own != other)
    }

    /// The same segment with a label.
    #[must_use]
    pub fn labelled(self, label: Label) -> Self {
        let upper = (label.visibility as u64 + 1) * TAGS + label.tag % TAGS;
        let digits = upper * REVISIONS + label.revision.min(REVISIONS - 1);
        Self {
            discontinuity: digits * COUNTS + self.discontinuity_count(),
            ..self
        }
    }

    pub(crate) const fn discontinuity_count(&self) -> u64 {
        self.discontinuity % COUNTS
    }
}
