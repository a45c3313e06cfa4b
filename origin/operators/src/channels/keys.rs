//! The keys of a channel: its stream key, and those with a [`Role`].
//!
//! Where a function returns names, they are those of the edges that have not confirmed the change.

use access::channel::{ChannelName, Role};
use access::issued::{Hash, hash};
use api::channels::{
    LINKS_MAX, Label, Link, PREVIEW_SECONDS, PREVIEWS_MAX, links, page_with, previews, stream_key,
};
use api::live::check_confirmed;
use api::response::{IssuedKey, IssuedLink, Preview};
use api::{Error, KeyChange, NewKey};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use node::task::boxed;
use tracing::info;

use super::super::running::{CHANGE_TIMEOUT, Running, decided};
use super::{absent_is_done, now};

/// The most revocations that wait for the Raft log and the edges at a time.
const REVOCATIONS_AT_ONCE: usize = 32;

/// How long an expired link is listed, unless the channel reaches its limit of links.
const EXPIRED_SECONDS: u64 = 30 * 86_400;

impl Running {
    /// Makes a channel private or public. `None` changes nothing.
    pub(super) async fn set_private(
        &self,
        name: &ChannelName,
        is_private: Option<bool>,
    ) -> Result<Vec<String>, Error> {
        let unconfirmed = match is_private {
            None => return Ok(Vec::new()),
            // With the same hash, issuing the key again is no conflict, and asks the edges again.
            Some(true) => {
                self.issue(name, Role::Private, Hash::default(), None)
                    .await?
            }
            Some(false) => self.revoke(Role::Private.key_name(name.as_str())).await?,
        };
        info!(%name, private = is_private, "the privacy of a channel is set");
        Ok(unconfirmed)
    }

    /// Makes the edges fetch the channel's texts and poster again.
    pub(super) async fn new_revision(&self, name: &ChannelName) -> Result<Vec<String>, Error> {
        let revision = hash(&draw()?);
        let key = (Role::Revision.key_name(name.as_str()), revision);
        match absent_is_done(self.change(fabric::access::rotate(key, 0)).await)? {
            Some(unconfirmed) => Ok(unconfirmed),
            None => self.issue(name, Role::Revision, revision, None).await,
        }
    }

    pub(super) async fn new_stream_key(
        &self,
        name: &ChannelName,
        grace: u64,
    ) -> Result<IssuedKey, Error> {
        let change = match stream_key(name, &self.keys_now(), now()) {
            Some(key) => KeyChange::Rotate {
                name: key.to_owned(),
                grace,
                secret: None,
            },
            None => KeyChange::Issue(NewKey {
                name: self.free_key_name(name),
                may: "publish".to_owned(),
                on: String::new(),
                public: name.path(),
                seconds: None,
                at_once: 0,
                secret: None,
            }),
        };
        let issued = self.change_key(change).await?;
        issued.ok_or_else(|| Error::Unavailable("no key was issued".to_owned()))
    }

    pub(super) async fn new_link(
        &self,
        name: &ChannelName,
        label: String,
        seconds: Option<u64>,
    ) -> Result<IssuedLink, Error> {
        let (all, now) = (links(name, &self.keys_now()), now());
        if all.iter().filter(|it| !it.has_expired(now)).count() >= LINKS_MAX {
            return Err(Error::Refused(format!(
                "{name} has {LINKS_MAX} links already: revoke some"
            )));
        }
        let listed_since = match all.len() >= LINKS_MAX {
            true => now,
            false => now.saturating_sub(EXPIRED_SECONDS),
        };
        let old = all.into_iter().filter(|it| it.has_expired(listed_since));
        self.revoke_links(old.collect()).await?;

        let (id, secret) = (new_id(), draw()?);
        let key_name = Role::Link(&id).key_name(name.as_str());
        // The key comes first: a link without a label is listed and can be revoked, but a label alone would stay for ever.
        self.issue(name, Role::Link(&id), hash(&secret), seconds)
            .await?;
        let row = (!label.is_empty()).then(|| Label {
            text: label.clone(),
        });
        decided(CHANGE_TIMEOUT, self.raft.update(&key_name, |_| row.clone())).await?;
        info!(%name, link = id, seconds, "a share link is issued");
        self.catch_up().await;
        let access = self.keys_now();
        let stored = access.key(&key_name);
        let link = Link {
            created: stored.map_or(now, |it| it.issued),
            until: stored.map_or(seconds.map(|it| now + it), |it| it.until),
            id,
            key_name,
        };
        Ok(IssuedLink {
            link: link.show(&label, now),
            page: page_with(name, &secret),
            key: secret,
        })
    }

    pub(super) async fn revoke_link(&self, name: &ChannelName, id: &str) -> Result<(), Error> {
        let mut meant = links(name, &self.keys_now());
        meant.retain(|it| it.id == id);
        if meant.is_empty() {
            return Err(Error::NotFound(format!("{name} has no link with this ID")));
        }
        let unconfirmed = self.revoke_links(meant).await?;
        info!(%name, link = id, "a share link is revoked");
        check_confirmed(&unconfirmed)
    }

    pub(super) async fn new_preview(&self, name: &ChannelName) -> Result<Preview, Error> {
        let (mut old, now) = (previews(name, &self.keys_now()), now());
        let expired = old.iter().filter(|it| it.has_expired(now)).count();
        old.truncate((old.len() + 1).saturating_sub(PREVIEWS_MAX).max(expired));
        let (id, secret) = (new_id(), draw()?);
        let issued = self.issue(
            name,
            Role::Preview(&id),
            hash(&secret),
            Some(PREVIEW_SECONDS),
        );
        tokio::try_join!(issued, self.revoke_links(old))?;
        Ok(Preview {
            page: page_with(name, &secret),
            key: secret,
            until: now + PREVIEW_SECONDS,
        })
    }

    /// Revokes the stream key, the links and the previews.
    pub(super) async fn revoke_all_keys(&self, name: &ChannelName) -> Result<Vec<String>, Error> {
        let access = self.keys_now();
        let all = [links(name, &access), previews(name, &access)].concat();
        let mut unconfirmed = self.revoke_links(all).await?;
        if let Some(key) = stream_key(name, &access, now()) {
            unconfirmed.extend(self.revoke(key.to_owned()).await?);
        }
        Ok(unconfirmed)
    }

    /// A key that does not exist counts as revoked.
    pub(super) async fn revoke(&self, key_name: String) -> Result<Vec<String>, Error> {
        let revoked = self.change(fabric::access::revoke(key_name)).await;
        Ok(absent_is_done(revoked)?.unwrap_or_default())
    }

    async fn revoke_links(&self, links: Vec<Link>) -> Result<Vec<String>, Error> {
        let revoke = |Link { key_name, .. }| {
            boxed(async move {
                let removed = self.raft.update(&key_name, |_: Option<Label>| None);
                decided(CHANGE_TIMEOUT, removed).await?;
                self.revoke(key_name).await
            })
        };
        let revocations: Vec<_> = links.into_iter().map(revoke).collect();
        let revocations = stream::iter(revocations).buffer_unordered(REVOCATIONS_AT_ONCE);
        revocations.try_concat().await
    }

    async fn issue(
        &self,
        name: &ChannelName,
        role: Role<'_>,
        hash: Hash,
        seconds: Option<u64>,
    ) -> Result<Vec<String>, Error> {
        let (key, scope) = (
            (role.key_name(name.as_str()), hash),
            (name.path(), String::new()),
        );
        let change = fabric::access::issue(key, "play", scope, (seconds, 0));
        self.change(change.map_err(Error::Invalid)?).await
    }

    /// `channel-NAME`, unless an operator has given that name to a key for something else.
    fn free_key_name(&self, name: &ChannelName) -> String {
        let usual = format!("channel-{name}");
        match self.keys_now().key(&usual) {
            None => usual,
            Some(_) => format!("{usual}-{}", new_id()),
        }
    }
}

fn draw() -> Result<String, Error> {
    node::admin::new_key().map_err(Error::Unavailable)
}

fn new_id() -> String {
    format!("{:08x}", node::random::nonzero() >> 32)
}
