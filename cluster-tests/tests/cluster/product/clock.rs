//! A wall clock that is set while the server runs.

mod needs_system {
    use std::path::Path;
    use std::time::{Instant, SystemTime, UNIX_EPOCH};

    use selvage_cluster_tests::lab::camera::Camera;
    use selvage_cluster_tests::lab::process::Launch;
    use selvage_cluster_tests::lab::{PLAYER, SOON, Server, http, tier, until};
    use serde_json::Value;

    const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";

    /// A camera of 160 kbit/s reaches the limit in 12.5 s, if the 10 s over which it is measured do not end.
    const CONFIGURATION: &str = "jobs.hosts = ['*']\n[[access.allow]]\nmay = ['publish', 'play']\non = 'live/*'\nbitrate = '200k'\n";

    const BROADCASTS: &str = "/broadcasts?stream=live/a";

    /// The server reads the offset of its wall clock from a file, at every use.
    fn start(folder: &Path) -> Server {
        tier::needs_system("libfaketime");
        assert!(Path::new(FAKETIME).is_file(), "apt-get install libfaketime");
        std::fs::write(folder.join("selvage.toml"), CONFIGURATION).unwrap();
        set_clock(folder, 0);
        // `SELVAGE_PROGRAM` may be static, and then loads no library.
        let launch = Launch {
            program: Some(selvage_cluster_tests::target::profile_dir().join("selvage")),
            variables: vec![
                ("LD_PRELOAD", FAKETIME.into()),
                (
                    "FAKETIME_TIMESTAMP_FILE",
                    folder.join("offset").display().to_string(),
                ),
                ("FAKETIME_NO_CACHE", "1".into()),
                ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            ],
            ..Launch::default()
        };
        let server = Server::in_folder(folder).launch(launch).start();
        server.api.until("/streams", |_| true);
        server
    }

    fn set_clock(folder: &Path, seconds: i64) {
        std::fs::write(folder.join("next"), format!("{seconds:+}\n")).unwrap();
        std::fs::rename(folder.join("next"), folder.join("offset")).unwrap();
    }

    #[test]
    fn after_a_step_back_an_encoder_stays_and_its_recording_ends() {
        let folder = tempfile::tempdir().unwrap();
        let Server {
            process, rtmp, api, ..
        } = start(folder.path());
        let camera = Camera::with_bitrate(rtmp, "a", 160_000);
        api.until("/streams/live/a", |it| it["bitrate"].as_u64() > Some(0));
        set_clock(folder.path(), -600);
        until("the camera has sent more than 10 s allow", PLAYER, || {
            assert!(!process.stderr().contains("kbit/s"), "{}", process.tail());
            api.must("GET /streams/live/a")["publisher"]["seconds"].as_u64() > Some(14)
        });
        drop(camera);
        until("the recording ends", SOON, || {
            let (_, playlist) = http::get(rtmp, "/recordings/live/a/index.m3u8").unwrap();
            playlist.contains("#EXT-X-ENDLIST")
        });
    }

    #[test]
    fn a_lost_publisher_outlasts_steps_in_both_directions() {
        let folder = tempfile::tempdir().unwrap();
        let Server {
            process: _process,
            rtmp,
            api,
            ..
        } = start(folder.path());
        let has = |it: &Value, text: &str| it.to_string().contains(text);
        let camera = Camera::start(rtmp, "a");
        api.until("/streams/live/a", |it| it["bitrate"].as_u64() > Some(0));
        let position = api.must("GET /event-log")["next"].take();
        drop(camera);
        let events = format!("/event-log?after={}", position.as_str().unwrap());
        api.until(&events, |it| has(it, "stream.ended"));
        set_clock(folder.path(), -600);
        until("the loss is a problem", PLAYER, || {
            has(&api.must("GET /problems"), "publisher_lost")
        });
        set_clock(folder.path(), 7_200);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        api.until("/problems", |it| {
            let mut all = it["problems"].as_array().unwrap().iter();
            all.any(|it| {
                it["code"] == "publisher_lost" && it["since"].as_u64() > Some(now.as_secs())
            })
        });
    }

    #[test]
    fn a_step_forward_is_no_time_on_air() {
        const STEP: u64 = 7_200;
        let folder = tempfile::tempdir().unwrap();
        let began = Instant::now();
        let Server {
            process: _process,
            rtmp,
            api,
            ..
        } = start(folder.path());
        let _camera = Camera::start(rtmp, "a");
        api.until(BROADCASTS, |it| it["total"] == 1);
        let url = format!("rtmp://{rtmp}/live/b");
        api.must(&format!(
            r#"POST /jobs {{"kind":"push","streams":"live/a","url":"{url}"}}"#
        ));
        api.until("/jobs", |it| {
            it["rules"][0]["jobs"][0]["state"] == "running"
        });
        api.until("/audience", |it| it["broadcasts"][1]["live"] == true);
        set_clock(folder.path(), STEP.cast_signed());

        let has_true_age = |date: &Value| {
            let now = SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap()
                .as_secs()
                + STEP;
            date.as_u64()
                .is_some_and(|it| it <= now && now - it <= began.elapsed().as_secs() + 2)
        };
        api.until("/streams/live/a", |it| {
            has_true_age(&it["publisher"]["began"])
        });
        api.until(BROADCASTS, |it| {
            it["total"] == 1 && has_true_age(&it["broadcasts"][0]["began"])
        });
        api.until("/jobs", |it| {
            has_true_age(&it["rules"][0]["jobs"][0]["since"])
        });
        let audience = api.until("/audience", |it| {
            let all = it["broadcasts"].as_array().unwrap();
            all.len() == 2 && all.iter().all(|it| has_true_age(&it["began"]))
        });
        let seconds = audience["broadcasts"][0]["seconds"].as_u64().unwrap();
        assert!(seconds <= began.elapsed().as_secs() + 2, "{audience}");
    }
}
