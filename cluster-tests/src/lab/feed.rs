//! A publisher that sends an FLV file step by step, so that a test can act at a certain frame.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::cadence::Cadence;
use super::netstream::{NetStream, is_picture};
use super::raw::Message;
use super::raw::amf::Amf;

/// The duration of a video frame.
const FRAME: Duration = Duration::from_millis(40);

/// An edge begins at most one segment of 2 s per second, so a faster stream has longer segments.
const SPEED: u32 = 2;

/// How far the stream may be ahead of the clock. At 10 s, an edge resets the dates of segments.
const AHEAD_MAX: Duration = Duration::from_secs(8);

/// See the [module](self).
#[derive(Debug)]
pub struct Feed {
    publisher: NetStream,
    rest: std::vec::IntoIter<Message>,
    sent: usize,
    /// The schedule of the stream in real time, from [`AHEAD_MAX`] on.
    real_time: Cadence,
}

impl Feed {
    /// Publishes `live/NAME`, and sends nothing yet.
    ///
    /// # Panics
    /// The edge refuses, or the file is missing.
    #[track_caller]
    pub fn publish(edge: SocketAddr, name: &str, file: &Path) -> Self {
        let mut publisher = NetStream::connect(edge);
        publisher.say("publish", &[Amf::text(name), Amf::text("live")]);
        publisher.until("Publish.Start");
        publisher
            .raw
            .set_chunk_size(60_000)
            .expect("the edge reads");
        let file = std::fs::read(file).expect("the file exists");
        Self {
            publisher,
            rest: tags(&file).into_iter(),
            sent: 0,
            real_time: Cadence::every(FRAME),
        }
    }

    /// Sends the next video frames with their audio, or fewer at the end of the file. Returns how
    /// many it has sent.
    ///
    /// # Panics
    /// The connection is closed.
    #[track_caller]
    pub fn send(&mut self, frames: usize) -> usize {
        let (before, mut cadence) = (self.sent, Cadence::every(FRAME / SPEED));
        while self.sent - before < frames
            && let Some(tag) = self.rest.next()
        {
            if is_picture(&tag) {
                cadence.tick();
                self.sent += 1;
                if self.sent as u128 * FRAME.as_millis() > AHEAD_MAX.as_millis() {
                    self.real_time.tick();
                }
            }
            let NetStream { raw, stream } = &mut self.publisher;
            raw.send(tag.kind, *stream, tag.time, &tag.body)
                .expect("the edge reads");
        }
        self.sent - before
    }

    /// The number of video frames sent so far.
    #[must_use]
    pub fn sent(&self) -> usize {
        self.sent
    }

    /// Sends the rest of the file, and ends the stream.
    ///
    /// # Panics
    /// The connection is closed.
    #[track_caller]
    pub fn finish(mut self) {
        self.send(usize::MAX);
        self.publisher.say("closeStream", &[]);
        self.publisher.until("Unpublish.Success");
    }
}

/// The tags of an FLV file.
///
/// # Panics
/// The file is truncated.
#[must_use]
pub fn tags(file: &[u8]) -> Vec<Message> {
    let (mut rest, mut tags) = (&file[13..], Vec::new());
    while let Some((head, after)) = rest.split_first_chunk::<11>() {
        let [kind, a, b, c, d, e, f, high, ..] = *head;
        let len = u32::from_be_bytes([0, a, b, c]) as usize;
        let time = u32::from_be_bytes([high, d, e, f]);
        let body = after[..len].to_vec();
        tags.push(Message {
            kind,
            stream: 0,
            time,
            body,
        });
        rest = &after[len + 4..];
    }
    tags
}

/// The bodies of the video frames in an FLV file with H.264.
#[must_use]
pub fn video_frames(file: &[u8]) -> Vec<Vec<u8>> {
    let frames = tags(file).into_iter().filter(is_picture);
    frames.map(|frame| frame.body).collect()
}
