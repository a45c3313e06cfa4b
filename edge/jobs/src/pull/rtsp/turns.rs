//! Gives Selvage's own reader and FFmpeg their turns at a camera, as [`Readers`] decides.

use std::time::{Duration, Instant};

use futures_util::stream::{self, StreamExt as _};
use jobs::endpoint::{Endpoint, Scheme};
use jobs::pull::{CameraSession, End, Obstacle, Reader, Readers, Treatment};
use jobs::wire::Failure;
use model::{Frame, Kind};
use parking_lot::MutexGuard;
use segment::timeline::is_media;
use tokio::time::timeout;

use super::{Frames, WITHOUT_AUDIO, natively, proxy};
use crate::job::Job;

/// How long FFmpeg may take for its first output before the source is read in another way. FFmpeg writes nothing while it
/// waits for audio to convert.
const FFMPEG_BEGINS: Duration = Duration::from_secs(6);

/// After a slower failure the other reader waits for the next attempt, since this one has too little time left.
const FAST_FAILURE: Duration = Duration::from_secs(3);

/// One URL of a job.
#[derive(Clone, Copy)]
pub(super) struct Camera<'a> {
    pub(super) job: &'a Job,
    pub(super) endpoint: &'a Endpoint,
}

/// One session, whose end is reported when this is dropped.
struct Turn<'a> {
    camera: Camera<'a>,
    session: CameraSession,
}

/// Whether FFmpeg has written the awaited frame within [`FFMPEG_BEGINS`].
enum Start<'a> {
    Begun(Frames<'a>),
    Silent(Frames<'a>),
}

pub(in crate::pull) async fn open<'a>(
    job: &'a Job,
    endpoint: &'a Endpoint,
) -> Result<Frames<'a>, Failure> {
    let (camera, began) = (Camera { job, endpoint }, Instant::now());
    let is_due = |reader| camera.next() == reader && began.elapsed() < FAST_FAILURE;
    if camera.next() == Reader::Ffmpeg {
        match camera.with_ffmpeg().await {
            Err(_) if is_due(Reader::Own) => {}
            result => return result,
        }
    }
    let excuse = camera.excuse();
    let obstacle = match natively(camera, excuse).await {
        Ok(frames) => return Ok(Turn::new(camera, Reader::Own).watch(frames)),
        Err(obstacle) => obstacle,
    };
    camera.end(Reader::Own, obstacle.end(), None);
    let joined = |own: &Failure, more| Failure::new(&own.code, &format!("{}; {more}", own.message));
    match (obstacle, excuse) {
        (Obstacle::Audio(_), _) => camera.for_audio().await,
        (Obstacle::Unsupported(own), Some(excuse)) => Err(joined(&own, excuse.to_owned())),
        (Obstacle::Unsupported(own), None) if is_due(Reader::Ffmpeg) => {
            (camera.with_ffmpeg().await).map_err(|it| match it.code.as_str() {
                "ffmpeg" => joined(&own, it.message),
                _ => it,
            })
        }
        (Obstacle::Failed(own) | Obstacle::Unsupported(own), _) => Err(own),
    }
}

impl<'a> Camera<'a> {
    /// Why FFmpeg would not get a turn after a failure of the own reader.
    pub(super) fn excuse(self) -> Option<&'static str> {
        if !crate::ffmpeg::is_installed(&self.job.context.settings) {
            return Some("FFmpeg is not installed");
        }
        let may_try = self.readers().may_try_ffmpeg(Instant::now());
        (!may_try).then_some("FFmpeg has done no better")
    }

    pub(super) fn end(self, reader: Reader, end: End, lasted: Option<Duration>) {
        (self.readers()).handle_end(reader, end, lasted, Instant::now());
    }

    fn readers(self) -> MutexGuard<'a, Readers> {
        let mut urls = self.job.rule.endpoints.iter();
        self.job.readers[urls.position(|it| it == self.endpoint).unwrap_or(0)].lock()
    }

    fn next(self) -> Reader {
        let next = self.readers().next();
        match self.endpoint.scheme == Scheme::Rtsps
            || next == Reader::Ffmpeg && self.excuse().is_none()
        {
            true => Reader::Ffmpeg,
            false => Reader::Own,
        }
    }

    /// Only the audio needs FFmpeg, so the video is published alone if FFmpeg fails.
    async fn for_audio(self) -> Result<Frames<'a>, Failure> {
        let mut turn = Turn::new(self, Reader::Ffmpeg);
        // FFmpeg leaves out a codec that it does not know, without an error.
        let excuse = match self.start_ffmpeg(|it| it.kind == Kind::Audio).await {
            Ok(Start::Begun(frames)) => return Ok(turn.watch(frames)),
            Ok(Start::Silent(_)) => "FFmpeg has delivered no audio".to_owned(),
            Err(obstacle) => obstacle.failure().message,
        };
        turn.session.end = Some(End::Broken);
        drop(turn);
        let frames = natively(self, Some(&excuse)).await;
        Ok(Turn::new(self, Reader::Own).watch(frames.map_err(Obstacle::failure)?))
    }

    async fn with_ffmpeg(self) -> Result<Frames<'a>, Failure> {
        let mut turn = Turn::new(self, Reader::Ffmpeg);
        let frames = match self.start_ffmpeg(|_| true).await {
            // The camera may announce audio and send none. FFmpeg does not wait for audio that it copies.
            Ok(Start::Silent(frames)) if self.audio() == Treatment::Convert => {
                drop(frames);
                proxy::open(self.job, self.endpoint, Treatment::Keep).await
            }
            Ok(Start::Begun(frames) | Start::Silent(frames)) => Ok(frames),
            Err(obstacle) => Err(obstacle),
        };
        turn.session.end = frames.as_ref().err().map(Obstacle::end);
        Ok(turn.watch(frames.map_err(Obstacle::failure)?))
    }

    /// Starts FFmpeg, and buffers its frames until one of them satisfies `is_awaited`.
    async fn start_ffmpeg(self, is_awaited: fn(&Frame) -> bool) -> Result<Start<'a>, Obstacle> {
        let mut frames = proxy::open(self.job, self.endpoint, self.audio()).await?;
        let (mut held, mut bytes, mut permit) = (Vec::new(), 0, self.job.buffer_permit());
        let read = async {
            while let Some(frame) = frames.next().await.transpose()? {
                bytes += size_of::<Frame>() + frame.payload.len();
                permit.cover(bytes)?;
                let has_begun = is_awaited(&frame);
                held.push(frame);
                if has_begun {
                    break;
                }
            }
            Ok(())
        };
        let Ok(result) = timeout(FFMPEG_BEGINS, read).await else {
            return Ok(Start::Silent(frames));
        };
        result.map_err(Obstacle::Unsupported)?;
        Ok(Start::Begun(
            stream::iter(held).map(Ok).chain(frames).boxed(),
        ))
    }

    fn audio(self) -> Treatment {
        Treatment::of(&self.job.rule.definition, false)
    }
}

impl<'a> Turn<'a> {
    fn new(camera: Camera<'a>, reader: Reader) -> Self {
        let session = CameraSession::new(reader, Instant::now());
        Self { camera, session }
    }

    fn watch(mut self, frames: Frames<'a>) -> Frames<'a> {
        let watched = frames.map(move |item| {
            self.note(&item);
            item
        });
        watched.boxed()
    }

    fn note(&mut self, item: &Result<Frame, Failure>) {
        match item {
            Ok(frame) if is_media(frame) => self.session.handle_media(Instant::now()),
            Err(failure) if failure.code != WITHOUT_AUDIO => self.session.handle_failure(failure),
            Ok(_) | Err(_) => {}
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let (end, lasted) = self.session.outcome(Instant::now());
        self.camera.end(self.session.reader, end, lasted);
    }
}
