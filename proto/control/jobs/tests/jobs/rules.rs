//! URLs, rules, and the folders of variants.

use model::{StreamKey, VhostName};
use selvage_jobs::endpoint::Endpoint;
use selvage_jobs::ladder::{Folder, Renditions, Rung};
use selvage_jobs::{Definition, Kind, Rule, ffmpeg};

fn key(path: &str) -> StreamKey {
    StreamKey::at_path(VhostName::default_vhost(), path).unwrap()
}

#[test]
fn the_key_is_sent_as_it_is_given() {
    for (url, given, app, name) in [
        ("rtmps://a.example/live2/k-1", "", "live2", "k-1"),
        (
            " RTMPS://A.example:443/live2?backup=1\r\n",
            "k-1\n",
            "live2?backup=1",
            "k-1",
        ),
        (
            "rtmps://a.example/rtmp/",
            "FB-1?s=a/b&t=mp4:x.flv",
            "rtmp",
            "FB-1?s=a/b&t=mp4:x.flv",
        ),
        (
            "rtmp://a.example/app/k?bandwidthtest=a/b",
            "",
            "app",
            "k?bandwidthtest=a/b",
        ),
        ("rtmp://a.example/app#k/1", "", "app", "k/1"),
        ("rtmp://a.example/app/", "", "app", "room/a b"),
        (
            "rtmp://[::1]/{stream}?from={name}",
            "",
            "live/room",
            "a b?from=room%2Fa%20b",
        ),
    ] {
        let endpoint = Endpoint::parse(url, given).unwrap();
        assert_eq!(
            endpoint.rtmp(&key("live/room/a b")),
            (app.to_owned(), name.to_owned()),
            "{url}"
        );
    }
}

#[test]
fn a_name_stays_in_the_path() {
    let endpoint = Endpoint::parse("rtsp://u:it's@cam.example/{name}?id={name}", "").unwrap();
    let source = ffmpeg::source(&endpoint, &key("live/@x:1?a=' #{stream}"));
    let name = "%40x%3A1%3Fa%3D%27%20%23%7Bstream%7D";
    assert_eq!(
        source.lines().nth(1).unwrap(),
        format!(r"file 'rtsp://u:it'\''s@cam.example/{name}?id={name}'")
    );
    for url in [
        "rtmp://{name}/live/a",
        "rtmp://a.example{name}/a",
        "rtsp://u:1/2@a.example/x",
        "file:///etc/passwd",
        "srt://a.example",
    ] {
        assert!(Endpoint::parse(url, "").is_err(), "{url}");
    }
}

#[test]
fn messages_lose_all_parts_of_a_secret() {
    let endpoint = Endpoint::parse(
        "rtsp://amy:p%40ssword@cam.example/k1k2k3?token=abcdefgh",
        "",
    )
    .unwrap();
    let said = "rtsp://amy:p%40ssword@cam.example/k1k2k3: p@ssword of amy, k1k2k3 or xabcdefghx\u{1b} in dynamy";
    assert_eq!(
        endpoint.redact(said),
        "rtsp://*** *** of ***, *** or x***x  in dynamy"
    );
    assert_eq!(
        format!("{endpoint} {endpoint:?}"),
        "rtsp://cam.example rtsp://cam.example"
    );
}

#[test]
fn a_list_of_hosts_names_whole_labels() {
    let list = ["*.YouTube.com", "a.example:1936", "[::1]"].map(str::to_owned);
    for (host, is_listed) in [
        ("a.rtmps.youtube.com", true),
        ("notyoutube.com", false),
        ("a.youtube.com.example", false),
        ("a.example:1936", true),
        ("a.example", false),
        ("[::1]:1", true),
    ] {
        let endpoint = Endpoint::parse(&format!("rtmp://{host}/a/b"), "").unwrap();
        assert_eq!(endpoint.host.is_in(&list), is_listed, "{host}");
    }
}

#[test]
fn a_rule_that_makes_no_sense_names_its_field() {
    let rule = |kind, streams: &str, url: &str| Definition {
        kind,
        streams: streams.to_owned(),
        urls: url.split_whitespace().map(Into::into).collect(),
        ..Definition::default()
    };
    let rung = |name: &str| Rung {
        name: name.to_owned(),
        height: 360,
        bitrate: 500_000,
    };
    let rungs = |rungs| Definition {
        renditions: Renditions {
            rungs,
            ..Renditions::default()
        },
        ..rule(Kind::Renditions, "live", "")
    };
    for (definition, field) in [
        (rule(Kind::Push, "", "rtmp://a/b/c"), "streams"),
        (rule(Kind::Push, "live/a", ""), "url"),
        (rule(Kind::Push, "live/a", "srt://a:1?mode=listener"), "url"),
        (rule(Kind::Pull, "live/*", "rtmp://a/{stream}"), "streams"),
        (
            Definition {
                on_demand: true,
                ..rule(Kind::Pull, "live/*", "rtmp://a/b/c")
            },
            "url",
        ),
        (rungs(Vec::new()), "transcode"),
        (rungs(vec![rung("v1")]), "transcode"),
        (rungs(vec![rung("low"), rung("low")]), "transcode"),
    ] {
        assert_eq!(Rule::new(definition).unwrap_err().field, field);
    }
}

#[test]
fn a_stored_rule_of_this_release_is_read() {
    let row = br#"{"name":"yt","kind":"push","streams":"live/a","urls":["rtmp://a/b"],"key":"k","later":1}"#;
    let rule = Rule::new(Definition::decode(row).unwrap()).unwrap();
    assert_eq!(
        (rule.about.target.as_str(), rule.about.lease("live/a")),
        ("rtmp://a", "push yt".to_owned())
    );
}

#[test]
fn rungs_keep_the_shape_and_each_variant_has_one_folder() {
    let rung = Rung {
        name: "480p".to_owned(),
        height: 480,
        bitrate: 1,
    };
    assert_eq!(
        [(1920, 1080), (1080, 1920), (321, 181)].map(|it| rung.size(it)),
        [(854, 480), (480, 854), (320, 180)]
    );
    for name in ["@v1", "@v0.video", "@a2", "@720p", "@720p.video"] {
        assert_eq!(Folder::parse(name).unwrap().path(), format!("{name}/"));
    }
    assert_eq!(
        ["v1", "@", "@v01", "@v+1", "@a1.video", "@a.b"].map(Folder::parse),
        [const { None }; 6]
    );
}

#[test]
fn an_ffmpeg_that_is_too_old_or_lacks_an_encoder_is_refused() {
    let printed = |version: &str| {
        format!("ffmpeg version {version} Copyright\n V....D libx264 x\n A....D aac x\n")
    };
    for version in ["5.1.9-0+deb12u1", "n7.0", "N-11234-gabc"] {
        assert_eq!(ffmpeg::check(&printed(version), &[]), Ok(()));
    }
    assert!(
        ffmpeg::check(&printed("4.4.2"), &[])
            .unwrap_err()
            .contains("release 4.4")
    );
    let other = ["-c:v", "h264_nvenc"].map(str::to_owned);
    assert_eq!(
        ffmpeg::check(&printed("7.1"), &other).unwrap_err(),
        "it lacks the encoder h264_nvenc"
    );
}
