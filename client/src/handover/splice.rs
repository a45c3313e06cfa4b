//! Joins the messages of a new connection to those of the old one.
//!
//! ```text
//!   old   V7 A7 V8 A8 A9 V9        seen
//!   new      A7 V7 A8 V8 A9        fresh: it joins at V8, the seam, and at A9
//!   then                    V9     a duplicate, dropped
//!                              V10 follows
//! ```
//!
//! Only messages of one kind arrive in their order of publishing: in RTMFP audio overtakes video,
//! differently on each connection. So each kind is joined separately.

use std::collections::VecDeque;
use std::time::Instant;

use model::Class;
use rtmfp::tc::flows::Lane;
use rtmp::{Message, MessageKind};

use crate::Arrival;
use crate::limits::SEAM_PATIENCE;

/// One value for each kind of message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Kinds<T> {
    data: T,
    audio: T,
    video: T,
}

impl<T> Kinds<T> {
    fn of(&self, message: &Message) -> &T {
        match Lane::of(message.kind, message.stream) {
            Lane::Data => &self.data,
            Lane::Audio => &self.audio,
            Lane::Video => &self.video,
        }
    }

    pub(crate) fn of_mut(&mut self, message: &Message) -> &mut T {
        match Lane::of(message.kind, message.stream) {
            Lane::Data => &mut self.data,
            Lane::Audio => &mut self.audio,
            Lane::Video => &mut self.video,
        }
    }
}

/// The time of the last delivered message of each kind, without configurations: they have the time
/// of the frame that follows.
pub(crate) type LastTimes = Kinds<Option<u32>>;

impl LastTimes {
    pub(crate) fn note(&mut self, message: &Message) {
        if !is_config(message) {
            *self.of_mut(message) = Some(message.time);
        }
    }

    /// Whether the message is later than everything that was delivered.
    pub(crate) fn are_before(&self, message: &Message) -> bool {
        self.newest()
            .is_none_or(|last| is_later(message.time, last))
    }

    /// The latest of them.
    fn newest(&self) -> Option<u32> {
        let all = [self.data, self.audio, self.video].into_iter().flatten();
        all.reduce(|one, other| if is_later(one, other) { one } else { other })
    }

    /// Whether delivery has passed the time of this configuration. Audio and video configurations
    /// concern their own kind, data both.
    fn reach(&self, message: &Message) -> bool {
        let not_before = |last: &Option<u32>| last.is_none_or(|last| !is_later(message.time, last));
        match Lane::of(message.kind, message.stream) {
            Lane::Data => not_before(&self.audio) && not_before(&self.video),
            Lane::Audio | Lane::Video => self.of(message).is_some() && not_before(self.of(message)),
        }
    }
}

/// A frame that arrived on both connections: its index in `seen` and in `fresh`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seam {
    pub(crate) seen: usize,
    pub(crate) fresh: usize,
}

impl Seam {
    /// Whether the old connection has also reached the new one's first frame in the other track. Audio may overtake several video
    /// frames, and the new connection does not have those.
    pub(crate) fn leaves_no_gap(
        self,
        seen: &VecDeque<Message>,
        fresh: &VecDeque<Arrival>,
        last: LastTimes,
    ) -> bool {
        let (Some(old), Some(new)) = (seen.get(self.seen), fresh.get(self.fresh)) else {
            return false;
        };
        let shift = old.time.wrapping_sub(new.message.time);
        let (other, last) = match old.kind == MessageKind::Audio {
            true => (MessageKind::Video, last.video),
            false => (MessageKind::Audio, last.audio),
        };
        let mut messages = fresh.iter().map(|it| &it.message);
        let first = messages.find(|it| it.kind == other && is_frame(it));
        last.is_none_or(|last| first.is_some_and(|it| !is_later(it.time.wrapping_add(shift), last)))
    }
}

/// Maps the messages of the new connection to the player's time line.
#[derive(Debug, Default)]
pub(crate) struct Splice {
    /// Added to their times.
    shift: u32,
    /// `None` once all messages are new.
    joining: Option<Box<Joining>>,
}

#[derive(Debug)]
struct Joining {
    kinds: Kinds<KindJoin>,
    /// The latest time that was delivered.
    newest: u32,
    /// No frame has arrived on both connections, so the clocks may differ.
    unmatched: bool,
    /// When the last message before the switch arrived.
    since: Option<Instant>,
}

/// The join of one kind. The times of data messages are not ordered: only duplicates are dropped.
#[derive(Debug, Default)]
struct KindJoin {
    /// Delivered messages that may still arrive as duplicates.
    delivered: VecDeque<Message>,
    /// The time of the last delivered message, while no frame has arrived on both connections.
    unmatched: Option<u32>,
    /// Whether configurations are delivered meanwhile.
    restart: bool,
}

impl Splice {
    /// Joins `fresh` to `seen` at the seam, or without one behind `last`. Returns the messages that
    /// follow.
    pub(crate) fn join(
        seam: Option<Seam>,
        seen: VecDeque<Message>,
        fresh: VecDeque<Arrival>,
        last: LastTimes,
    ) -> (Self, Vec<Arrival>) {
        let Some(newest) = last.newest() else {
            return (Self::default(), fresh.into());
        };
        let found = seam.and_then(|seam| {
            let there = &fresh.get(seam.fresh)?.message;
            Some((seen.get(seam.seen)?, there))
        });
        let shift = found.map_or(0, |(seen, there)| seen.time.wrapping_sub(there.time));
        let pairs = seam
            .zip(found)
            .map(|(seam, (of, _))| seams(seam, of, &seen, &fresh, shift))
            .unwrap_or_default();
        let mut kinds = Kinds::<KindJoin>::default();
        for (at, message) in seen.into_iter().enumerate() {
            if pairs.of(&message).is_none_or(|pair| at > pair.seen) {
                kinds.of_mut(&message).delivered.push_back(message);
            }
        }
        let restart = seam.is_none();
        for (kind_join, pair, last) in [
            (&mut kinds.audio, pairs.audio, last.audio),
            (&mut kinds.video, pairs.video, last.video),
        ] {
            kind_join.unmatched = last.filter(|_| pair.is_none());
            kind_join.restart = restart;
        }
        // The configurations in force stand before the first frame.
        let begins = fresh.iter().position(|arrival| is_frame(&arrival.message));
        let begins = begins.unwrap_or(fresh.len());
        let joining = Some(Box::new(Joining {
            kinds,
            newest,
            unmatched: restart,
            since: fresh.back().map(|arrival| arrival.at),
        }));
        let mut splice = Self { shift, joining };
        if restart && let Some(first) = fresh.get(begins) {
            splice.judge_clock(first.message.time);
        }
        let mut follows = Vec::new();
        for (at, arrival) in fresh.into_iter().enumerate() {
            let mut there = arrival.message.clone();
            there.time = there.time.wrapping_add(shift);
            let is_old = pairs.of(&there).map_or_else(
                || !restart && at < begins && last.reach(&there),
                |pair| at <= pair.fresh,
            );
            if !is_old {
                follows.extend(splice.pass(arrival));
            }
        }
        (splice, follows)
    }

    /// Compares the clocks by the first frame of the new connection, if no frame arrived on both.
    /// If it is much earlier, the servers' clocks differ, and the times continue from here.
    fn judge_clock(&mut self, first: u32) {
        let Some(joining) = &mut self.joining else {
            return;
        };
        joining.unmatched = false;
        if is_later(joining.newest, first.wrapping_add(patience())) {
            self.shift = joining.newest.wrapping_add(1).wrapping_sub(first);
            self.joining = None;
        }
    }

    /// The message with the player's time, or `None` for a duplicate.
    pub(crate) fn pass(&mut self, mut arrival: Arrival) -> Option<Arrival> {
        let message = &mut arrival.message;
        if self
            .joining
            .as_ref()
            .is_some_and(|joining| joining.unmatched)
            && is_frame(message)
        {
            self.judge_clock(message.time);
        }
        message.time = message.time.wrapping_add(self.shift);
        let Some(joining) = &mut self.joining else {
            return Some(arrival);
        };
        // A much later message is new in any case. After SEAM_PATIENCE no duplicates are expected,
        // whatever the times say.
        let since = *joining.since.get_or_insert(arrival.at);
        let long = arrival.at.saturating_duration_since(since) > SEAM_PATIENCE;
        if long || is_later(message.time, joining.newest.wrapping_add(patience())) {
            self.joining = None;
            return Some(arrival);
        }
        joining
            .kinds
            .of_mut(message)
            .pass(message)
            .then_some(arrival)
    }
}

/// The newest frame on both connections for each kind. It is known for the kind of `of`.
fn seams(
    known: Seam,
    of: &Message,
    seen: &VecDeque<Message>,
    fresh: &VecDeque<Arrival>,
    shift: u32,
) -> Kinds<Option<Seam>> {
    let mut seams = Kinds::<Option<Seam>>::default();
    *seams.of_mut(of) = Some(known);
    for (at, arrival) in fresh.iter().enumerate().rev() {
        let seam = seams.of_mut(&arrival.message);
        if seam.is_none() {
            let same = |seen: &Message| is_same(seen, &arrival.message, shift);
            let seen = seen.iter().rposition(same);
            *seam = seen.map(|seen| Seam { seen, fresh: at });
        }
    }
    seams
}

impl KindJoin {
    /// Whether the message is new.
    fn pass(&mut self, message: &Message) -> bool {
        if let Some(last) = self.unmatched {
            if let Some(at) = self
                .delivered
                .iter()
                .position(|delivered| is_same(delivered, message, 0))
            {
                self.delivered.drain(..=at);
                self.unmatched = None;
                return false;
            }
            if is_config(message) {
                let was_given = self
                    .delivered
                    .iter()
                    .any(|delivered| is_copy(delivered, message, 0));
                return !was_given && (self.restart || is_later(message.time, last));
            }
            if !is_later(message.time, last) {
                return false;
            }
            *self = Self::default();
            return true;
        }
        if let Some(at) = self
            .delivered
            .iter()
            .position(|delivered| is_copy(delivered, message, 0))
        {
            self.delivered.drain(..=at);
            return false;
        }
        match self.delivered.back().map(|delivered| delivered.time) {
            Some(last) if is_later(message.time, last) => {
                // The new server has skipped frames.
                self.delivered.clear();
                true
            }
            // The old server had skipped this frame and delivered later ones.
            Some(last) => !(is_frame(message) && is_later(last, message.time)),
            None => true,
        }
    }
}

/// [`SEAM_PATIENCE`], in milliseconds.
fn patience() -> u32 {
    u32::try_from(SEAM_PATIENCE.as_millis()).unwrap_or(u32::MAX)
}

/// Whether it is an audio or video frame.
fn is_frame(message: &Message) -> bool {
    Lane::of(message.kind, message.stream) != Lane::Data && !is_config(message)
}

/// Whether both are the same frame. Audio may repeat (silence), so its times must be equal; video
/// is recognised without them, because servers may have shifted the clock.
pub(crate) fn is_seam(seen: &Message, fresh: &Message) -> bool {
    seen.kind == fresh.kind
        && matches!(seen.kind, MessageKind::Audio | MessageKind::Video)
        && (seen.time == fresh.time || seen.kind == MessageKind::Video)
        && seen.payload == fresh.payload
        && !is_config(fresh)
}

/// As [`is_seam`], for any kind, if the difference of the clocks is known.
fn is_same(seen: &Message, fresh: &Message, shift: u32) -> bool {
    is_copy(seen, fresh, shift) && !is_config(fresh)
}

/// As [`is_same`], also for configurations, which may be repeated.
fn is_copy(seen: &Message, fresh: &Message, shift: u32) -> bool {
    seen.kind == fresh.kind
        && seen.time == fresh.time.wrapping_add(shift)
        && seen.payload == fresh.payload
}

pub(crate) fn is_config(message: &Message) -> bool {
    let verdict = match message.kind.frame() {
        Some(model::Kind::Audio) => flv::classify_audio(&message.payload),
        Some(model::Kind::Video) => flv::classify_video(&message.payload),
        Some(model::Kind::Data) | None => return false,
    };
    verdict.class == Class::Config
}

/// Compares wire times, which wrap.
fn is_later(time: u32, than: u32) -> bool {
    time.wrapping_sub(than).cast_signed() > 0
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use rtmp::StreamId;

    use super::*;

    /// `V7` is video frame 7, `A7` the audio of the same time, `C` a configuration, `D` data.
    fn message(word: &str) -> Message {
        let number = word.get(1..).unwrap().parse().unwrap_or(0_u32);
        let (kind, payload) = match word.get(..1) {
            // Silence: every frame is the same.
            Some("A") => (MessageKind::Audio, vec![0xaf, 1, 0x21]),
            Some("C") => (MessageKind::Video, vec![0x17, 0, 0, 0, 0]),
            // Data without a time.
            Some("D") => {
                let [.., low] = number.to_be_bytes();
                let payload = vec![2, 0, 1, b'd', 5, low];
                return Message {
                    kind: MessageKind::DataAmf0,
                    stream: StreamId(1),
                    time: 0,
                    payload: payload.into(),
                };
            }
            _ => {
                let [.., low] = number.to_be_bytes();
                (MessageKind::Video, vec![0x27, 1, 0, 0, 0, low])
            }
        };
        Message {
            kind,
            stream: StreamId(1),
            time: number * 40,
            payload: payload.into(),
        }
    }

    fn messages(words: &str) -> impl Iterator<Item = Message> {
        words.split_whitespace().map(message)
    }

    fn arrival(mut message: Message, shift: u32) -> Arrival {
        message.time = message.time.wrapping_sub(shift);
        let at = Instant::now();
        Arrival { message, at }
    }

    fn word(arrival: &Arrival) -> String {
        let Arrival { message, .. } = arrival;
        let letter = if message.kind == MessageKind::Audio {
            "A"
        } else if message.kind == MessageKind::DataAmf0 {
            return format!("D{}", message.payload[5]);
        } else if is_config(message) {
            "C"
        } else {
            "V"
        };
        format!("{letter}{}", message.time / 40)
    }

    /// What is delivered of the new connection: `fresh` at the switch, then the rest.
    fn joined(old: &str, fresh: &str, rest: &str, shift: u32) -> String {
        let seen: VecDeque<_> = messages(old).collect();
        let fresh: VecDeque<_> = messages(fresh).map(|it| arrival(it, shift)).collect();
        let mut last = LastTimes::default();
        for message in &seen {
            last.note(message);
        }
        let seam = fresh.iter().enumerate().rev().find_map(|(at, arrival)| {
            let seen = seen.iter().rposition(|it| is_seam(it, &arrival.message))?;
            Some(Seam { seen, fresh: at })
        });
        let (mut splice, mut follows) = Splice::join(seam, seen, fresh, last);
        let rest = messages(rest).filter_map(|it| splice.pass(arrival(it, shift)));
        follows.extend(rest);
        let words: Vec<_> = follows.iter().map(word).collect();
        words.join(" ")
    }

    #[test]
    fn each_kind_is_joined_separately() {
        for shift in [0, 7] {
            for (old, fresh, rest, follows) in [
                ("V1 A1 V2 A2", "C0 V1 A1", "V2 A2 V3 A3", "V3 A3"),
                // Audio that was not seen yet stands before the seam.
                ("V1 A1 V2", "V1 A1 A2 V2", "V3 A3", "A2 V3 A3"),
                // Audio that was seen arrives after it.
                ("V1 A1 A2 V2", "C0 V1 V2", "A1 A2 V3 A3", "V3 A3"),
                // No audio arrived on both connections.
                ("A1 V1 A2 V2", "V2", "A3 V3", "A3 V3"),
                ("V8 A8 V9", "A7 V9", "A8 A9 V10", "A9 V10"),
                // The new server has skipped frames.
                ("V1 A1 V2 A2 V3 A3", "V1 A1", "V3 V4 A4", "V4 A4"),
                // The old server had skipped V8; time does not go back.
                ("V7 V9", "V7", "V8 V9 V10", "V10"),
            ] {
                let got = joined(old, fresh, rest, shift);
                assert_eq!(got, follows, "{old} | {fresh} | {rest}, {shift} ms");
            }
        }
    }

    #[test]
    fn a_seam_leaves_a_gap_until_the_other_track_has_reached_the_new_connection() {
        for (old, fresh, shift, expected) in [
            // Audio has overtaken V2, which only the old connection has.
            ("V1 A1 A2 A3", "C3 V3 A3", 0, false),
            ("V1 A1 A2 A3", "C3 A3", 0, false),
            ("V1 A1 A2 V2 V3 A3", "C3 V3 A3", 0, true),
            ("A1 V2 V3", "A3 V3", 7, false),
            ("A1 A2 A3 V2 V3", "A3 V3", 7, true),
            // The stream has one track.
            ("A2 A3", "A3", 0, true),
            ("V2 V3", "V3", 7, true),
        ] {
            let seen: VecDeque<_> = messages(old).collect();
            let arrivals: VecDeque<_> = messages(fresh).map(|it| arrival(it, shift)).collect();
            let mut last = LastTimes::default();
            seen.iter().for_each(|message| last.note(message));
            let seam = Seam {
                seen: seen.len() - 1,
                fresh: arrivals.len() - 1,
            };
            let found = seam.leaves_no_gap(&seen, &arrivals, last);
            assert_eq!(found, expected, "{old} | {fresh}");
        }
    }

    #[test]
    fn a_configuration_is_not_taken_for_the_frame_of_its_time() {
        let got = joined("V1 A1 C2 A2", "C2 A2", "V2 V3 A3", 0);
        assert_eq!(got, "V2 V3 A3");
    }

    #[test]
    fn a_new_configuration_overtaken_by_audio_arrives_with_its_frame() {
        let got = joined("V9 A9 A10", "C10 V10 A10", "V11 A11", 0);
        assert_eq!(got, "C10 V10 V11 A11");
    }

    #[test]
    fn without_a_seam_later_frames_of_each_kind_follow() {
        let got = joined("V1 A1 V2 A2 A3", "C0 V3", "A3 A4 V4", 0);
        assert_eq!(got, "C0 V3 A4 V4");
    }

    /// Both kinds in order, interleaved as drawn.
    fn merged(
        pictures: std::ops::Range<usize>,
        sounds: std::ops::Range<usize>,
        drawn: &[bool],
    ) -> Vec<String> {
        let (mut pictures, mut sounds) = (pictures.peekable(), sounds.peekable());
        let mut words = Vec::new();
        let mut drawn = drawn.iter().cycle();
        while pictures.peek().is_some() || sounds.peek().is_some() {
            let picture = drawn.next() == Some(&true);
            let next = if picture {
                pictures.next().map(|number| format!("V{number}"))
            } else {
                sounds.next().map(|number| format!("A{number}"))
            };
            words.extend(next);
        }
        words
    }

    proptest::proptest! {
        /// Wherever the old connection ended and the new one began in each kind, and however they
        /// were interleaved: nothing is lost, repeated or reordered.
        #[test]
        fn nothing_is_lost_or_doubled(
            joins in 1..20_usize,
            more in (0..12_usize, 0..12_usize),
            before in 0..3_usize,
            shifted in proptest::bool::ANY,
            old_drawn in proptest::collection::vec(proptest::bool::ANY, 1..20),
            new_drawn in proptest::collection::vec(proptest::bool::ANY, 1..20),
        ) {
            const END: usize = 48;
            // A cycle of one kind alone would never end.
            let both = |mut drawn: Vec<bool>| {
                drawn.extend([true, false]);
                drawn
            };
            let (old_drawn, new_drawn) = (both(old_drawn), both(new_drawn));
            let ends = (joins + 1 + more.0, joins + 1 + more.1);
            let old = merged(1..ends.0, 1..ends.1, &old_drawn);
            let from = joins.saturating_sub(before).max(1);
            let new = merged(joins..END, from..END, &new_drawn);
            let shift = if shifted { 7 } else { 0 };
            let seen: Vec<_> = old.iter().map(|word| message(word)).collect();
            let meets = |word: &String| {
                let fresh = arrival(message(word), shift).message;
                seen.iter().any(|seen| is_seam(seen, &fresh))
            };
            let at = new.iter().position(meets).expect("they overlap");
            let (fresh, rest) = new.split_at(at + 1);
            let fresh = format!("C{joins} {}", fresh.join(" "));
            let got = joined(&old.join(" "), &fresh, &rest.join(" "), shift);
            for (kind, end) in [("V", ends.0), ("A", ends.1)] {
                let numbers: Vec<usize> = got
                    .split(' ')
                    .filter_map(|word| word.strip_prefix(kind)?.parse().ok())
                    .collect();
                let follow: Vec<_> = (end..END).collect();
                proptest::prop_assert_eq!(numbers, follow, "{}: {:?} | {:?}", kind, &old, &new);
            }
        }
    }

    #[test]
    fn data_messages_without_times_continue() {
        for (old, fresh) in [("V1 D1 D2", "V1 D1"), ("D1 D2", ""), ("V1 D2", "A3")] {
            let got = joined(old, fresh, "D2 D3 D4", 0);
            assert!(
                got.ends_with("D3 D4") && !got.contains("D2"),
                "{old}: {got}"
            );
        }
    }

    #[test]
    fn times_continue_if_the_next_server_has_another_clock() {
        let hour = 90_000;
        for (fresh, rest) in [("A7 A8", "A9"), ("", "A7 A8 A9")] {
            let old = format!("A{} A{hour}", hour - 1);
            let got = joined(&old, fresh, rest, 0);
            let last = hour * 40;
            let times: Vec<_> = got.split(' ').collect();
            assert_eq!(times.len(), 3, "{got}");
            assert_eq!(
                got,
                format!("A{hour} A{} A{}", hour + 1, hour + 2),
                "{last}"
            );
        }
    }

    #[test]
    fn messages_are_dropped_for_a_limited_time_only() {
        let mut last = LastTimes::default();
        let seen: VecDeque<_> = messages("A200 V200").collect();
        seen.iter().for_each(|message| last.note(message));
        let (mut splice, _) = Splice::join(None, seen, VecDeque::new(), last);
        let start = Instant::now();
        let mut pass = |word, at| {
            let mut arrival = arrival(message(word), 0);
            arrival.at = start + at;
            splice.pass(arrival).is_some()
        };
        assert!(!pass("A100", std::time::Duration::ZERO));
        assert!(!pass("A101", SEAM_PATIENCE));
        assert!(pass("A102", SEAM_PATIENCE * 2));
    }

    #[test]
    fn the_comparison_ends_with_a_much_later_message() {
        let mut last = LastTimes::default();
        let seen: VecDeque<_> = messages("A1 V1").collect();
        seen.iter().for_each(|message| last.note(message));
        let (mut splice, _) = Splice::join(None, seen, VecDeque::new(), last);
        let patience = u32::try_from(SEAM_PATIENCE.as_millis()).unwrap();
        let then = message(&format!("V{}", 2 + patience / 40));
        assert!(splice.pass(arrival(then, 0)).is_some());
        assert!(splice.joining.is_none());
    }
}
