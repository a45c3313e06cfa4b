//! The access service: tells edges the keys and bans of operators, and changes them.

use std::pin::Pin;
use std::str::FromStr as _;
use std::time::Duration;

use access::channel::Role;
use access::{Network, Pattern};
use fabric::GRPC_MESSAGE_MAX;
use fabric::limits::ACCESS_KEYS_MAX;
use fabric::v1::access_change::Change as Asked;
use fabric::v1::access_client::AccessClient;
use fabric::v1::access_server::{self, AccessServer};
use fabric::v1::{
    AccessBan, AccessChange, AccessChanged, AccessKey, AccessState, AccessWatch, IssueKey,
};
use ledger::access::{Access, Change, Key, Outcome, PUBLISH};
use ledger::limits::TEXT_BYTES_MAX;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status};

use super::forward::{forwarded, is_forwarded, leader};
use super::slots::Slots;
use crate::reports::Reports;
use origin_config::limits::Limits;
use origin_raft::{self as raft, Changed, DiskFault, Leadership, RaftHandle, unix_seconds};

/// The access service.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    lead: watch::Receiver<Leadership>,
    watches: Slots,
    reports: Reports,
}

/// Messages that wait for an edge. The next change is computed when it has taken the one before.
const AHEAD: usize = 2;

/// How long a change waits for a leader.
const LEADER_PATIENCE: Duration = Duration::from_secs(3);

/// How often it is tried.
const LEADER_PAUSE: Duration = Duration::from_millis(100);

/// How long the first state for an edge waits for a read barrier. An origin that is cut off knows by then that it may be behind.
const FIRST_STATE_TIMEOUT: Duration = Duration::from_secs(2);

/// Characters of a key's name.
const NAME_MAX: usize = 64;

/// The longest time for which something is valid: a hundred years.
const SECONDS_MAX: u64 = 100 * 366 * 24 * 3600;

impl Service {
    pub fn new(
        raft: RaftHandle,
        lead: watch::Receiver<Leadership>,
        reports: Reports,
        limits: &Limits,
    ) -> Self {
        let watches = Slots::per_link(limits);
        Self {
            raft,
            lead,
            watches,
            reports,
        }
    }

    pub fn server(self) -> AccessServer<Self> {
        AccessServer::new(self).max_encoding_message_size(GRPC_MESSAGE_MAX)
    }

    /// The keys that operators have named. Channels list their own.
    pub fn list(&self) -> api::response::Keys {
        let access = self.raft.access().borrow().clone();
        let named = access.keys().filter(|(name, _)| Role::of(name).is_none());
        let keys = named.map(|(name, key)| api::keys::show(&wire(name, key)));
        api::response::Keys {
            keys: keys.collect(),
        }
    }

    /// Whether a ban is about somebody: a stream must be published, and a key must have been issued.
    async fn check_whom(&self, whom: &str) -> Result<(), Status> {
        if Network::from_str(whom).is_ok() {
            return Ok(());
        }
        if !whom.contains('/') {
            let access = self.raft.access().borrow().clone();
            let is_known = access.keys().any(|(name, _)| name == whom);
            let unknown = || Status::not_found(format!("there is no key {whom}"));
            return is_known.then_some(()).ok_or_else(unknown);
        }
        let streams = self.raft.streams(usize::MAX).await?;
        let is_published = streams.iter().any(|(key, _)| key.is_called(whom));
        let unknown = || Status::not_found(format!("nobody publishes {whom}"));
        is_published.then_some(()).ok_or_else(unknown)
    }

    /// Refuses a ban of a stream that a pull publishes: it would refuse nobody.
    async fn check_bannable(&self, ban: &AccessBan) -> Result<(), Status> {
        let is_stream = ban.whom.contains('/') && Network::from_str(&ban.whom).is_err();
        if !is_stream || ban.seconds == 0 {
            return Ok(());
        }
        let view = self.reports.view(reports::Survey::EDGES).await;
        let activities = view.edges().flat_map(|(_, it)| &it.activity);
        let mut publishes = activities.flat_map(|it| &it.publishes);
        let is_meant = |path: &str| {
            model::StreamKey::at_path(model::VhostName::default_vhost(), path)
                .is_ok_and(|it| it.is_called(&ban.whom))
        };
        match publishes.any(|it| it.protocol == api::live::PULL && is_meant(&it.stream)) {
            true => Err(Status::failed_precondition(
                api::live::is_pulled(&ban.whom).into_parts().2,
            )),
            false => Ok(()),
        }
    }

    async fn try_change(
        &self,
        came: &MetadataMap,
        asked: AccessChange,
    ) -> Result<Response<AccessChanged>, Status> {
        let change = change(asked.clone())?;
        let name = match &change {
            Change::Issue { name, .. } | Change::Rotate { name, .. } | Change::Revoke { name } => {
                name.clone()
            }
            Change::Ban { .. } => String::new(),
        };
        if let Change::Ban { whom, .. } = &change {
            self.check_whom(whom).await?;
        }
        let outcome = match self.raft.change(raft::Change::Access(change)).await {
            Ok(Changed::Access(outcome)) => outcome,
            Ok(_) => return Err(Status::internal("the answer belongs to another change")),
            Err(refused) => {
                let leader = leader(&self.raft, refused, came)?;
                return AccessClient::new(leader).change(forwarded(asked)).await;
            }
        };
        if let (Outcome::Done, Some(fabric::v1::access_change::Change::Ban(ban))) =
            (outcome, &asked.change)
        {
            let (whom, seconds) = (&ban.whom, ban.seconds);
            match (seconds, ban.newcomers_only) {
                (0, true) => tracing::info!(whom, "ban lifted by an operator"),
                (0, false) => tracing::info!(whom, "kicked by an operator"),
                _ => tracing::info!(whom, seconds, "banned by an operator"),
            }
        }
        match outcome {
            Outcome::Done => Ok(Response::new(AccessChanged {
                changed: self.raft.access().borrow().changed().0,
                unconfirmed: Vec::new(),
            })),
            Outcome::Exists => Err(Status::already_exists(format!(
                "there is a key {name}: revoke or rotate it, or choose another name"
            ))),
            Outcome::Unknown => Err(Status::not_found(format!("there is no key {name}"))),
            Outcome::Full => Err(Status::resource_exhausted(format!(
                "there are {} keys already: use tokens for single viewers, or a back end",
                ledger::limits::KEYS_MAX
            ))),
        }
    }
}

#[tonic::async_trait]
impl access_server::Access for Service {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<AccessState, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<AccessWatch>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        // Before it has read its log, it would say that there are no keys.
        self.raft.running()?;
        let slot = self.watches.take()?;
        let (mut access, mut lead) = (self.raft.access(), self.lead.clone());
        let mut disk_fault = self.raft.disk_fault();
        let have = request.get_ref().have;
        let (sender, messages) = mpsc::channel(AHEAD);
        let raft = self.raft.clone();
        node::task::spawn(async move {
            // An edge that has just started must not miss a channel that became private a moment ago.
            if have == 0 && !lead.borrow().may_be_behind() {
                let _ = tokio::time::timeout(FIRST_STATE_TIMEOUT, raft.barrier()).await;
            }
            let mut told: Option<(Access, bool, bool)> = None;
            loop {
                let behind = lead.borrow_and_update().may_be_behind();
                let now = access.borrow_and_update().clone();
                let fault = disk_fault.borrow_and_update().clone();
                let read_only = fault.is_some_and(|it| it.is_read_only());
                let is_new = told != Some((now.clone(), behind, read_only));
                let before = match &told {
                    Some((before, ..)) => Some(before),
                    // The edge knows this state.
                    None if have != 0 && have == now.changed().0 => Some(&now),
                    None => None,
                };
                let messages = if is_new {
                    difference(before, &now)
                } else {
                    Vec::new()
                };
                for message in messages {
                    let message = AccessState {
                        behind,
                        read_only,
                        ..message
                    };
                    if sender.send(Ok(message)).await.is_err() {
                        return;
                    }
                }
                told = Some((now, behind, read_only));
                tokio::select! {
                    changed = access.changed() => if changed.is_err() { return },
                    changed = lead.changed() => if changed.is_err() { return },
                    changed = disk_fault.changed() => if changed.is_err() { return },
                    () = sender.closed() => return,
                }
            }
        });
        Ok(slot.respond(ReceiverStream::new(messages)))
    }

    async fn change(
        &self,
        request: Request<AccessChange>,
    ) -> Result<Response<AccessChanged>, Status> {
        let (came, _, asked) = request.into_parts();
        if let Some(Asked::Ban(ban)) = asked.change.as_ref().filter(|_| !is_forwarded(&came)) {
            self.check_bannable(ban).await?;
        }
        let started = Instant::now();
        loop {
            let mut done = self.try_change(&came, asked.clone()).await;
            if let Some(changed) = done.as_mut().ok().filter(|_| !is_forwarded(&came)) {
                changed.get_mut().unconfirmed =
                    self.reports.unconfirmed(changed.get_ref().changed).await;
            }
            let is_late = is_forwarded(&came) || started.elapsed() >= LEADER_PATIENCE;
            match done {
                Err(status) if DiskFault::is_cause_of(status.message()) => return Err(status),
                // There is no leader yet, or it has just changed. The same change twice does no harm.
                Err(status) if status.code() == Code::Unavailable && !is_late => {
                    tokio::time::sleep(LEADER_PAUSE).await;
                }
                done => return done,
            }
        }
    }
}

/// What an edge must be told that knows an earlier state, or none.
fn difference(told: Option<&Access>, now: &Access) -> Vec<AccessState> {
    let (nothing, changed) = (Access::default(), now.changed().0);
    let difference = now.since(told.unwrap_or(&nothing));
    let mut messages: Vec<AccessState> = difference
        .set
        .chunks(ACCESS_KEYS_MAX)
        .map(|keys| AccessState {
            changed,
            keys: keys.iter().map(|(name, key)| wire(name, key)).collect(),
            more: true,
            ..AccessState::default()
        })
        .collect();
    let (time, revoked) = (unix_seconds(), difference.removed);
    messages.push(AccessState {
        changed,
        revoked: revoked.into_iter().map(str::to_owned).collect(),
        bans: now
            .bans()
            .map(|(whom, ban)| AccessBan {
                whom: whom.to_owned(),
                at: ban.at.0,
                seconds: ban.until.saturating_sub(time),
                newcomers_only: ban.newcomers_only,
            })
            .collect(),
        ..AccessState::default()
    });
    if let (Some(first), None) = (messages.first_mut(), told) {
        first.whole = true;
    }
    messages
}

fn wire(name: &str, key: &Key) -> AccessKey {
    let (former, former_until) = match key.former {
        Some((hash, until)) => (hash.to_vec(), until),
        None => (Vec::new(), 0),
    };
    AccessKey {
        name: name.to_owned(),
        hash: key.hash.to_vec().into(),
        may: key.may,
        on: key.on.clone(),
        public: key.public.clone(),
        issued: key.issued,
        until: key.until,
        former: former.into(),
        former_until,
        at_once: key.at_once,
    }
}

/// Reads a change.
fn change(asked: AccessChange) -> Result<Change, Status> {
    let now = unix_seconds();
    let end = |seconds: u64| now + seconds.min(SECONDS_MAX);
    Ok(match asked.change {
        Some(Asked::Issue(asked)) => Change::Issue {
            name: key_name(asked.name.clone())?,
            key: key(asked, now)?,
        },
        Some(Asked::Rotate(asked)) => Change::Rotate {
            name: asked.name,
            hash: hash(&asked.hash)?,
            former_until: end(asked.seconds),
        },
        Some(Asked::Revoke(name)) => Change::Revoke { name },
        Some(Asked::Ban(ban)) => {
            let is_text = !ban.whom.chars().any(char::is_control);
            if ban.whom.is_empty() || ban.whom.len() > TEXT_BYTES_MAX || !is_text {
                return Err(Status::invalid_argument("nobody is named"));
            }
            Change::Ban {
                until: end(ban.seconds),
                newcomers_only: ban.newcomers_only,
                whom: ban.whom,
            }
        }
        None => {
            return Err(Status::invalid_argument(
                "this origin does not know this change",
            ));
        }
    })
}

fn key(asked: IssueKey, now: u64) -> Result<Key, Status> {
    let invalid = |text: &str| Err(Status::invalid_argument(text.to_owned()));
    if asked.may == 0 || asked.may & !fabric::access::ALL_VERBS != 0 {
        return invalid(
            "a key allows at least one of publish, play, read, write, peer, increment, append and presence",
        );
    }
    let is_pattern = asked.on.is_empty() || Pattern::from_str(&asked.on).is_ok();
    if asked.on.len() > TEXT_BYTES_MAX || !is_pattern {
        return invalid("the streams of a key are a path such as live or live/cam*");
    }
    let public = asked.public.trim_matches('/');
    let is_path = public.is_empty() || public.contains('/') && Pattern::from_str(public).is_ok();
    if public.len() > TEXT_BYTES_MAX || !is_path || public.contains('*') {
        return invalid("the public name of a stream is a path such as live/amy");
    }
    if !public.is_empty() && asked.may != PUBLISH {
        return invalid("a key with a public name allows only to publish");
    }
    if asked.at_once > access::AT_ONCE_MAX {
        return invalid("a key can be limited to 1 to 100 streams at a time");
    }
    Ok(Key {
        hash: hash(&asked.hash)?,
        may: asked.may,
        public: public.to_owned(),
        on: asked.on,
        issued: now,
        until: asked.seconds.map(|seconds| now + seconds.min(SECONDS_MAX)),
        former: None,
        at_once: asked.at_once,
    })
}

/// Names must differ from networks and from paths of streams, so that each can be banned.
fn key_name(name: String) -> Result<String, Status> {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.@".contains(c);
    let is_name =
        !name.is_empty() && name.chars().all(is_plain) && name.chars().count() <= NAME_MAX;
    let is_of_channel = Role::of(&name).is_some() && name.len() <= TEXT_BYTES_MAX;
    if !is_of_channel && (!is_name || Network::from_str(&name).is_ok()) {
        return Err(Status::invalid_argument(format!(
            "the name of a key has up to {NAME_MAX} letters, digits, -, _, . and @, and is no address"
        )));
    }
    Ok(name)
}

fn hash(bytes: &[u8]) -> Result<[u8; 32], Status> {
    let hash = bytes.try_into();
    hash.map_err(|_| Status::invalid_argument("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use ledger::access::PLAY;

    use super::*;

    fn issue(name: &str, on: &str, public: &str, may: u32) -> Result<Change, Status> {
        change(AccessChange {
            change: Some(Asked::Issue(IssueKey {
                name: name.into(),
                hash: vec![7; 32].into(),
                may,
                on: on.into(),
                public: public.into(),
                seconds: Some(u64::MAX),
                at_once: 0,
            })),
        })
    }

    #[test]
    fn a_key_that_nobody_could_use_is_refused() {
        assert!(issue("amy", "", "", PUBLISH).is_ok());
        assert!(issue("guest", "show", "", 32 | 64 | 128).is_ok());
        assert!(issue("Studio-2.b@tv", "live/cam*", "", PUBLISH | PLAY).is_ok());
        assert!(issue("Zoë", "", "/live/amy/", PUBLISH).is_ok());
        for (name, on, public, may) in [
            ("", "", "", PUBLISH),
            ("live/amy", "", "", PUBLISH),
            ("10.0.0.7", "", "", PUBLISH),
            ("a b", "", "", PUBLISH),
            ("amy", "/", "", PUBLISH),
            ("amy", "", "amy", PUBLISH),
            ("amy", "", "live/*", PUBLISH),
            ("amy", "", "live/amy", PUBLISH | PLAY),
            ("amy", "", "", 0),
            ("amy", "", "", 256),
        ] {
            let refused = issue(name, on, public, may).unwrap_err();
            assert_eq!(
                refused.code(),
                tonic::Code::InvalidArgument,
                "{name} {on} {public}"
            );
        }
    }
}
