//! Keeps this edge's copy of the [followed tables](settings::follow), and carries out bans.
//!
//! The edge follows one origin at a time. While no origin answers, the last copy stays valid.

use std::sync::Arc;
use std::time::Duration;

use access::gate::Knowledge;
use fabric::v1::access_client::AccessClient;
use fabric::v1::settings_client::SettingsClient;
use fabric::v1::{AccessBan, AccessChanged, SettingsRows, SettingsWanted};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use ledger::tables::Path;
use model::LogIndex;
use node::failure::Failure;
use node::link::{Address, Backoff, Reconnect};
use node::metrics::Timed;
use node::origins::OriginList;
use node::resolve::Addresses;
use relay::route::preference;
use settings::follow::{Message, Receiver, Row};
use settings::{Tables, position};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::Instant;
use tonic::transport::Channel;
use tracing::{Level, debug};

use crate::admin::status::{Status, ToOrigin};
use edge_access::Gate;
use edge_cluster::link::LinkSetup;

const RECONNECT: Reconnect = Reconnect {
    link: "settings",
    level: Level::DEBUG,
    backoff: Backoff {
        first: Duration::from_millis(50),
        longest: Duration::from_secs(1),
    },
    timeout: Duration::from_secs(3),
};

/// How long an origin may take to carry out a change: the log needs a majority, and the edges confirm the change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(8);

/// How long a change may take to reach this edge. The others have it at about the same time.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the edge stays with an origin that is behind the cluster. All origins are while there is no leader.
const BEHIND_TIMEOUT: Duration = Duration::from_secs(2);

/// See the [module](self).
pub(crate) struct Follower {
    setup: LinkSetup,
    gate: Gate,
    status: Status,
    bans: Mutex<Bans>,
    requests: Mutex<mpsc::Receiver<ToOrigin>>,
    /// The position of the gate's copy.
    entry: watch::Sender<u64>,
}

/// How far the edge has come with the bans.
#[derive(Default)]
struct Bans {
    /// The entry of the newest ban that was carried out.
    newest: LogIndex,
    /// Ends when the clients of all those bans are disconnected.
    enforcing: Option<tokio::task::JoinHandle<()>>,
}

/// A complete copy from an origin.
struct Update {
    tables: Arc<Tables>,
    is_behind: bool,
    is_read_only: bool,
    /// The time by the clock that the ends of bans refer to, in seconds.
    now: u64,
}

type Updates = BoxStream<'static, Result<Update, tonic::Status>>;

type Client = AccessClient<Timed<Channel>>;

impl Follower {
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
            bans: Mutex::default(),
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
                |((client, updates), foreign)| async {
                    let ended = tokio::select! {
                        ended = self.follow(client, updates) => ended,
                        why = foreign => Err(why),
                    };
                    self.gate.set_read_only(false);
                    ended
                },
            )
            .await;
    }

    async fn connect(&self, address: Address) -> Result<(Client, Updates), Failure> {
        let (channel, copy) = (
            self.setup.client.dial(&address).await?,
            self.gate.settings(),
        );
        let have = position(&copy).unwrap_or_default().0;
        let mut client = SettingsClient::new(channel.clone())
            .max_decoding_message_size(fabric::GRPC_MESSAGE_MAX);
        let rows = client.follow(SettingsWanted { have }).await?.into_inner();
        let mut receiver = Receiver::new(copy);
        let update = move |rows| std::future::ready(Ok(receive(&mut receiver, rows)));
        let updates = rows.try_filter_map(update).boxed();
        Ok((AccessClient::new(channel), updates))
    }

    async fn follow(&self, client: Client, mut updates: Updates) -> Result<(), Failure> {
        let mut requests = self.requests.lock().await;
        let mut leave_at = None;
        loop {
            let leave = async {
                match leave_at {
                    Some(time) => tokio::time::sleep_until(time).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                update = updates.try_next() => {
                    let Some(update) = update? else { return Ok(()) };
                    self.gate.set_read_only(update.is_read_only);
                    leave_at = leave_at.or(Some(Instant::now() + BEHIND_TIMEOUT)).filter(|_| update.is_behind);
                    if update.is_behind && position(&update.tables) < position(&self.gate.settings()) {
                        return Err("the origin is behind what this edge knows".into());
                    }
                    self.apply(&update, &mut *self.bans.lock().await);
                }
                () = leave => return Err("the origin is behind the cluster".into()),
                Some(request) = requests.recv() => {
                    node::task::spawn(answer(client.clone(), request, self.entry.subscribe()));
                }
            }
        }
    }

    fn apply(&self, update: &Update, bans: &mut Bans) {
        let is_first = position(&self.gate.settings()).is_none();
        let entry = position(&update.tables).unwrap_or_default().0;
        self.gate.set_settings(update.tables.clone());
        self.entry.send_replace(entry);
        debug!(entry, "the settings are up to date");
        let (done, mut all_done) = mpsc::channel(1);
        for (at, whom, ban) in settings::ban::all(&update.tables) {
            if at <= bans.newest {
                continue;
            }
            bans.newest = at;
            let seconds = ban.until.saturating_sub(update.now);
            let ban = AccessBan {
                whom: whom.to_owned(),
                at: at.0,
                seconds,
                newcomers_only: ban.newcomers_only,
            };
            // A kick from before this edge started is not about its clients.
            let time = Duration::from_secs(seconds);
            self.status.enforce(ban, time, is_first, done.clone());
        }
        let (before, enforced) = (bans.enforcing.take(), self.status.enforced.clone());
        bans.enforcing = Some(node::task::spawn(async move {
            futures_util::future::OptionFuture::from(before).await;
            all_done.recv().await;
            enforced.send_replace(entry);
        }));
        self.gate.learn_keys(match update.is_behind {
            true => Knowledge::Unconfirmed,
            false => Knowledge::Confirmed,
        });
    }
}

fn receive(receiver: &mut Receiver, message: SettingsRows) -> Option<Update> {
    let rows = message.rows.into_iter().map(|row| Row {
        path: Path::new(row.path),
        version: LogIndex(row.version),
        bytes: row.value,
    });
    let tables = receiver.handle(Message {
        is_whole: message.is_whole,
        rows: rows.collect(),
        has_more: message.has_more,
    })?;
    Some(Update {
        tables,
        is_behind: message.is_behind,
        is_read_only: message.is_read_only,
        now: message.now,
    })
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
        let _ = tokio::time::timeout(ARRIVAL_TIMEOUT, is_here).await;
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
