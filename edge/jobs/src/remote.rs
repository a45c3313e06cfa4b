//! The RTMP connections of pushes and pulls, the messages for their failures, and the authorities that other pulls trust.

use std::sync::{Arc, OnceLock};

use client::{Connection, Error, Options, Target, Trust};
use jobs::endpoint::{Approach, Endpoint, Host, Scheme, Server};
use jobs::limits::STALL;
use jobs::wire::Failure;
use node::tls;
use tokio::net::TcpStream;

use super::job::Job;

/// Bytes that wait in the kernel for a slow destination. Beyond them, its lag stays in the push's cursor.
const UNSENT_MAX: u32 = 128 * 1024;

/// A connection that a server has accepted.
pub(super) struct Accepted {
    pub(super) connection: Connection,
    /// The server, after its redirects.
    pub(super) server: Server,
}

/// Connects, logs in if the server asks for that, and follows its redirects. The host is resolved each time.
pub(super) async fn connect(
    job: &Job,
    endpoint: &Endpoint,
    server: Server,
    mut options: Options,
) -> Result<Accepted, Failure> {
    let definition = &job.rule.definition;
    options.setup.flash_ver = job.flash_ver(&options.setup.flash_ver);
    options.trust = match (&definition.ca, definition.ca_pem.as_str()) {
        (Some(file), _) => Trust::File(file.clone()),
        (None, "") => Trust::WellKnown,
        (None, pem) => Trust::Pem(pem.to_owned()),
    };
    let mut approach = Approach::new(endpoint, server);
    loop {
        let server = approach.server().clone();
        let error = match open(&server, approach.app(), &options).await {
            Ok(connection) => return Ok(Accepted { connection, server }),
            Err(error) => error,
        };
        let Error::Rejected(rejection) = &error else {
            return Err(failure(&error, endpoint, true));
        };
        let random = u32::from_be_bytes(client::random_bytes());
        if let Some(to) = &rejection.redirect {
            approach.handle_redirect(to, &|host: &Host| job.is_listed(host))?;
        } else if !approach.handle_rejection(&rejection.status.description, random)? {
            return Err(failure(&error, endpoint, true));
        }
    }
}

/// The rule's `ca`, or else the authorities that browsers and the system trust.
pub(super) async fn trust(job: &Job) -> Result<Arc<tls::Trust>, node::failure::Failure> {
    static USUAL: OnceLock<Arc<tls::Trust>> = OnceLock::new();
    let ca = job.rule.definition.ca.clone();
    let pem = job.rule.definition.ca_pem.clone();
    let read = node::task::spawn_blocking(move || match (ca, USUAL.get()) {
        (Some(ca), _) => tls::Trust::from_file(&ca),
        _ if !pem.is_empty() => tls::Trust::from_pem("ca".as_ref(), pem.as_bytes()),
        (None, Some(usual)) => Ok(usual.clone()),
        (None, None) => tls::Trust::public_and_system().map(|it| USUAL.get_or_init(|| it).clone()),
    });
    Ok(read.await??)
}

async fn open(server: &Server, app: String, options: &Options) -> Result<Connection, Error> {
    let target = Target {
        scheme: if server.scheme == Scheme::Rtmps {
            client::Scheme::Rtmps
        } else {
            client::Scheme::Rtmp
        },
        host: server.host.name.clone(),
        port: server.host.port,
        app,
        stream: String::new(),
    };
    let io = client::dial_with(&target, options, limit_unsent).await?;
    Connection::over(io, &target, options).await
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

#[cfg(test)]
mod tests {
    use std::io;

    use session::client::{Closed, Status};

    use super::*;

    fn explain(error: &Error, is_early: bool) -> Failure {
        let endpoint = Endpoint::parse("rtmp://host/live", "s3cret-stream-key").unwrap();
        failure(error, &endpoint, is_early)
    }

    fn refused(code: &str, description: &str) -> Error {
        let status = Status {
            code: code.to_owned(),
            description: description.to_owned(),
            ..Status::default()
        };
        Error::Refused {
            step: "publish",
            status: Box::new(status),
        }
    }

    #[test]
    fn a_closed_connection_is_a_refusal_only_if_it_closes_early() {
        let reset = Error::Io(io::Error::from(io::ErrorKind::ConnectionReset));
        for error in [Error::Disconnected, reset] {
            assert_eq!(explain(&error, true).code, "refused");
            assert_eq!(explain(&error, false).code, "broken");
        }
    }

    #[test]
    fn a_silent_server_has_not_refused_the_key() {
        let deaf = Error::Io(io::Error::from(io::ErrorKind::TimedOut));
        let unresolved = Error::Resolve {
            host: "host".to_owned(),
            source: None,
        };
        assert_eq!(explain(&deaf, true).code, "stalled");
        for error in [Error::Closed(Closed::ConnectTimeout), unresolved] {
            assert_eq!(explain(&error, true).code, "unreachable");
        }
    }

    #[test]
    fn a_name_in_use_differs_from_a_wrong_key_and_neither_shows_the_key() {
        for (words, code) in [
            ("is already publishing", jobs::BUSY),
            ("is unknown", "refused"),
        ] {
            let error = refused(
                "NetStream.Publish.BadName",
                &format!("s3cret-stream-key {words}"),
            );
            let Failure {
                code: found,
                message,
            } = explain(&error, true);
            assert_eq!(found, code);
            assert!(
                message.contains(words) && !message.contains("s3cret"),
                "{message}"
            );
        }
    }
}
