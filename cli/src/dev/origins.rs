//! Origins that a signal can kill.
//!
//! Each runs in a thread with a runtime of its own. When that is dropped, the origin ends as a killed process does: at once,
//! without a word to the others. Only its log stays.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use node::failure::chain;
use node::link::{Address, Listener};
use node::process::Failure;
use node::resolve::Entry;
use node::shutdown::Drain;
use origin::log::Folder;
use origin::{Origin, Parts};
use parking_lot::Mutex;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::say;

/// All origins of the cluster.
pub(super) struct Origins {
    members: Vec<Arc<Member>>,
    tasks: JoinSet<Result<(), Failure>>,
}

/// One origin, which may be away for a time.
struct Member {
    id: String,
    address: Address,
    founders: BTreeMap<NodeId, Address>,
    log: PathBuf,
    config: origin::Config,
    drain: Drain,
    /// Kills it while it runs.
    killer: Mutex<Option<oneshot::Sender<()>>>,
}

/// How a run of an origin ended.
enum End {
    Killed,
    Stopped(Result<(), Failure>),
}

/// How long a killed origin is away: long enough to see that the cluster goes on without it.
const AWAY: Duration = Duration::from_secs(5);

impl Origins {
    /// Starts the origins, which keep their logs in folders in `logs`, and run until `drain` starts.
    pub(super) async fn start(
        count: u16,
        (logs, config): (&Path, &origin::Config),
        drain: &Drain,
    ) -> Result<Self, Failure> {
        let ids: Vec<_> = (0..count).map(|index| format!("origin-{index}")).collect();
        // Nobody listens there before the origins start.
        let addresses: Vec<_> = ids.iter().map(|id| node::link::duplex(id).0).collect();
        let numbers = std::iter::successors(Some(NonZeroU64::MIN), |it| it.checked_add(1));
        let founders: BTreeMap<_, _> = numbers.map(NodeId).zip(addresses.clone()).collect();
        let (mut members, mut tasks) = (Vec::new(), JoinSet::new());
        for (id, address) in ids.into_iter().zip(addresses) {
            let member = Arc::new(Member {
                log: logs.join(&id),
                config: config.clone(),
                id,
                address,
                founders: founders.clone(),
                drain: drain.clone(),
                killer: Mutex::default(),
            });
            let ended = member.start().await?;
            tasks.spawn(node::task::boxed(keep(member.clone(), ended)));
            members.push(member);
        }
        Ok(Self { members, tasks })
    }

    /// Their addresses, for edges.
    pub(super) fn addresses(&self) -> Vec<Entry> {
        let addresses = self.members.iter().map(|member| member.address.clone());
        addresses.map(Entry::from).collect()
    }

    /// Each SIGUSR1 from now on kills one running origin. The origins take turns.
    pub(super) fn kill_at_signals(&self) -> std::io::Result<()> {
        let mut signals = signal(SignalKind::user_defined1())?;
        let count = self.members.len();
        let mut turns = self.members.clone().into_iter().cycle();
        node::task::spawn(async move {
            while signals.recv().await.is_some() {
                turns.by_ref().take(count).find(|member| member.kill());
            }
        });
        Ok(())
    }

    /// Resolves when all have ended.
    pub(super) async fn end(mut self) -> Result<(), Failure> {
        while let Some(ended) = self.tasks.join_next().await {
            ended??;
        }
        Ok(())
    }
}

/// Starts an origin again whenever it was killed.
async fn keep(member: Arc<Member>, mut ended: oneshot::Receiver<End>) -> Result<(), Failure> {
    loop {
        if let End::Stopped(result) = ended.await? {
            return result;
        }
        say(&format!(
            "selvage: {} was killed; it returns in {AWAY:?}",
            member.id
        ));
        ended = loop {
            tokio::select! {
                () = tokio::time::sleep(AWAY) => {}
                () = member.drain.draining() => return Ok(()),
            }
            match member.start().await {
                Ok(ended) => break ended,
                Err(error) => say(&format!(
                    "selvage: {} does not return: {}",
                    member.id,
                    chain(&*error)
                )),
            }
        };
        say(&format!("selvage: {} is back", member.id));
    }
}

impl Member {
    fn kill(&self) -> bool {
        let mut killer = self.killer.lock();
        killer.take().is_some_and(|killer| killer.send(()).is_ok())
    }

    /// Starts it in a new thread. Resolves when it is built; the result tells how it ended.
    async fn start(self: &Arc<Self>) -> Result<oneshot::Receiver<End>, Failure> {
        let (killer, killed) = oneshot::channel();
        let (report, built) = oneshot::channel();
        let (sender, ended) = oneshot::channel();
        let member = self.clone();
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let end = match runtime {
                Ok(runtime) => runtime.block_on(member.run(report, killed)),
                Err(error) => End::Stopped(Err(error.into())),
            };
            // The runtime has been dropped, and all tasks of the origin with it.
            let _ = sender.send(end);
        };
        std::thread::Builder::new()
            .name(self.id.clone())
            .spawn(run)?;
        built.await??;
        *self.killer.lock() = Some(killer);
        Ok(ended)
    }

    async fn run(
        &self,
        report: oneshot::Sender<Result<(), Failure>>,
        killed: oneshot::Receiver<()>,
    ) -> End {
        let origin = match self.build() {
            Ok(origin) => origin,
            Err(error) => {
                let _ = report.send(Err(error));
                return End::Killed;
            }
        };
        let _ = report.send(Ok(()));
        tokio::select! {
            ended = origin.run(self.drain.clone()) => End::Stopped(ended.map_err(Failure::from)),
            Ok(()) = killed => End::Killed,
        }
    }

    fn build(&self) -> Result<Origin, Failure> {
        let Address::Duplex(pipe) = &self.address else {
            return Err("the address is not in this process".into());
        };
        let parts = Parts {
            listener: Listener::duplex(pipe.listen()),
            founders: self.founders.clone(),
            join: Vec::new(),
            disk: Box::new(Folder::open(&self.log)?),
        };
        let config = origin::Config {
            id: self.id.clone(),
            data: Some(self.log.clone()),
            ..self.config.clone()
        };
        Ok(Origin::compose(config, parts)?)
    }
}
