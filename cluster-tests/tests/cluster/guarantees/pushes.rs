//! A push of each stream to a server outside the cluster, which no fault hits.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::field::Field;
use selvage_cluster_tests::lab::valve::Valve;
use selvage_cluster_tests::lab::{Cluster, SOON, Settings, Viewer, until, until_costly};
use serde_json::Value;

/// The server that gets the pushes.
pub(super) struct Destination {
    server: Cluster,
    /// Lets the edges reach the server's loopback address.
    valve: Valve,
    _settings: Settings,
}

pub(super) struct Push {
    pub(super) stream: String,
    /// The edge that ran it before the fault.
    pub(super) worker: usize,
    /// A viewer of the stream at that edge.
    pub(super) viewer: Viewer,
    /// A viewer at the destination.
    pub(super) delivered: Viewer,
}

impl Destination {
    pub(super) fn start(field: &Field) -> Self {
        // Its viewers wait for a push that has ended during a fault.
        let settings = Settings::new("[play]\ninterrupted = '10m'\nrepublish_wait = '10m'\n");
        let server = Cluster::start_with(1, 1, &settings.args());
        let valve = Valve::at(field.here.addr(), server.edges[0].addr);
        Self {
            server,
            valve,
            _settings: settings,
        }
    }

    /// The configuration of an edge that pushes these streams.
    pub(super) fn rules(&self, streams: impl Iterator<Item = &'static str>) -> String {
        let addr = self.valve.addr;
        let rule = |name| {
            format!(
                "[[push]]\nname = '{name}'\nstreams = 'live/{name}'\nurl = 'rtmp://{addr}/live/{name}'\n"
            )
        };
        streams.map(rule).collect::<Vec<_>>().concat()
    }

    fn addr(&self) -> SocketAddr {
        self.server.edges[0].addr
    }

    /// Waits until the push of a stream delivers frames.
    pub(super) fn watch(&self, field: &Field, stream: &str) -> Push {
        let worker = until_costly("the push runs", SOON, || {
            field.edges.iter().position(|edge| {
                let status = edge.admin(&["status", "--json"]).stdout;
                let status: Value = serde_json::from_str(&status).unwrap();
                let mut jobs = status["jobs"].as_array().unwrap().iter();
                jobs.any(|it| it["name"] == stream && it["state"] == "running")
            })
        });
        let delivered = Viewer::play(self.addr(), "live", stream);
        until("the push delivers", SOON, || delivered.count() > 1);
        Push {
            stream: stream.to_owned(),
            worker,
            viewer: Viewer::play(field.edges[worker].addr, "live", stream),
            delivered,
        }
    }
}
