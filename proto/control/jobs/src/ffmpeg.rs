//! The arguments of FFmpeg, for releases from 5.1 on. None of them has a URL or the name of a stream, because every user
//! of a machine can read arguments.

mod error_log;

use model::{Kind, StreamKey};
use segment::inventory::Inventory;
use segment::{Colours, Look};

pub use self::error_log::{ErrorLog, Signs, last_lines};
use crate::endpoint::{Endpoint, Scheme};
use crate::ladder::AUDIO_BITRATE;
use crate::memory::Size;
use crate::pull::{Treatment, opus};
use crate::wire::Failure;

/// One video output of a transcoder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Video {
    /// Width and height; `None` if the size of the source is not known.
    pub size: Option<(u16, u16)>,
    /// The greatest height in that case.
    pub height: u16,
    /// Bits per second.
    pub bitrate: u64,
    /// Frames that are shown before this many milliseconds are only decoded.
    pub from_ms: u64,
    /// The video that it is made of.
    pub source: Source,
    /// See [`Outputs::is_for_webrtc`](crate::transcoder::Outputs::is_for_webrtc).
    pub is_for_webrtc: bool,
}

/// What decides the filters between the source's video and a rendition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Source {
    /// Its [shape](segment::inventory::Inventory::shape), if that is known.
    pub size: Option<(u16, u16)>,
    /// How it is shown.
    pub look: Look,
    /// Its metadata stretches every variant, so renditions must not be stretched as well.
    pub has_aspect: bool,
}

/// What a transcoder may use. Its [price](crate::memory::Price::of_transcoder) depends on both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The largest frames that it decodes.
    pub size: Size,
    /// The threads of x264 for each video output.
    pub threads: usize,
}

/// A message of FFmpeg that says that it has met a bound. FFmpeg goes on after both, and drops the frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overrun {
    /// A frame has this size, which is beyond [`Bounds::size`].
    Frame(Size),
    /// An allocation has failed.
    Allocation,
}

const QUIET: &str = "-hide_banner -nostdin -nostats -loglevel error";

/// Browsers play these layouts. The encoder gives most others the channel configuration 0, and the decoder of Speex names none.
const LAYOUTS: &str = "aformat=channel_layouts=mono|stereo";

const AS_FLV: &str = "-flush_packets 1 -flvflags no_duration_filesize -f flv";

/// The arguments with which FFmpeg reads the source that its standard input names, and writes FLV to a pipe. An RTSP
/// source is a [`Proxy`](crate::pull::Proxy).
#[must_use]
pub fn pull(endpoint: &Endpoint, audio: Treatment, pipe: i32) -> Vec<String> {
    let protocols = match endpoint.scheme {
        Scheme::Rtsp => "tcp",
        Scheme::Srt => "srt",
        Scheme::Rtsps | Scheme::Rtmp | Scheme::Rtmps | Scheme::Http | Scheme::Https => "",
    };
    let audio = match audio {
        Treatment::Keep | Treatment::ForDestination | Treatment::MakeOpus => {
            "-map 0:a:0? -c:a copy".to_owned()
        }
        Treatment::Drop => String::new(),
        Treatment::Convert => format!("-map 0:a:0? -af {LAYOUTS} -c:a aac -ar 48000"),
    };
    words(&format!(
        "{QUIET} -filter_threads 1 -protocol_whitelist pipe,{protocols} -analyzeduration 500000 -fpsprobesize 0 \
         -f concat -safe 0 -auto_convert 0 -i pipe:0 -map 0:v:0? -c:v copy {audio} \
         -max_interleave_delta 1000000 {AS_FLV} pipe:{pipe}"
    ))
}

/// The standard input for [`pull`]. It has the secrets.
#[must_use]
pub fn source(endpoint: &Endpoint, stream: &StreamKey) -> String {
    let quote = |text: &str| {
        format!(
            "'{}'",
            text.replace('\'', r"'\''").replace(char::is_control, "")
        )
    };
    let mut list = format!(
        "ffconcat version 1.0\nfile {}\n",
        quote(&endpoint.url(stream))
    );
    if endpoint.scheme == Scheme::Rtsp {
        // Datagrams do not come back through a NAT, or into a pod.
        list += "option rtsp_transport tcp\n";
    }
    // Some cameras describe their video only in its key frames.
    list + "option analyzeduration 3000000\noption fpsprobesize 0\n"
}

/// The arguments with which FFmpeg reads audio in Matroska from its standard input, and writes AAC as FLV to a pipe. For
/// [`Treatment::MakeOpus`] it writes what an [`OpusReader`](crate::pull::OpusReader) reads.
#[must_use]
pub fn convert(treatment: Treatment, pipe: i32) -> Vec<String> {
    let output = match treatment == Treatment::MakeOpus {
        true => format!(
            "-ac 2 -c:a libopus -b:a {} -vbr off -frame_duration {} -flush_packets 1 -f data",
            opus::BITRATE,
            opus::PACKET_MS
        ),
        false => format!("-c:a aac {AS_FLV}"),
    };
    // Audio that is 20 ms off its timestamps is stretched by up to 0.5 %. At 100 ms it is cut, or filled with silence.
    words(&format!(
        "{QUIET} -filter_threads 1 -protocol_whitelist pipe -copyts -threads 1 -probesize 32 -analyzeduration 1 \
         -f matroska -i pipe:0 -map 0:a:0 -af aresample=48000:min_comp=0.02:max_soft_comp=0.005:min_hard_comp=0.1,{LAYOUTS} \
         {output} pipe:{pipe}"
    ))
}

/// The arguments with which FFmpeg reads FLV from its standard input, and writes each video and then the audio, if there is
/// a pipe for it, as FLV to these pipes. `encoder` replaces the arguments for x264 unless it is empty.
#[must_use]
pub fn transcode(
    videos: &[Video],
    frame_rate: u64,
    bounds: Bounds,
    encoder: &[String],
    pipes: &[i32],
) -> Vec<String> {
    let (pixels, threads) = (bounds.size.pixels(), bounds.threads);
    // With threads for whole frames, the decoder would keep a slide until the next one comes.
    let mut all = words(&format!(
        "{QUIET} -filter_threads 2 -protocol_whitelist pipe -copyts -threads 2 -thread_type slice -max_pixels {pixels} \
         -probesize 32 -analyzeduration 1 -fpsprobesize 0 -noautorotate -f flv -i pipe:0"
    ));
    for (video, pipe) in videos.iter().zip(pipes) {
        let (bits, filters) = (video.bitrate, video.filters());
        all.extend(words(&format!(
            "-map 0:v:0 -vf {filters} -pix_fmt yuv420p -b:v {bits} -maxrate {bits} -bufsize {bits} \
             -force_key_frames source -fps_mode passthrough -enc_time_base:v 1:1000"
        )));
        // Without B-frames and lookahead, a rendition is a few frames behind its source.
        let (threads, own) = match video.is_for_webrtc {
            // Some browsers need one slice, so each thread delays by a frame. A viewer's losses heal at the next key frame.
            true => {
                all.extend(words(&format!("-bf 0 -g {}", 2 * frame_rate)));
                (
                    threads.min(3),
                    "-profile:v baseline -x264-params sliced-threads=0",
                )
            }
            false => (threads, "-x264-params keyint=infinite:sliced-threads=1"),
        };
        let x264 = format!(
            "-c:v libx264 -threads {threads} -preset veryfast -forced-idr 1 \
             {own}:scenecut=0:bframes=0:rc-lookahead=0:sync-lookahead=0:mbtree=0:fps={frame_rate}"
        );
        all.extend(if encoder.is_empty() {
            words(&x264)
        } else {
            encoder.to_vec()
        });
        all.extend(words(&format!("{AS_FLV} pipe:{pipe}")));
    }
    if let Some(pipe) = pipes.get(videos.len()) {
        all.extend(words(&format!(
            "-map 0:a:0 -af aresample=48000:async=1,{LAYOUTS} -c:a aac -b:a {AUDIO_BITRATE} {AS_FLV} pipe:{pipe}"
        )));
    }
    all
}

impl Video {
    /// Makes progressive frames with square pixels. FFmpeg passes colour descriptions and closed captions on by itself.
    fn filters(&self) -> String {
        let Source {
            size,
            look,
            has_aspect,
        } = self.source;
        let mut all = Vec::new();
        // It keeps each frame until the next one comes, so progressive video does not pass it.
        if look.is_interlaced {
            all.push("yadif=deint=interlaced".to_owned());
        }
        all.push(format!("trim=start={}ms", self.from_ms));
        // Players take video without a description for BT.709 if it is HD, and otherwise for BT.601.
        if size.is_some_and(|(width, height)| width.min(height) >= 720) {
            let fields = [
                ("color_primaries", look.colours.primaries),
                ("color_trc", look.colours.transfer),
                ("colorspace", look.colours.matrix),
            ];
            if fields.iter().all(|(_, it)| *it == Colours::UNSPECIFIED) {
                let fields = fields.map(|(name, _)| format!("{name}=bt709"));
                all.push(format!("setparams={}", fields.join(":")));
            }
        }
        let Some((width, height)) = self.size else {
            all.push(format!("scale=-2:'2*trunc(min({},ih)/2)'", self.height));
            return all.join(",");
        };
        // Frames get bars if their shape changes without a new sequence header, but not for the rounding of the size.
        let ratio = if has_aspect { "a" } else { "dar" };
        let side = |full: u16, fitted: String| {
            format!("'if(gt({fitted},0.97*{full}-2),{full},max(2,2*trunc({fitted}/2)))'")
        };
        let wide = side(width, format!("{height}*{ratio}"));
        let high = side(height, format!("{width}/{ratio}"));
        all.push(format!("scale={wide}:{high}"));
        all.extend((!has_aspect).then(|| "setsar=1".to_owned()));
        all.push(format!("pad={width}:{height}:-1:-1"));
        all.join(",")
    }
}

/// Checks what `ffmpeg -encoders` has printed, on both of its outputs.
///
/// # Errors
/// What is wrong with this FFmpeg.
pub fn check(printed: &str, encoder: &[String]) -> Result<(), String> {
    let version = printed
        .split_once("ffmpeg version ")
        .ok_or("it is not FFmpeg")?
        .1;
    let mut numbers = version
        .trim_start_matches('n')
        .split(|it: char| !it.is_ascii_digit());
    let mut number = || numbers.next().and_then(|it| it.parse::<u32>().ok());
    // A snapshot has no such numbers.
    if let Some((major, minor)) = number().zip(number()).filter(|it| *it < (5, 1)) {
        return Err(format!(
            "it is release {major}.{minor}, and 5.1 or later is needed"
        ));
    }
    let chosen = encoder
        .windows(2)
        .find(|it| ["-c:v", "-vcodec", "-codec:v"].contains(&it[0].as_str()));
    let has = |name: &str| {
        printed
            .lines()
            .any(|line| line.split_whitespace().nth(1) == Some(name))
    };
    match ["aac", chosen.map_or("libx264", |it| &it[1])]
        .into_iter()
        .find(|it| !has(it))
    {
        Some(name) => Err(format!("it lacks the encoder {name}")),
        None => Ok(()),
    }
}

/// Adds the likely remedy to the failure of a transcoder whose source needs enhanced FLV, which FFmpeg 5.1 does not read.
#[must_use]
pub fn with_remedy(mut failure: Failure, source: &Inventory) -> Failure {
    let codec = source.main(Kind::Video).map(|it| it.codec.0);
    if failure.code == "ffmpeg" && matches!(codec.as_ref(), Some(b"hvc1" | b"av01" | b"vp09")) {
        failure.message += " (HEVC, AV1 and VP9 need FFmpeg 6.1 or later)";
    }
    failure
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// Whether FFmpeg's standard error has a message of libsrt about a passphrase that is wrong, or that only one end has.
#[must_use]
pub fn names_wrong_passphrase(said: &str) -> bool {
    let signs = [
        "BADSECRET",
        "UNSECURE",
        "Incorrect passphrase",
        "Password required or unexpected",
        "Agent declares encryption",
        "Peer declares encryption",
    ];
    signs.iter().any(|sign| said.contains(sign))
}

/// The overrun that FFmpeg's standard error names. A frame that is too large also fails its allocation, so it counts first.
#[must_use]
pub fn overrun(said: &str) -> Option<Overrun> {
    let frame = |line: &str| {
        let (_, rest) = line.split_once("Picture size ")?;
        let (size, _) = rest.split_once(" exceeds specified max pixel count")?;
        let (width, height) = size.split_once('x')?;
        let side = |text: &str| Some(text.parse::<u32>().ok()?.try_into().unwrap_or(u16::MAX));
        Some(Overrun::Frame(Size(side(width)?, side(height)?)))
    };
    let signs = [
        "get_buffer() failed",
        "not allocate memory",
        "malloc of size",
    ];
    let has_failed = signs.iter().any(|sign| said.contains(sign));
    (said.lines().find_map(frame)).or(has_failed.then_some(Overrun::Allocation))
}
