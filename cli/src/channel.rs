//! `selvage channel`: everything about one broadcast, through the admin API of any node.

mod parts;
mod show;

use std::process::ExitCode;
use std::time::Duration;

use api::channels::ChannelName;
use http::Method;
use serde_json::{Value, json};

use self::parts::{Destination, Link, One, Poster};
use self::show::Site;
use crate::jobs;
use crate::operate::{Admin, seconds, time};
use cli_exit::{self as exit, Failure};

/// A change of a channel is several entries of the Raft log, and each entry waits for all edges.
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
    /// Delete a channel with its key, links, poster and rules.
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
    /// Issue and revoke the links with which viewers open a private channel.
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
    /// List the recorded broadcasts. `selvage record` names, hides, exports and deletes them.
    Sessions(Named),
    /// Show the peak, the hours watched and the viewers over time of its broadcasts.
    Audience {
        /// Name of the channel, such as main.
        #[arg(id = "channel", value_name = "CHANNEL", value_parser = name)]
        name: ChannelName,
        #[command(flatten)]
        options: crate::audience::Options,
    },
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
    /// Only viewers with a link may watch.
    #[arg(long)]
    private: bool,
    /// Viewers need no link.
    #[arg(long, conflicts_with = "private")]
    public: bool,
    /// Its page plays by WebRTC, well under a second behind the encoder.
    #[arg(long)]
    low_latency: bool,
    /// Its page plays by HLS or FLV, which cost the server less.
    #[arg(long, conflicts_with = "low_latency")]
    no_low_latency: bool,
    /// Record its broadcasts.
    #[arg(long)]
    record: bool,
    /// Do not record them.
    #[arg(long, conflicts_with = "record")]
    no_record: bool,
    /// How long recordings are kept: a time such as 90d (m is minutes), forever, or default for record.max_age.
    #[arg(long, value_name = "TIME", value_parser = keep)]
    keep: Option<Value>,
}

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
            let (Named { name, admin }, mut body) = (&change.channel, change.body());
            body["name"] = name.as_str().into();
            let created = admin.api_within(TIMEOUT, Method::POST, "/channels", Some(body));
            change.channel.describe(&created.await?).await
        }
        Command::List(flags) => {
            let all = flags.admin.all_pages("channels", "limit=1000").await?;
            let shown = json!({"channels": all["channels"]});
            flags.admin.print(&shown, &show::list(&all["channels"]))
        }
        Command::Show(channel) => channel.describe(&channel.get().await?).await,
        Command::Set(change) => {
            let changed = change.channel.post("", change.body()).await?;
            change.channel.describe(&changed).await
        }
        Command::Delete {
            channel,
            delete_recording,
        } => {
            let query = format!("?delete_recording={delete_recording}");
            channel.remove(&query, "the channel").await
        }
        Command::Key { channel, grace } => {
            let grace = seconds(grace.unwrap_or_default());
            let answer = channel.post("/key", json!({ "grace": grace })).await?;
            let key = answer["key"].as_str().unwrap_or_default();
            channel.admin.print(&answer, &format!("{key}\n"))
        }
        Command::Poster(command) => command.run().await,
        Command::Link(command) => command.run().await,
        Command::Preview(channel) => channel.issue("/preview", json!({})).await,
        Command::Destination(command) => command.run().await,
        Command::Camera(command) => command.run("camera").await,
        Command::Qualities(command) => command.run("qualities").await,
        Command::Fallback(command) => command.run("fallback").await,
        Command::Audience { name, options } => {
            crate::audience::run(Some(&name.path()), options).await
        }
        Command::Sessions(Named { name, admin }) => {
            crate::record::sessions::list(&name.path(), admin).await
        }
    }
}

impl Named {
    /// `rest` follows the channel's path in the API.
    fn target(&self, rest: &str) -> String {
        format!("/channels/{}{rest}", self.name)
    }

    async fn ask(&self, method: Method, rest: &str, body: Option<Value>) -> Result<Value, Failure> {
        let target = self.target(rest);
        self.admin.api_within(TIMEOUT, method, &target, body).await
    }

    async fn get(&self) -> Result<Value, Failure> {
        self.ask(Method::GET, "", None).await
    }

    /// Fields that are null are left out.
    async fn post_given(&self, rest: &str, mut body: Value) -> Result<Value, Failure> {
        if let Some(fields) = body.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        self.post(rest, body).await
    }

    async fn post(&self, rest: &str, body: Value) -> Result<Value, Failure> {
        self.ask(Method::POST, rest, Some(body)).await
    }

    async fn remove(&self, rest: &str, what: &str) -> Result<(), Failure> {
        let answer = self.ask(Method::DELETE, rest, None).await?;
        let text = format!("{}: removed {what}\n", self.name);
        self.admin.print(&answer, &text)
    }

    /// Issues a link or a preview, and prints its URL.
    async fn issue(&self, rest: &str, body: Value) -> Result<(), Failure> {
        let mut answer = self.post_given(rest, body).await?;
        let url = Site::of(&self.admin).await.page(&answer);
        answer["url"] = url.as_str().into();
        self.admin.print(&answer, &format!("{url}\n"))
    }

    async fn describe(&self, channel: &Value) -> Result<(), Failure> {
        let site = Site::of(&self.admin).await;
        self.admin.print(channel, &show::channel(channel, &site))
    }
}

impl Change {
    fn body(&self) -> Value {
        let either = |yes: bool, no: bool| (yes || no).then_some(Value::Bool(yes));
        let text = |text: &Option<String>| text.as_deref().map(Value::from);
        let fields = [
            ("title", text(&self.title)),
            ("description", text(&self.description)),
            ("off_air_text", text(&self.off_air_text)),
            ("private", either(self.private, self.public)),
            ("low_latency", either(self.low_latency, self.no_low_latency)),
            ("record", either(self.record, self.no_record)),
            ("keep_seconds", self.keep.clone()),
        ];
        let given = fields
            .into_iter()
            .filter_map(|(name, it)| Some((name, it?)));
        given.collect()
    }
}

/// Parses a channel's name. Also accepts its stream, `live/NAME`.
fn name(text: &str) -> Result<ChannelName, &'static str> {
    text.strip_prefix("live/").unwrap_or(text).parse()
}

/// The value of `keep_seconds`.
fn keep(text: &str) -> Result<Value, &'static str> {
    match text {
        "forever" => Ok(0.into()),
        "default" => Ok(Value::Null),
        _ => match time(text).map(seconds) {
            // The API takes 0 for `forever`, which is the opposite of what was asked for.
            Ok(0) => Err("to keep no recordings, use --no-record"),
            Ok(seconds) => Ok(seconds.into()),
            Err(_) => Err("expected a time such as 90d, forever, or default"),
        },
    }
}
