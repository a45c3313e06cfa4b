//! The rows of origins, edges and certificates.

use std::time::Duration;

use selvage_cluster_tests::lab::camera::Camera;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::collector::Collector;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::valve::{Flow, Valve};
use selvage_cluster_tests::lab::{Cluster, http, ports};

use crate::problems::scene::{Scene, Timeouts};

pub(super) fn origins(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(3, 1));
    let _camera = Camera::start(scene.site.public(0), "a");
    let leader = scene.site.leader();
    let [first, second] = [1, 2].map(|step| (leader + step) % 3);
    scene.fail();
    scene.site.origins[leader].process.kill();
    scene.begins(
        &format!("node_silent node origin-{leader}"),
        "does not answer",
    );
    scene.site.origins[leader].start_again();
    scene.all_end();

    scene.api = scene.site.origin_api(second);
    scene.fail();
    scene.site.origins[first].process.freeze();
    scene.begins(
        &format!("node_silent node origin-{first}"),
        "does not answer",
    );
    scene.site.origins[first].process.thaw();
    scene.all_end();

    scene.fail();
    for origin in [leader, first] {
        scene.site.origins[origin].process.kill();
    }
    scene.begins(&format!("no_majority node origin-{second}"), "no leader");
    scene.site.origins[first].start_again();
    scene.all_end();

    scene.api = scene.site.api(0);
    scene.fail();
    for origin in [first, second] {
        scene.site.origins[origin].process.kill();
    }
    scene.begins("no_origin node edge-0", "not ready");
    scene.begins("not_forwarded stream live/a", "No origin takes the frames");
    assert_eq!(scene.api.must("GET /problems")["unreported"][0], "origins");
    scene.site.origins.iter_mut().for_each(Node::start_again);
    scene.all_end();
}

pub(super) fn edges(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 3));
    let _camera = Camera::start(scene.site.public(0), "a");
    let origins = [scene.site.origins[0].addr];
    let start = |number, clock_offset| {
        let launch = Launch {
            clock_offset,
            ..Launch::default()
        };
        Node::lasting_edge_as(&launch, number, &origins, &[])
    };
    scene.api.until("/event-log?after=0", |it| {
        it["events"].to_string().contains("stream.began")
    });
    scene.api.until("/problems", |it| it["status"] == "ok");
    let mut early = start(3, 60);
    scene.fail();
    scene.site.edges[0].process.kill();
    scene.site.edges[1].process.freeze();
    scene.begins("node_silent node edge-0", "stopped reporting");
    scene.begins("node_silent node edge-1", "stopped reporting");
    scene.begins("publisher_lost stream live/a", "edge is lost");
    scene.begins("clock_skew node edge-3", "s ahead of the origins' clocks");

    scene.site.edges[1].process.thaw();
    scene.site.edges[0] = start(0, 0);
    early.process.kill();
    early.start_again_as(&Launch::default());
    let _camera = Camera::start(scene.site.public(2), "a");
    scene.all_end();
}

pub(super) fn unset_clock(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1));
    let origin = &mut scene.site.origins[0];
    origin.process.kill();
    origin.start_again_as(&Launch {
        clock_offset: 90 - node::clock::since_1970().as_secs().cast_signed(),
        ..Launch::default()
    });
    scene.fail();
    scene.begins("clock_unset node origin-0", "1970-01-01");
    // A test can correct the clock only by a restart, after which no log has the end of the problem.
    let origin = &mut scene.site.origins[0];
    origin.process.kill();
    origin.start_again_as(&Launch::default());
    scene.api.until("/problems", |it| it["status"] == "ok");
}

pub(super) fn certificates(timeouts: Timeouts) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.pem");
    let renew = |days: i64| {
        let (key, mut about) = (
            rcgen::KeyPair::generate().unwrap(),
            rcgen::CertificateParams::default(),
        );
        let end = node::clock::since_1970()
            .as_secs()
            .saturating_add_signed(days * 24 * 3_600);
        about.not_after = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(end);
        std::fs::write(
            &file,
            about.self_signed(&key).unwrap().pem() + &key.serialize_pem(),
        )
        .unwrap();
    };
    renew(-1);
    let edge_keys = format!(
        "listen.rtmps = '{}'\ntls.cert = {file:?}\ntls.key = {file:?}\n",
        ports::any()
    );
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1).edge_keys(&edge_keys));
    scene.begins("certificate_invalid node edge-0", "expired on");
    renew(3);
    scene.fail();
    scene.begins("certificate_expiring node edge-0", "expires on");
    std::fs::write(&file, "half a file").unwrap();
    scene.fail();
    scene.begins(
        "config_not_applied node edge-0",
        "The earlier certificate stays in use",
    );
    renew(90);
    scene.all_end();
}

pub(super) fn authorization(timeouts: Timeouts) {
    // Its probe allows everybody.
    let server = Node::origin(0);
    let valve = Valve::before(server.http);
    let ask = format!(
        "[access.ask]\nabout = ['play']\nstyle = 'nginx-rtmp'\nmethod = 'get'\nurl = 'http://{}/livez'\n",
        valve.addr
    );
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1).with(&ask));
    let edge = scene.site.public(0);
    let play = || http::get(edge, "/recordings/live/a.flv").unwrap().0;
    valve.set(Flow::Closed);
    scene.fail();
    assert_eq!(play(), 503);
    scene.begins("authorization_failed node edge-0", "gives no usable answer");
    valve.set(Flow::Open);
    assert_eq!(play(), 404);
    scene.all_end();
}

pub(super) fn collector(timeouts: Timeouts) {
    let collector = Collector::start();
    let addr = collector.endpoint().trim_start_matches("http://");
    let valve = Valve::before(addr.parse().unwrap());
    let plan =
        Cluster::plan(1, 1).edge_keys(&format!("trace.endpoint = 'http://{}'\n", valve.addr));
    let mut scene = Scene::with_jaeger(timeouts, plan, None);
    valve.set(Flow::Closed);
    scene.fail();
    let _camera = Camera::start(scene.site.public(0), "a");
    scene.begins("traces_lost node edge-0", "takes no spans");
    valve.set(Flow::Open);
    scene.all_end();
}
