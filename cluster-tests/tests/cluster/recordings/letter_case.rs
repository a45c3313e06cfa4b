//! Recordings and VOD files on a disk that ignores letter case.

mod needs_system {
    use std::fs;

    use selvage_cluster_tests::fixture::Fixture;
    use selvage_cluster_tests::lab::camera::Camera;
    use selvage_cluster_tests::lab::disk::Disk;
    use selvage_cluster_tests::lab::{PLAYER, Server, http, numbered, until};

    #[test]
    fn another_spelling_neither_plays_nor_deletes_nor_joins_a_recording() {
        let (disk, folder) = (Disk::ignoring_case(256), tempfile::tempdir().unwrap());
        let [recordings, films] = ["recordings", "films"].map(|it| disk.path().join(it));
        fs::create_dir_all(films.join("Team")).unwrap();
        fs::copy(Fixture::H264.path(), films.join("Team/Plan.FLV")).unwrap();
        assert!(films.join("team/plan.flv").exists());
        let config = format!(
            "access.trust_loopback = true\nproblems.stall = '2s'\nvod.folder = {films:?}\n\
             record.folder = {recordings:?}\nrecord.keep_free = '1MiB'"
        );
        fs::write(folder.path().join("selvage.toml"), config).unwrap();
        let server = Server::start(folder.path());
        let api = &server.api;
        let status = |path: &str| {
            let path = format!("/recordings/{path}/index.m3u8");
            http::get(server.rtmp, &path).unwrap().0
        };

        until("the VOD file plays", PLAYER, || {
            status("vod/Team/Plan") == 200
        });
        for path in ["vod/team/Plan", "vod/Team/plan"] {
            assert_eq!(status(path), 404, "{path}");
        }

        api.must(r#"POST /channels {"name":"play","private":true}"#);
        numbered::record(server.rtmp, "play", "append", 1);
        let before = api.until("/recordings/live/play", |it| it["recording"] == false);
        assert_eq!(status("live/play"), 403);
        for path in ["live/Play", "Live/play", "live/_DEFINST_/play"] {
            assert_eq!(status(path), 404, "{path}");
            assert_eq!(
                api.ask(&format!("DELETE /recordings/{path}")).0,
                404,
                "{path}"
            );
        }
        let _camera = Camera::start(server.rtmp, "Play");
        until("a problem names the cause", PLAYER, || {
            let problems = api.must("GET /problems").to_string();
            problems.contains("not_recorded") && problems.contains("another spelling")
        });
        assert_eq!(api.must("GET /recordings/live/play"), before);
        api.until_recorded("live/play", 1);
        assert!(!numbered::frames_below(&recordings).is_empty());
    }
}
