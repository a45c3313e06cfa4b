//! The clients of a measurement as a process of their own: one publisher and its players.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use node::task::spawn_local;
use tokio::task::LocalSet;

use super::client::{Purpose, SharedState};
use super::{LONG, client, print, publish};
use cli_exit::{self as exit, Failure};

/// Run the clients of a measurement.
#[derive(Clone, Debug, clap::Args)]
pub struct Flags {
    /// The server.
    #[arg(long)]
    addr: SocketAddr,
    #[arg(long)]
    players: usize,
    #[arg(long)]
    bits: u64,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

/// Ends with the publisher.
async fn run(flags: &Flags) -> Result<(), Failure> {
    let shared = SharedState::new(flags.addr, false, Duration::ZERO);
    let mut publisher = client(&shared, Purpose::Publish).await?;
    let bits = flags.bits;
    let publishing = spawn_local(async move { publish(&mut publisher, bits).await });
    for _ in 0..flags.players {
        let mut player = client(&shared, Purpose::Play).await?;
        spawn_local(async move { player.run(Instant::now() + LONG).await });
    }
    print(&format!("joined {}\n", flags.players));
    let ended = publishing.await;
    Err(Failure::Ended(format!(
        "the publisher has ended: {ended:?}"
    )))
}
