//! Requests while the address of one origin answers nothing.

mod timed {
    use std::collections::BTreeMap;
    use std::time::{Duration, Instant};

    use selvage_cluster_tests::lab::field::Field;
    use selvage_cluster_tests::lab::numbered::{RATE, flv, frames_of, has_frames};
    use selvage_cluster_tests::lab::{SOON, http, stays, tier, until};

    /// One minute.
    const FRAMES: u32 = 60 * RATE;

    /// The name of a recording decides which origin is asked first, so each round uses several.
    const RECORDINGS: u32 = 9;

    const ROUNDS: [&str; 2] = ["before", "after"];

    /// The time of each request. No two rounds share a recording, because the edge caches segments.
    fn measure(field: &Field, folder: &str, round: &str) -> BTreeMap<String, Duration> {
        let (edge, mut times) = (&field.edges[0], BTreeMap::new());
        for number in 0..RECORDINGS {
            let (name, began) = (format!("{round}-{number}"), Instant::now());
            has_frames(edge.addr, &name, &frames_of(1, FRAMES)).unwrap();
            times.insert(format!("download {number}"), began.elapsed());
        }
        std::fs::write(format!("{folder}/app/main.asc"), format!("// {round}")).unwrap();
        for line in [
            "nodes",
            "streams",
            "jobs",
            "app list",
            "app log",
            "app deploy FOLDER/app",
            "key new ROUND",
            "channel new ROUND",
            "channel list",
            "record list",
            "record sessions live/ROUND-0",
            "record start live/ROUND-idle",
            "record export live/ROUND-1 FOLDER/ROUND.flv",
            "record import FOLDER/minute.flv live/ROUND-new",
            "record delete live/ROUND-2",
        ] {
            let filled = line.replace("FOLDER", folder).replace("ROUND", round);
            let (words, began) = (Vec::from_iter(filled.split(' ')), Instant::now());
            edge.admin(&words).well(&filled);
            times.insert(line.to_owned(), began.elapsed());
        }
        times
    }

    fn unplug(choose: fn(leader: usize) -> usize) {
        let (field, folder) = (Field::start(3, 1, 1, false), tempfile::tempdir().unwrap());
        let (edge, folder) = (&field.edges[0], folder.path().to_str().unwrap());
        let file = format!("{folder}/minute.flv");
        std::fs::write(&file, flv(1, FRAMES)).unwrap();
        std::fs::create_dir(format!("{folder}/app")).unwrap();
        for round in ROUNDS {
            for name in (0..RECORDINGS).map(|number| format!("live/{round}-{number}")) {
                edge.admin(&["record", "import", &file, &name]).well(&name);
            }
        }
        let before = measure(&field, folder, ROUNDS[0]);

        let lost = &field.origins[choose(field.leader().unwrap())];
        field.partition(&[&lost.id]);
        stays("the edge runs", Duration::from_secs(10), || {
            http::get(edge.http, "/livez").is_ok()
        });
        for (request, took) in measure(&field, folder, ROUNDS[1]) {
            tier::within(&request, before[&request] + Duration::from_secs(1), took);
        }
        let warning = format!("{} does not answer", lost.id);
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
