//! Reads a camera over RTSP, with RTP inside the TCP connection.
//!
//! `retina` holds the session: login, keep-alives, the order of packets, and `TEARDOWN`. [`remux::rtp`] makes the frames,
//! because the library's own depacketizers keep only one picture parameter set, have no limit for a frame, and end the
//! session at the first damaged packet. FFmpeg reads `rtsps`, other codecs, and servers whose responses the library refuses.

mod describe;

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use jobs::endpoint::{Endpoint, Scheme};
use jobs::limits::STALL;
use jobs::pull::{Pauses, Treatment};
use jobs::wire::Failure;
use model::{Frame, Kind};
use node::moderation;
use remux::rtp;
use retina::client::{
    Described, InitialSequenceNumberPolicy, InitialTimestampPolicy, PacketItem, PlayOptions,
    Playing, Session, SetupOptions, UnknownRtcpSsrcPolicy,
};
use tokio::time::{sleep, timeout};

use super::{Frames, WITHOUT_AUDIO, external};
use crate::job::Job;
use crate::permits::BufferPermit;

/// How long FFmpeg may take for its first output before the source is read in another way. FFmpeg writes nothing while it
/// waits for audio to convert.
const FFMPEG_BEGINS: Duration = Duration::from_secs(6);

/// After this many invalid packets without a valid one of the leading track, the camera has begun another stream.
const REFUSED_MAX: u32 = 32;

/// After this many connections that have ended so, FFmpeg reads the camera.
const DISORDERS_MAX: u64 = 2;

/// Why a source is not read with the library.
enum Obstacle {
    Failed(Failure),
    /// FFmpeg may succeed.
    Unsupported(Failure),
    /// Only the audio has a codec that needs FFmpeg. This is its name.
    Audio(String),
}

/// Whether FFmpeg has written something within [`FFMPEG_BEGINS`].
enum Start<'a> {
    Begun(Frames<'a>),
    Silent(Frames<'a>),
}

struct Reader<'a> {
    job: &'a Job,
    endpoint: &'a Endpoint,
    session: Session<Playing>,
    /// The indexes of the session's streams.
    video: Option<usize>,
    audio: Option<usize>,
    frames: rtp::Reader,
    permit: BufferPermit,
    began: Instant,
    refused: u32,
    pauses: Pauses,
}

pub(super) async fn open<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Frames<'a>, Failure> {
    if endpoint.scheme == Scheme::Rtsps {
        return with_ffmpeg(job, endpoint).await;
    }
    if job.disorders.load(Ordering::Relaxed) >= DISORDERS_MAX {
        // Without FFmpeg, or if it fails, too, the library gets its next try.
        match with_ffmpeg(job, endpoint).await {
            Ok(frames) => return Ok(frames),
            Err(_) => job.disorders.store(0, Ordering::Relaxed),
        }
    }
    let codec = match natively(job, endpoint, !job.rule.definition.drop_audio).await {
        Ok(frames) => return Ok(frames),
        Err(Obstacle::Failed(failure)) => return Err(failure),
        Err(Obstacle::Unsupported(failure)) => {
            return with_ffmpeg(job, endpoint).await.map_err(|it| {
                Failure::new(&it.code, &format!("{}; {}", failure.message, it.message))
            });
        }
        Err(Obstacle::Audio(codec)) => codec,
    };
    let why = match try_ffmpeg(job, endpoint).await {
        Ok(Start::Begun(frames)) => return Ok(frames),
        Ok(Start::Silent(_)) => "FFmpeg has delivered nothing".to_owned(),
        Err(failure) => failure.message,
    };
    let why = format!("the stream has no audio, because only FFmpeg reads {codec}: {why}");
    match natively(job, endpoint, false).await {
        Ok(frames) => Ok(without_audio(&why, frames)),
        Err(Obstacle::Failed(failure) | Obstacle::Unsupported(failure)) => Err(failure),
        Err(Obstacle::Audio(_)) => Err(Failure::new("ffmpeg", &why)),
    }
}

fn without_audio<'a>(why: &str, frames: Frames<'a>) -> Frames<'a> {
    let remark = Failure::new(WITHOUT_AUDIO, why);
    stream::iter([Err(remark)]).chain(frames).boxed()
}

async fn try_ffmpeg<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Start<'a>, Failure> {
    let mut frames = external::open(job, endpoint).await?;
    Ok(match timeout(FFMPEG_BEGINS, frames.next()).await {
        Ok(first) => Start::Begun(
            stream::iter(first.transpose()?)
                .map(Ok)
                .chain(frames)
                .boxed(),
        ),
        Err(_) => Start::Silent(frames),
    })
}

/// If FFmpeg does not begin, the camera may announce audio and send none. FFmpeg does not wait for audio that it copies.
async fn with_ffmpeg<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Frames<'a>, Failure> {
    let converts = Treatment::of(&job.rule.definition, false) == Treatment::Convert;
    match try_ffmpeg(job, endpoint).await? {
        Start::Silent(frames) if converts => drop(frames),
        Start::Begun(frames) | Start::Silent(frames) => return Ok(frames),
    }
    external::open_with(job, endpoint, Treatment::Keep).await
}

async fn natively<'a>(
    job: &'a Job,
    endpoint: &'a Endpoint,
    wants_audio: bool,
) -> Result<Frames<'a>, Obstacle> {
    let play = async {
        let session = describe::follow(job, endpoint).await?;
        play(job, endpoint, session, wants_audio).await
    };
    timeout(STALL, play).await.unwrap_or_else(|_| {
        let why = format!("{endpoint} has not answered within {} s", STALL.as_secs());
        Err(Obstacle::Failed(Failure::new("unreachable", &why)))
    })
}

/// The index and the reader of the first stream of a medium that can be read. Otherwise, the codec of the first one.
fn choose<T>(
    session: &Session<Described>,
    media: &str,
    read: fn(&rtp::Format<'_>) -> Option<T>,
) -> Result<Option<(usize, T)>, String> {
    let description = String::from_utf8_lossy(session.sdp());
    let streams = session.streams().iter().enumerate();
    let mut unread = None;
    for (index, stream) in streams.filter(|(_, it)| it.media() == media) {
        let format = rtp::Format {
            encoding: stream.encoding_name(),
            rate: stream.clock_rate_hz(),
            channels: stream.channels().map_or(1, Into::into),
            parameters: rtp::parameters(&description, media, stream.rtp_payload_type()),
        };
        if let Some(reader) = read(&format) {
            return Ok(Some((index, reader)));
        }
        let name = format
            .encoding
            .chars()
            .filter(char::is_ascii_graphic)
            .take(20);
        unread.get_or_insert(format!("{}/{}", name.collect::<String>(), format.rate));
    }
    unread.map_or(Ok(None), Err)
}

async fn play<'a>(
    job: &'a Job,
    endpoint: &'a Endpoint,
    mut session: Session<Described>,
    wants_audio: bool,
) -> Result<Frames<'a>, Obstacle> {
    let video = choose(&session, "video", rtp::Video::new).map_err(|codec| {
        let why = format!("{endpoint} sends video as {codec}, which only FFmpeg reads");
        Obstacle::Unsupported(Failure::new("ffmpeg", &why))
    })?;
    let mut audio = match choose(&session, "audio", rtp::Audio::new) {
        Ok(audio) => audio.filter(|_| wants_audio),
        Err(codec) if wants_audio || video.is_none() => return Err(Obstacle::Audio(codec)),
        Err(_) => None,
    };
    if video.is_none() && audio.is_none() {
        let why = format!("{endpoint} offers no track that the rule takes");
        return Err(Obstacle::Failed(Failure::new("absent", &why)));
    }
    let obstacle = |error| describe::obstacle(&error, endpoint);
    if let Some((index, _)) = &video {
        let setup = session.setup(*index, SetupOptions::default());
        setup.await.map_err(obstacle)?;
    }
    let mut lost_audio = None;
    if let Some((index, _)) = &audio
        && let Err(error) = session.setup(*index, SetupOptions::default()).await
    {
        let Some(status) = error.status_code().filter(|_| video.is_some()) else {
            return Err(obstacle(error));
        };
        lost_audio = Some(format!(
            "the stream has no audio, because {endpoint} answers its SETUP with {status}"
        ));
        audio = None;
    }
    // Cameras get these values wrong. The library leaves timestamps alone unless it is asked to check them.
    let options = PlayOptions::default()
        .initial_timestamp(InitialTimestampPolicy::Permissive)
        .initial_seq(InitialSequenceNumberPolicy::Ignore)
        .unknown_rtcp_ssrc(UnknownRtcpSsrcPolicy::ProcessPackets);
    let ((video, video_reader), (audio, audio_reader)) = (video.unzip(), audio.unzip());
    let reader = Box::new(Reader {
        job,
        endpoint,
        session: session.play(options).await.map_err(obstacle)?,
        video,
        audio,
        frames: rtp::Reader::new(video_reader, audio_reader),
        permit: job.buffer_permit(),
        began: Instant::now(),
        refused: 0,
        pauses: Pauses::default(),
    });
    let frames = stream::try_unfold(
        reader,
        |mut it| async move { Ok(Some((it.next().await?, it))) },
    );
    Ok(match lost_audio {
        Some(why) => without_audio(&why, frames.boxed()),
        None => frames.boxed(),
    })
}

impl Reader<'_> {
    /// The next frame. A camera never ends its stream on purpose, so viewers wait when it closes the connection.
    async fn next(&mut self) -> Result<Frame, Failure> {
        let endpoint = self.endpoint;
        loop {
            if let Some(frame) = self.frames.poll_frame() {
                return Ok(frame);
            }
            while let Some(notice) = self.frames.poll_notice() {
                self.job.note_skipped(notice);
            }
            self.job.losses.set_damaged(self.frames.damaged());
            self.permit.cover(self.frames.held())?;
            match self.read().await {
                Some(Ok(item)) => self.push(&item),
                // The library skips an invalid packet, and repeats the errors of its connection.
                Some(Err(_)) if self.refused < REFUSED_MAX => self.refused += 1,
                Some(Err(error)) => {
                    let text = error.to_string();
                    if text.starts_with("wrong ssrc") || text.starts_with("Out-of-order") {
                        self.job.disorders.fetch_add(1, Ordering::Relaxed);
                        let why = format!(
                            "{endpoint} has begun its RTP sequence numbers or its SSRC anew"
                        );
                        return Err(Failure::new("broken", &why));
                    }
                    return Err(Failure::new("broken", &describe::explain(&error, endpoint)));
                }
                None => {
                    let why = format!("{endpoint} has closed the connection");
                    return Err(Failure::new("broken", &why));
                }
            }
        }
    }

    async fn read(&mut self) -> Option<Result<PacketItem, retina::Error>> {
        let rest = moderation::present_rest();
        if !rest.is_zero() {
            // This poll leaves no waker behind, so packets do not wake the task during the pause.
            if let Some(item) = self.session.next().now_or_never() {
                return item;
            }
            if let Some(pause) = self.pauses.next(rest, self.began.elapsed()) {
                sleep(pause).await;
            }
        }
        self.session.next().await
    }

    fn push(&mut self, item: &PacketItem) {
        let kind = |index| match Some(index) == self.video {
            true => Kind::Video,
            false => Kind::Audio,
        };
        if let PacketItem::Rtp(packet) = item {
            let (index, header) = (packet.stream_id(), packet.header());
            self.pauses.count(packet.payload().len());
            if Some(index) == self.video.or(self.audio) {
                self.refused = 0;
            }
            // Comfort noise and DTMF share the stream of the audio.
            let announced = self.session.streams()[index].rtp_payload_type();
            if header.payload_type() != announced && packet.payload().len() <= 16 {
                return;
            }
            let arrived = packet
                .ctx()
                .received()
                .saturating_duration_since(self.began);
            let packet = rtp::Packet {
                kind: kind(index),
                stamp: header.timestamp().wrapping_sub(packet.timestamp().start()),
                is_marked: header.mark(),
                follows_loss: packet.loss() > 0,
                payload: packet.payload(),
            };
            self.frames
                .push(&packet, arrived.as_millis().try_into().unwrap_or_default());
        } else if let PacketItem::Rtcp(packets) = item
            && let Some(time) = packets.rtp_timestamp()
            && let Some(Ok(Some(report))) = packets.pkts().next().map(|it| it.as_sender_report())
        {
            let stamp = report.rtp_timestamp().wrapping_sub(time.start());
            self.frames
                .push_report(kind(packets.stream_id()), stamp, report.ntp_timestamp().0);
        }
    }
}
