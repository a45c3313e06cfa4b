//! Channels: reads and writes their rows, keys, recording commands and rules together.
//!
//! These are several entries of the Raft log. They are ordered so that a request that fails halfway exposes nothing private, and can be
//! repeated.

mod keys;
mod posters;

use access::channel::{ChannelName, Role};
use api::channels::{
    self, CHANNELS_MAX, ChannelRequest, Row, View, name_rule, stream_key, unknown,
};
use api::live::check_confirmed;
use api::response::{AddedRule, Channel, Channels, CreatedChannel, Done};
use api::settings::Changes;
use api::{ApiReply, Error, Page};
use bytes::Bytes;
use jobs::{Definition, Kind};
use ledger::access::Access;
use ledger::tables::Write;
use model::LogIndex;
use node::task::boxed;
use tracing::info;

use super::running::{CHANGE_TIMEOUT, Running, decided};

impl Running {
    pub(super) async fn channels(&self, page: Page) -> Result<Channels, Error> {
        self.catch_up().await;
        let (access, tables, known) = (self.keys_now(), self.raft.tables(), self.known().await);
        self.live(&|live| {
            Ok(channels::list(&tables, &page, |name, row| {
                self.view(name, row, &access).summary(live, &known)
            }))
        })
        .await
    }

    /// `body` is that of the request.
    pub(super) async fn channel(
        &self,
        name: ChannelName,
        request: ChannelRequest,
        body: Bytes,
    ) -> Result<ApiReply, Error> {
        match request.is_read() {
            true => self.catch_up().await,
            false => decided(CHANGE_TIMEOUT, self.raft.barrier()).await?,
        }
        if !matches!(request, ChannelRequest::Create(_)) {
            self.channel_row(&name)?;
        }
        let (name, done) = (&name, |()| ApiReply::ok(Done {}));
        match request {
            ChannelRequest::Get => boxed(self.show_channel(name)).await.map(ApiReply::ok),
            ChannelRequest::Card => {
                let access = self.keys_now();
                Ok(ApiReply::ok(
                    self.view(name, &self.channel_row(name)?, &access).card(),
                ))
            }
            ChannelRequest::Poster => self.poster(name).map(ApiReply::ok),
            ChannelRequest::Create(settings) => boxed(self.create_channel(name, settings))
                .await
                .map(ApiReply::ok),
            ChannelRequest::Change(settings) => boxed(self.change_channel(name, settings))
                .await
                .map(ApiReply::ok),
            ChannelRequest::Delete { with_recording } => {
                boxed(self.delete_channel(name, with_recording))
                    .await
                    .map(done)
            }
            ChannelRequest::NewKey { grace } => boxed(self.new_stream_key(name, grace))
                .await
                .map(ApiReply::ok),
            ChannelRequest::SetPoster => boxed(self.set_poster(name, body)).await.map(ApiReply::ok),
            ChannelRequest::RemovePoster => boxed(self.replace_poster(name, None)).await.map(done),
            ChannelRequest::NewLink { label, seconds } => {
                boxed(self.new_link(name, label, seconds))
                    .await
                    .map(ApiReply::ok)
            }
            ChannelRequest::RevokeLink(id) => boxed(self.revoke_link(name, &id)).await.map(done),
            ChannelRequest::Preview => boxed(self.new_preview(name)).await.map(ApiReply::ok),
            ChannelRequest::SetRule(rule) => {
                let rule = name_rule(name, *rule, &self.jobs.stored())?;
                if let Some(refusal) = self.ask_to_confirm(&rule) {
                    return Ok(refusal);
                }
                boxed(self.set_rule(name, rule)).await.map(ApiReply::ok)
            }
            ChannelRequest::RemoveDestination(rule) => {
                let is_meant = |it: &str| it == rule || it == format!("{name}.{rule}");
                let mut own = self.own_rules(name, Kind::Push);
                own.retain(|it| is_meant(it));
                own.truncate(1);
                boxed(self.remove_some(name, own, "such destination"))
                    .await
                    .map(done)
            }
            ChannelRequest::RemoveRules(kind) => {
                let own = self.own_rules(name, kind);
                boxed(self.remove_some(name, own, "such rule"))
                    .await
                    .map(done)
            }
        }
    }

    async fn show_channel(&self, name: &ChannelName) -> Result<Channel, Error> {
        let (access, row, known) = (self.keys_now(), self.channel_row(name)?, self.known().await);
        let (view, stream) = (self.view(name, &row, &access), name.stream());
        let mut shown = self
            .live(&|live| {
                Ok(Channel {
                    summary: view.summary(live, &known),
                    on_air: live.stream(&stream).ok(),
                    ..Channel::default()
                })
            })
            .await?;
        let rules = self.jobs.of_channel(name, &known).await;
        view.add_details(&mut shown, &self.raft.tables(), rules, now());
        let configured = self.recordings.recorder().configured_max_age(&stream);
        shown.configured_keep_seconds = configured.as_secs();
        Ok(shown)
    }

    async fn create_channel(
        &self,
        name: &ChannelName,
        settings: Changes,
    ) -> Result<CreatedChannel, Error> {
        self.check_retention(&settings)?;
        if self.raft.tables().rows::<Row>().count() >= CHANNELS_MAX {
            return Err(Error::Refused(format!(
                "there are {CHANNELS_MAX} channels already"
            )));
        }
        let row = settings.apply(Row {
            created: now(),
            ..Row::default()
        });
        let write = Write::new(name.as_str(), LogIndex(0), Some(&row));
        if !decided(CHANGE_TIMEOUT, self.raft.write(write)).await? {
            return Err(Error::Refused(format!("there is a channel {name} already")));
        }
        info!(%name, "a channel is created");
        // Edges show no texts before there is a revision.
        let mut unconfirmed = self.set_private(name, settings.private).await?;
        unconfirmed.extend(self.new_revision(name).await?);
        self.set_recording(name, &settings).await?;
        let key = match stream_key(name, &self.keys_now(), now()) {
            Some(_) => None,
            None => Some(self.new_stream_key(name, 0).await?.key),
        };
        // The response has the only copy of the key, so a missing confirmation by an edge fails the request only for a private channel.
        if settings.private == Some(true) {
            confirmed(unconfirmed)?;
        }
        self.catch_up().await;
        let channel = self.show_channel(name).await?;
        Ok(CreatedChannel { channel, key })
    }

    async fn change_channel(
        &self,
        name: &ChannelName,
        settings: Changes,
    ) -> Result<Channel, Error> {
        self.check_retention(&settings)?;
        let closes = settings.private.filter(|is_private| *is_private);
        let mut unconfirmed = self.set_private(name, closes).await?;
        let change = |row: Option<Row>| row.map(|row| settings.apply(row));
        decided(CHANGE_TIMEOUT, self.raft.update(name.as_str(), change)).await?;
        let revision = Role::Revision.key_name(name.as_str());
        if settings.changes_card() || self.keys_now().key(&revision).is_none() {
            unconfirmed.extend(self.new_revision(name).await?);
        }
        if closes.is_none() {
            unconfirmed.extend(self.set_private(name, settings.private).await?);
        }
        self.set_recording(name, &settings).await?;
        confirmed(unconfirmed)?;
        self.catch_up().await;
        self.show_channel(name).await
    }

    async fn delete_channel(&self, name: &ChannelName, with_recording: bool) -> Result<(), Error> {
        let (access, row, stream) = (self.keys_now(), self.channel_row(name)?, name.stream());
        if self.view(name, &row, &access).is_private() {
            self.check_nothing_opens(name, with_recording).await?;
        }
        if !with_recording {
            self.check_nothing_expires(name, &row).await?;
        }
        let mut unconfirmed = self.revoke_all_keys(name).await?;
        for rule in self.jobs.own(name) {
            self.remove_rule(&rule.about.name).await?;
        }
        if with_recording {
            absent_is_done(self.delete_recording(&stream).await)?;
        }
        for role in [Role::Revision, Role::Private] {
            unconfirmed.extend(self.revoke(role.key_name(name.as_str())).await?);
        }
        let removed = self.raft.update(name.as_str(), |_: Option<Row>| None);
        decided(CHANGE_TIMEOUT, removed).await?;
        info!(%name, "a channel is deleted");
        self.remove_chunks(row.poster.as_ref()).await;
        confirmed(unconfirmed)
    }

    /// Without its channel, a stream and its recording are as open as the access rules make them.
    async fn check_nothing_opens(
        &self,
        name: &ChannelName,
        with_recording: bool,
    ) -> Result<(), Error> {
        let (streams, path) = (self.raft.streams(usize::MAX).await?, name.path());
        if streams.iter().any(|(key, _)| key.is_called(&path)) {
            return Err(Error::Refused(format!(
                "{name} is private and on air: end the broadcast first, also its fallback (`selvage kick {path}`), or make the channel public"
            )));
        }
        if !with_recording && absent_is_done(self.recording(&name.stream()).await)?.is_some() {
            return Err(Error::Refused(format!(
                "{name} is private and has a recording, which everybody could play afterwards: \
                 delete the recording with the channel, or make the channel public first"
            )));
        }
        for rendition in self.jobs.published_renditions(name).await {
            let path = rendition.path();
            if streams.iter().any(|(key, _)| key.is_called(&path))
                || absent_is_done(self.recording(&rendition).await)?.is_some()
            {
                return Err(Error::Refused(format!(
                    "{name} is private, and everybody could play its rendition {path} afterwards: \
                     end that publish and delete its recording, or make the channel public first"
                )));
            }
        }
        Ok(())
    }

    /// Without its channel, a recording is kept only for `record.max_age`.
    async fn check_nothing_expires(&self, name: &ChannelName, row: &Row) -> Result<(), Error> {
        let stream = name.stream();
        let configured = self.recordings.recorder().configured_max_age(&stream);
        let is_longer = |kept: u64| kept == 0 || kept > configured.as_secs();
        if !configured.is_zero()
            && row.keep_seconds.is_some_and(is_longer)
            && absent_is_done(self.recording(&stream).await)?.is_some()
        {
            return Err(Error::Refused(format!(
                "{name} keeps its recording for longer than record.max_age, which would remove the older part afterwards: \
                 set the channel's time for recordings to the default first, or delete the recording with the channel"
            )));
        }
        Ok(())
    }

    fn check_retention(&self, settings: &Changes) -> Result<(), Error> {
        let removes = settings.keep_seconds.flatten().is_some_and(|it| it > 0);
        match removes && self.recordings.recorder().bucket().is_some() {
            true => Err(Error::Refused(
                "recordings are in an object store, where only a lifecycle rule removes old segments".to_owned(),
            )),
            false => Ok(()),
        }
    }

    async fn set_recording(&self, name: &ChannelName, settings: &Changes) -> Result<(), Error> {
        match settings.record {
            Some(record) => self.record(&name.stream(), record).await.map(drop),
            None => Ok(()),
        }
    }

    /// A channel has one camera, one ladder and one fallback, so such a rule replaces the others of its kind.
    async fn set_rule(&self, name: &ChannelName, rule: Definition) -> Result<AddedRule, Error> {
        let kind = rule.kind;
        let added = decided(CHANGE_TIMEOUT, self.jobs.add(rule)).await?;
        for other in self.own_rules(name, kind) {
            if kind != Kind::Push && other != added {
                self.remove_rule(&other).await?;
            }
        }
        Ok(AddedRule { name: added })
    }

    async fn remove_some(
        &self,
        name: &ChannelName,
        rules: Vec<String>,
        what: &str,
    ) -> Result<(), Error> {
        if rules.is_empty() {
            return Err(Error::NotFound(format!("{name} has no {what} of its own")));
        }
        for rule in rules {
            self.remove_rule(&rule).await?;
        }
        Ok(())
    }

    fn own_rules(&self, name: &ChannelName, kind: Kind) -> Vec<String> {
        let own = self.jobs.own(name).into_iter().map(|it| it.about);
        own.filter(|it| it.kind == kind).map(|it| it.name).collect()
    }

    fn view<'a>(&self, name: &'a ChannelName, row: &'a Row, access: &'a Access) -> View<'a> {
        View {
            name,
            row,
            access,
            record: self.recordings.recorder().is_listed(&name.stream()),
        }
    }

    fn channel_row(&self, name: &ChannelName) -> Result<Row, Error> {
        let row = self.raft.tables().get::<Row>(name.as_str()).row;
        row.ok_or_else(|| unknown(name.as_str()))
    }

    fn keys_now(&self) -> Access {
        self.raft.access().borrow().clone()
    }
}

/// Seconds since 1970.
fn now() -> u64 {
    node::clock::now_ms() / 1_000
}

/// Like [`check_confirmed`], for the edges of several changes.
fn confirmed(mut unconfirmed: Vec<String>) -> Result<(), Error> {
    unconfirmed.sort();
    unconfirmed.dedup();
    check_confirmed(&unconfirmed)
}

fn absent_is_done<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::NotFound(_)) => Ok(None),
        result => result.map(Some),
    }
}
