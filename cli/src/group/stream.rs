//! Streams that the members of a group pass on: `selvage publish --group` and `selvage play --group`.

use std::time::Duration;

use client::{
    Error, GroupEvent, GroupSpec, Item, Message, NetConnection, NetGroup, NetGroupEvents,
    NetStream, NetStreamEvents, Options, PeerKeys, PlayRequest, PublishMode, StreamEvent,
    StreamInfo, StreamSettings, Target,
};
use tokio::time::{sleep, timeout};

use super::{check_enabled, check_local, is_without_peers, refused, unreachable};
use crate::peer;
use cli_exit::Failure;

/// A stream in a group, to publish or to play.
pub(crate) struct GroupStream {
    nc: NetConnection,
    group: NetGroup,
    /// Only the first events matter: the server may refuse the group.
    group_events: Option<NetGroupEvents>,
    stream: NetStream,
    events: NetStreamEvents,
    name: String,
    /// IP multicast is the only way to the other members, or to find them.
    needs_ip_multicast: bool,
    /// The counters of a stream that has ended.
    info: Option<StreamInfo>,
}

impl GroupStream {
    /// Joins a group at a server. The stream has the name that the address has.
    async fn open(spec: &GroupSpec, target: &Target, options: &Options) -> Result<Self, Failure> {
        check_enabled(spec.specifier().multicast, "streams", "--multicast")?;
        if target.is_without_server() {
            check_local(spec)?;
        }
        let (nc, _, _) = peer::open(target, options, PeerKeys::Old).await?;
        let (group, events) = NetGroup::join(&nc, spec).await?;
        let settings = StreamSettings::default();
        let (stream, stream_events) = NetStream::open_in_group(&group, settings).await?;
        let name = model::url::without_query(&target.stream);
        Ok(Self {
            nc,
            group,
            group_events: Some(events),
            stream,
            events: stream_events,
            name: name.to_owned(),
            needs_ip_multicast: target.is_without_server() || is_without_peers(spec),
            info: None,
        })
    }

    pub(crate) async fn play(
        spec: &GroupSpec,
        target: &Target,
        options: &Options,
    ) -> Result<Self, Failure> {
        let this = Self::open(spec, target, options).await?;
        this.stream.play(&this.name, PlayRequest::default()).await?;
        Ok(this)
    }

    pub(crate) async fn publish(
        spec: &GroupSpec,
        target: &Target,
        options: &Options,
    ) -> Result<Self, Failure> {
        let mut this = Self::open(spec, target, options).await?;
        match this.stream.publish(&this.name, PublishMode::Live).await {
            Ok(()) => Ok(this),
            Err(Error::Refused { .. }) => Err(this.denied().await),
            Err(error) => Err(error.into()),
        }
    }

    /// Why the member may not publish.
    async fn denied(&mut self) -> Failure {
        // What has happened before is known at once.
        while let Some(events) = &mut self.group_events
            && let Ok(Ok(event)) = timeout(Duration::ZERO, events.next()).await
        {
            if let GroupEvent::NoIpMulticast(why) = event
                && self.needs_ip_multicast
            {
                return unreachable(&why);
            }
        }
        Failure::Refused(
            "the groupspec does not allow publishing here: it lacks the password, or names another source of IP multicast"
                .to_owned(),
        )
    }

    /// The next message or status of a stream that is played. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<Item, Failure> {
        loop {
            let event = match &mut self.group_events {
                Some(group) => tokio::select! {
                    event = self.events.next() => event?,
                    event = group.next() => {
                        let event = event?;
                        if event == GroupEvent::Rejected {
                            return Err(refused());
                        }
                        if let GroupEvent::NoIpMulticast(why) = &event
                            && self.needs_ip_multicast
                        {
                            return Err(unreachable(why));
                        }
                        if matches!(event, GroupEvent::NeighborConnected(_)) {
                            self.group_events = None;
                        }
                        continue;
                    }
                },
                None => self.events.next().await?,
            };
            match event {
                StreamEvent::Message(arrival) => return Ok(Item::Message(arrival)),
                StreamEvent::Status(status) => {
                    self.look().await?;
                    return Ok(Item::Status(status));
                }
                StreamEvent::Progress(_) => {}
            }
        }
    }

    /// By which ways the stream came; `None` before there is one.
    pub(crate) async fn ways(&mut self) -> Option<String> {
        // Without a connection, what was seen last counts.
        let _ = self.look().await;
        let info = self.info?;
        Some(format!(
            "received {} bytes by IP multicast, {} pushed and {} requested from members",
            info.bytes_received_from_ip_multicast,
            info.bytes_pushed_from_peers,
            info.bytes_requested_from_peers
        ))
    }

    /// Keeps the counters: a member forgets them some seconds after the end of a stream.
    async fn look(&mut self) -> Result<(), Error> {
        let info = self.group.stream_info(&self.name).await?;
        self.info = info.or(self.info);
        Ok(())
    }

    /// Sends a message of a stream that is published.
    pub(crate) async fn send(&self, message: Message) -> Result<(), Error> {
        self.stream.send_message(message).await
    }

    /// Ends the stream. If it was published, the members have the time to take the rest of it. Returns by which ways
    /// it went.
    pub(crate) async fn close(self) -> Result<String, Error> {
        self.stream.close().await?;
        let mut info = self.group.stream_info(&self.name).await?;
        let mut last = info.unwrap_or_default();
        let mut quiet = Duration::ZERO;
        while info.is_some() && quiet < QUIET {
            sleep(LOOK).await;
            let now = self.group.stream_info(&self.name).await?;
            quiet = if now == info {
                quiet + LOOK
            } else {
                Duration::ZERO
            };
            info = now;
            last = info.unwrap_or(last);
        }
        self.nc.close().await?;
        Ok(format!(
            "sent {} bytes by IP multicast, {} pushed to and {} requested by members",
            last.bytes_sent_by_ip_multicast,
            last.bytes_pushed_to_peers,
            last.bytes_requested_by_peers
        ))
    }
}

/// A published stream is over when no member has taken anything for this long: fragments that are missing are
/// requested after 2.5 s.
const QUIET: Duration = Duration::from_secs(3);

const LOOK: Duration = Duration::from_millis(250);
