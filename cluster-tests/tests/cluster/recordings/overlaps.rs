//! Folders of recordings that overlap with folders of VOD files.

use std::fs;
use std::time::{Duration, SystemTime};

use selvage_cluster_tests::lab::{SOON, Server, http, numbered, until};

fn status(server: &Server, path: &str) -> u16 {
    let response = http::Request::new("GET", path).send(server.rtmp);
    response.unwrap().status
}

#[test]
fn no_folder_of_playable_files_gives_away_a_private_broadcast() {
    let config = "vod.folder = '.'\napps.folder = 'apps'\nrecord.files.folder = 'films'\nrecord.files.name = 'show.flv'";
    let server = Server::with_config(config);
    server.api.must(r#"POST /channels/main {"private":true}"#);
    let key = server.printed("Stream key").unwrap();
    numbered::record(server.rtmp, &key, "live", 1);
    let plan = server.plan.clone();
    until("the file is written", SOON, || {
        plan.path("films/show.flv").exists()
    });
    let stream = "selvage-data/origin-0/recordings/live/_definst_/main";
    let segment = fs::read_dir(plan.path(stream)).unwrap().next().unwrap();
    let segment = format!("{stream}/{}", segment.unwrap().file_name().display());
    fs::copy(plan.path("films/show.flv"), plan.path("chosen.flv")).unwrap();
    fs::create_dir_all(plan.path("apps/tv/streams")).unwrap();
    for link in ["linked", "apps/tv/streams/_definst_"] {
        std::os::unix::fs::symlink(plan.path("films"), plan.path(link)).unwrap();
    }
    // The server waits for a file that was changed a moment ago.
    for file in ["films/show.flv", &segment, "chosen.flv"] {
        let earlier = SystemTime::now() - Duration::from_secs(60);
        let file = fs::File::open(plan.path(file)).unwrap();
        file.set_modified(earlier).unwrap();
    }
    let check = |server: &Server| {
        until("a copy is played", SOON, || {
            status(server, "/recordings/vod/chosen.flv") == 200
        });
        let segment = format!("vod/{segment}");
        let paths = [
            "vod/films/show.flv",
            "vod/linked/show.flv",
            "tv/show.flv",
            &segment,
        ];
        let found = paths.map(|path| status(server, &format!("/recordings/{path}")));
        assert_eq!(found, [404; 4]);
    };
    check(&server);
    // The folder stays private when the configuration no longer names it.
    let plan = server
        .stop()
        .config("vod.folder = '.'\napps.folder = 'apps'");
    check(&plan.start());

    // Files of an earlier release have no marker.
    fs::remove_file(plan.path("films/.selvage-private")).unwrap();
    let same = "vod.folder = 'films'\nrecord.files.folder = 'films'";
    let server = plan.config(same).start();
    server.api.until("/problems", |list| {
        list.to_string().contains("Keep the two apart")
    });
    assert_eq!(status(&server, "/recordings/vod/show.flv"), 404);
}
