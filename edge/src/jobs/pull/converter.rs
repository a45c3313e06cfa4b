//! The FFmpeg that converts the audio of a pull. Nothing here makes the video wait.

use std::sync::Arc;

use bytes::Bytes;
use flv::file::Tag;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use jobs::memory::Price;
use jobs::wire::Failure;
use tokio::io::AsyncWriteExt as _;
use tokio::process::ChildStdin;
use tokio::sync::mpsc;

use crate::jobs::ffmpeg::{Ffmpeg, Launch, Tags};
use crate::jobs::job::Job;

/// A running FFmpeg. It is killed when this is dropped.
pub(super) struct Converter {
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

impl Converter {
    pub(super) fn start(job: &Job) -> Result<Self, Failure> {
        let launch = Launch {
            permit: job.child_permit("FFmpeg".to_owned(), Price::AUDIO)?,
            has_ceiling: true,
            outputs: 1,
        };
        let arguments = |pipes: &[i32]| jobs::ffmpeg::convert(pipes[0]);
        let (ffmpeg, stdin, mut tags) =
            Ffmpeg::start(&job.context.settings, Arc::default(), launch, arguments)?;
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

    pub(super) fn write(&self, bytes: Bytes) {
        if let Some(input) = &self.input {
            let _is_full = input.try_send(bytes);
        }
    }

    /// Ends the input. FFmpeg then writes the frames that it has kept.
    pub(super) fn finish(&mut self) {
        self.input = None;
    }

    /// FFmpeg's next tag. Cancel safe.
    ///
    /// # Errors
    /// FFmpeg has ended.
    pub(super) async fn next(&mut self) -> Result<Tag, Failure> {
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
