//! How far the replay of a recorded publish reaches back: to the beginning of the piece of the recording that a lost origin was
//! making, or had not written.

use std::collections::VecDeque;

use model::{Frame, MediaTime};

use crate::limits::{
    PIECE_MARGIN_MS, PIECE_SEGMENTS, PIECE_WRITTEN_MS, RECORDED_TIME_MS, REPLAY_TIME_MS,
};

#[derive(Debug, Default)]
pub(super) struct Pieces {
    /// When segments began. The first ones may be those of a piece that no origin has written.
    segments: VecDeque<MediaTime>,
    newest: MediaTime,
    /// The newest frame when the origin last showed that it takes them.
    taken: MediaTime,
}

impl Pieces {
    /// The origin has taken frames.
    pub(super) const fn handle_credit(&mut self) {
        self.taken = self.newest;
    }

    /// Takes the next frame. Returns how far the replay must reach back from there, in milliseconds.
    pub(super) fn note(&mut self, frame: &Frame) -> u64 {
        self.newest = frame.time;
        if media::is_boundary(frame) {
            if self.segments.back().is_some_and(|last| *last > frame.time) {
                // The publisher has set its clock.
                self.segments.clear();
            }
            self.segments.push_back(frame.time);
        }
        let passed = |since: MediaTime| frame.time.0.saturating_sub(since.0);
        let lost_ms = passed(self.taken).min(REPLAY_TIME_MS);
        let is_written = |begun: &MediaTime| passed(*begun) >= lost_ms + PIECE_WRITTEN_MS;
        while self.segments.get(PIECE_SEGMENTS).is_some_and(is_written) {
            self.segments.pop_front();
        }
        let last = self.segments.get(PIECE_SEGMENTS - 1);
        let is_known = last.is_some_and(is_written);
        // Otherwise the piece may have begun before the recording was known.
        let begun = self.segments.front().filter(|_| is_known);
        begun.map_or(RECORDED_TIME_MS, |begun| {
            (passed(*begun) + PIECE_MARGIN_MS).clamp(REPLAY_TIME_MS, RECORDED_TIME_MS)
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{Class, Epoch, FourCc, Kind, Position, RecordMode, Sequenced, Slot};
    use recording::Writer;
    use segment::Cut;

    use super::*;

    /// A key frame every two seconds, a minute long, each with the stamp before it.
    fn publish() -> Vec<Sequenced> {
        let mut frames = Vec::new();
        for time in (0..60_000).step_by(100) {
            let is_key = time % 2_000 == 0;
            if is_key {
                let cut = Cut {
                    number: 7 + time / 2_000,
                    discontinuity: 3,
                    wall_ms: 1_766_000_000_000 + time,
                    longest_ms: 2_000,
                    layout: None,
                };
                frames.push(cut.frame(MediaTime(time)));
            }
            frames.push(Frame {
                kind: Kind::Video,
                class: if is_key { Class::Key } else { Class::Delta },
                codec: FourCc(*b"avc1"),
                slot: Slot(0),
                time: MediaTime(time),
                payload: Bytes::from_static(&[0x17, 1, 0, 0, 0, 9]),
            });
        }
        let numbered = (0..).zip(frames).map(|(seq, frame)| Sequenced {
            at: Position {
                epoch: Epoch(1),
                seq,
            },
            frame,
        });
        numbered.collect()
    }

    #[test]
    fn the_replay_has_the_pieces_that_an_origin_has_not_written_when_it_is_lost() {
        let frames = publish();
        let mut writer = Writer::new(RecordMode::Append);
        let mut finished: Vec<_> = frames
            .iter()
            .filter_map(|item| writer.push(item, 0))
            .collect();
        finished.extend(writer.end());
        assert_eq!(finished.len(), 11);
        for credit_every in [1_000, 3_000, 60_000] {
            let mut pieces = Pieces::default();
            let mut taken = 0;
            for Sequenced { frame, .. } in &frames {
                let time = frame.time.0;
                let reach = pieces.note(frame);
                // It may have been lost just after it took frames, or when that is noticed otherwise.
                let lost = time.saturating_sub(REPLAY_TIME_MS).max(taken);
                let unwritten = lost.saturating_sub(PIECE_WRITTEN_MS);
                let mut begun = finished.iter().map(|it| it.segment.time.0);
                let oldest = begun.rfind(|begun| *begun <= unwritten).unwrap();
                assert!(reach >= time - oldest, "{reach} at {time}, from {oldest}");
                if time > 20_000 {
                    // Two segments more than needed, at most.
                    let most = (time - oldest + 4_500).max(REPLAY_TIME_MS);
                    assert!(reach <= most, "{reach} at {time}, from {oldest}");
                }
                if time >= taken + credit_every {
                    pieces.handle_credit();
                    taken = time;
                }
            }
        }
    }
}
