//! The arguments with which FFmpeg, from release 5.1 on, encodes a fallback.
//!
//! A clip is turned upright, and black bars fill another aspect ratio. The codecs are the encoder's if FFmpeg can write them, and
//! otherwise H.264 and AAC.

use std::iter::once;

use bytes::Bytes;
use segment::Presentation;

use crate::fallback::{Audio, Clip, Format, Video};
use crate::memory::Size;

/// The largest image that is decoded.
const IMAGE: Size = Size(8_192, 4_352);

/// What FFmpeg reads from its standard input.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// Nothing: the fallback is dark gray and silent.
    Neutral,
    /// A PNG file.
    Png,
    /// A JPEG file.
    Jpeg,
    /// A WebP file.
    Webp,
    /// The frames of a file.
    Clip(&'a Clip),
}

/// The bytes of an [`Input`].
pub struct File<'a> {
    /// FFmpeg's name for their format.
    pub demuxer: &'static str,
    /// The bytes, in slices.
    pub slices: Box<dyn Iterator<Item = Bytes> + Send + 'a>,
}

impl<'a> Input<'a> {
    /// The kind of an image file. Other files are not passed to FFmpeg, because some formats make it open further files.
    #[must_use]
    pub fn of_image(file: &[u8]) -> Option<Self> {
        match file {
            [0x89, b'P', b'N', b'G', ..] => Some(Self::Png),
            [0xff, 0xd8, 0xff, ..] => Some(Self::Jpeg),
            [
                b'R',
                b'I',
                b'F',
                b'F',
                _,
                _,
                _,
                _,
                b'W',
                b'E',
                b'B',
                b'P',
                ..,
            ] => Some(Self::Webp),
            _ => None,
        }
    }

    /// What to write to FFmpeg. `image` is the file of an image.
    #[must_use]
    pub fn file(self, image: Bytes) -> File<'a> {
        let (demuxer, slices): (_, Box<dyn Iterator<Item = Bytes> + Send + 'a>) = match self {
            Self::Neutral | Self::Png => ("png_pipe", Box::new(once(image))),
            Self::Jpeg => ("jpeg_pipe", Box::new(once(image))),
            Self::Webp => ("webp_pipe", Box::new(once(image))),
            Self::Clip(clip) => match clip.segment() {
                Some(whole) => (
                    if whole.is_transport { "mpegts" } else { "mp4" },
                    Box::new(once(whole.init).chain(whole.media)),
                ),
                None => ("flv", Box::new(clip.flv())),
            },
        };
        File { demuxer, slices }
    }

    /// The size of the frames that FFmpeg decodes, as far as it is known.
    #[must_use]
    pub fn size(&self) -> Size {
        Size::for_source(match self {
            Self::Clip(clip) => clip.format().video.map(|it| it.size),
            Self::Neutral | Self::Png | Self::Jpeg | Self::Webp => None,
        })
    }
}

/// The arguments with which FFmpeg writes one round of the fallback to a pipe, as FLV of this format. `demuxer` is that of [`Input::file`].
#[must_use]
pub fn encode(input: Input<'_>, demuxer: &str, format: Format, pipe: i32) -> Vec<String> {
    // Key frames are 2 s apart, and an image is one such group.
    let rate = u64::from(format.video.map_or(25_000, |it| it.rate).max(1_000));
    let group = (2 * rate + 500) / 1_000;
    let (source, length_ms) = match input {
        Input::Neutral => (String::new(), group * 1_000_000 / rate),
        Input::Png | Input::Jpeg | Input::Webp => {
            (source(demuxer, IMAGE), group * 1_000_000 / rate)
        }
        Input::Clip(clip) => (source(demuxer, input.size()), clip.period_ms()),
    };
    let video = format
        .video
        .map(|it| (video_filters(input, it), video_encoder(it, group)));
    let audio = format
        .audio
        .map(|it| (audio_filters(input, it), audio_encoder(it)));
    let (filters, encoders): (Vec<_>, Vec<_>) = video.into_iter().chain(audio).unzip();
    let (filters, encoders) = (filters.join(";"), encoders.join(" "));
    let all = format!(
        "-hide_banner -nostdin -nostats -loglevel error -filter_complex_threads 1 {source} -filter_complex {filters} {encoders} \
         -t {length_ms}ms -flvflags no_duration_filesize -f flv pipe:{pipe}"
    );
    all.split_whitespace().map(str::to_owned).collect()
}

fn source(demuxer: &str, largest: Size) -> String {
    format!(
        "-threads 1 -max_pixels {} -f {demuxer} -i pipe:0",
        largest.pixels()
    )
}

fn video_filters(input: Input<'_>, video: Video) -> String {
    let [width, height] = [video.size.0, video.size.1].map(|side| side.max(2) & !1);
    let rate = match video.rate % 1_000 {
        0 => format!("{}/1", video.rate / 1_000),
        _ => format!("{}/1001", video.rate.next_multiple_of(1_000)),
    };
    let fit = |shown: Presentation, more: &str| {
        let aspect = shown
            .aspect
            .map(|[wide, high]| format!("setsar={wide}/{high},"));
        let aspect = aspect.unwrap_or_default();
        // The matrix of MP4 moves the point (x, y) to (ax + cy, bx + dy). Frames are turned after scaling, when they are small.
        let [a, b, _, c, d, ..] = shown.matrix.unwrap_or([1, 0, 0, 0, 1, 0, 0, 0, 1]);
        let (size, turn, x, y) = match b.unsigned_abs() > a.unsigned_abs() {
            true => (format!("{height}:{width}"), "transpose=cclock_flip,", c, b),
            false => (format!("{width}:{height}"), "", a, d),
        };
        let hflip = if x < 0 { "hflip," } else { "" };
        let vflip = if y < 0 { "vflip," } else { "" };
        format!(
            "[0:v]{aspect}scale=iw*sar:ih,scale={size}:force_original_aspect_ratio=decrease:force_divisible_by=2{more},\
             format=yuv420p,{turn}{hflip}{vflip}pad={width}:{height}:-1:-1,setsar=1"
        )
    };
    match input {
        Input::Png | Input::Jpeg | Input::Webp => format!(
            "{},setparams=colorspace=bt709:range=tv,loop=-1:1,settb=1/({rate}),setpts=N,fps={rate}[v]",
            fit(
                Presentation::default(),
                ":out_color_matrix=bt709:out_range=tv"
            )
        ),
        Input::Clip(clip) if clip.format().video.is_some() => {
            format!(
                "{},fps={rate},tpad=stop=-1:stop_mode=clone[v]",
                fit(clip.presentation, "")
            )
        }
        Input::Clip(_) | Input::Neutral => {
            format!("color=c=0x303030:s={width}x{height}:r={rate},format=yuv420p[v]")
        }
    }
}

fn video_encoder(video: Video, group: u64) -> String {
    let pixels = u64::from(video.size.0) * u64::from(video.size.1);
    let bits = (pixels * u64::from(video.rate) / 12_000).max(200_000);
    // Each key frame has its parameter sets, under IDs that leave those of the encoder in a player's decoder.
    let codec = match &video.codec {
        b"hvc1" => {
            "libx265 -x265-params log-level=error:pools=2:frame-threads=1:bframes=0:rc-lookahead=5:scenecut=0:open-gop=0:repeat-headers=1"
        }
        _ => "libx264 -x264-params bframes=0:rc-lookahead=5:scenecut=0:repeat-headers=1:sps-id=7",
    };
    format!(
        "-map [v] -c:v {codec} -threads 2 -preset veryfast -crf 23 -maxrate {bits} -bufsize {bits} -g {group}"
    )
}

fn audio_filters(input: Input<'_>, audio: Audio) -> String {
    match input {
        Input::Clip(clip) if clip.format().audio.is_some() => {
            format!("[0:a]aresample={}:async=1,apad[a]", audio.rate)
        }
        Input::Clip(_) | Input::Neutral | Input::Png | Input::Jpeg | Input::Webp => {
            format!("anullsrc=r={}[a]", audio.rate)
        }
    }
}

fn audio_encoder(audio: Audio) -> String {
    let codec = match &audio.codec {
        b".mp3" => "libmp3lame",
        b"Opus" => "libopus",
        _ => "aac",
    };
    format!(
        "-map [a] -c:a {codec} -ar {} -ac {}",
        audio.rate,
        audio.channels.clamp(1, 8)
    )
}
