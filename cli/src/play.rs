//! `selvage play`: plays a stream into an FLV file, or only measures it.

mod flv_file;
mod recording;

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use amf::Value;
use client::{Arrival, Ended, GroupSpec, Item, Options, Player};
use flv::file::Writer;
use tokio::time::timeout_at;

use self::flv_file::{FlvFile, Written};
use self::recording::{Placed, Recording};
use crate::group::GroupStream;
use crate::progress::{Progress, clock};
use crate::remote::{Remote, name, seconds, tell_fallback};
use cli_exit::{self as exit, Failure};

/// Play a stream, or record it to an FLV file.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = exit::HELP)]
pub(crate) struct Flags {
    #[command(flatten)]
    remote: Remote,
    /// FLV file to write; - is standard output.
    #[arg(short, value_name = "FILE.flv")]
    output: Option<PathBuf>,
    /// Stop this many seconds after the first message.
    #[arg(long, value_name = "S", value_parser = seconds)]
    duration: Option<Duration>,
    /// Give up after this many seconds without a message.
    #[arg(long, value_name = "S", default_value = "30", value_parser = seconds)]
    timeout: Duration,
    /// Wait this many seconds for the return of a publisher that has left.
    #[arg(long, value_name = "S", default_value = "5", value_parser = seconds)]
    linger: Duration,
    /// Play a stream from the members of a group. The server only introduces them; with rtmfp:STREAM there is none.
    #[arg(long, value_name = "GROUPSPEC")]
    group: Option<GroupSpec>,
}

/// Where the stream comes from.
enum From {
    Server(Box<Player>),
    Group(Box<GroupStream>),
}

impl From {
    async fn next(&mut self) -> Result<Item, Failure> {
        match self {
            Self::Server(player) => Ok(player.next().await?),
            Self::Group(stream) => stream.next().await,
        }
    }
}

/// Silence at the beginning after which the command says that it waits. A server sends a stream's
/// backlog at once.
const SILENCE: Duration = Duration::from_millis(1500);

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run_traced(run(flags))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let target = flags.remote.target()?;
    let mut from = if let Some(group) = &flags.group {
        let options = flags.remote.options(Options::player())?;
        From::Group(Box::new(GroupStream::play(group, &target, &options).await?))
    } else {
        let options = flags.remote.options(Options::player().following())?;
        let mut player = Player::open(&target, &options).await?;
        tell_fallback(player.connection(), flags.remote.quiet);
        From::Server(Box::new(player))
    };
    let now = Instant::now();
    let mut playback = Playback {
        stream: name(&target),
        recording: Recording::new(),
        progress: Progress::new(now, flags.remote.quiet),
        sink: Sink::open(flags.output.as_deref())?,
        quiet_since: now,
        hint: Some(now + SILENCE),
        stop: None,
        left: false,
    };
    let outcome = tokio::select! {
        outcome = playback.receive(flags, &mut from) => outcome,
        interrupted = exit::interrupted() => interrupted,
    };
    // The file is completed in any case.
    let finished = playback.finish();
    match outcome {
        Ok(()) => {
            // Everything has been received, so the result of closing does not matter.
            match from {
                From::Server(player) => {
                    let _ = player.close().await;
                }
                From::Group(mut stream) => {
                    if let Some(ways) = stream.ways().await {
                        playback.progress.say(&ways);
                    }
                    let _ = stream.close().await;
                }
            }
            finished
        }
        Err(failure) => {
            if let From::Server(player) = from {
                player.close_abruptly();
            }
            Err(failure)
        }
    }
}

/// A stream while it is played.
struct Playback {
    /// Its name for messages.
    stream: String,
    recording: Recording,
    progress: Progress,
    sink: Sink,
    /// The last message or change of the publisher.
    quiet_since: Instant,
    /// When to print that there is no publisher.
    hint: Option<Instant>,
    /// The end of the requested duration.
    stop: Option<Instant>,
    /// The publisher has left and may return.
    left: bool,
}

impl Playback {
    async fn receive(&mut self, flags: &Flags, from: &mut From) -> Result<(), Failure> {
        loop {
            let patience = if self.left {
                flags.linger
            } else {
                flags.timeout
            };
            let give_up = self.quiet_since + patience;
            let until = self.stop.map_or(give_up, |stop| stop.min(give_up));
            let wake = self.hint.map_or(until, |hint| hint.min(until));
            let Ok(item) = timeout_at(wake.into(), from.next()).await else {
                if wake < until {
                    self.hint = None;
                    let stream = &self.stream;
                    self.progress
                        .say(&format!("waiting: {stream} is not being published"));
                    continue;
                }
                return self.timed_out(patience);
            };
            let is_done = match item? {
                Item::Message(arrival) => self.handle_message(flags, arrival)?,
                Item::Status(status) => {
                    self.handle_status(flags, &status.code);
                    false
                }
                Item::Ended(Ended::Complete) => true,
                Item::Ended(Ended::Failed(code)) => return Err(Failure::Ended(code)),
            };
            if is_done {
                return Ok(());
            }
        }
    }

    /// The result after the requested duration, or after silence.
    fn timed_out(&self, patience: Duration) -> Result<(), Failure> {
        let (stream, seconds) = (self.stream.clone(), patience.as_secs_f64());
        match self.stop {
            Some(stop) if stop <= Instant::now() => Ok(()),
            _ if self.left => Ok(()),
            None if !self.recording.has_begun() => Err(Failure::NoStream { stream, seconds }),
            _ => Err(Failure::Ended(format!(
                "nothing was received of {stream} for {seconds} s"
            ))),
        }
    }

    /// Records a message. True if the recording is complete.
    fn handle_message(&mut self, flags: &Flags, arrival: Arrival) -> Result<bool, Failure> {
        let Arrival { message, at } = arrival;
        let Some(placed) = self.recording.place(&message, at) else {
            return Ok(false);
        };
        // In RTMFP the last video frames may arrive after the status that the publisher has left,
        // so only a status ends that state.
        self.quiet_since = at;
        if let Some(duration) = flags.duration {
            let stop = *self.stop.get_or_insert(at + duration);
            if at >= stop {
                return Ok(true);
            }
        }
        if !self.sink.has_begun {
            self.hint = None;
            self.progress.say(&format!("playing {}", self.stream));
        }
        match self.write(placed, at) {
            // The reader of the pipe has closed it and needs no more.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(true),
            written => written
                .map(|()| false)
                .map_err(|source| self.sink.failed(source)),
        }
    }

    fn handle_status(&mut self, flags: &Flags, code: &str) {
        let stream = &self.stream;
        match code {
            "NetStream.Play.UnpublishNotify" => {
                let wait = flags.linger.as_secs_f64();
                self.progress.say(&format!(
                    "the publisher of {stream} has left; waiting {wait} s for it to return"
                ));
                self.quiet_since = Instant::now();
                self.left = true;
            }
            "NetStream.Play.PublishNotify" => {
                if self.left {
                    self.progress
                        .say(&format!("the publisher of {stream} is back"));
                }
                self.quiet_since = Instant::now();
                self.left = false;
            }
            _ => {}
        }
    }

    fn write(&mut self, placed: Placed, at: Instant) -> io::Result<()> {
        if let Placed::Tag { time, payload, .. } = &placed {
            self.progress.count(at, *time, payload.len());
        }
        self.sink.write(placed, self.recording.length(), at)
    }

    fn finish(&mut self) -> Result<(), Failure> {
        let size = match self.sink.finish() {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => None,
            size => size.map_err(|source| self.sink.failed(source))?,
        };
        if let Some(size) = size {
            let length = clock(self.recording.length());
            let (stream, path) = (&self.stream, &self.sink.path);
            self.progress.say(&format!(
                "wrote {length} of {stream} to {path}, {size} bytes"
            ));
        }
        Ok(())
    }
}

/// The destination of the recording.
struct Sink {
    path: String,
    to: To,
    has_begun: bool,
}

enum To {
    /// Nothing is written.
    Nowhere,
    /// A file that keeps its old content until the first message.
    Untouched {
        file: File,
        is_new: bool,
    },
    File(Box<FlvFile>),
    /// A pipe or device, which cannot be rewritten.
    Stream(Box<dyn Write>),
}

impl Sink {
    fn open(path: Option<&Path>) -> Result<Self, Failure> {
        let name = path.map_or_else(String::new, |path| path.display().to_string());
        let to = match path {
            None => Ok(To::Nowhere),
            Some(path) if path.as_os_str() == "-" => Ok(To::Stream(Box::new(io::stdout()))),
            Some(path) => open(path),
        };
        match to {
            Ok(to) => Ok(Self {
                path: name,
                to,
                has_begun: false,
            }),
            Err(source) => Err(Failure::File { path: name, source }),
        }
    }

    fn write(&mut self, placed: Placed, length: model::MediaTime, now: Instant) -> io::Result<()> {
        if !self.has_begun {
            self.has_begun = true;
            self.to = match std::mem::replace(&mut self.to, To::Nowhere) {
                To::Untouched { file, .. } => To::File(Box::new(FlvFile::begin(file, now)?)),
                To::Stream(mut out) => {
                    // Which kinds will follow is unknown. Players accept a header that announces
                    // both.
                    out.write_all(&Writer::header(true, true))?;
                    To::Stream(out)
                }
                to @ (To::Nowhere | To::File(_)) => to,
            };
        }
        match (&mut self.to, placed) {
            (To::Nowhere | To::Untouched { .. }, _) => Ok(()),
            (To::File(file), Placed::Metadata(fields)) => {
                file.describe(fields);
                Ok(())
            }
            (
                To::File(file),
                Placed::Tag {
                    type_id,
                    time,
                    payload,
                    is_key,
                },
            ) => {
                let written = Written {
                    type_id,
                    time,
                    payload: &payload,
                    is_key,
                    length,
                };
                file.write(&written, now)
            }
            (To::Stream(out), Placed::Metadata(fields)) => {
                let values = ["onMetaData".into(), Value::ecma_array(fields)];
                let payload = amf::amf0::write_all(&values).map_err(io::Error::other)?;
                // Players take it for a subtitle at any other time.
                let tag = Writer::tag(18, 0, &payload).map_err(io::Error::other)?;
                out.write_all(&tag)
            }
            (
                To::Stream(out),
                Placed::Tag {
                    type_id,
                    time,
                    payload,
                    ..
                },
            ) => {
                let around = Writer::around(type_id, time.wire(), payload.len());
                let (front, back) = around.map_err(io::Error::other)?;
                out.write_all(&front)?;
                out.write_all(&payload)?;
                out.write_all(&back)
            }
        }
    }

    fn failed(&self, source: io::Error) -> Failure {
        Failure::file(self.path.clone(), source)
    }

    /// Writes the rest. Returns the size of a file that was written.
    fn finish(&mut self) -> io::Result<Option<u64>> {
        match std::mem::replace(&mut self.to, To::Nowhere) {
            To::Nowhere => Ok(None),
            To::Untouched { is_new, .. } => {
                if is_new {
                    std::fs::remove_file(&self.path)?;
                }
                Ok(None)
            }
            To::File(file) => file.finish().map(Some),
            To::Stream(mut out) => out.flush().map(|()| None),
        }
    }
}

fn open(path: &Path) -> io::Result<To> {
    let mut options = File::options();
    options.write(true);
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        // A pipe or a device. Opening a folder fails.
        return Ok(To::Stream(Box::new(options.open(path)?)));
    }
    let mut both = options.clone();
    both.read(true);
    match both.clone().create_new(true).open(path) {
        Ok(file) => Ok(To::Untouched { file, is_new: true }),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(To::Untouched {
            // The file may be write-only.
            file: both.open(path).or_else(|_| options.open(path))?,
            is_new: false,
        }),
        Err(error) => Err(error),
    }
}
