//! Where in its source a rendition begins.

use bytes::Bytes;
use media::{Backlog, Configs, Limits};
use model::{Class, Floor, Frame, Kind, Position, Sequenced};
use segment::Cut;
use segment::inventory::Inventory;
use segment::timeline::is_media;

/// A segment boundary of the source.
#[derive(Clone, Debug)]
pub struct Start {
    /// The position of its stamp.
    pub at: Position,
    /// The configurations in force there.
    pub configs: Vec<Frame>,
    /// Video frames per second.
    pub frame_rate: u64,
    /// Any frame of the main audio track.
    pub audio: Option<Bytes>,
    /// The times of the timeline that are decoded, but not encoded.
    pub past: Option<std::ops::Range<i64>>,
}

/// Segments that a new rendition makes up for. More would keep it behind for long.
const CATCH_UP: u64 = 3;

impl Start {
    /// The newest boundary, for a rendition that begins at the live point.
    #[must_use]
    pub fn live(source: &Backlog) -> Option<Self> {
        let cuts = frames(source).filter_map(|it| cut_of(&it.frame));
        let newest = cuts.filter(Cut::is_start).last()?;
        let before = newest
            .number
            .checked_sub(1)
            .map(|number| Cut { number, ..newest });
        let start = Self::find(source, before)?;
        let mut timeline = segment::timeline::Reader::default();
        let since = frames(source).filter(|it| it.at >= start.at);
        let placed = since.map(|it| (timeline.place(&it.frame).0.cast_signed(), &it.frame));
        let mut times =
            placed.filter(|(_, it)| it.is_boundary() || it.kind == Kind::Video && is_media(it));
        let first = times.next()?.0;
        let past = Some(first..times.last().map_or(first, |it| it.0) - 1);
        Some(Self { past, ..start })
    }

    /// As [`Self::find`], among the boundaries that `floor` does not cover.
    #[must_use]
    pub fn above(floor: Floor, source: &Backlog, last: Option<Cut>) -> Option<Self> {
        let is_open = |start: &Self| !floor.covers(start.at);
        let after_closed = || {
            let closed = frames(source).take_while(|item| floor.covers(item.at));
            Self::find(source, closed.filter_map(|item| cut_of(&item.frame)).last())
        };
        let usual = Self::find(source, last)?;
        Some(usual)
            .filter(is_open)
            .or_else(|| after_closed().filter(is_open))
    }

    /// The boundary after `last`, the newest one that the renditions have, so that their numbers go on. If the source no
    /// longer has that, a recent one. `None` if it is still to come.
    #[must_use]
    pub fn find(source: &Backlog, last: Option<Cut>) -> Option<Self> {
        let cuts: Vec<_> = frames(source)
            .filter_map(|it| Some((it.at, cut_of(&it.frame)?)))
            .collect();
        let newest = cuts.last()?.1.number;
        // Otherwise the source's numbers have begun again.
        let next = last
            .map(|it| it.number + 1)
            .filter(|next| *next <= newest + CATCH_UP);
        let mut starts = cuts
            .iter()
            .filter(|(_, cut)| cut.is_start() && Some(cut.number) >= next);
        let is_recent = |cut: &Cut| cut.number + CATCH_UP > newest;
        let (at, _) = starts.find(|(_, cut)| Some(cut.number) == next || is_recent(cut))?;
        let mut configs = Configs::new();
        let before = frames(source)
            .take_while(|it| it.at < *at)
            .map(|it| &it.frame);
        for frame in source.in_force_at_tail().iter().chain(before) {
            configs.note(frame, &Limits::DEFAULT);
        }
        Some(Self {
            at: *at,
            past: None,
            configs: configs.frames().to_vec(),
            frame_rate: frame_rate(source),
            audio: frames(source)
                .filter(|it| it.frame.class == Class::Audio)
                .filter_map(|it| flv::plain_track(&it.frame, 0))
                .last()
                .map(|it| Bytes::copy_from_slice(&it.payload)),
        })
    }
}

/// The tracks of a source; `None` while more may begin.
#[must_use]
pub fn inventory(source: &Backlog) -> Option<Inventory> {
    let (mut inventory, mut is_settled) = (Inventory::default(), false);
    for frame in source
        .in_force_at_tail()
        .iter()
        .chain(frames(source).map(|it| &it.frame))
    {
        inventory.note(frame);
        is_settled |= cut_of(frame).is_some_and(|cut| cut.is_settled());
    }
    let has_both = inventory.main(Kind::Video).is_some() && inventory.main(Kind::Audio).is_some();
    (is_settled || has_both && video_times(source).len() > 5).then_some(inventory)
}

/// From the median distance between frames. Encoders choose their level by it.
fn frame_rate(source: &Backlog) -> u64 {
    let mut steps: Vec<u64> = video_times(source)
        .windows(2)
        .map(|it| it[1].abs_diff(it[0]))
        .collect();
    steps.sort_unstable();
    steps
        .get(steps.len() / 2)
        .map_or(30, |step| ((1_000 + step / 2) / step.max(&1)).clamp(1, 120))
}

fn video_times(source: &Backlog) -> Vec<u64> {
    let video = frames(source)
        .map(|it| &it.frame)
        .filter(|it| it.kind == Kind::Video && is_media(it));
    let mut main = None;
    video
        .filter(|it| *main.get_or_insert(it.slot) == it.slot)
        .map(|it| it.time.0)
        .collect()
}

fn frames(source: &Backlog) -> impl Iterator<Item = &Sequenced> {
    let ends = source.tail().zip(source.head()).into_iter();
    ends.flat_map(move |(tail, head)| {
        (tail.seq..=head.seq).filter_map(move |seq| source.get(Position { seq, ..tail }))
    })
}

fn cut_of(frame: &Frame) -> Option<Cut> {
    frame.is_boundary().then(|| Cut::read(&frame.payload))?
}
