//! What the edge that is next for a stream of a group keeps of it, so that it can go on where the one before stopped.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use client::{Message, MessageKind};
use model::{Class, MediaTime, Slot};
use tokio::time::Instant;

use edge_egress::Next;

/// The member that publishes is lost if nothing arrives for so long. Members wait for a missing part of a stream for less.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(10);

/// How long messages are kept: for the lease of a lost edge and a group of pictures before, of 10 s at most with usual
/// encoders.
const KEPT: Duration = Duration::from_secs(20);

/// No video frame that is repeated is older than this, in milliseconds.
const REPEATED_MAX_MS: u32 = 30_000;

/// Bytes of them: 20 s of 13 Mbit/s.
const BYTES_MAX: usize = 32 << 20;

/// Configurations in force: one per track.
const CONFIGS_MAX: usize = 32;

/// The newest part of a stream in a group.
#[derive(Debug, Default)]
pub(super) struct Past {
    kept: VecDeque<Kept>,
    bytes: usize,
    /// In force before the oldest message.
    configs: Vec<Kept>,
    has_ended: bool,
}

#[derive(Clone, Debug)]
struct Kept {
    message: Message,
    class: Class,
    slot: Slot,
    at: Instant,
}

/// What viewers in the cluster have had last. Nothing, if they do not wait for the stream to go on.
#[derive(Debug, Default)]
pub(super) struct Shown {
    picture: Option<(Bytes, u32)>,
    sound: Option<(Bytes, u32)>,
    /// The latest time.
    time: Option<u32>,
}

/// Joins the messages of the group to what viewers have had from the edge before. Jumps of the member's clock pass through it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Splice {
    /// Added to the times in the group. The edge before may have played another publisher's clock.
    shift: u32,
    /// Repeated video frames get times just after this one, until video has passed it by itself.
    floor: Option<u32>,
}

impl Past {
    /// Keeps a message. One that cannot be read is left out.
    pub(super) fn note(&mut self, message: Message, now: Instant) {
        if self.has_ended {
            *self = Self::default();
        }
        let Some((class, slot)) = classify(&message) else {
            return;
        };
        self.bytes += message.payload.len();
        self.kept.push_back(Kept {
            message,
            class,
            slot,
            at: now,
        });
        while let Some(oldest) = self.kept.front() {
            if self.bytes <= BYTES_MAX && oldest.at + KEPT > now {
                break;
            }
            self.bytes -= oldest.message.payload.len();
            if let Some(oldest) = self.kept.pop_front() {
                set(&mut self.configs, &oldest);
            }
        }
    }

    /// The stream has ended. Another one may follow.
    pub(super) const fn end(&mut self) {
        self.has_ended = true;
    }

    pub(super) const fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Whether there is something to publish: the stream goes on, or viewers lack the end of it.
    pub(super) fn is_wanted(&self, shown: &Shown, now: Instant) -> bool {
        let is_live = self.kept.back().is_some_and(|it| it.at + SILENCE_MAX > now);
        let is_media = |it: &Kept| matches!(it.class, Class::Key | Class::Delta | Class::Audio);
        let lacks_end = || {
            let last = self.find(shown);
            last.is_some_and(|(last, _)| self.kept.iter().skip(last + 1).any(is_media))
        };
        is_live && (!self.has_ended || lacks_end())
    }

    /// What is published next, and the splice for everything after it.
    ///
    /// A publish begins with a key frame. So if viewers lack the end of a group of pictures, they get its beginning again,
    /// in a few milliseconds of the stream's time. Without anything to go on from, it begins with the newest key frame.
    pub(super) fn after(&self, shown: &Shown) -> (Splice, Vec<Message>) {
        let last = self.find(shown);
        let mut splice = Splice::default();
        if let Some((last, time)) = last {
            splice.shift = time.wrapping_sub(self.kept[last].message.time);
            splice.floor = shown.time;
        }
        let begin = self.begin(last.map(|(last, _)| last));
        let mut configs = self.configs.clone();
        for kept in self.kept.iter().take(begin) {
            set(&mut configs, kept);
        }
        // They may have been set hours ago.
        let time = self.kept.get(begin).map(|first| first.message.time);
        let configs = configs.into_iter().map(|config| Kept {
            message: Message {
                time: time.unwrap_or(config.message.time),
                ..config.message
            },
            ..config
        });
        let mut messages = Vec::new();
        for kept in configs {
            messages.push(splice.set(kept.message));
        }
        for (index, kept) in self.kept.iter().enumerate().skip(begin) {
            let is_repeated = last.is_some_and(|(last, _)| index <= last);
            let time = kept.message.time.wrapping_add(splice.shift);
            let is_heard = || matches!(&shown.sound, Some((_, last)) if !is_after(time, *last));
            let is_left_out = match kept.class {
                Class::Audio => last.is_some() && is_heard(),
                Class::Data | Class::Cut => is_repeated,
                Class::Config | Class::Clear | Class::Key | Class::Delta => false,
            };
            if !is_left_out {
                messages.push(splice.set(kept.message.clone()));
            }
        }
        (splice, messages)
    }

    /// The message that viewers have had last, and its time there: a picture, if there are any.
    fn find(&self, shown: &Shown) -> Option<(usize, u32)> {
        let (kind, (payload, time)) = match (&shown.picture, &shown.sound) {
            (Some(picture), _) => (MessageKind::Video, picture),
            (None, Some(sound)) => (MessageKind::Audio, sound),
            (None, None) => return None,
        };
        let is_it = |kept: &Kept| kept.message.kind == kind && kept.message.payload == *payload;
        // Silence and still pictures repeat.
        let exact = |kept: &Kept| kept.message.time == *time && is_it(kept);
        let exact = self.kept.iter().rposition(exact);
        let found = exact.or_else(|| {
            let by_content = kind == MessageKind::Video;
            by_content.then(|| self.kept.iter().rposition(is_it))?
        });
        found.map(|index| (index, *time))
    }

    /// Where to begin if viewers have had everything up to `last`.
    fn begin(&self, last: Option<usize>) -> usize {
        let is_key = |kept: &Kept| kept.class == Class::Key;
        let Some(last) = last else {
            let newest = self.kept.iter().rposition(is_key);
            return newest.unwrap_or(self.kept.len());
        };
        let mut later = self.kept.iter().skip(last + 1);
        let next = later.find(|kept| matches!(kept.class, Class::Key | Class::Delta));
        if self.kept[last].class == Class::Audio || next.is_some_and(is_key) {
            return last + 1;
        }
        let begun = self.kept.iter().take(last + 1).rposition(is_key);
        begun.unwrap_or(last + 1)
    }
}

/// Applies a message to the configurations in force.
fn set(configs: &mut Vec<Kept>, kept: &Kept) {
    if !matches!(kept.class, Class::Config | Class::Clear) {
        return;
    }
    let of_slot = |it: &Kept| (it.message.kind, it.slot) == (kept.message.kind, kept.slot);
    configs.retain(|it| !of_slot(it));
    if kept.class == Class::Config && configs.len() < CONFIGS_MAX {
        configs.push(kept.clone());
    }
}

impl Shown {
    /// Follows the stream, as the cluster has it.
    pub(super) fn note(&mut self, next: Next) {
        let (frame, time) = match next {
            Next::Frame { frame, time } => (frame, time.wire()),
            Next::Unpublished => {
                *self = Self::default();
                return;
            }
            Next::Skipped => return,
        };
        match frame.class {
            Class::Key | Class::Delta => self.picture = Some((frame.payload, time)),
            Class::Audio => self.sound = Some((frame.payload, time)),
            Class::Config | Class::Clear | Class::Data | Class::Cut => {}
        }
        if self.time.is_none_or(|last| is_after(time, last)) {
            self.time = Some(time);
        }
    }
}

impl Splice {
    /// Gives a message its time.
    pub(super) fn set(&mut self, message: Message) -> Message {
        let mut time = message.time.wrapping_add(self.shift);
        let Some(floor) = self.floor else {
            return Message { time, ..message };
        };
        let class = classify(&message).map(|(class, _)| class);
        if matches!(class, Some(Class::Key | Class::Delta))
            && is_after(floor, time.wrapping_add(REPEATED_MAX_MS))
        {
            // The frame is no repetition: the member's clock has stepped back.
            self.floor = None;
            return Message { time, ..message };
        }
        if class != Some(Class::Audio) {
            let is_late = is_after(time, floor);
            if !is_late {
                time = floor.wrapping_add(1);
            }
            if matches!(class, Some(Class::Key | Class::Delta)) {
                self.floor = (!is_late).then_some(time);
            }
        }
        Message { time, ..message }
    }
}

fn classify(message: &Message) -> Option<(Class, Slot)> {
    let kind = message.kind.frame()?;
    let frame = flv::frame(kind, MediaTime(0), message.payload.clone()).ok()??;
    Some((frame.class, frame.slot))
}

/// Whether `time` is after `other` on a clock that begins again after 49 days.
const fn is_after(time: u32, other: u32) -> bool {
    time.wrapping_sub(other).cast_signed() > 0
}

#[cfg(test)]
mod tests {
    use client::StreamId;
    use model::{FourCc, Frame};

    use super::*;

    fn message(kind: MessageKind, time: u32, payload: &[u8]) -> Message {
        Message {
            kind,
            stream: StreamId(1),
            time,
            payload: Bytes::copy_from_slice(payload),
        }
    }

    /// A second of film: configurations, then ten pictures, each with a sound.
    fn film(second: u32) -> Vec<Message> {
        let start = second * 1000;
        let mut all = vec![
            message(MessageKind::Video, start, &[0x17, 0, 0, 0, 0, 1]),
            message(MessageKind::Audio, start, &[0xaf, 0, 0x12, 0x10]),
        ];
        for number in 0..10 {
            let time = start + number * 100;
            let first = if number == 0 { 0x17 } else { 0x27 };
            let [.., high, low] = (second * 10 + number).to_be_bytes();
            let picture = [first, 1, 0, 0, 0, high, low];
            all.push(message(MessageKind::Video, time, &picture));
            all.push(message(MessageKind::Audio, time + 10, &[0xaf, 1, 0]));
        }
        all
    }

    fn past(seconds: std::ops::Range<u32>) -> Past {
        let (mut past, now) = (Past::default(), Instant::now());
        for second in seconds {
            for message in film(second) {
                past.note(message, now + Duration::from_secs(second.into()));
            }
        }
        past
    }

    /// Viewers have had all messages before `end`, whose times are `ahead` of those in the group.
    fn shown(end: u32, ahead: u32) -> Shown {
        let mut shown = Shown::default();
        for message in (0..).flat_map(film).take_while(|it| it.time < end) {
            let (class, slot) = classify(&message).unwrap();
            let time = MediaTime((message.time + ahead).into());
            let frame = Frame {
                kind: model::Kind::Data,
                class,
                slot,
                codec: FourCc::NONE,
                time,
                payload: message.payload,
            };
            shown.note(Next::Frame { frame, time });
        }
        shown
    }

    /// The numbers and times of pictures, and the times of sounds.
    fn frames(messages: &[Message]) -> (Vec<(u8, u32)>, Vec<u32>) {
        let of = |class: fn(&Class) -> bool| {
            let all = messages.iter();
            all.filter(move |it| classify(it).is_some_and(|it| class(&it.0)))
        };
        let pictures = of(|it| matches!(it, Class::Key | Class::Delta));
        let sounds = of(|it| *it == Class::Audio);
        (
            pictures.map(|it| (it.payload[6], it.time)).collect(),
            sounds.map(|it| it.time).collect(),
        )
    }

    #[test]
    fn a_stream_goes_on_with_the_pictures_that_viewers_lack() {
        for ahead in [0, 70_000] {
            let (mut splice, messages) = past(0..6).after(&shown(3250, ahead));
            let (pictures, sounds) = frames(&messages);
            // Viewers have had 32 pictures; the group of the last two begins again.
            let mut expected = vec![(30, 3211), (31, 3212), (32, 3213)];
            expected.extend((33..60).map(|number| (number, u32::from(number) * 100)));
            let expected: Vec<_> = expected.iter().map(|it| (it.0, it.1 + ahead)).collect();
            assert_eq!(pictures, expected);
            let expected: Vec<_> = (33..60).map(|number| number * 100 + 10 + ahead).collect();
            assert_eq!(sounds, expected);
            let first: Vec<_> = messages.iter().take(2).map(classify).collect();
            assert_eq!(first, [Some((Class::Config, Slot(0))); 2]);
            assert_eq!(messages[0].time, 3211 + ahead, "the clock goes on");
            let next = film(6).remove(2);
            assert_eq!(splice.set(next).time, 6000 + ahead);
        }
    }

    #[test]
    fn nothing_is_repeated_before_a_key_frame() {
        let (_, messages) = past(0..6).after(&shown(3000, 0));
        let (pictures, sounds) = frames(&messages);
        let expected: Vec<_> = (30..60u8)
            .map(|number| (number, u32::from(number) * 100))
            .collect();
        assert_eq!(pictures, expected);
        assert_eq!(sounds[0], 3010);
    }

    #[test]
    fn without_viewers_a_stream_begins_with_the_newest_key_frame() {
        let mut past = past(0..40);
        assert!(past.kept.len() <= 22 * 22, "old messages are dropped");
        for shown in [Shown::default(), shown(900, 0)] {
            let (pictures, _) = frames(&past.after(&shown).1);
            assert_eq!(pictures.len(), 10);
            assert_eq!(pictures[0].1, 39_000);
        }
        past.end();
        assert!(past.has_ended());
        past.note(film(41).remove(2), Instant::now());
        assert_eq!(past.kept.len(), 1, "another stream has begun");
    }

    #[test]
    fn sound_alone_goes_on_where_it_stopped() {
        let mut past = Past::default();
        for number in 0..50 {
            let sound = message(MessageKind::Audio, number * 20, &[0xaf, 1, 0]);
            past.note(sound, Instant::now());
        }
        let mut shown = Shown::default();
        let time = MediaTime(400);
        let frame = Frame {
            kind: model::Kind::Audio,
            class: Class::Audio,
            slot: Slot(0),
            codec: FourCc::NONE,
            time,
            payload: Bytes::from_static(&[0xaf, 1, 0]),
        };
        shown.note(Next::Frame { frame, time });
        let (_, messages) = past.after(&shown);
        assert_eq!(messages.len(), 29);
        assert_eq!(messages[0].time, 420);
    }
}
