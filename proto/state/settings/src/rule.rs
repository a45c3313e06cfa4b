//! Rules for jobs from the API. A rule for exactly the stream of a [channel](crate::channel) is derived from the channel's
//! row; the functions here find a rule in either place.

use access::channel::ChannelName;
use bytes::{Buf as _, Bytes};
use jobs::limits::RULES_MAX;
use jobs::{Definition, Kind, Rule};
use ledger::tables::{Draft, Schema, Tables};
use model::LogIndex;

use crate::channel::{Channel, Job};
use crate::{Refusal, past};

/// A rule with its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The rule, with its secrets.
    pub rule: Rule,
    /// The rule is a push from a backup that no operator has started since. The cluster of the backup may still send to its
    /// destination.
    pub is_paused: bool,
}

/// A rule that is a row of its own, under its name.
pub struct Row(pub(crate) Definition);

impl Schema for Row {
    const TABLE: &'static str = "jobs";

    fn encode(&self) -> Bytes {
        self.0.encode()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Definition::decode(bytes).map(Self)
    }
}

/// The entry at which a Raft log was restored from a backup. Each restore has a row of its own.
pub struct RestoredAt(pub LogIndex);

impl Schema for RestoredAt {
    const TABLE: &'static str = "restores";

    fn encode(&self) -> Bytes {
        self.0.0.to_be_bytes().to_vec().into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        Some(Self(LogIndex(bytes.try_get_u64().ok()?)))
    }
}

/// The entry of the last restore; 0 if there was none.
fn restored_at(tables: &Tables) -> LogIndex {
    let all = tables.rows::<RestoredAt>().map(|(_, row)| row.0);
    all.max().unwrap_or_default()
}

/// Whether this Raft log was restored from a backup, however long ago.
pub(crate) fn follows_restore(tables: &Tables) -> bool {
    tables.keys::<RestoredAt>("").next().is_some()
}

/// All rules, in the order of their names.
#[must_use]
pub fn all(tables: &Tables) -> Vec<Stored> {
    let of_channels = Channel::all(tables).flat_map(|(name, row)| {
        let jobs = row.jobs.into_iter();
        jobs.map(move |job| job.for_stream(name.path()))
    });
    let restored = restored_at(tables);
    let stored = |job: Job| {
        let is_paused = job.definition.kind == Kind::Push
            && !job.definition.is_off
            && LogIndex(job.written) < restored;
        let rule = Rule::new(job.definition).ok()?;
        Some(Stored { rule, is_paused })
    };
    let all = separate(tables).chain(of_channels);
    let mut all: Vec<_> = all.filter_map(stored).collect();
    all.sort_by(|a, b| a.rule.about.name.cmp(&b.rule.about.name));
    all
}

/// The rules that name exactly the stream of a channel.
#[must_use]
pub fn own(tables: &Tables, channel: &ChannelName) -> Vec<Rule> {
    let all = all(tables).into_iter().map(|it| it.rule);
    all.filter(|it| channel_of(it).as_ref() == Some(channel))
        .collect()
}

/// Adds a rule, or replaces the one with its name.
///
/// # Errors
/// A rule of another kind has the name, or there are too many rules.
pub fn add(draft: &mut Draft<'_>, rule: &Rule) -> Result<(), Refusal> {
    let (name, all) = (&rule.about.name, read_all(draft));
    match all
        .iter()
        .map(|it| &it.rule.about)
        .find(|it| it.name == *name)
    {
        Some(other) if other.kind != rule.about.kind => {
            return Err(Refusal::Refused(format!(
                "{name} is a rule of the kind {}: remove it, or choose another name",
                other.kind.name()
            )));
        }
        None if all.len() >= RULES_MAX => {
            let why = format!("there are {RULES_MAX} rules already");
            return Err(Refusal::Refused(why));
        }
        Some(_) | None => {}
    }
    remove(draft, name);
    let channel = channel_of(rule).filter(|name| draft.get::<Channel>(name.as_str()).is_some());
    if let Some(channel) =
        channel.filter(|_| rule.about.kind == Kind::Push && !rule.definition.is_off)
    {
        past::close_to_destinations(draft, &channel.stream());
    }
    let job = Job {
        definition: rule.definition.clone(),
        written: restored_at(draft.peek()).0,
    };
    if let Some(channel) = channel_of(rule)
        && let Some(mut row) = draft.get::<Channel>(channel.as_str())
        && row.add_job(job)
    {
        draft.put(channel.as_str(), Some(&row));
    } else {
        draft.overwrite(name, &Row(rule.definition.clone()));
    }
    Ok(())
}

/// Removes a rule. Returns whether there was one with this name.
pub fn remove(draft: &mut Draft<'_>, name: &str) -> bool {
    if draft.peek().get::<Row>(name).row.is_some() {
        draft.remove::<Row>(name);
        return true;
    }
    draft.depend_on::<Channel>("");
    let is_meant = |job: &Job| job.definition.name == name;
    let found = Channel::all(draft.peek()).find(|(_, row)| row.jobs.iter().any(is_meant));
    let Some((channel, mut row)) = found else {
        return false;
    };
    row.jobs.retain(|job| !is_meant(job));
    draft.put(channel.as_str(), Some(&row));
    true
}

/// Starts a push that is [paused](Stored::is_paused). Returns whether the rule was paused.
///
/// # Errors
/// There is no such rule, or the push is [off](Definition::is_off).
pub fn resume(draft: &mut Draft<'_>, name: &str) -> Result<bool, Refusal> {
    let is_off = |stored: &Stored| stored.rule.about.name == name && stored.rule.definition.is_off;
    if read_all(draft).iter().any(is_off) {
        return Err(Refusal::Refused(format!(
            "{name} is off: turn it on with selvage channel destination on, or add the rule again"
        )));
    }
    switch(draft, name, true)
}

/// Turns off the pushes that name one of the closed streams. Returns their names.
pub(crate) fn stop_pushes(
    draft: &mut Draft<'_>,
    is_closed: impl Fn(&str) -> bool,
) -> Result<Vec<String>, Refusal> {
    let mut stopped = Vec::new();
    for Stored { rule, .. } in read_all(draft) {
        let is_on = rule.about.kind == Kind::Push && !rule.definition.is_off;
        if is_on && rule.about.streams.only().is_some_and(&is_closed) {
            switch(draft, &rule.about.name, false)?;
            stopped.push(rule.about.name);
        }
    }
    Ok(stopped)
}

/// Turns a push on or off, which also ends its pause. Returns whether the rule has changed.
pub(crate) fn switch(draft: &mut Draft<'_>, name: &str, is_on: bool) -> Result<bool, Refusal> {
    let mut all = read_all(draft).into_iter();
    let found = all.find(|it| it.rule.about.name == name);
    let Stored {
        mut rule,
        is_paused,
    } = found.ok_or_else(|| unknown(name))?;
    let was_off = std::mem::replace(&mut rule.definition.is_off, !is_on);
    let changes = is_paused || was_off == is_on;
    if changes {
        add(draft, &rule)?;
    }
    Ok(changes)
}

/// The refusal of a request about a rule that does not exist.
#[must_use]
pub fn unknown(name: &str) -> Refusal {
    Refusal::NotFound(format!("there is no rule {name}"))
}

/// Checks a new rule.
///
/// # Errors
/// A field makes no sense.
pub fn check(definition: Definition) -> Result<Rule, Refusal> {
    let rule = Rule::new(definition).and_then(Rule::check_new);
    rule.map_err(|why| Refusal::Refused(why.to_string()))
}

/// Gives a channel's new rule its name, such as `main.youtube`. A destination without a name replaces an equal one, so that a
/// repeated request does not send the stream twice. Otherwise such a destination is named after `platform`.
///
/// # Errors
/// The rule is invalid, or a rule for other streams has the name.
pub fn name_for(
    tables: &Tables,
    channel: &ChannelName,
    mut definition: Definition,
    platform: Option<&str>,
) -> Result<Rule, Refusal> {
    let stored = Vec::from_iter(all(tables).into_iter().map(|it| it.rule));
    let is_own = |rule: &Rule| channel_of(rule).as_ref() == Some(channel);
    let find = |name: &str| stored.iter().find(|it| it.about.name == name);
    let prefix = format!("{channel}.");
    let name = match (definition.kind, definition.name.as_str()) {
        (Kind::Push, "") => {
            let rule = check(definition.clone())?;
            let is_equal = |it: &&Rule| {
                is_own(it) && it.about.kind == Kind::Push && it.endpoints == rule.endpoints
            };
            let first = platform.unwrap_or("destination");
            let mut names = (1..=stored.len() + 1).map(|number| match number {
                1 => format!("{prefix}{first}"),
                _ => format!("{prefix}{first}-{number}"),
            });
            match stored.iter().find(is_equal) {
                Some(equal) => equal.about.name.clone(),
                None => names.find(|it| find(it).is_none()).unwrap_or_default(),
            }
        }
        (Kind::Push, given) if find(given).is_some_and(is_own) => given.to_owned(),
        (Kind::Push, given) => format!("{prefix}{}", given.strip_prefix(&prefix).unwrap_or(given)),
        (Kind::Pull, _) => format!("{prefix}camera"),
        (Kind::Renditions, _) => format!("{prefix}qualities"),
        (kind @ (Kind::Fallback | Kind::Exchange | Kind::Conversion), _) => {
            format!("{prefix}{}", kind.name())
        }
    };
    if find(&name).is_some_and(|it| !is_own(it)) {
        let why = format!("{name} is a rule for other streams: remove it first");
        return Err(Refusal::Refused(why));
    }
    definition.name = name;
    check(definition)
}

/// Moves the separate rules for a channel's stream into the channel's row, as far as they fit.
pub(crate) fn adopt(draft: &mut Draft<'_>, channel: &ChannelName, row: &mut Channel) {
    let is_own = |job: &Job| {
        let streams = jobs::Streams::try_from(job.definition.streams.clone());
        streams.is_ok_and(|it| it.only().and_then(ChannelName::at).as_ref() == Some(channel))
    };
    for job in Vec::from_iter(separate(draft.peek()).filter(is_own)) {
        let name = job.definition.name.clone();
        if row.add_job(job) {
            draft.remove::<Row>(&name);
        }
    }
}

/// All rules, on the condition that none changes.
fn read_all(draft: &mut Draft<'_>) -> Vec<Stored> {
    draft.depend_on::<Row>("");
    draft.depend_on::<Channel>("");
    all(draft.peek())
}

fn separate(tables: &Tables) -> impl Iterator<Item = Job> {
    tables.keys::<Row>("").filter_map(|name| {
        let read = tables.get::<Row>(name);
        Some(Job {
            definition: read.row?.0,
            written: read.version.0,
        })
    })
}

fn channel_of(rule: &Rule) -> Option<ChannelName> {
    ChannelName::at(rule.about.streams.only()?)
}
