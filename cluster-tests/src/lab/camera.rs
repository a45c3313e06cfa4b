//! A publisher of H.264 and AAC that fails on request, in the ways of real cameras and encoders.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::cadence::Cadence;
use super::numbered::{CONFIGURATION, FrameId};
use super::raw::{Raw, is_timeout, kind};

/// The duration of an AAC frame at 16 kHz. Each comes with one video frame.
const FRAME_MS: u32 = 64;

/// The AAC sequence header for 16 kHz, mono.
const AUDIO_CONFIGURATION: &[u8] = b"\xaf\0\x14\x08";

/// An AAC frame of silence.
const SILENCE: &[u8] = b"\xaf\x01\x01\x18\x20\x07";

/// What a [`Camera`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It sends both tracks in real time.
    Healthy,
    /// It keeps its connection, and sends nothing.
    Silent,
    /// It sends only audio.
    NoVideo,
    /// It sends only video.
    NoAudio,
    /// All its frames have the same timestamp.
    FrozenClock,
    /// It sends at half the speed.
    Slow,
}

/// Publishes `live/NAME` on its own thread. When it is dropped, its connection breaks without an unpublish.
#[derive(Debug)]
pub struct Camera(Arc<Mutex<State>>);

impl Camera {
    /// Publishes a few kbit/s.
    ///
    /// # Panics
    /// The edge refuses.
    #[must_use]
    #[track_caller]
    pub fn start(edge: SocketAddr, name: &str) -> Self {
        Self::with_bitrate(edge, name, 0)
    }

    /// Fills its video up to so many bits per second.
    ///
    /// # Panics
    /// The edge refuses.
    #[must_use]
    #[track_caller]
    pub fn with_bitrate(edge: SocketAddr, name: &str, bits: u32) -> Self {
        let mut raw = Raw::connect(edge, "live").expect("the edge accepts the camera");
        let stream = raw.create_stream().expect("a message stream");
        let answer = raw.publish(stream, name).expect("an answer to publish");
        assert_eq!(answer, "NetStream.Publish.Start");
        let state = Arc::new(Mutex::new(State::Healthy));
        let shared = Arc::downgrade(&state);
        // A test may kill the edge, so an error only ends the thread.
        std::thread::spawn(move || send(raw, stream, bits / 8 * FRAME_MS / 1_000, &shared));
        Self(state)
    }

    /// Changes what it does, from its next frame on.
    pub fn set(&self, state: State) {
        *self.0.lock() = state;
    }
}

fn send(mut raw: Raw, stream: u32, filler: u32, state: &Weak<Mutex<State>>) -> io::Result<()> {
    raw.set_chunk_size(65_536)?;
    raw.send(kind::VIDEO, stream, 0, CONFIGURATION)?;
    raw.send(kind::AUDIO, stream, 0, AUDIO_CONFIGURATION)?;
    raw.socket()
        .set_read_timeout(Some(Duration::from_millis(1)))?;
    // A NAL unit of the type "filler data".
    let filler = [
        &(filler + 1).to_be_bytes()[..],
        &[12],
        &vec![0xff; filler as usize],
    ]
    .concat();
    let mut cadence = Cadence::every(Duration::from_millis(FRAME_MS.into()));
    let (mut number, mut time) = (0, 0);
    for tick in 0_u64.. {
        cadence.tick();
        let Some(state) = state.upgrade() else {
            break;
        };
        let state = *state.lock();
        // Reading answers pings.
        match raw.next_status() {
            Err(error) if !is_timeout(&error) => return Err(error),
            Ok(_) | Err(_) => {}
        }
        if state == State::Slow && tick % 2 == 0 {
            continue;
        }
        if !matches!(state, State::Silent | State::NoVideo) {
            let body = [&FrameId { session: 0, number }.body(), &filler[..]].concat();
            raw.send(kind::VIDEO, stream, time, &body)?;
            number += 1;
        }
        if !matches!(state, State::Silent | State::NoAudio) {
            raw.send(kind::AUDIO, stream, time, SILENCE)?;
        }
        time += FRAME_MS * u32::from(state != State::FrozenClock);
    }
    Ok(())
}
