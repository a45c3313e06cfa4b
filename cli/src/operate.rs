//! `selvage probe`, `selvage drain`, `selvage status` and `selvage trace`: for the hooks and probes
//! of an orchestrator, in an image without a shell, and for operators.

mod admin;
mod answer;

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use api::input::{self, DrainOptions, FrameTrace, KickTarget, Number};
use api::{Route as _, response, routes};
use http::{Method, StatusCode};
use serde_json::{Value, json};

pub(crate) use self::admin::{Admin, default_tokens};
use self::admin::{HttpRequest, NODE_TIMEOUT};
pub(crate) use self::answer::{Answer, Listed};
use crate::columns;
use cli_exit::{self as exit, Failure};

/// Check the health of a node: exit code 0 if it is healthy, else 1 with the reason.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "The exit code is 3 if the node does not answer.")]
pub(crate) struct Probe {
    /// live (the process works), ready (the node accepts clients), serving (ready, or being terminated) or startup.
    #[arg(value_enum, default_value = "ready", hide_possible_values = true)]
    what: Check,
    /// Address of the node's health port: `listen.http` of an edge, `http` of an origin.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8080", value_parser = address)]
    http: SocketAddr,
    /// Time limit for the answer.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = time)]
    timeout: Duration,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// The kinds of probes.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Check {
    /// The process works; if not, it must be restarted.
    Live,
    /// The node accepts clients.
    Ready,
    /// The node is ready, or serves its last clients while it is being terminated.
    Serving,
    /// The node has started.
    Startup,
}

/// An optional value: an empty variable counts as unset.
#[derive(Clone, Debug)]
pub(crate) struct Setting<T>(Option<T>);

pub(crate) fn optional<T: FromStr>(text: &str) -> Result<Setting<T>, T::Err> {
    let value = (!text.is_empty()).then(|| text.parse());
    value.transpose().map(Setting)
}

fn optional_address(text: &str) -> Result<Setting<SocketAddr>, String> {
    let value = (!text.is_empty()).then(|| address(text));
    value.transpose().map(Setting)
}

/// Resolves a host with a port. IPv4 is preferred, because nodes listen on it by default and
/// `localhost` may resolve to IPv6 first.
fn address(text: &str) -> Result<SocketAddr, String> {
    // A URL is not a host name.
    let host = Some(text).filter(|text| !text.contains('/'));
    let found = host.and_then(|host| host.to_socket_addrs().ok());
    let found = found.map_or_else(Vec::new, Vec::from_iter);
    let first = found.iter().find(|addr| addr.is_ipv4()).or(found.first());
    first
        .copied()
        .ok_or_else(|| "expected a host and a port, such as 127.0.0.1:9352".to_owned())
}

impl<T: Clone> Setting<T> {
    pub(crate) fn value(this: Option<&Self>) -> Option<T> {
        this.and_then(|setting| setting.0.clone())
    }
}

/// The path in a flag. It is not parsed by clap, whose errors would repeat a key that was given
/// instead of its path.
pub(crate) fn path_of(
    flag: &str,
    text: Option<&Setting<String>>,
) -> Result<Option<PathBuf>, String> {
    let text = Setting::value(text);
    text.map(|text| node::config::parse_path(&text))
        .transpose()
        .map_err(|expected| format!("{flag}: expected {expected}"))
}

/// Drain a node: it accepts no new clients, and ends when the others have left.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Drain {
    #[command(flatten)]
    admin: Admin,
    /// Wait until all clients have left, at most this long.
    #[arg(long, value_name = "TIME", value_parser = time)]
    wait: Option<Duration>,
    /// For a preStop hook: `selvage probe serving` keeps succeeding, as it does after SIGTERM.
    #[arg(long)]
    terminating: bool,
    /// Do not wait for the end of broadcasts, or end that wait. Encoders are disconnected, and restreams connect again.
    #[arg(long)]
    now: bool,
}

/// Show the state of a node, and of the cluster as the node sees it.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Status {
    #[command(flatten)]
    admin: Admin,
}

/// Disconnect a client, a publisher, an address or the users of a key.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
    The command succeeds when all edges have disconnected the clients. An edge without an origin disconnects only its own clients. \
    A kicked HLS viewer, and others with the same address and credentials, cannot play that stream at that edge for 10 s.")]
pub(crate) struct Kick {
    /// A stream such as live/a, to disconnect its publisher; an IP address or network such as 10.0.0.0/8; the name
    /// of a key; or a member such as sub=amy, which stands for all tokens with that `sub`.
    what: String,
    /// Disconnect one client. WHAT is its ID from `selvage clients`, such as edge-0:17.
    #[arg(long)]
    client: bool,
    #[command(flatten)]
    admin: Admin,
    /// Also ban these clients for this time, by their address, key or `sub`.
    #[arg(long = "for", value_name = "TIME", value_parser = time)]
    time: Option<Duration>,
}

/// Trace the next key frames of a stream to its viewers, and print the trace IDs.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Trace {
    /// Stream, such as live/a; its publisher must be connected to this edge.
    stream: String,
    #[command(flatten)]
    admin: Admin,
    /// Number of key frames, 1 to 100; those of the next 15 seconds are traced.
    #[arg(long, value_name = "N", default_value_t = 1)]
    frames: u32,
}

/// How long an edge may take to trace frames: it waits for key frames.
const TRACE_PATIENCE: Duration = Duration::from_secs(20);

/// How often the number of remaining clients is polled.
const POLL_EVERY: Duration = Duration::from_millis(200);

/// Whole seconds for the API. A part of a second counts as a whole one.
pub(crate) fn seconds(time: Duration) -> u32 {
    input::duration(
        time.as_secs()
            .saturating_add((time.subsec_nanos() > 0).into()),
    )
}

pub(crate) fn time(text: &str) -> Result<Duration, String> {
    node::config::parse_duration(text).ok_or_else(|| "expected a time such as 2s or 1m".to_owned())
}

/// Runs `selvage probe`.
pub(crate) fn probe(flags: &Probe) -> ExitCode {
    let path = match flags.what {
        Check::Live => "/livez",
        Check::Ready => "/readyz",
        Check::Serving => "/servingz",
        Check::Startup => "/startupz",
    };
    exit::run(async {
        let request = HttpRequest::new(Method::GET, path);
        let (status, body) = admin::within(flags.timeout, flags.http, &request, None).await?;
        let reason = match status {
            status if status.is_success() => None,
            StatusCode::NOT_FOUND => Some(format!(
                "{} has no health checks; give --http the address of listen.http, which the node \
                 prints as what=http",
                flags.http
            )),
            _ => Some(String::from_utf8_lossy(&body).trim_end().to_owned()),
        };
        let health = json!({"healthy": reason.is_none(), "reason": reason});
        exit::print_as(flags.json, &health, "")?;
        reason.map_or(Ok(()), |why| Err(Failure::Unhealthy(why)))
    })
}

/// Runs `selvage drain`.
pub(crate) fn drain(flags: &Drain) -> ExitCode {
    exit::run(async {
        let (admin, terminating, now) = (&flags.admin, flags.terminating, flags.now);
        let body = DrainOptions { terminating, now };
        let started = admin
            .ask_within(NODE_TIMEOUT, routes::Drain { body })
            .await?;
        let Some(wait) = flags.wait else {
            return admin.print(&started.json, "");
        };
        let (draining, left) = (true, left_after(admin, wait).await?);
        admin.print(&json!(response::Drain { draining, left }), "")?;
        match left {
            0 => Ok(()),
            left => Err(Failure::Refused(format!("{left} are left"))),
        }
    })
}

/// Waits until a draining node has no work, at most for `wait`. Returns how much is left.
async fn left_after(admin: &Admin, wait: Duration) -> Result<usize, Failure> {
    let deadline = tokio::time::Instant::now() + wait;
    loop {
        let left = match admin.ask_within(NODE_TIMEOUT, routes::GetDrain {}).await {
            // A node ends when its last client has left, and then no longer answers.
            Err(Failure::NoConnection(_)) => return Ok(0),
            answer => answer?.left,
        };
        if left == 0 || tokio::time::Instant::now() >= deadline {
            return Ok(left);
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// Runs `selvage status`.
pub(crate) fn status(Status { admin }: &Status) -> ExitCode {
    exit::run(async {
        // The table shows whatever fields the node has, also those of a later release.
        let answer = admin
            .json_of(NODE_TIMEOUT, routes::GetNode {}.call())
            .await?;
        admin.print(&answer, &table(&answer))
    })
}

/// Runs `selvage trace`.
pub(crate) fn trace(
    Trace {
        stream,
        admin,
        frames,
    }: &Trace,
) -> ExitCode {
    exit::run(async {
        let body = FrameTrace {
            stream: stream.as_str().into(),
            frames: Some(Number((*frames).into())),
        };
        let answer = admin
            .ask_within(TRACE_PATIENCE, routes::TraceFrames { body })
            .await?;
        let lines = Vec::from_iter(answer.traces.iter().map(|id| columns::text(id) + "\n"));
        admin.print(&answer.json, &lines.concat())?;
        match lines.len() {
            came if came < *frames as usize => Err(Failure::Refused(format!(
                "only {came} of {frames} key frames arrived"
            ))),
            _ => Ok(()),
        }
    })
}

/// Runs `selvage kick`.
pub(crate) fn kick(flags: &Kick) -> ExitCode {
    exit::run(async {
        let seconds = seconds(flags.time.unwrap_or_default());
        let body = match flags.client {
            true => KickTarget {
                client: Some(flags.what.as_str().into()),
                seconds: Some(seconds),
                ..KickTarget::default()
            },
            false => KickTarget::named(&flags.what, seconds),
        };
        let answer = flags.admin.ask(routes::Kick { body }).await?;
        let closed = match flags.client {
            true => 1,
            false => answer.closed.unwrap_or_default(),
        };
        let text = match closed {
            0 => "all edges disconnect these clients\n".to_owned(),
            1 => "disconnected 1 client\n".to_owned(),
            closed => format!("disconnected {closed} clients\n"),
        };
        let closed = Some(closed);
        flags
            .admin
            .print(&json!(response::Kicked { closed }), &text)
    })
}

/// Formats an answer: single values first, then a table for each list.
fn table(answer: &Value) -> String {
    let mut text = String::new();
    let Value::Object(fields) = answer else {
        return format!("{answer}\n");
    };
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_array()) {
        text.push_str(&format!("{name}={}\n", plain(value)));
    }
    for (name, rows) in fields {
        let Value::Array(rows) = rows else { continue };
        text.push_str(&format!("\n{name} ({})\n", rows.len()));
        let Some(Value::Object(first)) = rows.first() else {
            continue;
        };
        let columns: Vec<&String> = first.keys().collect();
        let mut lines = vec![columns.iter().map(|c| c.to_uppercase()).collect::<Vec<_>>()];
        lines.extend(rows.iter().map(|row| {
            let cell = |column: &&String| plain(&row[column.as_str()]);
            columns.iter().map(cell).collect()
        }));
        for line in columns::table(&lines).lines() {
            text.push_str(&format!("  {line}\n"));
        }
    }
    text
}

/// Any value in a cell.
fn plain(value: &Value) -> String {
    match value.as_str() {
        Some(text) => columns::text(text),
        None => columns::optional(Some(value).filter(|it| !it.is_null())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_on_this_machine_may_be_given_by_name() {
        let here = address("127.0.0.1:9352").unwrap();
        assert_eq!(address("localhost:9352"), Ok(here));
        assert_eq!(address("[::1]:7").unwrap().port(), 7);
        for wrong in ["9352", "localhost", "http://127.0.0.1:9352"] {
            assert!(address(wrong).unwrap_err().contains("a port"), "{wrong}");
        }
        assert!(optional_address("").unwrap().0.is_none());
    }

    #[test]
    fn a_status_has_a_table_for_each_list() {
        let answer = serde_json::json!({
            "node": "origin-0",
            "origins": [{"name": "origin-0", "lag": 0}, {"name": "origin-11", "lag": null}],
            "edges": [],
        });
        let text = table(&answer);
        assert!(text.starts_with("node=origin-0\n"));
        assert!(text.contains("\norigins (2)\n"));
        assert!(
            text.contains("  LAG  NAME\n  0    origin-0\n  -    origin-11\n"),
            "{text}"
        );
        assert!(text.contains("\nedges (0)\n"));
    }
}
