//! Continues the traces of frames beyond the edge: into HLS parts and segments, FFmpeg, and pushes.

use media::limits::MARKS_MAX;
use model::{Class, Frame, MediaTime, Position};
use node::telemetry::frames::{self, KeyValue, Passing, figure, wall_micros};
use relay::stream::Item;
use segment::Packager;

/// The traced key frames that an output has received and not passed on. Frames are found by their times, which outputs keep.
#[derive(Default)]
pub struct Arrived(Vec<(MediaTime, Passing)>);

/// The traced frames in the part and in the segment that a packager is making.
#[derive(Default)]
pub(super) struct Packing {
    /// With [`Packager::parts`] from after the frame was added.
    in_part: Vec<(u64, Passing)>,
    /// With the number of the segment.
    in_segment: Vec<(Option<u64>, Passing)>,
}

/// Ends a hop of a frame now. The result is the beginning of the next hop.
pub fn pass(mut passing: Passing, name: &'static str, mut attributes: Vec<KeyValue>) -> Passing {
    let now = wall_micros();
    attributes.push(figure(
        "selvage.frame.delay_us",
        now.saturating_sub(passing.read_micros),
    ));
    frames::pass(&mut passing, name, now, attributes);
    passing
}

impl Arrived {
    /// Notes the traced frames of a batch.
    pub fn note(&mut self, items: &[Item], traced: &[(Position, Passing)]) {
        for (at, passing) in traced {
            let found = items.iter().find_map(|item| match item {
                Item::Frame(it) if it.at == *at => Some(it.frame.time),
                Item::Frame(_) | Item::InForce(..) => None,
            });
            if self.0.len() == MARKS_MAX {
                self.0.remove(0);
            }
            self.0.extend(found.map(|time| (time, *passing)));
        }
    }

    /// The trace of a frame, if it has one.
    pub fn of(&self, frame: &Frame) -> Option<Passing> {
        let found = self.0.iter().find(|(time, _)| *time == frame.time);
        found.filter(|_| frame.class == Class::Key).map(|it| it.1)
    }
}

impl Packing {
    /// The packager has taken the frame at `at`. `traced` are the traced frames of its batch.
    pub(super) fn handle(
        &mut self,
        packager: &Packager,
        at: Position,
        traced: &[(Position, Passing)],
    ) {
        if traced.is_empty() && self.in_part.is_empty() && self.in_segment.is_empty() {
            return;
        }
        let (parts, segment) = (packager.parts(), packager.newest());
        let number = |segment: Option<u64>| {
            Vec::from_iter(segment.map(|it| figure("selvage.hls.segment", it)))
        };
        for (_, passing) in self.in_part.extract_if(.., |(before, _)| *before != parts) {
            let next = pass(passing, "frame.hls.part", Vec::new());
            if let Some((_, waiting)) = self.in_segment.iter_mut().find(|(_, it)| *it == passing) {
                *waiting = next;
            }
        }
        for (own, passing) in self.in_segment.extract_if(.., |(own, _)| *own != segment) {
            pass(passing, "frame.hls.segment", number(own));
        }
        let own = traced.iter().find(|(position, _)| *position == at);
        if let Some((_, passing)) = own.filter(|_| self.in_segment.len() < MARKS_MAX) {
            self.in_part.push((parts, *passing));
            self.in_segment.push((segment, *passing));
        }
    }
}
