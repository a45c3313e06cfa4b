//! Running jobs need no majority and write nothing to the Raft log, and a successor gets past the connection of a lost worker.
//!
//! `SELVAGE_OUTAGE_SECONDS` sets for how long the majority is lost.

use std::time::Duration;

use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::numbered::{Encoder, RATE, describe, watched};
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::raw::kind;
use selvage_cluster_tests::lab::valve::{Flow, Valve};
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, Viewer, http, origins, stays, until};

use super::pull::pull;

fn push(name: &str, streams: &str, url: &str) -> String {
    format!("[[push]]\nname = '{name}'\nstreams = '{streams}'\nurl = '{url}'\n")
}

/// Waits for a second of further frames, and checks that the viewer has missed none so far.
#[track_caller]
fn has_every_frame(viewer: &Viewer, from: &Encoder) {
    let goal = from.count() + RATE;
    until("the viewer gets new frames", SOON, || {
        watched(viewer).last().is_some_and(|it| it.number >= goal)
    });
    let frames = watched(viewer);
    let is_whole = frames.windows(2).all(|it| it[1].number == it[0].number + 1);
    assert!(is_whole, "{from}: {}", describe(&frames));
}

/// The same for video of ten frames a second.
#[track_caller]
fn has_every_time(viewer: &Viewer) {
    let times = || -> Vec<u32> {
        viewer.look(|seen| {
            let video = seen.media.iter().filter(|(_, it)| it.kind == kind::VIDEO);
            let frames = video.filter(|(_, it)| it.body[1] == 1);
            frames.map(|(_, it)| it.time).collect()
        })
    };
    let goal = times().len() + 10;
    until("the rendition goes on", PLAYER, || times().len() >= goal);
    let times = times();
    assert!(times.windows(2).all(|it| it[1] == it[0] + 100), "{times:?}");
}

#[test]
fn without_a_majority_jobs_lose_no_frame_and_open_no_connection_and_afterwards_they_stay() {
    let seconds = std::env::var("SELVAGE_OUTAGE_SECONDS").map_or(6, |it| it.parse().unwrap());
    let other = Cluster::start(1, 1);
    let outside = other.edges[0].addr;
    let [out, back, broken] = [(); 3].map(|()| Valve::before(outside));
    let url = |valve: &Valve, name: &str| format!("rtmp://{}/live/{name}", valve.addr);
    let rules = [
        with_ffmpeg(),
        push("out", "live/a", &url(&out, "out")),
        push("broken", "live/a", &url(&broken, "broken")),
        pull("back", "live/back", &url(&back, "camera"), ""),
        "[[renditions]]\nname = 'ladder'\nstreams = 'live/v'\n".to_owned(),
        "transcode = [{ name = 'tiny', height = 32, bitrate = '40k' }]\n".to_owned(),
    ];
    let mut site = Cluster::plan(3, 2).start_with(&rules.concat());
    let camera = Encoder::start(outside, "camera", "live", 1);
    let publisher = Encoder::start(site.public(1), "a", "live", 2);
    let video = "-re -f lavfi -i testsrc=s=64x64:r=10 -c:v libx264 -preset ultrafast -g 10 -pix_fmt yuv420p";
    let target = site.url(0, "live", "v");
    let _video = encoder(Ffmpeg::Legacy, &format!("{video} -f flv {target}"));
    let running = ["out", "back", "ladder"];
    let workers = running.map(|rule| site.until_running(rule));
    site.until_running("broken");
    variants(site.public(0), "live/v", 2);
    let pushed = Viewer::play(outside, "live", "out");
    let pulled = Viewer::play(site.public(0), "live", "back");
    let rendition = Viewer::play(site.public(0), "live", "v?rendition=tiny");
    let are_whole = || {
        has_every_frame(&pushed, &publisher);
        has_every_frame(&pulled, &camera);
        has_every_time(&rendition);
    };
    are_whole();

    let leader = site.leader();
    let lost = [leader, (leader + 1) % 3];
    for origin in lost {
        site.origins[origin].process.kill();
    }
    let keeps_connections = || [&out, &back, &broken].map(Valve::connections) == [1; 3];
    let outage = Duration::from_secs(seconds);
    stays("no job connects again", outage, keeps_connections);
    broken.set(Flow::Closed);
    assert!(site.until_error("broken", "lease").contains("no majority"));
    broken.set(Flow::Open);
    are_whole();
    assert!(keeps_connections());

    for origin in lost {
        site.origins[origin].start_again();
    }
    site.until_running("broken");
    let settled = Duration::from_secs(4);
    stays("the jobs keep their connections", settled, || {
        [&out, &back].map(Valve::connections) == [1; 2]
    });
    are_whole();
    assert_eq!(running.map(|rule| site.until_running(rule)), workers);
    for rule in running {
        assert_eq!(site.until_job(rule, |_| true)["failures"], 0, "{rule}");
    }
}

#[test]
fn a_new_leader_that_was_frozen_earlier_leaves_a_watched_pull_on_demand_alone() {
    let other = Cluster::start(1, 1);
    let source = Valve::before(other.edges[0].addr);
    let url = format!("rtmp://{}/live/a", source.addr);
    let mut site = Cluster::plan(3, 2).start_with(&pull("a", "live/a", &url, "on_demand = true"));
    let camera = Encoder::start(other.edges[0].addr, "a", "live", 1);
    let viewer = Viewer::play(site.public(1), "live", "a");
    has_every_frame(&viewer, &camera);
    let (leader, is_kept) = (site.leader(), || source.connections() == 1);
    let next = (leader + 1) % 3;
    site.origins[next].process.freeze();
    // Longer than a pull outlasts its viewers.
    stays("the pull goes on", Duration::from_secs(11), is_kept);
    site.origins[next].process.thaw();
    let origins = &site.origins;
    until("the origin that was frozen leads", SOON, || {
        origins::command(origins[leader].addr, &["transfer", &origins[next].id]);
        site.leader() == next
    });
    stays("the pull goes on", Duration::from_secs(3), is_kept);
    has_every_frame(&viewer, &camera);
}

mod timed {
    use selvage_cluster_tests::lab::{Cadence, until_costly};

    use super::*;

    #[test]
    #[allow(clippy::print_stdout, reason = "the count is the result")]
    fn two_hundred_pushes_at_six_edges_write_fewer_than_five_entries_a_second() {
        let other = Cluster::plan(1, 1).start();
        let rules = (0..20).map(|it| {
            let url = format!("rtmp://{}/live/{{name}}-{it}", other.public(0));
            push(&format!("to-{it}"), "live/*", &url)
        });
        let site = Cluster::plan(3, 6).start_with(&rules.collect::<String>());
        let start = |it: u32| Encoder::start(site.public(0), &format!("s{it}"), "live", it);
        let _publishers: Vec<_> = (0..10).map(start).collect();
        let all_run = || {
            let running = r#"selvage_jobs{kind="push",state="running"}"#;
            let edges = site.edges.iter();
            edges
                .filter_map(|it| http::metric(it.http, running))
                .sum::<u64>()
                == 200
        };
        until_costly("all pushes run", PLAYER, || all_run().then_some(()));
        let committed = r#"selvage_raft_index{state="committed"}"#;
        let index = || http::metric(site.origins[0].http, committed).unwrap();
        let (before, mut cadence) = (index(), Cadence::every(Duration::from_secs(1)));
        for _ in 0..=5 {
            cadence.tick();
        }
        let entries = index() - before;
        println!("{entries} entries in 5 s");
        assert!(entries < 25 && all_run(), "{entries} entries");
    }
}

mod needs_system {
    use selvage_cluster_tests::lab::peer::Nginx;

    use super::*;

    #[test]
    fn a_successor_tries_often_while_nginx_has_the_lost_worker_and_the_remedy_of_its_problem_works()
    {
        let remedy = "drop_idle_publisher 10s";
        let nginx = Nginx::start(&format!(
            "application plain {{ live on; }} application drops {{ live on; {remedy}; }}"
        ));
        let rule = |app: &str| push(app, "live/a", &format!("rtmp://{}/{app}/key", nginx.addr));
        let mut site = Cluster::plan(1, 3).start_with(&(rule("plain") + &rule("drops")));
        let _publisher = Encoder::start(site.public(2), "a", "live", 1);
        // Like a machine without power, a frozen worker closes no connection.
        let [plain, drops] = ["plain", "drops"].map(|rule| site.until_running(rule));
        assert_eq!([drops, plain], [0, 1]);
        for worker in [plain, drops] {
            site.edges[worker].process.freeze();
        }
        assert!(
            site.until_error("plain", "busy")
                .contains("Already publishing")
        );
        site.api(2).until("/problems", |it| {
            it["problems"].as_array().unwrap().iter().any(|it| {
                it["code"] == "destination_busy" && it["remedy"].as_str().unwrap().contains(remedy)
            })
        });
        let has_moved = |it: &serde_json::Value| it["state"] == "running" && it["edge"] == "edge-2";
        site.until_job("drops", has_moved);

        // With the back-off of other failures, the tenth attempt would come after two minutes.
        site.until_job("plain", |it| it["failures"].as_u64() >= Some(9));
        site.edges[plain].process.kill();
        site.until_job("plain", has_moved);
    }
}
