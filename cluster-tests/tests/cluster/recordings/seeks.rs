//! Players of other vendors seek in a recording, at another edge than the one that took it in.

use selvage_cluster_tests::fixture::encoded;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, program};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, ports, tier};
use tempfile::TempDir;

/// Pictures per second, and from one key frame to the next.
const RATE: usize = 25;
const GROUP: usize = 50;

/// A cluster with a film of a minute, in which all pictures differ.
struct Cinema {
    cluster: Cluster,
    folder: TempDir,
    /// The checksums of the pictures.
    pictures: Vec<String>,
}

impl Cinema {
    fn open() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let film = format!(
            "-f lavfi -i testsrc2=size=160x90:rate={RATE} -f lavfi -i sine=frequency=440:sample_rate=48000 \
             -t 60 -c:v libx264 -preset veryfast -g {GROUP} -sc_threshold 0 -c:a aac"
        );
        let film = encoded("distinct-60s", &film);
        let cluster = Cluster::start_with(3, 2, &["--admin", &ports::any()]);
        let admin = cluster.edges[0].listener("admin").to_string();
        let mut import = selvage();
        import.args(["record", "import"]).arg(&film);
        import.args(["live/film", "--admin", &admin]);
        Process::spawn("import", &import)
            .wait(PLAYER)
            .well("import");
        let pictures = peer::decode_file(Ffmpeg::Legacy, &film).video;
        assert_eq!(pictures.len(), 60 * RATE);
        Self {
            cluster,
            folder,
            pictures,
        }
    }

    fn rtmp(&self) -> String {
        self.cluster.url(1, "live", "film")
    }

    fn http(&self, file: &str) -> String {
        let edge = self.cluster.edges[1].addr;
        format!("http://{edge}/recordings/live/film{file}")
    }

    /// The number of the first of these pictures. All others must follow it.
    #[track_caller]
    fn place(&self, seen: &[String]) -> usize {
        let first = self.pictures.iter().position(|sum| *sum == seen[0]);
        let first = first.expect("the picture is one of the film");
        assert_eq!(self.pictures[first..first + seen.len()], *seen);
        first
    }
}

/// The pictures that FFmpeg shows from this second on. Their times must go on evenly.
#[track_caller]
fn seek(ffmpeg: Ffmpeg, url: &str, second: usize) -> Vec<String> {
    let mut command = ffmpeg.command();
    command.args(["-v", "error", "-nostdin", "-ss", &second.to_string()]);
    command.args(["-i", url, "-map", "0:v", "-frames:v", "80"]);
    command.args(["-f", "framecrc", "-"]);
    let said = Process::spawn("ffmpeg", &command)
        .wait(PLAYER)
        .well("ffmpeg");
    let lines = said.stdout.lines().filter(|line| !line.starts_with('#'));
    let mut times = Vec::new();
    let pictures = lines.map(|line| {
        let fields: Vec<&str> = line.split(',').map(str::trim).collect();
        times.push(fields[2].parse::<usize>().unwrap());
        fields[5].to_owned()
    });
    let pictures: Vec<String> = pictures.collect();
    // Some begin a picture later.
    let expected = times[0]..times[0] + times.len();
    assert!(
        times[0] <= 1 && times.iter().copied().eq(expected),
        "{url}: {times:?}"
    );
    assert_eq!(pictures.len(), 80, "{url}");
    pictures
}

/// Seeks with GStreamer's own functions, since its programs cannot, and prints the checksums of the next pictures.
const GSTREAMER: &str = r#"
import ctypes as c, sys, zlib
gst, app = c.CDLL("libgstreamer-1.0.so.0"), c.CDLL("libgstapp-1.0.so.0")
def call(library, name, *args, result=c.c_void_p):
    function = getattr(library, name)
    function.restype = result
    return function(*args)
pointer = c.c_void_p
call(gst, "gst_init", None, None)
line = sys.argv[1] + " ! videoconvert ! video/x-raw,format=I420 ! appsink name=sink sync=false"
pipeline = pointer(call(gst, "gst_parse_launch", line.encode(), None))
sink = pointer(call(gst, "gst_bin_get_by_name", pipeline, b"sink"))
def wait():
    return call(gst, "gst_element_get_state", pipeline, None, None, c.c_uint64(20 * 10**9), result=c.c_int)
PAUSED, PLAYING, TIME, FLUSH, ACCURATE = 3, 4, 3, 1, 2
call(gst, "gst_element_set_state", pipeline, PAUSED)
assert wait() == 1, "there is no picture"
to = c.c_int64(int(sys.argv[2]) * 10**9)
assert call(gst, "gst_element_seek_simple", pipeline, TIME, FLUSH | ACCURATE, to, result=c.c_int), "it cannot seek"
wait()
call(gst, "gst_element_set_state", pipeline, PLAYING)
for _ in range(40):
    sample = pointer(call(app, "gst_app_sink_pull_sample", sink))
    assert sample, "the pictures end"
    buffer = pointer(call(gst, "gst_sample_get_buffer", sample))
    size = call(gst, "gst_buffer_get_size", buffer, result=c.c_size_t)
    data = c.create_string_buffer(size)
    call(gst, "gst_buffer_extract", buffer, c.c_size_t(0), data, c.c_size_t(size))
    print("0x%08x" % zlib.adler32(data.raw[:size], 0))
"#;

mod needs_system {
    use super::*;

    #[test]
    fn ffmpeg_and_rtmpdump_begin_where_they_are_told() {
        let cinema = Cinema::open();
        for (ffmpeg, url) in [
            (Ffmpeg::Legacy, cinema.rtmp()),
            (Ffmpeg::Legacy, cinema.http(".flv")),
            (Ffmpeg::Legacy, cinema.http(".mp4")),
            (Ffmpeg::Modern, cinema.http(".mp4")),
            // Version 5.1 cannot seek in HLS with MP4.
            (Ffmpeg::Modern, cinema.http("/index.m3u8")),
        ] {
            for second in [33, 7] {
                let seen = seek(ffmpeg, &url, second);
                let place = cinema.place(&seen);
                // MP4 counts from the first decoded picture on. It is shown two later, since others are based on it.
                let expected = second * RATE - 2..=second * RATE;
                assert!(expected.contains(&place), "{ffmpeg:?} {url}: {place}");
            }
        }

        let file = cinema.folder.path().join("part.flv");
        let mut dump = program("rtmpdump", "rtmpdump");
        dump.args(["--quiet", "-r", &cinema.rtmp(), "-o"])
            .arg(&file);
        dump.args(["--start", "33", "--stop", "40"]);
        // Its exit code says whether it has everything to the end of the stream.
        let _ = Process::spawn("rtmpdump", &dump).wait(PLAYER);
        let part = peer::decode_file(Ffmpeg::Legacy, &file).but_the_last(5);
        let first = cinema.place(&part.video);
        assert_eq!(first, 33 * RATE / GROUP * GROUP, "the key frame before");
        let last = first + part.video.len();
        assert!((39 * RATE..=40 * RATE).contains(&last), "{last}");
    }

    #[test]
    fn gstreamer_seeks_over_rtmp_and_http() {
        tier::needs_system("the libraries of GStreamer");
        let cinema = Cinema::open();
        let http = |file| format!("souphttpsrc location={}", cinema.http(file));
        let decode = "h264parse ! avdec_h264";
        for source in [
            format!("{} ! flvdemux ! {decode}", http(".flv")),
            format!("{} ! qtdemux ! {decode}", http(".mp4")),
            format!("rtmpsrc location={} ! flvdemux ! {decode}", cinema.rtmp()),
        ] {
            let mut python = program("python3", "python3");
            python.args(["-c", GSTREAMER, &source, "33"]);
            let said = Process::spawn("gstreamer", &python)
                .wait(PLAYER)
                .well("gstreamer");
            let seen: Vec<String> = said.stdout.lines().map(str::to_owned).collect();
            let place = cinema.place(&seen);
            // Some elements show the pictures from the key frame on.
            let near = 33 * RATE / GROUP * GROUP..=33 * RATE;
            assert!(near.contains(&place), "{source}: {place}");
        }
    }
}
