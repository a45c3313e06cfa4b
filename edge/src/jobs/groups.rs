//! The cluster as a member of RTMFP groups: it feeds streams into them, and publishes streams of them.
//!
//! Every edge is configured with the same exchanges. One edge has the lease of each. Edges queue for it with a claim
//! ([`Places::turn`]), which also excludes edges of releases without leases. The edge with the lease is a member like
//! any other: it has a socket and a certificate of its own, and edges introduce it to the others.
//!
//! The next edge for a stream that comes from a group is a member already, and keeps what the lost one cannot publish. A
//! second turn in the log decides which edge is the next one, so that the others need not receive the stream.

mod feed;
mod figures;
mod ingest;
mod membership;
mod pace;
mod past;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node::config::Secret;
use node::lease::{Leases, Validity};
use node::shutdown::Drain;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

pub(crate) use self::figures::Exchanges;
use self::figures::Figures;
use self::ingest::Standby;
use self::membership::Membership;
pub(crate) use self::membership::reachable;
use crate::access::{Places, Turn};
use crate::config::{Direction, Exchange};
use crate::egress::Readers;
use crate::ingest::{Ingests, Over};

/// What exchanges need of their edge.
#[derive(Clone)]
pub(crate) struct Setup {
    /// The edge's address for RTMFP.
    pub(crate) server: SocketAddr,
    /// Lets the edge recognise its own members.
    pub(crate) pass: Arc<Secret>,
    pub(crate) places: Places,
    pub(crate) leases: Leases,
    pub(crate) readers: Readers,
    pub(crate) ingests: Ingests,
    /// Shown to operators.
    pub(crate) shown: Exchanges,
}

/// Why an exchange is interrupted.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Group(#[from] client::Error),
    #[error(transparent)]
    Cluster(#[from] Over),
}

/// Pause before an exchange that has failed is tried again. Meanwhile another edge can have the turn.
const PAUSE: Duration = Duration::from_secs(1);

/// The longest of these pauses, each of which is twice as long as the one before.
const PAUSE_MAX: Duration = Duration::from_secs(16);

/// The pauses between attempts.
struct Pauses(Duration);

impl Default for Pauses {
    fn default() -> Self {
        Self(PAUSE)
    }
}

impl Pauses {
    /// Waits after an attempt that began then.
    async fn wait(&mut self, began: Instant) {
        if began.elapsed() > PAUSE_MAX {
            self.0 = PAUSE;
        }
        sleep(self.0).await;
        self.0 = PAUSE_MAX.min(2 * self.0);
    }
}

/// A text that only this edge knows, for [`Setup::pass`].
pub(crate) fn make_pass() -> Arc<Secret> {
    let words = client::random_bytes::<16>();
    Arc::new(Secret::new(format!("{:032x}", u128::from_be_bytes(words))))
}

/// Does everything until the edge drains.
pub(crate) async fn run(exchanges: Vec<Exchange>, setup: Setup, drain: Drain) {
    let mut tasks = JoinSet::new();
    let mut shown = Vec::new();
    for exchange in exchanges {
        let figures = Arc::new(Figures::of(&exchange));
        shown.push(figures.clone());
        tasks.spawn(node::task::boxed(keep(exchange, setup.clone(), figures)));
    }
    setup.shown.set(shown);
    drain.draining().await;
    // The next edges have the turns at once.
    tasks.shutdown().await;
    setup.leases.until_released().await;
}

/// Does one exchange whenever it is this edge's turn.
async fn keep(exchange: Exchange, setup: Setup, figures: Arc<Figures>) {
    let (stream, direction) = (exchange.stream.path(), exchange.direction.name());
    // A stream that comes from a group cannot go into it, whatever other edges are configured with.
    let what = exchange.spec.id().within(&stream).to_string();
    let token = Bytes::from(format!("{direction} {}", exchange.name));
    let token = token.slice(..token.len().min(ledger::limits::TOKEN_BYTES_MAX));
    let (mut pauses, mut is_told) = (Pauses::default(), false);
    loop {
        let taken = match exchange.direction {
            Direction::IntoGroup => {
                let turn = setup.places.turn(&what, token.clone()).await;
                turn.map(|turn| (turn, Role::Feeder))
            }
            Direction::FromGroup => {
                let next = exchange.spec.id().within(&format!("{stream} next"));
                let names = [what.as_str(), &next.to_string()];
                take_over(&exchange, &setup, &figures, names, &token).await
            }
        };
        let Some((mut turn, role)) = taken else {
            if !std::mem::replace(&mut is_told, true) {
                info!(
                    %stream,
                    direction,
                    "not standing by for an exchange with a group: another edge has it configured in another way, or \
                     enough edges stand by"
                );
            }
            sleep(PAUSE_MAX).await;
            continue;
        };
        let follows = turn.follows;
        let began = Instant::now();
        let lease = setup.leases.acquire(format!("group {what}"));
        let under_lease = async {
            lease.until(Validity::is_usable).await;
            info!(%stream, direction, follows, "exchanging a stream with a group");
            figures.set_active(true);
            tokio::select! {
                biased;
                _ = lease.until(|validity| !validity.is_usable()) => {
                    warn!(%stream, direction, "the exchange with a group stops: its lease is not confirmed");
                }
                error = work(&exchange, &setup, (role, follows), &figures) => {
                    let error = node::failure::chain(&error);
                    warn!(%stream, direction, error, "the exchange with a group is interrupted");
                }
            }
        };
        tokio::select! {
            () = under_lease => {}
            () = turn.lost() => info!(%stream, direction, "another edge exchanges the stream with the group"),
        }
        figures.set_active(false);
        drop((lease, turn));
        pauses.wait(began).await;
    }
}

/// What an edge has when it gets the turn.
enum Role {
    Feeder,
    Publisher(Box<Standby>),
}

/// Waits until this edge is the next one, and then for the turn. Meanwhile it follows the stream. `None` as for
/// [`Places::turn`].
async fn take_over(
    exchange: &Exchange,
    setup: &Setup,
    figures: &Arc<Figures>,
    [what, next]: [&str; 2],
    token: &Bytes,
) -> Option<(Turn, Role)> {
    loop {
        let mut next = setup.places.turn(next, token.clone()).await?;
        let mut standby = Box::new(Standby::new(exchange, setup));
        let turn = tokio::select! {
            turn = setup.places.turn(what, token.clone()) => turn?,
            never = standby.wait(exchange, setup, figures) => match never {},
            // Another edge is the next one.
            () = next.lost() => continue,
        };
        return Some((turn, Role::Publisher(standby)));
    }
}

/// Exchanges a stream until that fails.
async fn work(
    exchange: &Exchange,
    setup: &Setup,
    (role, follows): (Role, bool),
    figures: &Arc<Figures>,
) -> Failure {
    let done = async {
        match role {
            Role::Feeder => {
                // The stream arrives while this edge joins.
                let reader = feed::read(exchange, &setup.readers, follows);
                let mut member = Membership::begin(exchange, setup, figures.clone()).await?;
                Ok(feed::run(exchange, &mut member, reader, &setup.readers).await?)
            }
            Role::Publisher(standby) => ingest::run(exchange, setup, figures, *standby).await,
        }
    };
    match done.await {
        Ok(never) => match never {},
        Err(error) => error,
    }
}
