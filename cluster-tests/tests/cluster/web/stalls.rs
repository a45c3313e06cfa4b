//! The viewers' page on a network that pauses. The steps are in `stalls.js`.

mod timed {
    use selvage_cluster_tests::fixture::encoded;
    use selvage_cluster_tests::lab::browser::{Libraries, browse};
    use selvage_cluster_tests::lab::cluster::Node;
    use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
    use selvage_cluster_tests::lab::{Cluster, PLAYER};
    use serde_json::{Value, json};

    /// Each player has its edge's libraries and further keys, the page's fragment, and the milliseconds of each pause.
    /// Returns what `stalls.js` has seen of each.
    #[allow(clippy::print_stderr, reason = "the manual quotes the figures")]
    fn watch(players: &[(Libraries, &str, &str, u32)]) -> Vec<Value> {
        let file = encoded(
            "small-with-tone",
            "-f lavfi -i testsrc2=s=96x54:r=25 -f lavfi -i sine=r=48000 -t 300 -c:v libx264 -preset veryfast -g 25 -sc_threshold 0 -c:a aac -b:a 32k",
        );
        let cluster = Cluster::start(1, 1);
        let (file, url) = (file.display(), cluster.url(0, "live", "a"));
        let _encoder = encoder(
            Ffmpeg::Legacy,
            &format!("-re -i {file} -c copy -f flv {url}"),
        );
        let start = |(number, &(libraries, keys, fragment, pause))| {
            let config = Libraries::config(libraries, keys);
            let args = ["--config", config.to_str().unwrap()];
            let edge = Node::edge(number, &[cluster.origins[0].addr], &args);
            let (host, port) = (edge.addr.ip(), edge.addr.port());
            (
                json!({"host": host, "port": port, "fragment": fragment, "pause": pause}),
                edge,
            )
        };
        let (players, _edges): (Vec<_>, Vec<_>) = (1..).zip(players).map(start).unzip();
        let path = json!(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/cluster/web/stalls.js"
        ));
        let script = browse(&format!(
            "await require({path})(browser, {});",
            json!(players)
        ));
        let seen = script.wait(PLAYER * 4).well("the pages").stdout;
        eprintln!("{seen}");
        let seen: Vec<Value> = serde_json::from_str(&seen).unwrap();
        for page in &seen {
            let later = page["stalled"].as_array().unwrap()[1..].iter();
            assert!(later.filter(|it| **it == true).count() <= 1, "{page}");
        }
        seen
    }

    #[test]
    fn after_the_first_pause_of_the_network_at_most_one_of_three_stalls_a_player() {
        let seen = watch(&[
            (Libraries::Installed, "", "flv", 1_200),
            (Libraries::Absent, "", "flv", 1_200),
            (Libraries::Installed, "", "hls", 1_200),
            (Libraries::Absent, "http.cdn = true", "hls", 1_200),
        ]);
        for flv in &seen[..2] {
            assert_eq!(flv["stalled"][0], true, "{flv}");
            assert_eq!(flv["has_settled"], true, "{flv}");
            assert_eq!(flv["has_recovered"], true, "{flv}");
        }
    }

    #[test]
    fn players_of_hls_learn_from_pauses_that_are_longer_than_their_buffers() {
        let seen = watch(&[
            (Libraries::Installed, "", "hls", 4_500),
            (Libraries::Installed, "http.cdn = true", "hls", 7_500),
            (Libraries::Absent, "http.cdn = true", "hls", 7_500),
        ]);
        for hls in &seen {
            assert_eq!(hls["stalled"][0], true, "{hls}");
        }
    }
}
