//! Publishes a stream of another server, a camera or an SRT encoder.
//!
//! Each protocol has a module that yields [`Frames`]. [`driver`] obeys [`jobs::pull`], which judges them.

mod driver;
mod external;
mod hls;
mod rtmp;
mod rtsp;
mod srt;

use futures_util::stream::BoxStream;
use jobs::endpoint::{Endpoint, Scheme};
use jobs::wire::Failure;
use model::Frame;

pub(super) use self::driver::run;
pub use self::hls::Cursors;
use super::job::Job;

/// A failure with this code does not end [`Frames`]. It says why the source's audio is left out.
const WITHOUT_AUDIO: &str = "audio";

/// The frames of one source, with the source's own times and its own audio codec. The stream ends when the source has
/// ended in order. Dropping the stream disconnects. Video without a payload says that the source waits for a key frame.
pub(super) type Frames<'a> = BoxStream<'a, Result<Frame, Failure>>;

/// Connects to a source.
async fn open<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Frames<'a>, Failure> {
    endpoint.check_options().map_err(|expected| {
        let why = format!(
            "{endpoint} is not opened; add the rule again with another URL: expected {expected}"
        );
        Failure::new("ffmpeg", &why)
    })?;
    job.confirm().await?;
    match endpoint.scheme {
        Scheme::Rtmp | Scheme::Rtmps => rtmp::open(job, endpoint).await,
        Scheme::Http | Scheme::Https => hls::open(job, endpoint).await,
        Scheme::Srt if endpoint.is_native_srt() => srt::open(job, endpoint).await,
        Scheme::Srt => external::open(job, endpoint).await,
        Scheme::Rtsp | Scheme::Rtsps => rtsp::open(job, endpoint).await,
    }
}
