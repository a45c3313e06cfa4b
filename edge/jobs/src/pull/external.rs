//! Lets FFmpeg read a source that Selvage cannot read itself.

use futures_util::stream;
use jobs::endpoint::Endpoint;
use jobs::memory::Price;
use jobs::pull::{Messages, Treatment};
use jobs::wire::Failure;
use model::Frame;
use tokio::io::AsyncWriteExt as _;
use tokio::process::ChildStdin;

use super::Frames;
use crate::ffmpeg::{Ffmpeg, Launch, Tags};
use crate::job::Job;

struct Reader<'a> {
    endpoint: &'a Endpoint,
    ffmpeg: Ffmpeg,
    tags: Tags,
    messages: Messages,
}

/// Treats the audio as the rule says.
pub(super) async fn open<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Frames<'a>, Failure> {
    let audio = Treatment::of(&job.rule.definition, false);
    open_with(job, endpoint, endpoint, audio).await
}

/// FFmpeg opens `source`, and failures name `endpoint`. `audio` is what FFmpeg itself does with the audio.
pub(super) async fn open_with<'a>(
    job: &'a Job,
    endpoint: &'a Endpoint,
    source: &Endpoint,
    audio: Treatment,
) -> Result<Frames<'a>, Failure> {
    let (frames, mut input) = start(job, endpoint, |pipe| {
        jobs::ffmpeg::pull(source, audio, pipe)
    })?;
    let source = jobs::ffmpeg::source(source, &job.stream);
    // If FFmpeg has ended already, reading says why.
    let _ = input.write_all(source.as_bytes()).await;
    Ok(frames)
}

/// Starts an FFmpeg that writes FLV to the pipe which `arguments` is given. Returns its standard input, too.
pub(super) fn start<'a>(
    job: &'a Job,
    endpoint: &'a Endpoint,
    arguments: impl FnOnce(i32) -> Vec<String>,
) -> Result<(Frames<'a>, ChildStdin), Failure> {
    let arguments = |pipes: &[i32]| arguments(pipes[0]);
    let launch = Launch {
        permit: job.child_permit("FFmpeg".to_owned(), Price::PULL)?,
        has_ceiling: true,
        is_nice: true,
        outputs: 1,
    };
    let (ffmpeg, input, mut outputs) = Ffmpeg::start(
        &job.context.settings,
        job.wrong_passphrases.clone(),
        launch,
        arguments,
    )?;
    let reader = Box::new(Reader {
        endpoint,
        ffmpeg,
        tags: outputs.remove(0),
        messages: Messages::default(),
    });
    let frames = stream::try_unfold(
        reader,
        |mut it| async move { Ok(Some((it.next().await?, it))) },
    );
    Ok((Box::pin(frames), input))
}

impl Reader<'_> {
    /// The next frame. FFmpeg ends in the same way whether its source has ended or is lost, so both are failures.
    async fn next(&mut self) -> Result<Frame, Failure> {
        let endpoint = self.endpoint;
        loop {
            let tag = tokio::select! {
                biased;
                refusal = self.ffmpeg.outgrown() => return Err(refusal),
                tag = self.tags.next() => tag?,
            };
            let Some(tag) = tag else {
                return Err(
                    match self.ffmpeg.ended(|text| endpoint.redact(text)).await {
                        Ok(()) => {
                            Failure::new("broken", &format!("{endpoint} has ended the stream"))
                        }
                        Err(it) => Failure::new(&it.code, &format!("{endpoint}: {}", it.message)),
                    },
                );
            };
            let Some(kind) = tag.kind() else { continue };
            if let Some(frame) = self.messages.handle_tag(kind, tag.time, tag.payload) {
                return Ok(frame);
            }
        }
    }
}
