//! HLS: players that we did not write, and edges that have the same files.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::judge::playlist::{self, Watch};
use selvage_cluster_tests::lab::browser::Browser;
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, program, publish};
use selvage_cluster_tests::lab::{
    Cadence, Cluster, PLAYER, Process, http, ports, tier, until, until_some,
};

/// FFmpeg decodes pictures and sound, and has nothing to complain about.
fn plays(url: &str, pictures: usize) {
    let mut player = program("ffmpeg", "ffmpeg");
    player.args(["-v", "warning", "-nostdin", "-i", url]);
    player.args([
        "-map",
        "0:v",
        "-map",
        "0:a",
        "-frames:v",
        &pictures.to_string(),
    ]);
    player.args(["-f", "framecrc", "-"]);
    let said = Process::spawn(&format!("ffmpeg playing {url}"), &player).wait(PLAYER);
    let lines = || said.stdout.lines();
    let shown = lines().filter(|line| line.starts_with("0,")).count();
    assert_eq!(shown, pictures, "{}", said.stderr);
    assert!(lines().any(|line| line.starts_with("1,")));
    // FFmpeg loads the init segment again whenever it has read a live playlist.
    let expected = ["duplicated MOOV", "Last message repeated"];
    let mut complaints = said.stderr.lines();
    let other = complaints.find(|line| !expected.iter().any(|known| line.contains(known)));
    assert_eq!(other, None, "nothing to complain about");
}

fn get(edge: SocketAddr, path: &str) -> (u16, String) {
    http::get(edge, path).unwrap()
}

/// Waits until `live/a` has a playlist. A single request waits only 10 s for the publisher and its first segment.
#[track_caller]
fn until_listed(edge: SocketAddr) {
    until("there is a playlist", PLAYER, || {
        get(edge, "/live/a/index.m3u8").0 == 200
    });
}

/// The segments of a playlist, and the lines that are about them.
fn segments_of(playlist: &str) -> Vec<String> {
    let lines = playlist.lines().filter(|line| !line.starts_with('#'));
    lines.map(str::to_owned).collect()
}

#[test]
fn ffmpeg_plays_hls_at_every_edge_and_all_have_the_same_files() {
    let cluster = Cluster::start(1, 3);
    let edges: Vec<SocketAddr> = cluster.edges.iter().map(|edge| edge.addr).collect();
    let _publisher = publish(Fixture::H264, &format!("rtmp://{}/live/a", edges[0]));
    until_listed(edges[0]);
    plays(&format!("http://{}/live/a/index.m3u8", edges[0]), 100);
    // The second edge begins to read the stream now, and the third when the others have dropped its beginning.
    plays(&format!("http://{}/live/a/live.m3u8", edges[1]), 100);
    let both = until_some("two edges have the same playlist", PLAYER, || {
        let list = |edge| get(edge, "/live/a/live.m3u8").1;
        let (first, second, third) = (list(edges[0]), list(edges[1]), list(edges[2]));
        let is_whole = segments_of(&first).len() >= 6;
        (is_whole && first == second && first == third).then_some(first)
    });
    for segment in segments_of(&both) {
        let of = |edge| http::get_bytes(edge, &format!("/live/a/{segment}")).unwrap();
        let first = of(edges[0]);
        assert!(first.len() > 10_000);
        assert!(first == of(edges[1]) && first == of(edges[2]), "{segment}");
    }
}

/// Watches the playlists of `live/a` without parts for some segments, as a player that asks twice a second. The judge
/// takes the time from `clock`.
fn watch_usual(edge: SocketAddr, watch: &mut Watch, segments: usize, clock: impl Fn() -> Instant) {
    let mut reloads = Cadence::every(Duration::from_millis(500));
    let mut names = std::collections::BTreeSet::new();
    until("there are more segments", PLAYER, || {
        reloads.tick();
        let (code, list) = get(edge, "/live/a/live.m3u8");
        assert_eq!(code, 200, "{list}");
        watch.see(&list, clock());
        names.extend(segments_of(&list));
        names.len() >= segments
    });
}

/// Watches those with parts, as a player that waits for the next part.
fn watch_parts(
    edge: SocketAddr,
    watch: &mut Watch,
    is_over: impl Fn() -> bool,
    clock: impl Fn() -> Instant,
) {
    let mut list = get(edge, "/live/a/low.m3u8").1;
    watch.see(&list, clock());
    while !is_over() {
        let hint = list.rsplit_once("URI=\"").expect("a hint").1;
        let mut numbers = hint.split(['-', '.']).skip(1);
        let segment = numbers.next().unwrap().parse().unwrap();
        let part = numbers.next().unwrap().parse().unwrap();
        let path = format!("/live/a/low.m3u8?_HLS_msn={segment}&_HLS_part={part}");
        let (code, next) = get(edge, &path);
        assert_eq!(code, 200, "{next}");
        watch.see_awaited(&next, segment, part, clock());
        list = next;
    }
}

#[test]
fn playlists_follow_the_rules_of_apple() {
    let cluster = Cluster::start(1, 2);
    let [near, far] = [0, 1].map(|edge: usize| cluster.edges[edge].addr);
    let url = format!("rtmp://{near}/live/a");
    let mut publisher = publish(Fixture::H264, &url);
    let index = until_some("there is a playlist", PLAYER, || {
        let (code, text) = get(far, "/live/a/index.m3u8");
        (code == 200).then_some(text)
    });
    assert_eq!(playlist::multivariant(&index), Vec::<String>::new());
    let (mut usual, mut low) = (Watch::default(), Watch::default());
    // The rule that new segments come in time is for the timed tier.
    let start = Instant::now();
    let mut watch = |segments| {
        std::thread::scope(|scope| {
            let player = scope.spawn(|| watch_usual(near, &mut usual, segments, || start));
            watch_parts(far, &mut low, || player.is_finished(), || start);
        });
        assert!(usual.broken().is_empty(), "{}", usual.broken().join("\n"));
        assert!(low.broken().is_empty(), "{}", low.broken().join("\n"));
    };
    watch(8);
    let first = newest_epoch(&get(far, "/live/a/live.m3u8").1);
    publisher.kill();
    let _publisher = publish(Fixture::H264, &url);
    until("the publisher is back", PLAYER, || {
        newest_epoch(&get(far, "/live/a/live.m3u8").1) > first
    });
    watch(10);
}

/// hls.js in Chromium.
struct Player(Browser);

impl Player {
    fn open(url: &str) -> Self {
        let page = r#"<!doctype html><video id="v" muted autoplay></video>
        <script src="/modules/hls.js/dist/hls.js"></script>
        <script>
            const video = document.getElementById("v");
            const report = (text) => fetch("/report?" + encodeURIComponent(text));
            const hls = new Hls({ lowLatencyMode: true });
            hls.on(Hls.Events.ERROR, (_, data) => { if (data.fatal) report(`error ${data.details} ${data.error?.message}`); });
            hls.loadSource("URL");
            hls.attachMedia(video);
            setInterval(() => {
                const shown = video.getVideoPlaybackQuality().totalVideoFrames;
                report(`${Math.floor(shown / 50)}:${Math.ceil(hls.latency)}:${video.buffered.length}`);
            }, 500);
        </script>"#;
        Self(Browser::open(&page.replace("URL", url)))
    }

    /// Waits until it has shown this many pictures, in units of 50.
    #[track_caller]
    fn shows(&self, times: u32) {
        until("the browser shows more pictures", PLAYER, || {
            let reports = self.0.reports();
            let errors = reports.iter().filter(|report| report.starts_with("error"));
            assert_eq!(errors.count(), 0, "{reports:?}");
            self.last(0).is_some_and(|last| last >= times)
        });
    }

    /// A number of its last report.
    fn last(&self, index: usize) -> Option<u32> {
        let reports = self.0.reports();
        reports.last()?.split("%3A").nth(index)?.parse().ok()
    }
}

#[test]
fn every_codec_of_mp4_is_played() {
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    let streams = [
        (Fixture::Hevc, "hevc", "hvc1.1.6."),
        (Fixture::Av1, "av1", "av01.0."),
        (Fixture::Vp9, "vp9", "vp09.00."),
        (Fixture::AudioOnly, "sound", "\"mp4a.40.2\""),
        (Fixture::VideoOnly, "pictures", "\"avc1."),
    ];
    let _publishers =
        streams.map(|(fixture, name, _)| publish(fixture, &format!("rtmp://{edge}/live/{name}")));
    for (_, name, codecs) in streams {
        let index = until_some("there is a playlist", PLAYER, || {
            let (code, text) = get(edge, &format!("/live/{name}/index.m3u8"));
            (code == 200).then_some(text)
        });
        assert!(index.contains(codecs), "{name}: {index}");
        let url = format!("http://{edge}/live/{name}/live.m3u8");
        let packets = peer::packets(Ffmpeg::Modern, &url, 3);
        let tracks = codecs_of(&index);
        assert_eq!(packets.len(), tracks, "{name}: {packets:?}");
        assert!(
            packets.iter().all(|packets| *packets >= 60),
            "{name}: {packets:?}"
        );
    }
}

/// The number of codecs that a playlist names.
fn codecs_of(playlist: &str) -> usize {
    let codecs = playlist.split_once("CODECS=\"").unwrap().1;
    codecs.split_once('"').unwrap().0.split(',').count()
}

/// The publish of the last segment of a playlist.
fn newest_epoch(playlist: &str) -> Option<u64> {
    let name = playlist.lines().rfind(|line| !line.starts_with('#'))?;
    name.split_once('-')?.0.parse().ok()
}

/// Discontinuities in a playlist, and before it.
fn discontinuities(playlist: &str) -> usize {
    let lines = playlist.lines();
    let before = lines.clone().find_map(|line| {
        let number = line.strip_prefix("#EXT-X-DISCONTINUITY-SEQUENCE:")?;
        number.parse::<usize>().ok()
    });
    let here = lines.filter(|line| *line == "#EXT-X-DISCONTINUITY");
    before.unwrap_or(0) + here.count()
}

#[test]
fn players_may_use_http_2_over_tls() {
    let cluster = Cluster::start_with(1, 1, &["--rtmps", &ports::any(), "--tls-self-signed"]);
    let rtmps = cluster.edges[0].listener("rtmps");
    let _publisher = publish(
        Fixture::H264,
        &format!("rtmp://{}/live/a", cluster.edges[0].addr),
    );
    until_listed(cluster.edges[0].addr);
    let mut curl = program("curl", "curl");
    curl.args(["--silent", "--show-error", "--insecure", "--http2"]);
    curl.args(["--write-out", "%{http_version} %{http_code}"]);
    curl.arg(format!("https://{rtmps}/live/a/index.m3u8"));
    let said = Process::spawn("curl", &curl)
        .wait(PLAYER)
        .well("curl")
        .stdout;
    assert!(
        said.starts_with("#EXTM3U") && said.ends_with("2 200"),
        "{said}"
    );
}

#[test]
fn a_stream_without_frames_is_unavailable_only_while_it_has_a_publisher() {
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    let mut publisher = NetStream::connect(edge);
    publisher.raw.publish(publisher.stream, "a").unwrap();
    let statuses = || {
        let paths = ["a/index.m3u8", "a/live.m3u8", "a.flv", "a/tracks.json"];
        let asked = paths.map(|it| std::thread::spawn(move || get(edge, &format!("/live/{it}"))));
        asked.map(|it| it.join().unwrap().0)
    };
    assert_eq!(statuses(), [503; 4]);
    publisher.say("closeStream", &[]);
    publisher.until("Unpublish.Success");
    assert_eq!(statuses(), [404; 4]);
}

#[test]
fn players_are_told_why_there_is_no_playlist() {
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    let (code, why) = get(edge, "/live/nobody/index.m3u8");
    assert_eq!((code, why.as_str()), (404, "the stream is not published\n"));
    let _publisher = publish(Fixture::H264, &format!("rtmp://{edge}/live/a"));
    let list = until_some("there is a playlist", PLAYER, || {
        let (code, text) = get(edge, "/live/a/low.m3u8?x=1");
        (code == 200).then_some(text)
    });
    let fields: BTreeMap<&str, &str> = list
        .lines()
        .filter_map(|line| line.split_once(':'))
        .collect();
    assert!(
        fields["#EXT-X-PRELOAD-HINT"].ends_with(".m4s?x=1\""),
        "{list}"
    );
    for (path, expected) in [
        ("low.m3u8?_HLS_msn=99999999999", 400),
        ("low.m3u8?_HLS_msn=a", 400),
        ("low.m3u8?_HLS_part=1", 400),
        ("1-1.m4s", 404),
        ("init-0.mp4", 404),
    ] {
        assert_eq!(get(edge, &format!("/live/a/{path}")).0, expected, "{path}");
    }
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn a_browser_plays_low_latency_hls_while_an_origin_is_lost() {
        let mut cluster = Cluster::start(3, 1);
        let edge = cluster.edges[0].addr;
        let _publisher = publish(Fixture::H264, &format!("rtmp://{edge}/live/a"));
        let player = Player::open(&format!("http://{edge}/live/a/index.m3u8"));
        player.shows(2);
        for origin in [0, 1, 2] {
            let shown = player.last(0).unwrap();
            cluster.origins[origin].process.kill();
            player.shows(shown + 3);
            cluster.origins[origin].start_again();
            until("the origin is back", PLAYER, || {
                cluster.origins[origin].is_ready()
            });
        }
    }

    #[weight(graphical)]
    #[test]
    fn a_browser_plays_on_when_the_publisher_returns() {
        let cluster = Cluster::start(1, 2);
        let edge = cluster.edges[0].addr;
        let url = format!("rtmp://{edge}/live/a");
        let mut publisher = publish(Fixture::H264, &url);
        let player = Player::open(&format!(
            "http://{}/live/a/index.m3u8",
            cluster.edges[1].addr
        ));
        player.shows(2);
        let list = || get(edge, "/live/a/live.m3u8").1;
        let before = list();
        publisher.kill();
        let _publisher = publish(Fixture::H264, &url);
        player.shows(player.last(0).unwrap() + 4);
        let after = until_some("the next publish is in the playlist", PLAYER, || {
            let list = list();
            (newest_epoch(&list) > newest_epoch(&before)).then_some(list)
        });
        assert_eq!(discontinuities(&after), discontinuities(&before));
        let number = |list: &str| {
            let numbers = list
                .lines()
                .find_map(|line| line.strip_prefix("#EXT-X-MEDIA-SEQUENCE:"));
            numbers.unwrap().parse::<u64>().unwrap()
        };
        let passed = number(&after) - number(&before);
        assert!(passed < 20, "the numbers go on: {passed}");
    }
}

mod timed {
    use super::*;

    #[test]
    fn new_segments_come_in_time_and_a_browser_is_close_to_live() {
        let cluster = Cluster::start(1, 1);
        let edge = cluster.edges[0].addr;
        let _publisher = publish(Fixture::H264, &format!("rtmp://{edge}/live/a"));
        let player = Player::open(&format!("http://{edge}/live/a/index.m3u8"));
        let (mut usual, mut low) = (Watch::default(), Watch::default());
        std::thread::scope(|scope| {
            let player = scope.spawn(|| watch_usual(edge, &mut usual, 3, Instant::now));
            watch_parts(edge, &mut low, || player.is_finished(), Instant::now);
        });
        let broken = [usual.broken(), low.broken()].concat();
        assert!(broken.is_empty(), "{}", broken.join("\n"));
        player.shows(2);
        let latency = Duration::from_secs(player.last(1).unwrap().into());
        tier::within("the delay of hls.js", Duration::from_secs(4), latency);
    }
}
