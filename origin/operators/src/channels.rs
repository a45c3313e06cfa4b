//! Answers the requests about channels. [`settings::channel`] decides, and each change is one entry of the Raft log.

mod deletion;

use access::issued::hash;
use api::channels::{self, ChannelRequest, View, page_with, poster};
use api::live::check_confirmed;
use api::response::{self, AddedRule, CreatedChannel, Done, IssuedKey, IssuedLink, Preview};
use api::{ApiReply, Error, Page};
use bytes::Bytes;
use jobs::Definition;
use node::clock::now_ms;
use node::task::boxed;
use settings::Tables;
use settings::channel::{self, Changes, Channel, ChannelName};
use settings::key::SecretHash;
use settings::link::{Link, PREVIEW_SECONDS};
use settings::poster::Slot;
use settings::request::{self, Change, Changed, NewSecret};
use settings::show::State;
use settings::stage;
use tracing::info;

use super::broadcasts::Broadcasts;
use super::chats::Chats;
use super::cluster::Cluster;
use super::log::Log;
use super::log::{CHANGE_TIMEOUT, decided};
use super::recordings::Recordings;
use super::rules::Rules;
use origin_raft::RaftHandle;
use origin_raft::unix_seconds;
use origin_recorder::Recorder;
use origin_service::reports::Reports;

/// How long *Go live* waits for the next key frame of a waiting encoder, so that the response shows the channel live.
const KEY_FRAME_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

/// A change that is committed.
struct Stored {
    changed: Changed,
    /// The edges that do not enforce the change yet, or still run a job of a removed rule.
    unconfirmed: Vec<String>,
}

#[derive(Clone)]
pub(super) struct Channels {
    pub(super) log: Log,
    pub(super) cluster: Cluster,
    pub(super) rules: Rules,
    pub(super) chats: Chats,
    pub(super) recordings: Recordings,
    pub(super) broadcasts: Broadcasts,
    pub(super) raft: RaftHandle,
    pub(super) reports: Reports,
    pub(super) jobs: origin_service::jobs::Service,
    pub(super) recorder: Recorder,
}

impl Channels {
    pub(super) async fn channels(&self, page: Page) -> Result<response::Channels, Error> {
        let (tables, known) = (self.log.settings().await?, self.cluster.known().await);
        self.cluster
            .live(&|live| {
                Ok(channels::list(&tables, &page, |name, row| {
                    self.view(name, row).summary(live, &known)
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
        let tables = if request.is_read() {
            self.log.settings().await?
        } else {
            self.log.current().await?
        };
        let name = &name;
        let row = || row_of(&tables, name);
        if !matches!(request, ChannelRequest::Create(_)) {
            row()?;
        }
        let change = match request {
            ChannelRequest::Get => return boxed(self.show_channel(name)).await.map(ApiReply::ok),
            ChannelRequest::Card => return Ok(ApiReply::ok(channels::card(&row()?))),
            ChannelRequest::Image(slot) => {
                return poster::file(&tables, name, &row()?, slot).map(ApiReply::ok);
            }
            ChannelRequest::Create(it) => {
                return boxed(self.create(name, it)).await.map(ApiReply::ok);
            }
            ChannelRequest::Change(it) => return boxed(self.set(name, it)).await.map(ApiReply::ok),
            ChannelRequest::Delete { with_recording } => {
                let deleted = boxed(self.delete_channel(name, row()?, with_recording)).await;
                self.chats.remove_deleted(&name.stream()).await;
                return deleted.map(|()| ApiReply::ok(Done {}));
            }
            ChannelRequest::NewKey { grace } => {
                return boxed(self.replace_key(name, grace)).await.map(ApiReply::ok);
            }
            ChannelRequest::SetImage(slot) => {
                return boxed(self.set_image(name, slot, body))
                    .await
                    .map(ApiReply::ok);
            }
            ChannelRequest::NewLink {
                label,
                seconds,
                is_moderator,
            } => {
                return boxed(self.new_link(name, label, seconds, is_moderator))
                    .await
                    .map(ApiReply::ok);
            }
            ChannelRequest::Preview => {
                return boxed(self.new_preview(name)).await.map(ApiReply::ok);
            }
            ChannelRequest::SetRule(rule) => return boxed(self.set_rule(name, rule)).await,
            ChannelRequest::RemoveImage(slot) => Change::SetImage(slot, None),
            ChannelRequest::SwitchDestination { name, is_on } => {
                Change::SwitchDestination { name, is_on }
            }
            ChannelRequest::RevokeLink(id) => Change::RevokeLink(id),
            ChannelRequest::RemoveDestination(rule) => Change::RemoveDestination(rule),
            ChannelRequest::RemoveRules(kind) => Change::RemoveRules(kind),
        };
        check_confirmed(&self.change_channel(name, &change).await?.unconfirmed)?;
        Ok(ApiReply::ok(Done {}))
    }

    async fn show_channel(&self, name: &ChannelName) -> Result<response::Channel, Error> {
        let (tables, known) = (self.raft.tables(), self.cluster.known().await);
        let (row, stream) = (row_of(&tables, name)?, name.stream());
        let view = self.view(name, &row);
        let mut shown = self
            .cluster
            .live(&|live| {
                Ok(response::Channel {
                    summary: view.summary(live, &known),
                    on_air: live.stream(&stream).ok(),
                    ..response::Channel::default()
                })
            })
            .await?;
        let rules = self.jobs.of_channel(name, &known).await;
        view.add_details(&mut shown, &tables, rules, unix_seconds());
        let configured = self.recorder.configured_max_age(&stream);
        shown.configured_keep_seconds = configured.as_secs();
        let (log, now_ms) = (
            self.recorder.broadcasts().setup().log,
            node::clock::now_ms(),
        );
        let newest = settings::broadcast::newest(&self.raft.tables(), &stream);
        let open = newest.filter(|it| it.ending(log, now_ms).is_none());
        shown.broadcast_seconds = open.map(|it| now_ms.saturating_sub(it.began_ms) / 1_000);
        Ok(shown)
    }

    async fn create(&self, name: &ChannelName, settings: Changes) -> Result<CreatedChannel, Error> {
        self.check_retention(&settings)?;
        let closing = [settings.private, settings.rehearsal, settings.manual_start];
        let (is_closed, (key, secret)) = (closing.contains(&Some(true)), draw_secret()?);
        let settings = with_pass_secret(settings)?;
        let change = Change::Create { settings, secret };
        let stored = self.change_channel(name, &change).await?;
        // The response has the only copy of the key, so a missing confirmation fails the request only for a closed channel.
        if is_closed {
            check_confirmed(&stored.unconfirmed)?;
        }
        let key = stored.changed.key.and(Some(key));
        Ok(CreatedChannel {
            channel: self.show_channel(name).await?,
            srt: key.as_deref().and_then(response::SrtKey::of),
            key,
        })
    }

    async fn set(&self, name: &ChannelName, settings: Changes) -> Result<response::Channel, Error> {
        self.check_retention(&settings)?;
        if settings.record == Some(false) {
            node::task::boxed(self.recordings.until_caught_up(&name.stream())).await?;
        }
        let starts_soon = settings.starting_soon == Some(true);
        let before = row_of(&self.raft.tables(), name)?;
        let releases_encoder = before.cues.holds_encoders
            && settings.rehearsal == Some(false)
            && !starts_soon
            && self.show_channel(name).await?.summary.waiting_encoders > 0;
        let change = Change::Set(with_pass_secret(settings)?);
        let stored = self.change_channel(name, &change).await?;
        if stored.changed.record.is_some_and(|it| it.is_on) {
            self.recordings.check_recordable(&name.stream()).await?;
        }
        check_confirmed(&stored.unconfirmed)?;
        if starts_soon {
            boxed(self.await_starting_soon(name, before.settings.rehearsal)).await?;
        }
        if releases_encoder {
            let is_live = || async {
                let tables = self.raft.tables();
                let state =
                    stage::state(&tables, &name.stream(), &row_of(&tables, name)?, now_ms());
                Ok((state == State::Live).then_some(()))
            };
            self.log.until(KEY_FRAME_TIMEOUT, is_live).await?;
        }
        self.show_channel(name).await
    }

    /// A request that fails is withdrawn, so that the poster does not go on air at a time that nobody expects.
    async fn await_starting_soon(
        &self,
        name: &ChannelName,
        was_rehearsal: bool,
    ) -> Result<(), Error> {
        let Err(why) = self.jobs.until_starting_soon(name).await else {
            return Ok(());
        };
        let withdrawn = Changes {
            starting_soon: Some(false),
            rehearsal: was_rehearsal.then_some(true),
            ..Changes::default()
        };
        self.change_channel(name, &Change::Set(withdrawn)).await?;
        Err(Error::Refused(format!("the poster is not on air: {why}")))
    }

    /// The response has the only copy of the key, so it does not fail for an edge that has not confirmed. The same holds for links.
    async fn replace_key(&self, name: &ChannelName, grace: u64) -> Result<IssuedKey, Error> {
        let (key, secret) = draw_secret()?;
        let change = Change::NewKey { secret, grace };
        let stored = self.change_channel(name, &change).await?;
        let name = stored.changed.key.unwrap_or_default();
        Ok(IssuedKey::new(name, key))
    }

    async fn new_link(
        &self,
        name: &ChannelName,
        label: String,
        seconds: Option<u64>,
        is_moderator: bool,
    ) -> Result<IssuedLink, Error> {
        let created = unix_seconds();
        let link = Link {
            label,
            created,
            until: seconds.map(|it| created + it),
            is_moderator,
            ..Link::default()
        };
        let (id, key) = self.add_link(name, link.clone()).await?;
        Ok(IssuedLink {
            link: channels::show_link(id, link, created),
            page: page_with(name, &key),
            key,
        })
    }

    async fn new_preview(&self, name: &ChannelName) -> Result<Preview, Error> {
        let created = unix_seconds();
        let until = created + PREVIEW_SECONDS;
        let link = Link {
            created,
            until: Some(until),
            is_preview: true,
            ..Link::default()
        };
        let (_, key) = self.add_link(name, link).await?;
        let page = page_with(name, &key);
        Ok(Preview { key, page, until })
    }

    /// Gives a link its secret, and stores it. Returns its ID and the secret.
    async fn add_link(&self, name: &ChannelName, link: Link) -> Result<(String, String), Error> {
        let (key, NewSecret { hash, id }) = draw_secret()?;
        let change = Change::AddLink {
            id: id.clone(),
            link: Link { hash, ..link },
        };
        self.change_channel(name, &change).await?;
        Ok((id, key))
    }

    async fn set_image(
        &self,
        name: &ChannelName,
        slot: Slot,
        file: Bytes,
    ) -> Result<response::Poster, Error> {
        let inspect =
            |file: &[u8]| poster::inspect(file, unix_seconds(), node::random::nonzero() >> 32);
        inspect(&file)?;
        let file = Bytes::from(poster::strip(&file)?);
        let poster = inspect(&file)?;
        request::check_image_room(&self.raft.tables(), (name, slot), &poster)?;
        decided(
            CHANGE_TIMEOUT,
            self.raft.store_chunks(&poster.upload(), &file),
        )
        .await?;
        let shown = poster::show(&poster);
        let change = Change::SetImage(slot, Some(poster));
        check_confirmed(&self.change_channel(name, &change).await?.unconfirmed)?;
        Ok(shown)
    }

    async fn set_rule(
        &self,
        name: &ChannelName,
        definition: Box<Definition>,
    ) -> Result<ApiReply, Error> {
        let platform = channels::platform_of(&definition);
        let rule =
            settings::rule::name_for(&self.raft.tables(), name, (*definition).clone(), platform)?;
        if let Some(refusal) = self.rules.ask_to_confirm(&rule.definition) {
            return Ok(refusal);
        }
        self.jobs.check(&rule)?;
        let change = Change::SetRule {
            definition,
            platform,
        };
        let stored = self.change_channel(name, &change).await?;
        check_confirmed(&stored.unconfirmed)?;
        let name = stored.changed.added_rule.unwrap_or_default();
        Ok(ApiReply::ok(AddedRule { name }))
    }

    async fn change_channel(&self, name: &ChannelName, change: &Change) -> Result<Stored, Error> {
        let now_ms = now_ms();
        let changed = self
            .log
            .transact(|draft| {
                // A new channel adopts this decision, and keeps it under any later configuration.
                if matches!(change, Change::Create { .. }) {
                    let stream = name.stream();
                    settings::record::decide(draft, &stream, self.recorder.is_configured(&stream));
                }
                request::change(draft, name, change, now_ms)
            })
            .await?;
        Ok(boxed(self.await_effects(name, change, changed)).await)
    }

    /// Waits until origins and edges act on a committed change.
    async fn await_effects(&self, name: &ChannelName, change: &Change, changed: Changed) -> Stored {
        log(name, change, &changed);
        if let Some(command) = changed.record {
            self.recordings
                .announce_record(&name.stream(), command)
                .await;
        }
        if changed.has_switched
            || matches!(change, Change::Set(it) if it.private.or(it.rehearsal).is_some())
        {
            self.broadcasts.until_succeeded(&name.stream()).await;
        }
        let opens = matches!(change, Change::Set(set) if set.open_broadcasts == Some(true));
        let may_close = matches!(
            change,
            Change::Create { .. } | Change::Set(_) | Change::Delete { .. } | Change::RevokeLink(_)
        );
        let mut unconfirmed = if !changed.concerns_edges && !opens {
            Vec::new()
        } else if may_close {
            self.reports.unconfirmed_closing().await
        } else {
            self.reports.unconfirmed().await
        };
        let ends = changed
            .removed_rules
            .iter()
            .chain(&changed.stopped_rules)
            .map(|it| self.jobs.until_ended(it));
        let running = futures_util::future::join_all(ends).await;
        unconfirmed.extend(running.concat());
        if matches!(change, Change::Create { .. } | Change::Set(_)) {
            unconfirmed.extend(self.jobs.until_withheld(name).await);
        }
        unconfirmed.sort();
        unconfirmed.dedup();
        Stored {
            changed,
            unconfirmed,
        }
    }

    fn check_retention(&self, settings: &Changes) -> Result<(), Error> {
        let removes = settings.keep_seconds.flatten().is_some_and(|it| it > 0);
        match removes && self.recorder.bucket().is_some() {
            true => Err(Error::Refused(
                "recordings are in an object store, where only a lifecycle rule removes old segments".to_owned(),
            )),
            false => Ok(()),
        }
    }

    fn view<'a>(&self, name: &'a ChannelName, row: &'a Channel) -> View<'a> {
        let record = self.recorder.is_listed(&name.stream());
        let tables = self.raft.tables();
        let needs_key = settings::guard::needs_key(&tables, name);
        View {
            state: stage::state(&tables, &name.stream(), row, now_ms()),
            name,
            row,
            record,
            needs_key,
        }
    }
}

fn row_of(tables: &Tables, name: &ChannelName) -> Result<Channel, Error> {
    let row = tables.get(name.as_str()).row;
    row.ok_or_else(|| channel::unknown(name.as_str()).into())
}

fn with_pass_secret(mut settings: Changes) -> Result<Changes, Error> {
    if settings.allow_cdn == Some(true) {
        settings.pass_secret = Some(draw_secret()?.1.hash);
    }
    Ok(settings)
}

/// A secret, and what the Raft log gets of it.
fn draw_secret() -> Result<(String, NewSecret), Error> {
    let secret = node::admin::new_key().map_err(Error::Unavailable)?;
    let stored = NewSecret {
        hash: SecretHash(hash(&secret)),
        id: format!("{:08x}", node::random::nonzero() >> 32),
    };
    Ok((secret, stored))
}

fn log(name: &ChannelName, change: &Change, changed: &Changed) {
    match change {
        Change::Create { settings, .. } => {
            info!(%name, private = settings.private, "a channel is created");
        }
        Change::Set(Changes {
            private: Some(private),
            ..
        }) => info!(%name, private, "the privacy of a channel is set"),
        Change::Set(Changes {
            rehearsal: Some(rehearsal),
            ..
        }) => info!(%name, rehearsal, "the stage of a channel is set"),
        Change::SwitchDestination { name: rule, is_on } => {
            info!(%name, rule, on = is_on, "a destination is switched");
        }
        Change::Delete { .. } => info!(%name, "a channel is deleted"),
        Change::NewKey { grace, .. } => info!(%name, grace, "a channel has a new stream key"),
        Change::AddLink { id, link } if !link.is_preview => {
            info!(%name, link = id, until = link.until, "a share link is issued");
        }
        Change::RevokeLink(id) => info!(%name, link = id, "a share link is revoked"),
        Change::SetRule { definition, .. } => {
            let rule = jobs::Rule::new(Definition {
                name: changed.added_rule.clone().unwrap_or_default(),
                ..(**definition).clone()
            });
            rule.iter().for_each(origin_service::jobs::log_added);
        }
        Change::Set(_)
        | Change::SetImage(..)
        | Change::AddLink { .. }
        | Change::RemoveDestination(_)
        | Change::RemoveRules(_) => {}
    }
    for name in &changed.removed_rules {
        info!(name, "a rule for jobs is removed");
    }
}
