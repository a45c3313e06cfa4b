//! `selvage record`: the recordings of the cluster.

mod export;
mod import;

use std::path::PathBuf;
use std::process::ExitCode;

use api::input::{
    BroadcastId, LossesQuery, NoFields, Number, PageQuery, RecordSwitch, RecordingsQuery,
    TicketQuery,
};
use api::response::{RecordingState, RecordingSummary};
use api::routes::{DeleteRecording, ForgetLosses, IssueTicket, ListRecordings, Record};
use recording::sessions::Clip;
use serde_json::json;

use crate::broadcast::{self, stream_path};
use crate::operate::{Admin, Answer, Listed};
use crate::progress::clock;
use cli_exit::{self as exit, Failure};

/// Record streams; list, import, export and delete whole recordings.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the recordings of all origins.
    List {
        #[command(flatten)]
        admin: Admin,
    },
    /// Start recording all publishes of a stream, at all origins.
    #[command(after_help = "\
        A running stream is recorded from its next segment on. The newest command for a stream takes precedence over the \
        configuration.")]
    Start {
        /// Channel, such as main, or stream, such as live/a. It need not be published yet.
        #[arg(value_parser = stream_path)]
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Stop recording a stream, even if its publisher asks for a recording. The existing recording stays.
    Stop {
        /// Channel, such as main, or stream, such as live/a.
        #[arg(value_parser = stream_path)]
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Print a path at which every edge serves a recording for a short time, even if it is protected or hidden.
    ///
    /// Anybody who has the path can use it in that time. A download that has begun continues, but a player stops.
    Ticket {
        /// Channel, such as main, or stream, such as live/a.
        #[arg(value_parser = stream_path)]
        stream: String,
        /// Only the broadcast with this ID [default: all broadcasts].
        #[arg(long, value_name = "ID")]
        broadcast: Option<u64>,
        /// How long the path works, up to 6h [default: 5m].
        #[arg(long = "for", value_name = "TIME", value_parser = crate::operate::time)]
        time: Option<std::time::Duration>,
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
    /// Make an MP4 or FLV file of a recording, of one broadcast, or of a part of either.
    #[command(after_help = "\
        If segments are missing, the command writes the rest and exits with 1. If MP4 needs several files, they are named `a.mp4`, \
        `a-2.mp4` and so on.")]
    Export {
        /// Channel, such as main, or stream, such as live/a.
        #[arg(value_parser = stream_path)]
        stream: String,
        /// The file, whose name ends with .mp4 or .flv.
        file: PathBuf,
        /// Only the broadcast with this ID, or the latest recorded one.
        #[arg(long = "session", value_name = "ID|latest", value_parser = broadcast::id)]
        broadcast: Option<BroadcastId>,
        /// Begin with the last key frame up to this time of the recording or broadcast, such as 90 or 1:30.
        #[arg(long, value_name = "TIME", value_parser = broadcast::time)]
        from: Option<u64>,
        /// End at this time.
        #[arg(long, value_name = "TIME", value_parser = broadcast::time)]
        to: Option<u64>,
        #[command(flatten)]
        admin: Admin,
    },
    /// Delete the recordings of all broadcasts of a stream. If the stream is live, a new recording begins within a few seconds.
    Delete {
        /// Channel, such as main, or stream, such as live/a.
        #[arg(value_parser = stream_path)]
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Accept that media which no store has is lost. This ends the problem `recording_missing`, and removes no file.
    Forget {
        /// Channel, such as main, or stream, such as live/a.
        #[arg(required_unless_present = "all", value_parser = stream_path)]
        stream: Option<String>,
        /// Accept the losses of all recordings.
        #[arg(long, conflicts_with = "stream")]
        all: bool,
        #[command(flatten)]
        admin: Admin,
    },
}

const IMPORT_HELP: &str = "\
The name must have no recording yet. Repeat an import that was interrupted. Imports expire like other recordings.
Files of other formats are converted on the way:

  ffmpeg -i film.mp4 -c copy -f flv - | selvage record import - vod/film";

/// Runs the command.
pub(crate) fn main(command: &Command) -> ExitCode {
    exit::run(run(command))
}

async fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::List { admin } => {
            let all = list(admin).await?;
            admin.print(&json!({ "recordings": all }), &table(&all))
        }
        Command::Start { stream, admin } => {
            let answer = order(stream, true, admin).await?;
            match (answer.live, answer.recording) {
                (_, true) => admin.print(&answer.json, &format!("recording {stream}\n")),
                (false, false) => {
                    let text = "is not published now. It is recorded as soon as it is";
                    admin.print(&answer.json, &format!("{stream} {text}\n"))
                }
                (true, false) => {
                    let why = "is live, but its origin does not record it: see the log of that";
                    Err(Failure::Unhealthy(format!("{stream} {why}")))
                }
            }
        }
        Command::Stop { stream, admin } => {
            let answer = order(stream, false, admin).await?;
            admin.print(&answer.json, &format!("{stream} is recorded no longer\n"))
        }
        Command::Ticket {
            stream,
            broadcast,
            time,
            admin,
        } => {
            let terms = TicketQuery {
                broadcast: broadcast.map(Number),
                seconds: time.map(|time| Number(time.as_secs())),
            };
            let (query, body) = ((stream.as_str().into(), terms), NoFields {});
            let answer = admin.ask(IssueTicket { query, body }).await?;
            admin.print(&answer.json, &format!("{}\n", answer.page))
        }
        Command::Import {
            file,
            stream,
            admin,
        } => import::import(file, stream, admin).await,
        Command::Export {
            stream,
            file,
            broadcast,
            from,
            to,
            admin,
        } => {
            let part = export::Part {
                broadcast: *broadcast,
                clip: Clip::new(*from, *to),
            };
            export::export(stream, &part, file, admin).await
        }
        Command::Delete { stream, admin } => {
            let answer = admin
                .ask(DeleteRecording {
                    stream: stream.as_str().into(),
                })
                .await?;
            admin.print(&answer.json, &format!("deleted {stream}\n"))
        }
        Command::Forget { stream, admin, .. } => {
            let stream = stream.as_deref().map(Into::into);
            let answer = admin
                .ask(ForgetLosses {
                    query: LossesQuery { stream },
                })
                .await?;
            let line = format!("accepted the losses of {} recordings\n", answer.recordings);
            admin.print(&answer.json, &line)
        }
    }
}

pub(crate) async fn list(admin: &Admin) -> Result<Vec<Answer<RecordingSummary>>, Failure> {
    let route = |after| ListRecordings {
        query: (PageQuery::longest(after), RecordingsQuery { scan: true }),
    };
    let all = admin.all_pages(route, "recordings", |it| {
        Listed::new(it.recordings, it.paging.next, Vec::new())
    });
    Ok(all.await?.items)
}

/// Says whether a stream is recorded from now on.
async fn order(
    stream: &str,
    record: bool,
    admin: &Admin,
) -> Result<Answer<RecordingState>, Failure> {
    let (stream, body) = (stream.into(), RecordSwitch { record });
    admin.ask(Record { stream, body }).await
}

fn table(recordings: &[Answer<RecordingSummary>]) -> String {
    if recordings.is_empty() {
        return "nothing is recorded\n".to_owned();
    }
    let longest = recordings.iter().map(|it| it.seconds).max().unwrap_or(0);
    let width = clock(model::MediaTime(longest * 1_000)).len().max(10);
    let mut text = format!("{:>width$} {:>9}  stream\n", "duration", "MB");
    for recording in recordings {
        let duration = clock(model::MediaTime(recording.seconds * 1_000));
        let (megabytes, stream) = (recording.bytes as f64 / 1e6, &recording.stream);
        let more = match (recording.recording, recording.importing) {
            (true, _) => " (recording)",
            (false, true) => " (import not finished)",
            (false, false) => "",
        };
        text.push_str(&format!(
            "{duration:>width$} {megabytes:>9.1}  {stream}{more}\n"
        ));
    }
    text
}
