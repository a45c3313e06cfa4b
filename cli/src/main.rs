//! The `selvage` command.

mod app;
mod backup;
mod broadcast;
mod call;
mod channel;
mod cluster;
mod columns;
mod dev;
mod doctor;
mod group;
mod help;
mod init;
mod inspect;
mod jobs;
mod json;
mod key;
mod metadata;
mod mirror;
mod open;
mod operate;
mod pace;
mod pages;
mod peer;
mod play;
mod progress;
mod publish;
mod record;
#[cfg(test)]
mod reference;
mod remote;
mod restore;
mod rounds;
mod scale;
mod serve;
mod site;
mod so;
mod tags;

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use cli_exit as exit;
use node::config::keys;

/// A media server for RTMP, SRT, WebRTC, RTMFP and HLS: one process, or a cluster.
#[derive(Parser)]
#[command(name = "selvage", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one server: an edge and an origin in one process.
    Serve(serve::Flags),
    /// Write a configuration for one server or for a cluster.
    Init(init::Flags),
    Doctor(doctor::Flags),
    /// Run channels: titles, keys, share links, recording and destinations.
    #[command(subcommand)]
    Channel(Box<channel::Command>),
    /// List, name, hide, end, trim and delete single broadcasts.
    #[command(subcommand)]
    Broadcast(Box<broadcast::Command>),
    /// List the live streams, with warnings about their encoders.
    Streams(inspect::Flags),
    /// List publishers and viewers, with their IDs, addresses and key names.
    Clients(inspect::Clients),
    /// List the origins and edges, with their versions.
    Nodes(inspect::Flags),
    /// Run a whole cluster in one process, for trials.
    Dev(dev::Flags),
    /// Run an origin.
    Origin(origin::Flags),
    /// Run an edge.
    Edge(edge::Flags),
    /// Show or change a cluster of origins.
    #[command(subcommand)]
    #[command(after_help = "\
        These commands ask an origin's link port, so they need the link secret or a certificate instead of the admin token.")]
    Cluster(cluster::Command),
    Probe(operate::Probe),
    Drain(operate::Drain),
    Status(operate::Status),
    Kick(operate::Kick),
    /// Issue and revoke keys for publishers and players, for all edges.
    #[command(subcommand)]
    Key(key::Command),
    #[command(subcommand)]
    Record(record::Command),
    Backup(backup::Flags),
    Restore(restore::Flags),
    Open(open::Flags),
    /// List, deploy and reload applications with scripts, and show their logs.
    #[command(subcommand)]
    App(app::Command),
    /// Send streams to other servers, such as YouTube and Twitch.
    #[command(subcommand)]
    Push(jobs::Pushes),
    /// Publish streams of other servers, cameras and SRT encoders.
    #[command(subcommand)]
    Pull(jobs::Command<jobs::Pull>),
    /// Give streams several qualities, with FFmpeg.
    #[command(subcommand)]
    Transcode(jobs::Command<jobs::Transcode>),
    /// Keep streams on air with a file, an image or another stream while no encoder sends.
    #[command(subcommand)]
    Fallback(jobs::Command<jobs::Fallback>),
    /// List all jobs for restreams, sources, qualities and fallbacks, with their states and last errors.
    Jobs(inspect::Flags),
    Trace(operate::Trace),
    Publish(publish::Flags),
    Play(play::Flags),
    Call(call::Flags),
    /// Talk to other clients directly, by RTMFP.
    #[command(subcommand)]
    Peer(peer::Command),
    /// Join RTMFP groups: messages, streams and files among their members.
    #[command(subcommand)]
    Group(group::Command),
    /// Watch, read and write shared objects.
    #[command(subcommand)]
    So(so::Command),
    /// Measure performance.
    #[command(subcommand)]
    Bench(cli_bench::Command),
    #[command(hide = true)]
    Scale(scale::Flags),
    #[command(hide = true)]
    FillSecret(scale::secret::Flags),
    Completions(pages::Completions),
    Man(pages::Man),
}

fn main() -> ExitCode {
    if let Some(code) = edge::exec_if_child() {
        return code;
    }
    let matches = help::grouped(Arguments::command()).try_get_matches();
    let arguments = match matches.and_then(|it| Arguments::from_arg_matches(&it)) {
        Ok(arguments) => arguments,
        Err(error) => return usage(&error),
    };
    if let Command::Serve(_) | Command::Origin(_) | Command::Edge(_) = arguments.command {
        node_allocator::configure();
    }
    match arguments.command {
        Command::Serve(flags) => serve::main(&flags),
        Command::Init(flags) => init::main(&flags),
        Command::Doctor(flags) => doctor::main(&flags),
        Command::Channel(command) => channel::main(&command),
        Command::Broadcast(command) => broadcast::main(&command),
        Command::Streams(flags) => inspect::streams(&flags),
        Command::Clients(flags) => inspect::clients(&flags),
        Command::Nodes(flags) => inspect::nodes(&flags),
        Command::Dev(flags) => dev::main(&flags),
        Command::Origin(flags) => origin::main(&flags, &keys::<edge::Config>()),
        Command::Edge(flags) => edge::main(&flags, &keys::<origin::Config>()),
        Command::Cluster(command) => cluster::main(&command),
        Command::Probe(flags) => operate::probe(&flags),
        Command::Drain(flags) => operate::drain(&flags),
        Command::Status(flags) => operate::status(&flags),
        Command::Kick(flags) => operate::kick(&flags),
        Command::Key(command) => key::main(&command),
        Command::Record(command) => record::main(&command),
        Command::Backup(flags) => backup::main(&flags),
        Command::Restore(flags) => restore::main(&flags),
        Command::Open(flags) => open::main(&flags),
        Command::App(command) => app::main(&command),
        Command::Push(command) => jobs::pushes(&command),
        Command::Pull(command) => jobs::main(&command),
        Command::Transcode(command) => jobs::main(&command),
        Command::Fallback(command) => jobs::main(&command),
        Command::Jobs(flags) => jobs::list(&flags, None),
        Command::Trace(flags) => operate::trace(&flags),
        Command::Publish(flags) => publish::main(&flags),
        Command::Play(flags) => play::main(&flags),
        Command::Call(flags) => call::main(&flags),
        Command::Peer(command) => peer::main(&command),
        Command::Group(command) => group::main(&command),
        Command::So(command) => so::main(&command),
        Command::Bench(command) => cli_bench::main(&command),
        Command::Scale(flags) => scale::main(&flags),
        Command::FillSecret(flags) => scale::secret::main(&flags),
        Command::Completions(flags) => pages::completions(&flags, Arguments::command()),
        Command::Man(flags) => pages::man(&flags, Arguments::command()),
    }
}

/// Invalid arguments end the server commands with 64 (invalid configuration), all others with 2.
fn usage(error: &clap::Error) -> ExitCode {
    let code = node::process::usage(error);
    let role = std::env::args()
        .nth(1)
        .is_some_and(|name| ["serve", "dev", "origin", "edge"].contains(&name.as_str()));
    if role || !error.use_stderr() {
        code
    } else {
        ExitCode::from(exit::USAGE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commands that administer no Selvage cluster: servers, clients of streams and objects, and tools.
    const OTHERS: &str = "serve init dev origin edge publish play call peer group so bench scale fill-secret completions man";

    /// The commands below `command` that lack `--json`.
    fn without_json(command: &clap::Command) -> Vec<String> {
        let name = command.get_name();
        if command.has_subcommands() {
            let below = command.get_subcommands().flat_map(without_json);
            return below.map(|rest| format!("{name} {rest}")).collect();
        }
        let has_json = command
            .get_arguments()
            .any(|it| it.get_long() == Some("json"));
        Vec::from_iter((!has_json).then(|| name.to_owned()))
    }

    #[test]
    fn every_command_is_in_one_group_of_the_help() {
        let all = Arguments::command();
        let shown = all
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let mut shown = Vec::from_iter(shown.map(clap::Command::get_name));
        let mut grouped = help::GROUPS
            .iter()
            .flat_map(|(_, names)| names.iter().copied())
            .collect::<Vec<_>>();
        assert_eq!(grouped[..3], ["serve", "channel", "broadcast"]);
        shown.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, shown);
    }

    #[test]
    fn every_admin_command_has_json() {
        let all = Arguments::command();
        let is_other =
            |command: &clap::Command| OTHERS.split(' ').any(|it| it == command.get_name());
        let admin = all.get_subcommands().filter(|it| !is_other(it));
        assert_eq!(admin.flat_map(without_json).collect::<Vec<_>>(), [""; 0]);
        let others = all.get_subcommands().filter(|it| is_other(it));
        assert!(
            others.flat_map(without_json).any(|it| it == "group make"),
            "the walk finds such commands"
        );
    }
}
