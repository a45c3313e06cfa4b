//! The rows of pushes, pulls and transcodes.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use rustix::process::{Pid, Signal, kill_process};
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::camera::{Camera, State};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::jobs::with;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::rtsp::{RtspCamera, Script};
use selvage_cluster_tests::lab::valve::{Flow, Valve};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Settings, http, ports, until_ok};

use crate::problems::scene::{Scene, Timeouts};

fn rule(kind: &str, name: &str, stream: &str, url: &str) -> String {
    format!("[[{kind}]]\nname = '{name}'\nstreams = 'live/{stream}'\nurl = '{url}'\n")
}

pub(super) fn pushes(timeouts: Timeouts) {
    let other = Cluster::start(1, 1);
    let failures = [
        ("closed", Flow::Closed, "job_failed", "rtmp://"),
        ("blocked", Flow::Blocked, "job_stalled", "takes nothing"),
        (
            "slow",
            Flow::Slow(60),
            "job_lagging",
            "slower than the stream",
        ),
    ];
    let valves = failures.map(|_| Valve::before(other.edges[0].addr));
    let rules = failures.iter().zip(&valves).map(|((name, ..), valve)| {
        rule(
            "push",
            name,
            "a",
            &format!("rtmp://{}/live/{name}?key={PLANTED}", valve.addr),
        )
    });
    let mut scene = Scene::start(
        timeouts,
        Cluster::plan(1, 1).with(&rules.collect::<String>()),
    );
    let _camera = Camera::with_bitrate(scene.site.public(0), "a", 1_000_000);
    for (name, ..) in failures {
        scene.site.until_running(name);
    }

    scene.fail();
    for (valve, (_, flow, ..)) in valves.iter().zip(failures) {
        valve.set(flow);
    }
    for (name, _, code, cause) in failures {
        // A push gives up on a blocked destination after 10 s, about when the default timeouts would report it.
        let problem = match (code, timeouts) {
            ("job_stalled", Timeouts::Default) => scene.begins("job blocked", "nothing"),
            _ => scene.begins(&format!("{code} job {name}"), cause),
        };
        assert_eq!(problem["subject"]["stream"], "live/a");
    }
    scene.api.until("/streams/live/a", |it| {
        it["problems"][2]["subject"]["kind"] == "job"
    });

    if timeouts == Timeouts::Quick {
        assert!(
            scene
                .site
                .until_error("blocked", "unreachable")
                .contains("does not answer")
        );
    }

    for valve in &valves {
        valve.set(Flow::Open);
    }
    scene.all_end();
    if let Some(jaeger) = scene.jaeger() {
        let publish = jaeger.find("selvage.stream.path=live/a span.kind=server");
        let failure = jaeger.find("selvage.stream.path=live/a selvage.job.name=closed error=true");
        assert_eq!(
            (publish.name.as_str(), &publish.trace),
            ("publish", &failure.trace)
        );
    }
}

pub(super) fn pulls(timeouts: Timeouts) {
    let other = Cluster::start(1, 1);
    let source = other.edges[0].addr;
    let failures = super::CAMERA_FAILURES;
    let cameras = failures.map(|(name, ..)| Camera::start(source, name));
    let (_behind_valve, valve) = (Camera::start(source, "dead"), Valve::before(source));
    let pull = |name: &str, addr| rule("pull", name, name, &format!("rtmp://{addr}/live/{name}"));
    let rules = failures.map(|(name, ..)| pull(name, source)).concat() + &pull("dead", valve.addr);
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1).with(&rules));
    for name in failures.map(|it| it.0).into_iter().chain(["dead"]) {
        scene.api.until(&format!("/streams/live/{name}"), |it| {
            it["seconds"].as_u64() >= Some(2)
        });
    }

    scene.fail();
    for (camera, (_, state, ..)) in cameras.iter().zip(failures) {
        camera.set(state);
    }
    valve.set(Flow::Closed);
    for (name, _, code, cause) in failures {
        // A pull gives up on a source whose time stands after 10 s, just when the default timeouts would report that.
        match (code, timeouts) {
            ("no_media" | "time_stopped", Timeouts::Default) => {
                scene.begins(&format!("job_failed job {name}"), "rtmp://")
            }
            _ => scene.begins(&format!("{code} stream live/{name}"), cause),
        };
    }
    scene.begins("job_failed job dead", "rtmp://");
    scene.site.until_job("dark", |it| it["state"] == "stalled");
    let why = scene.site.until_error("frozen", "stalled");
    assert!(why.contains("have not advanced"), "{why}");
    until_ok(PLAYER, || {
        match http::get(scene.site.public(0), "/live/dead.flv").unwrap() {
            (404, text) if text.contains("comes from a pull, which fails") => Ok(()),
            other => Err(format!("a viewer gets {other:?}")),
        }
    });

    for camera in &cameras {
        camera.set(State::Healthy);
    }
    valve.set(Flow::Open);
    scene.all_end();
    if let Some(jaeger) = scene.jaeger() {
        let publish = jaeger.find("selvage.stream.path=live/dark network.protocol.name=pull");
        let problem = jaeger.find("selvage.stream.path=live/dark error.type=video_stopped");
        assert_eq!(problem.trace, publish.trace);
        jaeger.find("selvage.stream.path=live/dead error.type=pull_failed");
    }
}

pub(super) fn audio(timeouts: Timeouts) {
    let camera = RtspCamera::start(|_, _| Script {
        audio: Some("PCMA/8000"),
        ..Script::default()
    });
    let folder = tempfile::tempdir().unwrap();
    let (script, real) = (folder.path().join("ffmpeg"), Ffmpeg::Legacy.command());
    fs::write(
        &script,
        format!("#!/bin/sh\nexec {:?} \"$@\"\n", real.get_program()),
    )
    .unwrap();
    let rules = format!("[jobs]\nffmpeg = {script:?}\nhosts = ['{}']\n", camera.addr);
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1).with(&rules));
    let add = format!("pull add live/door rtsp://{}/door --name door", camera.addr);
    scene.site.cli(&add).well("pull add");
    scene.fail();
    scene.begins("audio_lost job door", "Permission denied");
    scene.site.until_running("door");
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    scene.all_end();
    assert_eq!(camera.count("PLAY door"), 1);
}

pub(super) fn workers(timeouts: Timeouts) {
    let (other, mut scene) = (
        Cluster::start(1, 1),
        Scene::start(timeouts, Cluster::plan(1, 1)),
    );
    let _camera = Camera::start(other.edges[0].addr, "a");
    let first = format!("rtmp://{}/live/a", ports::free(1)[0]);
    let fallback = format!("fallback = ['{}']", other.url(0, "live", "a"));
    let settings =
        Settings::new(&(scene.keys.clone() + &rule("pull", "camera", "a", &first) + &fallback));
    let worker = Node::lasting_edge(1, &[scene.site.origins[0].addr], &settings.args());
    scene.site.edges.push(worker);
    scene.fail();
    scene.begins("on_fallback job camera", "first URL has failed");
    scene.forget();

    scene.fail();
    scene.site.edges[1].process.terminate();
    scene.begins(
        "no_worker job camera",
        "edge-1 was the last edge with its rule",
    );
    scene.site.edges[1].restart();
    scene.all_end();
}

pub(super) fn srt(timeouts: Timeouts) {
    let addr = ports::free(1)[0];
    let url = |passphrase: &str| format!("srt://{addr}?passphrase={PLANTED}-{passphrase}");
    let rules = rule(
        "pull",
        "van",
        "van",
        &format!("{}&mode=listener", url("right")),
    );
    let mut scene = Scene::start(
        timeouts,
        Cluster::plan(1, 1).with(&(with(Ffmpeg::Modern) + &rules)),
    );
    let call = |passphrase: &str| {
        let file = Fixture::H264.path();
        let to = format!("{}&connect_timeout=30000", url(passphrase));
        encoder(
            Ffmpeg::Modern,
            &format!(
                "-re -stream_loop -1 -i {} -c copy -f mpegts {to}",
                file.display()
            ),
        )
    };
    assert!(!call("wrong").wait(PLAYER).status.success());
    scene.fail();
    scene.begins("wrong_passphrase job van", "passphrases");
    let mut caller = call("right");
    scene.all_end();

    caller.terminate();
    caller.wait(PLAYER);
    scene.site.until_job("van", |it| it["state"] == "idle");
    scene.fail();
    scene.begins("publisher_lost job van", "SRT encoder has disconnected");
    let _caller = call("right");
    scene.all_end();
}

/// The worker's FFmpeg is a script, whose options for the input a test can change.
pub(super) fn transcodes(timeouts: Timeouts) {
    let folder = tempfile::tempdir().unwrap();
    let (script, options) = (folder.path().join("ffmpeg"), folder.path().join("options"));
    let real = Ffmpeg::Legacy.command().get_program().to_owned();
    fs::write(
        &script,
        format!("#!/bin/sh\nexec {real:?} $(cat {options:?}) \"$@\"\n"),
    )
    .unwrap();
    fs::write(&options, "").unwrap();
    let rules = format!(
        "[jobs]\nffmpeg = {script:?}\n[[renditions]]\nname = 'small'\nstreams = 'live/a'\n\
         transcode = [{{ height = 36, bitrate = '30k' }}]\n"
    );
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1).with(&rules));
    let _encoder = peer::publish(Fixture::H264, &scene.site.url(0, "live", "a"));
    scene.api.until("/streams/live/a", |_| true);
    scene.fail();
    scene.begins("no_worker job small", "Permission denied");
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    scene.all_end();

    let signal = |scene: &Scene, signal| {
        for child in scene.site.children().into_keys() {
            let _has_ended = kill_process(Pid::from_raw(child).unwrap(), signal);
        }
    };
    scene.site.until_running("small");
    scene.fail();
    signal(&scene, Signal::STOP);
    // An FFmpeg that stops before its first frames has no lag, so only its timeout is reported.
    scene.begins("job small", "nothing");
    signal(&scene, Signal::CONT);
    scene.all_end();

    let restart = |scene: &mut Scene, with: &str| {
        fs::write(&options, with).unwrap();
        scene.api.must("POST /jobs/small/restart");
        scene.fail();
    };
    restart(&mut scene, "-no_such_option 1");
    scene.begins("job_failed job small", "no_such_option");
    restart(&mut scene, "");
    scene.all_end();

    // FFmpeg lags, and then its attempt fails.
    restart(&mut scene, "-readrate 0.6");
    scene.begins("job small", "slower than the stream");
    restart(&mut scene, "");
    scene.all_end();
}

#[test]
fn a_push_of_a_few_kilobits_notices_a_destination_that_reads_nothing() {
    let other = Cluster::start(1, 1);
    let valve = Valve::before(other.edges[0].addr);
    let rule = rule(
        "push",
        "radio",
        "a",
        &format!("rtmp://{}/live/a", valve.addr),
    );
    let scene = Scene::start(Timeouts::Quick, Cluster::plan(1, 1).with(&rule));
    let _camera = Camera::with_bitrate(scene.site.public(0), "a", 48_000);
    scene.site.until_running("radio");
    valve.set(Flow::Blocked);
    let job = scene
        .site
        .until_job("radio", |it| it["error"]["code"] == "stalled");
    // The buffers of the edge and its kernel hold more than that.
    assert!(job["bytes"].as_u64() < Some(256 << 10), "{job}");
    scene.begins("job_failed job radio", "");
}
