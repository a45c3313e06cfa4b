//! `selvage group join` and `selvage group send`: messages to all members, or to one.

use client::{GroupAddress, GroupEvent, GroupSpec, NetEvent, PeerId, Side, Value};
use tokio::time::{Duration, Instant, interval};

use super::{Entrance, Joined, check_enabled, refused, unreachable};
use crate::peer::{say, typed_lines};
use cli_exit::{self as exit, Failure};

/// Talk to all members of a group.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = format!("{HELP}\n\n{}", exit::HELP))]
pub(crate) struct Join {
    /// The groupspec, from `selvage group make`.
    #[arg(value_name = "GROUPSPEC")]
    spec: GroupSpec,
    #[command(flatten)]
    entrance: Entrance,
    /// Name shown to the others [default: the beginning of the ID].
    #[arg(long)]
    name: Option<String>,
}

const HELP: &str = "\
Every line of input is sent to all members.
  /who              lists the neighbours, and estimates the number of members
  /to ID TEXT       sends to one member; the others pass it on. Without such a member it is dropped
  /next TEXT        sends to the next member on the ring; /previous to the one before
  /neighbours TEXT  sends to all neighbours
If an edge fails, the group continues, and the next URL is used.";

/// Send a message to all members of a group.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = exit::HELP)]
pub(crate) struct Send {
    /// The groupspec, from `selvage group make`.
    #[arg(value_name = "GROUPSPEC")]
    spec: GroupSpec,
    /// The message.
    #[arg(value_name = "TEXT")]
    text: String,
    #[command(flatten)]
    entrance: Entrance,
    /// Name shown to the others [default: the beginning of the ID].
    #[arg(long)]
    name: Option<String>,
}

/// The fields of a message. The number makes equal texts different posts.
fn message(name: &str, text: &str, number: u64) -> Value {
    Value::object([
        ("name", Value::from(name)),
        ("text", text.into()),
        ("number", (number as f64).into()),
    ])
}

fn name(given: Option<&String>, joined: &Joined) -> String {
    let short = || joined.id.to_string().chars().take(8).collect();
    given.cloned().unwrap_or_else(short)
}

/// A number that no earlier run of this client has used.
fn first_number() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs() * 1000)
}

#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "other events are only shown"
)]
pub(crate) async fn join(flags: &Join) -> Result<(), Failure> {
    let mut joined = flags.entrance.join(&flags.spec).await?;
    let name = name(flags.name.as_ref(), &joined);
    say(&format!("id {}", joined.id));
    let (mut lines, mut number) = (typed_lines(), first_number());
    let mut interrupted = std::pin::pin!(exit::interrupted());
    loop {
        tokio::select! {
            line = lines.recv() => match line.as_deref() {
                Some("") => {}
                Some("/who") => {
                    let info = joined.group.info().await?;
                    for peer in &info.neighbors {
                        say(&format!("with {peer}"));
                    }
                    say(&format!("about {} members", info.estimated_members));
                }
                Some(line) => {
                    number += 1;
                    unless_refused(send_line(&joined, (&name, number), line).await)?;
                }
                // End of input.
                None => break,
            },
            event = joined.events.next() => match event? {
                GroupEvent::SentTo { from, nearest, message } => {
                    unless_refused(route(&joined, (from, nearest), &message).await)?;
                }
                event => show(event, joined.is_local)?,
            },
            event = joined.server.next() => match event? {
                NetEvent::Lost { why } => say(&format!("lost {why}")),
                NetEvent::Rejoined { to } => say(&format!("rejoined {}", to.shown())),
                NetEvent::Status(_) | NetEvent::Call { .. } => {}
            },
            interrupted = &mut interrupted => {
                interrupted?;
                break;
            }
        }
    }
    Ok(joined.nc.close().await?)
}

/// Sends a typed line to all members, or as its command says.
async fn send_line(
    joined: &Joined,
    (name, number): (&str, u64),
    line: &str,
) -> Result<(), client::Error> {
    let (group, of) = (&joined.group, |text| message(name, text, number));
    match line.split_once(' ') {
        Some(("/to", rest)) => {
            let (id, text) = rest.split_once(' ').unwrap_or((rest, ""));
            let Ok(id) = id.parse::<PeerId>() else {
                say("error /to needs the ID of a member");
                return Ok(());
            };
            group
                .send_to_nearest(GroupAddress::of(&id.0), &of(text))
                .await
                .map(drop)
        }
        Some(("/next", text)) => group
            .send_to_neighbor(Side::NextIncreasing, &of(text))
            .await
            .map(drop),
        Some(("/previous", text)) => group
            .send_to_neighbor(Side::NextDecreasing, &of(text))
            .await
            .map(drop),
        Some(("/neighbours", text)) => group.send_to_all_neighbors(&of(text)).await.map(drop),
        Some(_) | None => group.post(&of(line)).await.map(drop),
    }
}

/// Shows a directed message that is for this member, and passes on any other.
async fn route(
    joined: &Joined,
    (from, to): (PeerId, Option<GroupAddress>),
    message: &Value,
) -> Result<(), client::Error> {
    match to.filter(|to| *to != GroupAddress::of(&joined.id.0)) {
        None => say(&format!("to you, {}", text_of(message))),
        // No neighbour is nearer to its address than this member.
        Some(_) if from == joined.id => say("dropped a message for a member that is not here"),
        Some(to) => drop(joined.group.send_to_nearest(to, message).await?),
    }
    Ok(())
}

/// A message that the group does not take ends nothing.
fn unless_refused(sent: Result<(), client::Error>) -> Result<(), client::Error> {
    if let Err(error @ client::Error::Group(_)) = &sent {
        say(&format!("error {error}"));
        return Ok(());
    }
    sent
}

fn text_of(message: &Value) -> String {
    let field = |name: &str| message.get(name).and_then(Value::as_str);
    match (field("name"), field("text"), message.as_str()) {
        (Some(name), Some(text), _) => format!("{name}: {text}"),
        (_, _, Some(text)) => text.to_owned(),
        // Of another program.
        _ => format!("posted {message:?}"),
    }
}

#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "other events do not matter here"
)]
fn show(event: GroupEvent, is_local: bool) -> Result<(), Failure> {
    match event {
        GroupEvent::Rejected => return Err(refused()),
        GroupEvent::NoIpMulticast(why) if is_local => return Err(unreachable(&why)),
        GroupEvent::NoIpMulticast(why) => say(&format!("no IP multicast: {why}")),
        GroupEvent::ClocksDiffer => {
            say("ignoring a member on this network whose clock differs by more than five minutes");
        }
        GroupEvent::NeighborConnected(peer) => say(&format!("neighbour {peer}")),
        GroupEvent::NeighborDisconnected(peer) => say(&format!("gone {peer}")),
        GroupEvent::Posted { message, .. } => say(&text_of(&message)),
        GroupEvent::StreamPublished(name) => say(&format!("stream {name}")),
        GroupEvent::StreamUnpublished(name) => say(&format!("end of stream {name}")),
        _ => {}
    }
    Ok(())
}

pub(crate) async fn send(flags: &Send) -> Result<(), Failure> {
    check_enabled(flags.spec.specifier().posting, "messages", "--posting")?;
    let joined = flags.entrance.meet(&flags.spec).await?;
    let name = name(flags.name.as_ref(), &joined);
    let message = message(&name, &flags.text, first_number());
    let id = joined.group.post(&message).await?;
    // One neighbour passes it on to all others.
    let (until, mut look) = (Instant::now() + flags.entrance.patience, interval(LOOK));
    while joined.group.post_taken(id).await? == 0 {
        if Instant::now() >= until {
            return Err(Failure::Refused(
                "no member has taken the message".to_owned(),
            ));
        }
        look.tick().await;
    }
    Ok(joined.nc.close().await?)
}

/// How often is looked whether a message was taken.
const LOOK: Duration = Duration::from_millis(20);
