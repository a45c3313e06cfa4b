//! Requests while the address of one origin answers nothing.

mod timed {
    use std::collections::BTreeMap;
    use std::time::{Duration, Instant};

    use selvage_cluster_tests::lab::camera::Camera;
    use selvage_cluster_tests::lab::field::{Field, Post};
    use selvage_cluster_tests::lab::numbered::{RATE, flv, frames_of, has_frames};
    use selvage_cluster_tests::lab::{SOON, Viewer, http, stays, tier, until};

    /// One minute.
    const FRAMES: u32 = 60 * RATE;

    /// The name of a recording decides which origin is asked first, so each round uses several.
    const RECORDINGS: u32 = 9;

    const ROUNDS: [&str; 2] = ["before", "after"];

    type Times = BTreeMap<String, Duration>;

    /// Publishes and plays a stream, and downloads recordings. No two rounds share a recording, because the edge caches segments.
    fn measure_media(edge: &Post, round: &str, label: &str, times: &mut Times) -> Camera {
        let (began, stream) = (Instant::now(), format!("{round}-{label}"));
        let camera = Camera::start(edge.addr, &stream);
        let viewer = Viewer::play(edge.addr, "live", &stream);
        until("the stream plays", SOON, || viewer.count() > 0);
        times.insert(format!("{label} edge: publish and play"), began.elapsed());
        for number in 0..RECORDINGS {
            let (name, began) = (format!("{round}-{number}"), Instant::now());
            has_frames(edge.addr, &name, &frames_of(1, FRAMES)).unwrap();
            times.insert(format!("{label} edge: download {number}"), began.elapsed());
        }
        camera
    }

    /// The time of each request.
    fn measure(field: &mut Field, folder: &str, round: &str) -> Times {
        let (edge, mut times) = (&mut field.edges[0], Times::new());
        let camera = measure_media(edge, round, "running", &mut times);
        std::fs::write(format!("{folder}/app/main.asc"), format!("// {round}")).unwrap();
        for line in [
            "nodes",
            "status",
            "backup --base FOLDER/base.tar FOLDER/ROUND.tar",
            "backup --no-media FOLDER/ROUND-state.tar",
            "streams",
            "jobs",
            "app list",
            "app log",
            "app deploy FOLDER/app",
            "key new ROUND",
            "channel new ROUND",
            "channel list",
            "record list",
            "broadcast list live/ROUND-0",
            "record start live/ROUND-idle",
            "record export live/ROUND-1 FOLDER/ROUND.flv",
            "record import FOLDER/minute.flv live/ROUND-new",
            "record delete live/ROUND-new",
        ] {
            let filled = line.replace("FOLDER", folder).replace("ROUND", round);
            let (words, began) = (Vec::from_iter(filled.split(' ')), Instant::now());
            edge.admin(&words).well(&filled);
            times.insert(line.to_owned(), began.elapsed());
        }

        // An edge that has just started has had no time to find out which origin is silent.
        drop(camera);
        edge.stop();
        let began = Instant::now();
        edge.start();
        until("the edge is ready", SOON, || {
            http::get(edge.http, "/readyz").is_ok_and(|(status, _)| status == 200)
        });
        times.insert("start of the edge".to_owned(), began.elapsed());
        measure_media(edge, round, "started", &mut times);
        times
    }

    fn unplug(choose: fn(leader: usize) -> usize) {
        let (mut field, folder) = (Field::start(3, 1, 1, false), tempfile::tempdir().unwrap());
        let (edge, folder) = (&field.edges[0], folder.path().to_str().unwrap());
        let file = format!("{folder}/minute.flv");
        std::fs::write(&file, flv(1, FRAMES)).unwrap();
        std::fs::create_dir(format!("{folder}/app")).unwrap();
        for round in ROUNDS {
            for name in (0..RECORDINGS).map(|number| format!("live/{round}-{number}")) {
                edge.admin(&["record", "import", &file, &name]).well(&name);
            }
        }
        edge.admin(&["backup", &format!("{folder}/base.tar")])
            .well("backup");
        let before = measure(&mut field, folder, ROUNDS[0]);

        let lost = field.origins[choose(field.leader().unwrap())].id.clone();
        field.partition(&[&lost]);
        stays("the edge runs", Duration::from_secs(10), || {
            http::get(field.edges[0].http, "/livez").is_ok()
        });
        let after = measure(&mut field, folder, ROUNDS[1]);
        for (request, took) in after {
            tier::within(&request, before[&request] + Duration::from_secs(1), took);
        }
        let edge = &field.edges[0];
        let status = edge.admin(&["status"]).well("status").stdout;
        assert!(
            status
                .lines()
                .any(|it| it.split_whitespace().eq(["down", &lost])),
            "{status}"
        );
        let warning = format!("{lost} does not answer");
        let is_missed = || edge.admin(&["app", "log"]).stderr.contains(&warning);
        assert!(is_missed());

        field.heal();
        until("the origin is asked again", SOON, || !is_missed());
    }

    #[test]
    fn no_request_takes_a_second_longer_without_the_leader() {
        unplug(|leader| leader);
    }

    #[test]
    fn no_request_takes_a_second_longer_without_a_follower() {
        unplug(|leader| (leader + 1) % 3);
    }
}
