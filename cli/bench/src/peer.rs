//! The measured servers, as child processes.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use node::announce::Listening;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::wait::Wait;
use cli_exit::Failure;

/// The variable with the address for traces.
const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

/// How long a server may take to listen.
const PATIENCE: Duration = Duration::from_secs(15);

/// The kinds of servers.
#[derive(Clone, Debug)]
pub(super) enum Kind {
    /// One origin and one edge, joined by gRPC, in one process.
    Selvage {
        wait: Wait,
        shards: u16,
        observed_by: Observation,
    },
    /// The bare loop.
    Floor { wait: Wait },
    /// nginx with its rtmp module, one worker and the module's defaults.
    Nginx,
    /// MediaMTX, with RTMP only.
    Mediamtx,
    /// SRS. Its default is 350 ms; 0 is its mode for low latency.
    Srs { program: PathBuf, wait_ms: u64 },
}

/// Servers of others, as a flag names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Other {
    Nginx,
    Srs,
    Mediamtx,
    None,
}

/// How our server is observed during the measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Observation {
    /// One in this many key frames is traced and exported to the address.
    pub traces: Option<(u32, SocketAddr)>,
    /// Its metrics are scraped every second.
    pub scraped: bool,
}

impl Kind {
    /// SRS with this setting, if its program was given.
    pub(super) fn srs(program: Option<&Path>, wait_ms: u64) -> Result<Self, Failure> {
        let program = srs_program(program)?;
        Ok(Self::Srs { program, wait_ms })
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Selvage { .. } => "selvage",
            Self::Floor { .. } => "floor",
            Self::Nginx => "nginx-rtmp",
            Self::Mediamtx => "mediamtx",
            Self::Srs { .. } => "srs",
        }
    }

    pub(super) const fn wait(&self) -> Option<Wait> {
        match self {
            Self::Selvage { wait, .. } | Self::Floor { wait } => Some(*wait),
            Self::Srs { wait_ms, .. } => Some(Wait::Ms(*wait_ms)),
            Self::Nginx | Self::Mediamtx => None,
        }
    }

    /// Whether it relays a published stream; the floor generates its own.
    pub(super) const fn relays(&self) -> bool {
        match self {
            Self::Selvage { .. } | Self::Nginx | Self::Mediamtx | Self::Srs { .. } => true,
            Self::Floor { .. } => false,
        }
    }
}

/// The program of SRS, which no distribution has.
pub(super) fn srs_program(given: Option<&Path>) -> Result<PathBuf, Failure> {
    // It is started in another folder.
    let program = given.and_then(|program| program.canonicalize().ok());
    program.filter(|program| program.is_file()).ok_or_else(|| {
        let what = "--against srs needs the server's program: --srs-bin FILE";
        Failure::Usage(what.to_owned())
    })
}

/// A running server. It is killed on drop.
pub(super) struct Peer {
    pub addr: SocketAddr,
    /// The address of our metrics.
    pub http: Option<SocketAddr>,
    pub pid: u32,
    child: Child,
    /// Configuration and logs, for the lifetime of the process.
    _folder: Option<TempDir>,
}

impl Peer {
    /// Starts a server and waits until it listens.
    pub(super) async fn start(kind: &Kind, bits: u64) -> Result<Self, Failure> {
        match kind {
            Kind::Selvage {
                wait,
                shards,
                observed_by,
            } => {
                let mut command = Command::new(this_program()?);
                command.args(["dev", "--origins", "1", "--edges", "1", "--rtmp-port", "0"]);
                command.args(["--rtmps-port", "0", "--http-port", "0"]);
                let (publish, play) = wait.settings();
                command.args(publish.map(|ms| format!("--publish-coalesce-ms={ms}")));
                command.args(play.map(|ms| format!("--coalesce-ms={ms}")));
                command.args(["--shards", &shards.to_string()]);
                for name in ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_TRACES_EXPORTER"] {
                    command.env_remove(name);
                }
                match observed_by.traces {
                    Some((every, to)) => {
                        command.args(["--trace-frames", &every.to_string()]);
                        command.env(ENDPOINT, format!("http://{to}"));
                    }
                    None => {
                        command.env_remove(ENDPOINT);
                    }
                }
                Self::announced(command, "rtmp").await
            }
            Kind::Floor { wait } => {
                let mut command = Command::new(this_program()?);
                command.args(["bench", "floor", "--wait", &wait.to_string()]);
                command.args(["--bits", &bits.to_string()]);
                Self::announced(command, "rtmp").await
            }
            Kind::Nginx => Self::nginx(nginx_config).await,
            Kind::Mediamtx => {
                let config = |port, _: &Path| mediamtx_config(port, "hls: no");
                Self::configured(Path::new("mediamtx"), config, |_, file| vec![file.into()]).await
            }
            Kind::Srs { program, wait_ms } => {
                let config = |port, folder: &Path| srs_config(port, folder, *wait_ms);
                Self::configured(program, config, |_, file| vec!["-c".into(), file.into()]).await
            }
        }
    }

    /// Starts nginx with the configuration for a port and a folder.
    pub(super) async fn nginx(config: impl Fn(u16, &Path) -> String) -> Result<Self, Failure> {
        let args =
            |folder: &Path, file: &Path| vec!["-p".into(), folder.into(), "-c".into(), file.into()];
        Self::configured(Path::new("nginx"), config, args).await
    }

    pub(super) async fn stop(mut self) {
        // The drop kills it in any case.
        let _ = self.child.kill().await;
    }

    /// Starts a server that announces its address for `what` on standard output.
    pub(super) async fn announced(mut command: Command, what: &str) -> Result<Self, Failure> {
        let is_ours = command
            .as_std()
            .get_args()
            .any(|argument| argument == "dev");
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut child = spawn(command)?;
        let stdout = child.stdout.take();
        let wait = async {
            let mut lines = BufReader::new(stdout?).lines();
            let mut http = None;
            let mut addr = None;
            // Our server announces its HTTP port last.
            while addr.is_none() || (what == "rtmp" && is_ours && http.is_none()) {
                let line = lines.next_line().await.ok()??;
                match Listening::parse(&line) {
                    Some(listening) if listening.what == what => {
                        addr = Some(listening.addr.parse().ok()?);
                    }
                    Some(listening) if listening.what == "http" => {
                        http = listening.addr.parse().ok();
                    }
                    Some(_) | None => {}
                }
            }
            // Later output must not fill the pipe.
            node::task::spawn_local(
                async move { while let Ok(Some(_)) = lines.next_line().await {} },
            );
            Some((addr?, http))
        };
        let found = timeout(PATIENCE, wait).await.ok().flatten();
        let (addr, http) =
            found.ok_or_else(|| Failure::here("the server does not listen", timed_out()))?;
        let peer = Self::of(child, addr, None)?;
        Ok(Self { http, ..peer })
    }

    /// Starts a server whose address is set by its arguments.
    pub(super) fn with_address(mut command: Command, addr: SocketAddr) -> Result<Self, Failure> {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Self::of(spawn(command)?, addr, None)
    }

    /// Starts a server whose address is set in a configuration file.
    async fn configured(
        program: &Path,
        config: impl Fn(u16, &Path) -> String,
        args: impl Fn(&Path, &Path) -> Vec<PathBuf>,
    ) -> Result<Self, Failure> {
        let wrap = |source| Failure::here("cannot prepare a folder for the server", source);
        let folder = TempDir::new().map_err(wrap)?;
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .and_then(|listener| Ok(listener.local_addr()?.port()))
            .map_err(wrap)?;
        let file = folder.path().join("server.conf");
        std::fs::write(&file, config(port, folder.path())).map_err(wrap)?;
        let mut command = Command::new(program);
        command.args(args(folder.path(), &file));
        command.current_dir(folder.path());
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let child = spawn(command)?;
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let listens = async {
            while TcpStream::connect(addr).await.is_err() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let what = format!(
            "{} does not listen; is its rtmp support installed?",
            program.display()
        );
        timeout(PATIENCE, listens)
            .await
            .map_err(|_| Failure::here(&what, timed_out()))?;
        Self::of(child, addr, Some(folder))
    }

    fn of(child: Child, addr: SocketAddr, folder: Option<TempDir>) -> Result<Self, Failure> {
        let pid = child
            .id()
            .ok_or_else(|| Failure::here("the server has ended", timed_out()))?;
        Ok(Self {
            addr,
            http: None,
            pid,
            child,
            _folder: folder,
        })
    }
}

fn spawn(mut command: Command) -> Result<Child, Failure> {
    let name = command
        .as_std()
        .get_program()
        .to_string_lossy()
        .into_owned();
    command
        .kill_on_drop(true)
        .spawn()
        .map_err(|source| Failure::here(format!("cannot start {name}"), source))
}

pub(super) fn this_program() -> Result<PathBuf, Failure> {
    std::env::current_exe().map_err(|source| Failure::here("cannot find this program", source))
}

fn timed_out() -> io::Error {
    io::ErrorKind::TimedOut.into()
}

/// One process (`master_process off`), so that all of its CPU time is measured; otherwise the
/// module's defaults.
fn nginx_config(port: u16, folder: &Path) -> String {
    let folder = folder.display();
    format!(
        "load_module /usr/lib/nginx/modules/ngx_rtmp_module.so;
daemon off;
master_process off;
worker_processes 1;
worker_rlimit_nofile 20000;
pid {folder}/nginx.pid;
error_log {folder}/error.log error;
events {{ worker_connections 19900; }}
rtmp {{
    access_log off;
    server {{
        listen 127.0.0.1:{port};
        application live {{ live on; }}
    }}
}}
"
    )
}

/// Its defaults, without the protocols that are not measured.
pub(super) fn mediamtx_config(rtmp_port: u16, hls: &str) -> String {
    format!(
        "logLevel: error\nrtmpAddress: 127.0.0.1:{rtmp_port}\nrtsp: no\nwebrtc: no\nsrt: no\npaths: {{all_others: }}\n{hls}\n"
    )
}

fn srs_config(port: u16, folder: &Path, wait_ms: u64) -> String {
    let folder = folder.display();
    let low = if wait_ms == 0 {
        "min_latency on; tcp_nodelay on;"
    } else {
        ""
    };
    format!(
        "listen 127.0.0.1:{port};
max_connections 19000;
daemon off;
pid {folder}/srs.pid;
srs_log_tank console;
srs_log_level error;
vhost __defaultVhost__ {{ {low} play {{ mw_latency {wait_ms}; }} }}
"
    )
}
