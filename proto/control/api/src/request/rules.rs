//! The requests that add rules for jobs.

use jobs::ladder::{Renditions, Rung};
use jobs::{Definition, Kind};

use super::{invalid, text};
use crate::input::{NewRule, NewRung, RuleOptions, Text, Transcode};
use crate::{Error, Request};

pub(crate) fn add((rule, options): (NewRule, RuleOptions)) -> Result<Request, Error> {
    // Names of streams are logged and listed, so a URL in their place would show its secrets.
    if rule.streams.0.contains("://") {
        return Err(invalid(
            "streams: expected a stream such as live/a, not a URL",
        ));
    }
    let rule = definition(rule.kind.0.into(), rule.name, rule.streams.0, options)?;
    Ok(Request::AddRule(Box::new(rule)))
}

pub(super) fn definition(
    kind: Kind,
    name: Option<Text>,
    streams: String,
    it: RuleOptions,
) -> Result<Definition, Error> {
    if !it.fallback.is_empty() && (it.url.is_none() || kind != Kind::Pull) {
        return Err(invalid(
            "fallback: expected it only beside the url of a pull",
        ));
    }
    let (default_ladder, rungs) = match it.transcode {
        None => (false, Vec::new()),
        Some(Transcode::Default(is_used)) => (is_used, Vec::new()),
        Some(Transcode::Rungs(rungs)) => (false, rungs.into_iter().map(rung).collect()),
    };
    let texts = |all: Vec<Text>| all.into_iter().map(|it| it.0).collect();
    Ok(Definition {
        kind,
        name: text(name),
        streams,
        urls: it
            .url
            .into_iter()
            .chain(it.fallback)
            .map(|it| it.0)
            .collect(),
        key: it.key.map(|it| it.0).unwrap_or_default(),
        // A request must not name a file of the workers.
        ca: None,
        ca_pem: text(it.ca),
        omits_silence: it.silence == Some(false),
        on_demand: it.on_demand,
        copy_audio: it.copy_audio,
        drop_audio: it.drop_audio,
        variant: text(it.variant),
        rendition: text(it.rendition),
        priority: it.priority.map(|it| it.0),
        slate: jobs::fallback::Settings {
            file: text(it.file),
            image: text(it.image),
            image_path: None,
            picture: it.picture,
            stream: text(it.stream),
            seconds: it.seconds.map(|it| it.0),
            always: it.always,
            after_end: it.after_end,
        },
        renditions: Renditions {
            default_ladder,
            convert_audio: it.convert_audio == Some(true),
            rungs,
            suffixes: texts(it.suffixes),
            languages: texts(it.languages),
        },
        is_confirmed: it.confirm_host,
        is_off: false,
    })
}

/// Reading the request has checked the height and the bit rate.
fn rung(it: NewRung) -> Rung {
    let height = it.height.0.try_into().unwrap_or(u16::MAX);
    Rung::new(
        it.name.map(|it| it.0),
        height,
        it.bitrate.bits().unwrap_or(0),
    )
}
