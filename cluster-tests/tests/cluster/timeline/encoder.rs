//! Makes an imperfect encoder of a perfect one, and remembers when each frame is due.

use std::ops::Range;

use selvage_cluster_tests::lab::feed::tags;
use selvage_cluster_tests::lab::raw::kind::{AUDIO, DATA, VIDEO};

#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) kind: u8,
    pub(super) body: Vec<u8>,
    /// Its time on a correct timeline.
    pub(super) due: i64,
    /// What the encoder stamps, before the wrap of 32 bits.
    pub(super) stamped: i64,
    /// When it is sent, in milliseconds.
    pub(super) sent: i64,
}

impl Sent {
    pub(super) const fn new(kind: u8, time: i64, body: Vec<u8>) -> Self {
        Self {
            kind,
            body,
            due: time,
            stamped: time,
            sent: time,
        }
    }

    /// Whether it is a frame, and neither data nor a configuration nor the end of a sequence.
    pub(super) fn is_frame(&self) -> bool {
        match (self.kind, self.body[0]) {
            (DATA, _) => false,
            (VIDEO, first) if first & 0x80 != 0 => matches!(first & 15, 1 | 3),
            (VIDEO, _) | (AUDIO, 0xa0..=0xaf) => self.body[1] == 1,
            _ => true,
        }
    }

    /// The NAL units of an H.264 frame.
    pub(super) fn units(&self) -> Vec<&[u8]> {
        let (mut rest, mut units) = (&self.body[5..], Vec::new());
        while let Some((len, after)) = rest.split_first_chunk() {
            let (unit, after) = after.split_at(u32::from_be_bytes(*len) as usize);
            units.push(unit);
            rest = after;
        }
        units
    }

    /// Whether it is an H.264 frame that has only parameter sets or SEI.
    pub(super) fn lacks_picture(&self) -> bool {
        let is_set = |unit: &&[u8]| matches!(unit[0] & 31, 6..=8);
        matches!(self.body[..], [0x17 | 0x27, 1, ..]) && self.units().iter().all(is_set)
    }

    pub(super) fn wire_time(&self) -> u32 {
        u32::try_from(self.stamped.rem_euclid(1 << 32)).unwrap()
    }
}

/// Messages in the order in which they are sent.
#[derive(Clone, Debug, Default)]
pub(super) struct Encoder {
    pub(super) all: Vec<Sent>,
    /// Around these times frames may be a little off: the clock steps there.
    pub(super) steps: Vec<i64>,
}

impl Encoder {
    pub(super) fn of(file: &[u8]) -> Self {
        let mut sent = 0;
        let all = tags(file).into_iter().map(|tag| {
            let message = Sent::new(tag.kind, tag.time.into(), tag.body);
            sent = message.sent.max(sent);
            Sent { sent, ..message }
        });
        Self {
            all: all.collect(),
            steps: Vec::new(),
        }
    }

    pub(super) fn frames(&self, kind: u8) -> impl Iterator<Item = &Sent> {
        self.all
            .iter()
            .filter(move |it| it.kind == kind && it.is_frame())
    }

    /// Changes the frames of a track, or of both.
    pub(super) fn change(mut self, kind: Option<u8>, change: impl Fn(&mut Sent)) -> Self {
        let is_meant = |it: &&mut Sent| it.is_frame() && kind.is_none_or(|kind| kind == it.kind);
        self.all.iter_mut().filter(is_meant).for_each(change);
        // Configurations stay before their frames.
        for index in (1..self.all.len()).rev() {
            let (config, frame) = (&self.all[index - 1], &self.all[index]);
            if !config.is_frame() && config.sent > 0 {
                self.all[index - 1].sent = frame.sent;
            }
        }
        self.all.sort_by_key(|it| {
            if it.is_frame() || it.sent > 0 {
                it.sent
            } else {
                i64::MIN
            }
        });
        self
    }

    /// A track sends nothing in this time: it starts late, pauses or ends early.
    pub(super) fn without(mut self, kind: u8, times: Range<i64>) -> Self {
        let is_gone = |it: &Sent| it.kind == kind && it.is_frame() && times.contains(&it.due);
        self.all.retain(|it| !is_gone(it));
        self
    }

    /// The configuration of a track comes with its first frame, or never.
    pub(super) fn unannounced(mut self, kind: u8) -> Self {
        let at = self
            .all
            .iter()
            .position(|it| it.kind == kind && !it.is_frame());
        let config = self.all.remove(at.unwrap());
        self.all.retain(|it| it.kind != kind || it.is_frame());
        if let Some(at) = self.all.iter().position(|it| it.kind == kind) {
            let body = config.body;
            self.all.insert(
                at,
                Sent {
                    body,
                    ..self.all[at].clone()
                },
            );
        }
        self
    }

    /// Video has only its key frames, and only every so many.
    pub(super) fn slides(mut self, every: usize) -> Self {
        let mut keys = 0..;
        self.all.retain(|it| {
            let is_slide = it.body[0] == 0x17 && it.is_frame() && keys.next().unwrap() % every == 0;
            it.kind != VIDEO || !it.is_frame() || is_slide
        });
        self
    }

    /// A track is sent this much before the other one.
    pub(super) fn ahead(self, kind: u8, ms: i64) -> Self {
        self.change(Some(kind), |it| it.sent -= ms)
    }

    /// A track has times that are this much greater than those of the other one.
    pub(super) fn stamped_ahead(self, kind: u8, ms: i64) -> Self {
        self.change(Some(kind), |it| {
            (it.due, it.stamped) = (it.due + ms, it.stamped + ms);
        })
    }

    /// The tracks alternate in runs of this length.
    pub(super) fn in_runs(self, ms: i64) -> Self {
        self.change(None, |it| {
            it.sent = (it.sent.div_euclid(ms) + 1) * ms + i64::from(it.kind == VIDEO);
        })
    }

    /// The clock of both tracks jumps at this time.
    pub(super) fn jump(mut self, at: i64, by: i64) -> Self {
        let later = self.all.iter_mut().filter(|it| it.due >= at);
        later.for_each(|it| it.stamped += by);
        self.steps.push(at);
        self
    }

    /// One frame of a track is stamped this much before the one before it.
    pub(super) fn step_back(mut self, kind: u8, at: i64, by: i64) -> Self {
        let mut frames = self
            .all
            .iter_mut()
            .filter(|it| it.kind == kind && it.is_frame());
        if let Some(before) = frames
            .find(|it| it.due >= at)
            .map(|it| (it.due, it.stamped))
            && let Some(frame) = frames.next().filter(|it| it.due - before.0 <= 100)
        {
            frame.stamped -= frame.due - before.0 + by;
            self.steps.push(frame.due);
        }
        self
    }

    /// The first frame of a track from this time on has a wrong timestamp.
    pub(super) fn misstamp(mut self, kind: u8, at: i64, by: i64) -> Self {
        let is_meant = |it: &&mut Sent| it.kind == kind && it.is_frame() && it.due >= at;
        self.all.iter_mut().find(is_meant).unwrap().stamped += by;
        self
    }

    /// A track pauses, and its last frame before the pause is sent when the pause is over.
    pub(super) fn pauses_with_delay(self, kind: u8, times: Range<i64>) -> Self {
        let this = self.without(kind, times.clone());
        let dues = || this.frames(kind).map(|it| it.due);
        let last = dues().filter(|due| *due < times.start).max();
        let next = dues().find(|due| *due >= times.end).unwrap();
        this.change(Some(kind), |it| {
            it.sent = if Some(it.due) == last { next } else { it.sent };
        })
    }

    /// Video has no key frames in this time.
    pub(super) fn without_keys(mut self, times: Range<i64>) -> Self {
        let is_gone = |it: &Sent| it.body.starts_with(&[0x17, 1]) && times.contains(&it.due);
        self.all.retain(|it| !is_gone(it));
        self
    }

    /// The SPS and the PPS in the H.264 configuration, if there is one.
    pub(super) fn parameter_sets(&self) -> Option<[&[u8]; 2]> {
        let config = self.all.iter().find(|it| it.body.starts_with(&[0x17, 0]))?;
        let (sps, rest) = config.body[13..].split_at(config.body[12].into());
        Some([sps, &rest[3..][..rest[2].into()]])
    }

    /// Before each key frame, the SPS and the PPS are messages of their own.
    pub(super) fn parameter_sets_apart(mut self) -> Self {
        let bodies = self.parameter_sets().unwrap().map(|set| {
            let len = u32::try_from(set.len()).unwrap().to_be_bytes();
            [&[0x17, 1, 0, 0, 0], &len[..], set].concat()
        });
        for sent in std::mem::take(&mut self.all) {
            if sent.body.starts_with(&[0x17, 1]) {
                // All three have one timestamp. FFmpeg reads such a source wrongly, so they are due one after the other.
                let early = bodies.clone().into_iter().zip([2, 1]);
                self.all.extend(early.map(|(body, ms)| Sent {
                    body,
                    due: sent.due - ms,
                    ..sent.clone()
                }));
            }
            self.all.push(sent);
        }
        self
    }

    /// Before each picture, its timing SEI is a message of its own.
    pub(super) fn sei_apart(mut self) -> Self {
        for sent in std::mem::take(&mut self.all) {
            if sent.kind == VIDEO && sent.is_frame() {
                let body = [&sent.body[..5], &[0, 0, 0, 5, 6, 1, 1, 0x14, 0x80]].concat();
                let due = sent.due - 1;
                self.all.push(Sent {
                    body,
                    due,
                    ..sent.clone()
                });
            }
            self.all.push(sent);
        }
        self
    }

    /// Every audio frame is stamped 0.
    pub(super) fn audio_stamped_0(self) -> Self {
        self.change(Some(AUDIO), |it| it.stamped = 0)
    }

    /// Every video frame is marked as a key frame.
    pub(super) fn all_marked_as_keys(self) -> Self {
        self.change(Some(VIDEO), |it| it.body[0] = 0x17)
    }

    /// An FLV file with the times that the encoder stamps.
    pub(super) fn file(&self) -> Vec<u8> {
        let mut file = b"FLV\x01\x05\0\0\0\x09\0\0\0\0".to_vec();
        for sent in &self.all {
            let len = u32::try_from(sent.body.len()).unwrap();
            let [high, time @ ..] = sent.wire_time().to_be_bytes();
            let head = [
                &[sent.kind],
                &len.to_be_bytes()[1..],
                &time,
                &[high, 0, 0, 0],
            ];
            file.extend([&head.concat(), &sent.body[..], &(len + 11).to_be_bytes()].concat());
        }
        file
    }

    /// The same frames from an encoder with a good clock.
    pub(super) fn corrected(mut self) -> Self {
        self.all.iter_mut().for_each(|it| it.stamped = it.due);
        self
    }
}
