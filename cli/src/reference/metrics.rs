//! The reference of metrics, from the registries of a running edge and origin.

use std::collections::BTreeSet;
use std::time::Duration;

use edge::Edge;
use node::config::Sources;
use node::metrics::Metrics;
use node::shutdown::Drain;
use origin::Origin;

use super::markdown::{codes, escaped, table};

const INTRODUCTION: &str = "\
# Metric reference

[Monitoring](../monitoring.md#probes-and-metrics) explains where nodes serve them.
A metric with labels may have no series until its first event.

";

/// A port that the system chooses.
const LOOPBACK: &str = "127.0.0.1:0";

const READY_WITHIN: Duration = Duration::from_secs(60);

type Rows = BTreeSet<[String; 4]>;

pub(super) async fn page() -> String {
    let (edge, origin) = registered().await;
    let mut page = INTRODUCTION.to_owned();
    for (heading, rows) in [
        ("Edge", &edge - &origin),
        ("Origin", &origin - &edge),
        ("Both", &edge & &origin),
    ] {
        page += &format!("## {heading}\n\n");
        page += &table(["metric", "type", "labels", "meaning"], rows);
    }
    page
}

/// The metrics of an edge and of an origin. Some parts of a node register theirs only when the node runs.
async fn registered() -> (Rows, Rows) {
    let (data, drain) = (tempfile::tempdir().unwrap(), Drain::new());
    let secrets = tempfile::tempdir().unwrap();
    let secret = secrets.path().join(node::secrets::LINK_SECRET.name);
    node::secrets::generate(&secret).unwrap();
    let with_streams = Sources::new()
        .or_default("metrics.streams", 1)
        .or_default("link.secret_file", secret);
    let config = (with_streams.clone())
        .or_default("data", data.path())
        .or_default("listen", LOOPBACK)
        .or_default("http", LOOPBACK);
    let origin = Origin::build(config.load().unwrap().value).await.unwrap();
    let config = with_streams
        .or_default("origins", [origin.grpc_addr.unwrap().to_string()])
        .or_default("listen.rtmp", LOOPBACK)
        .or_default("listen.http", LOOPBACK);
    let config = config.load().unwrap().value;
    let edge = Edge::build(config, edge::Origins::Configured, &drain);
    let edge = edge.await.unwrap();

    let (of_edge, of_origin) = (edge.metrics().clone(), origin.metrics().clone());
    let health = edge.health();
    tokio::select! {
        ended = origin.run(drain.clone()) => panic!("the origin has ended: {ended:?}"),
        ended = edge.run(drain) => panic!("the edge has ended: {ended:?}"),
        ready = tokio::time::timeout(READY_WITHIN, health.until_ready()) => ready.unwrap(),
    }
    (rows(&of_edge), rows(&of_origin))
}

fn rows(metrics: &Metrics) -> Rows {
    let mut rows = Rows::new();
    for collector in metrics.collectors() {
        let families = collector.collect();
        for metric in collector.desc() {
            let family = families.iter().find(|it| it.name() == metric.fq_name);
            rows.insert([
                format!("`{}`", metric.fq_name),
                format!("{:?}", family.unwrap().get_field_type()).to_lowercase(),
                codes(&metric.variable_labels),
                escaped(&metric.help),
            ]);
        }
    }
    rows
}
