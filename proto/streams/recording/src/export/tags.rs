//! FLV files of recordings. They have every frame, with the times of the stream.

use std::collections::BTreeMap;

use amf::Value;
use bytes::{BufMut as _, Bytes, BytesMut};
use flv::file::{Tag, Writer};
use model::{Class, Frame, Kind, MediaTime, Slot};
use segment::mp4_file::Excerpt;

use crate::limits::KEYS_MAX;
use crate::metadata;
use crate::metadata::seconds;

/// Makes the head of an FLV file.
#[derive(Clone, Debug, Default)]
pub(super) struct Index {
    /// The configurations that the file has had.
    given: BTreeMap<(Kind, Slot), Bytes>,
    metadata: Option<Bytes>,
    /// Bytes of tags.
    pub(super) len: u64,
    /// Key frames: their time, and where they are among the tags.
    pub(super) keys: Vec<(i64, u64)>,
    floors: Floors,
    /// The time of the earliest frame, or 0 if that is less: tags have no negative times.
    pub(super) begin_ms: i64,
    pub(super) end_ms: i64,
}

/// What the tags of an excerpt depend on, besides its frames.
#[derive(Clone, Debug, Default)]
pub(super) struct Context {
    /// Configurations that come before the frames.
    pub(super) configs: Vec<Frame>,
    floors: Floors,
}

/// The times of the newest audio frame and the newest video frame. Sessions may overlap, and earlier releases have recorded
/// times that step back. In a file, the times of a kind never do.
#[derive(Clone, Copy, Debug, Default)]
struct Floors([Option<i64>; 2]);

impl Floors {
    /// The time of the next frame in the file.
    fn place(&mut self, frame: &Frame, ms: i64) -> i64 {
        let floor = match frame.kind {
            Kind::Audio => &mut self.0[0],
            Kind::Video => &mut self.0[1],
            Kind::Data => return ms,
        };
        let ms = floor.map_or(ms, |floor| floor.max(ms));
        if frame.class != Class::Config {
            *floor = Some(ms);
        }
        ms
    }
}

impl Index {
    /// Adds the next frames.
    pub(super) fn push(&mut self, excerpt: &Excerpt<'_>) -> Context {
        let frames = excerpt.frames.iter().map(|(frame, _)| *frame);
        if self.metadata.is_none() {
            let metadata = excerpt.in_force.iter().chain(frames);
            let mut metadata = metadata.filter(|frame| is_metadata(frame));
            // A slice would keep the whole segment in memory.
            self.metadata = metadata.next().map(|it| it.payload.to_vec().into());
        }
        let mut context = Context {
            configs: Vec::new(),
            floors: self.floors,
        };
        for config in excerpt.in_force.iter().filter(|it| is_in_flv(it)) {
            if self.given.get(&(config.kind, config.slot)) != Some(&config.payload) {
                let payload = config.payload.to_vec().into();
                let config = Frame { payload, ..*config };
                self.add(&config);
                context.configs.push(config);
            }
        }
        for &(frame, ms) in excerpt.frames.iter().filter(|(it, _)| is_in_flv(it)) {
            let ms = self.floors.place(frame, ms);
            if matches!(frame.class, Class::Key | Class::Delta | Class::Audio) {
                self.begin_ms = self.begin_ms.min(ms);
            }
            if frame.class == Class::Key {
                self.keys.push((ms, self.len));
            }
            self.add(frame);
        }
        self.end_ms = excerpt.end_ms;
        context
    }

    fn add(&mut self, frame: &Frame) {
        if frame.class == Class::Config {
            let payload = frame.payload.to_vec().into();
            self.given.insert((frame.kind, frame.slot), payload);
        }
        self.len += (TAG_MIN + frame.payload.len()) as u64;
    }

    /// Header and `onMetaData`, with the duration and the key frames.
    pub(super) fn head(mut self) -> Option<Bytes> {
        // A longer recording lists every second one, then every fourth.
        while self.keys.len() > KEYS_MAX {
            self.keys = self.keys.into_iter().step_by(2).collect();
        }
        let [has_audio, has_video] = self.floors.0.map(|floor| floor.is_some());
        let header = Writer::header(has_audio, has_video);
        let since_begin = |ms: i64| ms.max(self.begin_ms).abs_diff(self.begin_ms);
        let head = |before: u64| {
            let metadata = self.metadata.as_deref().unwrap_or_default();
            let duration_ms = since_begin(self.end_ms);
            let payload = metadata::of_file(metadata, duration_ms, before + self.len, || {
                let times = self.keys.iter().map(|(ms, _)| seconds(since_begin(*ms)));
                let places = self.keys.iter().map(|(_, at)| whole(before + at));
                Value::object([
                    ("times", Value::array(times)),
                    ("filepositions", Value::array(places)),
                ])
            })?;
            let tag = Writer::tag(18, 0, &payload).ok()?;
            Some([&header[..], &tag[..]].concat())
        };
        // Numbers have one length, whatever they are.
        let len = head(0)?.len() as u64;
        head(len).map(Bytes::from)
    }
}

impl Context {
    /// The tags of an excerpt, in a file that begins at `begin_ms`.
    pub(super) fn tags(&self, excerpt: &Excerpt<'_>, begin_ms: i64) -> Vec<Bytes> {
        let frames = excerpt.frames.iter().copied();
        let frames = frames.filter(|(frame, _)| is_in_flv(frame));
        let earliest = frames.clone().map(|(_, ms)| ms).min().unwrap_or_default();
        let configs = self.configs.iter().filter(|config| is_in_flv(config));
        let configs = configs.map(|config| (config, earliest));
        let (mut around, mut tags, mut floors) = (BytesMut::new(), Vec::new(), self.floors);
        for (frame, ms) in configs.chain(frames) {
            let type_id = flv::type_id(frame.kind);
            let time = MediaTime(floors.place(frame, ms).max(begin_ms).abs_diff(begin_ms));
            let Ok((front, back)) = Writer::around(type_id, time.wire(), frame.payload.len())
            else {
                continue;
            };
            around.put_slice(&front);
            tags.push(around.split().freeze());
            tags.push(frame.payload.clone());
            around.put_slice(&back);
        }
        tags.push(around.freeze());
        tags
    }
}

/// The shortest tag, with its back-pointer.
pub(super) const TAG_MIN: usize = Tag::HEADER_LEN + 4;

/// What a file has of a stream, besides its metadata.
fn is_in_flv(frame: &Frame) -> bool {
    !matches!(frame.class, Class::Cut | Class::Clear) && !is_metadata(frame)
}

fn is_metadata(frame: &Frame) -> bool {
    frame.kind == Kind::Data && frame.payload.starts_with(metadata::NAME)
}

#[allow(clippy::cast_precision_loss, reason = "doubles are all that AMF has")]
fn whole(number: u64) -> Value {
    Value::Number(number as f64)
}
