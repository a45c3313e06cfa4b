//! WHIP and WHEP, with Chromium, FFmpeg, aiortc, libdatachannel and MediaMTX.

mod browser;
pub(crate) mod caller;
mod lines;
mod playing;
mod publishing;
mod refusals;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use selvage_cluster_tests::lab::fixture::encoded;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
use selvage_cluster_tests::lab::{Cluster, Process};

/// Each frame shows its number as 13 black or white bars, the lowest bit first.
const NUMBERS: &str = "nullsrc=s=13x1:r=25,format=gray,geq=lum='255*mod(floor(N/pow(2,X)),2)',scale=208:64:flags=neighbor";

/// Five minutes of numbered frames and a tone of 1 kHz, as OBS encodes by default: B-frames, AAC, and 8.3 s between key frames.
fn like_obs() -> PathBuf {
    let video =
        "-pix_fmt yuv420p -c:v libx264 -preset veryfast -bf 2 -b_strategy 0 -g 208 -sc_threshold 0";
    let inputs = format!("-f lavfi -i {NUMBERS} -f lavfi -i sine=f=1000:r=48000 -t 300");
    encoded("numbers", &format!("{inputs} {video} -c:a aac -b:a 48k"))
}

fn publish_by_rtmp(file: &Path, edge: SocketAddr, name: &str) -> Process {
    let input = format!("-re -stream_loop -1 -i {}", file.display());
    let output = format!("-c copy -f flv rtmp://{edge}/live/{name}");
    encoder(Ffmpeg::Legacy, &format!("{input} {output}"))
}

/// A cluster whose edges have FFmpeg. `tables` follow the table `jobs`.
fn site(origins: usize, edges: usize, tables: &str) -> Cluster {
    Cluster::plan(origins, edges).start_with(&format!("{}{tables}", with_ffmpeg()))
}
