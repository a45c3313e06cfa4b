//! Who may get a segment, by its name and by what the Raft log has about its stream.
//!
//! | segment | visibility |
//! |---|---|
//! | of a [`Broadcast`] | that of the row; or that of the label, if the label is stricter and not older |
//! | with a label, but without a row | public if the label says so and [`Unlabelled::recorded`] is not hidden; hidden otherwise |
//! | without label and row | as [`Unlabelled`] says; hidden unless the log has [`Witnessed`] it |

use bytes::Bytes;
use ledger::tables::Schema;
use model::Epoch;
use model::leb128::{put, take};

use crate::broadcast::{Broadcast, Label, Part, Visibility};
use crate::packed::take_bytes;
use crate::publish::Span;
use crate::segment_name::{IMPORTS, Segment};
use crate::witness::Witnessed;

/// What operators have decided about the recording of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decisions {
    pub(crate) unlabelled: Unlabelled,
    /// Applies to segments without a label.
    pub witnessed: Witnessed,
    /// In the order of their tags.
    broadcasts: Vec<Broadcast>,
    /// The indexes of the broadcasts that have segments without a label.
    adopting: Vec<usize>,
    has_deleted: bool,
}

/// The row with the visibility of a stream's segments that have neither a label nor a broadcast.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unlabelled {
    /// Of what releases up to 0.4.0 have recorded.
    pub recorded: Visibility,
    /// Of the import.
    pub imported: Visibility,
    /// The import was made under this log, whatever its date is.
    pub has_import: bool,
}

/// For whom a recording is looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Gets public broadcasts.
    Viewer,
    /// Has a link of the channel, and also gets private broadcasts.
    Invited,
    /// Gets everything, untrimmed.
    Operator,
}

impl Audience {
    pub(crate) fn may_get(self, visibility: Visibility) -> bool {
        match self {
            Self::Viewer => visibility == Visibility::Public,
            Self::Invited => visibility != Visibility::Hidden,
            Self::Operator => true,
        }
    }
}

impl Decisions {
    /// Joins the rows of a stream.
    #[must_use]
    pub fn new(unlabelled: Unlabelled, mut broadcasts: Vec<Broadcast>) -> Self {
        broadcasts.sort_by_key(|it| it.tag);
        let adopting = (0..broadcasts.len()).filter(|it| broadcasts[*it].unlabelled.is_some());
        Self {
            unlabelled,
            witnessed: Witnessed::default(),
            adopting: adopting.collect(),
            has_deleted: broadcasts.iter().any(|it| it.is_deleted),
            broadcasts,
        }
    }

    /// The stream's broadcasts in no particular order, including deleted ones.
    #[must_use]
    pub fn broadcasts(&self) -> &[Broadcast] {
        &self.broadcasts
    }

    /// The frames of a segment that an audience may get; `None` if there are none.
    #[must_use]
    pub fn part_for(&self, segment: &Segment, audience: Audience) -> Option<Part> {
        let owner = self.owner(segment);
        let is_deleted = owner.is_some_and(|it| it.is_deleted);
        if is_deleted || !audience.may_get(self.visibility(segment, owner)) {
            return None;
        }
        let trimmed = owner.filter(|_| audience != Audience::Operator);
        trimmed.map_or(Some(Part::default()), |it| it.trim.part(segment))
    }

    /// Whether a segment may have been closed, and its broadcast is unknown. So is the time for which its channel kept recordings.
    #[must_use]
    pub fn is_orphan(&self, segment: &Segment) -> bool {
        !self.needs_no_row(segment) && self.owner(segment).is_none()
    }

    /// Whether the visibility of a segment is known without a row of its broadcast.
    fn needs_no_row(&self, segment: &Segment) -> bool {
        match segment.label() {
            Some(label) => label.visibility == Visibility::Public,
            None => self.vouches_for(&Span::of(segment)),
        }
    }

    fn vouches_for(&self, span: &Span) -> bool {
        self.witnessed.has(span) || span.epoch >= IMPORTS && self.unlabelled.has_import
    }

    /// The visibility of segments that have neither a label nor a broadcast.
    pub(crate) fn without_row(&self, span: &Span) -> Visibility {
        if self.vouches_for(span) {
            self.unlabelled.of(span.epoch)
        } else {
            Visibility::Hidden
        }
    }

    /// Whether a stored broadcast has this publish.
    pub(crate) fn has_row_for(&self, span: &Span) -> bool {
        let mut rows = self.broadcasts.iter();
        rows.any(|row| {
            let has_time = match &row.unlabelled {
                Some(walls) => walls.contains(&span.from_ms) || walls.contains(&span.until_ms),
                None => row.was_on_air(span.from_ms),
            };
            row.has_epoch(span.epoch) && has_time
        })
    }

    pub(crate) fn is_deleted(&self, segment: &Segment) -> bool {
        self.has_deleted && self.owner(segment).is_some_and(|it| it.is_deleted)
    }

    /// Whether all of a publish is deleted that began at this wall time.
    pub(crate) fn has_deleted(&self, epoch: Epoch, wall_ms: u64) -> bool {
        let rows = self.broadcasts.iter();
        let rows = rows.filter(|it| it.has_epoch(epoch) && it.was_on_air(wall_ms));
        rows.map(|it| it.is_deleted).min() == Some(true)
    }

    /// The broadcast of a segment. If several fit, the segment is kept, and as closed as the strictest of them.
    pub(crate) fn owner(&self, segment: &Segment) -> Option<&Broadcast> {
        let (tagged, adopting) = match segment.label() {
            None => (&[][..], &self.adopting[..]),
            Some(Label::UNKNOWN) => (&self.broadcasts[..], &[][..]),
            Some(Label { tag, .. }) => {
                let from = self.broadcasts.partition_point(|it| it.tag < tag);
                let until = self.broadcasts.partition_point(|it| it.tag <= tag);
                (&self.broadcasts[from..until], &[][..])
            }
        };
        let adopting = adopting.iter().map(|it| &self.broadcasts[*it]);
        let rows = tagged.iter().chain(adopting);
        rows.filter(|it| it.has_segment(segment))
            .max_by_key(|it| (!it.is_deleted, it.visibility()))
    }

    /// `owner` is that of the segment.
    pub(crate) fn visibility(&self, segment: &Segment, owner: Option<&Broadcast>) -> Visibility {
        match (owner, segment.label()) {
            (Some(row), Some(label))
                if label.revision >= row.revision && label != Label::UNKNOWN =>
            {
                row.visibility().max(label.visibility)
            }
            (Some(row), _) => row.visibility(),
            (None, _) if !self.needs_no_row(segment) => Visibility::Hidden,
            (None, Some(_)) if self.unlabelled.recorded == Visibility::Hidden => Visibility::Hidden,
            (None, Some(_)) => Visibility::Public,
            (None, None) => self.unlabelled.of(segment.epoch),
        }
    }

    /// Some numbers, and then each row with its length. The first row is unused.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        let witnessed = self.witnessed;
        let (last, since, doubts_imports) = (
            witnessed.last.0,
            witnessed.since.0,
            witnessed.doubts_imports.into(),
        );
        for number in [
            witnessed.start_ms,
            last,
            witnessed.until_ms,
            since,
            doubts_imports,
        ] {
            put(&mut out, number);
        }
        let broadcasts = self.broadcasts.iter().map(Schema::encode);
        let first = [Bytes::from_static(&[0; 4]), self.unlabelled.encode()];
        for row in first.into_iter().chain(broadcasts) {
            put(&mut out, row.len() as u64);
            out.extend_from_slice(&row);
        }
        out.into()
    }

    /// Reads [`Self::encode`].
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let witnessed = Witnessed {
            start_ms: take(&mut bytes)?,
            last: Epoch(take(&mut bytes)?),
            until_ms: take(&mut bytes)?,
            since: Epoch(take(&mut bytes)?),
            doubts_imports: take(&mut bytes)? != 0,
        };
        take_bytes(&mut bytes)?;
        let unlabelled = Unlabelled::decode(take_bytes(&mut bytes)?)?;
        let mut broadcasts = Vec::new();
        while !bytes.is_empty() {
            broadcasts.push(Broadcast::decode(take_bytes(&mut bytes)?)?);
        }
        Some(Self {
            witnessed,
            ..Self::new(unlabelled, broadcasts)
        })
    }
}

impl Unlabelled {
    /// The same visibility for all segments.
    #[must_use]
    pub const fn all(visibility: Visibility) -> Self {
        Self {
            recorded: visibility,
            imported: visibility,
            has_import: false,
        }
    }

    pub(crate) fn of(self, epoch: Epoch) -> Visibility {
        if epoch >= IMPORTS {
            self.imported
        } else {
            self.recorded
        }
    }
}

impl Schema for Unlabelled {
    const TABLE: &'static str = "unlabelled-segments";

    fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(&[
            self.recorded as u8,
            self.imported as u8,
            self.has_import.into(),
        ])
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let [recorded, imported] = bytes.first_chunk()?.map(|it| match it {
            0 => Visibility::Public,
            1 => Visibility::Private,
            _ => Visibility::Hidden,
        });
        let has_import = bytes.get(2) == Some(&1);
        Some(Self {
            recorded,
            imported,
            has_import,
        })
    }
}
