//! An origin that has restarted does not say `ok` before it knows the problems of all nodes.

use selvage_cluster_tests::lab::Cluster;
use selvage_cluster_tests::lab::camera::Camera;
use serde_json::json;

#[test]
fn the_status_is_unknown_until_every_edge_has_reported_again() {
    let mut site = Cluster::plan(1, 1)
        .with("require_tls = true\n")
        .origin_keys("cluster.edge_lease = '5m'\n")
        .start();
    let (api, _camera) = (site.origin_api(0), Camera::start(site.public(0), "a"));
    api.until("/streams/live/a", |_| true);
    api.until("/problems", |it| it["status"] == "ok");

    site.edges[0].process.freeze();
    site.origins[0].restart();
    let api = site.origin_api(0);
    api.until("/problems", |it| {
        assert_ne!(it["status"], "ok", "{it}");
        it["unreported"] == json!(["edge-0"])
    });
    site.edges[0].process.thaw();
    api.until("/problems", |it| it["unreported"] == json!([]));
}
