//! HTTP-FLV: a live stream as an FLV file without an end (FLV 10.1, annex E).
//!
//! A player gets only track 0 of each kind, because most players fail on multitrack messages. `?multitrack=1` asks for all tracks,
//! also over RTMP.

use amf::Value;
use bytes::{Bytes, BytesMut};
use flv::file::Writer;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use model::{Class, Frame, Kind, MediaTime};

use super::routes::Format;
use crate::connection::{Chunks, chunk};
use edge_egress::reader::{Found, Next, Reader};
use edge_egress::run::{Image, Run, Shape};

pub(super) const FORMAT: Format = Format {
    extension: "flv",
    content_type: "video/x-flv",
    encode,
    write: Some(|reader, to| write(reader, to).boxed()),
};

/// The time of the first frame, milliseconds. Audio that follows a picture may be a little older.
const START_MS: u64 = 100;

/// An encoder may send one track this many milliseconds after the other.
const LAG_MS: u64 = 5_000;

/// Bytes of configurations that wait for the first frame: as many as are in force when a reader joins.
const OPENING_MAX: usize = media::Limits::DEFAULT.config_bytes;

/// Payloads from this size on are sent from where they are; smaller ones are copied, which costs less than a write of
/// more pieces.
const COPIED_MAX: usize = 16 * 1024;

fn encode(reader: Reader) -> BoxStream<'static, Bytes> {
    let images = stream::unfold(Response::new(reader, false), |mut response| async {
        let image = response.next().await?;
        Some((image, response))
    });
    let pieces = images.flat_map(|image| {
        let count = image.len();
        stream::iter((0..count).map(move |index| image[index].clone()))
    });
    pieces.boxed()
}

/// Writes the file until the stream has ended or the client has left.
async fn write(reader: Reader, mut to: Chunks) {
    let mut response = Response::new(reader, true);
    while let Some(image) = response.next().await {
        if to.write(&image).await.is_err() {
            return;
        }
    }
}

/// What one client gets.
struct Response {
    reader: Reader,
    file: File,
}

impl Response {
    fn new(reader: Reader, in_chunks: bool) -> Self {
        let file = File {
            in_chunks,
            ..File::default()
        };
        Self { reader, file }
    }

    /// The next bytes. `None` after the end of the stream.
    async fn next(&mut self) -> Option<Image> {
        loop {
            let image = match self.reader.next_found().await {
                Found::Run(run) => self.file.run(&run),
                Found::Single(Next::Frame { frame, time }) => {
                    let mut out = Pieces::default();
                    self.file.tag(&frame, time, &mut out);
                    self.file.finish(out)
                }
                // The stream's clock continues, and FLV has no mark for a gap.
                Found::Single(Next::Skipped) => continue,
                // No other publisher has followed.
                Found::Single(Next::Unpublished) => return None,
            };
            if !image.is_empty() {
                return Some(image);
            }
        }
    }
}

/// Bytes that leave together.
#[derive(Default)]
struct Pieces {
    done: Vec<Bytes>,
    open: BytesMut,
}

impl Pieces {
    fn copy(&mut self, bytes: &[u8]) {
        self.open.extend_from_slice(bytes);
    }

    fn push(&mut self, bytes: &Bytes) {
        if bytes.len() < COPIED_MAX {
            self.copy(bytes);
        } else {
            self.done.push(self.open.split().freeze());
            self.done.push(bytes.clone());
        }
    }

    fn finish(mut self) -> Vec<Bytes> {
        if !self.open.is_empty() {
            self.done.push(self.open.freeze());
        }
        self.done
    }
}

/// The file that one client gets.
struct File {
    /// `None` after the first frame.
    opening: Option<Opening>,
    /// The stream's time at the first frame.
    began: Option<MediaTime>,
    /// It is sent in chunks of HTTP/1.1.
    in_chunks: bool,
}

/// What precedes the first frame.
///
/// Players wait for each track that the header announces, and some ignore others. The configurations
/// tell which tracks there are, so the header is written after them.
#[derive(Default)]
struct Opening {
    tags: BytesMut,
    has_audio: bool,
    has_video: bool,
}

impl Default for File {
    fn default() -> Self {
        Self {
            opening: Some(Opening::default()),
            began: None,
            in_chunks: false,
        }
    }
}

impl File {
    /// The next bytes of the file. Clients that began at the same frame share them.
    fn run(&mut self, run: &Run) -> Image {
        if self.opening.is_none()
            && let Some(began) = self.began
            && !run
                .frames()
                .last()
                .is_some_and(|it| is_before(it, it.time, began))
        {
            let shape = Shape {
                began,
                is_chunk: self.in_chunks,
            };
            return run.image(shape, |frames| {
                let mut out = Pieces::default();
                for frame in frames {
                    tag(frame, frame.time, began, &mut out);
                }
                self.finish(out)
            });
        }
        let mut out = Pieces::default();
        for frame in run.frames() {
            self.tag(frame, frame.time, &mut out);
        }
        self.finish(out)
    }

    fn finish(&self, out: Pieces) -> Image {
        let pieces = out.finish();
        match self.in_chunks {
            true => chunk(&pieces).into(),
            false => pieces.into(),
        }
    }

    /// Adds the next bytes of the file.
    fn tag(&mut self, frame: &Frame, time: MediaTime, out: &mut Pieces) {
        if frame.payload.is_empty() {
            return;
        }
        if let Some(mut opening) = self.opening.take() {
            if frame.class == Class::Config {
                opening.add(frame);
                self.opening = Some(opening);
                return;
            }
            out.copy(&opening.finish());
        }
        self.began.take_if(|began| is_before(frame, time, *began));
        let began = *self.began.get_or_insert(time);
        tag(frame, time, began, out);
    }
}

/// Whether the publisher's clock has stepped back to before a client began. The client's times then begin anew, since they would
/// otherwise stand at 0 until the clock has caught up.
const fn is_before(frame: &Frame, time: MediaTime, began: MediaTime) -> bool {
    matches!(frame.class, Class::Key | Class::Delta | Class::Audio)
        && time.0.saturating_add(LAG_MS) < began.0
}

/// Adds a frame to the file of a client that began at this time.
fn tag(frame: &Frame, time: MediaTime, began: MediaTime, out: &mut Pieces) {
    // An empty message means silence in RTMP. FLV players take it for a damaged tag.
    if frame.payload.is_empty() {
        return;
    }
    let time = if is_metadata(frame) {
        // At any other time, players built on FFmpeg take it for subtitles.
        MediaTime(0)
    } else {
        MediaTime(time.0.saturating_add(START_MS).saturating_sub(began.0))
    };
    // Publishers cannot send messages that are too large for a tag.
    if let Ok((front, back)) =
        Writer::around(flv::type_id(frame.kind), time.wire(), frame.payload.len())
    {
        out.copy(&front);
        out.push(&frame.payload);
        out.copy(&back);
    }
}

impl Opening {
    fn add(&mut self, frame: &Frame) {
        match frame.kind {
            Kind::Audio => self.has_audio = true,
            Kind::Video => self.has_video = true,
            // Codecs such as MP3 have no configuration, but encoders name them here.
            Kind::Data if is_metadata(frame) => {
                let values = amf::amf0::read_all(&frame.payload).unwrap_or_default();
                let names = |codec| {
                    values
                        .iter()
                        .any(|value: &Value| value.get(codec).is_some())
                };
                self.has_audio |= names("audiocodecid");
                self.has_video |= names("videocodecid");
            }
            Kind::Data => {}
        }
        if self.tags.len() + frame.payload.len() <= OPENING_MAX
            && let Ok(tag) = Writer::tag(flv::type_id(frame.kind), 0, &frame.payload)
        {
            self.tags.extend_from_slice(&tag);
        }
    }

    /// The beginning of the file.
    fn finish(self) -> BytesMut {
        // If nothing is known, players look for both.
        let is_unknown = !self.has_audio && !self.has_video;
        let header = Writer::header(self.has_audio || is_unknown, self.has_video || is_unknown);
        let mut out = BytesMut::from(&header[..]);
        out.extend_from_slice(&self.tags);
        out
    }
}

fn is_metadata(frame: &Frame) -> bool {
    frame.kind == Kind::Data && frame.slot == flv::METADATA_SLOT
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::{Duration, Instant};

    use flv::file::{Reader as FileReader, Tag};
    use model::{Epoch, Position, Sequenced, StreamKey, VhostName};
    use relay::stream::Item;
    use relay::{Event, Stream, SubscriptionId};

    use super::*;
    use edge_cluster::streams::{self, Message};
    use edge_egress::reader::Readers;
    use edge_observe::trace::Spans;

    const VIDEO_CONFIG: &[u8] = &[0x17, 0, 0, 0, 0, 1];
    const AUDIO_CONFIG: &[u8] = &[0xaf, 0, 0x12, 0x10];
    const KEY: &[u8] = &[0x17, 1, 0, 0, 0, 1];
    const DELTA: &[u8] = &[0x27, 1, 0, 0, 0, 1];
    const AUDIO: &[u8] = &[0xaf, 1, 9];
    const MP3: &[u8] = &[0x2f, 9];

    fn frame(kind: Kind, time: u64, payload: &[u8]) -> Frame {
        let payload = Bytes::copy_from_slice(payload);
        flv::frame(kind, MediaTime(time), payload).unwrap().unwrap()
    }

    fn metadata(fields: &[(&str, f64)]) -> Frame {
        let fields = fields
            .iter()
            .map(|(name, value)| (*name, Value::from(*value)));
        let mut body = BytesMut::new();
        for value in ["onMetaData".into(), Value::ecma_array(fields)] {
            amf::amf0::write(&value, &mut body).unwrap();
        }
        frame(Kind::Data, 0, &body)
    }

    /// The file of these frames: its flags and its tags.
    fn file(frames: &[Frame]) -> (u8, Vec<Tag>) {
        let mut file = File::default();
        let mut pieces = Pieces::default();
        for frame in frames {
            file.tag(frame, frame.time, &mut pieces);
        }
        let bytes = pieces.finish().concat();
        (bytes[4], read(&bytes))
    }

    fn read(bytes: &[u8]) -> Vec<Tag> {
        let (mut reader, mut input) = (FileReader::new(), BytesMut::from(bytes));
        let tags = std::iter::from_fn(|| reader.handle_bytes(&mut input).unwrap()).collect();
        assert!(input.is_empty(), "an incomplete tag");
        tags
    }

    #[test]
    fn times_advance_after_the_publishers_clock_has_stepped_back() {
        let frames = [80_000, 80_040, 0, 40, 80].map(|time| frame(Kind::Video, time, KEY));
        let times: Vec<_> = file(&frames).1.iter().map(|it| it.time).collect();
        assert_eq!(times, [100, 140, 100, 140, 180]);
    }

    #[test]
    fn the_header_announces_the_tracks_of_the_stream() {
        let (video, audio) = (
            frame(Kind::Video, 0, VIDEO_CONFIG),
            frame(Kind::Audio, 0, AUDIO_CONFIG),
        );
        let key = frame(Kind::Video, 0, KEY);
        let mp3 = frame(Kind::Audio, 0, MP3);
        let with_mp3 = metadata(&[("videocodecid", 7.0), ("audiocodecid", 2.0)]);
        for (frames, expected) in [
            (vec![video.clone(), audio.clone(), key.clone()], 0b101),
            (vec![video.clone(), key.clone()], 0b001),
            (vec![audio, frame(Kind::Audio, 0, AUDIO)], 0b100),
            (vec![with_mp3, video, key], 0b101),
            (vec![mp3], 0b101),
        ] {
            assert_eq!(file(&frames).0, expected, "{frames:?}");
        }
    }

    #[test]
    fn times_begin_near_zero_and_use_all_bits() {
        let day = 24 * 3600 * 1000;
        let (_, tags) = file(&[
            metadata(&[]),
            frame(Kind::Video, 7, VIDEO_CONFIG),
            frame(Kind::Video, day, KEY),
            frame(Kind::Audio, day - 20, AUDIO),
            frame(Kind::Audio, day, b""),
            frame(Kind::Video, day + 40, DELTA),
            metadata(&[]),
            frame(Kind::Video, 2 * day, KEY),
        ]);
        let times: Vec<_> = tags.iter().map(|tag| (tag.type_id, tag.time)).collect();
        let later = 24 * 3600 * 1000 + 100;
        assert!(later > 1 << 24);
        let expected = [
            (18, 0),
            (9, 0),
            (9, 100),
            (8, 80),
            (9, 140),
            (18, 0),
            (9, later),
        ];
        assert_eq!(times, expected);
    }

    #[test]
    fn large_payloads_are_not_copied() {
        let key = frame(Kind::Video, 0, &[KEY, &[0; COPIED_MAX]].concat());
        let mut pieces = Pieces::default();
        File::default().tag(&key, key.time, &mut pieces);
        let [_, payload, _] = &pieces.finish()[..] else {
            panic!("other pieces");
        };
        assert_eq!(payload.as_ptr(), key.payload.as_ptr());
    }

    #[test]
    fn clients_that_began_together_share_the_bytes() {
        let run = |time| Run::new(vec![frame(Kind::Video, time, KEY)]);
        let [early, too, late] = [1000, 1000, 2000].map(|began| {
            let mut file = File::default();
            assert!(file.run(&run(began)).concat().starts_with(b"FLV"));
            file
        });
        let next = run(3000);
        let [early, too, late] = [early, too, late].map(|mut file| file.run(&next));
        assert!(Arc::ptr_eq(&early, &too));
        let header = Writer::header(false, true);
        let times = [early, late].map(|image| read(&[&header, &*image.concat()].concat())[0].time);
        assert_eq!(times, [2100, 1100]);
    }

    #[test]
    fn configurations_without_a_frame_take_little_memory() {
        let mut file = File::default();
        let config = [VIDEO_CONFIG, &[0; 100_000]].concat();
        for time in 0..100 {
            let config = frame(Kind::Video, time, &config);
            let mut pieces = Pieces::default();
            file.tag(&config, MediaTime(time), &mut pieces);
            assert!(pieces.finish().is_empty());
        }
        assert!(file.opening.unwrap().tags.len() <= OPENING_MAX + 100);
    }

    #[tokio::test]
    async fn a_response_lasts_until_no_publisher_follows_and_its_time_continues() {
        let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
        let (streams, mut requests) = streams::channel();
        let reader = Readers::new(&streams, Duration::from_secs(10))
            .join(&edge_access::Grant::play_in_test(key.clone()));
        let Some(Message::Subscribe { id, output, .. }) = requests.recv().await else {
            panic!("no subscription");
        };
        let stream = Stream::<Spans>::new(SubscriptionId(1), key);
        stream.attach(id, output.clone());
        let (credit, now): (Arc<dyn Send + Sync>, _) = (Arc::new(()), Instant::now());
        // A key frame every second, from this time on.
        let publish = |epoch, seconds: std::ops::Range<u64>, from| {
            stream.handle_published(epoch, None, None);
            for seq in seconds {
                let at = Position { epoch, seq };
                let frame = frame(Kind::Video, from + seq * 1000, KEY);
                let item = Item::Frame(Sequenced { at, frame });
                stream.push(vec![item], Vec::new(), 0, &credit, now);
            }
        };
        let mut response = encode(reader);
        let mut bytes = Vec::new();
        let mut receive = async || bytes.push(response.next().await.unwrap());
        publish(Epoch(1), 0..1, 5_000_000);
        receive().await;
        // The client is too slow for nearly all of these.
        publish(Epoch(1), 1..60, 5_000_000);
        receive().await;
        publish(Epoch(2), 0..2, 0);
        receive().await;
        output.handle(SubscriptionId(1), Event::Unpublished);
        assert_eq!(response.next().await, None);
        let tags = read(&bytes.concat());
        let times: Vec<_> = tags.iter().map(|tag| tag.time).collect();
        assert_eq!(times, [100, 59_100, 59_101, 60_101]);
    }
}
