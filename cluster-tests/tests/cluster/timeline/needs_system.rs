//! hls.js in Chromium plays the cases to their ends.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
use selvage_cluster_tests::lab::raw::kind::{DATA, VIDEO};
use selvage_cluster_tests::lab::{PLAYER, Process};

use super::cases::{self, Case, RecordingCluster, publish, regular};
use super::encoder::Sent;
use super::matrix::{self, folder};

/// `play(url, rate, folder, turn)` opens a page, waits for its turn, and plays a playlist with hls.js. It prints how and where
/// that ended, the seconds that were skipped, and the cues. With a folder, the files are taken from there.
const SCRIPT: &str = r#"
const play = async (url, rate, folder, turn) => {
    const page = await browser.newPage();
    await page.goto(`http://${edge}/selvage/hls.js`);
    await page.addScriptTag({ url: "/selvage/hls.js" });
    if (folder) await page.route("**", (it) => it.fulfill({ path: `${folder}/${it.request().url().split("/").pop()}` }));
    console.log("opened for", url);
    await turn;
    page.once("request", () => console.log("requested", url));
    console.log(url, await page.evaluate(([url, rate]) => new Promise((resolve) => {
        const [video, hls] = [document.body.appendChild(document.createElement("video")), new Hls({ startPosition: 0 })];
        const cues = new Set();
        hls.on(Hls.Events.FRAG_PARSING_METADATA, (_, { samples }) => {
            for (const { pts, data } of samples) {
                cues.add(`${Math.round(pts)} ${new TextDecoder().decode(data.subarray(21)).replace("\0", " ")}`);
            }
        });
        let skipped = 0;
        const end = (how) => {
            for (let at = 1; at < video.played.length; at++) skipped += video.played.start(at) - video.played.end(at - 1);
            resolve(`${how} ${video.currentTime.toFixed(2)} ${skipped.toFixed(2)} ${[...cues].join("|")}`);
        };
        hls.on(Hls.Events.ERROR, (_, it) => it.fatal && end(it.details));
        hls.on(Hls.Events.MEDIA_ENDED, () => end("ended"));
        video.oncanplay = () => video.play();
        video.muted = true;
        video.defaultPlaybackRate = video.playbackRate = rate;
        hls.loadSource(url);
        hls.attachMedia(video);
        let before = -1;
        setInterval(() => {
            if (before === video.currentTime) end("stalled");
            before = video.currentTime;
        }, 20000);
    }), [url, rate]));
    await page.close();
};
const queue = lists.map((list) => [...list, told()]);
await Promise.all([1, 2, 3].map(async () => {
    for (let next; (next = queue.shift()); ) await play(...next);
}));
"#;

/// A playlist, the speed at which it is played, and the folder with its files.
type List = (String, u32, Option<String>);

/// Has pages for three lists at a time. Each line of its input starts the next list, and the end of its input starts all.
///
/// Returns when the first pages are open. That can take longer than an edge keeps the playlist of a stream that has ended.
fn browser(edge: SocketAddr, lists: &[List]) -> Process {
    let json = serde_json::to_string(lists).unwrap();
    let mut browser = browse(&format!(
        "const [edge, lists] = ['{edge}', {json}];{SCRIPT}"
    ));
    for (url, ..) in lists.iter().take(3) {
        until_said(&mut browser, &format!("opened for {url}"));
    }
    browser
}

/// Starts the next list, and waits for its first request.
fn start(browser: &mut Process, url: &str) {
    browser.say("start");
    until_said(browser, &format!("requested {url}"));
}

fn setup(cases: &[Case]) -> RecordingCluster {
    let libraries = Libraries::Installed.setting();
    RecordingCluster::start(
        cases,
        &format!("http.player_libraries = '{}'", libraries.display()),
    )
}

/// The cues of a playlist that was played to the end of its case.
fn played<'a>(printed: &'a str, url: &str, case: &Case) -> Result<&'a str, String> {
    let line = printed
        .lines()
        .find_map(|line| line.strip_prefix(url))
        .unwrap();
    let words: Vec<&str> = line.splitn(5, ' ').collect();
    let last_ms = case.encoder.all.iter().map(|it| it.due).max().unwrap();
    let is_late_enough = words[2].parse::<f64>().unwrap() * 1_000.0 + 500.0 >= last_ms as f64;
    (words[1] == "ended" && is_late_enough)
        .then_some(words[4])
        .ok_or(format!("{url}{line}"))
}

#[weight(graphical)]
#[test]
fn hls_js_plays_the_live_segments_the_recording_and_the_vod_file_of_the_cases() {
    let mut cases = cases::all();
    // hls.js cannot change the number of tracks.
    cases.retain(|it| it.name != "video-ends-for-good");
    if std::env::var_os("SELVAGE_CASES").is_none() {
        // All of them take minutes.
        let more = ["jump-back", "video-ends", "audio-ends"];
        cases.retain(|it| cases::FILES.contains(&it.name) || more.contains(&it.name));
    }
    let more = ["audio-pauses-with-delay", "parameter-sets-apart"];
    cases.extend(
        cases::of_sources()
            .into_iter()
            .filter(|it| more.contains(&it.name)),
    );
    let setup = setup(&cases);
    assert_eq!(matrix::for_all(&setup, &cases, matrix::follow), [""; 0]);
    let lists = cases.iter().flat_map(|case| {
        let (name, live) = (case.name, folder(&setup, case).join("live"));
        matrix::until_complete(setup.edge, &format!("live/{name}"));
        let lists = [
            (
                format!("/{name}/all.m3u8"),
                Some(live.display().to_string()),
            ),
            (format!("/recordings/live/{name}/index.m3u8"), None),
            (format!("/recordings/vod/{name}/index.m3u8"), None),
        ];
        lists.map(|(url, folder)| (case, (url, 8, folder)))
    });
    let play = |lists: Vec<(&'_ Case, List)>| {
        let urls: Vec<List> = lists.iter().map(|(_, list)| list.clone()).collect();
        let mut browser = browser(setup.edge, &urls);
        browser.hang_up();
        let done = browser.wait(PLAYER * 4).well("the browser");
        let results = lists
            .iter()
            .map(|(case, (url, ..))| played(&done.stdout, url, case).err());
        results.collect::<Vec<_>>()
    };
    // At eight times the speed, hls.js gives up when other tests take its core. The files do not change, so a fault in them
    // shows again at the usual speed.
    let lists: Vec<_> = lists.collect();
    let first = play(lists.clone());
    let again = lists
        .into_iter()
        .zip(&first)
        .filter(|(_, fault)| fault.is_some());
    let again: Vec<_> = again
        .map(|((case, (url, _, folder)), _)| (case, (url, 1, folder)))
        .collect();
    if !again.is_empty() {
        let [first, second] =
            [first, play(again)].map(|it| it.into_iter().flatten().collect::<Vec<_>>());
        assert!(
            second.is_empty(),
            "at first {first:#?}\nand then {second:#?}"
        );
    }
}

/// A stream with a jump, a cue point and a text.
fn with_cues(name: &'static str, mut encoder: super::encoder::Encoder) -> Case {
    for (time, name, text) in [
        (1_000, "onCuePoint", "goal"),
        (4_000, "onTextData", "Zoë \"says\""),
    ] {
        let fields = amf::Value::object([("text", text.into())]);
        let body = amf::amf0::write_all(&[name.into(), fields]).unwrap();
        let at = encoder.all.partition_point(|it| it.sent < time);
        encoder.all.insert(at, Sent::new(DATA, time, body.into()));
    }
    let encoder = encoder.jump(3_000, 90_000);
    Case { name, encoder }
}

#[weight(graphical)]
#[test]
fn hls_js_follows_parts_to_the_end_and_gets_cue_points_and_texts_at_their_times() {
    let cases = [
        with_cues("aac", regular(8_000)),
        with_cues("mp3", cases::file("mp3-audio")),
    ];
    let setup = setup(&[]);
    for case in &cases {
        let live = format!("/live/{}/index.m3u8", case.name);
        let usual = live.replace("index", "live");
        let recorded = format!("/recordings{live}");
        let lists = [(&live, 1), (&usual, 8), (&recorded, 8)];
        let lists = lists.map(|(url, rate)| (url.clone(), rate, None));
        let mut browser = browser(setup.edge, &lists);
        start(&mut browser, &live);
        publish(setup.edge, case, cases::in_real_time());
        start(&mut browser, &usual);
        matrix::until_complete(setup.edge, &format!("live/{}", case.name));
        start(&mut browser, &recorded);
        let done = browser.wait(PLAYER).well("the browser");
        for url in [usual, recorded] {
            let cues = r#"1 onCuePoint {"text":"goal"}|4 onTextData {"text":"Zoë \"says\""}"#;
            assert_eq!(played(&done.stdout, &url, case), Ok(cues), "{url}");
        }
        // It began near the newest part, so it may have missed cues.
        assert_eq!(played(&done.stdout, &live, case).err(), None);
    }
}

/// A browser that falls behind skips to the live edge.
mod timed {
    use super::*;

    #[test]
    fn hls_js_follows_parts_through_a_pause_of_video() {
        let case = Case {
            name: "still",
            encoder: regular(15_000).without(VIDEO, 5_000..12_000),
        };
        let (setup, live) = (setup(&[]), "/live/still/index.m3u8");
        let mut browser = browser(setup.edge, &[(live.into(), 1, None)]);
        start(&mut browser, live);
        publish(setup.edge, &case, cases::in_real_time());
        let done = browser.wait(PLAYER).well("the browser");
        assert_eq!(played(&done.stdout, live, &case).err(), None);
        let line = done.stdout.lines().find(|line| line.starts_with(live));
        let skipped: f64 = line.unwrap().split(' ').nth(3).unwrap().parse().unwrap();
        assert!(skipped < 3.0, "{line:?}");
    }
}
