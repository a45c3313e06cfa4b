//! The RTMP connections of pushes and pulls, and the messages for their failures.

use client::{Connection, Error, Options, Target, Trust};
use jobs::endpoint::{Endpoint, Scheme};
use jobs::limits::STALL;
use jobs::wire::Failure;
use tokio::net::TcpStream;

use super::job::Job;
use crate::ingest::Over;

/// Bytes that wait in the kernel for a slow destination. Beyond them, its lag stays in the push's cursor.
const UNSENT_MAX: u32 = 128 * 1024;

/// Connects. Returns the name of the stream there, too. The host is resolved each time.
pub(super) async fn connect(
    job: &Job,
    endpoint: &Endpoint,
    mut options: Options,
) -> Result<(Connection, String), Error> {
    let (app, name) = endpoint.rtmp(&job.stream);
    let target = Target {
        scheme: if endpoint.scheme == Scheme::Rtmps {
            client::Scheme::Rtmps
        } else {
            client::Scheme::Rtmp
        },
        host: endpoint.host.name.clone(),
        port: endpoint.host.port,
        app,
        stream: String::new(),
    };
    options.setup.flash_ver = job.flash_ver(&options.setup.flash_ver);
    options.trust = job
        .rule
        .definition
        .ca
        .clone()
        .map_or(Trust::WellKnown, Trust::File);
    let io = client::dial_with(&target, &options, limit_unsent).await?;
    Ok((Connection::over(io, &target, &options).await?, name))
}

fn limit_unsent(socket: &TcpStream) {
    // Without these, a slow or deaf server is only noticed later: a low bit rate takes minutes to fill the buffers.
    #[cfg(target_os = "linux")]
    {
        let socket = socket2::SockRef::from(socket);
        let _ = socket.set_tcp_notsent_lowat(UNSENT_MAX);
        let _ = socket.set_tcp_user_timeout(Some(STALL));
    }
}

/// The failure of a server that takes no data.
pub(super) fn deaf(endpoint: &Endpoint) -> Failure {
    let why = format!("{endpoint} has read nothing for {} s", STALL.as_secs());
    Failure::new("stalled", &why)
}

/// Explains an error. `is_early` says that the server has not taken or sent media for long: many refuse a key by closing the
/// connection.
pub(super) fn failure(error: &Error, endpoint: &Endpoint, is_early: bool) -> Failure {
    if matches!(error, Error::Io(it) if it.kind() == std::io::ErrorKind::TimedOut) {
        return deaf(endpoint);
    }
    if matches!(
        error,
        Error::Closed(session::client::Closed::ConnectTimeout)
    ) {
        let why = format!("{endpoint} accepts the connection, but does not answer");
        return Failure::new("unreachable", &why);
    }
    if let Error::Refused { status, .. } = error
        && jobs::is_busy(&status.code, &status.description)
    {
        let said = endpoint.redact(&status.description);
        let why = format!("{endpoint} has another publisher of this stream: {said}");
        return Failure::new(jobs::BUSY, &why);
    }
    let is_closed = matches!(error, Error::Disconnected | Error::Io(_) | Error::Closed(_));
    if is_closed && is_early {
        return Failure::new(
            "refused",
            &format!("{endpoint} has closed the connection at once: check the URL and the key"),
        );
    }
    let code = code(error);
    let text = node::failure::chain(error);
    // Only what the server has written can repeat a secret.
    let text = if matches!(code, "refused" | "broken") {
        endpoint.redact(&text)
    } else {
        text
    };
    Failure::new(code, &format!("{endpoint}: {text}"))
}

/// The [`Failure::code`] of an error.
pub(super) const fn code(error: &Error) -> &'static str {
    if matches!(
        error,
        Error::Resolve { .. } | Error::Connect { .. } | Error::Timeout { .. }
    ) {
        "unreachable"
    } else if matches!(error, Error::Tls { .. } | Error::TlsSetup { .. }) {
        "certificate"
    } else if matches!(error, Error::Rejected(_) | Error::Refused { .. }) {
        "refused"
    } else {
        "broken"
    }
}

impl From<Over> for Failure {
    fn from(over: Over) -> Self {
        Self::new("cluster", &over.to_string())
    }
}
