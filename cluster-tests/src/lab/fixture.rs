//! Streams to publish: FLV files, created by FFmpeg once per target folder.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::peer::Ffmpeg;
use crate::target::target_dir;

/// A stream: ten seconds of a test picture (25 frames per second, a key frame every second
/// unless noted) and a tone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fixture {
    /// H.264 with B-frames and AAC.
    H264,
    /// H.264 and AAC, with five seconds between key frames.
    LongGop,
    /// Only AAC.
    AudioOnly,
    /// Only H.264.
    VideoOnly,
    /// HEVC with a FourCC, AAC with a legacy header.
    Hevc,
    /// AV1 and Opus, with FourCCs.
    Av1,
    /// VP9 and FLAC, with FourCCs.
    Vp9,
    /// H.264 with a legacy header, and two tracks of AAC, the second one in multitrack
    /// messages.
    Multitrack,
}

impl Fixture {
    /// The FFmpeg that can create, publish and play it.
    pub fn ffmpeg(self) -> Ffmpeg {
        match self {
            Self::H264 | Self::LongGop | Self::AudioOnly | Self::VideoOnly => Ffmpeg::Legacy,
            Self::Hevc | Self::Av1 | Self::Vp9 | Self::Multitrack => Ffmpeg::Modern,
        }
    }

    /// Whether it has video.
    pub fn has_video(self) -> bool {
        self != Self::AudioOnly
    }

    /// Whether it has audio.
    pub fn has_audio(self) -> bool {
        self != Self::VideoOnly
    }

    /// Returns the file, and creates it if necessary. Safe to call from several tests at a
    /// time.
    ///
    /// # Panics
    /// FFmpeg is missing or fails.
    #[track_caller]
    pub fn path(self) -> PathBuf {
        cached(&format!("{self:?}.flv").to_lowercase(), |path| {
            self.make(path);
        })
    }

    /// Returns a file of the stream that FFmpeg can repeat with `-stream_loop`. It cannot seek in an FLV file with AV1, so that
    /// one is a Matroska file.
    ///
    /// # Panics
    /// FFmpeg is missing or fails.
    #[track_caller]
    pub fn repeatable(self) -> PathBuf {
        if self != Self::Av1 {
            return self.path();
        }
        cached("av1.mkv", |path| {
            let mut command = self.ffmpeg().command();
            command
                .args(["-v", "error", "-nostdin", "-y", "-i"])
                .arg(self.path());
            command.args(["-map", "0", "-c", "copy", "-f", "matroska"]);
            run(command, path);
        })
    }

    /// Returns a file that repeats the stream for this many seconds.
    ///
    /// # Panics
    /// FFmpeg is missing or fails.
    #[track_caller]
    pub fn lasting(self, seconds: u32) -> PathBuf {
        cached(&format!("{self:?}-{seconds}s.flv").to_lowercase(), |path| {
            let mut command = self.ffmpeg().command();
            command.args(["-v", "error", "-nostdin", "-y", "-stream_loop"]);
            command.arg((seconds.div_ceil(10) - 1).to_string());
            command
                .arg("-i")
                .arg(self.path())
                .args(["-map", "0", "-c", "copy"]);
            write(command, path);
        })
    }

    #[track_caller]
    fn make(self, path: &Path) {
        const PICTURE: [&str; 4] = ["-f", "lavfi", "-i", "testsrc2=size=320x180:rate=25"];
        const TONE: [&str; 4] = ["-f", "lavfi", "-i", "sine=frequency=440:sample_rate=48000"];
        let mut command = self.ffmpeg().command();
        command.args(["-v", "error", "-nostdin", "-y"]);
        if self.has_video() {
            command.args(PICTURE);
        }
        if self.has_audio() {
            command.args(TONE);
        }
        if self == Self::Multitrack {
            command
                .args(TONE)
                .args(["-map", "0", "-map", "1", "-map", "2"]);
        }
        command.args(["-t", "10"]).args(self.codecs());
        write(command, path);
    }

    fn codecs(self) -> Vec<&'static str> {
        let text = match self {
            Self::H264 | Self::Multitrack => {
                "-c:v libx264 -preset veryfast -g 25 -sc_threshold 0 -pix_fmt yuv420p \
                 -c:a aac -b:a 64k"
            }
            Self::LongGop => {
                "-c:v libx264 -preset veryfast -g 125 -sc_threshold 0 -pix_fmt yuv420p \
                 -c:a aac -b:a 64k"
            }
            Self::AudioOnly => "-c:a aac -b:a 64k",
            Self::VideoOnly => {
                "-c:v libx264 -preset veryfast -g 25 -sc_threshold 0 -pix_fmt yuv420p"
            }
            Self::Hevc => {
                "-c:v libx265 -preset ultrafast -pix_fmt yuv420p -c:a aac -b:a 64k -x265-params \
                 keyint=25:min-keyint=25:scenecut=0:open-gop=0:log-level=error"
            }
            Self::Av1 => {
                "-c:v libaom-av1 -usage realtime -cpu-used 8 -g 25 -pix_fmt yuv420p \
                 -c:a libopus -b:a 64k"
            }
            Self::Vp9 => {
                "-c:v libvpx-vp9 -deadline realtime -cpu-used 8 -g 25 -pix_fmt yuv420p -c:a flac"
            }
        };
        text.split_whitespace().collect()
    }
}

/// Returns an FLV file that FFmpeg 5.1 creates from these arguments, which contain no spaces. Use
/// another `name` for other arguments.
///
/// # Panics
/// FFmpeg is missing or fails.
#[track_caller]
pub fn encoded(name: &str, args: &str) -> PathBuf {
    cached(&format!("{name}.flv"), |path| {
        let mut command = Ffmpeg::Legacy.command();
        command.args(["-v", "error", "-nostdin", "-y"]);
        command.args(args.split_whitespace());
        write(command, path);
    })
}

/// The file with this name, which `make` creates unless another test has done so.
#[track_caller]
pub fn cached(name: &str, make: impl FnOnce(&Path)) -> PathBuf {
    let folder = target_dir().join("fixtures");
    std::fs::create_dir_all(&folder).expect("the target folder takes folders");
    let path = folder.join(name);
    let lock = File::create(folder.join(format!("{name}.lock"))).expect("the folder takes files");
    lock.lock().expect("a file can be locked");
    if !path.is_file() {
        let unfinished = folder.join(format!("{name}.unfinished"));
        make(&unfinished);
        std::fs::rename(&unfinished, &path).expect("a file can be renamed in its folder");
    }
    path
}

/// Runs FFmpeg with an FLV file as its output.
#[track_caller]
fn write(mut ffmpeg: Command, path: &Path) {
    ffmpeg.args(["-f", "flv", "-flvflags", "no_duration_filesize"]);
    run(ffmpeg, path);
}

#[track_caller]
fn run(mut ffmpeg: Command, path: &Path) {
    let made = ffmpeg.arg(path).output().expect("ffmpeg starts");
    assert!(
        made.status.success(),
        "ffmpeg cannot make {}:\n{}",
        path.display(),
        String::from_utf8_lossy(&made.stderr)
    );
}
