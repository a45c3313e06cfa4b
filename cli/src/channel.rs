//! `selvage channel`: everything about one broadcast, through the admin API of any node.

mod audience;
mod parts;
mod retention;
mod show;

use std::process::ExitCode;
use std::time::Duration;

use api::channels::ChannelName;
use api::input::{
    DeleteChannelQuery, FallbackOptions, NewChannel, NewStreamKey, NoFields, PageQuery,
    PullOptions, RenditionOptions,
};
use api::response::{Channel, Done};
use api::{Route, routes};
use node::config::{EXPECTED_RETENTION, parse_retention};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use settings::channel::Changes;
use settings::poster::Slot;

use self::parts::{Destination, Link, One, Poster};
use crate::jobs;
use crate::operate::{Admin, Answer, Listed, seconds, time};
use crate::site::Site;
use cli_exit::{self as exit, Failure};

/// A change of a channel waits for all edges, and a deletion for the stores of recordings.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Create a channel, and print its stream key and URLs.
    #[command(after_help = EXAMPLES)]
    New(Change),
    /// List the channels.
    List(crate::inspect::Flags),
    /// Show everything about a channel.
    Show(Named),
    /// Change the texts, the privacy or the recording of a channel.
    Set(Change),
    /// Begin a rehearsal: only previews get the stream, and no viewer or destination does.
    Rehearse(Named),
    /// End the rehearsal, or let an encoder on air that waits. The encoder begins a new broadcast, and stays connected.
    GoLive(Named),
    /// Put the poster on air for viewers and destinations, until an encoder sends. With a manual start, encoders wait for
    /// `go-live`. This ends a rehearsal, and needs FFmpeg.
    StartingSoon {
        #[command(flatten)]
        channel: Named,
        /// Take the poster off the air.
        #[arg(long)]
        off: bool,
    },
    /// Delete a channel with its stream key, share links, poster, jobs and chats. Its recordings are hidden.
    #[command(after_help = "\
        If the channel keeps recordings longer than record.max_age, use --delete-recording, or first set --keep default.")]
    Delete {
        #[command(flatten)]
        channel: Named,
        /// Delete its recording, too.
        #[arg(long)]
        delete_recording: bool,
    },
    /// Replace the stream key, and print the new one.
    Key {
        #[command(flatten)]
        channel: Named,
        /// How long the old one is valid, too [default: not at all].
        #[arg(long, value_name = "TIME", value_parser = time)]
        grace: Option<Duration>,
    },
    /// Set, save or remove the poster.
    #[command(subcommand)]
    Poster(Poster),
    /// Set, save or remove the image that `fallback set --picture` shows.
    #[command(subcommand)]
    Picture(Poster),
    /// Issue and revoke the share links with which viewers open a private channel.
    #[command(subcommand)]
    Link(Link),
    /// Print a URL with which you can watch for 6 hours, also if the channel is private.
    Preview(Named),
    /// Send the broadcast to YouTube, Twitch or other servers.
    #[command(subcommand)]
    Destination(Destination),
    /// Take a camera or another server as the source.
    #[command(subcommand)]
    Camera(One<jobs::Pull>),
    /// Offer viewers several qualities, with FFmpeg.
    #[command(subcommand)]
    Qualities(One<jobs::Transcode>),
    /// Show an image, a file or another stream while the encoder is gone.
    #[command(subcommand)]
    Fallback(One<jobs::Fallback>),
    Audience(audience::Flags),
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Named {
    /// Name of the channel, such as main. Its stream is live/CHANNEL.
    #[arg(id = "channel", value_name = "CHANNEL", value_parser = name)]
    name: ChannelName,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Change {
    #[command(flatten)]
    channel: Named,
    /// Title of the viewers' page.
    #[arg(long, value_name = "TEXT")]
    title: Option<String>,
    /// Text below the player.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Text in place of the video while nobody broadcasts.
    #[arg(long, value_name = "TEXT")]
    off_air_text: Option<String>,
    /// Only viewers with a share link may watch.
    #[arg(long)]
    private: bool,
    /// Viewers need no share link.
    #[arg(long, conflicts_with = "private")]
    public: bool,
    /// Also make its past private broadcasts public. Otherwise they still need a share link. Refused for more than about 2,000 broadcasts.
    #[arg(long, conflicts_with = "private")]
    open_broadcasts: bool,
    /// While it is private, also admit viewers with a token of your site.
    #[arg(long)]
    admit_tokens: bool,
    /// While it is private, admit only viewers with a share link.
    #[arg(long, conflicts_with = "admit_tokens")]
    no_admit_tokens: bool,
    /// Let a CDN serve viewers with a share link or a token, too. A revoked viewer can then watch for two more minutes. The CDN sees the
    /// media. Viewers with a quota, a preview, another player or iOS before 17.1 still use the edges.
    #[arg(long)]
    allow_cdn: bool,
    /// Serve viewers with a share link or a token only from the edges.
    #[arg(long, conflicts_with = "allow_cdn")]
    no_cdn: bool,
    /// Its page plays by WebRTC, well under a second behind the encoder.
    #[arg(long)]
    low_latency: bool,
    /// Its page plays by HLS or FLV, which cost the server less.
    #[arg(long, conflicts_with = "low_latency")]
    no_low_latency: bool,
    /// Begin each broadcast as a rehearsal, until `selvage channel go-live`.
    #[arg(long)]
    manual_start: bool,
    /// Go live as soon as the encoder sends.
    #[arg(long, conflicts_with = "manual_start")]
    no_manual_start: bool,
    /// Give each broadcast a chat and polls.
    #[arg(long)]
    chat: bool,
    /// Turn the chat off. Past chats stay.
    #[arg(long, conflicts_with = "chat")]
    no_chat: bool,
    /// Only viewers with a share link or a token may write and vote.
    #[arg(long)]
    chat_invited_only: bool,
    /// Every viewer may write and vote.
    #[arg(long, conflicts_with = "chat_invited_only")]
    no_chat_invited_only: bool,
    /// Record its broadcasts.
    #[arg(long)]
    record: bool,
    /// Do not record them.
    #[arg(long, conflicts_with = "record")]
    no_record: bool,
    /// How long recordings are kept: a time such as 90d or 6months, forever, or default for record.max_age. A time is refused
    /// with record.store.
    #[arg(long, value_name = "TIME", value_parser = keep)]
    keep: Option<Keep>,
    /// Do not list the broadcasts that a shorter --keep removes, and do not ask.
    #[arg(long, requires = "keep")]
    yes: bool,
}

/// The value of `keep_seconds`.
#[derive(Clone, Copy, Debug)]
struct Keep(Option<u32>);

const EXAMPLES: &str = "\
Examples:
  selvage channel new choir --title 'Spring concert'
  selvage channel new parents --private --record --keep 90d";

/// Runs the command.
pub(crate) fn main(command: &Command) -> ExitCode {
    exit::run(Box::pin(run(command)))
}

async fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::New(change) => {
            let (channel, name) = (&change.channel, change.channel.name.as_str().into());
            let body = (NewChannel { name }, change.changes());
            let created = channel.ask(|_| routes::CreateChannel { body }).await?;
            channel
                .describe(&created.json, &created.channel, created.key.as_deref())
                .await
        }
        Command::List(flags) => {
            let route = |after| routes::ListChannels {
                query: PageQuery::longest(after),
            };
            let all = flags.admin.all_pages(route, "channels", |it| {
                Listed::new(it.channels, it.paging.next, Vec::new())
            });
            let all = all.await?.items;
            flags
                .admin
                .print(&json!({ "channels": all }), &show::list(&all))
        }
        Command::Show(channel) => {
            let shown = channel.ask(|name| routes::GetChannel { name }).await?;
            channel.describe(&shown.json, &shown, None).await
        }
        Command::Set(change) => {
            let (channel, body) = (&change.channel, change.changes());
            if let Some(Keep(seconds)) = change.keep.filter(|_| !change.yes) {
                retention::confirm(channel, seconds).await?;
            }
            channel.change(body).await
        }
        Command::Rehearse(channel) => channel.change(stage(Some(true), None)).await,
        Command::GoLive(channel) => channel.change(stage(Some(false), None)).await,
        Command::StartingSoon { channel, off } => {
            channel
                .change(stage((!off).then_some(false), Some(!off)))
                .await
        }
        Command::Delete {
            channel,
            delete_recording,
        } => {
            let query = DeleteChannelQuery {
                delete_recording: *delete_recording,
            };
            channel
                .remove(|name| routes::DeleteChannel { name, query }, "the channel")
                .await
        }
        Command::Key { channel, grace } => {
            let body = NewStreamKey {
                grace: grace.map(seconds),
            };
            let issued = channel
                .ask(|name| routes::ReplaceChannelKey { name, body })
                .await?;
            let admin = &channel.admin;
            admin.print(&issued.json, &format!("{}\n", issued.key))?;
            if let Some(srt) = issued.srt.as_ref().filter(|_| !admin.json)
                && let Some(server) = Site::of(admin).await.srt
            {
                crate::remote::warn(&format!("the SRT URL is {}", srt.url(&server, "live/")));
            }
            Ok(())
        }
        Command::Poster(command) => command.run(Slot::Poster).await,
        Command::Picture(command) => command.run(Slot::Picture).await,
        Command::Link(command) => command.run().await,
        Command::Preview(channel) => {
            let body = NoFields {};
            let issued = channel
                .ask(|name| routes::IssuePreview { name, body })
                .await?;
            channel.print_url(&issued.page.clone(), issued).await
        }
        Command::Destination(command) => command.run().await,
        Command::Camera(command) => {
            let set = |name, options| routes::SetChannelCamera {
                name,
                body: PullOptions(options),
            };
            command
                .run(
                    set,
                    |name| routes::RemoveChannelCamera { name },
                    "the camera",
                )
                .await
        }
        Command::Qualities(command) => {
            let set = |name, options| routes::SetChannelQualities {
                name,
                body: RenditionOptions(options),
            };
            command
                .run(
                    set,
                    |name| routes::RemoveChannelQualities { name },
                    "the qualities",
                )
                .await
        }
        Command::Fallback(command) => {
            let set = |name, options| routes::SetChannelFallback {
                name,
                body: FallbackOptions(options),
            };
            command
                .run(
                    set,
                    |name| routes::RemoveChannelFallback { name },
                    "the fallback",
                )
                .await
        }
        Command::Audience(flags) => audience::run(flags).await,
    }
}

impl Named {
    /// `route` gets the name of the channel.
    async fn ask<R>(
        &self,
        route: impl FnOnce(ChannelName) -> R,
    ) -> Result<Answer<R::Response>, Failure>
    where
        R: Route<Response: DeserializeOwned>,
    {
        self.admin
            .ask_within(TIMEOUT, route(self.name.clone()))
            .await
    }

    async fn change(&self, body: Changes) -> Result<(), Failure> {
        let changed = Box::pin(self.ask(|name| routes::ChangeChannel { name, body })).await?;
        self.describe(&changed.json, &changed, None).await
    }

    async fn remove<R: Route<Response = Done>>(
        &self,
        route: impl FnOnce(ChannelName) -> R,
        what: &str,
    ) -> Result<(), Failure> {
        let answer = self.ask(route).await?;
        let text = format!("{}: removed {what}\n", self.name);
        self.admin.print(&answer.json, &text)
    }

    /// Prints the URL of a link or a preview.
    #[allow(clippy::print_stderr, reason = "standard output is for programs")]
    async fn print_url<T>(&self, page: &str, mut issued: Answer<T>) -> Result<(), Failure> {
        let site = Site::of(&self.admin).await;
        if let Some(note) = site.viewers_note().filter(|_| !self.admin.json) {
            eprintln!("{note}");
        }
        let url = site.page(page);
        issued.add("url", url.as_str());
        self.admin.print(&issued.json, &format!("{url}\n"))
    }

    /// `key` is the stream key of a new channel.
    async fn describe(
        &self,
        json: &Value,
        channel: &Channel,
        key: Option<&str>,
    ) -> Result<(), Failure> {
        let site = Site::of(&self.admin).await;
        self.admin.print(json, &show::channel(channel, key, &site))
    }
}

impl Change {
    fn changes(&self) -> Changes {
        let either = |yes: bool, no: bool| (yes || no).then_some(yes);
        Changes {
            title: self.title.clone(),
            description: self.description.clone(),
            off_air_text: self.off_air_text.clone(),
            private: either(self.private, self.public),
            open_broadcasts: self.open_broadcasts.then_some(true),
            admit_tokens: either(self.admit_tokens, self.no_admit_tokens),
            allow_cdn: either(self.allow_cdn, self.no_cdn),
            pass_secret: None,
            low_latency: either(self.low_latency, self.no_low_latency),
            rehearsal: None,
            manual_start: either(self.manual_start, self.no_manual_start),
            starting_soon: None,
            chat: either(self.chat, self.no_chat),
            chat_invited_only: either(self.chat_invited_only, self.no_chat_invited_only),
            record: either(self.record, self.no_record),
            keep_seconds: self.keep.map(|it| it.0),
        }
    }
}

fn stage(rehearsal: Option<bool>, starting_soon: Option<bool>) -> Changes {
    Changes {
        rehearsal,
        starting_soon,
        ..Changes::default()
    }
}

/// Parses a channel's name. Also accepts its stream, `live/NAME`.
fn name(text: &str) -> Result<ChannelName, &'static str> {
    text.strip_prefix("live/").unwrap_or(text).parse()
}

fn keep(text: &str) -> Result<Keep, String> {
    match text {
        "forever" => Ok(Keep(Some(0))),
        "default" => Ok(Keep(None)),
        _ => match parse_retention(text).map(seconds) {
            // The API takes 0 for `forever`, which is the opposite of what was asked for.
            Some(0) => Err("to keep no recordings, use --no-record".to_owned()),
            Some(seconds) => Ok(Keep(Some(seconds))),
            None => Err(format!(
                "expected forever, default, or {EXPECTED_RETENTION}"
            )),
        },
    }
}
