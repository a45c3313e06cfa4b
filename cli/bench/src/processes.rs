//! Servers of this program as processes of their own.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use node::announce::Listening;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::peer::this_program;
use cli_exit::Failure;

/// How long a server may take to listen.
const PATIENCE: Duration = Duration::from_secs(30);

/// The command of an origin that records nothing. The nodes of one folder find each other's link secret there.
pub(super) fn origin_in(folder: &Path) -> Result<Command, Failure> {
    let mut command = Command::new(this_program()?);
    command.arg("origin").current_dir(folder);
    command.env("SELVAGE_RECORD__STREAMS", "[]");
    Ok(command)
}

/// The command of an edge whose local publishers need no key, and whose players get recordings.
pub(super) fn edge_in(folder: &Path) -> Result<Command, Failure> {
    let mut command = Command::new(this_program()?);
    command.arg("edge").current_dir(folder);
    command.env("SELVAGE_ACCESS__TRUST_LOOPBACK", "true");
    command.env("SELVAGE_PLAY__LIVE_ONLY", "[]");
    Ok(command)
}

/// An origin, as its edges find it.
#[derive(Clone, Copy)]
pub(super) struct Link<'a> {
    folder: &'a Path,
    addr: SocketAddr,
    admin: SocketAddr,
}

/// Starts a server. It is killed on drop.
pub(super) fn spawn(mut command: Command) -> Result<Child, Failure> {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .env("SELVAGE_LOG__FILTER", "warn")
        .spawn()
        .map_err(|source| Failure::here("cannot start this program", source))
}

/// A folder for a server's files. It is removed on drop.
pub(super) fn folder() -> Result<TempDir, Failure> {
    TempDir::new().map_err(|source| Failure::here("cannot make a folder", source))
}

/// Starts `selvage serve` in an empty folder, open to everybody.
pub(super) fn serve(folder: &Path, records: bool) -> Result<Child, Failure> {
    let streams = if records { "'live/*'" } else { "" };
    let config = format!(
        "access.open = true\nlimits.connections_per_address = 20000\nrecord.streams = [{streams}]\n"
    );
    std::fs::write(folder.join("selvage.toml"), config)
        .map_err(|source| Failure::here("cannot write a configuration", source))?;
    let mut serve = Command::new(this_program()?);
    serve.arg("serve").current_dir(folder);
    for flag in ["--rtmp", "--http", "--admin"] {
        serve.args([flag, "127.0.0.1:0"]);
    }
    spawn(serve)
}

/// Starts an origin in a folder, with these variables.
pub(super) async fn origin<'a>(
    folder: &'a Path,
    variables: &[(&str, &str)],
) -> Result<(Child, Link<'a>), Failure> {
    let mut command = origin_in(folder)?;
    command.args(["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    command.env("SELVAGE_ADMIN__LISTEN", "127.0.0.1:0");
    command.envs(variables.iter().copied());
    let mut origin = spawn(command)?;
    let [addr, admin] = listening_for(&mut origin, ["grpc", "admin"]).await?;
    Ok((
        origin,
        Link {
            folder,
            addr,
            admin,
        },
    ))
}

/// Makes an FLV file the recording of a stream.
pub(super) async fn import(origin: Link<'_>, file: &Path, stream: &str) -> Result<(), Failure> {
    let mut command = Command::new(this_program()?);
    command.args(["record", "import"]).arg(file).arg(stream);
    command.args(["--admin", &origin.admin.to_string()]);
    let done = command.current_dir(origin.folder).output().await;
    let done = done.map_err(|source| Failure::here("cannot start this program", source))?;
    let why = || String::from_utf8_lossy(&done.stderr).trim().to_owned();
    done.status
        .success()
        .then_some(())
        .ok_or_else(|| Failure::Ended(why()))
}

/// Starts an edge with these variables. Returns it with its address for a protocol.
pub(super) async fn edge(
    name: &str,
    origin: Link<'_>,
    protocol: &str,
    variables: &[(&str, &str)],
) -> Result<(Child, SocketAddr), Failure> {
    let mut command = edge_in(origin.folder)?;
    command.args(["--id", name, "--origins", &origin.addr.to_string()]);
    command.args(["--rtmp", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    command.env("SELVAGE_LIMITS__CONNECTIONS_PER_ADDRESS", "20000");
    command.envs(variables.iter().copied());
    let mut edge = spawn(command)?;
    let addr = listening(&mut edge, protocol).await?;
    Ok((edge, addr))
}

/// The address that a server announces for `what`.
pub(super) async fn listening(server: &mut Child, what: &str) -> Result<SocketAddr, Failure> {
    listening_for(server, [what]).await.map(|[addr]| addr)
}

/// The addresses of several listeners, in the order in which the server announces them.
async fn listening_for<const N: usize>(
    server: &mut Child,
    all: [&str; N],
) -> Result<[SocketAddr; N], Failure> {
    let stdout = server.stdout.take();
    let wait = async {
        let (mut lines, mut addrs) = (BufReader::new(stdout?).lines(), Vec::new());
        while let Some(what) = all.get(addrs.len()) {
            let line = lines.next_line().await.ok()??;
            if let Some(listening) = Listening::parse(&line)
                && listening.what == *what
            {
                addrs.push(listening.addr.parse().ok()?);
            }
        }
        addrs.try_into().ok()
    };
    let addrs = timeout(PATIENCE, wait).await.ok().flatten();
    addrs.ok_or_else(|| {
        Failure::here(
            format!("a server does not listen for {}", all.join(" and ")),
            std::io::ErrorKind::TimedOut.into(),
        )
    })
}
