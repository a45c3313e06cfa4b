//! An origin that has restarted does not say `ok` before it knows the problems of all nodes.

use selvage_cluster_tests::lab::camera::Camera;
use serde_json::json;

use crate::product::site::Plan;

#[test]
fn the_status_is_unknown_until_every_edge_has_reported_again() {
    let mut plan = Plan::of(1, 1).with("require_tls = true\n");
    plan.origin_keys += "cluster.edge_lease = '5m'\n";
    let mut site = plan.start();
    let (mut api, _camera) = (site.origins[0].clone(), Camera::start(site.public(0), "a"));
    api.until("/streams/live/a", |_| true);
    api.until("/problems", |it| it["status"] == "ok");

    site.cluster.edges[0].process.freeze();
    let origin = &mut site.cluster.origins[0];
    origin.restart();
    api.addr = origin.process.listening("origin-0", "admin");
    api.until("/problems", |it| {
        assert_ne!(it["status"], "ok", "{it}");
        it["unreported"] == json!(["edge-0"])
    });
    site.cluster.edges[0].process.thaw();
    api.until("/problems", |it| it["unreported"] == json!([]));
}
