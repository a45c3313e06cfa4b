//! `selvage record`: the recordings of the cluster.

mod export;
mod import;
pub(crate) mod sessions;

use std::path::PathBuf;
use std::process::ExitCode;

use api::input::{LossesQuery, PageQuery, RecordSwitch, RecordingsQuery};
use api::response::{RecordingState, RecordingSummary};
use api::routes::{DeleteRecording, ForgetLosses, ListRecordings, Record};
use recording::sessions::{Clip, Title};
use serde_json::json;

use self::sessions::{Named, Only};
use crate::operate::{Admin, Answer, Listed};
use crate::progress::clock;
use cli_exit::{self as exit, Failure};

/// Record streams; list, import, export and delete recordings; name and hide their broadcasts.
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
        /// Stream, such as live/a. It need not be published yet.
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Stop recording a stream, even if its publisher asks for a recording. The existing recording stays.
    Stop {
        /// Stream, such as live/a.
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// End the broadcast that is being recorded. The stream stays live, and later broadcasts are recorded as before.
    #[command(
        after_help = "The stop also holds after a reconnect, for a backup encoder and after a restart."
    )]
    End {
        /// Stream, such as live/a.
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// List the broadcasts of a recording.
    Sessions {
        /// Stream, such as live/a.
        stream: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Give a broadcast a title.
    Name {
        #[command(flatten)]
        session: Named,
        /// One line of at most 200 characters. An empty text removes the title.
        title: Title,
        #[command(flatten)]
        admin: Admin,
    },
    /// Hide a broadcast from viewers.
    Hide {
        #[command(flatten)]
        session: Named,
        #[command(flatten)]
        admin: Admin,
    },
    /// Let viewers play a hidden broadcast again.
    Unhide {
        #[command(flatten)]
        session: Named,
        #[command(flatten)]
        admin: Admin,
    },
    /// Print a path at which every edge plays a recording for 6 hours, even if it is protected or hidden.
    ///
    /// Anybody who has the path can use it, until the admin token is replaced.
    Ticket {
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
    /// Make an MP4 or FLV file of a recording, of one broadcast, or of a part of either.
    #[command(after_help = "\
        If segments are missing, the command writes the rest and exits with 1. If MP4 needs several files, they are named `a.mp4`, \
        `a-2.mp4` and so on.")]
    Export {
        /// Stream, such as live/a.
        stream: String,
        /// The file, whose name ends with .mp4 or .flv.
        file: PathBuf,
        #[command(flatten)]
        only: Only,
        /// Begin with the last key frame up to this time of the recording or broadcast, such as 90 or 1:30.
        #[arg(long, value_name = "TIME", value_parser = sessions::time)]
        from: Option<u64>,
        /// End at this time.
        #[arg(long, value_name = "TIME", value_parser = sessions::time)]
        to: Option<u64>,
        #[command(flatten)]
        admin: Admin,
    },
    /// Delete a recording, or one of its broadcasts. If a recording is deleted while its stream is live, a new recording begins.
    Delete {
        /// Stream, such as live/a.
        stream: String,
        #[command(flatten)]
        only: Only,
        #[command(flatten)]
        admin: Admin,
    },
    /// Accept that media which no store has is lost. This ends the problem `recording_missing`, and removes no file.
    Forget {
        /// Stream, such as live/a.
        #[arg(required_unless_present = "all")]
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
        Command::End { stream, admin } => sessions::end(stream, admin).await,
        Command::Sessions { stream, admin } => sessions::list(stream, admin).await,
        Command::Name {
            session,
            title,
            admin,
        } => session.set_title(title, admin).await,
        Command::Hide { session, admin } => session.set_hidden(true, admin).await,
        Command::Unhide { session, admin } => session.set_hidden(false, admin).await,
        Command::Ticket { stream, admin } => sessions::ticket(stream, admin).await,
        Command::Import {
            file,
            stream,
            admin,
        } => import::import(file, stream, admin).await,
        Command::Export {
            stream,
            file,
            only,
            from,
            to,
            admin,
        } => {
            let part = export::Part {
                session: only.of(stream),
                clip: Clip::new(*from, *to),
            };
            export::export(stream, &part, file, admin).await
        }
        Command::Delete {
            stream,
            only,
            admin,
        } => {
            if let Some(session) = only.of(stream) {
                return session.delete(admin).await;
            }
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

async fn list(admin: &Admin) -> Result<Vec<Answer<RecordingSummary>>, Failure> {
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
