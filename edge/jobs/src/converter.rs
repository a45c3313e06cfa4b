//! Drives a [`jobs::pull::Audio`] and its FFmpeg, for pulls, pushes and WebRTC viewers. Nothing here makes the video wait.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use flv::file::Tag;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use jobs::memory::Price;
use jobs::pull::{Audio, AudioAction, Treatment};
use jobs::wire::Failure;
use model::Frame;
use tokio::io::AsyncWriteExt as _;
use tokio::process::ChildStdin;
use tokio::sync::mpsc;

use crate::ffmpeg::{Ffmpeg, Launch, Tags};
use crate::job::Job;

/// Converts the audio among the frames of a stream. Drain [`Self::poll`] after every other call.
pub(super) struct AudioConverter {
    audio: Audio,
    ffmpeg: Option<Converter>,
    failure: Option<Failure>,
    /// FFmpeg was given up because it hung, and the job does not know that yet.
    has_hung: bool,
    /// What the job was last told of [`Audio::is_late`].
    is_late: bool,
}

/// A running FFmpeg. It is killed when this is dropped.
struct Converter {
    input: Option<mpsc::Sender<Bytes>>,
    output: BoxStream<'static, Result<Tag, Failure>>,
}

struct Process {
    ffmpeg: Ffmpeg,
    tags: Tags,
    stdin: Option<ChildStdin>,
    input: mpsc::Receiver<Bytes>,
    unwritten: Bytes,
}

/// Frames that wait for FFmpeg: 10 s of most codecs. Further ones are dropped, and FFmpeg fills their gap.
const WAITING_MAX: usize = 512;

impl AudioConverter {
    pub(super) fn new(treatment: Treatment) -> Self {
        Self {
            audio: Audio::new(treatment, u64::from_be_bytes(client::random_bytes())),
            ffmpeg: None,
            failure: None,
            has_hung: false,
            is_late: false,
        }
    }

    /// Takes the stream's next frame, of any kind. An FFmpeg that hangs is noticed here.
    pub(super) fn push(&mut self, frame: Frame) {
        let now = Instant::now();
        self.has_hung |= self.audio.handle_tick(now);
        self.audio.push(frame, now);
    }

    /// Resolves when FFmpeg has written something, or has ended. Cancel safe.
    pub(super) async fn advance(&mut self) {
        let Some(ffmpeg) = &mut self.ffmpeg else {
            return std::future::pending().await;
        };
        match ffmpeg.next().await {
            Ok(tag) => self.audio.handle_output(tag),
            Err(failure) => self.audio.handle_exit(&failure, Instant::now()),
        }
    }

    /// Ends FFmpeg's input, and waits for the frames that it has kept.
    pub(super) async fn finish(&mut self) {
        if let Some(mut ffmpeg) = self.ffmpeg.take() {
            ffmpeg.finish();
            while let Ok(tag) = ffmpeg.next().await {
                self.audio.handle_output(tag);
            }
        }
    }

    /// The next frame of the result.
    pub(super) fn poll(&mut self, job: &Job) -> Option<Frame> {
        // A job forgets the lag when its state changes, so a lasting lag is repeated.
        if std::mem::replace(&mut self.is_late, self.audio.is_late()) || self.is_late {
            job.set_audio_late(self.is_late);
        }
        loop {
            match self.audio.poll()? {
                AudioAction::Publish(frame) => return Some(frame),
                AudioAction::Start => {
                    self.ffmpeg = None;
                    match Converter::start(job, self.audio.treatment()) {
                        Ok(ffmpeg) => self.ffmpeg = Some(ffmpeg),
                        Err(failure) => self.audio.handle_exit(&failure, Instant::now()),
                    }
                }
                AudioAction::Write(bytes) => {
                    if let Some(ffmpeg) = &self.ffmpeg {
                        ffmpeg.write(bytes);
                    }
                }
                AudioAction::Stop => self.ffmpeg = None,
                AudioAction::Lost(why) => {
                    self.failure.clone_from(&why);
                    job.set_lost_audio(why);
                    if std::mem::take(&mut self.has_hung) {
                        job.note_audio_hang();
                    }
                }
            }
        }
    }

    /// Why the result lacks its audio.
    pub(super) const fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }
}

impl Converter {
    fn start(job: &Job, treatment: Treatment) -> Result<Self, Failure> {
        let launch = Launch {
            permit: job.child_permit("FFmpeg".to_owned(), Price::AUDIO)?,
            has_ceiling: true,
            is_nice: false,
            outputs: 1,
        };
        let arguments = |pipes: &[i32]| jobs::ffmpeg::convert(treatment, pipes[0]);
        let (ffmpeg, stdin, mut tags) =
            Ffmpeg::start(&job.context.settings, Arc::default(), launch, arguments)?;
        if treatment == Treatment::MakeOpus {
            tags[0].expect_opus();
        }
        let (sender, input) = mpsc::channel(WAITING_MAX);
        let process = Box::new(Process {
            ffmpeg,
            tags: tags.remove(0),
            stdin: Some(stdin),
            input,
            unwritten: Bytes::new(),
        });
        let output = stream::try_unfold(process, |mut it| async move {
            Ok(it.next().await?.map(|tag| (tag, it)))
        });
        Ok(Self {
            input: Some(sender),
            output: output.boxed(),
        })
    }

    fn write(&self, bytes: Bytes) {
        if let Some(input) = &self.input {
            let _is_full = input.try_send(bytes);
        }
    }

    /// Ends the input. FFmpeg then writes the frames that it has kept.
    fn finish(&mut self) {
        self.input = None;
    }

    /// FFmpeg's next tag. Cancel safe.
    ///
    /// # Errors
    /// FFmpeg has ended.
    async fn next(&mut self) -> Result<Tag, Failure> {
        let next = self.output.next().await;
        next.unwrap_or_else(|| Err(Failure::new("ffmpeg", "FFmpeg has ended")))
    }
}

impl Process {
    async fn next(&mut self) -> Result<Option<Tag>, Failure> {
        loop {
            let feed = async {
                let Some(stdin) = &mut self.stdin else {
                    return std::future::pending().await;
                };
                loop {
                    if stdin.write_all_buf(&mut self.unwritten).await.is_err() {
                        return;
                    }
                    let Some(next) = self.input.recv().await else {
                        return;
                    };
                    self.unwritten = next;
                }
            };
            tokio::select! {
                refusal = self.ffmpeg.outgrown() => return Err(refusal),
                // If FFmpeg has ended, its output says why.
                () = feed => self.stdin = None,
                tag = self.tags.next() => return match tag? {
                    Some(tag) => Ok(Some(tag)),
                    None => self.ffmpeg.ended(str::to_owned).await.map(|()| None),
                },
            }
        }
    }
}
