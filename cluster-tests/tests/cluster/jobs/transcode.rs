//! Renditions that FFmpeg makes.

use std::collections::BTreeMap;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::jobs::{with_ffmpeg, worker};
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::playlists::{Segment, segments, until_aligned, variants};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, http, until, until_some};

const RULE: &str = "[[renditions]]\nname = 'all'\nstreams = 'live/*'\n\
    transcode = [{ height = 1080, bitrate = '5M' }, { height = 120, bitrate = '100k' }, { name = 'tiny', height = 60, bitrate = '40k' }]\n";

/// A source that is smaller than the rung `120p`.
const SMALL: &str = "-re -f lavfi -i testsrc=s=96x96:r=25 -f lavfi -i sine -c:v libx264 -preset ultrafast -g 25 -pix_fmt yuv420p -c:a aac";

fn only_child(site: &Cluster, other_than: i32) -> i32 {
    until_some("exactly one FFmpeg runs", PLAYER, || {
        match site.children().into_keys().collect::<Vec<_>>()[..] {
            [child] if child != other_than => Some(child),
            _ => None,
        }
    })
}

#[test]
fn a_frozen_ffmpeg_is_replaced_and_a_publisher_may_return_with_another_size() {
    let access = "[[access.allow]]\nmay = ['play']\non = 'live/rec'\nkey = 'k'\n";
    let site = Cluster::plan(1, 1).start_with(&format!(
        "{}{RULE}{access}[[access.allow]]\nmay = ['play']\non = 'live/a'\n",
        with_ffmpeg()
    ));
    let (edge, url) = (site.public(0), site.url(0, "live", "a"));
    let mut publisher = peer::publish(Fixture::H264, &url);
    let (_, folders) = variants(edge, "live/a", 3);
    let number = until_aligned(&[edge], &folders, 0);
    let child = only_child(&site, 0);
    kill_process(Pid::from_raw(child).unwrap(), Signal::STOP).unwrap();
    assert!(
        site.until_error("all", "ffmpeg")
            .contains("nothing for 10 s")
    );
    only_child(&site, child);
    until_aligned(&[edge], &folders, number + 4);

    // The aligned segment may be the source's oldest, which leaves its playlist at any moment.
    let (_, newest) = segments(edge, &folders[0]).pop_last().unwrap();
    publisher.kill();
    let publisher = encoder(Ffmpeg::Legacy, &format!("{SMALL} -f flv {url}"));
    let is_new = |(_, it): &(u64, Segment)| it.discontinuity > newest.discontinuity;
    let (number, _) = until_some("the next publish has a segment", PLAYER, || {
        segments(edge, &folders[0]).into_iter().find(is_new)
    });
    until_aligned(&[edge], &folders, number);
    // Players of the rung that is too high now get the source's size.
    let (playlist, _) = variants(edge, "live/a/@120p", 1);
    assert!(playlist.contains("RESOLUTION=96x96"), "{playlist}");
    drop(publisher);

    // The right to play a stream includes its renditions, which are no streams of their own.
    let mut recorded = peer::publish(Fixture::H264, &site.url(0, "live", "rec"));
    for path in [
        "/live/rec/@tiny/live.m3u8?",
        "/live/rec.flv?rendition=tiny&",
    ] {
        assert_eq!(http::get(edge, path).unwrap().0, 403, "{path}");
    }
    let played = peer::decode(
        Ffmpeg::Legacy,
        &format!("http://{edge}/live/rec.flv?rendition=tiny&key=k"),
        2,
    );
    assert!(
        played.video.len() >= 45 && !played.audio.is_empty(),
        "{played:?}"
    );
    recorded.terminate();
    until("the rendition ends", SOON, || {
        http::get(edge, "/live/rec/@tiny/live.m3u8?key=k")
            .unwrap()
            .1
            .contains("ENDLIST")
    });
    let all = site.api(0).until("/recordings", |it| {
        it["recordings"][0]["stream"] == "live/rec"
    });
    assert_eq!(all["recordings"].as_array().unwrap().len(), 1);
}

#[test]
fn rungs_above_a_smaller_source_outlast_a_failed_attempt_and_their_worker() {
    let mut site = Cluster::plan(1, 2).start_with(&format!("{}{RULE}", with_ffmpeg()));
    let mut first = peer::publish(Fixture::H264, &site.url(0, "live", "a"));
    let lost = site.until_running("all");
    let (edge, url) = (site.public(1 - lost), site.url(1 - lost, "live", "a"));
    let (_, folders) = variants(edge, "live/a", 3);
    first.kill();
    let _second = encoder(Ffmpeg::Legacy, &format!("{SMALL} -f flv {url}"));
    until("the rung has the source's size", PLAYER, || {
        (variants(edge, "live/a/@120p", 1).0).contains("RESOLUTION=96x96")
    });
    let until_all_continue = || {
        let (newest, _) = segments(edge, &folders[0]).pop_last().unwrap();
        until_aligned(&[edge], &folders, newest + 2);
    };

    // The second FFmpeg ends before it has worked, which fails the attempt.
    let mut child = 0;
    for _ in 0..2 {
        child = only_child(&site, child);
        kill_process(Pid::from_raw(child).unwrap(), Signal::KILL).unwrap();
    }
    until_all_continue();
    site.edges[lost].process.kill();
    until_all_continue();
}

#[test]
fn g711_speex_and_nellymoser_get_audio_in_hls() {
    let site = Cluster::plan(1, 1).start_with(&with_ffmpeg());
    site.cli("transcode add live/* --audio-only --name audio")
        .well("transcode add");
    let file = |name: &str| {
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("media")
            .join(name)
            .display()
            .to_string()
    };
    let url = |name| site.url(0, "live", name);
    let nellymoser = format!(
        "-re -stream_loop -1 -i {} -vn -c:a nellymoser -ar 22050 -ac 1",
        Fixture::H264.path().display()
    );
    let _publishers = [
        Process::selvage(
            "publish",
            ["publish", "--loop", &file("g711-audio.flv"), &url("g711")],
        ),
        Process::selvage(
            "publish",
            ["publish", "--loop", &file("speex.flv"), &url("speex")],
        ),
        encoder(
            Ffmpeg::Legacy,
            &format!("{nellymoser} -f flv {}", url("nellymoser")),
        ),
        peer::publish(Fixture::H264, &url("aac")),
    ];
    for name in ["g711", "speex", "nellymoser"] {
        // A stream plays with its source alone until a worker has checked its FFmpeg, and has taken the job.
        site.until_job("audio", |it| {
            it["stream"] == format!("live/{name}") && it["state"] == "running"
        });
        let (playlist, folders) = variants(site.public(0), &format!("live/{name}"), 1);
        assert!(
            playlist.contains("mp4a.40.2") && folders[0].ends_with("/@aac/"),
            "{playlist}"
        );
        let mut command = Ffmpeg::Legacy.command();
        let input = format!("http://{}{}live.m3u8", site.public(0), folders[0]);
        command.args([
            "-nostdin",
            "-i",
            &input,
            "-t",
            "3",
            "-af",
            "volumedetect",
            "-f",
            "null",
            "-",
        ]);
        let heard = Process::spawn("ffmpeg", &command)
            .wait(PLAYER)
            .well("ffmpeg")
            .stderr;
        let number = |name: &str| {
            heard
                .rsplit(name)
                .next()
                .unwrap()
                .split_whitespace()
                .next()
                .unwrap()
                .parse::<f64>()
                .unwrap()
        };
        assert!(
            number("mean_volume:") > -40.0 && number("n_samples:") > 140_000.0,
            "{heard}"
        );
        assert_eq!(
            heard.contains("Video: h264"),
            playlist.contains("avc1"),
            "{heard}"
        );
    }
    assert_eq!(variants(site.public(0), "live/aac", 1).1, ["/live/aac/"]);
    assert_eq!(site.children().len(), 3);
}

#[test]
fn a_rendition_that_starts_late_on_slides_has_each_slide_in_its_own_segment() {
    let site = Cluster::plan(1, 1).start_with(&with_ffmpeg());
    let (edge, url) = (site.public(0), site.url(0, "live", "a"));
    let slides = "-readrate 2 -f lavfi -i testsrc=s=320x256:r=0.5 -c:v libx264 -tune zerolatency -g 1 -pix_fmt yuv420p";
    let _publisher = encoder(
        Ffmpeg::Legacy,
        &format!("{slides} -flush_packets 1 -f flv {url}"),
    );
    until("the source has a past", PLAYER, || {
        segments(edge, "/live/a/").len() >= 3
    });
    site.cli("transcode add live/* --name all")
        .well("transcode add");
    site.until_running("all");
    let folder = "/live/a/@240p/";
    let all = until_some("the rendition has segments", PLAYER, || {
        Some(segments(edge, folder)).filter(|it| it.len() >= 2)
    });
    for segment in all.values() {
        let bytes = http::get_bytes(edge, &format!("{folder}{}", segment.name)).unwrap();
        // The number of samples follows the type, the version and the flags of a track run.
        let runs = bytes.windows(12).filter(|it| it.starts_with(b"trun"));
        assert_eq!(
            runs.map(|it| it[11]).sum::<u8>(),
            1,
            "{segment:?} of {all:?}"
        );
    }
}

/// A rendition makes up only for what the source still has, so these need FFmpeg at full speed.
mod timed {
    use super::*;

    #[test]
    fn a_ladder_goes_on_with_its_numbers_after_ffmpeg_its_edge_and_an_origin_are_killed() {
        let mut site = Cluster::plan(3, 3).start_with(&(with_ffmpeg() + RULE));
        let edge = site.public(2);
        let _publisher = peer::publish(Fixture::H264, &site.url(2, "live", "a"));
        let (playlist, folders) = variants(edge, "live/a", 3);
        assert_eq!(folders, ["/live/a/", "/live/a/@120p/", "/live/a/@tiny/"]);
        assert_eq!(
            playlist.matches(",mp4a.40.2\",RESOLUTION=").count(),
            3,
            "{playlist}"
        );
        let mut number = until_aligned(&[site.public(1), edge], &folders, 0);
        let mut source = encoder(
            Ffmpeg::Legacy,
            &format!(
                "-i http://{edge}/live/a/live.m3u8 -map 0:v -c copy -flush_packets 1 -f framecrc -"
            ),
        );

        // All segments that a player of each variant has seen.
        let mut seen = [(); 3].map(|()| BTreeMap::<u64, Segment>::new());
        let mut goes_on = |number: &mut u64| {
            let newest = *segments(edge, &folders[0]).keys().last().unwrap();
            until("all variants have later segments", PLAYER, || {
                seen.iter_mut()
                    .zip(&folders)
                    .for_each(|(seen, folder)| seen.extend(segments(edge, folder)));
                seen.iter().all(|it| it.contains_key(&(newest + 2)))
            });
            *number = until_aligned(&[edge], &folders, newest + 1);
            seen.clone()
        };
        let child = only_child(&site, 0);
        kill_process(Pid::from_raw(child).unwrap(), Signal::KILL).unwrap();
        let child = only_child(&site, child);
        assert!(site.until_error("all", "ffmpeg").contains("SIGKILL"));
        let [whole, rendition, _] = goes_on(&mut number);
        for (number, segment) in rendition.iter().filter(|(it, _)| whole.contains_key(it)) {
            assert_eq!(
                segment.duration_ms, whole[number].duration_ms,
                "no frame is missing"
            );
        }

        let lost = site.until_running("all");
        site.edges[lost].process.kill();
        site.until_job("all", |it| it["state"] == "running" && worker(it) != lost);
        let child = only_child(&site, child);
        goes_on(&mut number);

        let leader = site.leader();
        site.origins[leader].process.kill();
        for seen in goes_on(&mut number) {
            let (first, last) = (seen.keys().next().unwrap(), seen.keys().last().unwrap());
            assert_eq!(
                seen.len() as u64,
                last - first + 1,
                "a number is missing: {seen:?}"
            );
        }
        only_child(&site, -child);

        assert!(source.ended().is_none(), "{}", source.tail());
        let times = source.stdout();
        let times = times
            .lines()
            .filter(|it| !it.starts_with('#'))
            .filter_map(|it| it.split(',').nth(1)?.trim().parse::<i64>().ok());
        let steps: Vec<_> = times
            .collect::<Vec<_>>()
            .windows(2)
            .map(|it| it[1] - it[0])
            .collect();
        assert!(
            steps.len() > 250 && steps.iter().all(|it| (1..=3 * steps[0]).contains(it)),
            "{steps:?}"
        );
    }
}
