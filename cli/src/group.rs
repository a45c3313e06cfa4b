//! `selvage group`: groups of clients that pass on what one of them sends.

mod chat;
mod files;
mod make;
mod stream;

use std::process::ExitCode;
use std::time::Duration;

use client::{
    GroupEvent, GroupSpec, NetConnection, NetEvents, NetGroup, NetGroupEvents, Options, PeerId,
    PeerKeys,
};
use tokio::time::timeout;

pub(crate) use self::stream::GroupStream;
use crate::peer;
use crate::remote::seconds;
use cli_exit::{self as exit, Failure};

/// The commands for groups.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    Make(make::Flags),
    Join(chat::Join),
    Send(chat::Send),
    Share(files::Share),
    Fetch(files::Fetch),
}

pub(crate) fn main(command: &Command) -> ExitCode {
    match command {
        Command::Make(flags) => exit::report(make::run(flags)),
        Command::Join(flags) => exit::run_traced(chat::join(flags)),
        Command::Send(flags) => exit::run_traced(chat::send(flags)),
        Command::Share(flags) => exit::run_traced(files::share(flags)),
        Command::Fetch(flags) => exit::run_traced(files::fetch(flags)),
    }
}

/// How to get into a group.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Entrance {
    /// Edges that introduce the members: rtmfp://HOST[:PORT]/APP. With rtmfp: alone, they find each other on the local
    /// network.
    #[arg(value_name = "URL", required = true)]
    urls: Vec<String>,
    /// Time limit for reaching the server, and for finding another member, in seconds.
    #[arg(long, value_name = "S", default_value = "10", value_parser = seconds)]
    patience: Duration,
    /// Use keys of 2048 bits, which members of other vendors refuse.
    #[arg(long)]
    strong: bool,
}

/// A member of a group.
pub(crate) struct Joined {
    pub(crate) nc: NetConnection,
    pub(crate) server: NetEvents,
    pub(crate) id: PeerId,
    pub(crate) group: NetGroup,
    pub(crate) events: NetGroupEvents,
    /// There is no server.
    pub(crate) is_local: bool,
}

impl Entrance {
    pub(crate) async fn join(&self, spec: &GroupSpec) -> Result<Joined, Failure> {
        let options = Options::player().with_patience(self.patience);
        let keys = if self.strong {
            PeerKeys::Strong
        } else {
            PeerKeys::Old
        };
        let is_local = self.urls.iter().any(|url| peer::is_without_server(url));
        if is_local {
            check_local(spec)?;
            if self.urls.len() > 1 {
                let why = "rtmfp: stands for no server, and goes with no other address";
                return Err(Failure::Usage(why.to_owned()));
            }
        }
        let (nc, server, id) = peer::connect(&self.urls, options, keys).await?;
        let (group, events) = NetGroup::join(&nc, spec).await?;
        Ok(Joined {
            nc,
            server,
            id,
            group,
            events,
            is_local,
        })
    }

    /// Joins, and waits for a neighbour.
    pub(crate) async fn meet(&self, spec: &GroupSpec) -> Result<Joined, Failure> {
        let mut joined = self.join(spec).await?;
        let met = async {
            loop {
                let event = joined.events.next().await?;
                if matches!(event, GroupEvent::NeighborConnected(_)) {
                    return Ok(());
                }
                if event == GroupEvent::Rejected {
                    return Err(refused());
                }
                if let GroupEvent::NoIpMulticast(why) = event
                    && joined.is_local
                {
                    return Err(unreachable(&why));
                }
            }
        };
        match timeout(self.patience, met).await {
            Ok(met) => met?,
            Err(_) => return Err(Failure::Refused("no other member was found".to_owned())),
        }
        Ok(joined)
    }
}

/// Without a server, members need a groupspec by which they can find each other.
fn check_local(spec: &GroupSpec) -> Result<(), Failure> {
    let has_way = spec.has_presence() || (spec.casts_streams() && is_without_peers(spec));
    if has_way {
        return Ok(());
    }
    Err(Failure::Usage(
        "members of this group do not find each other without a server; 'selvage group make --lan' makes one where \
         they do"
            .to_owned(),
    ))
}

/// Members ignore what their groupspec does not enable.
fn check_enabled(is_enabled: bool, what: &str, flag: &str) -> Result<(), Failure> {
    if is_enabled {
        return Ok(());
    }
    Err(Failure::Usage(format!(
        "this group has no {what}: its groupspec was made without {flag}"
    )))
}

/// Whether the members only listen to IP multicast.
fn is_without_peers(spec: &GroupSpec) -> bool {
    spec.specifier().peer_to_peer_disabled
}

/// There is no other way to the members.
fn unreachable(why: &str) -> Failure {
    Failure::NoConnection(format!("there is no IP multicast here ({why})"))
}

/// The server does not let anybody join.
fn refused() -> Failure {
    Failure::Refused("the server refuses groups (NetGroup.Connect.Rejected)".to_owned())
}
