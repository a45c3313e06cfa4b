//! A healthy broadcast raises no alarm, with the default timeouts.
//!
//! `SELVAGE_QUIET_MINUTES=60` makes it last an hour.

mod timed {
    use std::net::SocketAddr;
    use std::path::{Path, PathBuf};
    use std::time::{Duration, Instant};

    use selvage_cluster_tests::fixture::{Fixture, encoded};
    use selvage_cluster_tests::lab::cluster::Node;
    use selvage_cluster_tests::lab::mediamtx::MediaMtx;
    use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
    use selvage_cluster_tests::lab::{
        Cluster, PLAYER, Process, SOON, http, stays, until, until_ok,
    };

    /// Slides that stay for 13 s and 4 s, beside speech.
    fn slides() -> PathBuf {
        encoded(
            "slides-with-speech",
            "-f lavfi -i testsrc=s=160x120:r=1 -f lavfi -i sine=r=16000 -t 34 -vf select=eq(mod(n\\,17)\\,0)+eq(mod(n\\,17)\\,13) \
             -fps_mode passthrough -c:v libx264 -tune zerolatency -g 1 -pix_fmt yuv420p -c:a aac -max_interleave_delta 0",
        )
    }

    fn start(stream: usize, edge: SocketAddr) -> Process {
        let looped = |file: &Path| {
            format!(
                "-re -stream_loop -1 -i {} -c copy -max_interleave_delta 100000",
                file.display()
            )
        };
        let (name, source) = match stream {
            0 => ("slides", looped(&slides())),
            1 => ("radio", looped(&Fixture::H264.path()) + " -vn"),
            _ => ("talk", looped(&Fixture::H264.path())),
        };
        encoder(
            Ffmpeg::Legacy,
            &format!("{source} -f flv rtmp://{edge}/live/{name}"),
        )
    }

    fn check(node: &Node) {
        let log = node.process.stderr();
        let alarms: Vec<_> = log
            .lines()
            .filter(|it| it.contains("problem begins"))
            .collect();
        assert!(alarms.is_empty(), "{}: {alarms:#?}", node.id);
    }

    fn watch(cluster: &Cluster, seconds: u64) {
        stays("there is no problem", Duration::from_secs(seconds), || {
            cluster.origins.iter().chain(&cluster.edges).for_each(check);
            true
        });
    }

    /// `meanwhile` runs when the node has ended.
    fn update(node: &mut Node, meanwhile: impl FnOnce()) {
        node.process.terminate();
        until("the node has ended", PLAYER, || {
            node.process.ended().is_some()
        });
        check(node);
        meanwhile();
        node.start_again();
        until_ok(SOON, || node.readiness());
    }

    #[weight(light)]
    #[test]
    fn slides_radio_an_encoder_that_reconnects_and_a_rolling_update_are_no_problem() {
        let minutes: u64 =
            std::env::var("SELVAGE_QUIET_MINUTES").map_or(0, |it| it.parse().unwrap());
        let (server, folder) = (MediaMtx::start(), tempfile::tempdir().unwrap());
        let _camera = peer::publish(
            Fixture::H264,
            &format!("rtmp://{}/live/camera", server.rtmp),
        );
        until("the camera is live", SOON, || {
            server.publishes("live/camera") == 1
        });
        let write = |name: &str, text: &str| {
            std::fs::write(folder.path().join(name), text).unwrap();
            folder.path().join(name).display().to_string()
        };
        let origin = write("origin.toml", "record.streams = ['live/*']");
        let edge = format!(
            "drain_grace = '2s'\n[[push]]\nstreams = 'live/talk'\nurl = 'rtmp://{0}/live/talk'\n\
             [[pull]]\nstreams = 'live/camera'\nurl = 'rtmp://{0}/live/camera'\n",
            server.rtmp
        );
        let edge = write("edge.toml", &edge);
        let mut cluster = Cluster::start_configured(3, &["--config", &origin], 0, &[]);
        let origins: Vec<_> = cluster.origins.iter().map(|it| it.addr).collect();
        cluster.edges = (0..2)
            .map(|it| Node::lasting_edge(it, &origins, &["--config", &edge]))
            .collect();
        let edges = [0, 1].map(|it| cluster.edges[it].addr);
        let mut encoders = [0, 1, 2].map(|stream| start(stream, edges[0]));

        let began = Instant::now();
        loop {
            watch(&cluster, 13);
            encoders[2].kill();
            watch(&cluster, 3);
            encoders[2] = start(2, edges[0]);
            for origin in &mut cluster.origins {
                update(origin, || {});
            }
            for (edge, other) in cluster.edges.iter_mut().zip([edges[1], edges[0]]) {
                update(edge, || {
                    encoders = [0, 1, 2].map(|stream| start(stream, other));
                });
            }
            watch(&cluster, 15 + minutes * 4);
            assert!(encoders.iter_mut().all(|it| it.ended().is_none()));
            let published =
                |it: &Node| http::metric(it.http, "selvage_origin_streams_published").unwrap();
            assert_eq!(cluster.origins.iter().map(published).sum::<u64>(), 4);
            if began.elapsed().as_secs() >= 60 * minutes {
                break;
            }
        }

        // The watches were awake.
        encoders[1].freeze();
        until("the silent radio is a problem", SOON, || {
            cluster.edges[0].process.stderr().contains("no_media")
        });
    }
}
