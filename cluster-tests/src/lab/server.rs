//! One `selvage serve`, and the commands that an operator runs beside it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use serde_json::Value;
use tempfile::TempDir;

use super::api::Api;
use super::ports;
use super::process::{Finished, Launch, Process};
use super::until::{PLAYER, SOON, until};

/// The data folder of a server without `--data`. Commands find the admin token there.
const DEFAULT_DATA: &str = "selvage-data";

/// A running server. Its working folder has `selvage.toml` and the data folder.
#[derive(Debug)]
pub struct Server {
    /// The process.
    pub process: Process,
    /// The port for clients, which also serves HTTP.
    pub rtmp: SocketAddr,
    /// The admin API, with the token of the data folder.
    pub api: Api,
    /// How the server was started. Commands and restarts use its program.
    pub plan: ServerPlan,
}

/// How to start a [`Server`].
#[derive(Clone, Debug)]
pub struct ServerPlan {
    /// The program, the clock and the environment.
    pub launch: Launch,
    /// The working folder.
    pub folder: PathBuf,
    data: String,
    flags: Vec<String>,
    /// The working folder, if the plan has created it. Removed with the last reference.
    _temporary: Option<Arc<TempDir>>,
}

impl Server {
    /// Starts a server in this working folder.
    #[track_caller]
    pub fn start(folder: &Path) -> Self {
        Self::in_folder(folder).start()
    }

    /// Starts a server in a temporary folder, with this text as `selvage.toml`.
    #[track_caller]
    pub fn with_config(config: &str) -> Self {
        Self::plan().config(config).start()
    }

    /// Plans a server in a temporary folder.
    pub fn plan() -> ServerPlan {
        let folder = Arc::new(tempfile::tempdir().expect("a temporary folder"));
        ServerPlan {
            _temporary: Some(Arc::clone(&folder)),
            ..Self::in_folder(folder.path())
        }
    }

    /// Plans a server in this working folder.
    pub fn in_folder(folder: &Path) -> ServerPlan {
        ServerPlan {
            launch: Launch::default(),
            folder: folder.to_owned(),
            data: DEFAULT_DATA.to_owned(),
            flags: Vec::new(),
            _temporary: None,
        }
    }

    /// Kills the server with SIGKILL, and starts it again with the same data.
    #[track_caller]
    pub fn restart(&mut self) {
        self.process.kill();
        *self = self.plan.start();
    }

    /// Requests a shutdown, and checks that it succeeds. The returned plan starts the server again.
    #[track_caller]
    pub fn stop(mut self) -> ServerPlan {
        self.process.terminate();
        self.process.wait(SOON).well("serve");
        self.plan
    }

    /// The address of a listener, such as `srt` or `http`.
    #[track_caller]
    pub fn listener(&self, what: &str) -> SocketAddr {
        self.process.listener("edge-0", what)
    }

    /// The URL of a stream of the application `live`.
    pub fn url(&self, name: &str) -> String {
        format!("rtmp://{}/live/{name}", self.rtmp)
    }

    /// The value with this label in the greeting, such as the `Stream key` of the first start.
    pub fn printed(&self, label: &str) -> Option<String> {
        let said = self.process.stderr();
        said.lines()
            .find_map(|line| Some(line.trim().strip_prefix(label)?.trim().to_owned()))
    }

    /// Runs an operator's command at the admin port. Spaces separate the arguments.
    #[track_caller]
    pub fn cli(&self, line: &str) -> Finished {
        let mut line = format!("{line} --admin {}", self.api.addr);
        if self.plan.data != DEFAULT_DATA {
            line += &format!(" --token-file {}/admin.token", self.plan.data);
        }
        self.plan.run(&line)
    }

    /// The output of [`Self::cli`], which must succeed.
    #[track_caller]
    pub fn tell(&self, line: &str) -> String {
        self.cli(line).well(line).stdout
    }

    /// Like [`Self::tell`], with `--json`.
    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.tell(&format!("{line} --json"))).expect("JSON")
    }
}

/// The value in the line of a command's output that begins with this label.
#[track_caller]
pub fn labelled<'a>(output: &'a str, label: &str) -> &'a str {
    let found = output.lines().find_map(|line| line.strip_prefix(label));
    found
        .unwrap_or_else(|| panic!("no {label}: {output}"))
        .trim()
}

impl ServerPlan {
    /// Writes `selvage.toml`.
    pub fn config(self, text: &str) -> Self {
        self.write("selvage.toml", text);
        self
    }

    /// Sets another program, clock or environment, such as [`Launch::earlier`].
    pub fn launch(self, launch: Launch) -> Self {
        Self { launch, ..self }
    }

    /// Sets the data folder, relative to the working folder.
    pub fn data(mut self, data: &str) -> Self {
        data.clone_into(&mut self.data);
        self
    }

    /// Adds flags, which are separated by spaces. Without `--rtmp`, `--http` or `--admin`, that listener takes any free port.
    pub fn flags(mut self, flags: &str) -> Self {
        self.flags
            .extend(flags.split_whitespace().map(str::to_owned));
        self
    }

    /// A path in the working folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Writes a file in the working folder, and creates the folders above it.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("room for a folder");
        std::fs::write(path, content).expect("room for a file");
    }

    /// The program in the working folder. Spaces separate the arguments.
    pub fn command(&self, line: &str) -> Command {
        let mut command = self.launch.command();
        command.args(line.split(' ')).current_dir(&self.folder);
        command
    }

    /// Runs [`Self::command`] to its end.
    #[track_caller]
    pub fn run(&self, line: &str) -> Finished {
        Process::spawn(line, &self.command(line)).wait(PLAYER)
    }

    /// The command that [`Self::start`] runs.
    pub fn serve(&self) -> Command {
        let mut command = self.command("serve");
        if self.data != DEFAULT_DATA {
            command.args(["--data", &self.data]);
        }
        for flag in ["--rtmp", "--http", "--admin"] {
            if !self.flags.iter().any(|given| given == flag) {
                command.args([flag, &ports::any()]);
            }
        }
        command.args(&self.flags);
        command
    }

    /// Starts the server, and waits until it listens and has printed its greeting.
    #[track_caller]
    pub fn start(&self) -> Server {
        let server = self.start_with(&self.serve());
        // The greeting precedes the addresses, but another thread reads its pipe. The token is its last field.
        until("the greeting has arrived", SOON, || {
            server.process.stderr().contains("\n  Token ")
        });
        server
    }

    /// Starts the server in a shell that first runs `prelude`, such as `umask 0`.
    #[track_caller]
    pub fn start_after(&self, prelude: &str) -> Server {
        let (mut shell, serve) = (Command::new("sh"), self.serve());
        shell.args(["-c", &format!("{prelude}; exec \"$@\""), "sh"]);
        shell.arg(serve.get_program()).args(serve.get_args());
        for (name, value) in serve.get_envs() {
            match value {
                Some(value) => shell.env(name, value),
                None => shell.env_remove(name),
            };
        }
        self.start_with(shell.current_dir(&self.folder))
    }

    /// Starts a command that runs [`Self::serve`], and waits until the server listens.
    #[track_caller]
    pub fn start_with(&self, command: &Command) -> Server {
        let mut process = Process::spawn("serve", command);
        let [rtmp, admin] = ["rtmp", "admin"].map(|what| process.listening("edge-0", what));
        let token = std::fs::read_to_string(self.path(&self.data).join("admin.token"));
        Server {
            process,
            rtmp,
            api: Api::new(admin, token.expect("the admin token").trim()),
            plan: self.clone(),
        }
    }
}
