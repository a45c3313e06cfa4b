//! hls.js in Chromium plays every case to its end: live, recorded, and as a VOD file.

use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
use selvage_cluster_tests::lab::raw::kind::DATA;
use selvage_cluster_tests::lab::{Cadence, PLAYER};

use super::cases::{self, Case, Stage, publish, regular};
use super::encoder::Sent;

/// `play(url, rate)` plays a playlist with hls.js as it is configured by default, and prints how that ended. Each player has
/// connections of its own.
const SCRIPT: &str = r#"
const play = async (url, rate) => {
    const page = await browser.newPage();
    if (process.env.HLS_DEBUG) page.on("console", (it) => console.error(it.text()));
    await page.goto(`http://${edge}/selvage/hls.js`);
    await page.addScriptTag({ url: "/selvage/hls.js" });
    return async () => {
        const result = await page.evaluate(([url, rate, debug]) => new Promise((resolve) => {
            const video = document.body.appendChild(document.createElement("video"));
            const [hls, notes] = [new Hls({ startPosition: 0, debug }), new Set()];
            const end = (how) => resolve(`${how} ${video.currentTime.toFixed(2)} ${[...notes]}`);
            hls.on(Hls.Events.ERROR, (_, it) => { notes.add(it.details); if (it.fatal) end("failed"); });
            hls.on(Hls.Events.MEDIA_ENDED, () => end("ended"));
            video.oncanplay = () => video.play();
            video.muted = true;
            video.defaultPlaybackRate = video.playbackRate = rate;
            hls.loadSource(url);
            hls.attachMedia(video);
            let [before, still] = [0, 0];
            setInterval(() => {
                [before, still] = [video.currentTime, video.currentTime === before ? still + 1 : 0];
                if (still > 45) end("stalled");
            }, 1000);
        }), [url, rate, !!process.env.HLS_DEBUG]);
        console.log(url, result);
        await page.close();
    };
};
const live = await Promise.all(names.flatMap((name) => lists.map((list) => play(`/live/${name}/${list}`, 1))));
console.log("ready");
await Promise.all(live.map((it) => it()));
const stored = names.flatMap((name) => ["live", "vod"].map((app) => `/recordings/${app}/${name}/index.m3u8`));
await Promise.all(names.slice(0, 4).map(async () => {
    for (let url; (url = stored.pop()); ) await (await play(url, 8))();
}));
"#;

fn in_real_time(stage: &Stage, case: &Case) {
    let (mut cadence, began) = (Cadence::every(Duration::from_millis(50)), Instant::now());
    publish(stage.edge, case, |sent| {
        while began.elapsed() < Duration::from_millis(sent.sent.try_into().unwrap_or_default()) {
            cadence.tick();
        }
    });
}

/// Plays every fourth case.
fn play(share: usize) {
    let cases: Vec<Case> = cases::all().into_iter().skip(share).step_by(4).collect();
    let libraries = Libraries::Installed.setting();
    let stage = Stage::start(&cases, &format!("http.player_libraries = {libraries:?}"));
    let names: Vec<&str> = cases.iter().map(|case| case.name).collect();
    let lists = ["index.m3u8", "live.m3u8"];
    let given = format!(
        "const [edge, names, lists] = ['{}', {names:?}, {lists:?}];",
        stage.edge
    );
    let mut browser = browse(&format!("{given}{SCRIPT}"));
    until_said(&mut browser, "ready");
    std::thread::scope(|scope| {
        for case in &cases {
            scope.spawn(|| in_real_time(&stage, case));
        }
    });
    let done = browser.wait(PLAYER * 3).well("the browser");
    println!("{}{}", done.stdout, done.stderr);
    let mut faults = Vec::new();
    for Case { name, encoder } in &cases {
        let own = done
            .stdout
            .lines()
            .filter(|line| line.contains(&format!("/{name}/")));
        assert_eq!(own.clone().count(), lists.len() + 2, "{}", done.stdout);
        let last_ms = encoder.all.iter().map(|it| it.due).max().unwrap();
        faults.extend(own.filter(|line| {
            let words: Vec<&str> = line.split(' ').collect();
            words[1] != "ended"
                || words[2].parse::<f64>().unwrap() * 1_000.0 + 500.0 < last_ms as f64
        }));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn hls_js_plays_the_first_quarter_of_the_cases() {
    play(0);
}

#[test]
fn hls_js_plays_the_second_quarter_of_the_cases() {
    play(1);
}

#[test]
fn hls_js_plays_the_third_quarter_of_the_cases() {
    play(2);
}

#[test]
fn hls_js_plays_the_last_quarter_of_the_cases() {
    play(3);
}

/// Prints the cues of a live stream and of its recording.
const CUES: &str = r#"
for (const url of ["/live/cues/index.m3u8", "/recordings/live/cues/index.m3u8"]) {
    const page = await browser.newPage();
    await page.goto(`http://${edge}/selvage/hls.js`);
    await page.addScriptTag({ url: "/selvage/hls.js" });
    console.log("ready");
    console.log(await page.evaluate((url) => new Promise((resolve) => {
        const [video, hls] = [document.body.appendChild(document.createElement("video")), new Hls({ startPosition: 0 })];
        hls.on(Hls.Events.BUFFERED_TO_END, () => {
            const cues = [...video.textTracks].flatMap((track) => [...track.cues ?? []]);
            resolve(cues.map((it) => `${it.startTime.toFixed(1)} ${it.value.info} ${it.value.data}`).join("|"));
        });
        hls.loadSource(url);
        hls.attachMedia(video);
    }), url));
}
"#;

#[test]
fn hls_js_gets_cue_points_and_texts_at_their_times() {
    let mut encoder = regular(6_000);
    for (time, name, text) in [
        (1_500, "onCuePoint", "goal"),
        (4_200, "onTextData", "Zoë \"says\""),
    ] {
        let fields = amf::Value::object([("text", text.into())]);
        let body = amf::amf0::write_all(&[name.into(), fields]).unwrap();
        let at = encoder.all.partition_point(|it| it.sent < time);
        encoder.all.insert(at, Sent::new(DATA, time, body.into()));
    }
    let (name, encoder) = ("cues", encoder.jump(3_000, 90_000));
    let libraries = Libraries::Installed.setting();
    let stage = Stage::start(&[], &format!("http.player_libraries = {libraries:?}"));
    let mut browser = browse(&format!("const edge = '{}';{CUES}", stage.edge));
    until_said(&mut browser, "ready");
    in_real_time(&stage, &Case { name, encoder });
    let done = browser.wait(PLAYER).well("the browser");
    let cues = r#"1.5 onCuePoint {"text":"goal"}|4.2 onTextData {"text":"Zoë \"says\""}"#;
    assert_eq!(done.stdout, format!("ready\n{cues}\n").repeat(2));
}
