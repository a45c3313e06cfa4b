//! SRT at the edge's own port, with libsrt in FFmpeg, GStreamer, `srt-live-transmit` and OBS.

mod browsers;
pub(crate) mod caller;
mod keys;
mod playing;
mod publishing;
mod refusals;

use std::net::SocketAddr;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::Process;
use selvage_cluster_tests::lab::peer::Ffmpeg;

/// The portable build of FFmpeg 5.1 has no SRT.
pub(crate) const FFMPEG: Ffmpeg = Ffmpeg::Modern;

/// A busy machine must not make a test lose packets. FFmpeg takes microseconds.
const PATIENT: &str = "latency=5000000&connect_timeout=30000";

/// The URL of a stream ID for FFmpeg.
pub(crate) fn url(edge: SocketAddr, options: &str, id: &str) -> String {
    let options = [PATIENT, options].join("&");
    format!(
        "srt://{edge}?{}&streamid={}",
        options.trim_end_matches('&'),
        id.replace('#', "%23")
    )
}

/// Publishes a file with FFmpeg in real time, repeatedly. `more` are options of the output.
pub(crate) fn publish(fixture: Fixture, more: &[&str], url: &str) -> Process {
    let mut command = FFMPEG.command();
    command
        .args(["-v", "warning", "-nostdin", "-re", "-i"])
        .arg(fixture.lasting(300));
    command
        .args(["-map", "0", "-c", "copy"])
        .args(more)
        .args(["-f", "mpegts", url]);
    Process::spawn("ffmpeg publishing by SRT", &command)
}
