//! The requests that change a channel. Each is one transaction, so a channel is always entirely old or entirely new.

use access::channel::ChannelName;
use jobs::{Definition, Kind};
use ledger::tables::{Draft, Tables};
use recording::broadcast::Visibility;

use crate::channel::{CHANNELS_MAX, Changes, Channel, Settings, unknown};
use crate::key::{self, Key, Named, PUBLISH, SecretHash};
use crate::link::{self, Link};
use crate::poster::{Poster, Slot};
use crate::{Refusal, broadcast, chat, inheritance, past, record, rendition, rule, stage};

/// A request that changes one channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Creates the channel. It takes over the key, the recording command and the rules that its stream has.
    Create {
        /// The settings that differ from the defaults.
        settings: Changes,
        /// The stream key, unless a key stands for the stream already.
        secret: NewSecret,
    },
    /// Changes some settings.
    Set(Changes),
    /// Deletes the channel with its stream key, links, poster, rules and chats, and hides its recordings.
    Delete {
        /// The settings for which the caller has checked that no media becomes public or expires.
        checked: Settings,
        /// The same transaction deletes the recording of the channel's stream, so that recording needs no hiding.
        with_recording: bool,
    },
    /// Replaces the stream key.
    NewKey {
        /// The new key.
        secret: NewSecret,
        /// Seconds for which the old key stays valid.
        grace: u64,
    },
    /// Sets an image whose chunks are stored, or removes the image.
    SetImage(Slot, Option<Poster>),
    /// Adds a share link or a preview.
    AddLink {
        /// Unique in the channel.
        id: String,
        /// The link.
        link: Link,
    },
    /// Revokes the share link with this ID.
    RevokeLink(String),
    /// Adds a destination, or replaces the camera, the qualities or the fallback.
    SetRule {
        /// The rule.
        definition: Box<Definition>,
        /// The name of the preset that has the rule's host.
        platform: Option<&'static str>,
    },
    /// Removes the destination with this name, with or without the channel's name before it.
    RemoveDestination(String),
    /// Turns the destination with this name on or off.
    SwitchDestination {
        /// As in [`Self::RemoveDestination`].
        name: String,
        /// The destination gets the channel's broadcasts.
        is_on: bool,
    },
    /// Removes the camera, the qualities or the fallback.
    RemoveRules(Kind),
}

/// The random values of a new stream key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewSecret {
    /// The hash of the secret.
    pub hash: SecretHash,
    /// Ends the key's name if another key has the usual one.
    pub id: String,
}

/// What a request has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// The name of the key that has the new secret.
    pub key: Option<String>,
    /// The name of the rule that was added or replaced.
    pub added_rule: Option<String>,
    /// The names of the rules that were removed.
    pub removed_rules: Vec<String>,
    /// The names of the rules that were turned off.
    pub stopped_rules: Vec<String>,
    /// A rehearsal has begun or ended, or the visibility has changed.
    pub has_switched: bool,
    /// The new recording command.
    pub record: Option<record::Command>,
    /// The request is about something that edges enforce or show, so they must confirm it.
    pub concerns_edges: bool,
}

/// Carries out a request at the wall time `now_ms`.
///
/// # Errors
/// The channel, the link or the rule does not exist, the channel exists already, or a limit is reached.
pub fn change(
    draft: &mut Draft<'_>,
    name: &ChannelName,
    change: &Change,
    now_ms: u64,
) -> Result<Changed, Refusal> {
    let before = draft.get::<Channel>(name.as_str());
    let row = match (before.clone(), matches!(change, Change::Create { .. })) {
        (Some(row), false) => row,
        (None, true) => Channel::default(),
        (None, false) => return Err(unknown(name.as_str())),
        (Some(_), true) => {
            let why = format!("there is a channel {name} already");
            return Err(Refusal::Refused(why));
        }
    };
    let mut edit = Edit {
        draft,
        name,
        now_ms,
        changed: Changed::default(),
    };
    match change {
        Change::Create { settings, secret } => edit.create(settings, secret)?,
        Change::Set(settings) => edit.set(row, settings)?,
        Change::Delete {
            checked,
            with_recording,
        } => edit.delete(row, checked, *with_recording)?,
        Change::NewKey { secret, grace } => edit.replace_key(row, secret, *grace),
        Change::SetImage(slot, image) => edit.set_image(row, *slot, image.as_ref())?,
        Change::AddLink { id, link } => link::add(edit.draft, name, id, link)?,
        Change::RevokeLink(id) => link::revoke(edit.draft, name, id)?,
        Change::SetRule {
            definition,
            platform,
        } => edit.set_rule(definition, *platform)?,
        Change::RemoveDestination(given) => edit.remove_destination(given)?,
        Change::SwitchDestination { name, is_on } => edit.switch_destination(name, *is_on)?,
        Change::RemoveRules(kind) => edit.remove_kind(*kind)?,
    }
    let mut changed = edit.changed;
    let after = draft.get::<Channel>(name.as_str());
    // A request about a destination waits for the destination's worker instead.
    let enforced = |row: Channel| Channel {
        jobs: Vec::new(),
        ..row.for_edges()
    };
    changed.concerns_edges |= before.map(enforced) != after.map(enforced)
        || matches!(change, Change::AddLink { .. } | Change::RevokeLink(_));
    Ok(changed)
}

/// Checks that a new image fits beside the other images of all channels.
///
/// # Errors
/// All images together would be too large.
pub fn check_image_room(
    tables: &Tables,
    (name, slot): (&ChannelName, Slot),
    image: &Poster,
) -> Result<(), Refusal> {
    let kept = Channel::all(tables).map(|(channel, row)| {
        let replaced = row.image(slot).filter(|_| channel == *name);
        row.images().map(|it| it.bytes).sum::<usize>() - replaced.map_or(0, |it| it.bytes)
    });
    match kept.sum::<usize>() + image.bytes <= Poster::TOTAL_BYTES_MAX {
        true => Ok(()),
        false => Err(Refusal::Refused(format!(
            "all posters and pictures together have at most {} MiB: remove some, or use smaller files",
            Poster::TOTAL_BYTES_MAX >> 20
        ))),
    }
}

/// One request while it is drafted.
struct Edit<'a, 'd> {
    draft: &'a mut Draft<'d>,
    name: &'a ChannelName,
    now_ms: u64,
    changed: Changed,
}

impl Edit<'_, '_> {
    const fn now(&self) -> u64 {
        self.now_ms / 1_000
    }

    fn store(&mut self, row: &Channel) {
        self.draft.put(self.name.as_str(), Some(row));
    }

    fn create(&mut self, settings: &Changes, secret: &NewSecret) -> Result<(), Refusal> {
        self.draft.depend_on::<Channel>("");
        if self.draft.peek().keys::<Channel>("").count() >= CHANNELS_MAX {
            let why = format!("there are {CHANNELS_MAX} channels already");
            return Err(Refusal::Refused(why));
        }
        let command = self.name.stream().to_string();
        let mut row = Channel {
            created: self.now(),
            record: self.draft.get(&command),
            ..Channel::default()
        };
        self.draft.remove::<record::Command>(&command);
        self.draft.depend_on::<rule::Row>("");
        rule::adopt(self.draft, self.name, &mut row);
        // Private broadcasts of this name were not made for the links of this channel.
        let stream = self.name.stream();
        broadcast::hide_all(self.draft, &stream, Visibility::Private, self.now_ms);
        row.key = Some(match self.take_key(&row) {
            Some(key) => key,
            None => self.new_key(secret),
        });
        self.set(row, settings)
    }

    fn set(&mut self, mut row: Channel, settings: &Changes) -> Result<(), Refusal> {
        let (stream, mut settings) = (self.name.stream(), settings.clone());
        let audience = |settings: &Settings| (settings.private, settings.rehearsal);
        let before @ (was_private, was_rehearsal) = audience(&row.settings);
        // An operator repeats such a request until all edges have confirmed it.
        let enforced = [
            settings.private,
            settings.admit_tokens,
            settings.allow_cdn,
            settings.rehearsal,
        ];
        self.changed.concerns_edges = enforced.iter().any(Option::is_some);
        stage::handle_request(self.draft, (&stream, &mut row), &mut settings, self.now_ms)?;
        if let Some(is_on) = settings.record {
            let previous = record::of(self.draft.peek(), &self.name.stream()).max(row.record);
            row.record = Some(record::Command::after(previous, is_on, self.now_ms));
            self.changed.record = row.record;
        }
        if let Some(is_allowed) = settings.allow_cdn {
            row.pass_secret = settings.pass_secret.filter(|_| is_allowed);
        }
        row.settings = settings.apply(row.settings);
        self.changed.has_switched = audience(&row.settings) != before;
        if self.changed.has_switched {
            broadcast::switch(self.draft, &stream, self.now_ms);
        }
        if !row.settings.rehearsal && (was_rehearsal || was_private && !row.settings.private) {
            past::close(self.draft, &stream);
        }
        if settings.open_broadcasts == Some(true) {
            broadcast::open_private(self.draft, &stream, self.now_ms);
        }
        if settings.chat == Some(true)
            && let Some(newest) = broadcast::read_newest(self.draft, &stream)
        {
            chat::follow(self.draft, self.name, &newest);
        }
        self.store(&row);
        if row.settings.private && !was_private {
            self.stop_destinations(&row)?;
        }
        Ok(())
    }

    /// Turns off the pushes that name the channel's stream or one of its published renditions.
    fn stop_destinations(&mut self, row: &Channel) -> Result<(), Refusal> {
        let streams = rendition::streams(self.name, row).chain([self.name.stream()]);
        let paths = Vec::from_iter(streams.map(|stream| stream.path()));
        let is_own = |path: &str| paths.iter().any(|own| own == path);
        self.changed.stopped_rules = rule::stop_pushes(self.draft, is_own)?;
        Ok(())
    }

    fn delete(
        &mut self,
        row: Channel,
        checked: &Settings,
        with_recording: bool,
    ) -> Result<(), Refusal> {
        let decisive = |it: &Settings| (it.private, it.rehearsal, it.keep_seconds);
        if decisive(&row.settings) != decisive(checked) {
            let why = format!("{} was changed meanwhile: try again", self.name);
            return Err(Refusal::Refused(why));
        }
        let rules = self.own_rules(|_| true);
        self.remove_rules(rules);
        self.take_key(&row);
        link::revoke_all(self.draft, self.name);
        // A later channel of this name must neither continue nor show what this one has sent.
        let stream = self.name.stream();
        broadcast::switch(self.draft, &stream, self.now_ms);
        if row.settings.private || row.settings.rehearsal {
            past::close(self.draft, &stream);
        }
        past::forget_destinations(self.draft, &stream);
        if !with_recording {
            broadcast::hide_all(self.draft, &stream, Visibility::Public, self.now_ms);
        }
        inheritance::note(self.draft, &stream, !with_recording, self.now_ms);
        broadcast::hide_renditions(self.draft, self.name, &row, self.now_ms);
        chat::erase(self.draft, self.name, None);
        self.draft.remove::<Channel>(self.name.as_str());
        for image in row.images() {
            image.upload().remove(self.draft);
        }
        // The stream goes on being recorded, or not, as it was with its channel.
        if let Some(command) = row.record {
            record::merge(self.draft, &self.name.stream(), command);
        }
        Ok(())
    }

    fn replace_key(&mut self, mut row: Channel, secret: &NewSecret, grace: u64) {
        let now = self.now();
        row.key = Some(match self.take_key(&row) {
            Some(mut it) => {
                it.key.rotate(secret.hash, now.saturating_add(grace), now);
                self.changed.key = Some(it.name.clone());
                it
            }
            None => self.new_key(secret),
        });
        self.store(&row);
    }

    /// The stream key. If that key has a row of its own, the row is removed.
    fn take_key(&mut self, row: &Channel) -> Option<Named> {
        let key = row.stream_key(self.draft.peek(), self.name, self.now())?;
        self.draft.remove::<Key>(&key.name);
        Some(key)
    }

    /// The name is `channel-NAME`, unless an operator has given that name to another key.
    fn new_key(&mut self, secret: &NewSecret) -> Named {
        let mut name = format!("channel-{}", self.name);
        if key::find(self.draft, &name).is_some() {
            name = format!("{name}-{}", secret.id);
        }
        self.changed.key = Some(name.clone());
        let key = Key {
            hash: secret.hash,
            may: PUBLISH,
            public: self.name.path(),
            issued: self.now(),
            ..Key::default()
        };
        Named { name, key }
    }

    fn set_image(
        &mut self,
        mut row: Channel,
        slot: Slot,
        image: Option<&Poster>,
    ) -> Result<(), Refusal> {
        if let Some(image) = image {
            image.upload().require(self.draft)?;
        }
        let place = match slot {
            Slot::Poster => &mut row.poster,
            Slot::Picture => &mut row.picture,
        };
        let replaced = std::mem::replace(place, image.cloned());
        if let Some(replaced) = replaced.filter(|it| Some(it) != image) {
            replaced.upload().remove(self.draft);
        }
        self.store(&row);
        Ok(())
    }

    /// A channel has one camera, one ladder and one fallback, so such a rule replaces the others of its kind.
    fn set_rule(&mut self, definition: &Definition, platform: Option<&str>) -> Result<(), Refusal> {
        let rule = rule::name_for(self.draft.peek(), self.name, definition.clone(), platform)?;
        let new = &rule.about;
        let replaced = self
            .own_rules(|it| new.kind != Kind::Push && it.kind == new.kind && it.name != new.name);
        self.remove_rules(replaced);
        self.changed.added_rule = Some(new.name.clone());
        rule::add(self.draft, &rule)
    }

    fn remove_destination(&mut self, given: &str) -> Result<(), Refusal> {
        let rule = self.destination(given)?;
        self.remove_rules(vec![rule]);
        Ok(())
    }

    fn switch_destination(&mut self, given: &str, is_on: bool) -> Result<(), Refusal> {
        let name = self.destination(given)?;
        rule::switch(self.draft, &name, is_on)?;
        self.changed.stopped_rules.extend((!is_on).then_some(name));
        Ok(())
    }

    /// The name of a destination's rule.
    fn destination(&mut self, given: &str) -> Result<String, Refusal> {
        let names = [given.to_owned(), format!("{}.{given}", self.name)];
        let rules = self.own_rules(|it| it.kind == Kind::Push && names.contains(&it.name));
        rules
            .into_iter()
            .next()
            .ok_or_else(|| self.lacks("destination"))
    }

    fn remove_kind(&mut self, kind: Kind) -> Result<(), Refusal> {
        let rules = self.own_rules(|it| it.kind == kind);
        if rules.is_empty() {
            return Err(self.lacks("rule"));
        }
        self.remove_rules(rules);
        Ok(())
    }

    fn lacks(&self, what: &str) -> Refusal {
        Refusal::NotFound(format!("{} has no such {what} of its own", self.name))
    }

    fn remove_rules(&mut self, rules: Vec<String>) {
        for name in &rules {
            rule::remove(self.draft, name);
        }
        self.changed.removed_rules = rules;
    }

    fn own_rules(&mut self, is_meant: impl Fn(&jobs::About) -> bool) -> Vec<String> {
        self.draft.depend_on::<rule::Row>("");
        let own = rule::own(self.draft.peek(), self.name).into_iter();
        let meant = own.map(|it| it.about).filter(is_meant);
        meant.map(|it| it.name).collect()
    }
}
