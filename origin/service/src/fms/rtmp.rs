//! Calls over RTMP: `connect("rtmp://HOST:PORT/admin", NAME, PASSWORD)`, then `call("METHOD", responder, …)`.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use amf::Value;
use bytes::BytesMut;
use model::StreamKey;
use node::config::Secret;
use rtmp::{Carrier, StreamId};
use session::{
    Connect, Event, Output, PlayStart, Refusal, Reply, RequestId, ServerSession, ServerSetup,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tracing::info;

use super::arguments::Arguments;
use super::info::REJECTED;
use super::listener::Service;
use super::logs::{self, Logs};
use super::methods::Caller;

/// Bytes of one read.
const READ: usize = 16 * 1024;

/// Bytes that a client may send before it has logged in: the handshake and `connect`. A carrier would take 16 MiB.
const LOGIN_BYTES: usize = 16 * 1024;

/// How long a client may take to read [`READ`] bytes.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Window Acknowledgement Size and Set Peer Bandwidth, as Flash Media Server sends them.
const WINDOW: u32 = 2_500_000;

/// A client.
struct Client {
    peer: SocketAddr,
    service: Service,
    carrier: Carrier,
    session: ServerSession,
    caller: Option<Caller>,
    logs: Logs,
}

pub(super) async fn serve(
    mut socket: TcpStream,
    peer: SocketAddr,
    service: Service,
    work: node::http::Work,
) -> io::Result<()> {
    let seed = node::random::nonzero();
    let mut setup = ServerSetup::new(seed);
    // `ping` is a method of the API.
    setup.takes_reserved = true;
    let logs = Logs::new(service.methods.cluster().clone());
    let mut client = Client {
        logs,
        peer,
        service,
        carrier: Carrier::server(seed),
        session: ServerSession::new(setup, Instant::now()),
        caller: None,
    };
    let mut input = BytesMut::new();
    let mut received = 0;
    loop {
        // A full listener may close a client that has not logged in.
        work.set_waiting(client.caller.is_none());
        while let Some(bytes) = client.carrier.poll_transmit() {
            for part in bytes.chunks(READ) {
                tokio::time::timeout(WRITE_TIMEOUT, socket.write_all(part)).await??;
            }
        }
        if client.session.is_closed() {
            return socket.shutdown().await;
        }
        let due = client.session.deadline().map(tokio::time::Instant::from);
        let timeout = async { node::clock::sleep_until(due).await };
        input.reserve(READ);
        tokio::select! {
            read = socket.read_buf(&mut input) => {
                let read = read?;
                if read == 0 {
                    return Ok(());
                }
                received = read.saturating_add(received);
                if client.caller.is_none() && received > LOGIN_BYTES {
                    info!(%peer, "administration API: a client sends too much before its login");
                    return Ok(());
                }
                client.session.handle_traffic(Instant::now());
                client.carrier.handle_bytes(&mut input).map_err(io::Error::other)?;
                client.handle_messages().await?;
            }
            message = client.logs.next() => client.carrier.write_message(&message),
            () = timeout => {
                client.session.handle_timeout(Instant::now());
                client.settle().await?;
            }
        }
    }
}

impl Client {
    async fn handle_messages(&mut self) -> io::Result<()> {
        while let Some(message) = self.carrier.poll_message() {
            let handled = self.session.handle_message(message, Instant::now());
            self.settle().await?;
            // What is queued says why.
            handled.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Acts on everything that the session puts out.
    async fn settle(&mut self) -> io::Result<()> {
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Message(message) => self.carrier.write_message(&message),
                Output::Event(event) => {
                    if let Some((request, reply)) = self.answer(event).await {
                        let replied = self.session.handle_reply(request, reply, Instant::now());
                        replied.map_err(io::Error::other)?;
                    }
                }
            }
        }
        Ok(())
    }

    async fn answer(&mut self, event: Event) -> Option<(RequestId, Reply)> {
        match event {
            Event::Connect { request, connect } => {
                let reply = match self.log_in(&connect).await {
                    Ok(()) => {
                        self.carrier.announce_window(WINDOW, WINDOW);
                        Reply::Accept
                    }
                    Err(refusal) => Reply::Refuse(refusal),
                };
                Some((request, reply))
            }
            Event::Call {
                request,
                name,
                args,
            } => {
                let caller = self.caller.as_ref()?;
                let arguments = Arguments::in_order(args);
                let info = self.service.methods.call(caller, &name, &arguments).await;
                Some((request?, Reply::Result(info.into_value(SystemTime::now()))))
            }
            Event::Length { request, .. } => Some((request, Reply::Result(Value::Number(0.0)))),
            Event::Resume { request, .. } => Some((request?, Reply::Failed(NO_STREAMS.to_owned()))),
            Event::Play {
                request,
                stream,
                key,
                window,
                ..
            } => {
                let reply = match self.play(stream, &key, window.start) {
                    Ok(()) => Reply::Accept,
                    Err(description) => Reply::Refuse(Refusal::Failed { description }),
                };
                Some((request, reply))
            }
            Event::Finished { stream, .. } => {
                self.logs.leave(stream);
                None
            }
            Event::Publish { request, .. } => {
                let description = NO_STREAMS.to_owned();
                Some((request, Reply::Refuse(Refusal::Failed { description })))
            }
            Event::Command { .. }
            | Event::Answer { .. }
            | Event::Frame { .. }
            | Event::Playback { .. }
            | Event::Object(_)
            | Event::PeerInfo { .. }
            | Event::BandwidthCheck
            | Event::Limited { .. }
            | Event::Closed { .. } => None,
        }
    }

    /// Begins to play the log of an instance.
    fn play(&mut self, stream: StreamId, key: &StreamKey, start: PlayStart) -> Result<(), String> {
        let found = logs::instance_of(key).zip(self.caller.as_ref());
        let (at, caller) = found.ok_or(NO_STREAMS)?;
        let at = at.map_err(|info| info.description().to_owned())?;
        let allowed = caller.needs(at.app.as_str());
        allowed.map_err(|info| info.description().to_owned())?;
        self.logs.follow(stream, &at, start == PlayStart::Live);
        Ok(())
    }

    async fn log_in(&mut self, connect: &Connect) -> Result<(), Refusal> {
        if !connect.at.app.as_str().eq_ignore_ascii_case("admin") {
            return Err(Refusal::InvalidApp);
        }
        let text = |place: usize| {
            let text = connect.args.get(place).and_then(Value::as_str);
            text.unwrap_or_default().to_owned()
        };
        let (name, password) = (text(0), Secret::new(text(1)));
        match self.service.users.log_in(name.clone(), password).await {
            Some(rights) => {
                self.caller = Some(Caller { name, rights });
                Ok(())
            }
            None => {
                info!(peer = %self.peer, "administration API: wrong user or password");
                Err(Refusal::Rejected {
                    description: REJECTED.to_owned(),
                    application: Value::Undefined,
                })
            }
        }
    }
}

/// What a client is told that wants streams.
const NO_STREAMS: &str =
    "The administration port has only the logs of applications: logs/application/APP/INSTANCE.";
