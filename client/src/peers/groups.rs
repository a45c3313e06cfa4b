//! Groups, and streams in them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use amf::Value;
use group::host::{Casting, Host, HostEvent, MembershipId, Server};
use group::member::{Event, Ground, Media, Member, StreamSettings};
use group::{GroupSpec, MulticastAddress, limits};
use model::{Class, Kind, Slot};
use rtmfp::endpoint::{Endpoint, OpeningId, SessionId};
use rtmfp::session;
use rtmp::{Message, MessageKind, StreamId};

use super::outgoing::classify;
use super::sequel::Sequel;
use super::{PeerEvent, PeerId, Peers, command};
use crate::limits::CONFIGS_MAX;

/// How often the configurations of a published stream are repeated. Members that join have none before.
const REPEAT: Duration = Duration::from_secs(1);

/// Another stream with the same name is played from here on.
const RESET: &str = "NetStream.MulticastStream.Reset";

/// The memberships of a connection, and its streams in groups.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    host: Host,
    streams: BTreeMap<StreamId, GroupStream>,
}

#[derive(Debug)]
struct GroupStream {
    of: MembershipId,
    settings: StreamSettings,
    role: Role,
}

#[derive(Debug)]
enum Role {
    Idle,
    Publishing {
        name: String,
        configs: BTreeMap<(Kind, Slot), Message>,
        repeated: Instant,
        time: u32,
    },
    Playing {
        name: String,
        sequel: Box<Sequel>,
    },
}

impl Groups {
    /// Calls a member.
    pub(crate) fn with<T>(
        &mut self,
        endpoint: &mut Endpoint,
        id: MembershipId,
        now: Instant,
        act: impl FnOnce(&mut Member) -> T,
    ) -> Option<T> {
        self.host.with(endpoint, id, now, act)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.host.is_empty()
    }

    /// Sessions that all memberships together may need.
    pub(super) fn sessions_max(&self) -> usize {
        self.host.len() * (limits::LINKS_MAX + limits::DIALS_MAX)
    }

    pub(super) fn events(&self) -> usize {
        self.host.events()
    }

    pub(super) fn sessions(&self) -> BTreeSet<SessionId> {
        self.host.sessions()
    }

    pub(super) fn hold(&mut self, endpoint: &mut Endpoint, held: bool) {
        self.host.hold(endpoint, held);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.host.deadline()
    }

    pub(super) fn handle_timeout(&mut self, endpoint: &mut Endpoint, now: Instant) {
        self.host.handle_timeout(endpoint, now);
    }

    pub(crate) fn set_server(
        &mut self,
        endpoint: &mut Endpoint,
        server: Option<Server>,
        now: Instant,
    ) {
        self.host.set_server(endpoint, server, now);
    }

    /// Returns whether the event of the server's session was for a group.
    pub(crate) fn handle_server_event(
        &mut self,
        endpoint: &mut Endpoint,
        event: &session::Event,
        now: Instant,
    ) -> bool {
        self.host.handle_server_event(endpoint, event, now)
    }

    pub(super) fn handle_opened(
        &mut self,
        endpoint: &mut Endpoint,
        session: SessionId,
        peer: PeerId,
        now: Instant,
    ) {
        self.host.handle_opened(endpoint, session, peer.0, now);
    }

    pub(super) fn handle_open_failed(&mut self, opening: OpeningId) {
        self.host.handle_open_failed(opening);
    }

    pub(super) fn handle_session_event(
        &mut self,
        endpoint: &mut Endpoint,
        session: SessionId,
        event: &session::Event,
        now: Instant,
    ) -> bool {
        self.host
            .handle_session_event(endpoint, session, event, now)
    }

    // ----- IP multicast

    /// The next thing that the sockets for IP multicast must do.
    pub(crate) fn poll_casting(&mut self) -> Option<Casting> {
        self.host.poll_casting()
    }

    /// The sockets of a membership are open, or why not.
    pub(crate) fn handle_ground(
        &mut self,
        endpoint: &mut Endpoint,
        of: MembershipId,
        ground: Result<Ground, String>,
        now: Instant,
    ) {
        self.host.handle_ground(endpoint, of, ground, now);
    }

    /// A datagram arrived by IP multicast.
    pub(crate) fn handle_cast(
        &mut self,
        endpoint: &mut Endpoint,
        to: (MembershipId, &MulticastAddress),
        from: SocketAddr,
        datagram: &mut [u8],
        now: Instant,
    ) {
        self.host.handle_cast(endpoint, to, from, datagram, now);
    }

    // ----- streams

    pub(super) fn has(&self, stream: StreamId) -> bool {
        self.streams.contains_key(&stream)
    }

    pub(super) fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Ends what is published or played on a stream.
    pub(super) fn close(&mut self, endpoint: &mut Endpoint, stream: StreamId, now: Instant) {
        let Some(stream) = self.streams.get_mut(&stream) else {
            return;
        };
        match std::mem::replace(&mut stream.role, Role::Idle) {
            Role::Idle => {}
            Role::Publishing { name, time, .. } => {
                let end = closing(&name, time);
                self.host.with(endpoint, stream.of, now, |member| {
                    for media in &end {
                        // Members that do not understand these learn of the end in another way.
                        let _ = member.send_media(&name, media, now);
                    }
                    member.unpublish(&name, now);
                });
            }
            Role::Playing { name, .. } => {
                let of = stream.of;
                let mut others = self.streams.values();
                let is_shared = others.any(|other| other.of == of && other.plays(&name));
                if !is_shared {
                    self.host
                        .with(endpoint, of, now, |member| member.stop(&name));
                }
            }
        }
    }

    pub(super) fn delete(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
    }

    /// Sends a message of a published stream. False if the stream is not in a group.
    pub(super) fn send(
        &mut self,
        endpoint: &mut Endpoint,
        message: &Message,
        now: Instant,
    ) -> bool {
        let Some(stream) = self.streams.get_mut(&message.stream) else {
            return false;
        };
        let Role::Publishing {
            name,
            configs,
            repeated,
            time,
        } = &mut stream.role
        else {
            return true;
        };
        *time = message.time;
        let (class, slot) = classify(message);
        let mut sent = Vec::new();
        // They come right before a key frame, so that a new member begins with a whole picture.
        if class != Class::Config && *repeated + REPEAT <= now && class != Class::Delta {
            *repeated = now;
            sent.extend(configs.values().map(|config| media(config, message.time)));
        }
        let is_metadata = matches!(message.kind, MessageKind::DataAmf0 | MessageKind::DataAmf3)
            && message
                .payload
                .windows(10)
                .take(32)
                .any(|word| word == b"onMetaData");
        if (class == Class::Config || is_metadata) && configs.len() < CONFIGS_MAX {
            configs.insert(
                (message.kind.frame().unwrap_or(model::Kind::Data), slot),
                message.clone(),
            );
        }
        sent.push(media(message, message.time));
        let name = name.clone();
        self.host.with(endpoint, stream.of, now, |member| {
            for media in &sent {
                // A message that is too long for a group is left out.
                let _ = member.send_media(&name, media, now);
            }
        });
        true
    }
}

impl GroupStream {
    fn plays(&self, name: &str) -> bool {
        matches!(&self.role, Role::Playing { name: played, .. } if played == name)
    }
}

fn media(message: &Message, time: u32) -> Media {
    Media {
        kind: message.kind.type_id(),
        time,
        payload: message.payload.clone(),
    }
}

/// The commands by which other members announce the end of a stream.
fn closing(name: &str, time: u32) -> Vec<Media> {
    let info = super::status("NetStream.Play.UnpublishNotify", "status", None).info;
    let notify = [Value::from("onStatus"), 0.0.into(), Value::Null, info];
    let close = [
        Value::from("closeStream"),
        0.0.into(),
        Value::Null,
        name.into(),
    ];
    let commands = [&notify[..], &close[..3]].into_iter();
    let commands = commands.filter_map(|values| command(StreamId::CONNECTION, values));
    commands
        .map(|command| Media {
            kind: MessageKind::CommandAmf3.type_id(),
            time,
            payload: [&[0], &command.payload[..]].concat().into(),
        })
        .collect()
}

impl Peers {
    /// Joins a group.
    pub(crate) fn join(
        &mut self,
        endpoint: &mut Endpoint,
        spec: GroupSpec,
        seed: u64,
        now: Instant,
    ) -> MembershipId {
        let id = self.groups.host.join(endpoint, spec, seed, now);
        self.set_max(endpoint, self.max);
        id
    }

    /// Leaves a group. Its streams end.
    pub(crate) fn leave_group(&mut self, endpoint: &mut Endpoint, id: MembershipId, now: Instant) {
        self.groups.host.leave(endpoint, id, now);
        self.groups.streams.retain(|_, stream| stream.of != id);
        self.set_max(endpoint, self.max);
        self.retire(now);
    }

    /// Creates a stream in a group.
    pub(crate) fn open_in_group(&mut self, of: MembershipId, settings: StreamSettings) -> StreamId {
        let stream = self.fresh();
        let role = Role::Idle;
        let entry = GroupStream { of, settings, role };
        self.groups.streams.insert(stream, entry);
        stream
    }

    pub(super) fn publish_in_group(
        &mut self,
        endpoint: &mut Endpoint,
        id: StreamId,
        name: &str,
        now: Instant,
    ) -> bool {
        self.groups.close(endpoint, id, now);
        let Some(stream) = self.groups.streams.get_mut(&id) else {
            return false;
        };
        let settings = stream.settings;
        let published = self.groups.host.with(endpoint, stream.of, now, |member| {
            member.publish(name, settings, now)
        });
        if let Some(Ok(())) = published {
            stream.role = Role::Publishing {
                name: name.to_owned(),
                configs: BTreeMap::new(),
                repeated: now,
                time: 0,
            };
            self.notify(id, "NetStream.Publish.Start", "status", None);
        } else {
            self.notify(id, "NetStream.Publish.Denied", "error", None);
        }
        true
    }

    pub(super) fn play_in_group(
        &mut self,
        endpoint: &mut Endpoint,
        id: StreamId,
        name: &str,
        now: Instant,
    ) -> bool {
        self.groups.close(endpoint, id, now);
        let Some(stream) = self.groups.streams.get_mut(&id) else {
            return false;
        };
        let settings = stream.settings;
        stream.role = Role::Playing {
            name: name.to_owned(),
            sequel: Box::default(),
        };
        self.groups.host.with(endpoint, stream.of, now, |member| {
            member.play(name, settings, now);
        });
        self.notify(id, "NetStream.Play.Start", "status", None);
        true
    }

    /// Takes the next event of a group. Those of streams become events of the streams that play them.
    pub(super) fn group_event(&mut self) {
        let Some((of, event)) = self.groups.host.poll_event() else {
            return;
        };
        let (name, what) = match event {
            HostEvent::Group(Event::Media { name, media }) => {
                let kind = MessageKind::from_type_id(media.kind);
                let message = kind.map(|kind| Message {
                    kind,
                    stream: StreamId::CONNECTION,
                    time: media.time,
                    payload: media.payload,
                });
                let Some(message) = message else { return };
                // Others announce the end by commands, too.
                if matches!(
                    message.kind,
                    MessageKind::CommandAmf0 | MessageKind::CommandAmf3
                ) {
                    return;
                }
                (name, Ok(message))
            }
            HostEvent::Group(Event::StreamEnded(name)) => {
                (name, Err("NetStream.Play.UnpublishNotify"))
            }
            HostEvent::Group(Event::StreamReset(name)) => (name, Err(RESET)),
            event @ (HostEvent::Refused | HostEvent::NoIpMulticast(_) | HostEvent::Group(_)) => {
                return self.events.push_back(PeerEvent::Group(of, event));
            }
        };
        let streams = self.groups.streams.iter();
        let players = streams.filter(|(_, stream)| stream.of == of && stream.plays(&name));
        for id in players.map(|(id, _)| *id).collect::<Vec<_>>() {
            let stream = self.groups.streams.get_mut(&id);
            let Some(Role::Playing { sequel, .. }) = stream.map(|stream| &mut stream.role) else {
                continue;
            };
            match &what {
                Ok(message) => {
                    if let Some(message) = sequel.admit(message.clone()) {
                        let message = Message {
                            stream: id,
                            ..message
                        };
                        self.events.push_back(PeerEvent::Message(message));
                    }
                }
                Err(code) => {
                    if *code == RESET {
                        sequel.begin();
                    } else {
                        // Another publisher may follow.
                        **sequel = Sequel::default();
                    }
                    self.notify(id, code, "status", None);
                }
            }
        }
    }
}
