//! The access service: changes keys and bans.

use std::str::FromStr as _;

use access::{Network, Pattern};
use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::access_change::Change as Asked;
use fabric::v1::access_server::{self, AccessServer};
use fabric::v1::{AccessBan, AccessChange, AccessChanged, IssueKey};
use ledger::limits::TEXT_BYTES_MAX;
use settings::ban::{self, Ban};
use settings::key::{self, Change, Key, Named, PUBLISH, SecretHash};
use tonic::{Request, Response, Status};

use crate::reports::Reports;
use origin_raft::{RaftHandle, unix_seconds};

/// The access service.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    reports: Reports,
}

/// Characters of a key's name.
const NAME_MAX: usize = 64;

/// The longest time for which something is valid: a hundred years.
const SECONDS_MAX: u64 = 100 * 366 * 24 * 3600;

impl Service {
    pub const fn new(raft: RaftHandle, reports: Reports) -> Self {
        Self { raft, reports }
    }

    pub fn server(self) -> AccessServer<Self> {
        AccessServer::new(self).max_encoding_message_size(GRPC_MESSAGE_MAX)
    }

    /// Whether a ban is about somebody: a stream must be published, and a key must have been issued. Only the signer of tokens
    /// knows the members.
    async fn check_whom(&self, whom: &str) -> Result<(), Status> {
        if Network::from_str(whom).is_ok() || whom.starts_with(access::MEMBER_PREFIX) {
            return Ok(());
        }
        self.raft.barrier().await?;
        if !whom.contains('/') {
            self.raft.until_migrated().await?;
            let is_known = key::exists(&self.raft.tables(), whom);
            let unknown = || origin_raft::settings::refused(key::unknown(whom));
            return is_known.ok_or_else(unknown);
        }
        let streams = self.raft.streams(usize::MAX).await?;
        let is_published = streams.iter().any(|(key, _)| key.is_called(whom));
        let unknown = || Status::not_found(format!("nobody publishes {whom}"));
        is_published.ok_or_else(unknown)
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

    async fn change_key(&self, change: Change, now: u64) -> Result<(), Status> {
        self.raft.transact(|it| key::change(it, &change, now)).await
    }

    async fn ban(&self, asked: &AccessBan, now: u64) -> Result<(), Status> {
        let (whom, seconds, newcomers_only) = (&asked.whom, asked.seconds, asked.newcomers_only);
        if whom.is_empty() || whom.len() > TEXT_BYTES_MAX || whom.chars().any(char::is_control) {
            return Err(Status::invalid_argument("nobody is named"));
        }
        self.check_whom(whom).await?;
        let ban = Ban {
            until: end(now, seconds),
            newcomers_only,
            made_at: None,
        };
        let add = |draft: &mut settings::Draft<'_>| ban::add(draft, whom, &ban, now);
        self.raft.transact(add).await?;
        match (seconds, newcomers_only) {
            (0, true) => tracing::info!(whom, "ban lifted by an operator"),
            (0, false) => tracing::info!(whom, "kicked by an operator"),
            _ => tracing::info!(whom, seconds, "banned by an operator"),
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl access_server::Access for Service {
    async fn change(
        &self,
        request: Request<AccessChange>,
    ) -> Result<Response<AccessChanged>, Status> {
        let now = unix_seconds();
        let change = request.into_inner().change;
        let revokes = matches!(change, Some(Asked::Revoke(_)));
        match change {
            Some(Asked::Ban(ban)) => {
                self.check_bannable(&ban).await?;
                self.ban(&ban, now).await?;
            }
            Some(Asked::Issue(asked)) => {
                check_name(&asked.name)?;
                self.change_key(Change::Issue(key(asked, now)?), now)
                    .await?;
            }
            Some(Asked::Rotate(asked)) => {
                let change = Change::Rotate {
                    hash: hash(&asked.hash)?,
                    former_until: end(now, asked.seconds),
                    name: asked.name,
                };
                self.change_key(change, now).await?;
            }
            Some(Asked::Revoke(name)) => self.change_key(Change::Revoke(name), now).await?,
            None => {
                let why = "this origin does not know this change";
                return Err(Status::invalid_argument(why));
            }
        }
        let changed = settings::position(&self.raft.tables())
            .unwrap_or_default()
            .0;
        let unconfirmed = if revokes {
            self.reports.unconfirmed_closing().await
        } else {
            self.reports.unconfirmed().await
        };
        Ok(Response::new(AccessChanged {
            changed,
            unconfirmed,
        }))
    }
}

fn end(now: u64, seconds: u64) -> u64 {
    now + seconds.min(SECONDS_MAX)
}

fn key(asked: IssueKey, now: u64) -> Result<Named, Status> {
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
    let key = Key {
        hash: hash(&asked.hash)?,
        may: asked.may,
        public: public.to_owned(),
        on: asked.on,
        issued: now,
        until: asked.seconds.map(|seconds| end(now, seconds)),
        former: None,
        at_once: asked.at_once,
    };
    let name = asked.name;
    Ok(Named { name, key })
}

/// Names must differ from networks and from paths of streams, so that each can be banned.
fn check_name(name: &str) -> Result<(), Status> {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.@".contains(c);
    let is_name =
        !name.is_empty() && name.chars().all(is_plain) && name.chars().count() <= NAME_MAX;
    // A URL cannot name a key that consists of dots.
    if !is_name || name.chars().all(|it| it == '.') || Network::from_str(name).is_ok() {
        return Err(Status::invalid_argument(format!(
            "the name of a key has up to {NAME_MAX} letters, digits, -, _, . and @, and is no address"
        )));
    }
    Ok(())
}

fn hash(bytes: &[u8]) -> Result<SecretHash, Status> {
    let hash = bytes.try_into().map(SecretHash);
    hash.map_err(|_| Status::invalid_argument("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use settings::key::PLAY;

    use super::*;

    fn issue(name: &str, on: &str, public: &str, may: u32) -> Result<Named, Status> {
        let asked = IssueKey {
            name: name.into(),
            hash: vec![7; 32].into(),
            may,
            on: on.into(),
            public: public.into(),
            seconds: Some(u64::MAX),
            at_once: 0,
        };
        check_name(name).and_then(|()| key(asked, 1))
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
            ("a:private", "", "", PLAY),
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
