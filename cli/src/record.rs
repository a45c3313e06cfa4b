//! `selvage record`: the recordings of the cluster.

mod export;
mod import;

use std::path::PathBuf;
use std::process::ExitCode;

use http::Method;
use model::url::encode_path;
use serde_json::Value;

use crate::exit::{self, Failure};
use crate::operate::Admin;
use crate::progress::clock;

/// Record streams; list, import, export and delete recordings.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the recordings of all origins.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        admin: Admin,
    },
    /// Start recording all publishes of a stream, at all origins.
    Start {
        /// Stream, such as live/a. It need not be published yet.
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Record a stream no longer, even if its publisher asks for it. What is recorded stays.
    Stop {
        /// Stream, such as live/a.
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Make a recording of an FLV file.
    #[command(after_help = IMPORT_HELP)]
    Import {
        /// The file; - is standard input.
        file: PathBuf,
        /// Stream, such as vod/film.
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Make an MP4 or FLV file of a recording.
    Export {
        /// Stream, such as live/a.
        stream: String,
        /// The file, whose name ends with .mp4 or .flv.
        file: PathBuf,
        #[command(flatten)]
        admin: Admin,
    },
    /// Delete a recording. What is being recorded goes on, and is a new recording.
    Delete {
        /// Stream, such as live/a.
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
}

const IMPORT_HELP: &str = "\
Files of other formats are converted on the way:

  ffmpeg -i film.mp4 -c copy -f flv - | selvage record import - vod/film";

/// Runs the command.
pub(crate) fn main(command: &Command) -> ExitCode {
    exit::run(run(command))
}

async fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::List { json, admin } => {
            let answer = admin
                .send(Method::GET, "/recordings", String::new())
                .await?;
            if *json {
                return exit::print(&answer);
            }
            let parsed: Result<Value, _> = serde_json::from_str(&answer);
            let parsed = parsed
                .map_err(|error| Failure::Refused(format!("the answer is no JSON: {error}")))?;
            exit::print(&table(&parsed))
        }
        Command::Start { stream, admin } => {
            let (is_live, is_recorded) = order(stream, true, admin).await?;
            match (is_live, is_recorded) {
                (_, true) => exit::print(&format!("recording {stream}\n")),
                (false, false) => {
                    let text = "is not published now. It is recorded as soon as it is";
                    exit::print(&format!("{stream} {text}\n"))
                }
                (true, false) => {
                    let why = "is live, but its origin does not record it: see the log of that";
                    Err(Failure::Unhealthy(format!("{stream} {why}")))
                }
            }
        }
        Command::Stop { stream, admin } => {
            order(stream, false, admin).await?;
            exit::print(&format!("{stream} is recorded no longer\n"))
        }
        Command::Import {
            file,
            stream,
            admin,
        } => import::import(file, stream, admin).await,
        Command::Export {
            stream,
            file,
            admin,
        } => export::export(stream, file, admin).await,
        Command::Delete { stream, admin } => {
            let path = format!("/recordings/{}", encode_path(stream));
            admin.send(Method::DELETE, &path, String::new()).await?;
            exit::print(&format!("deleted {stream}\n"))
        }
    }
}

/// Says whether a stream is recorded from now on. Returns whether it is live, and recorded now.
async fn order(stream: &str, record: bool, admin: &Admin) -> Result<(bool, bool), Failure> {
    let path = format!("/recordings/{}?record={record}", encode_path(stream));
    let answer = admin.send(Method::POST, &path, String::new()).await?;
    let answer: Value = serde_json::from_str(&answer)
        .map_err(|error| Failure::Refused(format!("the answer is no JSON: {error}")))?;
    let is = |name: &str| answer[name].as_bool().unwrap_or_default();
    Ok((is("live"), is("recording")))
}

fn table(answer: &Value) -> String {
    let recordings = answer["recordings"]
        .as_array()
        .map_or(&[][..], Vec::as_slice);
    if recordings.is_empty() {
        return "nothing is recorded\n".to_owned();
    }
    let mut text = format!("{:>10} {:>9}  stream\n", "duration", "MB");
    for recording in recordings {
        let millis = recording["seconds"].as_u64().unwrap_or_default() * 1_000;
        let duration = clock(model::MediaTime(millis));
        let megabytes = recording["bytes"].as_f64().unwrap_or_default() / 1e6;
        let stream = recording["stream"].as_str().unwrap_or_default();
        let more = match recording["recording"].as_bool() {
            Some(true) => " (recording)",
            Some(false) | None => "",
        };
        text.push_str(&format!(
            "{duration:>10} {megabytes:>9.1}  {stream}{more}\n"
        ));
    }
    text
}
