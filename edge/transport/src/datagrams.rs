//! A UDP socket that receives and sends many datagrams per system call.

use std::cell::{Cell, RefCell};
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use quinn_udp::{RecvMeta, UdpSocketState};
use rustix::net::sockopt;
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Buffers per receiving system call. Each holds the datagrams of one sender that the kernel has joined.
const BUFFERS: usize = 32;

/// Bytes of one buffer.
const BUFFER: usize = 64 * 1024;

/// Bytes per sending system call: as many datagrams as the kernel can split off, and room for one that
/// exceeds them.
pub(super) const BATCH: usize = 60 * 1024;

/// Bytes of the socket's receive buffer in the kernel. The default of 208 KiB is less than a key frame of 1080p can be.
pub const SOCKET_BUFFER: usize = 4 << 20;

/// How long an address that the host has lost is not used as a source.
const LOST_FOR: Duration = Duration::from_secs(10);

/// The two ends of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Path {
    /// The client.
    pub far: SocketAddr,
    /// The address of this host that the client has called, if the system reports it.
    pub near: Option<IpAddr>,
}

/// A socket of one shard.
#[derive(Debug)]
pub struct Socket {
    io: UdpSocket,
    state: RefCell<UdpSocketState>,
    /// Whether it listens at all addresses of the host, so that each datagram needs a source.
    is_wild: bool,
    lost: Cell<Option<(IpAddr, Instant)>>,
}

impl Socket {
    /// Registers a bound socket with the shard's reactor.
    ///
    /// # Errors
    /// It cannot be registered or set up.
    pub fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        socket.set_nonblocking(true)?;
        // Only a privileged process may exceed `net.core.rmem_max`.
        sockopt::set_socket_recv_buffer_size_force(&socket, SOCKET_BUFFER)
            .or_else(|_| sockopt::set_socket_recv_buffer_size(&socket, SOCKET_BUFFER))?;
        let is_wild = socket.local_addr()?.ip().is_unspecified();
        let io = UdpSocket::from_std(socket)?;
        Ok(Self {
            io,
            state: RefCell::new(state),
            is_wild,
            lost: Cell::new(None),
        })
    }

    /// Waits for datagrams. Returns how many buffers are filled.
    ///
    /// # Errors
    /// Of the system.
    pub(super) async fn receive(&self, room: &mut ReceiveBuffers) -> io::Result<usize> {
        loop {
            self.io.readable().await?;
            let mut buffers = room.bytes.chunks_mut(BUFFER);
            let mut slices: [_; BUFFERS] =
                std::array::from_fn(|_| IoSliceMut::new(buffers.next().unwrap_or_default()));
            let mut count = 0;
            let received = self.io.try_io(Interest::READABLE, || {
                let state = self.state.borrow();
                count = state.recv((&self.io).into(), &mut slices, &mut room.metas)?;
                // The socket is empty. `WouldBlock` clears its readiness, and saves a call that finds nothing.
                if count < BUFFERS.min(quinn_udp::BATCH_SIZE) {
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                Ok(())
            });
            match received {
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                _ if count > 0 => return Ok(count),
                _ => {}
            }
        }
    }

    /// Sends datagrams of `segment` bytes, the last of which may be shorter, and waits while the socket is
    /// full. Datagrams that cannot be sent are lost, like others in the network.
    pub async fn send(&self, path: Path, datagrams: &[u8], segment: usize) {
        while !self.try_send(path, datagrams, segment) && self.io.writable().await.is_ok() {}
    }

    /// As [`Self::send`], but returns `false` if the socket is full.
    ///
    /// The source is the near address of the path, if the host still has it.
    pub fn try_send(&self, path: Path, datagrams: &[u8], segment: usize) -> bool {
        let mut transmit = quinn_udp::Transmit {
            destination: path.far,
            ecn: None,
            contents: datagrams,
            segment_size: (segment < datagrams.len()).then_some(segment),
            src_ip: path
                .near
                .filter(|near| self.is_wild && !self.has_lost(*near)),
        };
        let mut refused = None;
        loop {
            let sent = self.io.try_io(Interest::WRITABLE, || {
                self.state.borrow().try_send((&self.io).into(), &transmit)
            });
            match sent {
                Err(error)
                    if is_of_address(&error)
                        && let Some(near) = transmit.src_ip.take() =>
                {
                    refused = Some(near);
                    self.restore();
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(error) => {
                    tracing::trace!(to = %path.far, %error, "datagrams were not sent");
                    return true;
                }
                Ok(()) => {
                    if let Some(near) = refused {
                        tracing::debug!(%near, "the host has lost this address");
                        self.lost.set(Some((near, Instant::now())));
                    }
                    return true;
                }
            }
        }
    }

    /// Resolves when the socket may have room.
    pub async fn writable(&self) {
        // After an error, sending fails too, and the datagram counts as lost.
        let _ = self.io.writable().await;
    }

    /// Bytes that the system keeps for this socket before it drops datagrams.
    pub fn receive_buffer(&self) -> usize {
        // Linux reports twice the size that it was asked for.
        sockopt::socket_recv_buffer_size(&self.io).unwrap_or(0) / 2
    }

    /// The most datagrams per batch.
    pub fn batch_max(&self) -> usize {
        self.state.borrow().max_gso_segments().max(1)
    }

    fn has_lost(&self, near: IpAddr) -> bool {
        let lost = self.lost.get().filter(|(lost, _)| *lost == near);
        lost.is_some_and(|(_, at)| at.elapsed() < LOST_FOR)
    }

    /// The state takes such an error for a network card without segmentation offload, and would send
    /// every datagram by itself from then on.
    fn restore(&self) {
        if let Ok(state) = UdpSocketState::new((&self.io).into()) {
            self.state.replace(state);
        }
    }
}

/// Whether the system may have refused a datagram because the host has lost the source address. Linux
/// reports that differently in each release.
fn is_of_address(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidInput
            | io::ErrorKind::AddrNotAvailable
            | io::ErrorKind::NetworkUnreachable
    )
}

/// Buffers for received datagrams.
pub(super) struct ReceiveBuffers {
    /// One buffer after the other. Untouched pages take no memory.
    bytes: Vec<u8>,
    metas: [RecvMeta; BUFFERS],
}

impl ReceiveBuffers {
    pub(super) fn new() -> Self {
        Self {
            bytes: vec![0; BUFFERS * BUFFER],
            metas: [RecvMeta::default(); BUFFERS],
        }
    }

    /// The datagrams in the first `count` buffers.
    pub(super) fn datagrams(&mut self, count: usize) -> impl Iterator<Item = (Path, &mut [u8])> {
        let buffers = self.bytes.chunks_mut(BUFFER).zip(&self.metas).take(count);
        buffers.flat_map(|(buffer, meta)| {
            let datagrams = buffer.get_mut(..meta.len).unwrap_or_default();
            let datagrams = datagrams.chunks_mut(meta.stride.max(1));
            datagrams.map(|datagram| {
                (
                    Path {
                        far: meta.addr,
                        near: meta.dst_ip,
                    },
                    datagram,
                )
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wild() -> Socket {
        Socket::new(std::net::UdpSocket::bind("0.0.0.0:0").unwrap()).unwrap()
    }

    #[tokio::test]
    async fn a_lost_source_address_costs_neither_the_datagram_nor_batching() {
        let socket = wild();
        let there = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let to = there.local_addr().unwrap();
        let batch = socket.batch_max();
        // Documentation addresses, which no host has.
        for gone in ["192.0.2.7", "192.0.2.8"] {
            let gone = gone.parse().unwrap();
            for _ in 0..2 {
                socket
                    .send(
                        Path {
                            far: to,
                            near: Some(gone),
                        },
                        b"after",
                        5,
                    )
                    .await;
                let mut room = [0; 8];
                assert_eq!(there.recv(&mut room).await.unwrap(), 5);
            }
            assert!(socket.has_lost(gone));
        }
        assert_eq!(socket.batch_max(), batch);
    }

    #[tokio::test]
    async fn datagrams_leave_from_the_requested_address() {
        let socket = wild();
        let there = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let to = there.local_addr().unwrap();
        for near in ["127.0.0.2", "127.0.0.1", "127.8.8.8"] {
            let near: IpAddr = near.parse().unwrap();
            socket
                .send(
                    Path {
                        far: to,
                        near: Some(near),
                    },
                    b"fromfromfr",
                    4,
                )
                .await;
            for len in [4, 4, 2] {
                let (got, from) = there.recv_from(&mut [0; 8]).await.unwrap();
                assert_eq!((got, from.ip()), (len, near));
            }
        }
    }
}
