//! The configuration of an origin.

mod apps;
mod events;
pub mod exports;
mod fms_admin;
pub mod limits;
mod record;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::Duration;

use model::{NodeId, OriginId};
use node::config::{Invalid, Validate};
use node::link::Address;
use node::resolve::Entry;
use node::telemetry::{Log, Trace};
use serde::{Deserialize, Serialize};

pub use self::apps::{Apps, Takeover};
pub use self::events::Events;
pub use self::fms_admin::FmsAdmin;
pub use self::record::{Files, Record, Retention, RuleFiles, RuleSettings, Time, Vod};
pub use self::record::{Rules, parse_store};
use crate::limits::Limits;

/// The file that `selvage serve` puts beside its origin's data folder when it has shown the first stream key.
pub const SHOWN: &str = "first-key-shown";

/// Checks that a folder can be used.
pub type TryFolder = fn(&Path) -> std::io::Result<()>;

/// The configuration of one origin. Every key has a default.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The name of this origin, unique in the cluster.
    pub id: String,
    /// The gRPC address for edges and other origins. With port 0, the system chooses a free port.
    pub listen: SocketAddr,
    /// The HTTP address for probes and metrics. With port 0, the system chooses a free port.
    pub http: SocketAddr,
    /// The data folder with the Raft log; by default `selvage-data/ID`. Each origin needs its own. The data folder of `selvage serve`
    /// contains `admin.token`, and the origin's data folder `origin-0`. The Raft log needs at most three and a half times the size of
    /// its state, plus 220 MiB. Files that end in `.damaged` or `.removed-…` may be deleted.
    #[serde(deserialize_with = "node::config::path")]
    pub data: Option<PathBuf>,
    /// This origin's number among the initial members, from 1; by default the number at the end of `id`, plus 1. The
    /// number in an existing Raft log takes precedence.
    pub node: Option<NonZeroU64>,
    /// How the origins form a [cluster](docs/clustering.md).
    pub cluster: Cluster,
    /// How long a stream name stays reserved for a publisher after the connection to its edge is lost.
    #[serde(with = "node::config::duration")]
    pub publish_grace: Duration,
    /// How long a draining origin waits until its streams have moved to other origins.
    #[serde(with = "node::config::duration")]
    pub drain_grace: Duration,
    /// The connections between nodes.
    pub link: node::link::Settings,
    /// Limits for the resources that edges use at this origin.
    pub limits: Limits,
    /// [Recordings](docs/recordings.md) of streams.
    pub record: Record,
    /// [MP4 and FLV files](docs/recordings.md#play-your-own-video-files) that every edge plays.
    pub vod: Vod,
    /// [Applications](docs/scripts.md) with scripts.
    pub apps: Apps,
    /// The [admin port](docs/security.md#the-admin-token), which serves the console, the API and commands.
    pub admin: node::admin::Settings,
    /// The [administration API of Flash Media Server](docs/from-adobe-media-server.md#administration-api).
    pub fms_admin: FmsAdmin,
    /// Optional [metrics](docs/monitoring.md#probes-and-metrics).
    pub metrics: node::metrics::Settings,
    /// The [timeouts](docs/monitoring.md#problems) of problems. Give all nodes the same values.
    pub problems: node::problems::Settings,
    /// The [event webhook](docs/webhooks.md#event-webhook), which receives all events of the cluster.
    pub events: Events,
    /// The [log](docs/monitoring.md#logs) on standard error.
    pub log: Log,
    /// The export of [traces](docs/monitoring.md#traces).
    pub trace: Trace,
}

/// The cluster of an origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Cluster {
    /// The name of the cluster. Origins of clusters with different names ignore each other.
    pub name: String,
    /// The initial members, including this origin, as `number=host:port`. All of them must have the same list. A single
    /// origin needs none.
    pub peers: Vec<String>,
    /// The addresses at which this origin looks for an existing cluster, as `host:port` of each origin. The list may
    /// include this origin and future ones. Without `cluster.peers`, an entry may also be `dns:NAME:PORT`, for all
    /// addresses of a name. An origin that has an empty data folder and is no initial member joins the cluster that it
    /// finds. An initial member creates a cluster only after all of these origins have answered that they are in none.
    pub join: Vec<String>,
    /// The address at which other origins, and edges that do not list this origin, reach it; by default its address in
    /// `cluster.peers`, or else the address at which it listens.
    pub advertise: Option<String>,
    /// The interval of the leader's heartbeats.
    #[serde(with = "node::config::duration")]
    pub heartbeat: Duration,
    /// The election timeout. An election begins after one to two times this long without a heartbeat.
    #[serde(with = "node::config::duration")]
    pub election: Duration,
    /// An edge counts as lost after this time without contact to any origin.
    #[serde(with = "node::config::duration")]
    pub edge_lease: Duration,
    /// An origin exits if a write to its disk hangs for this long and [the other origins can take
    /// over](docs/storage.md#the-disk-is-full-or-fails).
    #[serde(with = "node::config::duration")]
    pub disk_patience: Duration,
    /// The number of Raft log entries between two snapshots of the state.
    pub snapshot_entries: u64,
    /// If an origin starts and finds that it was removed from the cluster, it waits this long, so that the operator can
    /// stop it. Then it sets its old files aside and joins as a new member, if `cluster.join` is set.
    #[serde(with = "node::config::duration")]
    pub rejoin_after: Duration,
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            name: "selvage".into(),
            peers: Vec::new(),
            join: Vec::new(),
            advertise: None,
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(500),
            edge_lease: Duration::from_secs(5),
            disk_patience: Duration::from_secs(10),
            snapshot_entries: 100_000,
            rejoin_after: Duration::from_secs(30),
        }
    }
}

impl Cluster {
    /// The founders with their addresses.
    ///
    /// # Errors
    /// The value of `peers` is invalid.
    pub fn founders(&self) -> Result<BTreeMap<NodeId, Address>, Invalid> {
        let mut founders = BTreeMap::new();
        for peer in &self.peers {
            let parsed = peer.split_once('=').and_then(|(number, address)| {
                let node = NodeId(number.trim().parse().ok()?);
                Some((node, address.trim().parse().ok()?))
            });
            let Some((node, address)) = parsed else {
                let expected = "number=host:port, such as 1=10.0.0.1:9350";
                return Err(Invalid::new("peers", format!("{peer:?}"), expected));
            };
            if founders.insert(node, address).is_some() {
                return Err(Invalid::new("peers", peer, "each number only once"));
            }
        }
        Ok(founders)
    }

    /// The addresses at which to find an existing cluster.
    ///
    /// # Errors
    /// The value of `join` is invalid.
    pub fn to_join(&self) -> Result<Vec<Entry>, Invalid> {
        let entries = self.join.iter();
        entries
            .map(|entry| {
                let expected = "host:port, or dns:NAME:PORT";
                let parsed = entry.trim().parse();
                parsed.map_err(|_| Invalid::new("join", format!("{entry:?}"), expected))
            })
            .collect()
    }

    /// The number that messages carry to identify the cluster.
    #[must_use]
    pub fn id(&self) -> u64 {
        // FNV-1a: it must be the same in every version.
        self.name.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        })
    }
}

impl Validate for Cluster {
    fn validate(&self) -> Result<(), Invalid> {
        if self.name.is_empty() || self.name.len() > 64 || self.name.chars().any(char::is_control) {
            let value = format!("{:?}", self.name);
            return Err(Invalid::new("name", value, "1 to 64 bytes of text"));
        }
        self.founders()?;
        let names = self.to_join()?;
        let mut names = names.iter().filter(|entry| match entry {
            Entry::Name { .. } => true,
            Entry::Fixed(_) => false,
        });
        if !self.peers.is_empty()
            && let Some(name) = names.next()
        {
            // A founder waits for the answers of all origins, and a name does not tell how many
            // there are.
            let expected = "host:port of each origin, because peers is set";
            return Err(Invalid::new(
                "join",
                format!("{:?}", name.to_string()),
                expected,
            ));
        }
        if let Some(advertise) = &self.advertise
            && advertise.parse::<Address>().is_err()
        {
            let value = format!("{advertise:?}");
            return Err(Invalid::new("advertise", value, "host:port"));
        }
        let format = node::config::format_duration;
        if self.heartbeat < Duration::from_millis(10) {
            return Err(Invalid::new(
                "heartbeat",
                format(self.heartbeat),
                "at least 10ms",
            ));
        }
        if self.election < self.heartbeat * 3 || self.election > Duration::from_secs(60) {
            let expected = "at least three heartbeats, and at most 60s";
            return Err(Invalid::new("election", format(self.election), expected));
        }
        if self.edge_lease < Duration::from_secs(2) {
            let expected = "at least 2s: edges report twice a second";
            return Err(Invalid::new(
                "edge_lease",
                format(self.edge_lease),
                expected,
            ));
        }
        if self.disk_patience < Duration::from_secs(1) {
            let expected = "at least 1s, because disks are sometimes slow";
            let value = format(self.disk_patience);
            return Err(Invalid::new("disk_patience", value, expected));
        }
        if self.snapshot_entries == 0 {
            return Err(Invalid::new("snapshot_entries", 0, "at least 1"));
        }
        Ok(())
    }
}

impl Config {
    /// A sentence for each setting that has no effect, or is probably a mistake.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let (admin, files) = (&self.admin, &self.record.files);
        let has_folder =
            files.folder.is_some() || self.record.rules.iter().any(|it| it.files.folder.is_some());
        let at_edges = "at an origin: set it at the edges";
        let all = [
            ("admin.public", admin.public, at_edges),
            ("admin.trace_url", admin.trace_url.is_some(), at_edges),
            (
                "admin.token_file",
                admin.token_file.is_some() && admin.listen.is_none(),
                "without admin.listen",
            ),
            (
                "record.files",
                !has_folder && *files != Files::default(),
                "without record.files.folder",
            ),
        ];
        let ineffective = all.into_iter().filter(|(_, is_so, _)| *is_so);
        ineffective
            .map(|(key, _, why)| format!("{key} has no effect {why}"))
            .chain(admin.warnings())
            .collect()
    }

    /// The folders besides those of the Raft log and the recordings: the key, the path, and how to try it.
    pub fn other_folders(&self) -> Vec<(&'static str, PathBuf, TryFolder)> {
        let (reads, writes): (TryFolder, TryFolder) = (node::check::readable, |it| {
            node::check::writable(it).map(drop)
        });
        let of_rules = self.record.rules.iter();
        let of_rules = of_rules.map(|it| ("record.rules.files.folder", &it.files.folder, writes));
        let all = [
            (
                "vod.folder",
                &self.vod.folder,
                exports::check_playable as TryFolder,
            ),
            ("apps.folder", &self.apps.folder, reads),
            ("record.files.folder", &self.record.files.folder, writes),
        ];
        let all = all.into_iter().chain(of_rules);
        all.filter_map(|(key, folder, check)| Some((key, folder.clone()?, check)))
            .collect()
    }

    /// This origin's configured number. That in an existing log takes precedence.
    #[must_use]
    pub fn number(&self) -> Option<NodeId> {
        let configured = self.node.map(NodeId);
        configured.or_else(|| number_of(&self.id))
    }

    /// The folder of its recordings.
    #[must_use]
    pub fn recordings(&self) -> PathBuf {
        let default = || self.folder().join("recordings");
        self.record.folder.clone().unwrap_or_else(default)
    }

    /// The folder of its log.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        let default = || Path::new(node::secrets::FOLDER).join(&self.id);
        self.data.clone().unwrap_or_else(default)
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            id: "origin-0".into(),
            listen: (Ipv4Addr::UNSPECIFIED, 9350).into(),
            http: (Ipv4Addr::LOCALHOST, 9351).into(),
            data: None,
            node: None,
            cluster: Cluster::default(),
            publish_grace: Duration::from_secs(3),
            drain_grace: Duration::from_secs(20),
            link: node::link::Settings::default(),
            limits: Limits::default(),
            record: Record::default(),
            vod: Vod::default(),
            apps: Apps::default(),
            admin: node::admin::Settings::default(),
            fms_admin: FmsAdmin::default(),
            metrics: node::metrics::Settings::default(),
            problems: node::problems::Settings::default(),
            events: Events::default(),
            log: Log::default(),
            trace: Trace::default(),
        }
    }
}

impl Validate for Config {
    fn validate(&self) -> Result<(), Invalid> {
        if let Err(error) = OriginId::new(&self.id) {
            let expected = format!("a name of up to 64 bytes ({error})");
            return Err(Invalid::new("id", format!("{:?}", self.id), expected));
        }
        self.cluster
            .validate()
            .map_err(|invalid| invalid.within("cluster"))?;
        let founders = self.cluster.founders()?;
        // An origin that is no founder joins.
        let free = founders.is_empty() || !self.cluster.join.is_empty();
        match self.number() {
            Some(number) if free || founders.contains_key(&number) => {}
            Some(number) => {
                let expected = "a number that is among cluster.peers, or cluster.join";
                return Err(Invalid::new("node", number, expected));
            }
            None if free => {}
            None => {
                let expected = "a number from 1, because the id does not end with one";
                return Err(Invalid::new("node", "absent", expected));
            }
        }
        self.limits
            .validate()
            .map_err(|invalid| invalid.within("limits"))?;
        self.record
            .validate()
            .map_err(|invalid| invalid.within("record"))?;
        self.apps
            .validate()
            .map_err(|invalid| invalid.within("apps"))?;
        self.link
            .validate()
            .map_err(|invalid| invalid.within("link"))?;
        self.admin
            .validate()
            .map_err(|invalid| invalid.within("admin"))?;
        self.fms_admin
            .validate()
            .map_err(|invalid| invalid.within("fms_admin"))?;
        self.metrics
            .validate()
            .map_err(|invalid| invalid.within("metrics"))?;
        self.problems
            .validate()
            .map_err(|invalid| invalid.within("problems"))?;
        self.events
            .validate()
            .map_err(|invalid| invalid.within("events"))?;
        self.log
            .validate()
            .map_err(|invalid| invalid.within("log"))?;
        self.trace
            .validate()
            .map_err(|invalid| invalid.within("trace"))
    }
}

impl Validate for Limits {
    fn validate(&self) -> Result<(), Invalid> {
        let counts = [
            ("links", self.links),
            ("streams", self.streams),
            ("publications_per_link", self.publications_per_link),
            ("subscriptions_per_link", self.subscriptions_per_link),
            ("control_per_link", self.control_per_link),
        ];
        for (key, count) in counts {
            if count == 0 {
                return Err(Invalid::new(key, count, "at least 1"));
            }
        }
        if self.publication_credit == 0 {
            return Err(Invalid::new(
                "publication_credit",
                0,
                "at least one byte, such as 4MiB",
            ));
        }
        if self.backlog_total < self.backlog_bytes {
            return Err(Invalid::new(
                "backlog_total",
                node::config::format_bytes(self.backlog_total as u64),
                "at least backlog_bytes",
            ));
        }
        Ok(())
    }
}

/// The number of an origin by its name: `origin-2` is 3.
fn number_of(name: &str) -> Option<NodeId> {
    let digits = name.len() - name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    let ordinal: u64 = name.get(name.len() - digits..)?.parse().ok()?;
    std::num::NonZeroU64::new(ordinal.checked_add(1)?).map(NodeId)
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::config::Sources;

    fn refused(text: &str) -> String {
        Sources::new()
            .text("origin.toml", text)
            .load::<Config>()
            .map(|_| ())
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn every_table_refuses_unknown_keys() {
        assert_eq!(
            node::config::lenient_tables::<Config>(),
            Vec::<String>::new()
        );
    }

    #[test]
    fn the_defaults_are_valid_and_values_are_written_for_people() {
        let text = "id = 'origin-7'\npublish_grace = '250ms'\n[limits]\nbacklog_bytes = '1MiB'\n";
        let config = Sources::new()
            .text("origin.toml", text)
            .load::<Config>()
            .unwrap()
            .value;
        assert_eq!(config.id, "origin-7");
        assert_eq!(config.publish_grace, Duration::from_millis(250));
        assert_eq!(config.limits.backlog_bytes, 1 << 20);
        assert_eq!(config.limits.streams, Limits::default().streams);
    }

    #[test]
    fn peers_and_id_determine_the_founders_and_the_number() {
        let text = "id = 'origin-1'\n[cluster]\npeers = ['1=a:1', '2=b:2', '3=c:3']\n";
        let config = Sources::new()
            .text("origin.toml", text)
            .load::<Config>()
            .unwrap()
            .value;
        assert_eq!(config.number().map(|number| number.0.get()), Some(2));
        assert_eq!(config.cluster.founders().unwrap().len(), 3);
        assert_eq!(config.folder(), PathBuf::from("selvage-data/origin-1"));
        for (wrong, key) in [
            ("[cluster]\npeers = ['a:1']", "cluster.peers"),
            ("[cluster]\npeers = ['1=a:1', '1=b:1']", "cluster.peers"),
            ("node = 7\n[cluster]\npeers = ['1=a:1', '2=b:1']", "node"),
            ("id = 'x'\n[cluster]\npeers = ['1=a:1', '2=b:1']", "node"),
            ("[cluster]\njoin = ['b']", "cluster.join"),
            (
                "[cluster]\npeers = ['1=a:1']\njoin = ['dns:b:1']",
                "cluster.join",
            ),
            ("id = 'origin-1'\n[cluster]\npeers = ['1=a:1']", "node"),
            ("[cluster]\nelection = '200ms'", "cluster.election"),
            ("[cluster]\nedge_lease = '1s'", "cluster.edge_lease"),
            ("[cluster]\ndisk_patience = '0s'", "cluster.disk_patience"),
            ("[cluster]\nname = ''", "cluster.name"),
        ] {
            let text = refused(wrong);
            assert!(text.contains(&format!("`{key}`")), "{wrong}: {text}");
        }
    }

    #[test]
    fn one_configuration_serves_founders_and_joining_origins() {
        let text = "[cluster]\npeers = ['1=a:1']\njoin = ['a:1', 'b:1', 'c:1']\n";
        for id in ["origin-0", "origin-2", "without-number"] {
            let text = format!("id = '{id}'\n{text}");
            let loaded = Sources::new().text("origin.toml", &text).load::<Config>();
            assert_eq!(loaded.unwrap().value.cluster.to_join().unwrap().len(), 3);
        }
        let text = "[cluster]\njoin = ['dns:origins.media.svc:9350']\n";
        Sources::new()
            .text("origin.toml", text)
            .load::<Config>()
            .unwrap();
    }

    #[test]
    fn an_invalid_value_is_refused_with_its_key() {
        assert!(
            refused("id = 'a/b'").contains("`id`"),
            "{}",
            refused("id = 'a/b'")
        );
        let text = "[limits]\nbacklog_total = '1MiB'";
        assert!(
            refused(text).contains("limits.backlog_total"),
            "{}",
            refused(text)
        );
        let text = "[record]\nstore = 'https://key:secret@host/bucket'";
        assert!(refused(text).contains("record.store"), "{}", refused(text));
        assert!(!refused(text).contains("secret"), "{}", refused(text));
        let text = "[limits]\nstreams = 0";
        assert!(
            refused(text).contains("limits.streams"),
            "{}",
            refused(text)
        );
    }

    #[test]
    fn a_name_gives_the_number_behind_its_ordinal() {
        let of = |name| number_of(name).map(|node| node.0.get());
        assert_eq!(of("origin-0"), Some(1));
        assert_eq!(of("media-origin-12"), Some(13));
        assert_eq!(of("origin"), None);
        assert_eq!(of("origin-18446744073709551615"), None);
    }
}
