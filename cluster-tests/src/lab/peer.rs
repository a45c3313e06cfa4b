//! Foreign programs that use RTMP: FFmpeg (5.1, and a newer one for enhanced RTMP),
//! rtmpdump, GStreamer, nginx with its rtmp module.
//!
//! If a program is missing, the test fails and says how to install it.

use std::ffi::OsStr;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::fixture::Fixture;
use super::process::{Finished, Process};
use super::until::{PLAYER, SOON, until_some};
use super::{ports, tier};
use crate::target::target_dir;

/// The codecs that FFmpeg announces in `connect`.
const ENHANCED: &str = "hvc1,av01,vp09,Opus,fLaC,ac-3,ec-3";

/// A version of FFmpeg.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ffmpeg {
    /// Version 5.1, without enhanced RTMP.
    Legacy,
    /// Version 9, with enhanced RTMP.
    Modern,
}

impl Ffmpeg {
    /// The program.
    ///
    /// # Panics
    /// It is not installed.
    #[track_caller]
    pub fn command(self) -> Command {
        match self {
            Self::Legacy => program("ffmpeg", "ffmpeg"),
            Self::Modern => {
                let path = target_dir().join("peers/ffmpeg");
                assert!(
                    path.is_file(),
                    "{} is missing: run cluster-tests/peers/install",
                    path.display()
                );
                Command::new(path)
            }
        }
    }
}

/// The programs that `cluster-tests/peers/install` puts into the target folder.
const PORTABLE: &[&str] = &["curl", "ffmpeg", "ffprobe", "openssl", "python3"];

/// The programs that every tier needs from the system.
const PREREQUISITES: &[&str] = &["node", "npm"];

/// The programs that keep a core busy.
const GRAPHICAL: &[&str] = &["chromium", "chromium-headless-shell", "firefox-esr", "obs"];

/// A third-party program: from the target folder if it is portable, else from the Debian package
/// `package`.
///
/// # Panics
/// It is not installed, or the test's tier or group does not allow it.
#[track_caller]
pub fn program(name: &str, package: &str) -> Command {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let system = std::env::split_paths(&path);
    if PORTABLE.contains(&name) || PREREQUISITES.contains(&name) {
        let folder = target_dir().join("peers/conda/bin");
        let program = if PORTABLE.contains(&name) {
            folder.join(name)
        } else {
            name.into()
        };
        assert!(
            program.is_relative() || program.is_file(),
            "{name} is missing: run cluster-tests/peers/install"
        );
        let mut command = Command::new(program);
        // Scripts start the other portable programs by name.
        let path = std::env::join_paths([folder].into_iter().chain(system));
        command.env("PATH", path.expect("folders without a colon"));
        return command;
    }
    tier::needs_system(name);
    if GRAPHICAL.contains(&name) {
        tier::needs_core(name);
    }
    // Folders of administrators' programs are often missing in `PATH`.
    let folders = system.chain(["/usr/sbin".into()]);
    let found = folders
        .map(|folder: PathBuf| folder.join(name))
        .find(|path| path.is_file());
    match found {
        Some(path) => Command::new(path),
        None => panic!(
            "{name} is missing: apt-get install {package} (or run cluster-tests/peers/install-system)"
        ),
    }
}

/// An encoder with these arguments, which are separated by spaces.
pub fn encoder(ffmpeg: Ffmpeg, arguments: &str) -> Process {
    let mut command = ffmpeg.command();
    command
        .args(["-v", "error", "-nostdin"])
        .args(arguments.split_whitespace());
    Process::spawn("ffmpeg", &command)
}

/// Publishes a file in real time, repeatedly, until the process is dropped.
///
/// # Panics
/// The program is missing.
#[track_caller]
pub fn publish(fixture: Fixture, url: &str) -> Process {
    push(fixture, url, &["-re", "-stream_loop", "-1"])
}

/// Publishes a file in real time, once.
///
/// # Panics
/// The program is missing.
#[track_caller]
pub fn publish_once(fixture: Fixture, url: &str) -> Process {
    push(fixture, url, &["-re"])
}

/// How many times faster than real time [`publish_fast`] sends. The 8 s that servers keep of a
/// stream then bridge a stall of 2 s. Segments of HLS and of recordings are longer than in real time.
const FAST: &str = "4";

/// Like [`publish`], four times faster than real time.
///
/// # Panics
/// The program is missing.
#[track_caller]
pub fn publish_fast(fixture: Fixture, url: &str) -> Process {
    push(fixture, url, &["-readrate", FAST, "-stream_loop", "-1"])
}

/// Like [`publish_once`], four times faster than real time.
///
/// # Panics
/// The program is missing.
#[track_caller]
pub fn publish_once_fast(fixture: Fixture, url: &str) -> Process {
    push(fixture, url, &["-readrate", FAST])
}

#[track_caller]
fn push(fixture: Fixture, url: &str, reading: &[&str]) -> Process {
    let mut command = fixture.ffmpeg().command();
    command.args(["-v", "warning", "-nostdin"]).args(reading);
    command.arg("-i").arg(fixture.repeatable());
    command.args(["-map", "0", "-c", "copy"]);
    command.args(["-f", "flv", "-flvflags", "no_duration_filesize"]);
    if fixture.ffmpeg() == Ffmpeg::Modern {
        command.args(["-rtmp_enhanced_codecs", ENHANCED]);
    }
    command.arg(url);
    Process::spawn(&format!("ffmpeg publishing {fixture:?}"), &command)
}

/// Decoded media: a checksum of every video frame and every block of audio.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Decoded {
    /// Video frames, in the order of presentation.
    pub video: Vec<String>,
    /// Blocks of audio.
    pub audio: Vec<String>,
}

impl std::fmt::Debug for Decoded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} pictures, {} blocks of sound",
            self.video.len(),
            self.audio.len()
        )
    }
}

impl Decoded {
    /// Removes the last video frames: at the end of a truncated recording, frames that others
    /// depend on come without those.
    #[must_use]
    pub fn but_the_last(mut self, pictures: usize) -> Self {
        self.video
            .truncate(self.video.len().saturating_sub(pictures));
        self
    }

    /// Checks that the video frames are those of a repeated file, without a gap, starting
    /// anywhere.
    ///
    /// # Panics
    /// They are not.
    #[track_caller]
    pub fn shows(&self, file: &Self) {
        let Some(first) = self.video.first() else {
            panic!("no picture was decoded")
        };
        let starts = file
            .video
            .iter()
            .enumerate()
            .filter(|(_, sum)| *sum == first);
        let agreeing = starts.map(|(start, _)| {
            let expected = file.video.iter().cycle().skip(start);
            self.video
                .iter()
                .zip(expected)
                .take_while(|(ours, theirs)| ours == theirs)
                .count()
        });
        let best = agreeing.max();
        assert_eq!(
            best,
            Some(self.video.len()),
            "pictures that agree with the published ones"
        );
    }
}

/// Plays and decodes a stream with FFmpeg for this many seconds.
///
/// # Panics
/// The player fails or reports anything.
#[track_caller]
pub fn decode(ffmpeg: Ffmpeg, url: &str, seconds: u32) -> Decoded {
    decode_with(player(ffmpeg, url, &[]), ffmpeg, url, seconds)
}

/// As [`decode`], but the checksums of AAC are those of its packets. A decoder of AAC that begins in the middle of a stream
/// makes other noise.
///
/// # Panics
/// The player fails or reports anything.
#[track_caller]
pub fn decode_video(ffmpeg: Ffmpeg, url: &str, seconds: u32) -> Decoded {
    let mut command = player(ffmpeg, url, &[]);
    command.args(["-c:a", "copy", "-bsf:a", "aac_adtstoasc"]);
    decode_with(command, ffmpeg, url, seconds)
}

/// Plays and decodes a whole recording. Over RTMP the player announces a buffer of an hour, so that
/// the edge does not send in real time.
///
/// # Panics
/// The player fails or reports anything.
#[track_caller]
pub fn decode_recording(ffmpeg: Ffmpeg, url: &str) -> Decoded {
    let buffer: &[&str] = if url.starts_with("rtmp") {
        &["-rtmp_buffer", "3600000"]
    } else {
        &[]
    };
    decode_with(player(ffmpeg, url, buffer), ffmpeg, url, 3600)
}

#[track_caller]
fn decode_with(mut command: Command, ffmpeg: Ffmpeg, url: &str, seconds: u32) -> Decoded {
    // By default FFmpeg drops the frames that exceed the frame rate that it has guessed from the first 40. The guess is 24.83
    // instead of 25 if a repeated fixture begins again among those, because the timestamps step by 46 ms there.
    command.args(["-enc_time_base:v", "1/1000"]);
    command.args(["-t", &seconds.to_string(), "-f", "framecrc", "-"]);
    let name = format!("{ffmpeg:?} ffmpeg playing {url}");
    let finished = Process::spawn(&name, &command).wait(PLAYER).well(&name);
    // libsrt reports these if the network has lost the last packet of the handshake, and then asks for it again.
    let is_repair = |line: &&str| {
        let signs = [
            "received DATA while HANDSHAKE expected",
            "PACKET NOT HANDSHAKE",
        ];
        signs.iter().any(|sign| line.contains(sign))
    };
    let complaints: Vec<_> = finished
        .stderr
        .lines()
        .filter(|it| !is_repair(it))
        .collect();
    assert!(complaints.is_empty(), "{name} complained: {complaints:#?}");
    checksums(&finished.stdout)
}

/// Decodes a file.
///
/// # Panics
/// The decoder fails or reports anything.
#[track_caller]
pub fn decode_file(ffmpeg: Ffmpeg, file: &Path) -> Decoded {
    decode(ffmpeg, &file.display().to_string(), 3600)
}

/// The number of packets per track that FFmpeg receives in this many seconds, without decoding.
///
/// # Panics
/// The player fails or reports anything.
#[track_caller]
pub fn packets(ffmpeg: Ffmpeg, url: &str, seconds: u32) -> Vec<usize> {
    let mut command = player(ffmpeg, url, &[]);
    command.args([
        "-t",
        &seconds.to_string(),
        "-map",
        "0",
        "-c",
        "copy",
        "-f",
        "framecrc",
        "-",
    ]);
    let name = format!("{ffmpeg:?} ffmpeg receiving {url}");
    let finished = Process::spawn(&name, &command).wait(PLAYER).well(&name);
    assert_eq!(finished.stderr, "", "{name} complained");
    let lines = || {
        finished
            .stdout
            .lines()
            .filter(|line| !line.starts_with('#'))
    };
    let of = |track: usize| {
        lines()
            .filter(|line| line.starts_with(&format!("{track},")))
            .count()
    };
    (0..).map(of).take_while(|count| *count > 0).collect()
}

fn player(ffmpeg: Ffmpeg, url: &str, options: &[&str]) -> Command {
    let mut command = ffmpeg.command();
    command.args(["-v", "error", "-xerror", "-nostdin"]);
    if ffmpeg == Ffmpeg::Modern && url.starts_with("rtmp") {
        command.args(["-rtmp_enhanced_codecs", ENHANCED]);
    }
    command.args(options).args(["-i", url]);
    command
}

/// Parses FFmpeg's framecrc format: `#media_type 0: video`, then `0, dts, pts, duration, size,
/// checksum`.
fn checksums(report: &str) -> Decoded {
    let mut decoded = Decoded::default();
    let kinds: Vec<(&str, &str)> = report
        .lines()
        .filter_map(|line| line.strip_prefix("#media_type ")?.split_once(": "))
        .collect();
    for line in report.lines().filter(|line| !line.starts_with('#')) {
        let fields: Vec<&str> = line.split(',').map(str::trim).collect();
        let [stream, _, _, _, _, sum, ..] = fields[..] else {
            continue;
        };
        match kinds.iter().find(|(number, _)| *number == stream) {
            Some((_, "video")) => decoded.video.push(sum.to_owned()),
            Some((_, "audio")) => decoded.audio.push(sum.to_owned()),
            _ => {}
        }
    }
    decoded
}

/// The codecs that ffprobe finds in a stream.
///
/// # Panics
/// It fails or reports anything else.
#[track_caller]
pub fn probe(url: &str) -> Vec<String> {
    let mut command = program("ffprobe", "ffmpeg");
    command.args([
        "-v",
        "error",
        "-show_entries",
        "stream=codec_name",
        "-of",
        "csv=p=0",
        url,
    ]);
    let name = format!("ffprobe {url}");
    let finished = Process::spawn(&name, &command).wait(PLAYER).well(&name);
    assert_eq!(finished.stderr, "", "{name} complained");
    let mut codecs: Vec<String> = finished
        .stdout
        .split_whitespace()
        .map(str::to_owned)
        .collect();
    codecs.sort();
    codecs
}

/// Runs `rtmpdump --live` into a file. It ends with the publisher.
///
/// # Panics
/// The program is missing.
#[track_caller]
pub fn rtmpdump(url: &str, file: &Path) -> Process {
    let mut command = program("rtmpdump", "rtmpdump");
    command
        .args(["--live", "--quiet", "-r", url, "-o"])
        .arg(file);
    Process::spawn(&format!("rtmpdump {url}"), &command)
}

/// Runs a GStreamer pipeline until it ends.
///
/// # Panics
/// It fails.
#[track_caller]
pub fn gstreamer<S: AsRef<OsStr>>(pipeline: impl IntoIterator<Item = S>) -> Finished {
    let mut command = program("gst-launch-1.0", "gstreamer1.0-tools");
    command.args(["--quiet", "--no-fault"]).args(pipeline);
    Process::spawn("gst-launch-1.0", &command)
        .wait(PLAYER)
        .well("gst-launch-1.0")
}

/// nginx with its rtmp module, on a free port.
#[derive(Debug)]
pub struct Nginx {
    /// Its RTMP address.
    pub addr: SocketAddr,
    process: Process,
    _folder: tempfile::TempDir,
}

impl Nginx {
    /// Starts nginx with these applications (nginx-rtmp directives).
    ///
    /// # Panics
    /// It is missing or does not start.
    #[track_caller]
    pub fn start(applications: &str) -> Self {
        Self::start_with(applications, "")
    }

    /// Like [`Self::start`], with additional blocks beside `rtmp`, such as `http`.
    ///
    /// # Panics
    /// It is missing or does not start.
    #[track_caller]
    pub fn start_with(applications: &str, blocks: &str) -> Self {
        let mut command = program("nginx", "nginx");
        let module = Path::new("/usr/lib/nginx/modules/ngx_rtmp_module.so");
        assert!(
            module.is_file(),
            "nginx's rtmp module is missing: apt-get install libnginx-mod-rtmp \
             (or run cluster-tests/peers/install-system)"
        );
        let folder = tempfile::tempdir().expect("a temporary folder");
        // nginx does not support port 0.
        let addr = ports::free(1)[0];
        let config = format!(
            "load_module {};\ndaemon off;\nmaster_process off;\npid nginx.pid;\n\
             error_log stderr info;\nevents {{ worker_connections 64; }}\n\
             rtmp {{ server {{ listen {addr}; chunk_size 4096; {applications} }} }}\n{blocks}\n",
            module.display()
        );
        let file = folder.path().join("nginx.conf");
        std::fs::write(&file, config).expect("the temporary folder takes files");
        command
            .arg("-p")
            .arg(folder.path())
            .arg("-c")
            .arg(&file)
            .args(["-e", "stderr"]);
        let mut process = Process::spawn("nginx", &command);
        until_some("nginx listens", SOON, || {
            if let Some(status) = process.ended() {
                panic!("nginx ended ({status}):\n{}", process.tail());
            }
            TcpStream::connect(addr).ok()
        });
        Self {
            addr,
            process,
            _folder: folder,
        }
    }

    /// How often its log has a text.
    pub fn count(&self, text: &str) -> usize {
        self.process.stderr().matches(text).count()
    }

    /// Its log, for failure messages.
    pub fn log(&self) -> String {
        self.process.tail()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_are_sorted_by_the_kind_of_their_stream() {
        let report = "#media_type 0: video\n#codec_id 0: rawvideo\n#media_type 1: audio\n\
                      0,          0,          0,        1,    86400, 0x1\n\
                      1,          0,          0,     1024,     4096, 0x2\n\
                      1,       1024,       1024,     1024,     4096, 0x3\n";
        let decoded = checksums(report);
        assert_eq!(decoded.video, ["0x1"]);
        assert_eq!(decoded.audio, ["0x2", "0x3"]);
    }

    #[test]
    fn a_missing_picture_is_noticed() {
        let pictures = |sums: &[&str]| Decoded {
            video: sums.iter().map(|sum| (*sum).to_owned()).collect(),
            audio: Vec::new(),
        };
        let file = pictures(&["a", "b", "c", "a"]);
        pictures(&["c", "a", "a", "b"]).shows(&file);
        let gap = std::panic::catch_unwind(|| pictures(&["b", "a"]).shows(&file));
        assert!(gap.is_err());
    }
}
