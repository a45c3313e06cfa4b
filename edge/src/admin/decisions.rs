//! Decisions of operators that hold at all edges: keys and bans. The origins have them.
//!
//! The edge follows one origin at a time. Its last decisions stay in force while no origin answers.

use std::collections::HashSet;
use std::time::Duration;

use access::gate::Knowledge;
use access::issued::{Hash, IssuedKey};
use access::{Pattern, Verb};
use fabric::v1::access_client::AccessClient;
use fabric::v1::{AccessChanged, AccessKey, AccessState, AccessWatch};
use node::failure::Failure;
use node::link::{Address, Backoff, Reconnect};
use node::metrics::Timed;
use node::origins::OriginList;
use node::resolve::Addresses;
use relay::route::preference;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::Instant;
use tonic::Streaming;
use tonic::transport::Channel;
use tracing::{Level, debug, warn};

use crate::admin::status::{Status, ToOrigin};
use edge_access::Gate;
use edge_cluster::link::LinkSetup;

const RECONNECT: Reconnect = Reconnect {
    link: "keys and bans",
    level: Level::DEBUG,
    backoff: Backoff {
        first: Duration::from_millis(50),
        longest: Duration::from_secs(1),
    },
    timeout: Duration::from_secs(3),
};

/// How long an origin may take to carry out a change: the log needs a majority, and the edges confirm the change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(8);

/// How long a change may take until it is in force at this edge. The others have it at about the same time.
const HERE_PATIENCE: Duration = Duration::from_secs(1);

/// How long the edge stays with an origin that is behind the cluster: all are while there is no leader.
const BEHIND_PATIENCE: Duration = Duration::from_secs(2);

/// Follows the decisions.
pub(crate) struct Decisions {
    setup: LinkSetup,
    gate: Gate,
    status: Status,
    /// What is known, by its newest entry of the log.
    known: Mutex<Known>,
    requests: Mutex<mpsc::Receiver<ToOrigin>>,
    /// The newest entry whose keys and bans are in force.
    entry: watch::Sender<u64>,
}

/// What is known.
#[derive(Default)]
struct Known {
    /// The newest entry that changed keys or bans; `None` before the first answer.
    changed: Option<u64>,
    /// The newest ban that was carried out.
    ban: u64,
    /// Ends when the last change is carried out.
    enforcing: Option<tokio::task::JoinHandle<()>>,
}

type Client = AccessClient<Timed<Channel>>;

impl Decisions {
    pub(crate) fn new(
        setup: LinkSetup,
        gate: Gate,
        status: Status,
        requests: mpsc::Receiver<ToOrigin>,
    ) -> Self {
        Self {
            setup,
            gate,
            status,
            known: Mutex::default(),
            requests: Mutex::new(requests),
            entry: watch::Sender::default(),
        }
    }

    /// Follows one of the origins at these addresses.
    pub(crate) async fn run(self, addresses: watch::Receiver<Addresses>) {
        OriginList::new(self.setup.client.clone(), addresses)
            .follow_one(
                RECONNECT,
                |address| preference(self.setup.edge.as_str(), &address.to_string()),
                |address| async {
                    let foreign = self.setup.origins.following().until_foreign(&address);
                    Ok((self.connect(address).await?, foreign))
                },
                |((client, states), foreign)| async {
                    let ended = tokio::select! {
                        ended = self.follow(client, states) => ended,
                        why = foreign => Err(why),
                    };
                    self.gate.set_read_only(false);
                    ended
                },
            )
            .await;
    }

    async fn connect(&self, address: Address) -> Result<(Client, Streaming<AccessState>), Failure> {
        let channel = self.setup.client.dial(&address).await?;
        let mut client =
            AccessClient::new(channel).max_decoding_message_size(fabric::GRPC_MESSAGE_MAX);
        let have = self.known.lock().await.changed.unwrap_or_default();
        let states = client.watch(AccessWatch { have }).await?;
        Ok((client, states.into_inner()))
    }

    async fn follow(
        &self,
        client: Client,
        mut states: Streaming<AccessState>,
    ) -> Result<(), Failure> {
        let mut requests = self.requests.lock().await;
        let mut whole = None;
        let mut leave_at = None;
        loop {
            let leave = async {
                match leave_at {
                    Some(time) => tokio::time::sleep_until(time).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                state = states.message() => match state? {
                    Some(state) => {
                        self.gate.set_read_only(state.read_only);
                        leave_at = state.behind.then(|| Instant::now() + BEHIND_PATIENCE);
                        let mut known = self.known.lock().await;
                        let is_older = known.changed.is_some_and(|known| state.changed < known);
                        if state.behind && is_older {
                            return Err("the origin is behind what this edge knows".into());
                        }
                        self.handle(state, &mut known, &mut whole);
                    }
                    None => return Ok(()),
                },
                () = leave => return Err("the origin is behind the cluster".into()),
                Some(request) = requests.recv() => {
                    node::task::spawn(answer(client.clone(), request, self.entry.subscribe()));
                }
            }
        }
    }

    /// Takes over a state, or a change of it. `whole` has the names of its keys while a whole state arrives.
    fn handle(&self, state: AccessState, known: &mut Known, whole: &mut Option<HashSet<String>>) {
        if state.whole {
            *whole = Some(HashSet::new());
        }
        let mut keys = Vec::with_capacity(state.keys.len());
        for key in state.keys {
            if let Some(whole) = whole {
                whole.insert(key.name.clone());
            }
            match issued(key) {
                Ok(key) => keys.push(key),
                Err(name) => warn!(
                    name,
                    "this release does not know such a key: it is not valid here"
                ),
            }
        }
        let mut revoked = state.revoked;
        self.gate.change_issued(|issued| {
            if let (false, Some(names)) = (state.more, whole.as_ref()) {
                let missing = issued.names().filter(|name| !names.contains(*name));
                revoked.extend(missing.map(str::to_owned));
            }
            let mut is_less = false;
            for name in &revoked {
                is_less |= issued.revoke(name);
            }
            for key in keys {
                is_less |= issued.insert(key);
            }
            is_less
        });
        if state.more {
            // If the rest does not arrive, everything is sent again.
            known.changed = known.changed.map(|_| 0);
            return;
        }
        *whole = None;
        let is_first = known.changed.replace(state.changed).is_none();
        self.entry.send_replace(state.changed);
        debug!(entry = state.changed, "keys and bans are up to date");
        let mut bans = state.bans;
        bans.sort_by_key(|ban| ban.at);
        let (done, mut all_done) = mpsc::channel(1);
        for ban in bans {
            if ban.at <= known.ban {
                continue;
            }
            known.ban = ban.at;
            let time = Duration::from_secs(ban.seconds);
            // Clients that were there before this edge started are not here.
            self.status.enforce(ban, time, is_first, done.clone());
        }
        let (before, enforced, entry) = (
            known.enforcing.take(),
            self.status.enforced.clone(),
            state.changed,
        );
        known.enforcing = Some(node::task::spawn(async move {
            futures_util::future::OptionFuture::from(before).await;
            all_done.recv().await;
            enforced.send_replace(entry);
        }));
        self.gate.learn_keys(match state.behind {
            true => Knowledge::Unconfirmed,
            false => Knowledge::Confirmed,
        });
    }
}

/// Passes an operator's request to the origin.
async fn answer(mut client: Client, request: ToOrigin, mut entry: watch::Receiver<u64>) {
    let change = async {
        let AccessChanged {
            changed,
            unconfirmed,
        } = client.change(request.change).await?.into_inner();
        // An operator who has a new key can use it at this edge.
        let is_here = entry.wait_for(|entry| *entry >= changed);
        let _ = tokio::time::timeout(HERE_PATIENCE, is_here).await;
        Ok(unconfirmed)
    };
    let late = |_| {
        Err(api::Error::Unavailable(
            "the origins do not answer in time".into(),
        ))
    };
    let answer = tokio::time::timeout(CHANGE_TIMEOUT, change).await;
    let _ = request.reply.send(answer.unwrap_or_else(late));
}

/// Reads a key. The error is its name.
fn issued(key: AccessKey) -> Result<IssuedKey, String> {
    let hash = |bytes: &[u8]| Hash::try_from(bytes).ok();
    let seconds = Duration::from_secs;
    let bits = [
        (1, Verb::Publish),
        (2, Verb::Play),
        (4, Verb::Read),
        (8, Verb::Write),
        (16, Verb::Peer),
        (32, Verb::Increment),
        (64, Verb::Append),
        (128, Verb::Presence),
    ];
    let may = bits.into_iter().filter(|(bit, _)| key.may & bit != 0);
    let on = match key.on.as_str() {
        "" => Ok(Pattern::everything()),
        on => on.parse(),
    };
    let (Some(secret), Ok(on)) = (hash(&key.hash), on) else {
        return Err(key.name);
    };
    let until = key.until.map(seconds);
    let former_until = seconds(key.former_until);
    let former = hash(&key.former).map(|former| {
        let until = until.map_or(former_until, |until| until.min(former_until));
        (former, Some(until))
    });
    Ok(IssuedKey {
        may: may.map(|(_, verb)| verb).collect(),
        on,
        public: Some(key.public).filter(|public| !public.is_empty()),
        secrets: std::iter::once((secret, until)).chain(former).collect(),
        at_once: Some(key.at_once).filter(|most| *most > 0),
        name: key.name,
    })
}
