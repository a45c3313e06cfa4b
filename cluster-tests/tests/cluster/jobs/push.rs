//! Pushes to MediaMTX, nginx-rtmp and Selvage.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::fixture::{Fixture, cached};
use selvage_cluster_tests::lab::jobs::{index, worker};
use selvage_cluster_tests::lab::mediamtx::MediaMtx;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, Nginx, encoder};
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, http, ports, tier, until};
use serde_json::Value;

fn push(name: &str, url: &str, more: &str) -> String {
    format!("[[push]]\nname = '{name}'\nstreams = 'live/a'\nurl = '{url}'\n{more}\n")
}

/// Waits until a push has sent some seconds more.
fn until_more_is_sent(site: &Cluster, rule: &str) {
    let bytes = |job: &Value| job["bytes"].as_u64().unwrap();
    let before = bytes(&site.until_job(rule, |it| it["state"] == "running"));
    let second = std::fs::metadata(Fixture::H264.path()).unwrap().len() / 10;
    site.until_job(rule, |it| bytes(it) > before + 2 * second);
}

/// Kills the origin that carries the stream, which is made the leader, and then restarts the encoder in both ways. Meanwhile
/// the destinations at `urls` must show the source's frames.
fn survives_an_origin_and_the_encoder(mut site: Cluster, rules: &[&str], urls: &[String]) {
    let url = site.url(0, "live", "a");
    let mut publisher = peer::publish(Fixture::H264, &url);
    for rule in rules {
        until_more_is_sent(&site, rule);
    }
    let owner = index(&site.api(0).must("GET /streams/live/a")["origin"]);
    until("the stream's origin leads", SOON, || {
        let name = &site.origins[owner].id;
        selvage_cluster_tests::lab::origins::command(site.origins[0].addr, &["transfer", name]);
        site.leader() == owner
    });
    let file = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    let shows_the_source = |seconds: u32, meanwhile: &mut dyn FnMut()| {
        std::thread::scope(|scope| {
            let players: Vec<_> = urls
                .iter()
                .map(|url| scope.spawn(move || peer::decode(Ffmpeg::Legacy, url, seconds)))
                .collect();
            meanwhile();
            for player in players {
                player.join().unwrap().but_the_last(3).shows(&file);
            }
        });
    };
    shows_the_source(8, &mut || {
        until_more_is_sent(&site, rules[0]);
        site.origins[owner].process.kill();
    });
    publisher.kill();
    site.api(0).until("/overview", |it| it["streams"] == 0);
    publisher = peer::publish(Fixture::H264, &url);
    until_more_is_sent(&site, rules[0]);
    publisher.terminate();
    site.api(0).until("/overview", |it| it["streams"] == 0);
    let _publisher = peer::publish(Fixture::H264, &url);
    until_more_is_sent(&site, rules[0]);
    shows_the_source(2, &mut || {});
    for rule in rules {
        assert_eq!(site.jobs(rule).unwrap()[0]["error"], Value::Null);
    }
}

#[test]
fn mediamtx_has_one_connection_and_all_frames_while_an_origin_is_killed_and_the_encoder_restarts() {
    let server = MediaMtx::start();
    let tls = format!("key = 'tls'\nca = {:?}", server.authority());
    let rules = push("plain", &format!("rtmp://{}/live/plain", server.rtmp), "")
        + &push("tls", &format!("rtmps://{}/live", server.rtmps), &tls);
    let urls = ["plain", "tls"].map(|name| format!("rtmp://{}/live/{name}", server.rtmp));
    survives_an_origin_and_the_encoder(
        Cluster::plan(3, 2).start_with(&rules),
        &["plain", "tls"],
        &urls,
    );
    assert_eq!(
        [server.publishes("live/plain"), server.publishes("live/tls")],
        [1, 1]
    );
}

/// The players of a destination join at any key frame. From this one, FFmpeg guesses a frame rate that is too low.
#[test]
fn a_player_that_joins_at_the_last_key_frame_of_the_repeated_fixture_shows_all_frames() {
    let joined = cached("h264-from-9s.flv", |path| {
        let mut command = Ffmpeg::Legacy.command();
        command.args(["-v", "error", "-nostdin", "-y", "-i"]);
        command.arg(Fixture::H264.lasting(20));
        command.args("-ss 8.9 -c copy -f flv -flvflags no_duration_filesize".split(' '));
        command.arg(path);
        Process::spawn("ffmpeg", &command)
            .wait(PLAYER)
            .well("ffmpeg");
    });
    let played = peer::decode_file(Ffmpeg::Legacy, &joined);
    played.shows(&peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path()));
    assert_eq!(played.video.len(), 275);
}

/// Passes one connection on until the publish has begun, and then reads no more.
fn deaf(server: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind(ports::any()).unwrap();
    rustix::net::sockopt::set_socket_recv_buffer_size(&listener, 4096).unwrap();
    let addr = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let (mut client, mut server) = (
            listener.accept().unwrap().0,
            TcpStream::connect(server).unwrap(),
        );
        let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
        let _ = std::io::copy(&mut (&mut client).take(20_000), &mut server);
        let _ = server.flush();
        loop {
            std::thread::park();
        }
    });
    addr
}

#[test]
fn each_failing_destination_has_its_message_and_delays_nobody() {
    let (server, down) = (MediaMtx::start(), ports::free(1)[0]);
    let other =
        Cluster::plan(1, 1).start_with("[[access.allow]]\nmay = ['publish']\nkey = 'right'\n");
    let rules = [
        ("good", format!("rtmp://{}/live/good", server.rtmp)),
        ("down", format!("rtmp://{down}/live/{PLANTED}")),
        (
            "deaf",
            format!("rtmp://{}/live/{PLANTED}", deaf(server.rtmp)),
        ),
        ("closes", format!("rtmp://{}/other/{PLANTED}", server.rtmp)),
        (
            "refuses",
            format!("rtmp://{}/live/a?key={PLANTED}", other.public(0)),
        ),
        (
            "certificate",
            format!("rtmps://{}/live/{PLANTED}", server.rtmps),
        ),
    ];
    let site =
        Cluster::plan(1, 1).start_with(&rules.map(|(name, url)| push(name, &url, "")).concat());
    let source = "-re -f lavfi -i color=s=160x120:r=25,noise=alls=90:allf=t -c:v libx264 -preset ultrafast -g 25 -b:v 3M";
    let _publisher = encoder(
        Ffmpeg::Legacy,
        &format!("{source} -f flv {}", site.url(0, "live", "a")),
    );
    for (rule, code, text) in [
        // Its next attempt fails in another way.
        ("deaf", "stalled", "has read nothing for 10 s"),
        ("down", "unreachable", "Connection refused"),
        ("closes", "refused", "check the URL and the key"),
        ("refuses", "refused", "the server refused publish"),
        ("certificate", "certificate", "UnknownIssuer"),
    ] {
        let message = site.until_error(rule, code);
        assert!(message.contains(text), "{rule}: {message}");
        let (_, metrics) = http::get(site.edges[0].http, "/metrics").unwrap();
        let counted = format!("error=\"{code}\",kind=\"push\",name=\"{rule}\"");
        assert!(
            metrics.contains(&counted) && !metrics.contains(PLANTED),
            "{metrics}"
        );
    }
    for command in ["status", "push list"] {
        let shown = site.cli(command).well(command).stdout;
        assert!(
            shown.contains("UnknownIssuer") && !shown.contains(PLANTED),
            "{shown}"
        );
    }
    let good = site.until_job("good", |it| it["state"] == "running");
    assert_eq!(
        (
            &good["skips"],
            &good["failures"],
            server.publishes("live/good")
        ),
        (&0.into(), &0.into(), 1)
    );
}

#[test]
fn the_failures_of_a_removed_rule_leave_the_metrics() {
    let closed = ports::free(1)[0];
    let site = Cluster::plan(1, 1).start_with(&format!("[jobs]\nhosts = ['{closed}']\n"));
    let _publisher = peer::publish(Fixture::H264, &site.url(0, "live", "a"));
    let is_counted = |rule: &str| {
        let (_, metrics) = http::get(site.edges[0].http, "/metrics").unwrap();
        let mut lines = metrics.lines();
        lines.any(|it| it.starts_with("selvage_job_failures_total{") && it.contains(rule))
    };
    for rule in ["kept", "removed"] {
        let add = format!("push add live/a rtmp://{closed}/live/{rule} --name {rule}");
        site.cli(&add).well("push add");
        until("a failure is counted", SOON, || is_counted(rule));
    }
    site.cli("push remove removed").well("push remove");
    until("the series is gone", SOON, || !is_counted("removed"));
    assert!(is_counted("kept"));
}

#[test]
fn commands_add_restart_and_remove_a_push_to_a_listed_host() {
    let server = MediaMtx::start();
    let configured = push("fixed", "rtmp://127.0.0.1/x/y", "").replace("live/a", "live/none");
    let mut site = Cluster::plan(1, 2).start_with(&format!(
        "[jobs]\nhosts = ['{}']\n{configured}",
        server.rtmp
    ));
    let _publisher = peer::publish(Fixture::H264, &site.url(0, "live", "a"));
    site.until_no_job("fixed");
    for (line, why) in [
        (
            format!("push add live/a rtmp://{}/live/a", server.rtsp),
            "is not in jobs.hosts",
        ),
        (
            format!("push add live/a rtsp://{}/{PLANTED}", server.rtmp),
            "expected rtmp://, rtmps://",
        ),
        (
            "push remove fixed".to_owned(),
            "in the configuration of an edge",
        ),
        ("push restart none".to_owned(), "there is no rule none"),
    ] {
        let refused = site.cli(&line);
        assert!(
            !refused.status.success() && refused.stderr.contains(why),
            "{line}: {}",
            refused.stderr
        );
    }
    let add = format!(
        "push add live/* rtmp://{}/live/{{name}}-{PLANTED}",
        server.rtmp
    );
    let [name, again] = [(); 2].map(|()| site.cli(&add).well("push add").stdout.trim().to_owned());
    assert_eq!(name, again);
    let publishes = |count: usize| {
        until("the destination has the publish", SOON, || {
            server.publishes(&format!("live/a-{PLANTED}")) == count
        });
    };
    publishes(1);
    let other = site.cli(&format!(
        "pull add x/y rtmp://{}/live/a --name {name}",
        server.rtmp
    ));
    assert!(
        other.stderr.contains("is a rule of the kind push"),
        "{}",
        other.stderr
    );
    site.cli(&format!("push restart {name}"))
        .well("push restart");
    publishes(2);

    // The rule is in the log.
    let at = site.until_running(&name);
    site.origins[0].restart();
    site.api(at)
        .until("/jobs", |it| it["rules"].as_array().unwrap().len() == 2);
    until_more_is_sent(&site, &name);
    site.cli(&format!("push remove {name}")).well("push remove");
    until("the push has ended", SOON, || {
        let metrics = site
            .edges
            .iter()
            .map(|it| http::get(it.http, "/metrics").unwrap().1);
        metrics
            .collect::<String>()
            .lines()
            .filter(|it| it.starts_with("selvage_jobs{"))
            .all(|it| it.ends_with(" 0"))
    });
}

#[test]
fn a_push_that_would_push_its_own_copy_is_refused_and_a_push_ends_after_its_stream() {
    let site = Cluster::plan(1, 2).start_with("[jobs]\nhosts = ['*']\n");
    for (streams, to, name) in [
        ("live/*", "live/{name}-again", "again"),
        ("live/a", "copy/a", "copy"),
    ] {
        site.cli(&format!(
            "push add {streams} rtmp://{}/{to} --name {name}",
            site.public(1)
        ))
        .well("push add");
    }
    let mut publisher = peer::publish(Fixture::H264, &site.url(0, "live", "a"));
    assert!(
        site.until_error("again", "refused")
            .contains("This is a loop")
    );
    site.until_running("copy");
    let names = site.api(0).must("GET /overview?names=true")["names"].clone();
    assert_eq!(
        names.as_object().unwrap().keys().collect::<Vec<_>>(),
        ["copy/a", "live/a"]
    );
    publisher.terminate();
    site.until_no_job("copy");
    site.api(0).until("/overview", |it| it["streams"] == 0);
}

/// Kills, freezes and drains the worker of a push. Returns how long each takeover took.
fn lose_three_workers() -> [Duration; 3] {
    let server = MediaMtx::start();
    let mut site =
        Cluster::plan(1, 4).start_with(&push("one", &format!("rtmp://{}/live/b", server.rtmp), ""));
    // The last edge stays, and new jobs go to the first of equal workers.
    let _publisher = peer::publish(Fixture::H264, &site.url(3, "live", "a"));
    let mut count = 1;
    let mut lose = |how: fn(&mut Process)| {
        until("the destination has the publish", SOON, || {
            server.publishes("live/b") == count
        });
        let is_alive = |it: &Value| it["state"] == "running" && worker(it) == count - 1;
        let at = worker(&site.until_job("one", is_alive));
        let connections = server.count("] opened");
        how(&mut site.edges[at].process);
        let lost = Instant::now();
        count += 1;
        until("another edge connects", SOON, || {
            server.count("] opened") > connections
        });
        let connected = lost.elapsed();
        until("another edge pushes", SOON, || {
            server.publishes("live/b") == count
        });
        (connected, lost.elapsed())
    };
    // MediaMTX reads 2 s of a stream before it logs the publish, which is all the time that a drain may take.
    let times = [
        lose(|it| it.kill()).1,
        lose(|it| it.freeze()).1,
        lose(|it| it.terminate()).0,
    ];
    site.edges[1].process.thaw();
    site.api(1)
        .until("/node", |node| node["jobs"] == serde_json::json!([]));
    until_more_is_sent(&site, "one");
    // Only the frozen worker's connection was still open when the next one came, and that worker has not come back.
    assert_eq!(
        (
            server.publishes("live/b"),
            server.count("closing existing publisher")
        ),
        (4, 1)
    );
    times
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn another_worker_pushes_within_8_s_after_a_kill_a_freeze_and_a_drain() {
        let [kill, freeze, drain] = lose_three_workers();
        tier::within("the takeover after kill -9", Duration::from_secs(8), kill);
        tier::within("the takeover after SIGSTOP", Duration::from_secs(8), freeze);
        tier::within("the takeover after a drain", Duration::from_secs(2), drain);
    }
}

mod needs_system {
    use super::*;

    #[test]
    fn nginx_has_one_connection_and_all_frames_while_an_origin_is_killed_and_the_encoder_restarts()
    {
        let nginx = Nginx::start(
            "application live { live on; wait_key on; wait_video on; } application shut { live on; deny publish all; }",
        );
        // The log names no application with a publish, and nginx may log a refused one late.
        let [url, shut] = ["live/b", "shut/d"].map(|path| format!("rtmp://{}/{path}", nginx.addr));
        let site = Cluster::plan(3, 2).start_with(
            &(push("nginx", &url, "") + &push("shut", &shut, "").replace("live/a", "live/c")),
        );
        let refused = peer::publish(Fixture::H264, &site.url(0, "live", "c"));
        assert!(
            site.until_error("shut", "refused")
                .contains("check the URL and the key")
        );
        drop(refused);
        site.until_no_job("shut");
        survives_an_origin_and_the_encoder(site, &["nginx"], &[url]);
        until("nginx has logged the publish", PLAYER, || {
            nginx.count("publish: name='b'") > 0
        });
        assert_eq!(nginx.count("publish: name='b'"), 1);
    }
}
