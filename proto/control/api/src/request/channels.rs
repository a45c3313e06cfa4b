//! The requests below `/channels`.

use access::channel::ChannelName;
use jobs::Kind;
use settings::channel::Changes;

use super::invalid;
use super::rules::definition;
use crate::channels::{ChannelRequest, Preset};
use crate::input::{
    NewChannel, NewDestination, NewLink, PushOptions, RuleOptions, Text, Transcode,
};
use crate::{Error, Request};

pub(crate) fn create((channel, changes): (NewChannel, Changes)) -> Result<Request, Error> {
    let name = channel.name.0.parse();
    let name = name.map_err(|why| Error::Invalid(format!("name: {why}")))?;
    Ok(Request::Channel(name, ChannelRequest::Create(changes)))
}

pub(crate) fn link(channel: ChannelName, link: NewLink) -> Request {
    let (label, seconds) = (link.label.unwrap_or_default(), link.seconds.map(|it| it.0));
    let is_moderator = link.moderator;
    Request::Channel(
        channel,
        ChannelRequest::NewLink {
            label,
            seconds,
            is_moderator,
        },
    )
}

pub(crate) fn destination(
    channel: ChannelName,
    (destination, PushOptions(mut options)): (NewDestination, PushOptions),
) -> Result<Request, Error> {
    if let Some(Text(preset)) = destination.preset {
        if options.url.is_some() || options.key.is_none() {
            return Err(invalid("preset: expected a key beside it, and no url"));
        }
        let preset = Preset::named(&preset).map_err(Error::Invalid)?;
        options.url = Some(preset.url.to_owned().into());
    }
    rule(channel, Kind::Push, destination.name, options)
}

pub(crate) fn rule(
    channel: ChannelName,
    kind: Kind,
    name: Option<Text>,
    mut options: RuleOptions,
) -> Result<Request, Error> {
    if kind == Kind::Renditions {
        options.transcode.get_or_insert(Transcode::Default(true));
        options.convert_audio.get_or_insert(true);
    }
    if matches!(kind, Kind::Push | Kind::Pull) && options.url.is_none() {
        return Err(invalid("url is missing"));
    }
    let rule = Box::new(definition(kind, name, channel.path(), options)?);
    Ok(Request::Channel(channel, ChannelRequest::SetRule(rule)))
}
