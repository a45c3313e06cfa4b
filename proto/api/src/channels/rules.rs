//! The rules for jobs that apply to a channel's stream: its destinations, camera, qualities and fallback.

use access::channel::ChannelName;
use jobs::{About, Definition, Kind, Rule, Scheduler};

use super::Preset;
use crate::problems::Known;
use crate::response::{self, ChannelRule, Ladder, Rung};
use crate::{Error, owned};

/// The rules of one channel, as its response shows them.
#[derive(Debug, Default)]
pub struct Rules {
    pub(super) destinations: Vec<ChannelRule>,
    pub(super) camera: Option<ChannelRule>,
    pub(super) qualities: Option<ChannelRule>,
    pub(super) fallback: Option<ChannelRule>,
}

impl Rules {
    /// `own` are the stored rules that name exactly the channel's stream.
    #[must_use]
    pub fn of(name: &ChannelName, scheduler: &Scheduler, own: &[Rule], known: &Known) -> Self {
        let (path, listed) = (name.path(), crate::jobs::list(scheduler, known));
        let show = |about: &About| {
            let mut rule = listed
                .rules
                .iter()
                .find(|it| it.name == about.name)?
                .clone();
            rule.jobs.retain(|it| it.stream == path);
            let stored = own.iter().find(|it| it.about.name == about.name);
            let stored = stored.filter(|_| !scheduler.is_configured(&about.name));
            Some(with_settings(rule, about, stored.map(|it| &it.definition)))
        };
        let all = scheduler.rules();
        let of_kind = |kind| {
            let path = &path;
            all.iter()
                .filter(move |it| it.kind == kind && it.streams.has(path))
        };
        let in_force = |kind| {
            let best = of_kind(kind).max_by_key(|it| it.streams.precedence());
            best.and_then(show)
        };
        Self {
            destinations: of_kind(Kind::Push).filter_map(show).collect(),
            camera: in_force(Kind::Pull),
            qualities: in_force(Kind::Renditions),
            fallback: in_force(Kind::Fallback),
        }
    }
}

fn with_settings(rule: response::Rule, about: &About, own: Option<&Definition>) -> ChannelRule {
    let mut shown = ChannelRule {
        rule,
        own: own.is_some(),
        ..ChannelRule::default()
    };
    match (about.kind, own) {
        (Kind::Push, _) => shown.preset = Some(preset_of(about).map(|it| it.name.to_owned())),
        (Kind::Renditions, _) => {
            let renditions = &about.renditions;
            let rungs = renditions.rungs.iter().map(|it| Rung {
                name: it.name.clone(),
                height: it.height,
                bitrate: it.bitrate,
            });
            shown.convert_audio = Some(renditions.convert_audio);
            shown.transcode = Some(match renditions.rungs.is_empty() {
                true => Ladder::Default(renditions.default_ladder),
                false => Ladder::Rungs(rungs.collect()),
            });
        }
        (Kind::Fallback, Some(Definition { slate, .. })) => {
            shown.file = Some(owned(&slate.file));
            shown.image = Some(owned(&slate.image));
            shown.stream = Some(owned(&slate.stream));
            shown.seconds = Some(slate.seconds);
            shown.always = Some(slate.always);
            shown.after_end = Some(slate.after_end);
        }
        (Kind::Pull | Kind::Exchange | Kind::Conversion, _) | (Kind::Fallback, None) => {}
    }
    shown
}

fn preset_of(about: &About) -> Option<&'static Preset> {
    Preset::at(&about.hosts.first()?.name)
}

/// Gives a channel's new rule its name, such as `main.youtube`. `stored` are all rules from the API.
///
/// A destination without a name replaces an equal one, so that a repeated request does not send the stream twice.
///
/// # Errors
/// The rule is invalid, or a rule for other streams has the name.
pub fn name_rule(
    channel: &ChannelName,
    mut definition: Definition,
    stored: &[Rule],
) -> Result<Definition, Error> {
    let own = |rule: &Rule| rule.about.streams.as_str() == definition.streams;
    let find = |name: &str| stored.iter().find(|it| it.about.name == name);
    let prefix = format!("{channel}.");
    let name = match (definition.kind, definition.name.as_str()) {
        (Kind::Push, "") => {
            let rule = Rule::new(definition.clone());
            let rule = rule.map_err(|why| Error::Refused(why.to_string()))?;
            let is_equal = |it: &&Rule| {
                own(it) && it.about.kind == Kind::Push && it.endpoints == rule.endpoints
            };
            let first = preset_of(&rule.about).map_or("destination", |it| it.name);
            let mut names = (1..=stored.len() + 1).map(|number| match number {
                1 => format!("{prefix}{first}"),
                _ => format!("{prefix}{first}-{number}"),
            });
            match stored.iter().find(is_equal) {
                Some(equal) => equal.about.name.clone(),
                None => names.find(|it| find(it).is_none()).unwrap_or_default(),
            }
        }
        (Kind::Push, given) if find(given).is_some_and(own) => given.to_owned(),
        (Kind::Push, given) => format!("{prefix}{}", given.strip_prefix(&prefix).unwrap_or(given)),
        (Kind::Pull, _) => format!("{prefix}camera"),
        (Kind::Renditions, _) => format!("{prefix}qualities"),
        (kind @ (Kind::Fallback | Kind::Exchange | Kind::Conversion), _) => {
            format!("{prefix}{}", kind.name())
        }
    };
    if find(&name).is_some_and(|it| !own(it)) {
        let why = format!("{name} is a rule for other streams: remove it first");
        return Err(Error::Refused(why));
    }
    definition.name = name;
    Ok(definition)
}

#[cfg(test)]
mod tests {
    use model::Secret;

    use super::*;

    fn push(name: &str, streams: &str, key: &str) -> Definition {
        Definition {
            name: name.to_owned(),
            streams: streams.to_owned(),
            urls: vec![Secret::new(Preset::named("youtube").unwrap().url)],
            key: Secret::new(key),
            ..Definition::default()
        }
    }

    #[test]
    fn a_destination_replaces_only_an_equal_one_or_the_one_that_it_names() {
        let stored = [
            push("a.youtube", "live/a", "one"),
            push("a.other", "live/b", "one"),
        ];
        let stored = stored.map(|it| Rule::new(it).unwrap());
        for (name, key, expected) in [
            ("", "one", Some("a.youtube")),
            ("", "two", Some("a.youtube-2")),
            ("youtube", "two", Some("a.youtube")),
            ("a.youtube", "two", Some("a.youtube")),
            ("other", "two", None),
        ] {
            let named = name_rule(&"a".parse().unwrap(), push(name, "live/a", key), &stored);
            assert_eq!(
                named.ok().map(|it| it.name).as_deref(),
                expected,
                "{name} {key}"
            );
        }
    }
}
