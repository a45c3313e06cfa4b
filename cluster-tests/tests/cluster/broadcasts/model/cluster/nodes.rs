//! The processes of the model, and their faults.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::valve::{Flow, Valve};
use selvage_cluster_tests::lab::{Api, PLAYER, Process, SOON, ports, until};
use tempfile::TempDir;

use super::outlets::{Ports, Source};

/// Something that happens to a node just before an act.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    HungOrigin(usize),
    KilledOrigin(usize),
    HungEdge(usize),
    KilledEdge(usize),
    /// Only the second edge of a cluster with one origin can be cut off.
    CutOffEdge,
    /// The edge starts right after the act.
    NewEdge,
}

/// Takes the place of FFmpeg, which cannot decode numbered frames. A transcoder gets its input back.
const COPYING_FFMPEG: &str = r#"#!/bin/sh
case "$*" in
-encoders) printf 'ffmpeg version 7.1\n V libx264\n A aac\n' ;;
*-force_key_frames\ source*) for last; do :; done; exec cat >"/dev/fd/${last#pipe:}" ;;
*) exit 1 ;;
esac
"#;

pub(super) const FAR_EDGE: usize = 1;

pub(super) struct Nodes {
    pub(super) origins: Vec<Node>,
    pub(super) edges: Vec<Node>,
    /// The valve in front of the only origin.
    valve: Option<Valve>,
    folder: TempDir,
}

impl Nodes {
    /// Starts the origins. With `has_script`, a script passes the channel on under another name.
    pub(super) fn start(origins: usize, has_script: bool) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        fs::create_dir_all(path("apps/live")).unwrap();
        if has_script {
            let (channel, copy) = (Source::Channel.name(), Source::Script.name());
            let script = format!(
                "application.onPublish = function (client, stream) {{
                    if (stream.name == '{channel}') Stream.get('{copy}').play(stream.name);
                }};"
            );
            fs::write(path("apps/live/main.asc"), script).unwrap();
        }
        let admin = format!("admin.listen = '{}'", ports::any());
        let origin = format!(
            "{admin}\napps.folder = {:?}\napps.event_time = '60s'\nrecord.keep_free = '1MiB'",
            path("apps")
        );
        fs::write(path("origin.toml"), origin).unwrap();
        let made = Process::selvage("make", ["group", "make", "hall", "--unique"]);
        let group = made.wait(SOON).well("group make").stdout;
        let (group, exchanged) = (group.lines().next().unwrap(), Source::Exchange.name());
        let ffmpeg = path("ffmpeg");
        fs::write(&ffmpeg, COPYING_FFMPEG).unwrap();
        fs::set_permissions(&ffmpeg, fs::Permissions::from_mode(0o755)).unwrap();
        let edge = format!(
            "jobs.hosts = ['{}']\njobs.ffmpeg = {ffmpeg:?}\njobs.default_fallback = '0s'\naccess.http_without_script = ['*']\n\
             limits = {{ guesses_per_second = 0, connections_per_second = 0, connections_per_address = 9000 }}\n\
             [[groups]]\ngroupspec = '{group}'\ndirection = 'into-group'\nstream = 'live/choir'\n\
             [[groups]]\ngroupspec = '{group}'\ndirection = 'from-group'\nstream = 'live/{exchanged}'\nname = 'choir'\n",
            ports::host()
        );
        fs::write(path("edge.toml"), edge).unwrap();
        let (addrs, config) = (
            ports::free(origins),
            path("origin.toml").display().to_string(),
        );
        let valve = (origins == 1).then(|| Valve::before(addrs[0]));
        let origins = match &valve {
            // An edge would go around the valve to the origin's advertised address.
            Some(valve) => {
                let args = [
                    "--config".into(),
                    config,
                    "--advertise".into(),
                    valve.addr.to_string(),
                ];
                vec![Node::listening(0, addrs[0], &args)]
            }
            None => Vec::from_iter(
                (0..origins).map(|number| Node::founding(number, &addrs, &["--config", &config])),
            ),
        };
        Self {
            origins,
            edges: Vec::new(),
            valve,
            folder,
        }
    }

    pub(super) fn add_edge(&mut self) -> Ports {
        let (number, tls) = (self.edges.len(), ports::free(1)[0]);
        let origins: Vec<SocketAddr> = match &self.valve {
            Some(valve) if number == FAR_EDGE => vec![valve.addr],
            Some(_) | None => self.origins.iter().map(|origin| origin.addr).collect(),
        };
        let config = self.folder.path().join("edge.toml");
        let args = [
            "--config",
            config.to_str().unwrap(),
            "--rtmps",
            &tls.to_string(),
            "--tls-self-signed",
        ];
        self.edges.push(Node::lasting_edge(number, &origins, &args));
        Ports::new(self.edges[number].addr, tls)
    }

    /// The API of an origin that this fault does not hit, if there is one.
    pub(super) fn api(&self, fault: Option<Fault>) -> Api {
        let is_first_hit = matches!(fault, Some(Fault::HungOrigin(0) | Fault::KilledOrigin(0)));
        self.origins[usize::from(is_first_hit) % self.origins.len()].api()
    }

    pub(super) fn begin(&mut self, fault: Fault) {
        match fault {
            Fault::HungOrigin(origin) => self.origins[origin].process.freeze(),
            Fault::KilledOrigin(_) if self.origins.len() == 1 => self.origins[0].restart(),
            Fault::KilledOrigin(origin) => self.origins[origin].process.kill(),
            Fault::HungEdge(edge) => self.edges[edge].process.freeze(),
            Fault::KilledEdge(edge) => self.edges[edge].process.kill(),
            Fault::CutOffEdge => self.valve.as_ref().unwrap().set(Flow::Blocked),
            Fault::NewEdge => {}
        }
    }

    pub(super) fn end(&mut self, fault: Fault) {
        match fault {
            Fault::HungOrigin(origin) => self.origins[origin].process.thaw(),
            Fault::KilledOrigin(origin) if self.origins.len() > 1 => {
                self.origins[origin].start_again();
            }
            Fault::HungEdge(edge) => self.edges[edge].process.thaw(),
            Fault::KilledEdge(edge) => self.edges[edge].start_again(),
            Fault::CutOffEdge => self.valve.as_ref().unwrap().set(Flow::Open),
            Fault::KilledOrigin(_) | Fault::NewEdge => {}
        }
    }

    pub(super) fn until_ready(&self) {
        until("all nodes are ready", PLAYER, || {
            self.origins.iter().chain(&self.edges).all(Node::is_ready)
        });
    }

    pub(super) fn back_up(&self) {
        let admin = self.origins[0].listener("admin");
        Self::run(&format!(
            "backup {}/backup.tar --admin {admin}",
            self.folder.path().display()
        ));
    }

    /// Replaces the only origin's data by the backup. The edges stay down meanwhile.
    pub(super) fn restore(&mut self, while_down: impl FnOnce()) {
        (self.origins.iter_mut().chain(&mut self.edges)).for_each(|node| node.process.kill());
        while_down();
        self.origins[0].lose_data();
        let (folder, data) = (self.folder.path().display(), self.origins[0].data());
        Self::run(&format!(
            "restore {folder}/backup.tar --origin-data {}",
            data.display()
        ));
        (self.origins.iter_mut().chain(&mut self.edges)).for_each(Node::start_again);
    }

    fn run(line: &str) {
        Process::selvage("command", line.split(' '))
            .wait(PLAYER)
            .well(line);
    }
}
