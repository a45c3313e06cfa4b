//! Reads a camera over RTSP, with RTP inside the TCP connection.
//!
//! `retina` holds the session: login, keep-alives, the order of packets, and `TEARDOWN`. [`remux::rtp`] makes the frames,
//! because the library's own depacketizers keep only one picture parameter set, have no limit for a frame, and end the
//! session at the first damaged packet. FFmpeg reads `rtsps`, and gets its turn wherever this reader fails: see [`turns`].
//!
//! This reader takes H.264, HEVC, AAC as `mpeg4-generic`, G.711 and Opus. Other audio, such as G.726, MP2 and `MP4A-LATM`, needs
//! FFmpeg.

mod describe;
mod proxy;
mod turns;

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use jobs::endpoint::Endpoint;
use jobs::limits::STALL;
use jobs::pull::{self, Delivery, End, Obstacle, Pauses};
use jobs::wire::Failure;
use model::{Frame, Kind};
use node::moderation;
use remux::rtp;
use retina::client::{
    Described, InitialSequenceNumberPolicy, InitialTimestampPolicy, PacketItem, PlayOptions,
    Playing, Session, SetupOptions, UnknownRtcpSsrcPolicy,
};
use segment::timeline::is_media;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use self::turns::Camera;
pub(super) use self::turns::open;
use super::{Frames, WITHOUT_AUDIO, external};
use crate::permits::BufferPermit;

/// After this long without a description, a second connection shows whether the camera is there at all.
const SLOW_ANSWER: Duration = Duration::from_secs(4);

/// After this many invalid packets without a valid one of the leading track, the camera has begun another stream.
const REFUSED_MAX: u32 = 32;

struct Reader<'a> {
    camera: Camera<'a>,
    session: Session<Playing>,
    /// The indexes of the session's streams.
    video: Option<usize>,
    audio: Option<usize>,
    frames: rtp::Reader,
    permit: BufferPermit,
    began: Instant,
    refused: u32,
    pauses: Pauses,
    delivery: Delivery,
}

/// Reads a camera with the library. With an `excuse`, which says why FFmpeg is no help, it goes on without audio that it cannot read.
async fn natively<'a>(camera: Camera<'a>, excuse: Option<&str>) -> Result<Frames<'a>, Obstacle> {
    let Camera { job, endpoint } = camera;
    let is_there = AtomicBool::new(false);
    let read = async {
        let session = tokio::select! {
            session = describe::follow(job, endpoint) => session?,
            never = knock(endpoint, &is_there) => match never {},
        };
        is_there.store(true, Ordering::Relaxed);
        play(camera, session, excuse).await
    };
    let result = timeout(STALL, read).await;
    result.unwrap_or_else(|_| match is_there.load(Ordering::Relaxed) {
        true => Err(Obstacle::Unsupported(describe::silence(endpoint))),
        false => Err(Obstacle::Failed(describe::silence(endpoint))),
    })
}

/// The library does not say whether it waits for its connection or for a response that it can read.
async fn knock(endpoint: &Endpoint, is_there: &AtomicBool) -> ! {
    sleep(SLOW_ANSWER).await;
    let connect = TcpStream::connect((endpoint.host.name.as_str(), endpoint.host.port));
    let is_connected = matches!(timeout(SLOW_ANSWER / 2, connect).await, Ok(Ok(_)));
    is_there.store(is_connected, Ordering::Relaxed);
    pending().await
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
    // The library leaves out a track whose description it cannot parse.
    let is_announced = (description.lines()).any(|it| it.starts_with(&format!("m={media} ")));
    let unread = unread.or(is_announced.then(|| "an irregularly described track".to_owned()));
    unread.map_or(Ok(None), Err)
}

async fn play<'a>(
    camera: Camera<'a>,
    mut session: Session<Described>,
    excuse: Option<&str>,
) -> Result<Frames<'a>, Obstacle> {
    let Camera { job, endpoint } = camera;
    let unsupported = |media, codec| {
        let why = format!("{endpoint} sends {media} as {codec}, which only FFmpeg reads");
        Obstacle::Unsupported(Failure::new("ffmpeg", &why))
    };
    let video =
        choose(&session, "video", rtp::Video::new).map_err(|it| unsupported("video", it))?;
    let mut lost_audio = None;
    let mut lose_audio = |why: String| {
        let why = format!("the stream has no audio, because {why}");
        let Some(excuse) = excuse else {
            return Err(Obstacle::Audio(Failure::new("ffmpeg", &why)));
        };
        lost_audio = Some(Failure::new(WITHOUT_AUDIO, &format!("{why}: {excuse}")));
        Ok(None)
    };
    let mut audio = match choose(&session, "audio", rtp::Audio::new) {
        _ if job.rule.definition.drop_audio => None,
        Ok(audio) => audio,
        Err(codec) if video.is_none() => return Err(unsupported("audio", codec)),
        Err(codec) => lose_audio(format!("only FFmpeg reads {codec}"))?,
    };
    if video.is_none() && audio.is_none() {
        let why = format!("{endpoint} offers no track that the rule takes");
        return Err(Obstacle::Failed(Failure::new("absent", &why)));
    }
    let obstacle = |error: retina::Error| match error.status_code() {
        // The camera has let this login describe the stream, so it may only have renewed its nonce.
        Some(401) => Obstacle::Unsupported(describe::obstacle(&error, endpoint).failure()),
        _ => describe::obstacle(&error, endpoint),
    };
    if let Some((index, _)) = &video {
        let setup = session.setup(*index, SetupOptions::default());
        setup.await.map_err(obstacle)?;
    }
    if let Some((index, _)) = &audio
        && let Err(error) = session.setup(*index, SetupOptions::default()).await
    {
        let Some(status) = error.status_code().filter(|_| video.is_some()) else {
            return Err(obstacle(error));
        };
        audio = lose_audio(format!("{endpoint} answers its SETUP with {status}"))?;
    }
    // Cameras get these values wrong. The library leaves timestamps alone unless it is asked to check them.
    let options = PlayOptions::default()
        .initial_timestamp(InitialTimestampPolicy::Permissive)
        .initial_seq(InitialSequenceNumberPolicy::Ignore)
        .unknown_rtcp_ssrc(UnknownRtcpSsrcPolicy::ProcessPackets);
    let ((video, video_reader), (audio, audio_reader)) = (video.unzip(), audio.unzip());
    let reader = Box::new(Reader {
        camera,
        session: session.play(options).await.map_err(obstacle)?,
        video,
        audio,
        frames: rtp::Reader::new(video_reader, audio_reader),
        permit: job.buffer_permit(),
        began: Instant::now(),
        refused: 0,
        pauses: Pauses::default(),
        delivery: Delivery::new(video.is_some(), audio.is_some()),
    });
    let frames = stream::try_unfold(
        reader,
        |mut it| async move { Ok(Some((it.next().await?, it))) },
    );
    Ok(stream::iter(lost_audio.map(Err)).chain(frames).boxed())
}

impl Reader<'_> {
    /// The next frame. A camera never ends its stream on purpose, so viewers wait when it closes the connection.
    async fn next(&mut self) -> Result<Frame, Failure> {
        let Camera { job, endpoint } = self.camera;
        loop {
            if let Some(frame) = self.frames.poll_frame() {
                if is_media(&frame)
                    && let Some(kind) = self.delivery.handle_frame(frame.kind, Instant::now())
                    && self.camera.excuse().is_none()
                {
                    let track = if kind == Kind::Video {
                        "video"
                    } else {
                        "audio"
                    };
                    return Err(self.give_up(&format!("announces {track} that gives no frames")));
                }
                return Ok(frame);
            }
            while let Some(notice) = self.frames.poll_notice() {
                job.note_skipped(notice);
            }
            job.losses.set_damaged(self.frames.damaged());
            self.permit.cover(self.frames.held())?;
            match self.read().await {
                Some(Ok(item)) => self.push(&item),
                // The library skips an invalid packet, and repeats the errors of its connection.
                Some(Err(_)) if self.refused < REFUSED_MAX => {
                    self.refused += 1;
                    self.delivery.handle_audio_packet();
                }
                Some(Err(error)) => {
                    let text = error.to_string();
                    if text.starts_with("wrong ssrc") || text.starts_with("Out-of-order") {
                        return Err(
                            self.give_up("has begun its RTP sequence numbers or its SSRC anew")
                        );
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

    /// Leaves a camera to FFmpeg, however long this session has lasted.
    fn give_up(&self, why: &str) -> Failure {
        (self.camera).end(pull::Reader::Own, End::Incomplete, None);
        Failure::new("broken", &format!("{} {why}", self.camera.endpoint))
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
            if Some(index) == self.audio {
                self.delivery.handle_audio_packet();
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
