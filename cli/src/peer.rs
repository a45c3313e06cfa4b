//! `selvage peer`: clients that exchange streams directly.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use client::{
    Error, NetConnection, NetEvent, NetEvents, NetStream, NetStreamEvents, Options, PeerId,
    PeerKeys, PlayRequest, PublishMode, StreamEvent, Target, UrlError,
};
use node::telemetry::{Kind, Phase};
use rtmp::{Message, MessageKind, StreamId};
use tokio::sync::mpsc;

use crate::pace::Pace;
use crate::remote::seconds;
use crate::rounds::Rounds;
use crate::tags::Tags;
use cli_exit::tracer;
use cli_exit::{self as exit, Failure};

/// The commands between peers.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    Chat(Flags),
}

/// Chat with other clients directly, without a server in between.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = format!("{HELP}\n\n{}", exit::HELP))]
pub(crate) struct Flags {
    /// Edges that introduce the clients: rtmfp://HOST[:PORT]/APP.
    #[arg(value_name = "URL", required = true)]
    urls: Vec<String>,
    /// ID of a client that is in the chat.
    #[arg(long, value_name = "PEERID")]
    connect: Option<PeerId>,
    /// Name shown to the others [default: the beginning of the ID].
    #[arg(long)]
    name: Option<String>,
    /// FLV file to send to the others in a loop.
    #[arg(long, value_name = "FILE.flv")]
    file: Option<PathBuf>,
    /// Limit of peer connections: four more than the number of other clients in the chat.
    #[arg(long, value_name = "N", default_value_t = client::limits::PEERS_MAX)]
    max_peers: usize,
    /// Time limit for reaching the server, and each client, in seconds.
    #[arg(long, value_name = "S", default_value = "10", value_parser = seconds)]
    patience: Duration,
}

const HELP: &str = "\
Every line of input is sent to all others.
  /connect PEERID   connects to another client, which introduces the others
  /who              lists the others, and the media received from them
If an edge fails, the chat continues, and the next URL is used.";

pub(crate) fn main(command: &Command) -> ExitCode {
    match command {
        Command::Chat(flags) => exit::run_traced(chat(flags)),
    }
}

/// The name of each participant's stream.
const STREAM: &str = "chat";

/// Events waiting from the tasks of the other participants.
const EVENTS_MAX: usize = 64;

async fn chat(flags: &Flags) -> Result<(), Failure> {
    if flags.urls.iter().any(|url| is_without_server(url)) {
        let why = "rtmfp: stands for no server, which only groups can do without";
        return Err(Failure::Usage(why.to_owned()));
    }
    let options = Options::player()
        .with_patience(flags.patience)
        .with_peers(flags.max_peers);
    let (nc, mut events, id) = connect(&flags.urls, options, PeerKeys::Strong).await?;
    say(&format!("id {id}"));
    let (own, statuses) = NetStream::open_direct(&nc, |_| true).await?;
    own.publish(STREAM, PublishMode::Live).await?;
    let (sender, mut peer_events) = mpsc::channel(EVENTS_MAX);
    node::task::spawn(listen(id, statuses, sender.clone()));
    let short: String = id.to_string().chars().take(8).collect();
    let mut chat = Chat {
        nc,
        id,
        name: flags.name.clone().unwrap_or(short),
        own,
        others: BTreeMap::new(),
        sender,
        reconnecting: None,
    };
    if let Some(peer) = flags.connect {
        chat.reach(peer).await?;
    }
    let mut media = flags.file.as_deref().map(Media::open).transpose()?;
    let mut lines = typed_lines();
    let mut interrupted = std::pin::pin!(exit::interrupted());
    loop {
        let due = media.as_ref().and_then(|media| media.due);
        tokio::select! {
            line = lines.recv() => match line {
                Some(line) => chat.handle_line(&line).await?,
                // End of input.
                None => break,
            },
            Some((peer, what)) = peer_events.recv() => chat.handle_event(peer, what).await?,
            event = events.next() => chat.handle_server_event(event?),
            () = node::clock::sleep_until(due) => if let Some(media) = &mut media {
                media.send(&chat.own).await?;
            },
            interrupted = &mut interrupted => {
                interrupted?;
                break;
            }
        }
    }
    Ok(chat.nc.close().await?)
}

/// Whether this is the address of no server, `rtmfp:`.
pub(crate) fn is_without_server(url: &str) -> bool {
    url.parse::<Target>()
        .is_ok_and(|target| target.is_without_server())
}

/// Connects to the first edge by RTMFP, with the others as substitutes.
pub(crate) async fn connect(
    urls: &[String],
    options: Options,
    keys: PeerKeys,
) -> Result<(NetConnection, NetEvents, PeerId), Failure> {
    let targets = urls.iter().map(|url| edge(url));
    let mut targets = targets.collect::<Result<Vec<_>, _>>()?.into_iter();
    // The parser requires one at least.
    let Some(target) = targets.next() else {
        return Err(Failure::NoConnection("no address".to_owned()));
    };
    let options = tracer::traced(options.with_others(targets));
    open(&target, &options, keys).await
}

/// The address of an edge.
fn edge(url: &str) -> Result<Target, Failure> {
    Target::connection(url).map_err(|error| {
        if matches!(error, UrlError::Scheme(_) | UrlError::NoApp) {
            // The error names the form of a stream's address.
            let why = format!("'{url}' is not an address of the form rtmfp://HOST[:PORT]/APP");
            return Failure::Usage(why);
        }
        Error::Url(error).into()
    })
}

/// Connects to an edge by RTMFP.
pub(crate) async fn open(
    target: &Target,
    options: &Options,
    keys: PeerKeys,
) -> Result<(NetConnection, NetEvents, PeerId), Failure> {
    let mut connecting = tracer::begin_phase("client.connect", Kind::Client);
    connecting.show("server.address", &target.host);
    let connected = NetConnection::connect_with(target, options, keys).await;
    let (nc, events) = connected.inspect_err(|error| connecting.fail(error.to_string()))?;
    let Some(id) = nc.near_id() else {
        let why = nc.fell_back().map(|fell| fell.why.clone());
        let why = why.unwrap_or_else(|| "the address is not rtmfp://".to_owned());
        let why = format!("no RTMFP: {why}");
        connecting.fail(why.clone());
        return Err(Failure::NoConnection(why));
    };
    connecting.show("selvage.peer.id", id);
    connecting.end();
    Ok((nc, events, id))
}

/// The lines of standard input. They are read by a detached thread, so that the command can end
/// while the thread waits for input.
pub(crate) fn typed_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    lines
}

/// The participants.
struct Chat {
    nc: NetConnection,
    id: PeerId,
    name: String,
    own: NetStream,
    others: BTreeMap<PeerId, Other>,
    sender: mpsc::Sender<(PeerId, PeerEvent)>,
    /// The span of the search for another edge.
    reconnecting: Option<Phase>,
}

/// The stream of another participant.
#[derive(Default, derive_more::Display)]
#[display("{} messages of media, {} bytes", media.0, media.1)]
struct Other {
    stream: Option<NetStream>,
    /// Audio and video messages, and their bytes.
    media: (u64, usize),
}

/// An event of a stream: another participant's or our own.
enum PeerEvent {
    Reached(NetStream),
    Failed(Error),
    Event(StreamEvent),
}

impl Chat {
    fn handle_server_event(&mut self, event: NetEvent) {
        match event {
            NetEvent::Lost { why } => {
                let phase = tracer::begin_phase("client.connect", Kind::Client);
                let phase = self.reconnecting.get_or_insert(phase);
                phase.show("selvage.lost", &why);
                say(&format!("lost {why}"));
            }
            NetEvent::Rejoined { to } => {
                if let Some(mut phase) = self.reconnecting.take() {
                    phase.show("server.address", &to.host);
                    phase.show("selvage.peer.id", self.id);
                }
                say(&format!("rejoined {}", to.shown()));
            }
            NetEvent::Status(_) | NetEvent::Call { .. } => {}
        }
    }

    /// Plays another participant's stream.
    async fn reach(&mut self, peer: PeerId) -> Result<(), Failure> {
        if peer == self.id || self.others.contains_key(&peer) {
            return Ok(());
        }
        let (stream, events) = NetStream::open_peer(&self.nc, peer).await?;
        self.others.insert(peer, Other::default());
        let sender = self.sender.clone();
        let mut phase = tracer::begin_phase("client.reach", Kind::Client);
        phase.show("selvage.peer.id", peer);
        phase.set("selvage.stream.name", STREAM);
        node::task::spawn(async move {
            let played = stream.play(STREAM, PlayRequest::default()).await;
            if let Err(error) = &played {
                phase.fail(error.to_string());
            }
            phase.end();
            let reached = played.is_ok();
            let word = played.map_or_else(PeerEvent::Failed, |()| PeerEvent::Reached(stream));
            if sender.send((peer, word)).await.is_ok() && reached {
                listen(peer, events, sender).await;
            }
        });
        Ok(())
    }

    async fn handle_line(&mut self, line: &str) -> Result<(), Failure> {
        if let Some(word) = line.strip_prefix("/connect ") {
            match word.trim().parse() {
                Ok(peer) => self.reach(peer).await?,
                Err(error) => say(&format!("error {error}")),
            }
            return Ok(());
        }
        if line.trim() == "/who" {
            for (peer, other) in &self.others {
                say(&format!("with {peer} {other}"));
            }
            return Ok(());
        }
        if !line.is_empty() {
            let mut phase = tracer::begin_phase("client.send", Kind::Producer);
            phase.count("selvage.peers", self.others.len() as u64);
            phase.count("selvage.bytes", line.len() as u64);
            let words = [self.name.as_str().into(), line.into()];
            let sent = self.own.send(0, "onChat", words).await;
            sent.inspect_err(|error| phase.fail(error.to_string()))?;
        }
        Ok(())
    }

    async fn handle_event(&mut self, peer: PeerId, what: PeerEvent) -> Result<(), Failure> {
        match what {
            PeerEvent::Reached(stream) => {
                if let Some(other) = self.others.get_mut(&peer) {
                    other.stream = Some(stream);
                }
                say(&format!("joined {peer}"));
            }
            PeerEvent::Failed(error) => {
                self.others.remove(&peer);
                say(&format!("failed {peer} {error}"));
            }
            PeerEvent::Event(StreamEvent::Status(status)) if peer == self.id => {
                if status.code == "NetStream.Connect.Success"
                    && let Ok(peer) = status.description.parse()
                {
                    self.introduce(peer).await?;
                }
            }
            PeerEvent::Event(StreamEvent::Status(status)) => {
                if status.code == "NetStream.Connect.Closed"
                    && let Some(other) = self.others.remove(&peer)
                {
                    say(&format!("left {peer} {other}"));
                }
            }
            PeerEvent::Event(StreamEvent::Message(arrival)) => {
                self.message(peer, &arrival.message).await?;
            }
            PeerEvent::Event(StreamEvent::Progress(_)) => {}
        }
        Ok(())
    }

    /// A participant plays our stream: plays its stream, and introduces the others to it.
    async fn introduce(&mut self, peer: PeerId) -> Result<(), Failure> {
        let others = self.others.keys().filter(|other| **other != peer);
        let others: Vec<String> = others.map(PeerId::to_string).collect();
        let words = [peer.to_string().into(), others.join(" ").into()];
        self.own.send(0, "onPeers", words).await?;
        self.reach(peer).await
    }

    async fn message(&mut self, peer: PeerId, message: &Message) -> Result<(), Failure> {
        if matches!(message.kind, MessageKind::Audio | MessageKind::Video) {
            if let Some(other) = self.others.get_mut(&peer) {
                other.media.0 += 1;
                other.media.1 += message.payload.len();
                if other.media.0 == 1 {
                    say(&format!("media {peer}"));
                }
            }
            return Ok(());
        }
        // Unknown data from other programs is ignored.
        let Ok(values) = amf::amf0::read_all(&message.payload) else {
            return Ok(());
        };
        let words: Vec<&str> = values.iter().filter_map(amf::Value::as_str).collect();
        match words[..] {
            ["onChat", name, text] => say(&format!("{name}: {text}")),
            ["onPeers", to, others] if to == self.id.to_string() => {
                for other in others.split(' ').filter_map(|word| word.parse().ok()) {
                    self.reach(other).await?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Forwards the events of a stream until it ends.
async fn listen(
    peer: PeerId,
    mut events: NetStreamEvents,
    sender: mpsc::Sender<(PeerId, PeerEvent)>,
) {
    while let Ok(event) = events.next().await {
        if sender.send((peer, PeerEvent::Event(event))).await.is_err() {
            return;
        }
    }
}

/// A file that is sent in a loop.
struct Media {
    tags: Tags,
    rounds: Rounds,
    pace: Pace,
    next: Option<Message>,
    due: Option<Instant>,
}

impl Media {
    fn open(path: &std::path::Path) -> Result<Self, Failure> {
        let mut media = Self {
            tags: Tags::open(path)?,
            rounds: Rounds::default(),
            pace: Pace::new(Instant::now()),
            next: None,
            due: None,
        };
        media.advance()?;
        Ok(media)
    }

    /// Sends the message that is due.
    async fn send(&mut self, own: &NetStream) -> Result<(), Failure> {
        if let Some(message) = self.next.take() {
            own.send_message(message).await?;
        }
        self.advance()
    }

    fn advance(&mut self) -> Result<(), Failure> {
        self.due = None;
        loop {
            let Some(tag) = self.tags.next()? else {
                if !self.rounds.has_begun() {
                    return Ok(());
                }
                self.tags.restart()?;
                self.rounds.again();
                continue;
            };
            let kind = match tag.type_id {
                8 => MessageKind::Audio,
                9 => MessageKind::Video,
                _ => continue,
            };
            let timed = self.rounds.place(&tag);
            self.due = Some(match timed.is_frame {
                true => self.pace.due(timed.played),
                false => Instant::now(),
            });
            self.next = Some(Message {
                kind,
                stream: StreamId::CONNECTION,
                time: timed.sent,
                payload: tag.payload,
            });
            return Ok(());
        }
    }
}

#[allow(clippy::print_stdout, reason = "the output of the command")]
pub(crate) fn say(line: &str) {
    println!("{line}");
}
