//! `selvage broadcast`: the stored broadcasts of a channel or a recorded stream.

use std::process::ExitCode;
use std::time::Duration;

use api::input::{
    BroadcastChange, BroadcastId, Choice, NoFields, Number, PageQuery, StreamQuery, TrimChange,
};
use api::response::{Chat, StoredBroadcast};
use api::{Route, Words, routes};
use model::MediaTime;
use recording::broadcast::Visibility;
use recording::sessions::Title;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::operate::{Admin, Answer, Listed};
use crate::progress::clock;
use cli_exit::{self as exit, Failure};

/// A change waits for all edges, and a deletion for the stores of recordings.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the broadcasts, the newest first.
    List(Stream),
    /// Show one broadcast.
    Show(Named),
    /// Give a broadcast a title.
    Name {
        #[command(flatten)]
        broadcast: Named,
        /// One line. An empty text removes the title.
        title: Title,
    },
    /// Set who may get the recording of a broadcast.
    Visibility {
        #[command(flatten)]
        broadcast: Named,
        /// public, private for viewers with a share link of the channel, or hidden for operators only.
        #[arg(value_parser = visibility)]
        visibility: Visibility,
    },
    /// End a broadcast, and disconnect its encoder. If that encoder reconnects, it waits for `selvage channel go-live`.
    End(Named),
    /// Stop recording a broadcast. It stays on air, and later broadcasts are recorded as before.
    #[command(
        after_help = "The stop also holds when the encoder restarts, for a backup encoder and after a restart of the server."
    )]
    StopRecording(Named),
    /// Set the part of the recording that viewers get. Without flags, they get all of it again.
    Trim {
        #[command(flatten)]
        broadcast: Named,
        /// Begin at the first key frame from this time on, such as 90, 1:30 or 1:01:30.5.
        #[arg(long, value_name = "TIME", value_parser = time)]
        from: Option<u64>,
        /// End at this time of the untrimmed recording. Refused while the broadcast is on air.
        #[arg(long, value_name = "TIME", value_parser = time)]
        to: Option<u64>,
    },
    /// Print the chat and the polls of a broadcast.
    Chat(Named),
    /// Delete a broadcast with its recording and its chat.
    Delete(Named),
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Stream {
    /// Channel, such as main, or stream, such as live/a.
    #[arg(value_name = "CHANNEL", value_parser = stream_path)]
    stream: String,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Named {
    #[command(flatten)]
    of: Stream,
    /// ID of the broadcast, or latest.
    #[arg(value_parser = id)]
    id: BroadcastId,
}

/// Runs the command.
pub(crate) fn main(command: &Command) -> ExitCode {
    exit::run(Box::pin(run(command)))
}

async fn run(command: &Command) -> Result<(), Failure> {
    let (broadcast, body) = match command {
        Command::List(Stream { stream, admin }) => {
            let all = list(stream, admin).await?;
            let answer = json!({ "broadcasts": all.items, "silent": all.silent });
            return admin.print(&answer, &listing(&all));
        }
        Command::Show(it) => {
            return it
                .show(|id, query| routes::GetStoredBroadcast { id, query })
                .await;
        }
        Command::End(it) => {
            let body = NoFields {};
            return it
                .show(|id, query| routes::EndBroadcast { id, query, body })
                .await;
        }
        Command::StopRecording(named) => {
            let body = NoFields {};
            return named
                .show(|id, query| routes::StopRecording { id, query, body })
                .await;
        }
        Command::Trim {
            broadcast,
            from,
            to,
        } => {
            if to.is_some_and(|to| to <= from.unwrap_or(0)) {
                return Err(Failure::Usage("--to must be later than --from".to_owned()));
            }
            let (from_ms, to_ms) = (from.map(Number), to.map(Number));
            let body = TrimChange { from_ms, to_ms };
            return broadcast
                .show(|id, query| routes::TrimBroadcast { id, query, body })
                .await;
        }
        Command::Chat(it) => {
            let answer = it.ask(|id, query| routes::GetChat { id, query }).await?;
            return it.of.admin.print(&answer.json, &transcript(&answer.typed));
        }
        Command::Delete(it) => {
            let answer = it
                .ask(|id, query| routes::DeleteBroadcast { id, query })
                .await?;
            let text = format!("broadcast {} of {} is deleted\n", it.id, it.of.stream);
            return it.of.admin.print(&answer.json, &text);
        }
        Command::Name { broadcast, title } => {
            let title = Some(title.as_str().to_owned());
            (
                broadcast,
                BroadcastChange {
                    title,
                    visibility: None,
                },
            )
        }
        Command::Visibility {
            broadcast,
            visibility,
        } => {
            let visibility = Some(Choice(*visibility));
            (
                broadcast,
                BroadcastChange {
                    title: None,
                    visibility,
                },
            )
        }
    };
    broadcast
        .show(|id, query| routes::ChangeBroadcast { id, query, body })
        .await
}

/// The broadcasts of a stream, the newest first.
pub(crate) async fn list(
    stream: &str,
    admin: &Admin,
) -> Result<Listed<Answer<StoredBroadcast>>, Failure> {
    let route = |after| routes::ListStoredBroadcasts {
        query: (stream.into(), PageQuery::longest(after)),
    };
    let all = admin.all_pages(route, "broadcasts", |it| {
        Listed::new(it.broadcasts, it.paging.next, it.silent)
    });
    all.await
}

/// The table of a [`list`], with the origins that are missing from it.
pub(crate) fn listing(all: &Listed<Answer<StoredBroadcast>>) -> String {
    let mut text = table(all.items.iter().map(|it| &it.typed));
    for origin in &all.silent {
        text += &format!("{origin} does not answer, and may have more\n");
    }
    text
}

impl Named {
    async fn ask<R: Route<Response: DeserializeOwned>>(
        &self,
        route: impl FnOnce(BroadcastId, StreamQuery) -> R,
    ) -> Result<Answer<R::Response>, Failure> {
        let query = self.of.stream.as_str().into();
        self.of
            .admin
            .ask_within(TIMEOUT, route(self.id, query))
            .await
    }

    async fn show<R: Route<Response = StoredBroadcast>>(
        &self,
        route: impl FnOnce(BroadcastId, StreamQuery) -> R,
    ) -> Result<(), Failure> {
        let answer = self.ask(route).await?;
        self.of.admin.print(&answer.json, &table([&answer.typed]))
    }
}

fn table<'a>(all: impl IntoIterator<Item = &'a StoredBroadcast>) -> String {
    let line = |[id, began, state, visibility, recording, title]: [&str; 6]| {
        let line = format!(
            "{id:>14}  {began:<19}  {state:<8}  {visibility:<10}  {recording:<12}  {title}"
        );
        format!("{}\n", line.trim_end())
    };
    let mut text = line([
        "ID",
        "began (UTC)",
        "state",
        "visibility",
        "recording",
        "title",
    ]);
    for it in all {
        let began = model::date::rfc3339(Duration::from_secs(it.began));
        let recorded_ms = it
            .recording
            .as_ref()
            .map(|it| it.seconds.saturating_mul(1_000));
        let mut title = it.title.clone().unwrap_or_default();
        if let Some(trim) = &it.trim {
            let to = trim
                .to_ms
                .map_or("the end".to_owned(), |it| clock(MediaTime(it)));
            title += &format!(" (viewers get {} to {to})", clock(MediaTime(trim.from_ms)));
        }
        if it.recording_stopped {
            title += " (recording stopped)";
        }
        text += &line([
            &it.id.to_string(),
            &began[..19].replace('T', " "),
            &it.state.as_str().replace('_', " "),
            it.visibility.as_str(),
            &recorded_ms.map_or("none".to_owned(), |it| clock(MediaTime(it))),
            title.trim_start(),
        ]);
    }
    text
}

/// The edges have removed control characters from all texts.
fn transcript(chat: &Chat) -> String {
    let mut text = String::from(if chat.trimmed {
        "(older lines were dropped)\n"
    } else {
        ""
    });
    for line in &chat.lines {
        let at = model::date::rfc3339(Duration::from_secs(line.at_ms / 1_000));
        // The mark comes before the name, so that a nickname cannot imitate it.
        let mark = match (line.moderator, &line.member) {
            (true, _) => "moderator",
            (false, Some(_)) => "member",
            (false, None) => "guest",
        };
        text += &format!("{at}  {mark:<9}  {}: {}\n", line.name, line.text);
    }
    for poll in &chat.polls {
        text += &format!("\nPoll: {}\n", poll.question);
        for (option, votes) in poll.options.iter().zip(&poll.votes) {
            text += &format!("{votes:>8}  {option}\n");
        }
    }
    match text.is_empty() {
        true => format!("broadcast {} has no chat\n", chat.broadcast),
        false => text,
    }
}

/// Reads the name of a channel as the path of its stream.
pub(crate) fn stream_path(text: &str) -> Result<String, !> {
    if text.contains('/') {
        Ok(text.to_owned())
    } else {
        Ok(format!("live/{text}"))
    }
}

pub(crate) fn id(text: &str) -> Result<BroadcastId, &'static str> {
    let why = "expected latest, or an ID as `selvage broadcast list` shows it";
    text.parse().map_err(|_| why)
}

/// Reads the value of `--from` or `--to`.
pub(crate) fn time(text: &str) -> Result<u64, &'static str> {
    recording::sessions::parse_time(text).ok_or("expected a time such as 90, 1:30 or 1:01:30.5")
}

fn visibility(text: &str) -> Result<Visibility, &'static str> {
    let mut all = Visibility::ALL.iter().copied();
    all.find(|it| it.word().eq_ignore_ascii_case(text))
        .ok_or("expected public, private or hidden")
}
