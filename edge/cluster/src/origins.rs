//! What an edge knows of the origins: their addresses, which of them are linked, and why others are not.
//!
//! One task drives [`relay::members::Members`], and publishes the addresses that all kinds of links use.

mod detours;
mod logs;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use fabric::v1::{self, cluster_client::ClusterClient};
use futures_util::stream::{self, BoxStream};
use model::OriginId;
use node::clock::now;
use node::failure::{Failure, chain};
use node::link::{Address, ClientTls, Settings};
use node::origins::{Client, Origin};
use node::resolve::{Addresses, Entry};
use parking_lot::{Mutex, MutexGuard};
use relay::logs::Logs;
use relay::members::{Members, Probe, Report};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tracing::{debug, info};

pub use self::logs::Following;
use node::clock::sleep_until;

/// How long a probe may take.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// How often the origins that get reports are listed while their addresses stay the same.
const LIST_EVERY: Duration = Duration::from_secs(1);

/// The last error at each address or DNS name that has no link.
pub type Problems = BTreeMap<String, String>;

/// See the [module](self). Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Origins(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    members: Mutex<Members<Address>>,
    /// Wakes the task after a change of `members`.
    changed: Notify,
    addresses: watch::Sender<Addresses>,
    problems: watch::Sender<Problems>,
    following: Following,
    absent_at_start: OnceLock<usize>,
}

/// How origins are dialled.
#[derive(Clone)]
struct Dialler {
    settings: Settings,
    tls: Option<ClientTls>,
}

/// A media link that is up, until this is dropped.
pub struct Linked {
    origins: Origins,
    address: Address,
}

impl Origins {
    /// Follows the configured entries and the members of the cluster, until the receivers of the addresses
    /// are dropped. Links that are made with `settings` take detours from then on.
    pub fn follow(
        entries: Vec<Entry>,
        settings: &mut Settings,
        tls: Option<ClientTls>,
    ) -> (Self, watch::Receiver<Addresses>) {
        let origins = Self::default();
        let addresses = origins.0.addresses.subscribe();
        let direct = Dialler {
            settings: settings.clone(),
            tls,
        };
        settings.detour = Some(detours::of(origins.clone(), direct.clone()));
        let dialler = Dialler {
            settings: settings.clone(),
            ..direct
        };
        let told = origins.clone();
        let mut configured = node::resolve::follow(
            entries,
            &node::resolve::Settings::default(),
            move |entry, error| told.set_problem(entry, error.map(ToString::to_string)),
        );
        origins.configure(&mut configured);
        node::task::spawn(origins.clone().run(configured, dialler));
        (origins, addresses)
    }

    /// An origin has greeted on the media link to this address.
    pub(crate) fn link_up(&self, address: &Address, name: OriginId) -> Linked {
        self.set_problem(address, None);
        self.change(|members, now| members.handle_link_up(address.clone(), name, now));
        Linked {
            origins: self.clone(),
            address: address.clone(),
        }
    }

    /// The origin at an address reports the members.
    ///
    /// # Errors
    /// The origin has another Raft log than this edge follows.
    pub(crate) fn handle_members(
        &self,
        address: &Address,
        origin: &OriginId,
        report: &v1::Members,
    ) -> Result<(), Failure> {
        let log = logs::read(report);
        let members = log.members.iter();
        let members = members.filter_map(|(name, at)| Some((name.clone(), at.clone()?)));
        let report = Report {
            cluster: report.cluster,
            index: report.index,
            members: members.collect(),
        };
        self.change_logs(|logs| logs.handle_report(address.clone(), origin.clone(), log));
        if self.0.following.is_foreign(address) {
            return Err(logs::FOREIGN.into());
        }
        self.change(|members, now| members.handle_report(report, now));
        Ok(())
    }

    /// No origin with a Raft log answers at this address.
    pub(crate) fn handle_silence(&self, address: &Address) {
        self.change_logs(|logs| logs.handle_silence(address));
    }

    /// The origins at this many addresses were absent when the edge checked its name.
    pub(crate) fn set_absent_at_start(&self, count: usize) {
        let _ = self.0.absent_at_start.set(count);
    }

    pub(crate) fn absent_at_start(&self) -> usize {
        self.0.absent_at_start.get().copied().unwrap_or_default()
    }

    /// The Raft log that this edge follows.
    pub fn following(&self) -> &Following {
        &self.0.following
    }

    fn change_logs(&self, change: impl FnOnce(&mut Logs<Address>)) {
        if self.0.following.change(change) {
            self.members().handle_other_log();
        }
    }

    /// Records why an address or a DNS name leads to no origin, or that it does.
    pub(crate) fn set_problem(&self, place: &impl Display, problem: Option<String>) {
        let place = place.to_string();
        self.0.problems.send_if_modified(|problems| match problem {
            Some(problem) => problems.insert(place, problem.clone()) != Some(problem),
            None => problems.remove(&place).is_some(),
        });
    }

    pub fn problems(&self) -> watch::Receiver<Problems> {
        self.0.problems.subscribe()
    }

    /// The origins that get this edge's reports, again and again: those at `addresses`, and those that a resolver has forgotten
    /// while their media link works. Origins with another Raft log are left out.
    pub fn for_reports(
        &self,
        client: Client,
        mut addresses: watch::Receiver<Addresses>,
    ) -> BoxStream<'static, Vec<Origin>> {
        addresses.mark_changed();
        let list =
            async |(this, client, mut addresses): (Self, Client, watch::Receiver<Addresses>)| {
                tokio::select! {
                    Ok(()) = addresses.changed() => {}
                    () = tokio::time::sleep(LIST_EVERY) => {}
                }
                let mut all = (**addresses.borrow()).clone();
                all.extend(this.members().linked().map(|(at, _)| at.clone()));
                all.retain(|at| !this.following().is_foreign(at));
                let origins = all.iter().map(|at| client.origin(at)).collect();
                Some((origins, (this, client, addresses)))
            };
        Box::pin(stream::unfold((self.clone(), client, addresses), list))
    }

    /// See [`Members::origins`].
    pub fn known(&self) -> BTreeMap<String, bool> {
        self.members().origins()
    }

    async fn run(self, mut configured: watch::Receiver<Addresses>, dialler: Dialler) {
        let mut probes = JoinSet::new();
        loop {
            while let Some(probe) = { self.members().poll_probe(now()) } {
                let (origins, dialler) = (self.clone(), dialler.clone());
                probes.spawn(node::task::boxed(origins.probe(dialler, probe)));
            }
            let deadline = self.members().deadline();
            tokio::select! {
                Ok(()) = configured.changed() => self.configure(&mut configured),
                () = self.0.changed.notified() => {}
                () = sleep_until(deadline) => {}
                Some(_) = probes.join_next() => {}
                () = self.0.addresses.closed() => return,
            }
        }
    }

    fn configure(&self, configured: &mut watch::Receiver<Addresses>) {
        let addresses = (**configured.borrow_and_update()).clone();
        self.change(|members, now| members.handle_configured(addresses, now));
    }

    async fn probe(self, dialler: Dialler, probe: Probe<Address>) {
        let (origin, address) = (&probe.name, &probe.address);
        match dialler.status(address).await {
            Ok(status) if status.name == origin.as_str() && status.cluster == probe.cluster => {
                info!(%origin, %address, "found a member of the cluster that is not configured");
                self.change(|members, now| members.handle_found(probe, now));
            }
            Ok(_) => debug!(%origin, %address, "another origin answers at a member's address"),
            Err(error) => {
                debug!(%origin, %address, error = chain(&*error), "cannot reach a member");
            }
        }
    }

    /// Changes the machine, and publishes its addresses.
    fn change(&self, change: impl FnOnce(&mut Members<Address>, Instant)) {
        let mut members = self.members();
        change(&mut members, now());
        let new = members.addresses();
        let following = &self.0.following;
        following.change(|logs| logs.retain_foreign(|at| new.contains(at)));
        self.0.addresses.send_if_modified(|addresses| {
            for gone in addresses.difference(&new) {
                self.set_problem(gone, None);
            }
            let is_changed = **addresses != new;
            *addresses = Arc::new(new);
            is_changed
        });
        self.0.changed.notify_one();
    }

    fn members(&self) -> MutexGuard<'_, Members<Address>> {
        self.0.members.lock()
    }
}

impl Linked {
    /// Resolves when the address was learned and is not needed any more. A removed origin that is still
    /// running keeps its links open.
    pub async fn forgotten(&self) {
        let mut addresses = self.origins.0.addresses.subscribe();
        if !self.origins.members().is_learned(&self.address) {
            return std::future::pending().await;
        }
        // `self` holds the sender.
        let _ = addresses.wait_for(|all| !all.contains(&self.address)).await;
    }
}

impl Drop for Linked {
    fn drop(&mut self) {
        // An origin with another log stays known until the next attempt to link to it.
        if !self.origins.following().is_foreign(&self.address) {
            self.origins.handle_silence(&self.address);
        }
        self.origins
            .change(|members, now| members.handle_link_down(&self.address, now));
    }
}

impl Dialler {
    /// Asks the origin at an address who it is.
    async fn status(&self, address: &Address) -> Result<v1::ClusterStatus, Failure> {
        let ask = async {
            let channel = node::link::dial(address, &self.settings, self.tls.as_ref()).await?;
            let request = v1::StatusRequest::default();
            let status = ClusterClient::new(channel).status(request).await?;
            Ok(status.into_inner())
        };
        tokio::time::timeout(PROBE_TIMEOUT, ask).await?
    }
}
