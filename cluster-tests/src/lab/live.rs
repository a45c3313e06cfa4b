//! A live stream with known content, and viewers that record what they receive.
//!
//! [`Live`] publishes synthetic H.264 and AAC: valid headers, numbered bodies with random
//! content of very different sizes, B-frames, cue points, and occasionally a new configuration.
//! [`Viewer`] records every message with its arrival. [`Viewer::judge`] checks all that a
//! viewer may expect.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::cadence::Cadence;
use super::raw::amf::{self, Amf};
use super::raw::{Message, Raw, is_timeout, kind};
use super::until::{SOON, until};

/// Video frames between key frames.
const KEY_EVERY: u32 = 25;

/// Video frames between changes of the configuration.
const CONFIG_EVERY: u32 = 60;

/// Milliseconds between two video frames in the stream's timestamps.
const PICTURE_MS: u32 = 40;

/// The command that sets stream properties.
const SET_DATA_FRAME: &str = "@setDataFrame";

/// A publisher on its own thread.
#[derive(Debug)]
pub struct Live {
    sent: Arc<Mutex<Vec<(Instant, Message)>>>,
    leave: Arc<AtomicBool>,
    is_orderly: Arc<AtomicBool>,
    /// The publisher waits when it has sent this many messages.
    allowed: Arc<AtomicUsize>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

/// The pace of a publisher.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The time between two video frames. Timestamps always advance by 40 ms.
    pub every: Duration,
    /// The first timestamp.
    pub from: u32,
    /// The approximate size of a key frame in bytes. Other frames have a tenth.
    pub key_bytes: u32,
    /// Whether it sends only during [`Live::go_on`], so that a test can let its viewers catch up.
    pub on_request: bool,
}

impl Default for Pace {
    /// Four times faster than real time, for short tests.
    fn default() -> Self {
        Self {
            every: Duration::from_millis(10),
            from: 0,
            key_bytes: 40_000,
            on_request: false,
        }
    }
}

impl Pace {
    /// Real time.
    pub fn real() -> Self {
        Self {
            every: Duration::from_millis(40),
            ..Self::default()
        }
    }

    /// Like [`Self::real`], with key frames of this size.
    pub fn with_key_bytes(key_bytes: u32) -> Self {
        Self {
            key_bytes,
            ..Self::real()
        }
    }
}

impl Live {
    /// Publishes at an edge.
    ///
    /// # Panics
    /// The edge refuses.
    #[track_caller]
    pub fn publish(edge: SocketAddr, app: &str, name: &str, pace: Pace) -> Self {
        let raw = Raw::connect(edge, app).expect("the edge takes a publisher");
        Self::publish_over(raw, name, pace)
    }

    /// Publishes over this connection.
    ///
    /// # Panics
    /// The edge refuses.
    #[track_caller]
    pub fn publish_over(mut raw: Raw, name: &str, pace: Pace) -> Self {
        let stream = raw.create_stream().expect("the edge gives a stream");
        let code = raw
            .publish(stream, name)
            .expect("the edge answers a publish");
        assert_eq!(code, "NetStream.Publish.Start");
        Self::start(raw, stream, pace)
    }

    /// Publishes `live/NAME` with the type `record`, which replaces its recording.
    ///
    /// # Panics
    /// The edge refuses.
    #[track_caller]
    pub fn record(edge: SocketAddr, name: &str, pace: Pace) -> Self {
        let mut raw = Raw::connect(edge, "live").expect("the edge takes a publisher");
        let stream = raw.create_stream().expect("the edge gives a stream");
        let args = [Amf::Null, Amf::text(name), Amf::text("record")];
        raw.command(stream, "publish", 0.0, &args)
            .expect("the edge reads");
        let code = raw.next_status().expect("the edge answers a publish");
        assert_eq!(code, "NetStream.Publish.Start");
        Self::start(raw, stream, pace)
    }

    #[track_caller]
    fn start(mut raw: Raw, stream: u32, pace: Pace) -> Self {
        raw.set_chunk_size(4096).expect("the edge reads");
        let sent = Arc::new(Mutex::new(Vec::new()));
        let leave = Arc::new(AtomicBool::new(false));
        let allowed = Arc::new(AtomicUsize::new(if pace.on_request {
            0
        } else {
            usize::MAX
        }));
        let (kept, told, limit) = (Arc::clone(&sent), Arc::clone(&leave), Arc::clone(&allowed));
        let is_orderly = Arc::new(AtomicBool::new(false));
        let closes = Arc::clone(&is_orderly);
        let thread = std::thread::spawn(move || {
            publish(&mut raw, stream, pace, &kept, &told, &limit)?;
            if closes.load(Ordering::SeqCst) {
                raw.command(stream, "closeStream", 0.0, &[Amf::Null])?;
            }
            // Closing a socket with unread data resets the connection, and the last frames are lost.
            raw.socket().shutdown(Shutdown::Write)?;
            let _closed = io::copy(raw.socket(), &mut io::sink());
            Ok(())
        });
        Self {
            sent,
            leave,
            is_orderly,
            allowed,
            thread: Some(thread),
        }
    }

    /// The messages sent so far, as viewers should receive them.
    pub fn sent(&self) -> Vec<Message> {
        let sent = self.sent.lock();
        sent.iter().map(|(_, message)| message.clone()).collect()
    }

    /// Like [`Self::sent`], with the time right before each was sent.
    pub fn sent_when(&self) -> Vec<(Instant, Message)> {
        self.sent.lock().clone()
    }

    /// Whether a message is among the last `count` sent ones.
    pub fn sent_lately(&self, message: &Message, count: usize) -> bool {
        let sent = self.sent.lock();
        sent.iter()
            .rev()
            .take(count)
            .any(|(_, sent)| sent.body == message.body)
    }

    /// The number of messages sent so far.
    pub fn count(&self) -> usize {
        self.sent.lock().len()
    }

    /// Waits until this many further messages have been sent.
    ///
    /// # Panics
    /// The publisher does not continue.
    #[track_caller]
    pub fn go_on(&self, messages: usize) {
        let goal = self.count() + messages;
        self.allowed.fetch_max(goal, Ordering::Relaxed);
        until("the publisher has sent more", SOON, || {
            self.count() >= goal || self.is_over()
        });
        assert!(self.count() >= goal, "the publisher was closed");
    }

    /// The last message sent so far. Waits for the first one.
    ///
    /// # Panics
    /// None is sent.
    #[track_caller]
    pub fn newest(&self) -> Message {
        until("the publisher has sent something", SOON, || {
            self.count() > 0
        });
        let sent = self.sent.lock();
        sent.last().expect("something was sent").1.clone()
    }

    /// Whether the publisher's connection is closed.
    pub fn is_over(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Closes the connection without a command, and returns the sent messages.
    ///
    /// # Panics
    /// The connection broke before.
    #[track_caller]
    pub fn leave(mut self) -> Vec<Message> {
        let result = self.end();
        assert!(
            result.is_ok(),
            "the publisher's connection broke: {result:?}"
        );
        self.sent()
    }

    /// Like [`Self::leave`], but ends the publish with `closeStream` first, as an encoder does when its user stops it.
    ///
    /// # Panics
    /// The connection broke before.
    #[track_caller]
    pub fn finish(self) -> Vec<Message> {
        self.is_orderly.store(true, Ordering::SeqCst);
        self.leave()
    }

    fn end(&mut self) -> io::Result<()> {
        self.leave.store(true, Ordering::Relaxed);
        let thread = self.thread.take().map(JoinHandle::join);
        thread.map_or(Ok(()), |joined| joined.expect("a publisher does not panic"))
    }
}

impl Drop for Live {
    fn drop(&mut self) {
        self.leave.store(true, Ordering::Relaxed);
    }
}

/// A viewer on its own thread.
#[derive(Debug)]
pub struct Viewer {
    seen: Arc<Mutex<Seen>>,
    socket: TcpStream,
}

/// What a viewer received.
#[derive(Debug, Default)]
pub struct Seen {
    /// Audio, video and data, without the server's own data messages.
    pub media: Vec<(Instant, Message)>,
    /// The codes of the statuses.
    pub statuses: Vec<String>,
    /// Why the connection ended, if it has.
    pub ended: Option<String>,
}

impl Viewer {
    /// Plays a stream from an edge.
    ///
    /// # Panics
    /// The edge refuses.
    #[track_caller]
    pub fn play(edge: SocketAddr, app: &str, name: &str) -> Self {
        Self::play_from(edge, app, name, -2000.0)
    }

    /// Waits for a live stream, even if it has a recording.
    ///
    /// # Panics
    /// The edge refuses.
    #[track_caller]
    pub fn play_live(edge: SocketAddr, app: &str, name: &str) -> Self {
        Self::play_from(edge, app, name, -1000.0)
    }

    #[track_caller]
    fn play_from(edge: SocketAddr, app: &str, name: &str, start: f64) -> Self {
        let mut raw = Raw::connect(edge, app).expect("the edge takes a viewer");
        let stream = raw.create_stream().expect("the edge gives a stream");
        let code = raw
            .play_from(stream, name, start)
            .expect("the edge answers a play");
        assert_eq!(code, "NetStream.Play.Start");
        let socket = raw.socket().try_clone().expect("a socket has two handles");
        let seen = Arc::new(Mutex::new(Seen::default()));
        let kept = Arc::clone(&seen);
        std::thread::spawn(move || watch(raw, &kept));
        Self { seen, socket }
    }

    /// Examines everything received so far.
    pub fn look<T>(&self, look: impl FnOnce(&Seen) -> T) -> T {
        look(&self.seen.lock())
    }

    /// Whether it received a status with this code.
    pub fn was_told(&self, code: &str) -> bool {
        self.look(|seen| seen.statuses.iter().any(|told| told == code))
    }

    /// The number of received messages.
    pub fn count(&self) -> usize {
        self.look(|seen| seen.media.len())
    }

    /// Why its connection ended, if it has.
    pub fn ended(&self) -> Option<String> {
        self.look(|seen| seen.ended.clone())
    }

    /// Waits until it has received a sent message.
    ///
    /// # Panics
    /// It does not.
    #[track_caller]
    pub fn until_got(&self, message: &Message) {
        until("the viewer has got the message", SOON, || {
            self.look(|seen| {
                assert_eq!(seen.ended, None, "the viewer's connection ended");
                seen.media
                    .iter()
                    .rev()
                    .any(|(_, got)| got.body == message.body)
            })
        });
    }

    /// Checks what the viewer received: the configuration that was valid when it joined, then
    /// every message from a key frame on, unchanged, with the same time differences (stream
    /// properties always have time 0). Returns the index in `sent` where it joined.
    ///
    /// # Panics
    /// Something is missing or different.
    #[track_caller]
    pub fn judge(&self, sent: &[Message]) -> usize {
        self.look(|seen| {
            assert_eq!(seen.ended, None, "the viewer's connection ended");
            let got: Vec<&Message> = seen.media.iter().map(|(_, message)| message).collect();
            judge(&got, sent).unwrap_or_else(|fault| panic!("{fault}"))
        })
    }
}

impl Drop for Viewer {
    fn drop(&mut self) {
        // Wakes the thread, which then closes the connection.
        let _already_closed = self.socket.shutdown(Shutdown::Both);
    }
}

/// See [`Viewer::judge`].
fn judge(got: &[&Message], sent: &[Message]) -> Result<usize, String> {
    let first = got.iter().position(|message| is_picture(message));
    let first = first.ok_or("the viewer saw no picture")?;
    let same = |ours: &&Message| sent.iter().position(|theirs| theirs.body == ours.body);
    let join = same(&got[first]).ok_or("the first picture was never sent")?;
    if !is_key(&sent[join]) {
        return Err(format!("the first picture is no key frame: message {join}"));
    }
    // A viewer that was there at the start receives everything before the first video frame as
    // it was sent. Others receive each valid configuration once.
    for handed in &got[..first] {
        let place = same(handed).ok_or("the viewer got a message that was never sent")?;
        let class = class(&sent[place]);
        let in_force = sent[..join]
            .iter()
            .rposition(|message| self::class(message) == class);
        if class == Class::Other {
            return Err(format!("message {place} came before the first picture"));
        }
        if in_force != Some(place) {
            return Err(format!(
                "{class:?} of message {place} was not in force at {join}"
            ));
        }
    }
    for class in [Class::VideoConfig, Class::AudioConfig, Class::Properties] {
        let handed = got[..first]
            .iter()
            .filter(|message| self::class(message) == class)
            .count();
        if handed != 1 {
            return Err(format!("{class:?} was handed out {handed} times"));
        }
    }
    let start = (got[first].time, sent[join].time);
    for (number, (ours, theirs)) in got[first..].iter().zip(&sent[join..]).enumerate() {
        let place = join + number;
        if (ours.kind, &ours.body) != (theirs.kind, &theirs.body) {
            let what = same(ours).map_or("one that was never sent".into(), |n| format!("{n}"));
            return Err(format!(
                "in the place of message {place} (joined at {join}) came {what}"
            ));
        }
        let steps = (
            ours.time.wrapping_sub(start.0),
            theirs.time.wrapping_sub(start.1),
        );
        // Stream properties always have time 0.
        let steps = if class(theirs) == Class::Properties {
            (ours.time, 0)
        } else {
            steps
        };
        if steps.0 != steps.1 {
            return Err(format!(
                "message {place} is {} ms off",
                steps.0.wrapping_sub(steps.1)
            ));
        }
    }
    Ok(join)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    VideoConfig,
    AudioConfig,
    Properties,
    Other,
}

fn class(message: &Message) -> Class {
    match (message.kind, &message.body[..]) {
        (kind::VIDEO, [_, 0, ..]) => Class::VideoConfig,
        (kind::AUDIO, [_, 0, ..]) => Class::AudioConfig,
        (kind::DATA, body) if name(body) == "onMetaData" => Class::Properties,
        _ => Class::Other,
    }
}

/// Whether a message is a video frame.
pub fn is_picture(message: &Message) -> bool {
    message.kind == kind::VIDEO && message.body.get(1) == Some(&1)
}

/// Whether a message is a key frame.
pub fn is_key(message: &Message) -> bool {
    is_picture(message) && message.body[0] >> 4 == 1
}

/// The handler of a data message.
fn name(body: &[u8]) -> String {
    let values = amf::values(body).unwrap_or_default();
    values
        .first()
        .and_then(Amf::as_text)
        .unwrap_or_default()
        .to_owned()
}

fn publish(
    raw: &mut Raw,
    stream: u32,
    pace: Pace,
    sent: &Mutex<Vec<(Instant, Message)>>,
    leave: &AtomicBool,
    allowed: &AtomicUsize,
) -> io::Result<()> {
    let mut dice = 0x9e37_79b9_7f4a_7c15_u64;
    let send = |raw: &mut Raw, message: Message, as_sent: &[u8]| {
        // Recorded before it is sent, so that tests can always find it.
        let (kind, time) = (message.kind, message.time);
        sent.lock().push((Instant::now(), message));
        raw.send(kind, stream, time, as_sent)
    };
    let mut cadence = Cadence::every(pace.every);
    for picture in 0_u32.. {
        cadence.tick();
        let count = || sent.lock().len();
        while count() >= allowed.load(Ordering::Relaxed) && !leave.load(Ordering::Relaxed) {
            cadence.tick();
        }
        let time = pace.from.wrapping_add(picture * PICTURE_MS);
        let mut out: Vec<Message> = Vec::new();
        if picture % CONFIG_EVERY == 0 {
            out.push(properties(time, stream, picture));
            let numbered = [&[0x17, 0, 0, 0, 0][..], &picture.to_be_bytes()].concat();
            out.push(Message {
                kind: kind::VIDEO,
                stream,
                time,
                body: numbered,
            });
            // Stereo AAC-LC. An edge would start FFmpeg for a configuration that browsers cannot play.
            let numbered = [&[0xaf, 0, 0x10, 0x10][..], &picture.to_be_bytes()].concat();
            out.push(Message {
                kind: kind::AUDIO,
                stream,
                time,
                body: numbered,
            });
        }
        let key = picture % KEY_EVERY == 0;
        let mean = if key {
            pace.key_bytes
        } else {
            pace.key_bytes / 10
        };
        let head = if key { 0x17 } else { 0x27 };
        let composition = u8::try_from(picture % 3 * PICTURE_MS).unwrap_or(0);
        let mut body = vec![head, 1, 0, 0, composition];
        body.extend(picture.to_be_bytes());
        fill(&mut body, mean, &mut dice);
        out.push(Message {
            kind: kind::VIDEO,
            stream,
            time,
            body,
        });
        for part in 0..2 {
            let mut body = vec![0xaf, 1];
            body.extend((picture * 2 + part).to_be_bytes());
            fill(&mut body, 300, &mut dice);
            // Audio may be slightly older than the video before it.
            let time = time
                .wrapping_add(part * 21)
                .wrapping_sub(if picture > 0 { 7 } else { 0 });
            out.push(Message {
                kind: kind::AUDIO,
                stream,
                time,
                body,
            });
        }
        if picture % 10 == 5 {
            let body = amf::bytes(&[Amf::text("onCuePoint"), Amf::Number(picture.into())]);
            out.push(Message {
                kind: kind::DATA,
                stream,
                time,
                body,
            });
        }
        for message in out {
            let as_sent = as_sent(&message);
            send(raw, message, &as_sent)?;
        }
        if leave.load(Ordering::Relaxed) {
            break;
        }
    }
    Ok(())
}

/// Stream properties as viewers receive them.
fn properties(time: u32, stream: u32, number: u32) -> Message {
    let object = Amf::Object(vec![
        ("width".into(), Amf::Number(320.0)),
        ("number".into(), Amf::Number(number.into())),
        ("encoder".into(), Amf::text("lab")),
    ]);
    let body = amf::bytes(&[Amf::text("onMetaData"), object]);
    Message {
        kind: kind::DATA,
        stream,
        time,
        body,
    }
}

/// Stream properties are sent with `@setDataFrame`.
fn as_sent(message: &Message) -> Vec<u8> {
    if class(message) == Class::Properties {
        [
            amf::bytes(&[Amf::text(SET_DATA_FRAME)]),
            message.body.clone(),
        ]
        .concat()
    } else {
        message.body.clone()
    }
}

/// Appends random bytes, up to twice the mean.
fn fill(body: &mut Vec<u8>, mean: u32, dice: &mut u64) {
    let mut throw = || {
        // Marsaglia's xorshift.
        *dice ^= *dice << 13;
        *dice ^= *dice >> 7;
        *dice ^= *dice << 17;
        *dice
    };
    let length = throw() % u64::from(mean * 2);
    for _ in 0..length.div_ceil(8) {
        body.extend_from_slice(&throw().to_be_bytes());
    }
}

fn watch(mut raw: Raw, seen: &Mutex<Seen>) {
    let _bad_socket_shows_below = raw
        .socket()
        .set_read_timeout(Some(Duration::from_secs(120)));
    loop {
        let message = raw.read();
        let mut seen = seen.lock();
        match message {
            Ok(message) if message.is_media() => {
                // `|RtmpSampleAccess` and `NetStream.Data.Start` come from the server.
                let own = message.kind == kind::DATA
                    && matches!(
                        name(&message.body).as_str(),
                        "|RtmpSampleAccess" | "onStatus"
                    );
                if !own {
                    seen.media.push((Instant::now(), message));
                }
            }
            Ok(message) => seen.statuses.extend(message.status()),
            Err(error) if is_timeout(&error) => {
                seen.ended = Some("nothing came for two minutes".into());
                return;
            }
            Err(error) => {
                seen.ended = Some(error.to_string());
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Five video frames after the configuration; the first and the fourth are key frames.
    fn stream() -> Vec<Message> {
        let message = |kind, time, body: &[u8]| Message {
            kind,
            stream: 1,
            time,
            body: body.into(),
        };
        let mut sent = vec![
            properties(0, 1, 0),
            message(kind::VIDEO, 0, &[0x17, 0, 0, 0, 0, 9]),
            message(kind::AUDIO, 0, &[0xaf, 0, 9]),
        ];
        for (number, head) in [(0, 0x17), (1, 0x27), (2, 0x27), (3, 0x17), (4, 0x27)] {
            let time = u32::from(number) * 40;
            sent.push(message(kind::VIDEO, time, &[head, 1, 0, 0, 0, number]));
        }
        sent
    }

    fn verdict(places: &[usize], change: impl Fn(usize, &mut Message)) -> Result<usize, String> {
        let sent = stream();
        let mut got: Vec<Message> = places.iter().map(|place| sent[*place].clone()).collect();
        got.iter_mut()
            .enumerate()
            .for_each(|(number, message)| change(number, message));
        judge(&got.iter().collect::<Vec<_>>(), &sent)
    }

    #[test]
    fn the_judge_accepts_a_join_at_either_key_frame() {
        assert_eq!(verdict(&[0, 1, 2, 3, 4, 5, 6, 7], |_, _| {}), Ok(3));
        assert_eq!(
            verdict(&[1, 2, 0, 6, 7], |_, message| message.time += 1000),
            Ok(6)
        );
    }

    #[test]
    fn the_judge_refuses_a_gap_a_wrong_join_a_changed_byte_and_a_changed_step() {
        assert!(verdict(&[0, 1, 2, 3, 4, 6, 7], |_, _| {}).is_err());
        assert!(verdict(&[0, 1, 2, 4, 5], |_, _| {}).is_err());
        assert!(
            verdict(&[0, 1, 6, 7], |_, _| {}).is_err(),
            "no sound configuration"
        );
        let late = |number, message: &mut Message| message.time += u32::from(number == 4);
        assert!(verdict(&[0, 1, 2, 6, 7], late).is_err());
        let bent = |number, message: &mut Message| {
            if number == 4 {
                message.body.push(0);
            }
        };
        assert!(verdict(&[0, 1, 2, 6, 7], bent).is_err());
    }
}
