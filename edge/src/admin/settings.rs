//! Keeps this edge's copy of the [followed tables](settings::follow), and carries out bans.
//!
//! The edge follows one origin at a time, and renews its [lease](settings::lease) there. While no origin answers, the last copy stays
//! valid for running live streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use access::gate::Knowledge;
use fabric::v1::access_client::AccessClient;
use fabric::v1::settings_client::SettingsClient;
use fabric::v1::{
    AccessBan, AccessChanged, SettingsHolder, SettingsLease, SettingsRows, SettingsWanted,
};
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
use settings::lease::{RENEW_EVERY, RENEW_TIMEOUT};
use settings::{Tables, position};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::Instant;
use tonic::Code;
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

/// The edge tries another origin after so many refused renewals in a row.
const REFUSALS_MAX: u32 = 2;

/// See the [module](self).
pub(crate) struct Follower {
    setup: LinkSetup,
    gate: Gate,
    status: Status,
    bans: Mutex<Bans>,
    requests: Mutex<mpsc::Receiver<ToOrigin>>,
    /// The position of the gate's copy.
    entry: watch::Sender<u64>,
    /// The copy is from an origin that grants leases, so it has the rows about recordings.
    has_all_tables: AtomicBool,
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
    grants_leases: bool,
    /// The time by the clock that the ends of bans refer to, in seconds.
    now: u64,
}

type Updates = BoxStream<'static, Result<Update, tonic::Status>>;

type Client = AccessClient<Timed<Channel>>;

type Connection = (Timed<Channel>, Updates);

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
            has_all_tables: AtomicBool::new(false),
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
                |((channel, updates), foreign): (Connection, _)| async {
                    let (channel, received) = (channel, watch::Sender::default());
                    let ended = tokio::select! {
                        ended = self.follow(AccessClient::new(channel.clone()), updates, &received) => ended,
                        ended = self.renew(channel.clone(), received.subscribe()) => ended,
                        why = foreign => Err(why),
                    };
                    self.gate.set_read_only(false);
                    ended
                },
            )
            .await;
    }

    async fn connect(&self, address: Address) -> Result<Connection, Failure> {
        let (channel, copy) = (
            self.setup.client.dial(&address).await?,
            self.gate.settings(),
        );
        let have = position(&copy).filter(|_| self.has_all_tables.load(Ordering::Relaxed));
        let have = have.unwrap_or_default().0;
        let mut client = SettingsClient::new(channel.clone())
            .max_decoding_message_size(fabric::GRPC_MESSAGE_MAX);
        let rows = client.follow(SettingsWanted { have }).await?.into_inner();
        let mut receiver = Receiver::new(copy);
        let update = move |rows| std::future::ready(Ok(receive(&mut receiver, rows)));
        let updates = rows.try_filter_map(update).boxed();
        Ok((channel, updates))
    }

    /// Renews the lease until the origin fails. `received` is the position that this origin has sent.
    async fn renew(
        &self,
        channel: Timed<Channel>,
        mut received: watch::Receiver<u64>,
    ) -> Result<(), Failure> {
        let (mut client, mut refusals) = (SettingsClient::new(channel), 0);
        while refusals < REFUSALS_MAX {
            let (asked, stance) = (Instant::now(), self.gate.policy().stance());
            let holder = SettingsHolder {
                edge: self.setup.edge.to_string(),
                guarded: stance.guarded.bits().into(),
                unruled: stance.unruled.bits().into(),
            };
            let renewal = async {
                let lease = match client.renew(holder).await {
                    Err(status) if status.code() == Code::Unimplemented => SettingsLease::default(),
                    answer => answer?.into_inner(),
                };
                let _ = received
                    .wait_for(|position| *position >= lease.position)
                    .await;
                Ok::<_, Failure>(lease)
            };
            let renewal = tokio::time::timeout(RENEW_TIMEOUT, renewal).await;
            let lease = renewal.map_err(|_| "the origin does not renew the lease in time")??;
            if lease.position > 0 {
                refusals = 0;
                self.gate
                    .leased_settings()
                    .renew(asked, lease.token_fingerprint);
            } else {
                refusals += 1;
            }
            self.gate.note_contact(asked);
            tokio::time::sleep_until(asked + RENEW_EVERY).await;
        }
        Err("the origin grants no lease".into())
    }

    async fn follow(
        &self,
        client: Client,
        mut updates: Updates,
        received: &watch::Sender<u64>,
    ) -> Result<(), Failure> {
        let mut requests = self.requests.lock().await;
        let mut leave_at = None;
        loop {
            let leave = async { node::clock::sleep_until(leave_at).await };
            tokio::select! {
                update = updates.try_next() => {
                    let Some(update) = update? else { return Ok(()) };
                    self.gate.set_read_only(update.is_read_only);
                    leave_at = leave_at.or(Some(Instant::now() + BEHIND_TIMEOUT)).filter(|_| update.is_behind);
                    if update.is_behind && position(&update.tables) < position(&self.gate.settings()) {
                        return Err("the origin is behind what this edge knows".into());
                    }
                    self.apply(&update, &mut *self.bans.lock().await);
                    received.send_replace(*self.entry.borrow());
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
        self.has_all_tables
            .store(update.grants_leases, Ordering::Relaxed);
        if !update.grants_leases {
            self.gate.leased_settings().end_lease();
        }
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
        grants_leases: message.grants_leases,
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
