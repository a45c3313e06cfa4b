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

/// Starts a server. It is killed on drop.
pub(super) fn spawn(mut command: Command) -> Result<Child, Failure> {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .env("SELVAGE_LOG__FILTER", "warn")
        .spawn()
        .map_err(|source| Failure::Here {
            what: "cannot start this program".to_owned(),
            source,
        })
}

/// A folder for a server's files. It is removed on drop.
pub(super) fn folder() -> Result<TempDir, Failure> {
    TempDir::new().map_err(|source| Failure::Here {
        what: "cannot make a folder".to_owned(),
        source,
    })
}

/// Starts `selvage serve` in an empty folder, open to everybody.
pub(super) fn serve(folder: &Path, records: bool) -> Result<Child, Failure> {
    let streams = if records { "'live/*'" } else { "" };
    let config = format!(
        "access.open = true\nlimits.connections_per_address = 20000\nrecord.streams = [{streams}]\n"
    );
    std::fs::write(folder.join("selvage.toml"), config).map_err(|source| Failure::Here {
        what: "cannot write a configuration".to_owned(),
        source,
    })?;
    let mut serve = Command::new(this_program()?);
    serve.arg("serve").current_dir(folder);
    for flag in ["--rtmp", "--http", "--admin"] {
        serve.args([flag, "127.0.0.1:0"]);
    }
    spawn(serve)
}

/// The address that a server announces for `what`.
pub(super) async fn listening(server: &mut Child, what: &str) -> Result<SocketAddr, Failure> {
    let stdout = server.stdout.take();
    let wait = async {
        let mut lines = BufReader::new(stdout?).lines();
        loop {
            let line = lines.next_line().await.ok()??;
            if let Some(listening) = Listening::parse(&line)
                && listening.what == what
            {
                return listening.addr.parse().ok();
            }
        }
    };
    let addr = timeout(PATIENCE, wait).await.ok().flatten();
    addr.ok_or_else(|| Failure::Here {
        what: format!("a server does not listen for {what}"),
        source: std::io::ErrorKind::TimedOut.into(),
    })
}
