//! Exchanges a stream with an RTMFP group: feeds it into the group, or publishes the group's stream in the cluster.
//!
//! The worker is a member like any other: it has a socket and a certificate of its own, and edges introduce it to the
//! others. The standby of a stream that comes from a group is a member too, and keeps what a lost worker has not published.

mod feed;
mod figures;
mod ingest;
mod membership;
mod pace;
mod past;

use std::net::SocketAddr;
use std::sync::Arc;

use jobs::Rule;
use jobs::wire::{Failure, Role, State};
use node::config::Secret;
use node::task::Boxed;
use tracing::info;

use self::figures::Figures;
use self::ingest::Standby;
pub use self::membership::reachable;
use super::job::{Attempt, Job, Work};
use super::remote;
use edge_config::{Direction, Exchange};
use edge_ingest::Over;

/// The exchanges in the configuration of this edge. Clones are the same.
#[derive(Clone, Default)]
pub struct Exchanges(Arc<[Setup]>);

/// What the attempts of one exchange need. The groupspec is only here, not in the rule.
struct Setup {
    rule: Rule,
    exchange: Exchange,
    /// The edge's address for RTMFP.
    server: SocketAddr,
    /// Lets the edge recognise its own members.
    pass: Arc<Secret>,
    figures: Arc<Figures>,
}

/// The job of one exchange at this edge.
struct Exchanger<'a> {
    job: &'a Job,
    setup: &'a Setup,
    /// Only for a stream that comes from a group. The next attempt takes it.
    standby: Option<Box<Standby<'a>>>,
}

/// Why an attempt has ended.
#[derive(derive_more::From)]
enum Interruption {
    #[from]
    Group(client::Error),
    #[from]
    Cluster(Over),
}

/// A text that only this edge knows, for [`Exchanges::new`].
pub fn make_pass() -> Arc<Secret> {
    let words = client::random_bytes::<16>();
    Arc::new(Secret::new(format!("{:032x}", u128::from_be_bytes(words))))
}

/// Runs the job of an exchange for ever.
pub(super) async fn run(job: &Job) {
    let mut all = job.context.exchanges.0.iter();
    if let Some(setup) = all.find(|it| it.rule == job.rule) {
        let standby = None;
        job.run(&mut Exchanger {
            job,
            setup,
            standby,
        })
        .await;
    }
}

impl Exchanges {
    /// The members connect to `server`, this edge's address for RTMFP, and present `pass`.
    pub fn new(exchanges: Vec<Exchange>, server: SocketAddr, pass: &Arc<Secret>) -> Self {
        let setups = exchanges.into_iter().map(|exchange| {
            let (stream, direction) = (&exchange.stream, exchange.direction.name());
            let group = exchange.spec.id().within(&stream.path()).to_string();
            Setup {
                rule: Rule::exchange(stream, &group, direction, &exchange.name),
                figures: Arc::new(Figures::of(&exchange)),
                exchange,
                server,
                pass: pass.clone(),
            }
        });
        Self(setups.collect())
    }

    pub(super) fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.0.iter().map(|it| &it.rule)
    }
}

impl<'a> Work<'a> for Exchanger<'a> {
    fn attempt(&mut self, resumes: bool) -> Attempt<'a> {
        let (job, setup, standby) = (self.job, self.setup, self.standby.take());
        Box::pin(async move {
            let (stream, direction) = (job.stream.path(), setup.exchange.direction);
            info!(%stream, direction = direction.name(), resumes, "exchanging a stream with a group");
            let _active = setup.figures.activate();
            job.enter(State::Connecting);
            let Err(interruption) = match direction {
                Direction::IntoGroup => feed::run(job, setup, resumes)
                    .await
                    .map_err(Interruption::from),
                Direction::FromGroup => {
                    let standby = standby.unwrap_or_else(|| Box::new(Standby::new(job, setup)));
                    ingest::run(*standby).await
                }
            };
            Err(interruption.into())
        })
    }

    fn wait(&mut self, role: Role) -> Boxed<'_, !> {
        let (job, setup) = (self.job, self.setup);
        Box::pin(async move {
            if role == Role::Reserve || setup.exchange.direction == Direction::IntoGroup {
                self.standby = None;
                return std::future::pending().await;
            }
            let begin = || Box::new(Standby::new(job, setup));
            self.standby.get_or_insert_with(begin).wait().await
        })
    }
}

impl From<Interruption> for Failure {
    fn from(interruption: Interruption) -> Self {
        match interruption {
            Interruption::Group(error) => {
                let why = format!(
                    "this edge as a member of the group: {}",
                    node::failure::chain(&error)
                );
                Self::new(remote::code(&error), &why)
            }
            Interruption::Cluster(over) => over.into(),
        }
    }
}
