//! What a method, a path, a query and a body ask for.

mod audience;
mod backup;
mod channels;
mod fields;
mod import;
mod sessions;
#[cfg(test)]
mod tests;

use std::fmt;

use access::channel::{ChannelName, Role};
use jobs::ladder::{Renditions, Rung};
use jobs::{Definition, Kind};
use model::{StreamKey, VhostName, url};
use recording::Piece;

pub use self::backup::Backup;
use self::fields::{Body, Query};
pub use self::import::Import;
use crate::audience::AudienceRequest;
use crate::channels::ChannelRequest;
use crate::recordings::ImportPosition;
use crate::sessions::SessionRequest;
use crate::{Error, KeyChange, NewKey, Page};

/// A valid request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The OpenAPI document.
    Document,
    /// Totals of the cluster.
    Overview {
        /// Whether the response names each live stream with its epoch.
        names: bool,
    },
    /// What is wrong now, or what is wrong with one stream.
    Problems(Option<StreamKey>, Page),
    /// What has happened.
    EventLog(crate::events::Wanted),
    /// The audience of broadcasts, or the history of the totals.
    Audience(AudienceRequest),
    /// The origins and edges.
    Nodes,
    /// The live streams.
    Streams(Page),
    /// One of them.
    Stream(StreamKey),
    /// Publishers and viewers.
    Clients {
        /// Only those of this stream.
        stream: Option<StreamKey>,
        /// The last one of the page before.
        after: Option<ClientId>,
        /// At most so many.
        limit: usize,
    },
    /// Disconnects clients, and refuses them for these seconds.
    Kick(Whom, u64),
    /// The bans in force.
    Bans,
    /// Ends the ban of a network or a key.
    LiftBan(String),
    /// The channels.
    Channels(Page),
    /// Something about one channel.
    Channel(ChannelName, ChannelRequest),
    /// The platforms that a destination can name instead of a URL.
    Presets,
    /// The issued keys.
    Keys,
    /// Issues, rotates or revokes a key.
    ChangeKey(KeyChange),
    /// The recordings.
    Recordings {
        /// Which of them.
        page: Page,
        /// Whether the stores are asked about each recording while the catalog is incomplete.
        scan: bool,
    },
    /// A recording with its sessions.
    Recording(StreamKey),
    /// Starts or stops recording a stream.
    Record(StreamKey, bool),
    /// Deletes a recording.
    DeleteRecording(StreamKey),
    /// Something about single sessions of a recording.
    Session(StreamKey, SessionRequest),
    /// The names of a recording's segments.
    Segments(StreamKey),
    /// The file of a segment.
    Segment(StreamKey, Piece),
    /// Stores the request's body as a segment.
    StoreSegment(StreamKey, Piece, ImportPosition),
    /// The applications.
    Apps,
    /// What scripts have traced after these places.
    AppLog(String),
    /// Restarts the instances of an application.
    ReloadApp(String),
    /// Puts another version of an application in force.
    Deploy {
        /// The name of the application.
        app: String,
        /// As in the Raft log: a JSON object with a text for each path, in which each character stands for one byte. `None`
        /// goes back to the version before.
        files: Option<String>,
    },
    /// Stores a persistent shared object of an application.
    Import(Box<Import>),
    /// The rules for pushes, pulls and renditions, with their jobs.
    Jobs,
    /// Adds such a rule, or replaces the one with its name.
    AddRule(Box<Definition>),
    /// Removes one.
    RemoveRule(String),
    /// Makes the jobs of one begin a new attempt.
    RestartRule(String),
    /// The shared objects.
    Objects(Page),
    /// The slots of a shared object.
    Object(String, Page),
    /// What a backup reads.
    Backup(Backup),
}

/// Who is disconnected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Whom {
    /// One publisher or viewer.
    Client(ClientId),
    /// The publisher of a stream, the clients of a network, or those with a key: as a ban in the log names them.
    Named(String),
}

/// A publish or a play at an edge.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId {
    /// The name of the edge.
    pub edge: String,
    /// Unique at that edge.
    pub number: u64,
}

/// The longest ban, grace period and validity.
const SECONDS_MAX: u64 = u32::MAX as u64;

/// Bytes of a secret that an operator brings.
const SECRET_MAX: usize = 1024;

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.edge, self.number)
    }
}

impl ClientId {
    fn parse(text: &str) -> Result<Self, Error> {
        let parts = text.rsplit_once(':').filter(|(edge, _)| !edge.is_empty());
        let id = parts.and_then(|(edge, number)| Some((edge.to_owned(), number.parse().ok()?)));
        let (edge, number) =
            id.ok_or_else(|| invalid("expected the id of a client, such as edge-0:17"))?;
        Ok(Self { edge, number })
    }
}

impl Request {
    /// `target` is the path and the query, without `/api/v1`.
    ///
    /// # Errors
    /// There is no such route, or a parameter is unknown, missing or invalid.
    pub fn parse(method: &str, target: &str, body: &[u8]) -> Result<Self, Error> {
        let (path, query) = url::split_query(target);
        let path = path.strip_prefix('/').unwrap_or(path);
        let (kind, rest) = path
            .split_once('/')
            .map_or((path, None), |(a, b)| (a, Some(b)));
        let mut query = Query::new(query);
        let allowed = methods(kind, rest).ok_or_else(|| no_route(path))?;
        let method = if method == "HEAD" { "GET" } else { method };
        if !allowed.split(", ").any(|it| it == method) {
            return Err(Error::Method(allowed));
        }
        let name = || {
            let rest = rest.unwrap_or_default();
            // A name may have a slash, but no name of a key, an application or a rule.
            let rest = match kind {
                "keys" | "apps" | "jobs" => rest.split('/').next().unwrap_or_default(),
                _ => rest,
            };
            let decoded = url::decode_strict(rest).map(String::from);
            decoded
                .ok_or_else(|| invalid("expected UTF-8, and two hexadecimal digits after each %"))
        };
        let named_stream = || {
            let key = StreamKey::at_path(VhostName::default_vhost(), &name()?);
            key.map_err(|why| Error::NotFound(format!("there is no such stream: {why}")))
        };
        let named_segment = || {
            let piece = name()?.parse();
            piece.map_err(|_| invalid("expected the name of a segment, as /segments lists it"))
        };
        let request = match (method, kind, rest) {
            ("GET", "openapi.json", _) => Self::Document,
            ("GET", "overview", _) => Self::Overview {
                names: query.flag("names")?,
            },
            ("GET", "problems", _) => Self::Problems(
                query.text("stream")?.as_deref().map(stream).transpose()?,
                query.page()?,
            ),
            ("GET", "event-log", _) => {
                let Page { after, limit } = query.page()?;
                let after = crate::some(&after).map(str::parse).transpose();
                Self::EventLog(crate::events::Wanted {
                    after: after.map_err(|()| {
                        invalid("after: expected a position from next or from a line id:, or 0 for all events")
                    })?,
                    limit,
                    resumes: query.flag("resumes")?,
                })
            }
            ("GET", "audience", _) => Self::Audience(audience::parse(rest, &mut query)?),
            ("GET", "history", _) => Self::Audience(audience::history(&mut query)?),
            ("GET", "nodes", _) => Self::Nodes,
            ("GET", "streams", None) => Self::Streams(query.page()?),
            ("GET", "streams", Some(_)) => Self::Stream(named_stream()?),
            ("GET", "clients", _) => {
                let Page { after, limit } = query.page()?;
                let after = crate::some(&after).map(ClientId::parse).transpose()?;
                let stream = query.text("stream")?.as_deref().map(stream).transpose()?;
                Self::Clients {
                    stream,
                    after,
                    limit,
                }
            }
            ("POST", "kicks", _) => Body::read(body, kick)?,
            ("GET", "bans", _) => Self::Bans,
            ("DELETE", "bans", _) => Self::LiftBan(name()?),
            (_, "channels", _) => channels::parse(method, rest, &mut query, body)?,
            ("GET", "presets", _) => Self::Presets,
            (_, "keys", Some(_)) if Role::of(&name()?).is_some() => {
                let why = "this key belongs to a channel, and is changed there";
                return Err(Error::Refused(why.to_owned()));
            }
            ("GET", "keys", _) => Self::Keys,
            ("POST", "keys", None) => Body::read(body, new_key)?,
            ("POST", "keys", Some(_)) => Body::read(body, |body| rotation(name()?, body))?,
            ("DELETE", "keys", _) => Self::ChangeKey(KeyChange::Revoke(name()?)),
            ("GET", "recordings", None) => Self::Recordings {
                page: query.page_of(Page::RECORDINGS_MAX)?,
                scan: query.flag("scan")?,
            },
            ("GET", "recordings", Some(_)) => Self::Recording(named_stream()?),
            ("POST", "recordings", _) => {
                Self::Record(named_stream()?, Body::read(body, |it| it.flag("record"))?)
            }
            ("DELETE", "recordings", _) => Self::DeleteRecording(named_stream()?),
            (_, "sessions", _) => Self::Session(
                required_stream(&mut query)?,
                sessions::parse(method, &name()?, &mut query, body)?,
            ),
            ("POST", "tickets", _) => Self::Session(
                required_stream(&mut query)?,
                Body::read(body, |_| Ok(SessionRequest::Ticket))?,
            ),
            ("GET", "segments", None) => Self::Segments(required_stream(&mut query)?),
            ("GET", "segments", Some(_)) => {
                Self::Segment(required_stream(&mut query)?, named_segment()?)
            }
            ("PUT", "segments", _) => {
                let position = ImportPosition::read(query.text("position")?.as_deref())?;
                Self::StoreSegment(required_stream(&mut query)?, named_segment()?, position)
            }
            ("GET", "apps", None) => Self::Apps,
            ("GET", "apps", Some(_)) => Self::AppLog(query.text("after")?.unwrap_or_default()),
            ("POST", "apps", Some(rest)) if rest.ends_with("/deploy") => Self::Deploy {
                app: name()?,
                files: Some(Body::read(body, files)?),
            },
            ("POST", "apps", Some(rest)) if rest.ends_with("/rollback") => Self::Deploy {
                app: name()?,
                files: Body::read(body, |_| Ok(None))?,
            },
            ("POST", "apps", Some(rest)) if rest.ends_with("/import") => {
                Self::Import(Box::new(Body::read(body, |it| Import::read(&name()?, it))?))
            }
            ("POST", "apps", _) => Self::ReloadApp(name()?),
            ("GET", "jobs", _) => Self::Jobs,
            ("POST", "jobs", None) => Body::read(body, new_rule)?,
            ("POST", "jobs", Some(_)) => Self::RestartRule(name()?),
            ("DELETE", "jobs", _) => Self::RemoveRule(name()?),
            ("GET", "objects", None) => Self::Objects(query.page()?),
            ("GET", "objects", Some(_)) => Self::Object(name()?, query.page()?),
            (_, "backup", Some(rest)) => Self::Backup(Backup::parse(method, rest, &mut query)?),
            _ => return Err(no_route(path)),
        };
        query.finish()?;
        Ok(request)
    }

    /// The node that checks the token lets the read-only token send any `GET`, but that token must not export recordings.
    ///
    /// # Errors
    /// The request is part of an export, and the token does not allow that.
    pub fn check_export(&self, may_export: bool) -> Result<(), Error> {
        if matches!(self, Self::Backup(_)) && !may_export {
            let why = "a backup needs the admin token, at a node of release 0.4.0 or later";
            return Err(Error::Forbidden(why.into()));
        }
        let is_export = matches!(
            self,
            Self::Segments(_) | Self::Segment(..) | Self::Session(_, SessionRequest::Get(_))
        );
        match is_export && !may_export {
            true => Err(Error::Forbidden(
                "segments need the admin token, at a node of release 0.4.0 or later".into(),
            )),
            false => Ok(()),
        }
    }
}

/// The methods of a path, whose first segment is `kind`.
fn methods(kind: &str, rest: Option<&str>) -> Option<&'static str> {
    let action = rest
        .and_then(|rest| rest.split_once('/'))
        .map(|(_, action)| action);
    Some(match (kind, rest, action) {
        (_, Some(""), _) => return None,
        ("backup", Some(rest), _) => return Backup::methods(rest),
        ("channels", _, _) => return channels::methods(rest),
        ("presets", None, _) => "GET",
        (
            "openapi.json" | "overview" | "nodes" | "clients" | "bans" | "apps" | "recordings"
            | "segments" | "problems" | "event-log",
            None,
            _,
        )
        | ("streams" | "objects", _, _)
        | ("audience", _, None)
        | ("history", None, _)
        | ("apps", Some("log"), _) => "GET",
        ("kicks" | "tickets", None, _)
        | ("sessions", Some("stop"), _)
        | ("keys", _, Some("rotate"))
        | ("apps", _, Some("reload" | "deploy" | "rollback" | "import"))
        | ("jobs", _, Some("restart")) => "POST",
        ("keys" | "jobs", None, _) => "GET, POST",
        ("bans", Some(_), _) | ("keys" | "jobs", Some(_), None) => "DELETE",
        ("segments", Some(_), None) => "GET, PUT",
        ("recordings", Some(_), _) | ("sessions", Some(_), None) => "GET, POST, DELETE",
        _ => return None,
    })
}

fn kick(body: &mut Body) -> Result<Request, Error> {
    let seconds = body.number("seconds", 0..=SECONDS_MAX)?.unwrap_or_default();
    let mut named = Vec::new();
    if let Some(client) = body.text("client")? {
        named.push(Whom::Client(ClientId::parse(&client)?));
    }
    if let Some(path) = body.text("stream")? {
        named.push(Whom::Named(stream(&path)?.path()));
    }
    if let Some(network) = body.text("address")? {
        let address = network.split('/').next().unwrap_or_default();
        if address.parse::<std::net::IpAddr>().is_err() {
            return Err(invalid(
                "address: expected one such as 192.0.2.7 or 10.0.0.0/8",
            ));
        }
        named.push(Whom::Named(network));
    }
    if let Some(key) = body.text("key")? {
        // It would name a stream or a network.
        if key.contains('/') || key.parse::<std::net::IpAddr>().is_ok() {
            return Err(invalid("key: expected the name of a key"));
        }
        named.push(Whom::Named(key));
    }
    match <[Whom; 1]>::try_from(named) {
        Ok([whom]) => Ok(Request::Kick(whom, seconds)),
        Err(_) => Err(invalid(
            "expected exactly one of client, stream, address and key",
        )),
    }
}

fn new_key(body: &mut Body) -> Result<Request, Error> {
    let at_once = body.number("at_once", 1..=100)?.unwrap_or_default();
    let may = body.words(
        "may",
        &[
            "publish",
            "play",
            "read",
            "write",
            "peer",
            "increment",
            "append",
            "presence",
        ],
    )?;
    let name = body.text("name")?;
    let name = name.ok_or_else(|| invalid("name is missing"))?;
    if Role::of(&name).is_some() {
        return Err(invalid("name: expected one without a colon"));
    }
    Ok(Request::ChangeKey(KeyChange::Issue(NewKey {
        name,
        may: may.map_or_else(|| "publish".to_owned(), |may| may.join(",")),
        on: body.text("on")?.unwrap_or_default(),
        public: body.text("as")?.unwrap_or_default(),
        seconds: body.number("seconds", 0..=SECONDS_MAX)?,
        at_once: at_once.try_into().unwrap_or(u32::MAX),
        secret: secret(body)?,
    })))
}

fn rotation(name: String, body: &mut Body) -> Result<Request, Error> {
    Ok(Request::ChangeKey(KeyChange::Rotate {
        name,
        grace: body.number("grace", 0..=SECONDS_MAX)?.unwrap_or_default(),
        secret: secret(body)?,
    }))
}

fn secret(body: &mut Body) -> Result<Option<model::Secret>, Error> {
    let is_special = |c: char| c.is_whitespace() || c.is_control() || "&?=/\\\"%#+".contains(c);
    match body.secret("key")? {
        Some(secret) if secret.expose().len() > SECRET_MAX => Err(Error::Invalid(format!(
            "a key has at most {SECRET_MAX} bytes"
        ))),
        Some(secret) if secret.expose().contains(is_special) => Err(invalid(
            "a key has no spaces, lines, &, ?, = and /, because clients add it to an address",
        )),
        secret => Ok(secret),
    }
}

/// The files of a deployment, as the Raft log has them.
fn files(body: &mut Body) -> Result<String, Error> {
    let mut files = body.texts("files")?;
    match body.text("encoding")?.as_deref() {
        None | Some("utf-8") => {
            for text in files.values_mut() {
                *text = text.bytes().map(char::from).collect();
            }
        }
        Some("latin1") => {}
        Some(_) => return Err(invalid("encoding: expected utf-8 or latin1")),
    }
    serde_json::to_string(&files).map_err(|why| Error::Invalid(why.to_string()))
}

fn new_rule(body: &mut Body) -> Result<Request, Error> {
    let kinds = [Kind::Push, Kind::Pull, Kind::Renditions, Kind::Fallback];
    let kind = body
        .text("kind")?
        .and_then(|name| kinds.into_iter().find(|it| it.name() == name));
    let streams = body.text("streams")?;
    let streams = streams.ok_or_else(|| invalid("streams is missing"))?;
    // Names of streams are logged and listed, so a URL in their place would show its secrets.
    if streams.contains("://") {
        return Err(invalid(
            "streams: expected a stream such as live/a, not a URL",
        ));
    }
    Ok(Request::AddRule(Box::new(definition(body, kind, streams)?)))
}

/// The other fields of a rule.
fn definition(body: &mut Body, kind: Option<Kind>, streams: String) -> Result<Definition, Error> {
    let mut urls = Vec::from_iter(body.secret("url")?);
    let fallback = body.list("fallback")?;
    if !fallback.is_empty() && (urls.is_empty() || kind != Some(Kind::Pull)) {
        return Err(invalid(
            "fallback: expected it only beside the url of a pull",
        ));
    }
    urls.extend(fallback.into_iter().map(model::Secret::new));
    let rungs = body.objects("transcode", rung)?;
    Ok(Definition {
        kind: kind.ok_or_else(|| invalid("kind: expected push, pull, renditions or fallback"))?,
        name: body.text("name")?.unwrap_or_default(),
        streams,
        urls,
        key: body.secret("key")?.unwrap_or_default(),
        // It would name a file of the workers.
        ca: None,
        ca_pem: body.text("ca")?.unwrap_or_default(),
        omits_silence: body.given_flag("silence")? == Some(false),
        on_demand: body.option("on_demand")?,
        copy_audio: body.option("copy_audio")?,
        drop_audio: body.option("drop_audio")?,
        variant: body.text("variant")?.unwrap_or_default(),
        rendition: body.text("rendition")?.unwrap_or_default(),
        priority: body.number("priority", 1..=9)?,
        slate: jobs::fallback::Settings {
            file: body.text("file")?.unwrap_or_default(),
            image: body.text("image")?.unwrap_or_default(),
            image_path: None,
            stream: body.text("stream")?.unwrap_or_default(),
            seconds: body.number("seconds", 1..=SECONDS_MAX)?,
            always: body.option("always")?,
            after_end: body.option("after_end")?,
        },
        renditions: Renditions {
            default_ladder: body.option("transcode")?,
            convert_audio: body.option("convert_audio")?,
            rungs,
            suffixes: body.list("suffixes")?,
            languages: body.list("languages")?,
        },
        is_confirmed: body.option("confirm_host")?,
    })
}

fn rung(body: &mut Body) -> Result<Rung, Error> {
    let height = body.number("height", 16..=4_320)?;
    let height = height.and_then(|it| u16::try_from(it).ok());
    let (height, bitrate) = (height.zip(body.bitrate("bitrate")?))
        .ok_or_else(|| invalid("transcode: expected a height and a bitrate in each entry"))?;
    Ok(Rung::new(body.text("name")?, height, bitrate))
}

fn required_stream(query: &mut Query<'_>) -> Result<StreamKey, Error> {
    stream(
        &query
            .text("stream")?
            .ok_or_else(|| invalid("stream is missing"))?,
    )
}

fn stream(path: &str) -> Result<StreamKey, Error> {
    StreamKey::at_path(VhostName::default_vhost(), path)
        .map_err(|why| Error::Invalid(format!("stream: expected one such as live/a: {why}")))
}

fn invalid(why: &str) -> Error {
    Error::Invalid(why.to_owned())
}

fn no_route(path: &str) -> Error {
    let path: String = path.chars().take(100).collect();
    Error::NotFound(format!(
        "there is no route /{path}; /api/v1/openapi.json lists all"
    ))
}
