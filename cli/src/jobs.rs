//! `selvage push`, `pull`, `transcode` and `jobs`: the rules for jobs, through the admin API of any node.

use std::path::PathBuf;
use std::process::ExitCode;

use http::Method;
use model::url;
use serde_json::{Value, json};

use crate::columns::{table, text};
use crate::inspect::{Flags, cells};
use crate::json::items;
use crate::operate::Admin;
use cli_exit::{self as exit, Failure};

/// The commands of one kind of rule. `A` has the arguments of `add`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command<A: clap::Args> {
    /// Add a rule, or replace the one with its name. Prints the name.
    Add(Add<A>),
    /// List these rules with their jobs.
    List(Flags),
    /// Make the jobs of a rule connect again at once.
    Restart(Named),
    /// Remove a rule, and end its jobs.
    Remove(Named),
}

/// The commands of pushes.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Pushes {
    #[command(flatten)]
    Rule(Command<Push>),
    /// Start a push that is paused after a restore.
    Start(Start),
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Start {
    /// Name of the rule.
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Start all paused pushes.
    #[arg(long, conflicts_with = "name")]
    all: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Add<A: clap::Args> {
    /// A stream such as live/a, or a pattern such as 'live/*'.
    streams: String,
    #[command(flatten)]
    own: A,
    /// Name in the status and in metrics [default: from the other arguments].
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Named {
    /// Name of the rule.
    name: String,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Push {
    /// rtmp://HOST/APP/KEY, rtmps://… or srt://HOST:PORT?streamid=ID; - reads it from standard input, which keeps it out of the process list.
    url: String,
    /// File with the stream key, for a URL without one.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Send this rendition, such as 720p, instead of the source.
    #[arg(long, value_name = "NAME")]
    rendition: Option<String>,
    /// Do not replace missing audio with silence.
    #[arg(long)]
    no_silence: bool,
    /// File with the authorities for rtmps, in PEM. The rule keeps its content.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Allow a host that is not in jobs.hosts. Only selvage serve accepts that by default.
    #[arg(long)]
    confirm_host: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Pull {
    /// RTMP, RTSP, HLS or SRT; - reads it from standard input, which keeps it out of the process list.
    url: String,
    /// Pull only while the stream has viewers.
    #[arg(long)]
    on_demand: bool,
    /// Do not convert the audio of RTSP, HLS and SRT to AAC.
    #[arg(long)]
    copy_audio: bool,
    /// Publish the stream without the source's audio.
    #[arg(long, conflicts_with = "copy_audio")]
    drop_audio: bool,
    /// Take this variant of an HLS source, such as 720p, instead of the best one.
    #[arg(long, value_name = "NAME")]
    variant: Option<String>,
    /// A source that is tried if those before it fail; - reads the next line of standard input. May be repeated.
    #[arg(long, value_name = "URL")]
    fallback: Vec<String>,
    /// File with the authorities for rtmps and https, in PEM. The rule keeps its content.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Priority among the sources of the stream, from 1 (the main one) to 9.
    #[arg(long, value_name = "NUMBER", conflicts_with = "on_demand")]
    priority: Option<u64>,
    /// Allow a host that is not in jobs.hosts. Only selvage serve accepts that by default.
    #[arg(long)]
    confirm_host: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Transcode {
    /// Only convert audio that HLS cannot carry.
    #[arg(long)]
    audio_only: bool,
    /// Renditions instead of the default ones, such as 720:3M,low=360:800k.
    #[arg(long, value_name = "[NAME=]HEIGHT:BITRATE", value_delimiter = ',', value_parser = rung, conflicts_with = "audio_only")]
    ladder: Vec<Value>,
    /// The languages of the audio tracks, such as en,pt-BR.
    #[arg(long, value_name = "TAG", value_delimiter = ',')]
    languages: Vec<String>,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Fallback {
    /// Play this VOD file in a loop, such as vod/break [default: a neutral image].
    #[arg(long, value_name = "NAME", group = "content")]
    file: Option<String>,
    /// Show the PNG or JPEG file with this name in the server's folder jobs.images.
    #[arg(long, value_name = "NAME", group = "content")]
    image: Option<String>,
    /// Show this live stream.
    #[arg(long, value_name = "STREAM", group = "content")]
    stream: Option<String>,
    /// End the broadcast after this time without an encoder, such as 30m [default: 10m].
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    duration: Option<u64>,
    /// Stay on air until an encoder returns.
    #[arg(long, conflicts_with = "duration")]
    always: bool,
    /// Also go on air when the encoder ends the stream on purpose.
    #[arg(long)]
    after_end: bool,
}

/// The arguments of one kind of rule.
pub(crate) trait Arguments: clap::Args {
    const KIND: &'static str;

    /// Their fields in the API. Those that are null are left out.
    fn fields(&self) -> Result<Value, Failure>;
}

/// Bytes of a key or a URL in a file.
const SECRET_MAX: u64 = 64 * 1024;

impl Arguments for Push {
    const KIND: &'static str = "push";

    fn fields(&self) -> Result<Value, Failure> {
        let key = self
            .key_file
            .as_deref()
            .map(|file| read("--key-file", file))
            .transpose()?;
        Ok(json!({
            "url": url_of(&self.url)?,
            "key": key,
            "rendition": self.rendition,
            "silence": self.no_silence.then_some(false),
            "confirm_host": self.confirm_host.then_some(true),
            "ca": self.ca.as_deref().map(|file| read("--ca", file)).transpose()?,
        }))
    }
}

impl Arguments for Pull {
    const KIND: &'static str = "pull";

    fn fields(&self) -> Result<Value, Failure> {
        let url = url_of(&self.url)?;
        let fallback: Result<Vec<_>, _> = self.fallback.iter().map(|it| url_of(it)).collect();
        Ok(json!({
            "url": url,
            "on_demand": self.on_demand,
            "copy_audio": self.copy_audio,
            "drop_audio": self.drop_audio,
            "variant": self.variant,
            "fallback": given(&fallback?),
            "ca": self.ca.as_deref().map(|file| read("--ca", file)).transpose()?,
            "priority": self.priority,
            "confirm_host": self.confirm_host.then_some(true),
        }))
    }
}

impl Arguments for Transcode {
    const KIND: &'static str = "renditions";

    fn fields(&self) -> Result<Value, Failure> {
        let transcode = given(&self.ladder).map_or(json!(!self.audio_only), |it| json!(it));
        let languages = given(&self.languages);
        Ok(json!({"transcode": transcode, "convert_audio": true, "languages": languages}))
    }
}

fn given<T>(list: &[T]) -> Option<&[T]> {
    Some(list).filter(|it| !it.is_empty())
}

/// An entry of `--ladder`, as the API takes it.
fn rung(text: &str) -> Result<Value, &'static str> {
    let (name, rest) = text.split_once('=').unwrap_or(("", text));
    let parts = rest.split_once(':');
    let parts = parts.and_then(|(height, bits)| Some((height.parse::<u16>().ok()?, bits)));
    let (height, bitrate) = parts.ok_or("expected a rendition such as 720:3M or low=360:800k")?;
    let mut rung = json!({"height": height, "bitrate": bitrate});
    if !name.is_empty() {
        rung["name"] = name.into();
    }
    Ok(rung)
}

impl Arguments for Fallback {
    const KIND: &'static str = "fallback";

    fn fields(&self) -> Result<Value, Failure> {
        Ok(json!({
            "file": self.file,
            "image": self.image,
            "stream": self.stream,
            "seconds": self.duration,
            "always": self.always,
            "after_end": self.after_end,
        }))
    }
}

fn seconds(text: &str) -> Result<u64, &'static str> {
    let duration = node::config::parse_duration(text).map(|it| it.as_secs());
    duration
        .filter(|it| *it > 0)
        .ok_or("expected a time such as 90s, 30m or 2h")
}

/// Runs `selvage push`, `pull`, `transcode` or `fallback`.
pub(crate) fn main<A: Arguments>(command: &Command<A>) -> ExitCode {
    match command {
        Command::Add(Add {
            streams,
            own,
            name,
            admin,
        }) => {
            let body = own.fields().map(|mut body| {
                (body["kind"], body["streams"], body["name"]) =
                    (json!(A::KIND), json!(streams), json!(name));
                body
            });
            add(admin, body)
        }
        Command::List(flags) => list(flags, Some(A::KIND)),
        Command::Restart(named) => change(named, A::KIND, Method::POST, "/restart"),
        Command::Remove(named) => change(named, A::KIND, Method::DELETE, ""),
    }
}

/// Runs `selvage push`.
pub(crate) fn pushes(command: &Pushes) -> ExitCode {
    match command {
        Pushes::Rule(command) => main(command),
        Pushes::Start(flags) => exit::run(start(flags)),
    }
}

/// A push that is not paused keeps its connections.
async fn start(Start { name, admin, .. }: &Start) -> Result<(), Failure> {
    let all = admin.api(Method::GET, "/jobs", None).await?;
    let is_meant = |it: &&Value| name.as_ref().is_none_or(|name| it["name"] == **name);
    let pushes = items(&all["rules"]).filter(|it| it["kind"] == Push::KIND);
    let meant: Vec<_> = pushes.filter(is_meant).collect();
    if let (Some(name), []) = (name, &meant[..]) {
        return Err(Failure::Refused(format!("there is no push {name}")));
    }
    let (mut started, mut lines) = (Vec::new(), String::new());
    for rule in meant.into_iter().filter(|it| it["paused"] == true) {
        let name = rule["name"].as_str().unwrap_or_default();
        let target = format!("/jobs/{}/restart", url::encode(name));
        admin.api(Method::POST, &target, None).await?;
        lines += &format!("started {}\n", text(&rule["name"]));
        started.push(name);
    }
    admin.print(&json!({ "started": started }), &lines)
}

fn add(admin: &Admin, body: Result<Value, Failure>) -> ExitCode {
    exit::run(async {
        let mut body = body?;
        if let Some(fields) = body.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        let added = admin.api(Method::POST, "/jobs", Some(body)).await?;
        admin.print(&added, &format!("{}\n", text(&added["name"])))
    })
}

fn change(Named { name, admin }: &Named, kind: &str, method: Method, action: &str) -> ExitCode {
    let target = format!("/jobs/{}{action}", url::encode(name));
    exit::run(async {
        let all = admin.api(Method::GET, "/jobs", None).await?;
        if let Some(other) =
            items(&all["rules"]).find(|it| it["name"] == **name && it["kind"] != kind)
        {
            return Err(Failure::Refused(format!(
                "{name} is a rule of the kind {}, not {kind}",
                text(&other["kind"])
            )));
        }
        admin.print(&admin.api(method, &target, None).await?, "")
    })
}

/// Runs `selvage jobs`, or lists one kind.
pub(crate) fn list(flags: &Flags, kind: Option<&str>) -> ExitCode {
    exit::run(async {
        let all = flags.admin.api(Method::GET, "/jobs", None).await?;
        let rules: Vec<_> = items(&all["rules"])
            .filter(|it| kind.is_none_or(|kind| it["kind"] == kind))
            .collect();
        let mut rows = vec![cells([
            "NAME", "KIND", "STREAM", "TARGET", "STATE", "EDGE", "MB", "FAILURES",
        ])];
        let mut errors = String::new();
        for rule in &rules {
            let mut none = json!({"stream": rule["streams"], "state": "idle"});
            if rule["paused"] == true {
                let name = text(&rule["name"]);
                none["state"] = "paused".into();
                errors += &format!(
                    "{name}: paused since a restore; `selvage push start {name}` starts it\n"
                );
            }
            let jobs: Vec<_> = items(&rule["jobs"]).collect();
            for job in if jobs.is_empty() { vec![&none] } else { jobs } {
                let megabytes = json!(job["bytes"].as_u64().map(|bytes| bytes / 1_000_000));
                let row = [
                    &rule["name"],
                    &rule["kind"],
                    &job["stream"],
                    &rule["target"],
                    &job["state"],
                    &job["edge"],
                    &megabytes,
                    &job["failures"],
                ];
                rows.push(row.map(text).into());
                errors += &last_error(&rule["name"], job);
                for problem in
                    items(&job["problems"]).filter(|it| it["cause"] != job["error"]["message"])
                {
                    let [name, stream, cause] =
                        [&rule["name"], &job["stream"], &problem["cause"]].map(text);
                    errors += &format!("{name} {stream}: {cause}\n");
                }
            }
        }
        flags.print(&json!({ "rules": rules }), &(table(&rows) + &errors))
    })
}

/// A line about the last error of a job, or nothing.
fn last_error(name: &Value, job: &Value) -> String {
    let message = &job["error"]["message"];
    if message.is_null() {
        return String::new();
    }
    format!(
        "{} {}: last error: {}\n",
        text(name),
        text(&job["stream"]),
        text(message)
    )
}

fn url_of(argument: &str) -> Result<String, Failure> {
    match argument {
        "-" => {
            let mut line = String::new();
            std::io::stdin()
                .read_line(&mut line)
                .map_err(|error| Failure::Usage(format!("standard input: {error}")))?;
            Ok(line.trim_start_matches('\u{feff}').trim().to_owned())
        }
        url => Ok(url.to_owned()),
    }
}

/// The message does not repeat the path, which may be the key itself.
fn read(flag: &str, file: &std::path::Path) -> Result<String, Failure> {
    let text = node::text::read(file, SECRET_MAX)
        .map_err(|error| Failure::Usage(format!("{flag}: {error}")))?;
    Ok(text.trim().to_owned())
}
