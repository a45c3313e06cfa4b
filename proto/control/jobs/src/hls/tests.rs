//! Sources against a simulated web server, in simulated time.
#![allow(clippy::disallowed_methods, reason = "a test needs a first instant")]

mod inserts;
mod playlists;
mod sources;

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use model::{Class, Frame, Kind, MediaTime};
use remux::{audio, ts};

use super::{Action, Cursor, Fault, Response, Source, Url};

/// What a server answers to a path at a time in milliseconds.
trait Server: FnMut(&str, u64) -> Result<Vec<u8>, Fault> {}

impl<F: FnMut(&str, u64) -> Result<Vec<u8>, Fault>> Server for F {}

/// One connection.
#[derive(Debug, Default)]
struct Run {
    /// With the milliseconds at which they were passed on.
    frames: Vec<(u64, Frame)>,
    requests: Vec<String>,
    skips: Vec<String>,
    end: Option<Result<(), Fault>>,
    ended_ms: u64,
}

/// A pull with its connections.
struct Pull {
    zero: Instant,
    now: Instant,
    variant: &'static str,
    cursor: Cursor,
}

impl Pull {
    fn new() -> Self {
        let now = Instant::now();
        Self {
            zero: now,
            now,
            variant: "",
            cursor: Cursor::default(),
        }
    }

    fn ms(&self) -> u64 {
        u64::try_from((self.now - self.zero).as_millis()).unwrap()
    }

    /// Reads `/index.m3u8` until the source ends, or until this time.
    fn run(&mut self, until_ms: u64, mut server: impl Server) -> Run {
        let url = Url::parse("http://example.com/index.m3u8").unwrap();
        let body = server(url.path(), self.ms()).unwrap();
        let mut run = Run::default();
        let mut source =
            match Source::new(&Response { url, body }, self.variant, self.cursor, self.now) {
                Ok(source) => source,
                Err(fault) => {
                    run.end = Some(Err(fault));
                    return run;
                }
            };
        while run.end.is_none() && self.ms() < until_ms {
            match source.poll(self.now) {
                Action::Fetch(request) => {
                    run.requests.push(request.url.path().to_owned());
                    let response = server(request.url.path(), self.ms()).map(|mut body| {
                        if let Some(range) = request.range {
                            body.truncate(range.end.try_into().unwrap());
                            body.drain(..usize::try_from(range.start).unwrap());
                        }
                        let url = request.url;
                        Response { url, body }
                    });
                    source.handle(request.id, response, self.now);
                }
                Action::Frame(frame) => run.frames.push((self.ms(), frame)),
                Action::Skipped(why) => run.skips.push(why),
                Action::Notice(_) | Action::LeftOut(_) => {}
                Action::End(end) => run.end = Some(end),
                Action::Wait(until) => {
                    self.now = until.unwrap().max(self.now + Duration::from_millis(1));
                }
            }
            assert!(source.held() < 1 << 20);
        }
        (self.cursor, run.ended_ms) = (source.cursor(), self.ms());
        run
    }
}

impl Run {
    /// When the frames of a kind were passed on, and their times as the source has written them.
    fn media(&self, kind: Kind) -> Vec<(u64, u64)> {
        let is_media = |it: &&(u64, Frame)| it.1.kind == kind && it.1.class != Class::Config;
        let frames = self.frames.iter().filter(is_media);
        frames
            .map(|(at, frame)| (*at, frame.time.0 - ADDED_MS))
            .collect()
    }

    /// The seconds at which the segments with video have begun.
    fn seconds(&self) -> Vec<u64> {
        let times = self.media(Kind::Video).into_iter().map(|(_, time)| time);
        times
            .filter(|it| it % 1_000 == 0)
            .map(|it| it / 1_000)
            .collect()
    }

    fn fault(&self) -> (&str, &str) {
        let fault = self.end.as_ref().unwrap().as_ref().unwrap_err();
        (fault.code, &fault.text)
    }

    fn count(&self, path: &str) -> usize {
        self.requests.iter().filter(|it| *it == path).count()
    }
}

/// What the writer and the demuxer add to each time.
const ADDED_MS: u64 = 700 + remux::mp4::LEAD_MS.unsigned_abs();

fn corpus(name: &str) -> Vec<u8> {
    std::fs::read(format!(
        "{}/../../fuzz/corpus/{name}",
        env!("CARGO_MANIFEST_DIR")
    ))
    .unwrap()
}

/// A second of MPEG-TS from this time on, with ten frames of each of these kinds.
fn segment_at(ms: u64, kinds: &[Kind]) -> Vec<u8> {
    static VIDEO: std::sync::LazyLock<Vec<Frame>> = std::sync::LazyLock::new(|| {
        let mut reader = ts::Reader::default();
        reader.push(&corpus("mpegts/avc_aac"));
        let frames = std::iter::from_fn(|| reader.poll_frame());
        frames.filter(|it| it.kind == Kind::Video).collect()
    });
    let zero = MediaTime(0);
    let configs = [
        VIDEO[0].clone(),
        audio::config(audio::Codec::Aac, 0, zero, &[0x11, 0x90]),
    ];
    let (mut writer, mut bytes) = (ts::Writer::default(), Vec::new());
    let mut write = |frame: &Frame, ms| {
        if kinds.contains(&frame.kind) {
            writer.write(frame, MediaTime(ms), &mut bytes);
        }
    };
    configs.iter().for_each(|it| write(it, ms));
    for index in 0..10 {
        write(&VIDEO[if index == 0 { 1 } else { 2 }], ms + index * 100);
        write(
            &audio::frame(audio::Codec::Aac, 0, zero, b"audio"),
            ms + index * 100,
        );
    }
    bytes
}

/// The segment of a path such as `/7.ts`, `/v7.ts` or `/a7.ts`, which begins at that second.
fn segment(path: &str) -> Vec<u8> {
    let kinds: &[Kind] = match &path[1..2] {
        "v" => &[Kind::Video],
        "a" => &[Kind::Audio],
        _ => &[Kind::Video, Kind::Audio],
    };
    let second = path.trim_matches(|it: char| !it.is_ascii_digit());
    segment_at(second.parse::<u64>().unwrap() * 1_000, kinds)
}

/// A playlist of the last six segments before `end`.
fn window(prefix: &str, end: u64) -> String {
    let first = end.saturating_sub(6);
    let mut text = format!("#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXT-X-MEDIA-SEQUENCE:{first}\n");
    (first..end).for_each(|it| writeln!(text, "#EXTINF:1,\n{prefix}{it}.ts").unwrap());
    text
}

/// A server whose playlist ends before the segment that `end` names for a time.
fn live(mut end: impl FnMut(u64) -> u64) -> impl Server {
    move |path: &str, ms| match path {
        "/index.m3u8" => Ok(window("", end(ms)).into()),
        _ => Ok(segment(path)),
    }
}

/// A server with a complete playlist, in which each word is a tag or a segment.
fn vod(words: &str) -> impl Server + use<> {
    let lines = words.split(' ').map(|it| match it.starts_with('#') {
        true => format!("{it}\n"),
        false => format!("#EXTINF:1,\n{it}\n"),
    });
    let text = format!("#EXTM3U\n{}#EXT-X-ENDLIST\n", lines.collect::<String>());
    move |path: &str, _| match path {
        "/index.m3u8" => Ok(text.clone().into()),
        "/missing" => Err(Fault::of_status(404)),
        "/page" => Ok(b"<html>".into()),
        _ => Ok(segment(path)),
    }
}

/// Checks that frames were passed on 100 ms apart.
#[track_caller]
fn assert_paced(media: &[(u64, u64)]) {
    for pair in media.windows(2) {
        assert!(
            (70..=130).contains(&(pair[1].0 - pair[0].0)),
            "{pair:?} of {media:?}"
        );
    }
}
