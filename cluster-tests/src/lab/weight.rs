//! Many streams at a time, to measure memory per stream.

use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use super::cadence::Cadence;
use super::raw::amf::Amf;
use super::raw::{self, Raw, kind};

/// Video frames per second, and between two key frames.
const PICTURES: u64 = 30;
const GROUP: u64 = 60;
/// AAC frames per second, approximately.
const SOUNDS: u64 = 43;
/// Bits of audio per second.
const SOUND_BITS: u64 = 64_000;

/// Streams of the same bit rate, published at one edge with a connection each.
#[derive(Debug)]
pub struct Streams {
    publishers: Vec<(Raw, u32)>,
    bits: u64,
    /// Sent intervals of a thirtieth of a second.
    ticks: u64,
}

impl Streams {
    /// Publishes `count` streams of `bits` per second, from `live/weight-0` on.
    ///
    /// # Errors
    /// A connection breaks, or a publish is refused.
    pub fn publish(edge: SocketAddr, count: usize, bits: u64) -> io::Result<Self> {
        Self::publish_as("live", edge, count, bits)
    }

    /// Like [`Self::publish`], with the type that publishers give: `record`, for instance.
    ///
    /// # Errors
    /// A connection breaks, or a publish is refused.
    pub fn publish_as(mode: &str, edge: SocketAddr, count: usize, bits: u64) -> io::Result<Self> {
        let publisher = |number: usize| {
            let mut raw = Raw::connect(edge, "live")?;
            let stream = raw.create_stream()?;
            let args = [Amf::Null, Amf::text(&name(number)), Amf::text(mode)];
            raw.command(stream, "publish", 0.0, &args)?;
            let code = raw.next_status()?;
            if code != "NetStream.Publish.Start" {
                return Err(io::Error::other(code));
            }
            raw.set_chunk_size(60_000)?;
            raw.send(kind::VIDEO, stream, 0, AVC)?;
            raw.send(kind::AUDIO, stream, 0, AAC)?;
            Ok((raw, stream))
        };
        Ok(Self {
            publishers: (0..count).map(publisher).collect::<io::Result<_>>()?,
            bits,
            ticks: 0,
        })
    }

    /// What the server has told each publisher since the last call: the codes of its statuses.
    ///
    /// # Errors
    /// A connection breaks.
    pub fn told(&mut self) -> io::Result<Vec<Vec<String>>> {
        let told = |(raw, _): &mut (Raw, u32)| {
            let mut codes = Vec::new();
            // Publishing does not wait for it, and short messages arrive whole.
            raw.socket().set_nonblocking(true)?;
            loop {
                match raw.read() {
                    Ok(message) => codes.extend(message.status()),
                    Err(error) if raw::is_timeout(&error) => break,
                    Err(error) => return Err(error),
                }
            }
            raw.socket().set_nonblocking(false)?;
            Ok(codes)
        };
        self.publishers.iter_mut().map(told).collect()
    }

    /// Sends this many seconds of every stream, up to `speed` times faster than real time. What
    /// servers keep depends on the streams' timestamps.
    ///
    /// # Errors
    /// A connection breaks.
    pub fn go_on(&mut self, seconds: u64, speed: u32) -> io::Result<()> {
        let delta = (self.bits - SOUND_BITS) / 8 * GROUP / PICTURES / (GROUP + 4);
        let sound = body(&[0xaf, 1], SOUND_BITS / 8 / SOUNDS);
        let picture = body(&[0x27, 1, 0, 0, 0], delta);
        let key = body(&[0x17, 1, 0, 0, 0], 5 * delta);
        let mut cadence = Cadence::every(Duration::from_secs(1) / 30 / speed);
        cadence.tick();
        for _ in 0..seconds * PICTURES {
            let time = u32::try_from(self.ticks * 1000 / PICTURES).map_err(io::Error::other)?;
            let sounds = |ticks: u64| ticks * SOUNDS / PICTURES;
            let due = sounds(self.ticks + 1) - sounds(self.ticks);
            let is_key = self.ticks.is_multiple_of(GROUP);
            for (raw, stream) in &mut self.publishers {
                raw.send(
                    kind::VIDEO,
                    *stream,
                    time,
                    if is_key { &key } else { &picture },
                )?;
                for _ in 0..due {
                    raw.send(kind::AUDIO, *stream, time, &sound)?;
                }
            }
            self.ticks += 1;
            cadence.tick();
        }
        Ok(())
    }
}

/// One viewer per stream, which reads everything and stores nothing.
#[derive(Debug)]
pub struct Audience {
    over: Arc<AtomicBool>,
    received: Arc<AtomicU64>,
    reader: Option<JoinHandle<()>>,
}

impl Audience {
    /// Plays the first `count` streams from an edge.
    ///
    /// # Errors
    /// A connection breaks.
    pub fn watch(edge: SocketAddr, count: usize) -> io::Result<Self> {
        let viewer = |number: usize| {
            let mut raw = Raw::connect(edge, "live")?;
            let stream = raw.create_stream()?;
            raw.play(stream, &name(number))?;
            raw.socket().set_nonblocking(true)?;
            Ok(raw)
        };
        let mut viewers = (0..count).map(viewer).collect::<io::Result<Vec<_>>>()?;
        let over = Arc::new(AtomicBool::new(false));
        let received = Arc::new(AtomicU64::new(0));
        let (ends, counts) = (Arc::clone(&over), Arc::clone(&received));
        let reader = std::thread::spawn(move || {
            let mut sink = vec![0; 1 << 20];
            let mut reads = Cadence::every(Duration::from_millis(10));
            while !ends.load(Ordering::Relaxed) {
                for viewer in &mut viewers {
                    match viewer.socket().read(&mut sink) {
                        Ok(read) => _ = counts.fetch_add(read as u64, Ordering::Relaxed),
                        Err(error) if raw::is_timeout(&error) => {}
                        Err(_) => return,
                    }
                }
                reads.tick();
            }
        });
        Ok(Self {
            over,
            received,
            reader: Some(reader),
        })
    }

    /// Bytes received by all viewers.
    pub fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }
}

impl Drop for Audience {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        if let Some(reader) = self.reader.take() {
            let _it_panicked_and_said_so = reader.join();
        }
    }
}

fn name(number: usize) -> String {
    format!("weight-{number}")
}

fn body(head: &[u8], len: u64) -> Vec<u8> {
    let mut body = head.to_vec();
    body.resize(
        usize::try_from(len).unwrap_or(usize::MAX).max(body.len()),
        0x55,
    );
    body
}

/// A baseline configuration with tiny parameter sets; AAC-LC, 44,100 Hz, stereo.
const AVC: &[u8] = b"\x17\0\0\0\0\x01\x42\xc0\x1f\xff\xe1\0\x04\x67\x42\xc0\x1f\x01\0\x02\x68\xce";
const AAC: &[u8] = b"\xaf\0\x12\x10";
