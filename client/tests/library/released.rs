//! The released interface: programs written for earlier releases must compile and read the same
//! codes. What is listed here is never removed or renamed; what moves keeps a re-export.
//!
//! The functions without `#[test]` are not called: it is enough that they compile.
#![allow(dead_code, reason = "most functions only have to compile")]

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use selvage_client::{
    Arrival, Blame, Bytes, Change, Class, Closed, Connection, Data, Ended, Error, Event, Fallback,
    FellBack, FourCc, Frame, Item, Kind, MediaTime, Message, MessageKind, MultiConnection,
    MultiEvent, MultiEvents, MultiOptions, NameError, Need, NetConnection, NetEvent, NetEvents,
    NetStream, NetStreamEvents, NotAPeerId, ObjectEncoding, ObjectEvent, ObjectKind, ObjectName,
    Options, PeerId, PlayRequest, PlayStart, Player, PublishMode, Publisher, Rejection,
    RemoteObject, Request, RequestId, Scheme, ServerState, SessionId, Setup, SetupStatus,
    SharedObject, SharedObjectEvents, SlotName, SoOutcome, Source, SourceFrame, Span, Status,
    StreamEvent, StreamId, SyncCode, SyncEvent, Target, Tracer, Transport, Trust, UrlError, Value,
    Welcome, What, amf, code_name, limits,
};

/// Checks the type of a value.
const fn is<T>(_: &T) {}

async fn connection(target: &Target, options: &Options) -> Result<(), Error> {
    let (io, _server) = tokio::io::duplex(1);
    let io: Box<dyn Transport> = Box::new(io);
    let mut connection: Connection = Connection::over(io, target, options).await?;
    let _: StreamId = connection.create_stream().await?;
    let _: Value = connection.call("method", [Value::Null]).await?;
    let call = connection.session().call("method", [])?;
    let _: Value = connection.answer_to(call).await?;
    let _: (Event, Instant) = connection.next_event().await?;
    let _: Option<(Event, Instant)> = connection.poll_event();
    connection.ping(1);
    connection.flush().await?;
    let _: (usize, u64, u64) = (
        connection.unsent(),
        connection.pongs(),
        connection.bytes_received(),
    );
    let _: (Scheme, Instant) = (connection.scheme(), connection.heard());
    let _: (Option<PeerId>, Option<PeerId>) = (connection.near_id(), connection.far_id());
    let _: Option<&Welcome> = connection.welcome();
    if let Some(FellBack { to, why }) = connection.fell_back() {
        let _: (&Target, &String) = (to, why);
    }
    connection.close().await?;
    Connection::open(target, options).await?.close_abruptly();
    let player = Connection::open(target, options).await?;
    let _: Player = player.play("a", PlayRequest::default()).await?;
    let publisher = Connection::open(target, options).await?;
    let _: Publisher = publisher.publish("a", PublishMode::Live).await?;
    Ok(())
}

async fn player(target: &Target) -> Result<(), Error> {
    let mut player = Player::open(target, &Options::player()).await?;
    match player.next().await? {
        Item::Message(Arrival { message, at }) => {
            let _: (Message, Instant) = (message, at);
        }
        Item::Status(status) => is::<Box<Status>>(&status),
        Item::Ended(Ended::Complete) => {}
        Item::Ended(Ended::Failed(code)) => is::<String>(&code),
    }
    let _: Option<Arrival> = player.next_message().await?;
    let _: Option<(Frame, Instant)> = player.next_frame().await?;
    let _: Option<&Ended> = player.ended();
    let _: StreamId = player.stream();
    let _: &mut Connection = player.connection();
    player.close().await?;
    Player::open(target, &Options::player())
        .await?
        .close_abruptly();
    Ok(())
}

async fn publisher(target: &Target, payload: Bytes) -> Result<!, Error> {
    let mut publisher = Publisher::open(target, &Options::publisher()).await?;
    publisher.send(MessageKind::Audio, 0, payload).await?;
    publisher.send_data(0, "onCuePoint", [Value::Null]).await?;
    publisher.flush().await?;
    let _: StreamId = publisher.stream();
    let _: &mut Connection = publisher.connection();
    publisher.close().await?;
    let abrupt = Publisher::open(target, &Options::publisher()).await?;
    abrupt.close_abruptly();
    let mut idle = Publisher::open(target, &Options::publisher()).await?;
    idle.idle().await
}

async fn net_connection(target: &Target, options: &Options) -> Result<(), Error> {
    let (nc, mut events): (NetConnection, NetEvents) =
        NetConnection::connect(target, options).await?;
    let _: (NetConnection, NetEvents) =
        NetConnection::drive(Connection::open(target, options).await?);
    match events.next().await? {
        NetEvent::Status(status) => is::<Box<Status>>(&status),
        NetEvent::Call {
            request,
            name,
            args,
        } => {
            let _: (Option<RequestId>, String, Vec<Value>) = (request, name, args);
            if let Some(request) = request {
                nc.answer(request, Ok(Value::Null)).await?;
                nc.answer(request, Err("why".to_owned())).await?;
            }
        }
        NetEvent::Lost { why } => is::<String>(&why),
        NetEvent::Rejoined { to } => is::<Target>(&to),
    }
    let _: Value = nc.call("method", [Value::Null]).await?;
    nc.notify("method", []).await?;
    nc.ping().await?;
    nc.set_max_peer_connections(8).await?;
    let _: (bool, Scheme) = (nc.is_open(), nc.scheme());
    let _: (Option<PeerId>, Option<PeerId>) = (nc.near_id(), nc.far_id());
    let _: (Option<&FellBack>, Option<&Welcome>) = (nc.fell_back(), nc.welcome());
    nc.close().await
}

async fn net_stream(nc: &NetConnection, peer: PeerId) -> Result<(), Error> {
    let (ns, mut events): (NetStream, NetStreamEvents) = NetStream::open(nc).await?;
    let (_own, _events) = NetStream::open_direct(nc, |_: PeerId| true).await?;
    let (_theirs, _events) = NetStream::open_peer(nc, peer).await?;
    ns.play("a", PlayRequest::default()).await?;
    ns.publish("a", PublishMode::Live).await?;
    ns.pause(true, 0.0).await?;
    ns.send(0, "onText", [Value::Null]).await?;
    match events.next().await? {
        StreamEvent::Message(Arrival { message, .. }) => ns.send_message(message).await?,
        StreamEvent::Status(status) => is::<Box<Status>>(&status),
        StreamEvent::Progress(_) => {}
    }
    let _: (StreamId, Vec<PeerId>) = (ns.stream(), ns.peers().await?);
    ns.close().await
}

async fn shared_object(nc: &NetConnection) -> Result<(), Error> {
    let (object, mut events): (SharedObject, SharedObjectEvents) =
        SharedObject::connect(nc, "score", ObjectKind::Persistent).await?;
    match events.next().await? {
        ObjectEvent::Sync(SyncEvent { list, version }) => {
            let _: u32 = version;
            for Change {
                code,
                name,
                value,
                old_value,
            } in list
            {
                let _: (SyncCode, String) = (code, name);
                let _: (Option<Value>, Option<Value>) = (value, old_value);
            }
        }
        ObjectEvent::Message { handler, args } => {
            let _: (String, Vec<Value>) = (handler, args);
        }
        ObjectEvent::Status { code, .. } => is::<String>(&code),
    }
    object.set("home", Value::from(1.0)).await?;
    object.remove("home").await?;
    object.clear().await?;
    object.send("onText", []).await?;
    let two = |object: &mut RemoteObject| {
        object.set(SlotName::new("a")?, Value::Null)?;
        object.set(SlotName::new("b")?, Value::Null)?;
        Ok(())
    };
    object.batch(two).await?;
    object.flush().await?;
    let _: (Value, Value) = (object.lock().await?, object.unlock().await?);
    let _: (&str, Option<Value>) = (object.name(), object.get("home"));
    let Data { slots, version } = object.data();
    let _: (BTreeMap<String, Value>, u32) = (slots, version);
    Ok(())
}

async fn multi_connection(request: RequestId, targets: Vec<Target>) -> Result<(), Error> {
    let (_defaults, _events): (MultiConnection, MultiEvents) = MultiConnection::new();
    let (multi, mut events) = MultiConnection::with(MultiOptions {
        connect: Options::player(),
        need: Need::One,
    });
    multi.connect(&["rtmp://127.0.0.1/game"]).await?;
    multi.connect_to(targets).await?;
    let _: SessionId = multi.session();
    multi.answer(0, request, Ok(Value::Null)).await?;
    let _: Value = multi.call_remote("method", 0, []).await?;
    multi.shared_object_setup("score", true).await?;
    let outcome = multi.set_so_value("score.data.home", Value::Null).await?;
    match outcome {
        SoOutcome::Success { version } => is::<u32>(&version),
        SoOutcome::Reject { value } => is::<Option<Value>>(&value),
        SoOutcome::Refused { code } => is::<String>(&code),
        SoOutcome::Replaced | SoOutcome::Undecided | SoOutcome::Unreachable => {}
    }
    let _: SoOutcome = multi.so_send("score", "onText", []).await?;
    let _: (Option<Value>, Data) = (
        multi.get_so_value("score.data.home").await?,
        multi.so_data("score").await?,
    );
    multi.set_net_streams().await;
    multi.attach_audio(Source::Flv(PathBuf::new())).await?;
    let (sender, frames) = tokio::sync::mpsc::channel(1);
    multi.attach_video(Source::Frames(frames)).await?;
    let (time, payload) = (0, Bytes::new());
    let _ = sender.send(SourceFrame { time, payload }).await;
    multi.publish("a", PublishMode::Live).await?;
    multi.ns_send("onText", []).await?;
    let _: f64 = multi.ns_time().await?;
    multi.ns_close().await?;
    while let Some(event) = events.next().await {
        multi_event(event);
    }
    multi.nc_close().await
}

fn multi_event(event: MultiEvent) {
    match event {
        MultiEvent::OnStatus(SetupStatus { complete, servers }) => {
            let _: (bool, Vec<(String, ServerState)>) = (complete, servers);
        }
        MultiEvent::Server { server, state } => is::<(usize, ServerState)>(&(server, state)),
        MultiEvent::Sync { name, event } => is::<(String, SyncEvent)>(&(name, event)),
        MultiEvent::Message {
            name,
            handler,
            args,
        } => is::<(String, String, Vec<Value>)>(&(name, handler, args)),
        MultiEvent::SoStatus { name, server, code } => {
            is::<(String, usize, String)>(&(name, server, code));
        }
        MultiEvent::NsStatus { server, status } | MultiEvent::NetStatus { server, status } => {
            is::<(usize, Box<Status>)>(&(server, status));
        }
        MultiEvent::Call {
            server,
            request,
            name,
            args,
        } => {
            is::<(usize, Option<RequestId>, String, Vec<Value>)>(&(server, request, name, args));
        }
    }
}

fn options(tracer: Arc<dyn Tracer>, target: Target) -> Options {
    let built = Options::publisher()
        .insecure()
        .identify(SessionId(1))
        .following()
        .with_args([Value::Null])
        .with_fallback(Fallback::To(target.clone()))
        .with_others([target])
        .with_patience(Duration::from_secs(1))
        .with_peers(8)
        .with_tracer(tracer);
    let mut setup = Setup::new("live", "rtmp://127.0.0.1/live");
    setup.encoding = ObjectEncoding::Amf3;
    Options {
        patience: built.patience,
        trust: Trust::File(PathBuf::new()),
        setup,
        chunk_size: 4096,
        encoder_manners: false,
        receive_buffer: Some(4096),
        fallback: Fallback::Never,
        peers_max: 8,
        others: Vec::new(),
        tracer: None,
        follow: true,
    }
}

fn errors(error: &Error) {
    let _: Option<&str> = error.code();
    match error.blame() {
        Blame::Caller | Blame::Connection | Blame::Interruption | Blame::Stream => {}
    }
    match error {
        Error::Closed(closed) => match closed {
            Closed::Here | Closed::Rejected | Closed::ConnectTimeout => {}
            Closed::ByServer(code) => is::<&String>(&code),
        },
        Error::Rejected(rejection) => {
            let Rejection {
                status, redirect, ..
            } = &**rejection;
            let _: (&Status, &Option<String>) = (status, redirect);
        }
        Error::Refused { step, status } => is::<(&&str, &Box<Status>)>(&(step, status)),
        Error::Url(error) => is::<&UrlError>(&error),
        Error::Name(error) => is::<&NameError>(&error),
        Error::Unpublished(why) | Error::Object(why) | Error::InUse(why) => is::<&String>(&why),
        Error::Timeout { step, patience } => is::<(&&str, &Duration)>(&(step, patience)),
        Error::Connect { addr, source } => is::<(&SocketAddr, &io::Error)>(&(addr, source)),
        Error::Resolve { host, .. } | Error::Tls { host, .. } => is::<&String>(&host),
        Error::TlsSetup { what, .. } => is::<&String>(&what),
        Error::CallFailed(status) => is::<&Box<Status>>(&status),
        Error::Path(name) | Error::NoObject(name) => is::<&String>(&name),
        Error::NoServer(server) => is::<&usize>(&server),
        Error::Overloaded(what) => is::<&&str>(&what),
        Error::Io(error) => is::<&io::Error>(&error),
        Error::NoPeers | Error::NotPublishing | Error::Disconnected => {}
        Error::Carrier(_) | Error::Session(_) | Error::Media(_) | Error::Group(_) => {}
        // The enum may grow.
        _ => {}
    }
}

fn frames(frame: &Frame) {
    let _: (Kind, &Class, MediaTime) = (frame.kind, &frame.class, frame.time);
    let _: (Option<FourCc>, Option<ObjectName>) = (None, None);
}

/// A tracer of a program.
#[derive(Debug)]
struct Silent;

impl Tracer for Silent {
    fn begin(&self, request: &Request<'_>) -> Box<dyn Span> {
        let _: (&str, &str) = (request.name, request.server);
        match request.what {
            What::Publish | What::Play | What::Write | What::Call => {}
        }
        Box::new(Self)
    }
}

impl Span for Silent {
    fn context(&self) -> Option<String> {
        None
    }

    fn fail(&mut self, _why: &str) {}
}

#[test]
fn addresses_are_read_and_written_as_before() {
    let target: Target = "rtmps://example.com/live/room/a?token=1".parse().unwrap();
    assert_eq!(target.scheme, Scheme::Rtmps);
    assert_eq!((target.host.as_str(), target.port), ("example.com", 443));
    assert_eq!(target.scheme.default_port(), target.port);
    assert_eq!(target.stream().unwrap(), target.stream);
    let other = Target::connection("rtmfp://example.com/game").unwrap();
    assert_eq!(other.scheme.as_str(), "rtmfp");
    assert_eq!(other.tc_url(), "rtmfp://example.com/game");
    let tcp = other.without_datagrams().unwrap();
    assert_eq!(Some(tcp.scheme), other.scheme.without_datagrams());
    let moved = other.with_app("live").with_stream("a");
    assert_eq!(moved.shown(), "rtmfp://example.com/live/a");
    let id: Result<PeerId, NotAPeerId> = "00".repeat(32).parse();
    assert_eq!(id.unwrap(), PeerId([0; 32]));
}

#[test]
fn codes_are_those_of_action_script() {
    let codes = [
        (SyncCode::Clear, "clear"),
        (SyncCode::Success, "success"),
        (SyncCode::Reject, "reject"),
        (SyncCode::Change, "change"),
        (SyncCode::Delete, "delete"),
    ];
    for (code, name) in codes {
        assert_eq!(code_name(code), name);
    }
    let setup = |complete| SetupStatus {
        complete,
        servers: vec![("rtmp://127.0.0.1/game".to_owned(), ServerState::Primary)],
    };
    assert_eq!(setup(true).code(), "NetConnection.Setup.Success");
    assert_eq!(setup(false).code(), "NetConnection.Setup.Failed");
}

#[test]
fn defaults_are_unchanged() {
    let request = PlayRequest::default();
    assert_eq!(request.start, PlayStart::LiveOrRecorded);
    assert_eq!((request.seconds, request.reset), (None, true));
    assert_eq!(limits::PEERS_MAX, Options::player().peers_max);
    assert_eq!(Options::player().fallback, Fallback::SameHost);
    assert_eq!(MultiOptions::default().need, Need::All);
    let written = amf::amf0::write_all(&[Value::from(true)]).unwrap();
    assert_eq!(&written[..], [1, 1]);
}
