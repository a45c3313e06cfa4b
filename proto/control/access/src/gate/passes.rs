//! The step of the gate that issues and accepts [passes](crate::pass).

use std::collections::BTreeMap;

use model::StreamKey;

use super::grant::{Basis, Terms};
use super::rules::uptime_at;
use super::{Cause, Gate, Grant, Knowledge, Now, Play, Refusal, Sharing};
use crate::channel::ChannelName;
use crate::issued::Hash;
use crate::pass;

const WRONG_PASS: &str = "This address has expired. Open the link that you were given.";

/// The secrets of the channels that have passes.
#[derive(Default, derive_more::Debug)]
#[debug("{:?}", _0.keys())]
pub(super) struct Secrets(BTreeMap<ChannelName, Hash>);

impl Gate {
    /// Sets the secret of a channel's passes, or turns them off for `None`. Returns whether grants must be reviewed.
    pub fn set_pass_secret(&mut self, name: ChannelName, secret: Option<Hash>) -> bool {
        let before = match secret {
            Some(secret) => self.pass_secrets.0.insert(name, secret),
            None => self.pass_secrets.0.remove(&name),
        };
        before.is_some() && before != secret
    }

    /// The pass for a viewer whose link or token has opened a channel. A pass gets no new pass, or it would never end.
    /// A viewer with a quota gets none either, because a cache would not enforce the quota.
    #[must_use]
    pub fn issue_pass(&self, grant: &Grant<Play>, now: Now) -> Option<String> {
        let may_share = grant.is_invited()
            && grant.caller().pass.is_none()
            && grant.granted.terms.basis != Basis::Webhook
            && !grant.has_quota()
            && !grant.granted.terms.is_invitation_limited
            && !self.has_preview(grant);
        let secret = self.pass_secret(grant.resource()?).filter(|_| may_share)?;
        Some(pass::issue(secret, now.unix))
    }

    /// Shared caches may keep the responses: only holders of the pass know their URLs.
    pub(super) fn by_pass(
        &self,
        presented: &str,
        stream: &StreamKey,
        now: Now,
    ) -> Result<Terms, Refusal> {
        let secret = self.pass_secret(stream);
        let end = secret.and_then(|secret| pass::verify(secret, presented, now.unix));
        let end = end.ok_or_else(|| Refusal::new(Cause::Denied, "wrong_key", WRONG_PASS))?;
        Ok(Terms {
            basis: Basis::Rules,
            stream: Some(stream.clone()),
            until: Some(uptime_at(end, now)),
            sharing: Sharing::Public,
            ..Terms::default()
        })
    }

    /// A stream that is also a rendition of another channel has no passes.
    fn pass_secret(&self, stream: &StreamKey) -> Option<&Hash> {
        let name =
            ChannelName::of(stream).filter(|it| self.owner_of(stream).as_ref() == Some(it))?;
        let secret = self.pass_secrets.0.get(&name);
        secret.filter(|_| self.knowledge == Knowledge::Confirmed)
    }
}
