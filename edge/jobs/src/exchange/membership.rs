//! This edge as a member of a group.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use client::{
    Error, GroupEvent, NetConnection, NetGroup, NetGroupEvents, NetStream, NetStreamEvents,
    Options, PeerKeys, Scheme, StreamInfo, StreamSettings, Target, UdpOptions,
};
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::Setup;
use super::figures::Figures;

/// How long each step of the connection to this edge may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// How often the figures are brought up to date.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// See the [module](self). It ends when this is dropped.
pub(super) struct Membership {
    group: NetGroup,
    events: NetGroupEvents,
    connection: NetConnection,
    /// The stream's name in the group.
    name: String,
    figures: Arc<Figures>,
    counted: StreamInfo,
    count_at: Instant,
}

impl Membership {
    /// Joins the group at this edge, in the application of the stream.
    ///
    /// # Errors
    /// The step that failed.
    pub(super) async fn begin(setup: &Setup) -> Result<Self, Error> {
        let exchange = &setup.exchange;
        let server = reachable(setup.server);
        let target = Target {
            scheme: Scheme::Rtmfp,
            host: server.ip().to_string(),
            port: server.port(),
            app: exchange.app(),
            stream: String::new(),
        };
        let options = Options::player()
            .with_patience(PATIENCE)
            .with_fallback(client::Fallback::Never)
            .with_args([setup.pass.expose().into()]);
        // Members of other vendors only accept these keys.
        let own = UdpOptions::from(PeerKeys::Old).with_port(exchange.port);
        let (connection, _) = NetConnection::connect_with(&target, &options, own).await?;
        let (group, events) = NetGroup::join(&connection, &exchange.spec).await?;
        Ok(Self {
            group,
            events,
            connection,
            name: exchange.name.clone(),
            figures: setup.figures.clone(),
            counted: StreamInfo::default(),
            count_at: Instant::now(),
        })
    }

    /// The connection to this edge.
    pub(super) const fn connection(&self) -> &NetConnection {
        &self.connection
    }

    /// A stream in the group.
    ///
    /// # Errors
    /// The connection has ended.
    pub(super) async fn open_stream(&self) -> Result<(NetStream, NetStreamEvents), Error> {
        NetStream::open_in_group(&self.group, StreamSettings::default()).await
    }

    /// Handles events of the group, and keeps its figures up to date, until the membership ends. Cancel-safe.
    ///
    /// # Errors
    /// Always: why it has ended.
    pub(super) async fn watch(&mut self) -> Result<!, Error> {
        loop {
            tokio::select! {
                event = self.events.next() => if event? == GroupEvent::Rejected {
                    warn!("this edge refuses its own member of a group");
                },
                () = sleep_until(self.count_at) => {
                    self.count().await?;
                    self.count_at = Instant::now() + COUNT_EVERY;
                }
            }
        }
    }

    async fn count(&mut self) -> Result<(), Error> {
        let group = self.group.info().await?;
        self.figures
            .set_mesh(group.neighbors.len(), group.estimated_members);
        let now = self.group.stream_info(&self.name).await?;
        let now = now.unwrap_or_default();
        self.figures.add(&self.counted, &now);
        self.counted = now;
        Ok(())
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.figures.set_mesh(0, 0);
    }
}

/// The address at which members connect to the edge. Others learn that of a member from the packets that it sends to the
/// edge, so they must not come from the loopback interface, unless the edge serves only this host.
pub fn reachable(server: SocketAddr) -> SocketAddr {
    if !server.ip().is_unspecified() {
        return server;
    }
    // Connecting a UDP socket sends nothing. These networks are reserved for documentation: what matters is the
    // interface of the default route.
    let ways: [(SocketAddr, SocketAddr); 2] = [
        (
            (Ipv4Addr::UNSPECIFIED, 0).into(),
            (Ipv4Addr::new(192, 0, 2, 1), 9).into(),
        ),
        (
            (Ipv6Addr::UNSPECIFIED, 0).into(),
            (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1), 9).into(),
        ),
    ];
    let ip = ways.into_iter().find_map(|(from, to)| {
        let socket = UdpSocket::bind(from).ok()?;
        socket.connect(to).ok()?;
        Some(socket.local_addr().ok()?.ip())
    });
    let ip = ip.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    SocketAddr::new(ip, server.port())
}
