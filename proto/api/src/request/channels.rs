//! The requests below `/channels`.

use access::channel::ChannelName;
use jobs::{Definition, Kind};
use model::url;

use super::fields::{Body, Query};
use super::{SECONDS_MAX, definition, invalid};
use crate::channels::{ChannelRequest, Preset, unknown};
use crate::settings::Changes;
use crate::{Error, Request};

/// Characters of a description and of the text for off air.
const DESCRIPTION_MAX: usize = 2_000;
const OFF_AIR_TEXT_MAX: usize = 500;

/// The methods of the path after `/channels`.
pub(super) fn methods(rest: Option<&str>) -> Option<&'static str> {
    let Some(rest) = rest else {
        return Some("GET, POST");
    };
    let segments: Vec<_> = rest.split('/').collect();
    Some(match segments[1..] {
        _ if segments.contains(&"") => return None,
        [] => "GET, POST, DELETE",
        ["card"] => "GET",
        ["poster"] => "GET, PUT, DELETE",
        ["key" | "links" | "preview" | "destinations"] => "POST",
        ["camera" | "qualities" | "fallback"] => "POST, DELETE",
        ["links" | "destinations", _] => "DELETE",
        _ => return None,
    })
}

/// `method` is one that the path has.
pub(super) fn parse(
    method: &str,
    rest: Option<&str>,
    query: &mut Query<'_>,
    body: &[u8],
) -> Result<Request, Error> {
    let Some(rest) = rest else {
        return match method {
            "GET" => Ok(Request::Channels(query.page()?)),
            _ => Body::read(body, create),
        };
    };
    let mut segments = rest.split('/').map(url::decode);
    let mut next = || segments.next().unwrap_or_default();
    let (name, part, item) = (next(), next(), next());
    let name: ChannelName = name.parse().map_err(|_| unknown("with such a name"))?;
    let rule = |kind| {
        let rule = Body::read(body, |body| rule(&name, kind, body))?;
        Ok::<_, Error>(ChannelRequest::SetRule(Box::new(rule)))
    };
    let request = match (method, &*part) {
        ("GET", "") => ChannelRequest::Get,
        ("POST", "") => ChannelRequest::Change(Body::read(body, settings)?),
        (_, "") => ChannelRequest::Delete {
            with_recording: query.flag("delete_recording")?,
        },
        (_, "card") => ChannelRequest::Card,
        ("GET", "poster") => ChannelRequest::Poster,
        ("PUT", "poster") => ChannelRequest::SetPoster,
        (_, "poster") => ChannelRequest::RemovePoster,
        (_, "key") => ChannelRequest::NewKey {
            grace: Body::read(body, |it| it.number("grace", 0..=SECONDS_MAX))?.unwrap_or(0),
        },
        ("POST", "links") => Body::read(body, link)?,
        (_, "links") => ChannelRequest::RevokeLink(String::from(&*item)),
        (_, "preview") => Body::read(body, |_| Ok(ChannelRequest::Preview))?,
        ("POST", "destinations") => rule(Kind::Push)?,
        (_, "destinations") => ChannelRequest::RemoveDestination(String::from(&*item)),
        ("POST", "camera") => rule(Kind::Pull)?,
        (_, "camera") => ChannelRequest::RemoveRules(Kind::Pull),
        ("POST", "qualities") => rule(Kind::Renditions)?,
        (_, "qualities") => ChannelRequest::RemoveRules(Kind::Renditions),
        ("POST", _) => rule(Kind::Fallback)?,
        (_, _) => ChannelRequest::RemoveRules(Kind::Fallback),
    };
    Ok(Request::Channel(name, request))
}

fn create(body: &mut Body) -> Result<Request, Error> {
    let name = body.text("name")?;
    let name = name.ok_or_else(|| invalid("name is missing"))?.parse();
    let name = name.map_err(|why| Error::Invalid(format!("name: {why}")))?;
    Ok(Request::Channel(
        name,
        ChannelRequest::Create(settings(body)?),
    ))
}

fn settings(body: &mut Body) -> Result<Changes, Error> {
    Ok(Changes {
        title: body.title("title")?.map(|it| it.as_str().to_owned()),
        description: body.lines("description", DESCRIPTION_MAX)?,
        off_air_text: body.lines("off_air_text", OFF_AIR_TEXT_MAX)?,
        low_latency: body.given_flag("low_latency")?,
        private: body.given_flag("private")?,
        record: body.given_flag("record")?,
        keep_seconds: match body.take_null("keep_seconds") {
            true => Some(None),
            false => body
                .number("keep_seconds", 0..=SECONDS_MAX)?
                .map(|it| it.try_into().ok()),
        },
    })
}

fn link(body: &mut Body) -> Result<ChannelRequest, Error> {
    let label = body.title("label")?.map(|it| it.as_str().to_owned());
    body.take_null("seconds");
    Ok(ChannelRequest::NewLink {
        label: label.unwrap_or_default(),
        seconds: body.number("seconds", 1..=SECONDS_MAX)?,
    })
}

fn rule(name: &ChannelName, kind: Kind, body: &mut Body) -> Result<Definition, Error> {
    if kind == Kind::Renditions {
        body.or_default("transcode", true);
        body.or_default("convert_audio", true);
    }
    if kind != Kind::Push && body.has("name") {
        return Err(invalid("name: expected it only for a destination"));
    }
    if kind == Kind::Push
        && let Some(preset) = body.text("preset")?
    {
        if body.has("url") || !body.has("key") {
            return Err(invalid("preset: expected a key beside it, and no url"));
        }
        body.or_default("url", Preset::named(&preset).map_err(Error::Invalid)?.url);
    }
    if matches!(kind, Kind::Push | Kind::Pull) && !body.has("url") {
        return Err(invalid("url is missing"));
    }
    definition(body, Some(kind), name.path())
}
