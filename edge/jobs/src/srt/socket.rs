//! The UDP socket of one SRT job.

use std::future::poll_fn;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::task::{Context, Poll, ready};

use jobs::srt::Options;
use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use socket2::{Domain, SockRef, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use edge_transport::datagrams::Path;

/// The kernel's buffer for arriving datagrams, if the system allows that much. A key frame arrives at once.
const RECEIVE_BUFFER: usize = 4 << 20;

/// The kernel joins datagrams of one sender up to this size, for a socket with a [`UdpSocketState`].
const JOINED_MAX: usize = 64 << 10;

pub(super) struct Socket {
    io: UdpSocket,
    /// For a listener at all addresses of the host. It also forbids fragmentation, so sockets that send media have none.
    wildcard: Option<UdpSocketState>,
    buffer: Box<[u8]>,
    /// What `buffer` holds.
    received: RecvMeta,
}

impl Socket {
    /// A socket at any port, from which `peer` can be called.
    pub(super) fn for_calls(peer: SocketAddr, options: &Options) -> io::Result<Self> {
        let any: IpAddr = match peer {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        Self::bind((any, 0).into(), options)
    }

    pub(super) fn listening(address: SocketAddr, options: &Options) -> io::Result<Self> {
        let mut socket = Self::bind(address, options)?;
        if address.ip().is_unspecified() {
            socket.wildcard = Some(UdpSocketState::new((&socket.io).into())?);
            socket.buffer = vec![0; JOINED_MAX].into();
        }
        Ok(socket)
    }

    fn bind(address: SocketAddr, options: &Options) -> io::Result<Self> {
        let socket = socket2::Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
        // A connection works without any of these.
        let _ = socket.set_recv_buffer_size(RECEIVE_BUFFER);
        if let Some(hops) = options.hops {
            let _ = (socket.set_ttl_v4(hops), socket.set_unicast_hops_v6(hops));
        }
        if let Some(class) = options.traffic_class {
            let _ = (socket.set_tos_v4(class), socket.set_tclass_v6(class));
        }
        if let Some(is_only) = options.is_ipv6_only.filter(|_| address.is_ipv6()) {
            socket.set_only_v6(is_only)?;
        }
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        Ok(Self {
            io: UdpSocket::from_std(socket.into())?,
            wildcard: None,
            // One more byte shows that a datagram is too long.
            buffer: vec![0; srt::DATAGRAM_MAX + 1].into(),
            received: RecvMeta::default(),
        })
    }

    /// Waits for [datagrams](Self::datagrams) of one sender. Cancel safe.
    pub(super) async fn receive(&mut self) -> io::Result<Path> {
        let (io, buffer, received) = (&self.io, &mut self.buffer, &mut self.received);
        if let Some(state) = &self.wildcard {
            let receive = || {
                let buffers = &mut [IoSliceMut::new(buffer)];
                state.recv(io.into(), buffers, std::slice::from_mut(received))
            };
            io.async_io(Interest::READABLE, receive).await?;
        } else {
            (received.len, received.addr) = io.recv_from(buffer).await?;
            received.stride = received.len;
        }
        Ok(Path {
            far: self.received.addr,
            near: self.received.dst_ip,
        })
    }

    /// The datagrams of the last [`Self::receive`].
    pub(super) fn datagrams(&mut self) -> impl Iterator<Item = &mut [u8]> {
        self.buffer[..self.received.len].chunks_mut(self.received.stride.max(1))
    }

    /// Waits while the socket is full. After any other error the datagram is lost, like others in the network.
    pub(super) async fn send(&self, path: Path, datagram: &[u8]) {
        poll_fn(|cx| self.poll_send(cx, path, datagram)).await;
    }

    /// As [`Self::send`]. Each datagram counts against the task's budget, so a large frame does not hold up the thread.
    pub(super) fn poll_send(&self, cx: &mut Context<'_>, path: Path, datagram: &[u8]) -> Poll<()> {
        while ready!(self.io.poll_send_ready(cx)).is_ok() {
            let send = || self.try_send(path, datagram);
            let sent = self.io.try_io(Interest::WRITABLE, send);
            if !sent.is_err_and(|it| it.kind() == io::ErrorKind::WouldBlock) {
                break;
            }
        }
        Poll::Ready(())
    }

    pub(super) fn send_or_lose(&self, path: Path, datagram: &[u8]) {
        let _ = self.try_send(path, datagram);
    }

    fn try_send(&self, path: Path, datagram: &[u8]) -> io::Result<()> {
        let Some(state) = &self.wildcard else {
            let sent = SockRef::from(&self.io).send_to(datagram, &path.far.into());
            return sent.map(drop);
        };
        let transmit = Transmit {
            destination: path.far,
            ecn: None,
            contents: datagram,
            segment_size: None,
            src_ip: path.near,
        };
        state.try_send((&self.io).into(), &transmit)
    }
}
