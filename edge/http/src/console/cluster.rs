//! What is live in the whole cluster, from its origins.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use fabric::v1::cluster_client::ClusterClient;
use fabric::v1::{Audience, ClusterStatus, Load, StatusRequest};
use model::{FourCc, StreamKey};
use node::origins::{OriginList, ask_all};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Asks all origins, once for all visitors.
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
    pub(super) role: &'static str,
    /// Whether it has answered this edge.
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
const PATIENCE: Duration = Duration::from_secs(1);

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

    /// Asks all origins at once.
    async fn ask(&self) -> Vec<ClusterStatus> {
        let answers = ask_all(self.origins.all(), PATIENCE, |origin| {
            let mut client =
                ClusterClient::new(origin).max_decoding_message_size(fabric::GRPC_MESSAGE_MAX);
            let request = StatusRequest {
                live: true,
                ..StatusRequest::default()
            };
            node::task::boxed(async move { Ok(client.status(request).await?.into_inner()) })
        });
        answers.await.into_iter().flat_map(|(_, it)| it).collect()
    }
}

impl Cluster {
    /// Each origin knows all members, its own streams, and the edges that are linked to it.
    fn of(answers: Vec<ClusterStatus>) -> Self {
        let mut cluster = Self::default();
        let newest = answers
            .iter()
            .filter(|it| !it.blank && !it.removed)
            .max_by_key(|it| (it.leader != 0, it.term, it.applied));
        if let Some(newest) = newest {
            let origins = newest.members.iter().map(|member| Origin {
                name: member.name.clone(),
                role: match (member.node == newest.leader, member.voter) {
                    (true, _) => "leader",
                    (false, true) => "voter",
                    (false, false) => "learner",
                },
                answers: answers.iter().any(|it| it.name == member.name),
            });
            cluster.origins = origins.collect();
            cluster.origins.sort_by(|a, b| a.name.cmp(&b.name));
        }
        for answer in answers {
            for stream in answer.streams {
                let Ok(key) = fabric::convert::key(stream.key, "LiveStream.key") else {
                    continue;
                };
                let codecs = stream.codecs.iter().map(|it| FourCc(it.to_be_bytes()));
                let live = Live {
                    edge: stream.edge,
                    origin: answer.name.clone(),
                    codecs: codecs.collect(),
                    viewers: 0,
                    bitrate: None,
                    bytes: stream.bytes,
                };
                cluster.streams.insert(key, live);
            }
            for edge in answer.edges {
                cluster
                    .edges
                    .insert(edge.name, edge.load.unwrap_or_default());
            }
        }
        for load in cluster.edges.values() {
            for Audience { key, viewers } in &load.audience {
                let key = fabric::convert::key(key.clone(), "Audience.key").ok();
                if let Some(live) = key.and_then(|key| cluster.streams.get_mut(&key)) {
                    live.viewers += viewers;
                }
            }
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

    #[test]
    fn answers_of_several_origins_make_one_cluster() {
        let key = fabric::v1::StreamKey {
            vhost: "_defaultVhost_".into(),
            app: "live".into(),
            instance: "_definst_".into(),
            name: "a".into(),
        };
        let member = |node, name: &str| fabric::v1::Member {
            node,
            name: name.into(),
            voter: true,
            ..Default::default()
        };
        let answer = |name: &str, leader| ClusterStatus {
            name: name.into(),
            leader,
            term: leader,
            members: vec![member(1, "one"), member(2, "two"), member(3, "three")],
            ..ClusterStatus::default()
        };
        let audience = vec![Audience {
            key: Some(key.clone()),
            viewers: 3,
        }];
        let edge = |name: &str| fabric::v1::LiveEdge {
            name: name.into(),
            load: Some(Load {
                audience: audience.clone(),
                ..Load::default()
            }),
        };
        let carries = ClusterStatus {
            streams: vec![fabric::v1::LiveStream {
                key: Some(key),
                edge: "edge-0".into(),
                bytes: 5,
                codecs: vec![u32::from_be_bytes(*b"avc1")],
            }],
            edges: vec![edge("edge-0"), edge("edge-1")],
            ..answer("one", 1)
        };
        let follows = ClusterStatus {
            edges: vec![edge("edge-1")],
            ..answer("two", 2)
        };
        let cluster = Cluster::of(vec![carries, follows]);
        let origins = cluster.origins.iter();
        let origins: Vec<_> = origins
            .map(|it| (it.name.as_str(), it.role, it.answers))
            .collect();
        assert_eq!(
            origins,
            [
                ("one", "voter", true),
                ("three", "voter", false),
                ("two", "leader", true)
            ]
        );
        let (name, live) = cluster.streams.first_key_value().unwrap();
        assert_eq!(name.path(), "live/a");
        assert_eq!((live.viewers, live.origin.as_str()), (6, "one"));
        assert_eq!(live.codecs, [FourCc(*b"avc1")]);
    }
}
