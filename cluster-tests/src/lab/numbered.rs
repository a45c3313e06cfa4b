//! Small H.264 streams in which each frame has its session and its number as text.
//!
//! [`frames_in`] finds that text in RTMP messages, FLV files and MP4 segments alike, so one check serves viewers,
//! recordings, HLS and the disks of origins.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::cadence::Cadence;
use super::http;
use super::live::Viewer;
use super::raw::amf::Amf;
use super::raw::{Raw, is_timeout, kind};
use super::until::{SOON, until, until_some};

/// Frames per second, and from one key frame to the next.
pub const RATE: u32 = 10;

/// The length of a session of [`record`]. Edges and origins buffer more, so it can be sent at once.
pub const SHORT: u32 = 3 * RATE;

const FRAME_MS: u32 = 1_000 / RATE;

const MARK: &str = "frame ";

/// The AVC sequence header of a baseline stream of 320 × 180 pixels.
pub(super) const CONFIGURATION: &[u8] =
    b"\x17\0\0\0\0\x01\x42\xc0\x0c\xff\xe1\0\x17\x67\x42\xc0\x0c\xda\x05\x06\x7e\x7c\x04\x40\0\0\
    \x03\0\x40\0\0\x0c\x83\xc5\x0a\xa8\x01\0\x04\x68\xce\x0f\xc8";

/// Identifies a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FrameId {
    /// The publish. A test gives each one its own number.
    pub session: u32,
    /// Counts from 0 in each session.
    pub number: u32,
}

impl FrameId {
    /// The body of its video message.
    pub(super) fn body(self) -> Vec<u8> {
        let is_key = self.number.is_multiple_of(RATE);
        let (head, unit) = if is_key { (0x17, 0x65) } else { (0x27, 0x41) };
        let text = format!("{MARK}{} {};", self.session, self.number);
        let length = u8::try_from(1 + text.len()).expect("a short text");
        [&[head, 1, 0, 0, 0, 0, 0, 0, length, unit], text.as_bytes()].concat()
    }
}

/// The first `count` frames of a session.
#[must_use]
pub fn frames_of(session: u32, count: u32) -> Vec<FrameId> {
    (0..count)
        .map(|number| FrameId { session, number })
        .collect()
}

/// The frames in a message or a file, in order.
#[must_use]
pub fn frames_in(bytes: &[u8]) -> Vec<FrameId> {
    let parse = |rest: &str| {
        let (session, number) = rest.split_once(';')?.0.split_once(' ')?;
        Some(FrameId {
            session: session.parse().ok()?,
            number: number.parse().ok()?,
        })
    };
    let text = String::from_utf8_lossy(bytes);
    text.split(MARK).skip(1).filter_map(parse).collect()
}

/// The frames that a viewer has received.
#[must_use]
pub fn watched(viewer: &Viewer) -> Vec<FrameId> {
    viewer.look(|seen| {
        let messages = seen.media.iter();
        messages.flat_map(|(_, it)| frames_in(&it.body)).collect()
    })
}

/// The frames in all FLV files below a folder. Files may disappear meanwhile.
#[must_use]
pub fn frames_below(folder: &Path) -> BTreeSet<FrameId> {
    let mut frames = BTreeSet::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            frames.extend(frames_below(&path));
        } else if path.extension().is_some_and(|it| it == "flv") {
            frames.extend(frames_in(&std::fs::read(path).unwrap_or_default()));
        }
    }
    frames
}

/// Checks that each frame is in at least two of these folders.
///
/// # Errors
/// The frames that are not.
pub fn has_two_copies(folders: &[PathBuf], frames: &[FrameId]) -> Result<(), String> {
    let disks: Vec<_> = folders.iter().map(|it| frames_below(it)).collect();
    let copies = |frame: &FrameId| disks.iter().filter(|disk| disk.contains(frame)).count();
    let single: Vec<FrameId> = frames.iter().copied().filter(|it| copies(it) < 2).collect();
    match single.is_empty() {
        true => Ok(()),
        false => Err(format!("fewer than two copies of {}", describe(&single))),
    }
}

/// Checks that no file in these folders has a frame of this session.
///
/// # Errors
/// A folder that has one.
pub fn has_no_copy(folders: &[PathBuf], session: u32) -> Result<(), String> {
    let has_it = |folder: &&PathBuf| frames_below(folder).iter().any(|it| it.session == session);
    match folders.iter().find(has_it) {
        Some(folder) => Err(format!("session {session} is in {}", folder.display())),
        None => Ok(()),
    }
}

/// Downloads the recording of `live/NAME` from an edge.
///
/// # Errors
/// The edge does not serve it.
pub fn recorded(edge: SocketAddr, name: &str) -> io::Result<Vec<FrameId>> {
    let file = http::get_bytes(edge, &format!("/recordings/live/{name}.flv"))?;
    Ok(frames_in(&file))
}

/// Checks that an edge serves the recording of `live/NAME` with exactly these frames.
///
/// # Errors
/// What it serves instead.
pub fn has_frames(edge: SocketAddr, name: &str, expected: &[FrameId]) -> Result<(), String> {
    let found = recorded(edge, name).map_err(|error| format!("recording {name}: {error}"))?;
    if found == expected {
        return Ok(());
    }
    let (found, expected) = (describe(&found), describe(expected));
    Err(format!("recording {name} has {found}; expected {expected}"))
}

/// Frames as runs of consecutive numbers, for messages: `session 1: 0..50, session 1: 62..90`.
#[must_use]
pub fn describe(frames: &[FrameId]) -> String {
    let mut text = String::new();
    let runs = frames.chunk_by(|a, b| a.session == b.session && a.number + 1 == b.number);
    for run in runs {
        let (session, from) = (run[0].session, run[0].number);
        let comma = if text.is_empty() { "" } else { ", " };
        let end = run[run.len() - 1].number + 1;
        let _to_a_string = write!(text, "{comma}session {session}: {from}..{end}");
    }
    if text.is_empty() {
        text.push_str("no frames");
    }
    text
}

/// An FLV file with the first `count` frames of a session.
///
/// # Panics
/// The frames last longer than four hours.
#[must_use]
pub fn flv(session: u32, count: u32) -> Vec<u8> {
    let mut file = b"FLV\x01\x01\0\0\0\x09\0\0\0\0".to_vec();
    let frames = frames_of(session, count).into_iter();
    let frames = frames.map(|frame| (frame.number * FRAME_MS, frame.body()));
    for (time, body) in [(0, CONFIGURATION.to_vec())].into_iter().chain(frames) {
        assert!(time < 1 << 24, "the timestamp needs its fourth byte");
        let length = u32::try_from(body.len()).expect("a short frame");
        file.push(kind::VIDEO);
        file.extend(&length.to_be_bytes()[1..]);
        file.extend(&time.to_be_bytes()[1..]);
        file.extend([0; 4]);
        file.extend(body);
        file.extend((length + 11).to_be_bytes());
    }
    file
}

/// Publishes a session of [`SHORT`] frames at once. `mode` is `record` or `append`.
///
/// # Panics
/// The edge refuses, or ends the publish.
#[track_caller]
pub fn record(edge: SocketAddr, name: &str, mode: &str, session: u32) {
    let encoder = Encoder::spawn(edge, name, mode, session, Some(SHORT));
    until("the session is published", SOON, || encoder.end().is_some());
    assert_eq!(encoder.end(), Some(End::Finished), "{encoder}");
}

/// A publisher of `live/NAME` that sends frames only when it is told to, and then at once. Dropping it breaks its connection.
#[derive(Debug)]
pub struct Manual {
    raw: Raw,
    stream: u32,
    /// Frames sent so far.
    count: u32,
}

impl Manual {
    /// Publishes, or stands by.
    ///
    /// # Panics
    /// The edge refuses.
    #[must_use]
    #[track_caller]
    pub fn publish(edge: SocketAddr, name: &str) -> Self {
        let mut raw = Raw::connect(edge, "live").expect("the edge takes a publisher");
        let stream = raw.create_stream().expect("the edge gives a stream");
        assert_eq!(
            raw.publish(stream, name).expect("the edge answers"),
            "NetStream.Publish.Start"
        );
        raw.send(kind::VIDEO, stream, 0, CONFIGURATION)
            .expect("the edge reads");
        Self {
            raw,
            stream,
            count: 0,
        }
    }

    /// Sends these frames of a session.
    ///
    /// # Panics
    /// The connection is broken.
    #[track_caller]
    pub fn send(&mut self, session: u32, numbers: Range<u32>) {
        for number in numbers {
            let (time, body) = (self.count * FRAME_MS, FrameId { session, number }.body());
            self.raw
                .send(kind::VIDEO, self.stream, time, &body)
                .expect("the edge reads");
            self.count += 1;
        }
    }

    /// Ends the publish with `closeStream`.
    ///
    /// # Panics
    /// The edge does not confirm that.
    #[track_caller]
    pub fn finish(mut self) {
        self.raw
            .command(self.stream, "closeStream", 0.0, &[Amf::Null])
            .expect("the edge reads");
        while self.raw.next_status().expect("the edge answers") != "NetStream.Unpublish.Success" {}
    }
}

/// A publisher of `live/NAME` on its own thread. It sends in real time, and never connects again.
#[derive(Debug)]
pub struct Encoder {
    /// The edge.
    pub edge: SocketAddr,
    /// The name of the stream.
    pub name: String,
    /// The session of its frames.
    pub session: u32,
    state: Arc<Mutex<State>>,
}

/// How a publish has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The encoder ended it, and the edge confirmed that.
    Finished,
    /// The edge answered `publish` with this code.
    Refused(String),
    /// The edge ended the running publish with this code.
    Evicted(String),
    /// The connection failed.
    Disconnected(String),
}

#[derive(Debug, Default)]
struct State {
    /// When each frame was sent.
    sent: Vec<Instant>,
    statuses: Vec<String>,
    end: Option<End>,
    is_silent: bool,
    is_reordered: bool,
    should_finish: bool,
    should_confirm: bool,
    /// How many frames the edge had read at the last confirmation.
    confirmed: u32,
}

impl Encoder {
    /// Begins to publish, and returns before the edge has answered. `mode` is `live`, `record` or `append`.
    #[must_use]
    pub fn start(edge: SocketAddr, name: &str, mode: &str, session: u32) -> Self {
        Self::spawn(edge, name, mode, session, None)
    }

    /// From now on, some frames are shown after later ones, as in video with B-frames.
    pub fn reorder(&self) {
        self.state.lock().is_reordered = true;
    }

    /// With `burst`, it sends that many frames at once and finishes.
    fn spawn(edge: SocketAddr, name: &str, mode: &str, session: u32, burst: Option<u32>) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let args = [Amf::Null, Amf::text(name), Amf::text(mode)];
        std::thread::spawn(move || {
            let end = publish(edge, &args, session, burst, &shared);
            let end = end.unwrap_or_else(|error| End::Disconnected(error.to_string()));
            shared.lock().end = Some(end);
        });
        Self {
            edge,
            name: name.to_owned(),
            session,
            state,
        }
    }

    /// The number of frames sent so far.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.sent_since(None).end
    }

    /// The frames sent so far.
    #[must_use]
    pub fn frames(&self) -> Vec<FrameId> {
        frames_of(self.session, self.count())
    }

    /// Whether this is one of its frames, and was sent after `time`.
    #[must_use]
    pub fn sent_after(&self, frame: FrameId, time: Instant) -> bool {
        frame.session == self.session && self.sent_since(Some(time)).contains(&frame.number)
    }

    fn sent_since(&self, time: Option<Instant>) -> Range<u32> {
        let sent = &self.state.lock().sent;
        let number = |index: usize| u32::try_from(index).unwrap_or(u32::MAX);
        number(sent.partition_point(|sent| Some(*sent) < time))..number(sent.len())
    }

    /// Whether the edge has accepted the publish, and it has not ended.
    #[must_use]
    pub fn is_publishing(&self) -> bool {
        let state = self.state.lock();
        !state.sent.is_empty() && state.end.is_none()
    }

    /// Whether it received a status with this code.
    #[must_use]
    pub fn was_told(&self, code: &str) -> bool {
        self.state.lock().statuses.iter().any(|told| told == code)
    }

    /// How the publish has ended, if it has.
    #[must_use]
    pub fn end(&self) -> Option<End> {
        self.state.lock().end.clone()
    }

    /// Waits until it has sent this many further frames.
    ///
    /// # Panics
    /// The publish ends before.
    #[track_caller]
    pub fn go_on(&self, frames: u32) {
        let goal = self.count() + frames;
        until("the encoder has sent more frames", SOON, || {
            assert_eq!(self.end(), None, "{self}");
            self.count() >= goal
        });
    }

    /// Makes a call and waits for its answer. Returns how many frames the edge has certainly read, or `None` if the publish has ended.
    ///
    /// # Panics
    /// The edge does not answer.
    #[track_caller]
    pub fn confirm(&self) -> Option<u32> {
        self.state.lock().should_confirm = true;
        until_some("the edge has read the frames", SOON * 2, || {
            let state = self.state.lock();
            let is_over = state.end.is_some();
            (is_over || !state.should_confirm).then_some((!is_over).then_some(state.confirmed))
        })
    }

    /// Sends no further frame, and keeps the publish open. Returns the last frame.
    pub fn stop_sending(&self) -> Option<FrameId> {
        self.state.lock().is_silent = true;
        self.frames().pop()
    }

    /// Ends the publish with `closeStream` unless it has ended, and returns how it has ended.
    ///
    /// # Panics
    /// The edge does not answer.
    #[track_caller]
    pub fn finish(&self) -> End {
        self.state.lock().should_finish = true;
        until_some("the publish has ended", SOON * 2, || self.end())
    }
}

impl Drop for Encoder {
    fn drop(&mut self) {
        self.state.lock().should_finish = true;
    }
}

impl fmt::Display for Encoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "session {} of {}", self.session, self.name)
    }
}

fn publish(
    edge: SocketAddr,
    args: &[Amf],
    session: u32,
    burst: Option<u32>,
    state: &Mutex<State>,
) -> io::Result<End> {
    let mut raw = Raw::connect(edge, "live")?;
    let stream = raw.create_stream()?;
    raw.command(stream, "publish", 0.0, args)?;
    let answer = raw.next_status()?;
    if answer != "NetStream.Publish.Start" {
        return Ok(End::Refused(answer));
    }
    raw.send(kind::VIDEO, stream, 0, CONFIGURATION)?;
    // The same thread sends frames and reads statuses.
    raw.socket()
        .set_read_timeout(Some(Duration::from_millis(1)))?;
    let mut cadence = Cadence::every(Duration::from_millis(FRAME_MS.into()));
    for number in 0..burst.unwrap_or(u32::MAX) {
        if burst.is_none() {
            cadence.tick();
        }
        match raw.next_status() {
            Ok(code) if code.starts_with("NetStream.Record.") => state.lock().statuses.push(code),
            Ok(code) => return Ok(End::Evicted(code)),
            Err(error) if is_timeout(&error) => {}
            Err(error) => return Err(error),
        }
        if state.lock().should_confirm {
            raw.socket().set_read_timeout(Some(SOON))?;
            raw.call(0, "releaseStream", &[Amf::Null, Amf::text("another")])?;
            raw.socket()
                .set_read_timeout(Some(Duration::from_millis(1)))?;
            let mut state = state.lock();
            (state.should_confirm, state.confirmed) = (false, number);
        }
        let mut state = state.lock();
        if state.should_finish {
            break;
        }
        if state.is_silent {
            continue;
        }
        // Noted first, so that no viewer has a frame that the test does not know.
        state.sent.push(Instant::now());
        let mut body = FrameId { session, number }.body();
        if state.is_reordered && number % RATE == 1 {
            // The low byte of the composition time.
            body[4] = 150;
        }
        drop(state);
        raw.send(kind::VIDEO, stream, number * FRAME_MS, &body)?;
    }
    raw.socket().set_read_timeout(Some(SOON))?;
    raw.command(stream, "closeStream", 0.0, &[Amf::Null])?;
    while raw.next_status()? != "NetStream.Unpublish.Success" {}
    Ok(End::Finished)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_found_in_a_file_and_described_as_runs() {
        let mut frames = frames_in(&[flv(1, 12), flv(2, 3)].concat());
        assert_eq!(frames, [frames_of(1, 12), frames_of(2, 3)].concat());
        frames.remove(5);
        let expected = "session 1: 0..5, session 1: 6..12, session 2: 0..3";
        assert_eq!(describe(&frames), expected);
    }
}
