//! A WebRTC client with the server's own library, for tests that need many clients or exact frames.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use model::{FourCc, Kind};
use selvage_cluster_tests::lab::http::{Request, Response};
use selvage_cluster_tests::lab::{PLAYER, ports, until_ok};
use webrtc::{Call, Endpoint, Media, Output, Peer, Role};

/// An offer that has got its answer.
pub(crate) struct Answered {
    call: Call,
    pub(crate) response: Response,
}

pub(crate) struct Caller {
    peer: Peer,
    socket: UdpSocket,
    is_connected: bool,
    pub(crate) is_closed: bool,
    pub(crate) received: Vec<Media<Arc<[u8]>>>,
}

/// A caller on a thread of its own, until this is dropped.
pub(crate) struct Kept(Arc<AtomicBool>);

pub(crate) fn offer(role: Role) -> String {
    Call::new(role, Instant::now()).unwrap().1
}

/// Posts an offer to a path that ends with `/whip` or `/whep`, and perhaps a query.
///
/// # Errors
/// The status and the text of a refusal.
pub(crate) fn post(edge: SocketAddr, path: &str, headers: &[String]) -> io::Result<Answered> {
    let role = match path.contains("/whip") {
        true => Role::Publisher,
        false => Role::Viewer,
    };
    let (call, offer) = Call::new(role, Instant::now()).unwrap();
    let request = Request::new("POST", path).headers(&["Content-Type: application/sdp"]);
    let response = request.headers(headers).body(offer.as_bytes()).send(edge)?;
    match response.status {
        201 => Ok(Answered { call, response }),
        _ => Err(response.into_error()),
    }
}

/// As [`post`], repeated while the stream is absent or its conversion begins.
#[track_caller]
pub(crate) fn until_answered(edge: SocketAddr, path: &str) -> Answered {
    until_ok(PLAYER, || {
        post(edge, path, &[]).map_err(|it| it.to_string())
    })
}

impl Answered {
    pub(crate) fn location(&self) -> String {
        self.response.header("location").unwrap().to_owned()
    }

    /// The first candidate.
    pub(crate) fn announced(&self) -> SocketAddr {
        let text = self.response.text();
        let line = text.lines().find(|it| it.starts_with("a=candidate:"));
        let fields: Vec<_> = line.unwrap().split(' ').collect();
        format!("{}:{}", fields[4], fields[5]).parse().unwrap()
    }

    #[track_caller]
    pub(crate) fn connect(self) -> Caller {
        let server = self.announced();
        self.connect_to(server)
    }

    /// Sends its packets to another address than the announced one, as through a load balancer.
    #[track_caller]
    pub(crate) fn connect_to(self, server: SocketAddr) -> Caller {
        let socket = UdpSocket::bind(ports::any()).unwrap();
        socket.connect(server).unwrap();
        let pause = Duration::from_millis(10);
        socket.set_read_timeout(Some(pause)).unwrap();
        rustix::net::sockopt::set_socket_recv_buffer_size(&socket, 4 << 20).unwrap();
        let peer = (self.call).accept(&self.response.text(), server, Instant::now());
        let mut caller = Caller {
            peer: peer.unwrap(),
            socket,
            is_connected: false,
            is_closed: false,
            received: Vec::new(),
        };
        caller.until("the connection opens", |it| it.is_connected);
        caller
    }
}

impl Caller {
    /// Sends what is due, and waits up to 10 ms for a packet.
    pub(crate) fn step(&mut self) {
        self.drain();
        let mut packet = [0; 2_000];
        if let Ok((len, from)) = self.socket.recv_from(&mut packet) {
            (self.peer).handle_packet(Endpoint::Udp(from), &packet[..len], Instant::now());
            self.drain();
        }
    }

    #[track_caller]
    pub(crate) fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let began = Instant::now();
        while !holds(self) {
            assert!(!self.is_closed, "closed before {what}");
            assert!(began.elapsed() < PLAYER, "waited in vain until {what}");
            self.step();
        }
    }

    pub(crate) fn count(&self, kind: Kind) -> usize {
        self.received.iter().filter(|it| it.kind == kind).count()
    }

    /// Waits for so many further frames of video and of audio.
    #[track_caller]
    pub(crate) fn until_more(&mut self, video: usize, audio: usize) {
        self.received.clear();
        let what = format!("{video} video frames and {audio} packets of audio arrive");
        self.until(&what, |it| {
            it.count(Kind::Video) >= video && it.count(Kind::Audio) >= audio
        });
    }

    /// Sends a frame of H.264 with start codes.
    pub(crate) fn send(&mut self, ticks: u64, data: Vec<u8>) {
        let frame = Media {
            kind: Kind::Video,
            codec: FourCc(*b"avc1"),
            ticks,
            data: data.into(),
        };
        self.peer.send(frame, <[u8]>::to_vec, 0, Instant::now());
        self.drain();
    }

    /// Sends 20 ms of Opus with this time.
    pub(crate) fn send_audio(&mut self, time: Duration) {
        let frame = Media {
            kind: Kind::Audio,
            codec: FourCc(*b"Opus"),
            ticks: 48 * u64::try_from(time.as_millis()).unwrap(),
            data: vec![0xfc, 0].into(),
        };
        self.peer.send(frame, <[u8]>::to_vec, 0, Instant::now());
        self.drain();
    }

    pub(crate) fn keep(mut self) -> Kept {
        let is_closed = Arc::new(AtomicBool::new(false));
        let kept = Kept(is_closed.clone());
        std::thread::spawn(move || {
            while !self.is_closed && Arc::strong_count(&is_closed) > 1 {
                self.step();
                self.received.clear();
            }
            is_closed.store(true, Ordering::Relaxed);
        });
        kept
    }

    fn drain(&mut self) {
        while let Some(output) = self.peer.poll(Instant::now()) {
            match output {
                Output::Packet(_, packet) => drop(self.socket.send(&packet)),
                Output::Connected => self.is_connected = true,
                Output::Media { media, .. } => self.received.push(media),
                Output::Closed(_) => self.is_closed = true,
                Output::Report(..) | Output::Estimate(_) => {}
            }
        }
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        self.peer.close();
        self.drain();
    }
}

impl Kept {
    pub(crate) fn is_closed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
