//! Arguments for the connection to a server.

use std::path::PathBuf;
use std::time::Duration;

use client::{Connection, Fallback, Options, Target, Trust};

use crate::exit::Failure;
use crate::tracer;

/// The server and how to connect to it.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Remote {
    /// Address: rtmp://HOST[:PORT]/APP/STREAM, or rtmps://, rtmfp://, rtmfps://.
    #[arg(value_name = "URL")]
    url: String,
    /// Application, if it cannot be derived from the address.
    #[arg(long)]
    app: Option<String>,
    /// Stream, if it cannot be derived from the address.
    #[arg(long)]
    stream: Option<String>,
    /// Address to use if UDP is blocked [default: the same by RTMP or RTMPS].
    #[arg(long, value_name = "URL")]
    fallback: Option<String>,
    /// Accept any certificate (RTMPS, RTMFPS).
    #[arg(long, conflicts_with = "ca")]
    insecure: bool,
    /// Accept certificates signed by an authority in this file (RTMPS, RTMFPS).
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Time limit for each step of connecting, in seconds.
    #[arg(long, value_name = "S", default_value = "10", value_parser = seconds)]
    patience: Duration,
    /// Print errors only.
    #[arg(short, long)]
    pub(crate) quiet: bool,
}

impl Remote {
    pub(crate) fn target(&self) -> Result<Target, Failure> {
        let mut target: Target = self.url.parse().map_err(client::Error::Url)?;
        if let Some(app) = &self.app {
            target = target.with_app(app);
        }
        if let Some(stream) = &self.stream {
            target = target.with_stream(stream);
        }
        target.stream().map_err(client::Error::Url)?;
        Ok(target)
    }

    pub(crate) fn options(&self, options: Options) -> Result<Options, Failure> {
        let fallback = match &self.fallback {
            Some(url) => Fallback::To(url.parse().map_err(client::Error::Url)?),
            None => Fallback::SameHost,
        };
        let trust = match &self.ca {
            Some(file) => Trust::File(file.clone()),
            None if self.insecure => Trust::Anything,
            None => Trust::WellKnown,
        };
        Ok(tracer::traced(Options {
            trust,
            fallback,
            ..options.with_patience(self.patience)
        }))
    }
}

/// The name of a stream without its query, which may contain secrets: `live/a`.
pub(crate) fn name(target: &Target) -> String {
    let plain = |text: &str| model::url::without_query(text).to_owned();
    let stream = plain(&target.stream);
    if target.is_without_server() {
        return stream;
    }
    format!("{}/{stream}", plain(&target.app))
}

/// Prints a message if the connection fell back from RTMFP.
#[allow(clippy::print_stderr, reason = "messages are printed for people")]
pub(crate) fn tell_fallback(connection: &Connection, quiet: bool) {
    if let Some(fell) = connection.fell_back()
        && !quiet
    {
        eprintln!(
            "selvage: no RTMFP ({}), connected to {} instead",
            fell.why,
            fell.to.shown()
        );
    }
}

/// Parses seconds, `2` or `0.5`.
pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    text.parse::<f64>()
        .ok()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        .ok_or_else(|| "a number of seconds is needed, 2 or 0.5".to_owned())
}
