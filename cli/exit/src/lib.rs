//! Errors and exit codes of the client commands.

pub mod tracer;

use std::error::Error;
use std::io::{self, Write as _};
use std::process::ExitCode;

use client::Blame;

/// The exit codes in `--help`.
pub const HELP: &str = "Exit codes:
  0   success
  1   a local error, such as a file that cannot be read or written
  2   wrong arguments
  3   no connection: the server is unreachable, does not answer, refuses, or has no valid certificate
  4   the server does not have the stream, or refuses it (NetStream.Publish.BadName)
  5   the stream or the connection was interrupted";

/// Why a client command failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// Arguments that are invalid in a way that the parser does not detect.
    #[error("{0}")]
    Usage(String),
    /// A file cannot be read or written.
    #[error("{path}")]
    File {
        /// Its name.
        path: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A file that cannot be published.
    #[error("{path}: {why}")]
    Unusable {
        /// Its name.
        path: String,
        /// The problem and its remedy.
        why: String,
    },
    /// An error of this process.
    #[error("{what}")]
    Here {
        /// What failed.
        what: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// Standard output cannot be written.
    #[error("cannot write to standard output")]
    Output(#[source] io::Error),
    /// Invalid `OTEL_*` variables.
    #[error(transparent)]
    Traces(node::telemetry::Error),
    /// An error of the connection or the server.
    #[error(transparent)]
    Client(#[from] client::Error),
    /// The connection could not be made.
    #[error("no connection: {0}")]
    NoConnection(String),
    /// The server refused the request, or does not have what was requested.
    #[error("{0}")]
    Refused(String),
    /// A node is unhealthy or refuses the request.
    #[error("{0}")]
    Unhealthy(String),
    /// The stream did not begin in time.
    #[error("{stream} was not published within {seconds} s")]
    NoStream {
        /// Its name.
        stream: String,
        /// The timeout.
        seconds: f64,
    },
    /// A call has no result.
    #[error("{0} has no result, and may have been carried out")]
    Undecided(String),
    /// The stream was interrupted.
    #[error("the stream ended: {0}")]
    Ended(String),
}

impl Failure {
    /// An error of this process, with what has failed.
    pub fn here(what: impl Into<String>, source: io::Error) -> Self {
        let what = what.into();
        Self::Here { what, source }
    }

    /// A file that cannot be read or written.
    pub fn file(path: impl std::fmt::Display, source: io::Error) -> Self {
        let path = path.to_string();
        Self::File { path, source }
    }

    fn code(&self) -> u8 {
        match self {
            // The reader of the pipe has closed it and needs no more.
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => 0,
            Self::File { .. }
            | Self::Unusable { .. }
            | Self::Here { .. }
            | Self::Output(_)
            | Self::Unhealthy(_) => 1,
            Self::Usage(_) | Self::Traces(_) => USAGE,
            Self::NoConnection(_) => 3,
            Self::NoStream { .. } | Self::Refused(_) => 4,
            Self::Ended(_) | Self::Undecided(_) => 5,
            Self::Client(error) => match error.blame() {
                Blame::Caller if matches!(error, client::Error::Url(_)) => USAGE,
                Blame::Caller => 1,
                Blame::Connection => 3,
                Blame::Stream => 4,
                Blame::Interruption => 5,
            },
        }
    }

    fn hint(&self) -> Option<&'static str> {
        let Self::Client(error) = self else {
            return None;
        };
        if let client::Error::Connect { source, .. } = error
            && source.kind() == io::ErrorKind::ConnectionRefused
        {
            return Some("Is a server running there? 'selvage dev' starts one on this machine");
        }
        if let client::Error::Tls { .. } = error {
            return Some("--ca FILE names the authority, --insecure accepts any certificate");
        }
        match error.code() {
            // Servers refuse a publish with this code for every reason. A description of another one
            // stands for itself.
            Some("NetStream.Publish.BadName") => {
                let is_taken = matches!(error, client::Error::Refused { status, .. }
                    if status.description.is_empty()
                        || status.description.ends_with("is not available for publishing."));
                is_taken.then_some("Another client publishes this stream")
            }
            Some("NetStream.Play.StreamNotFound") => Some("The stream is not being published"),
            _ => None,
        }
    }
}

/// The exit code for invalid arguments.
pub const USAGE: u8 = 2;

/// Prints an error with its remedy, if there is one, and returns the exit code.
#[allow(clippy::print_stderr, reason = "errors are printed for people")]
pub fn report(outcome: Result<(), Failure>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) if failure.code() == 0 => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("selvage: {}", message(&failure));
            ExitCode::from(failure.code())
        }
    }
}

/// An error with its causes and its remedy, if there is one.
pub fn message(failure: &Failure) -> String {
    let why = node::arguments::redact(&node::process::chain(failure as &dyn Error));
    match failure.hint() {
        // Descriptions from servers may end with a full stop.
        Some(hint) => format!("{}. {hint}", why.trim_end_matches('.')),
        None => why,
    }
}

/// Writes to standard output.
pub fn print(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    written.map_err(Failure::Output)
}

/// Prints `value` as one line of JSON if `is_json`, and otherwise `text`.
pub fn print_as(is_json: bool, value: &serde_json::Value, text: &str) -> Result<(), Failure> {
    match is_json {
        true => print(&format!("{value}\n")),
        false => print(text),
    }
}

/// The innermost cause of an error, which is the most specific one.
pub fn cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// Runs a client command on one thread.
pub fn run(command: impl Future<Output = Result<(), Failure>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    report(match runtime {
        Ok(runtime) => runtime.block_on(command),
        Err(source) => Err(Failure::here("cannot start the runtime", source)),
    })
}

/// As [`run`], with spans for the command's requests if the `OTEL_*` variables enable traces.
pub fn run_traced(command: impl Future<Output = Result<(), Failure>>) -> ExitCode {
    run(async {
        let traces = tracer::begin().map_err(Failure::Traces)?;
        let outcome = command.await;
        if let Some(traces) = traces {
            traces.shutdown().await;
        }
        outcome
    })
}

/// Completes at the first Ctrl-C or SIGTERM.
pub async fn interrupted() -> Result<(), Failure> {
    use tokio::signal::unix::{SignalKind, signal};
    let wrap = |source| Failure::here("cannot listen for signals", source);
    let mut interrupt = signal(SignalKind::interrupt()).map_err(wrap)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(wrap)?;
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_follows_the_description() {
        let refused = |description: &str| {
            let status = client::Status {
                code: "NetStream.Publish.BadName".to_owned(),
                description: description.to_owned(),
                ..client::Status::default()
            };
            let refused = client::Error::Refused {
                step: "publish",
                status: Box::new(status),
            };
            message(&refused.into())
        };
        let taken = refused("a is not available for publishing.");
        assert!(taken.ends_with("for publishing. Another client publishes this stream"));
        assert!(refused("The stream key is unknown.").ends_with("The stream key is unknown."));
    }

    #[test]
    fn exit_codes_are_those_in_help() {
        let io = || io::Error::from(io::ErrorKind::NotFound);
        let url = "http://h".parse::<client::Target>().unwrap_err();
        let refused = || client::Error::Refused {
            step: "publish",
            status: Box::default(),
        };
        for (failure, code) in [
            (Failure::file("x", io()), 1),
            (Failure::Output(io()), 1),
            (Failure::Output(io::ErrorKind::BrokenPipe.into()), 0),
            (Failure::Usage("x".into()), 2),
            (Failure::Client(url.into()), 2),
            (
                Failure::Client(client::Error::Resolve {
                    host: "h".into(),
                    source: None,
                }),
                3,
            ),
            (Failure::Client(refused()), 4),
            (Failure::NoConnection("x".into()), 3),
            (Failure::Refused("x".into()), 4),
            (
                Failure::NoStream {
                    stream: "live/a".into(),
                    seconds: 1.0,
                },
                4,
            ),
            (Failure::Client(client::Error::Disconnected), 5),
            (Failure::Ended("x".into()), 5),
        ] {
            assert_eq!(failure.code(), code, "{failure}");
        }
    }
}
