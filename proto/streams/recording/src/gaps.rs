//! Finds the frames of a publish that no origin has recorded.
//!
//! An origin that stores a segment without its predecessor cannot tell a loss from a failover. So it lists the segments of all origins.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::StreamKey;

use crate::segment_name::Segment;

/// The wait before the first check: the previous origin may still be writing. Each further wait is twice as long.
const FIRST_WAIT: Duration = Duration::from_secs(2);

/// Metadata and two sequence headers usually precede the first segment. A stored and a lost segment would have more frames than that.
const FIRST_FRAMES: u64 = 3;

/// Shorter gaps are not reported, because the writer itself leaves out segments that have no media.
const GAP_MS_MIN: u64 = 500;

/// Further segments are not checked while this many are suspects.
const SUSPECTS_MAX: usize = 10_000;

/// The segments that one origin has stored without their predecessors.
#[derive(Debug, Default)]
pub struct Gaps(BTreeMap<(StreamKey, Segment), Suspect>);

#[derive(Debug)]
struct Suspect {
    command_ms: Option<u64>,
    wait: Duration,
    due: Instant,
    first_checked: Option<Instant>,
    missing_ms: u64,
}

impl Gaps {
    /// This origin has stored `segment`. Its earlier segments of the publish end before the frame `stored_until`. `command_ms` returns
    /// the wall time of the newest command that has started or stopped the recording.
    pub fn note_stored(
        &mut self,
        (key, segment): (&StreamKey, Segment),
        stored_until: Option<u64>,
        command_ms: impl FnOnce() -> Option<u64>,
        now: Instant,
    ) {
        if segment.first > stored_until.unwrap_or(FIRST_FRAMES) && self.0.len() < SUSPECTS_MAX {
            let suspect = Suspect {
                command_ms: command_ms(),
                wait: FIRST_WAIT,
                due: now + FIRST_WAIT,
                first_checked: None,
                missing_ms: 0,
            };
            self.0.insert((key.clone(), segment), suspect);
        }
    }

    /// The suspects to [`check`](Self::check) now. A gap is checked repeatedly, because an origin may return with the frames.
    #[must_use]
    pub fn due(&self, now: Instant) -> Vec<(StreamKey, Segment)> {
        let due = self.0.iter().filter(|(_, it)| it.due <= now);
        due.map(|(id, _)| id.clone()).collect()
    }

    /// Compares a suspect with the segments that the origins have `listed` for its stream.
    pub fn check(&mut self, id: &(StreamKey, Segment), listed: &[Segment], now: Instant) {
        let Some(suspect) = self.0.get_mut(id) else {
            return;
        };
        suspect.first_checked.get_or_insert(now);
        suspect.wait *= 2;
        suspect.due = now + suspect.wait;
        // The list is also empty if all requests to origins have failed, so an empty list decides nothing.
        if !listed.is_empty() {
            match missing_ms(&id.1, listed, suspect.command_ms) {
                Some(missing_ms) => suspect.missing_ms = missing_ms,
                None => drop(self.0.remove(id)),
            }
        }
    }

    /// The milliseconds that each recording lacks. A gap is forgotten `remember` after its first check.
    pub fn found(&mut self, remember: Duration, now: Instant) -> BTreeMap<&StreamKey, u64> {
        let is_recent = |at| now.saturating_duration_since(at) < remember;
        self.0
            .retain(|_, it| it.first_checked.is_none_or(is_recent));
        let mut found = BTreeMap::new();
        for ((key, _), suspect) in self.0.iter().filter(|(_, it)| it.missing_ms > 0) {
            let sum = found.entry(key).or_default();
            *sum = suspect.missing_ms.saturating_add(*sum);
        }
        found
    }
}

/// The length of the gap before `segment`. A missing beginning is no gap: it may have been deleted, or not meant to be recorded.
fn missing_ms(segment: &Segment, listed: &[Segment], command_ms: Option<u64>) -> Option<u64> {
    let is_earlier = |it: &&Segment| it.epoch == segment.epoch && it.first < segment.first;
    let before = listed.iter().filter(is_earlier).max_by_key(|it| it.next)?;
    let was_stopped = command_ms >= Some(before.wall_ms);
    let end = before.time.0.saturating_add(before.duration_ms);
    let missing_ms = segment.time.0.saturating_sub(end);
    (before.next < segment.first && missing_ms >= GAP_MS_MIN && !was_stopped).then_some(missing_ms)
}

#[cfg(test)]
mod tests {
    use model::{Epoch, MediaTime, RecordMode, VhostName};

    use super::*;

    const REMEMBER: Duration = Duration::from_secs(300);

    /// A segment of a slide show: a stamp and one frame.
    fn segment(number: u64) -> Segment {
        Segment {
            wall_ms: 1_000_000 + 6_000 * number,
            epoch: Epoch(7),
            first: 1 + 2 * number,
            next: 3 + 2 * number,
            time: MediaTime(6_000 * number),
            duration_ms: 6_000,
            discontinuity: 0,
            bytes: 1,
            mode: RecordMode::Append,
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "a test needs one instant to begin with"
    )]
    fn stored(number: u64, until: Option<u64>, command_ms: Option<u64>) -> (Gaps, Instant) {
        let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
        let (mut gaps, now) = (Gaps::default(), Instant::now());
        gaps.note_stored((&key, segment(number)), until, || command_ms, now);
        (gaps, now + FIRST_WAIT)
    }

    fn check(gaps: &mut Gaps, listed: &[u64], now: Instant) -> u64 {
        let listed: Vec<_> = listed.iter().copied().map(segment).collect();
        for id in gaps.due(now) {
            gaps.check(&id, &listed, now);
        }
        gaps.found(REMEMBER, now).values().sum()
    }

    #[test]
    fn an_undisturbed_recording_is_never_listed() {
        for (number, until) in [(0, None), (4, Some(9)), (4, Some(10))] {
            let (gaps, now) = stored(number, until, None);
            assert_eq!(gaps.due(now), []);
        }
    }

    #[test]
    fn only_frames_that_are_missing_unasked_between_segments_are_a_gap() {
        for (listed, command_ms, expected) in [
            (&[0, 1, 4][..], None, 12_000),
            (&[0, 1, 4], Some(segment(0).wall_ms), 12_000),
            (&[0, 1, 4], Some(segment(4).wall_ms), 0),
            (&[2, 3, 4], None, 0),
            (&[4, 5], None, 0),
        ] {
            let (mut gaps, now) = stored(4, None, command_ms);
            assert_eq!(check(&mut gaps, listed, now), expected, "{listed:?}");
        }
    }

    #[test]
    fn a_gap_ends_when_its_segments_appear_or_when_it_is_old() {
        for (listed, after) in [(&[0, 1, 2][..], 6 * FIRST_WAIT), (&[0, 2], REMEMBER)] {
            let (mut gaps, now) = stored(2, Some(3), None);
            assert_eq!(check(&mut gaps, &[], now), 0);
            assert_eq!(check(&mut gaps, &[0, 2], now + 2 * FIRST_WAIT), 6_000);
            assert_eq!(check(&mut gaps, listed, now + after), 0);
            assert_eq!(gaps.due(now + 2 * REMEMBER), []);
        }
    }
}
