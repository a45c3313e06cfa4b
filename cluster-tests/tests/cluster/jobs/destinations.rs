//! The URLs, logins and reconnect requests of destinations, silence, and rules from the API.

use std::collections::BTreeSet;
use std::sync::Arc;

use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::live::{is_key, is_picture};
use selvage_cluster_tests::lab::mediamtx::MediaMtx;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder, program};
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::kind::{AUDIO, VIDEO};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, ports, until, until_ok};
use serde_json::json;

use super::platform::Platform;

fn push(name: &str, url: &str) -> String {
    format!("[[push]]\nname = '{name}'\nstreams = 'live/a'\nurl = '{url}'\n")
}

fn publish(site: &Cluster) -> Process {
    peer::publish(Fixture::H264, &site.url(0, "live", "a"))
}

fn publish_briefly(ffmpeg: Ffmpeg, url: &str) {
    let file = Fixture::H264.path();
    let arguments = format!("-i {} -t 0.1 -c copy -f flv {url}", file.display());
    encoder(ffmpeg, &arguments).wait(PLAYER).well("ffmpeg");
}

#[test]
fn the_urls_of_platforms_are_split_as_ffmpeg_splits_them() {
    let paths = [
        "live2/KEY",
        "live2?backup=1/KEY",
        "app/live_1_KEY?bandwidthtest=true",
        "rtmp/FB-1-0-KEY?s_bl=1&s_sml=3&a=Ab-_",
        "app/sk_us-west-2_KEY",
        "live/_definst_?doPublish=1/KEY",
        "live/mp4:a/KEY",
        "one/two/three/KEY",
    ];
    let urls =
        |to: &Platform| paths.map(|it| format!("rtmp://{}/{it}", to.addr).replace("KEY", PLANTED));
    let received = |at: &Platform| -> BTreeSet<_> {
        until("all have published", SOON, || {
            at.publishes().len() == paths.len()
        });
        at.publishes()
            .into_iter()
            .map(|it| (it.app, it.name))
            .collect()
    };
    let own = Platform::start();
    let rules = urls(&own).into_iter().zip(0..);
    let rules: String = rules
        .map(|(url, index)| push(&format!("p{index}"), &url))
        .collect();
    let site = Cluster::plan(1, 1).start_with(&rules);
    let _publisher = publish(&site);
    for ffmpeg in [Ffmpeg::Legacy, Ffmpeg::Modern] {
        let other = Platform::start();
        urls(&other)
            .iter()
            .for_each(|url| publish_briefly(ffmpeg, url));
        assert_eq!(received(&own), received(&other));
    }
    site.until_running("p1");
}

/// The MD5 of a text by OpenSSL, in hexadecimal digits or in Base64.
fn md5(text: &str, is_base64: bool) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    let openssl = |arguments: &[&str]| {
        let mut command = program("openssl", "openssl");
        command.args(arguments).arg(file.path());
        command.output().unwrap().stdout
    };
    std::fs::write(&file, text).unwrap();
    let digest = openssl(&["dgst", "-md5", "-binary"]);
    std::fs::write(&file, &digest).unwrap();
    match is_base64 {
        true => String::from_utf8(openssl(&["base64", "-A", "-in"]))
            .unwrap()
            .trim()
            .to_owned(),
        false => digest.iter().map(|it| format!("{it:02x}")).collect(),
    }
}

/// Demands the login of `amy`. The name of the application is the mode.
fn demand_login(app: &str) -> Vec<(&'static str, Amf)> {
    let (mode, query) = app.split_once('?').unwrap_or((app, ""));
    let value = |name| model::url::values(query, name).next();
    let expected = || match mode {
        "adobe" => {
            let salted = md5(&format!("amyS4lt{PLANTED}"), true);
            Some(md5(
                &format!("{salted}{}{}", value("opaque")?, value("challenge")?),
                true,
            ))
        }
        _ => {
            let secret = md5(&format!("amy:live:{PLANTED}"), false);
            let method = md5("publish:/llnw/_definst_", false);
            let (count, own) = (value("nc")?, value("cnonce")?);
            Some(md5(
                &format!("{secret}:N0nce:{count}:{own}:auth:{method}"),
                false,
            ))
        }
    };
    let head = format!("[ AccessManager.Reject ] : [ authmod={mode} ] : ?reason=");
    let description = match (value("user"), value("response")) {
        (None, _) => {
            format!("[ AccessManager.Reject ] : [ code=403 need auth; authmod={mode} ] : ")
        }
        (_, None) => {
            format!("{head}needauth&user=amy&salt=S4lt&challenge=Cg==&opaque=O+g==&nonce=N0nce")
        }
        (_, response) if response == expected().as_deref() => return Vec::new(),
        _ => format!("{head}authfailed"),
    };
    vec![("description", Amf::text(&description))]
}

#[test]
fn a_push_logs_in_where_ffmpeg_does_and_names_a_missing_or_wrong_password() {
    let platform = Platform::start_with(Arc::new(demand_login));
    let url = |login: &str, path: &str| format!("rtmp://{login}{}/{path}", platform.addr);
    let right = format!("amy:{PLANTED}@");
    let access =
        format!("[[access.allow]]\nmay = ['publish']\nuser = 'amy'\npassword = '{PLANTED}'\n");
    let other = Cluster::plan(1, 1).start_with(&access);
    let rules = [
        push("adobe", &url(&right, "adobe/own")),
        push("llnw", &url(&right, "llnw/own")),
        push(
            "selvage",
            &format!("rtmp://{right}{}/live/b", other.public(0)),
        ),
        push("wrong", &url(&format!("amy:no-{PLANTED}@"), "adobe/wrong")),
        push("missing", &url("", "llnw/missing")),
    ];
    let site = Cluster::plan(1, 1).start_with(&rules.concat());
    let _publisher = publish(&site);
    for mode in ["adobe", "llnw"] {
        publish_briefly(Ffmpeg::Modern, &url(&right, &format!("{mode}/ffmpeg")));
    }
    for rule in ["adobe", "llnw", "selvage"] {
        assert_eq!(
            site.until_job(rule, |it| it["state"] == "running")["failures"],
            0
        );
    }
    assert_eq!(platform.publishes().len(), 4);
    assert!(
        site.until_error("wrong", "refused")
            .ends_with("the user or the password")
    );
    assert!(
        site.until_error("missing", "refused")
            .contains("USER:PASSWORD@")
    );
}

#[test]
fn a_push_follows_redirects_and_reconnect_requests_to_listed_hosts_without_losing_a_frame() {
    let [first, second, unlisted] = [(); 3].map(|()| Platform::start());
    let to = format!("rtmp://{}/first", first.addr);
    let balancer = Platform::start_with(Arc::new(move |_| {
        let fields = [("code", Amf::Number(302.0)), ("redirect", Amf::text(&to))];
        vec![(
            "ex",
            Amf::Object(fields.map(|(name, it)| (name.to_owned(), it)).into()),
        )]
    }));
    let hosts = format!("[jobs]\nhosts = ['{}', '{}']\n", first.addr, second.addr);
    let rule = push("one", &format!("rtmp://{}/app/{PLANTED}", balancer.addr));
    let site = Cluster::plan(1, 1).start_with(&(hosts + &rule));
    let _publisher = publish(&site);
    let video = |at: &Platform, index: usize| {
        let media = at
            .publishes()
            .into_iter()
            .nth(index)
            .unwrap_or_default()
            .media;
        media.into_iter().filter(is_picture).collect::<Vec<_>>()
    };
    until("the redirect was followed", SOON, || {
        !video(&first, 0).is_empty()
    });

    first.request(&format!("rtmp://{}/{PLANTED}", unlisted.addr), false);
    assert!(
        site.until_error("one", "refused")
            .ends_with("not in jobs.hosts")
    );
    first.request(&format!("//{}/second", second.addr), false);
    until("the push has moved", SOON, || video(&second, 0).len() > 5);
    // Each connection has its own thread, so the last frames of the first one may be noted later.
    until_ok(SOON, || {
        let times = [video(&first, 0), video(&second, 0)].concat();
        let steps: Vec<_> = times.windows(2).map(|it| it[1].time - it[0].time).collect();
        let is_whole = steps.iter().all(|it| (1..steps[0] * 3 / 2).contains(it));
        is_whole.then_some(()).ok_or(format!("{steps:?}"))
    });

    second.request("/third", true);
    until("the push has moved again", SOON, || {
        !video(&second, 1).is_empty()
    });
    for (index, app) in ["second", "third"].into_iter().enumerate() {
        let visit = &second.publishes()[index];
        assert_eq!((&*visit.app, visit.name.as_deref()), (app, Some(PLANTED)));
        for kind in [VIDEO, AUDIO] {
            let config = visit.media.iter().find(|it| it.kind == kind);
            assert_eq!(config.unwrap().body[1], 0);
        }
        assert!(is_key(&video(&second, index)[0]));
    }
    assert_eq!(site.jobs("one").unwrap()[0]["failures"], 0);
    assert_eq!([&balancer, &unlisted].map(|it| it.visits().len()), [1, 0]);
}

#[test]
fn a_push_without_audio_has_silence_that_ffmpeg_decodes_also_after_a_publisher_with_surround() {
    let (server, platform) = (MediaMtx::start(), Platform::start());
    let rules = [
        "[jobs]\nffmpeg = '/nonexistent'\n".to_owned(),
        push("rtmp", &format!("rtmp://{}/live/rtmp", server.rtmp)),
        push(
            "srt",
            &format!("srt://{}?streamid=publish:live/srt", server.srt),
        ),
        push("off", &format!("rtmp://{}/live/off", platform.addr)) + "silence = false\n",
        push("other", &format!("rtmp://{}/live/other", server.rtmp)).replace("live/a", "live/b"),
    ];
    let site = Cluster::plan(1, 1).start_with(&rules.concat());
    let source = |name: &str, audio: &str| {
        let video = "-c:v libx264 -preset ultrafast -tune zerolatency -g 10 -pix_fmt yuv420p";
        let url = site.url(0, "live", name);
        let arguments =
            format!("-re -f lavfi -i testsrc=s=64x64:r=10 {audio} {video} -f flv {url}");
        encoder(Ffmpeg::Legacy, &arguments)
    };
    let _alone = source("a", "");
    let mut surround = source("b", "-f lavfi -i sine=r=32000 -ac 6 -c:a aac");
    until("MediaMTX has the tracks", PLAYER, || {
        server.publishes("live/other") == 1
    });
    surround.kill();
    site.api(0).until("/overview", |it| it["streams"] == 1);
    let _next = source("b", "");
    for (name, format) in [
        ("rtmp", "48000 Hz, stereo"),
        ("srt", "48000 Hz, stereo"),
        ("other", "32000 Hz, 5.1"),
    ] {
        until("MediaMTX has the stream", PLAYER, || {
            server.publishes(&format!("live/{name}")) > 0
        });
        let input = format!(
            "-v info -analyzeduration 1 -i rtmp://{}/live/{name}",
            server.rtmp
        );
        let heard = encoder(
            Ffmpeg::Legacy,
            &format!("{input} -ss 0.5 -t 1 -vn -af atrim=start=0.5,volumedetect -f null -"),
        );
        let heard = heard.wait(PLAYER).well("ffmpeg").stderr;
        let is_silent = heard.contains("max_volume: -91.0 dB");
        assert!(
            is_silent && heard.contains(format) && !heard.contains("[aac @"),
            "{heard}"
        );
        assert_eq!(server.publishes(&format!("live/{name}")), 1);
    }
    let media = platform.publishes().remove(0).media;
    assert!(media.len() > 20 && media.iter().all(|it| it.kind != AUDIO));
}

#[test]
fn commands_add_rules_with_a_ladder_languages_a_fallback_and_authorities() {
    let (server, down) = (MediaMtx::start(), ports::free(1)[0]);
    let hosts = format!("hosts = ['{}', '{down}']\n", server.rtmps);
    let site = Cluster::plan(1, 1).start_with(&(with_ffmpeg() + &hosts));
    let (url, ca) = (
        format!("rtmps://{}/live/b", server.rtmps),
        server.authority(),
    );
    let key = std::fs::read_to_string(ca.with_extension("key")).unwrap();
    for (fields, why) in [
        (json!({"ca": ca}), "PEM text"),
        (json!({"ca": key}), "PEM text"),
        (
            json!({"fallback": ["rtmp://127.0.0.1:1/a/b"]}),
            "jobs.hosts",
        ),
        (
            json!({"transcode": [{"height": 90, "bitrate": 1, "fps": 5}]}),
            "fps",
        ),
    ] {
        let mut body = fields;
        (body["kind"], body["streams"], body["url"]) = (json!("pull"), json!("live/c"), json!(url));
        let (status, answer) = site.api(0).ask(&format!("POST /jobs {body}"));
        assert!(
            (400..500).contains(&status) && answer.to_string().contains(why),
            "{answer}"
        );
    }
    let ca = ca.display();
    for line in [
        format!("push add live/a {url} --ca {ca} --name out"),
        format!("pull add live/c rtmp://{down}/a/b --fallback {url} --ca {ca} --name in"),
        "transcode add live/a --ladder 90:60k,tiny=48:0.03M --languages en,de".to_owned(),
    ] {
        site.cli(&line).well(&line);
    }
    let (file, to) = (Fixture::H264.path(), site.url(0, "live", "a"));
    let tracks = "-map 0:v -map 0:a -map 0:a -c copy";
    let arguments = format!(
        "-re -stream_loop -1 -i {} {tracks} -f flv {to}",
        file.display()
    );
    let _publisher = encoder(Ffmpeg::Modern, &arguments);
    let (playlist, folders) = variants(site.public(0), "live/a", 3);
    assert_eq!(
        folders[1..],
        ["/live/a/@90p.video/", "/live/a/@tiny.video/"]
    );
    assert!(
        playlist.contains("LANGUAGE=\"de\"") && playlist.contains(",CHANNELS=\""),
        "{playlist}"
    );
    site.until_running("out");
    site.until_running("in");
}
