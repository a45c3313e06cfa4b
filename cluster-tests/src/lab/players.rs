//! Foreign players without a screen. Tests count the video frames that they show.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use super::peer::program;
use super::process::Process;
use super::until::until_costly;

/// A player.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The player of FFmpeg.
    Ffplay,
    /// mpv.
    Mpv,
    /// VLC.
    Vlc,
    /// GStreamer with the older element, which uses librtmp.
    GStreamer,
    /// GStreamer with the newer element.
    GStreamer2,
    /// GStreamer with `playbin`, for HLS.
    GStreamerHls,
}

/// A running player.
#[derive(Debug)]
pub struct Player {
    kind: Kind,
    process: Process,
    /// The folder for its output.
    folder: TempDir,
}

/// VLC writes only every fifth frame.
const VLC_WRITES: usize = 5;

impl Player {
    /// Plays a URL until the value is dropped.
    ///
    /// # Panics
    /// The program is missing.
    #[track_caller]
    pub fn play(kind: Kind, url: &str) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let command = command(kind, url, folder.path());
        Self {
            kind,
            process: Process::spawn(&format!("{kind:?} playing {url}"), &command),
            folder,
        }
    }

    /// The player.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The number of video frames shown.
    pub fn pictures(&self) -> usize {
        match self.kind {
            Kind::Ffplay => self.process.stderr().matches(" pts_time:").count(),
            Kind::Mpv => {
                let log = std::fs::read_to_string(self.folder.path().join("log"));
                log.unwrap_or_default().matches(" pts_time:").count()
            }
            Kind::Vlc => {
                let written = std::fs::read_dir(self.folder.path()).into_iter().flatten();
                let pictures = written
                    .flatten()
                    .filter(|file| file.path().extension().is_some_and(|end| end == "png"));
                pictures.count() * VLC_WRITES
            }
            Kind::GStreamer | Kind::GStreamer2 | Kind::GStreamerHls => {
                let said = self.process.stdout();
                let last = said
                    .rsplit("rendered: ")
                    .next()
                    .filter(|last| *last != said);
                let count = last.and_then(|last| last.split(',').next()?.parse().ok());
                count.unwrap_or(0)
            }
        }
    }

    /// Waits until it has shown this many frames since its start.
    ///
    /// # Panics
    /// It ends before, or does not in time.
    #[track_caller]
    pub fn until_shown(&mut self, pictures: usize, patience: Duration) {
        let what = format!("{:?} has shown {pictures} pictures", self.kind);
        until_costly(&what, patience, || {
            let shown = self.pictures();
            if shown < pictures
                && let Some(status) = self.process.ended()
            {
                panic!("{:?} ended ({status}) after {shown} pictures", self.kind);
            }
            (shown >= pictures).then_some(())
        });
    }

    /// Its exit status, if it has ended.
    pub fn ended(&mut self) -> Option<std::process::ExitStatus> {
        self.process.ended()
    }
}

#[track_caller]
fn command(kind: Kind, url: &str, folder: &Path) -> Command {
    match kind {
        Kind::Ffplay => {
            let mut command = program("ffplay", "ffmpeg");
            command.args(["-v", "info", "-nostats", "-vf", "showinfo=checksum=0", url]);
            command.env("SDL_VIDEODRIVER", "dummy");
            command.env("SDL_AUDIODRIVER", "dummy");
            command
        }
        Kind::Mpv => {
            let mut command = program("mpv", "mpv");
            command.args(["--no-config", "--no-terminal", "--vo=null", "--ao=null"]);
            // mpv 0.35 can hang if it reopens the audio device just before a gap of over 5 s.
            command.args(["--audio-samplerate=48000", "--audio-channels=stereo"]);
            command.args(["--vf=lavfi=[showinfo=checksum=0]", "--msg-level=ffmpeg=v"]);
            command.arg(format!("--log-file={}", folder.join("log").display()));
            command.arg(url);
            command
        }
        Kind::Vlc => {
            let vlc = program("cvlc", "vlc-bin vlc-plugin-base");
            // VLC refuses to run as root.
            let mut command = if rustix::process::getuid().is_root() {
                std::fs::set_permissions(folder, Permissions::from_mode(0o777))
                    .expect("the owner of a folder may open it");
                let mut command = program("setpriv", "util-linux");
                command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]);
                command.arg(vlc.get_program());
                command
            } else {
                vlc
            };
            command.env("HOME", folder);
            command.args(["-I", "dummy", "--aout=adummy", "--vout=vdummy"]);
            command.args(["--video-filter=scene", "--scene-format=png"]);
            command.args(["--scene-width=32", "--scene-height=18"]);
            command.arg(format!("--scene-ratio={VLC_WRITES}"));
            command.arg(format!("--scene-path={}", folder.display()));
            command.arg(url);
            command
        }
        Kind::GStreamerHls => {
            let mut command = program("gst-launch-1.0", "gstreamer1.0-tools");
            command.args([
                "-v",
                "--no-fault",
                "playbin",
                "audio-sink=fakesink sync=true",
            ]);
            command
                .arg("video-sink=fpsdisplaysink video-sink=fakevideosink text-overlay=false")
                .arg(format!("uri={url}"));
            command
        }
        Kind::GStreamer | Kind::GStreamer2 => {
            let source = if kind == Kind::GStreamer2 {
                ["rtmp2src".to_owned(), format!("location={url}")]
            } else {
                ["rtmpsrc".to_owned(), format!("location={url} live=1")]
            };
            let mut command = program("gst-launch-1.0", "gstreamer1.0-tools");
            command.args(["-v", "--no-fault"]);
            let pipeline = "! flvdemux name=d \
                 d.video ! queue ! h264parse ! avdec_h264 ! videoconvert ! \
                 fpsdisplaysink video-sink=fakevideosink text-overlay=false \
                 d.audio ! queue ! aacparse ! avdec_aac ! fakesink sync=true";
            command.args(source);
            command.args(pipeline.split_whitespace());
            command
        }
    }
}
