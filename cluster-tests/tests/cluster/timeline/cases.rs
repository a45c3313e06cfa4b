//! The inputs of the matrix, and a cluster that records them and has them as VOD files.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::kind::{AUDIO, VIDEO};
use selvage_cluster_tests::lab::{Cadence, Cluster, http};
use tempfile::TempDir;

use super::encoder::{Encoder, Sent};

pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) encoder: Encoder,
}

pub(super) const FILES: [&str; 12] = [
    "annex-b",
    "audio-300ms-ahead",
    "audio-only",
    "audio-starts-300ms-late",
    "frame-every-4s",
    "g711-audio",
    "mp3-audio",
    "republished-at-48khz",
    "two-video-tracks",
    "video-pauses-1s",
    "video-pauses-8s",
    "video-starts-2s-late",
];

pub(super) fn file(name: &str) -> Encoder {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("media");
    Encoder::of(&std::fs::read(folder.join(format!("{name}.flv"))).unwrap())
}

/// H.264 at 10 frames a second with a key frame every 2 s, and AAC: up to 24 s.
pub(super) fn regular(end: i64) -> Encoder {
    let mut encoder = file("audio-300ms-ahead").change(None, |it| {
        it.due -= if it.kind == AUDIO { 300 } else { 0 };
        (it.stamped, it.sent) = (it.due, it.due);
    });
    encoder.all.retain(|it| it.due < end);
    encoder
}

/// The cases that every test of the matrix has.
pub(super) fn all() -> Vec<Case> {
    const END: i64 = i64::MAX;
    let (short, long) = (|| regular(12_000), || regular(24_000));
    let only = |kind| short().without(kind, 0..END).unannounced(kind);
    let made = [
        ("jump-forwards", short().jump(4_900, 3_600_000)),
        ("jump-back", short().jump(0, 50_000).jump(6_500, -56_500)),
        (
            "jumps-of-seconds",
            short().jump(3_300, 5_000).jump(8_023, -2_000),
        ),
        ("clock-wraps", short().jump(0, (1 << 32) - 5_000)),
        ("radio-jumps", only(VIDEO).jump(5_000, 600_000)),
        (
            "steps-back",
            short()
                .step_back(AUDIO, 3_000, 15)
                .step_back(VIDEO, 5_000, 5),
        ),
        ("audio-3s-ahead", short().ahead(AUDIO, 3_000)),
        ("video-3s-ahead", short().ahead(VIDEO, 3_000)),
        (
            "audio-stamped-3s-ahead",
            short().stamped_ahead(AUDIO, 3_000),
        ),
        (
            "video-stamped-3s-ahead",
            short().stamped_ahead(VIDEO, 3_000),
        ),
        ("runs-of-2s", short().in_runs(2_000)),
        ("audio-4s-late", short().without(AUDIO, 0..4_000)),
        (
            "audio-2s-late-unannounced",
            short().without(AUDIO, 0..2_500).unannounced(AUDIO),
        ),
        (
            "video-2s-late-unannounced",
            short().without(VIDEO, 0..2_000).unannounced(VIDEO),
        ),
        ("audio-never-comes", short().without(AUDIO, 0..END)),
        ("video-never-comes", short().without(VIDEO, 0..END)),
        ("audio-pauses", short().without(AUDIO, 4_500..7_500)),
        ("audio-ends", short().without(AUDIO, 5_000..END)),
        ("video-ends", short().without(VIDEO, 5_000..END)),
        ("audio-ends-for-good", long().without(AUDIO, 3_000..END)),
        ("video-ends-for-good", long().without(VIDEO, 3_000..END)),
        ("slides-with-audio", long().slides(2)),
        ("still-screen", only(AUDIO).without(VIDEO, 4_500..10_000)),
        ("voice-message", only(VIDEO).without(AUDIO, 2_500..END)),
    ];
    chosen(FILES.map(|name| (name, file(name))).into_iter().chain(made))
}

/// [`all`], and further cases for the ways into the server.
pub(super) fn of_sources() -> Vec<Case> {
    const HOUR: i64 = 3_600_000;
    const WRAP: i64 = 1 << 32;
    let short = || regular(8_000);
    let wrong = |kind, by| short().jump(0, 2 * HOUR).misstamp(kind, 4_500, by);
    let a_day = [1_000, 2_000, 3_000].into_iter();
    let made = [
        // The clock of MPEG-TS wraps after 95,443,718 ms, and that of RTP video twice in that time.
        (
            "clock-wraps-after-a-day",
            a_day.fold(short(), |encoder, at| encoder.jump(at, 31_812_900)),
        ),
        ("clock-wraps-at-once", short().jump(0, WRAP - 10)),
        (
            "clock-wraps-for-pts-first",
            (short().change(Some(VIDEO), |it| it.body[4] = 100)).jump(0, WRAP - 4_050),
        ),
        ("clock-restarts", short().jump(4_023, -4_023)),
        ("counters-pass-32-bits", short()),
        ("counters-wrap", regular(12_000)),
        ("one-video-frame-far-ahead", wrong(VIDEO, 13 * HOUR)),
        ("one-video-frame-far-behind", wrong(VIDEO, -HOUR)),
        ("one-video-frame-5s-ahead", wrong(VIDEO, 5_000)),
        ("one-video-frame-2s-behind", wrong(VIDEO, -2_000)),
        ("one-audio-frame-far-ahead", wrong(AUDIO, HOUR)),
        ("one-audio-frame-far-behind", wrong(AUDIO, -HOUR)),
        (
            "one-radio-frame-2s-behind",
            wrong(AUDIO, -2_000)
                .without(VIDEO, 0..i64::MAX)
                .unannounced(VIDEO),
        ),
        ("first-key-frame-late", short().without_keys(0..4_000)),
        (
            "later-key-frames-late",
            regular(16_000).without_keys(3_000..14_000),
        ),
        (
            "audio-pauses-with-delay",
            regular(12_000).pauses_with_delay(AUDIO, 3_000..9_000),
        ),
        ("parameter-sets-apart", short().parameter_sets_apart()),
    ];
    all().into_iter().chain(chosen(made)).collect()
}

/// Faults that only RTMP and FLV can carry.
pub(super) fn of_rtmp() -> Vec<Case> {
    // The second real key frame comes late, so a segment could begin at a frame that is only marked as one.
    let all_keys = regular(12_000).without_keys(1..4_000).all_marked_as_keys();
    chosen([
        ("sei-apart", regular(8_000).sei_apart()),
        ("every-frame-marked-as-key", all_keys),
        ("audio-stamped-0", regular(12_000).audio_stamped_0()),
        (
            "audio-stamped-0-after-hours",
            regular(12_000).jump(0, 18_000_000).audio_stamped_0(),
        ),
    ])
}

/// All of these cases, or those that `SELVAGE_CASES` lists.
fn chosen(cases: impl IntoIterator<Item = (&'static str, Encoder)>) -> Vec<Case> {
    let wanted = std::env::var("SELVAGE_CASES").ok().filter(|it| it != "all");
    let is_wanted = |name| {
        wanted
            .as_ref()
            .is_none_or(|it| it.split(',').any(|it| it == name))
    };
    let all = cases.into_iter().filter(|(name, _)| is_wanted(*name));
    all.map(|(name, encoder)| Case { name, encoder }).collect()
}

pub(super) struct RecordingCluster {
    pub(super) origin: SocketAddr,
    pub(super) edge: SocketAddr,
    pub(super) folder: TempDir,
    cluster: Cluster,
}

impl RecordingCluster {
    pub(super) fn srt(&mut self) -> SocketAddr {
        self.cluster.srt(0)
    }

    /// Whether `live/NAME` has been published.
    pub(super) fn has_had(&self, name: &str) -> bool {
        let log = self.cluster.edges[0].process.stderr();
        log.lines()
            .any(|it| it.contains("publish begins") && it.contains(&format!("/{name} ")))
    }

    /// Records `live/*`, and has each case as `vod/NAME`.
    pub(super) fn start(cases: &[Case], edge_settings: &str) -> Self {
        Self::start_with(cases, "", edge_settings)
    }

    pub(super) fn start_with(cases: &[Case], origin_settings: &str, edge_settings: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, content: &[u8]| -> PathBuf {
            std::fs::write(folder.path().join(name), content).unwrap();
            folder.path().join(name)
        };
        for Case { name, encoder } in cases {
            write(&format!("{name}.flv"), &encoder.file());
        }
        let origin = format!(
            "vod.folder = {:?}\nrecord.streams = ['live/*']\n{origin_settings}",
            folder.path()
        );
        let origin = write("origin.toml", origin.as_bytes());
        let edge = format!("play.republish_wait = '1s'\n{edge_settings}");
        let edge = write("edge.toml", edge.as_bytes());
        let [origin, edge] = [&origin, &edge].map(|it| ["--config", it.to_str().unwrap()]);
        let cluster = Cluster::start_configured(1, &origin, 1, &edge);
        Self {
            origin: cluster.origins[0].addr,
            edge: cluster.edges[0].addr,
            folder,
            cluster,
        }
    }
}

/// Waits until each message is due.
pub(super) fn in_real_time() -> impl FnMut(&Sent) {
    let (mut cadence, began) = (Cadence::every(Duration::from_millis(50)), Instant::now());
    move |sent| {
        while began.elapsed().as_millis() < sent.sent.try_into().unwrap_or_default() {
            cadence.tick();
        }
    }
}

/// Makes edges receive a stream for HLS from its beginning: they subscribe at the first request. Call it before each message.
pub(super) fn subscriber<'a>(edges: &'a [SocketAddr], case: &'a Case) -> impl FnMut(&Sent) + 'a {
    let mut after = case.encoder.all.iter().skip_while(|it| !it.is_frame());
    let due = after.nth(2).unwrap();
    move |sent| {
        for edge in edges.iter().filter(|_| std::ptr::eq(sent, due)) {
            http::get(*edge, &format!("/live/{}/init-0.mp4", case.name)).unwrap();
        }
    }
}

/// Publishes a case. `before` is called before each message.
pub(super) fn publish(edge: SocketAddr, case: &Case, mut before: impl FnMut(&Sent)) {
    let mut raw = Raw::connect(edge, "live").unwrap();
    let stream = raw.create_stream().unwrap();
    assert_eq!(
        raw.publish(stream, case.name).unwrap(),
        "NetStream.Publish.Start"
    );
    raw.set_chunk_size(60_000).unwrap();
    for sent in &case.encoder.all {
        before(sent);
        raw.send(sent.kind, stream, sent.wire_time(), &sent.body)
            .unwrap();
    }
    let id = Amf::Number(stream.into());
    raw.command(0, "deleteStream", 0.0, &[Amf::Null, id])
        .unwrap();
    // The response says that the edge has read everything.
    raw.create_stream().unwrap();
}
