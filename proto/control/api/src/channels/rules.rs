//! The rules for jobs that apply to a channel's stream: its destinations, camera, qualities and fallback.

use access::channel::ChannelName;
use jobs::{About, Definition, Kind, Rule, Scheduler};

use super::Preset;
use crate::owned;
use crate::problems::Known;
use crate::response::{self, ChannelRule, Ladder, Rung};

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
            shown.picture = Some(slate.picture);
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

/// The name of the preset that has the host of a new rule.
#[must_use]
pub fn platform_of(definition: &Definition) -> Option<&'static str> {
    Some(preset_of(&Rule::new(definition.clone()).ok()?.about)?.name)
}
