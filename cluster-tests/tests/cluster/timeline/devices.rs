//! Transport streams with odd tables, packing and timing, sent by SRT at their own pace. FFmpeg says which frames each one has.

mod bench;
mod variations;

use std::time::Duration;

use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::mediamtx::MediaMtx;
use selvage_cluster_tests::lab::peer::encoder;
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::{Cluster, PLAYER, stays, until};

use self::bench::{Bench, Input};
use crate::srt::{FFMPEG, url};

/// The files in `proto/streams/remux/tests/inputs`, and whether browsers play them as they are.
const FILES: [(&str, bool); 11] = [
    ("plain", true),
    ("first-program-absent", true),
    ("aac-listed-as-mpeg-audio", true),
    ("b-frames-without-dts", true),
    ("unused-audio-listed-first", true),
    ("audio-in-long-packets", true),
    ("first-key-frame-after-8s", true),
    ("ac3", false),
    ("ac3-before-aac", false),
    ("aac-channel-configuration-0", false),
    ("open-gop", false),
];

fn path(name: &str) -> String {
    let folder = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../proto/streams/remux/tests/inputs"
    );
    format!("{folder}/{name}.m2ts")
}

fn file(name: &str) -> Input {
    Input::new(name, std::fs::read(path(name)).unwrap())
}

#[test]
fn every_output_has_all_frames_of_each_file() {
    let inputs = FILES.map(|(name, _)| file(name));
    let faults = Bench::start(&inputs).judge(&inputs, &[]);
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// `SELVAGE_VARIATIONS=200` tries so many seeds.
#[test]
fn every_output_has_the_frames_that_ffmpeg_finds_in_a_variation_or_a_problem_names_the_track() {
    let count = std::env::var("SELVAGE_VARIATIONS").map_or(12, |it| it.parse().unwrap());
    let (plain, seeds) = (
        std::fs::read(path("plain")).unwrap(),
        Vec::from_iter(0..count),
    );
    let mut faults = Vec::new();
    for seeds in seeds.chunks(20) {
        let vary = |seed: &u64| {
            let changes = variations::Changes::draw(*seed);
            println!("seed-{seed}: {changes:?}");
            Input::new(&format!("seed-{seed}"), variations::of(&plain, &changes))
                .with_frames_of(variations::of(&plain, &changes.with_true_types()))
        };
        let inputs: Vec<_> = seeds.iter().map(vary).collect();
        faults.extend(Bench::start(&inputs).judge(&inputs, &["track_skipped", "track_not_sent"]));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn a_destination_that_names_no_codecs_gets_aac_for_ac_3() {
    let destination = MediaMtx::start();
    let rule = format!(
        "[[push]]\nstreams = 'live/a'\nurl = 'rtmp://{}/live/a'\n",
        destination.rtmp
    );
    let site = Cluster::plan(1, 1).start_with(&(with_ffmpeg() + &rule));
    let (input, output) = (path("ac3"), url(site.srt(0), "", "live/a"));
    let _encoder = encoder(
        FFMPEG,
        &format!("-re -stream_loop -1 -i {input} -c copy -f mpegts {output}"),
    );
    until("MediaMTX has both tracks", PLAYER, || {
        destination.count("2 tracks (H264, MPEG-4 Audio)") > 0
    });
}

#[test]
fn a_converter_of_audio_has_the_priority_of_its_edge() {
    let site = Cluster::plan(1, 1).start_with(&with_ffmpeg());
    let (input, output) = (path("ac3"), url(site.srt(0), "", "live/a"));
    let line = format!("-re -stream_loop -1 -i {input} -c copy -f mpegts {output}");
    let _encoder = encoder(FFMPEG, &line);
    // The variant has audio only after FFmpeg has set its priority.
    until("HLS has the converted audio", PLAYER, || {
        let (playlist, _) = variants(site.public(0), "live/a", 1);
        playlist.contains("mp4a.40.2")
    });
    let nice = |process: &str| {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
        let (_, fields) = stat.rsplit_once(") ").unwrap();
        fields.split(' ').nth(16).unwrap().to_owned()
    };
    let children = site.children();
    assert!(!children.is_empty());
    for child in children.keys() {
        assert_eq!(nice(&child.to_string()), nice("self"));
    }
}

#[test]
fn mp2_that_is_converted_is_no_problem() {
    let site = Cluster::plan(1, 1)
        .edge_keys("problems.stall = '2s'")
        .start_with(&with_ffmpeg());
    let (input, output) = (path("plain"), url(site.srt(0), "", "live/a"));
    let line = format!("-re -stream_loop -1 -i {input} -c:v copy -c:a mp2 -f mpegts {output}");
    let _encoder = encoder(FFMPEG, &line);
    site.until_job("browsers.aac", |it| it["state"] == "running");
    let is_quiet = || {
        !site
            .api(0)
            .must("GET /problems")
            .to_string()
            .contains("not_in_hls")
    };
    until("no problem names MP2", PLAYER, is_quiet);
    stays("no problem names MP2", Duration::from_secs(5), is_quiet);
}

mod needs_system {
    use selvage_cluster_tests::lab::browser::{browse, until_said};
    use selvage_cluster_tests::lab::jobs::with_ffmpeg;
    use selvage_cluster_tests::lab::peer::encoder;
    use selvage_cluster_tests::lab::playlists::variants;
    use selvage_cluster_tests::lab::{Cluster, PLAYER};

    use super::{Bench, FILES, file, path};
    use crate::srt::{FFMPEG, url};

    fn plays(urls: &[String]) {
        let script = format!(
            r#"const page = await browser.newPage();
            for (const url of {urls:?}) {{
              console.log(url);
              await page.goto(url);
              await page.waitForFunction(() => {{
                const video = document.querySelector("video");
                if (video?.paused) video.play().catch(() => {{}});
                return video?.webkitDecodedFrameCount > 25 && video.webkitAudioDecodedByteCount > 3000 && video.currentTime > 1;
              }});
            }}"#
        );
        browse(&script).wait(3 * PLAYER).well("the page");
    }

    #[weight(graphical)]
    #[test]
    fn chromium_plays_the_recording_of_each_file_or_a_problem_names_the_setting() {
        let inputs = FILES.map(|(name, is_playable)| match is_playable {
            true => file(name),
            false => file(name).awaiting("not_in_browsers"),
        });
        let bench = Bench::start(&inputs);
        bench.publish_all(&inputs);
        let playable = FILES.iter().filter(|it| it.1);
        let pages =
            playable.map(|(name, _)| format!("http://{}/recordings/live/rec-{name}", bench.edge()));
        plays(&pages.collect::<Vec<_>>());
    }

    #[weight(graphical)]
    #[test]
    fn audio_that_browsers_cannot_play_is_converted_without_a_rule() {
        let site = Cluster::plan(1, 1).start_with(&with_ffmpeg());
        let (edge, srt) = (site.public(0), site.srt(0));
        let streams = [
            ("live/a", "ac3"),
            ("live/rec", "aac-channel-configuration-0"),
        ];
        let encoders = streams.map(|(stream, name)| {
            let (input, output) = (path(name), url(srt, "", stream));
            encoder(
                FFMPEG,
                &format!("-re -stream_loop -1 -i {input} -c copy -f mpegts {output}"),
            )
        });
        for (stream, _) in streams {
            site.until_job("browsers.aac", |it| {
                it["stream"] == stream && it["state"] == "running"
            });
            let (playlist, folders) = variants(edge, stream, 1);
            assert!(
                playlist.contains(",mp4a.40.2\"") && folders[0].ends_with("/@aac/"),
                "{playlist}"
            );
        }
        plays(&streams.map(|(stream, _)| format!("http://{edge}/{stream}")));
        site.api(0).until("/problems", |it| {
            let all = it["problems"].as_array().unwrap().iter();
            let open: Vec<_> = all.filter(|it| it["code"] == "not_in_browsers").collect();
            matches!(open[..], [it] if it.to_string().contains("live/rec") && it.to_string().contains("not in the recording"))
        });
        drop(encoders);
        super::until("the conversions end", PLAYER, || site.children().is_empty());
    }

    #[weight(graphical)]
    #[test]
    fn a_waiting_page_plays_converted_audio_and_goes_on_with_the_next_encoder() {
        let site = Cluster::plan(1, 1).start_with(&with_ffmpeg());
        let (edge, srt) = (site.public(0), site.srt(0));
        let script = format!(
            r#"const pages = [await browser.newPage(), await browser.newPage()];
            await Promise.all(pages.map((page, index) => page.goto(`http://{edge}/live/${{index}}`)));
            const shows = (page, width) => page.waitForFunction((width) => {{
              const video = document.querySelector("video");
              return video.videoWidth === width && video.webkitDecodedFrameCount > 25 && video.webkitAudioDecodedByteCount > 3000;
            }}, width);
            console.log("opened");
            await Promise.all(pages.map((page) => shows(page, 160)));
            console.log("converted");
            await shows(pages[0], 128).catch(async (error) => {{
              console.error(await pages[0].evaluate(() => {{
                const {{ currentTime, readyState, videoWidth, paused, buffered, error }} = document.querySelector("video");
                const ranges = Array.from({{ length: buffered.length }}, (_, index) => [buffered.start(index), buffered.end(index)]);
                const loaded = performance.getEntriesByType("resource").slice(-25).map((entry) => `${{entry.responseStatus}} ${{entry.name}}`);
                return JSON.stringify({{ currentTime, readyState, videoWidth, paused, ranges, error: error?.message, text: document.body.innerText, loaded }});
              }}));
              throw error;
            }});"#
        );
        let mut browser = browse(&script);
        until_said(&mut browser, "opened");
        let encode = |stream, width, audio| {
            let sources =
                format!("-re -f lavfi -i testsrc=s={width}x96:r=25 -re -f lavfi -i sine=r=48000");
            let codecs =
                format!("-c:v libx264 -preset ultrafast -g 25 -pix_fmt yuv420p -ac 2 -c:a {audio}");
            encoder(
                FFMPEG,
                &format!("{sources} {codecs} -f mpegts {}", url(srt, "", stream)),
            )
        };
        let (mut first, _other) = (
            encode("live/0", 160, "ac3"),
            encode("live/1", 160, "aac -aac_pce 1"),
        );
        until_said(&mut browser, "converted");
        first.terminate();
        site.api(0).until("/overview", |it| it["streams"] == 1);
        let _second = encode("live/0", 128, "aac");
        browser.wait(PLAYER).well("the pages");
        site.until_job("browsers.aac", |it| {
            it["stream"] == "live/0" && it["state"] == "running"
        });
    }
}
