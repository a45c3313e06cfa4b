//! `selvage bench`: measures the server beside others, and beside the least possible cost.

mod audience;
mod cores;
mod fanout;
mod floor;
mod http;
mod joins;
mod observed;
mod peer;
mod players;
mod processes;
mod publisher;
mod recorder;
mod recordings;
mod report;
mod room;
mod rtmfp;
mod servers;
mod so;
mod stream;
mod streams;
mod usage;
mod wait;

use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// From the first frames to the first player: the publishers have sent a key frame or two.
const WARM_UP: Duration = Duration::from_secs(3);

/// From the last player's join to the window: the cost of joining is not measured.
const SETTLE: Duration = Duration::from_secs(2);

/// From the window's end to the report: everything published in the window has arrived.
const TAIL: Duration = Duration::from_secs(1);

/// Measure.
#[derive(Clone, Debug, clap::Subcommand)]
#[allow(missing_docs, reason = "the help of each benchmark is at its flags")]
pub enum Command {
    Fanout(fanout::Flags),
    Streams(streams::Flags),
    Joins(joins::Flags),
    Http(http::Flags),
    Recorder(recorder::Flags),
    Recordings(recordings::Flags),
    Room(room::Flags),
    Rtmfp(rtmfp::Flags),
    So(so::Flags),
    #[command(hide = true)]
    Players(players::Flags),
    #[command(hide = true)]
    Publishers(streams::publishers::Flags),
    #[command(hide = true)]
    Floor(floor::Flags),
    #[command(hide = true)]
    StreamsFloor,
    #[command(hide = true)]
    HlsFloor(http::low_latency::floor::Flags),
    #[command(hide = true)]
    RtmfpFloor(rtmfp::floor::Flags),
    #[command(hide = true)]
    RtmfpClients(rtmfp::clients::Flags),
}

/// Runs a benchmark.
pub fn main(command: &Command) -> ExitCode {
    node::descriptors::raise();
    match command {
        Command::Fanout(flags) => fanout::main(flags),
        Command::Streams(flags) => streams::main(flags),
        Command::Joins(flags) => joins::main(flags),
        Command::Http(flags) => http::main(flags),
        Command::Recorder(flags) => recorder::main(flags),
        Command::Recordings(flags) => recordings::main(flags),
        Command::Room(flags) => room::main(flags),
        Command::Rtmfp(flags) => rtmfp::main(flags),
        Command::So(flags) => so::main(flags),
        Command::Publishers(flags) => streams::publishers::main(flags),
        Command::Players(flags) => players::main(flags),
        Command::Floor(flags) => floor::main(flags),
        Command::StreamsFloor => floor::relay::main(),
        Command::HlsFloor(flags) => http::low_latency::floor::main(flags),
        Command::RtmfpFloor(flags) => rtmfp::floor::main(flags),
        Command::RtmfpClients(flags) => rtmfp::clients::main(flags),
    }
}

/// A clock shared by all processes of a measurement, in microseconds.
fn wall_micros() -> u64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}
