//! What is live in the whole cluster, from one origin's digest of all reports.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use fabric::v1::reports_client::ReportsClient;
use fabric::v1::{ClusterOverview, Load, OverviewRequest};
use model::{FourCc, StreamKey};
use node::origins::{OriginList, ask_any};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Asks an origin, once for all visitors.
pub(super) struct Observer {
    origins: OriginList,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    meters: HashMap<StreamKey, Meter>,
    seen: Option<(Instant, Arc<Cluster>)>,
}

/// The cluster at some time.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub(super) origins: Vec<Origin>,
    /// By name, with what they report.
    pub(super) edges: BTreeMap<String, Load>,
    pub(super) streams: BTreeMap<StreamKey, Live>,
}

#[derive(Clone, Debug)]
pub(super) struct Origin {
    pub(super) name: String,
    pub(super) role: String,
    pub(super) answers: bool,
}

/// A published stream.
#[derive(Clone, Debug)]
pub(super) struct Live {
    /// The publisher's edge.
    pub(super) edge: String,
    /// The origin that carries it.
    pub(super) origin: String,
    pub(super) codecs: Vec<FourCc>,
    pub(super) viewers: u64,
    /// Bits per second, if it has been observed for long enough.
    pub(super) bitrate: Option<u64>,
    bytes: u64,
}

/// How long an answer is shown to other visitors, too.
const FRESH: Duration = Duration::from_secs(1);

/// How long an origin may take to answer.
const TIMEOUT: Duration = Duration::from_millis(1500);

impl Observer {
    pub(super) fn new(origins: OriginList) -> Self {
        Self {
            origins,
            state: Mutex::default(),
        }
    }

    /// The cluster now. Visitors who ask at the same time share the answer.
    pub(super) async fn look(&self) -> Arc<Cluster> {
        let mut state = self.state.lock().await;
        if let Some((at, cluster)) = &state.seen
            && at.elapsed() < FRESH
        {
            return cluster.clone();
        }
        let mut cluster = Cluster::of(self.ask().await);
        if let (true, Some((_, before))) = (cluster.origins.is_empty(), &state.seen) {
            // None answers, but they are still the members.
            let silent = before.origins.iter().cloned();
            cluster.origins = silent
                .map(|it| Origin {
                    answers: false,
                    ..it
                })
                .collect();
        }
        state.measure(&mut cluster, Instant::now());
        let cluster = Arc::new(cluster);
        state.seen = Some((Instant::now(), cluster.clone()));
        cluster
    }

    /// The overview of the first origin that has one; empty if none has.
    async fn ask(&self) -> ClusterOverview {
        let mut answers = ask_any(self.origins.all(), TIMEOUT, |origin| {
            let mut client =
                ReportsClient::new(origin).max_decoding_message_size(fabric::GRPC_MESSAGE_MAX);
            node::task::boxed(async move { client.overview(OverviewRequest {}).await })
        });
        while let Some(answer) = answers.next().await {
            if let Ok(overview) = answer {
                return overview.into_inner();
            }
        }
        ClusterOverview::default()
    }
}

impl Cluster {
    fn of(overview: ClusterOverview) -> Self {
        let edges = overview.edges.into_iter();
        let mut cluster = Self {
            edges: edges
                .map(|it| (it.name, it.load.unwrap_or_default()))
                .collect(),
            ..Self::default()
        };
        for origin in overview.origins {
            for stream in origin.streams {
                let Ok(key) = fabric::convert::key(stream.key, "LiveStream.key") else {
                    continue;
                };
                let codecs = stream.codecs.iter().map(|it| FourCc(it.to_be_bytes()));
                let live = Live {
                    edge: stream.edge,
                    origin: origin.name.clone(),
                    codecs: codecs.collect(),
                    viewers: stream.viewers,
                    bitrate: None,
                    bytes: stream.bytes,
                };
                cluster.streams.insert(key, live);
            }
            cluster.origins.push(Origin {
                name: origin.name,
                role: origin.role,
                answers: origin.answers,
            });
        }
        cluster
    }
}

/// Measures the bit rate of a stream between two looks.
#[derive(Clone, Copy, Debug)]
struct Meter {
    from: (Instant, u64),
    /// Takes the place of `from` later.
    next: (Instant, u64),
}

/// The shortest and the longest time over which a bit rate is measured: key frames are much larger than others.
const MEASURED_MIN: Duration = Duration::from_millis(1500);
const MEASURED_MAX: Duration = Duration::from_secs(10);

impl State {
    fn measure(&mut self, cluster: &mut Cluster, now: Instant) {
        self.meters
            .retain(|key, _| cluster.streams.contains_key(key));
        for (key, live) in &mut cluster.streams {
            let sample = (now, live.bytes);
            let new = Meter {
                from: sample,
                next: sample,
            };
            let meter = self.meters.entry(key.clone()).or_insert(new);
            live.bitrate = meter.read(sample);
        }
    }
}

impl Meter {
    /// Bits per second until now.
    fn read(&mut self, now: (Instant, u64)) -> Option<u64> {
        // The stream has moved, or nobody has looked for a long time.
        if now.1 < self.next.1 || now.0 - self.next.0 > MEASURED_MAX {
            (self.from, self.next) = (now, now);
        }
        let time = now.0 - self.from.0;
        let bytes = now.1.checked_sub(self.from.1)?;
        if now.0 - self.next.0 >= MEASURED_MAX / 2 {
            (self.from, self.next) = (self.next, now);
        }
        let millis = u64::try_from(time.as_millis()).ok()?;
        (time >= MEASURED_MIN).then(|| bytes.saturating_mul(8_000) / millis.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bit_rate_is_that_of_the_last_seconds() {
        let start = Instant::now();
        let at = |seconds: u64, bytes| (start + Duration::from_secs(seconds), bytes);
        let (from, next) = (at(0, 0), at(0, 0));
        let mut meter = Meter { from, next };
        assert_eq!(meter.read(at(1, 1_000)), None, "too early");
        assert_eq!(meter.read(at(2, 2_000)), Some(8_000));
        let faster = (3..=30).map(|now| meter.read(at(now, 2_000 + (now - 2) * 10_000)));
        assert_eq!(faster.last(), Some(Some(80_000)));
        assert_eq!(meter.read(at(31, 5)), None, "another origin counts anew");
        assert_eq!(meter.read(at(33, 2_005)), Some(8_000));
        assert_eq!(meter.read(at(99, 9_000)), None, "nobody looked");
    }
}
