//! `selvage push`, `pull`, `transcode` and `jobs`: the rules for jobs, through the admin API of any node.

use std::path::PathBuf;
use std::process::ExitCode;

use api::input::{
    Bitrate, Choice, NewRule, NewRuleKind, NewRung, Number, RuleOptions, SecretText, Text,
};
use api::response::{Done, Rule, RuleKind};
use api::routes::{AddRule, ListJobs, RemoveRule, RestartRule};
use api::{Route, Words as _};
use serde_json::json;

use crate::columns::{optional, table, text};
use crate::inspect::{Flags, cells};
use crate::operate::{Admin, Listed};
use cli_exit::{self as exit, Failure};

/// The commands of one kind of rule. `A` has the arguments of `add`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command<A: clap::Args> {
    /// Add a job rule, or replace the one with its name. Prints the name.
    Add(Add<A>),
    /// List these job rules with their jobs.
    List(Flags),
    /// Make the jobs of a job rule connect again at once.
    Restart(Named),
    /// Remove a job rule, and end its jobs.
    Remove(Named),
}

/// The commands of pushes.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Pushes {
    #[command(flatten)]
    Rule(Command<Push>),
    /// Start a restream that is paused after a restore.
    Start(Start),
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Start {
    /// Name of the job rule.
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Start all paused restreams.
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
    /// Name of the job rule.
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
    /// Send this quality, such as 720p, instead of the encoder's video.
    #[arg(long, value_name = "NAME")]
    rendition: Option<String>,
    /// Do not replace missing audio with silence.
    #[arg(long)]
    no_silence: bool,
    /// File with the authorities for rtmps, in PEM. The job rule keeps the file's content.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Allow a host that is not in jobs.hosts. The setting jobs.confirm_hosts can forbid that.
    #[arg(long)]
    confirm_host: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Pull {
    /// RTMP, RTSP, HLS or SRT; - reads it from standard input, which keeps it out of the process list.
    url: String,
    /// Fetch only while the stream has viewers.
    #[arg(long)]
    on_demand: bool,
    /// Do not convert the audio of RTSP, HLS and SRT to AAC.
    #[arg(long)]
    copy_audio: bool,
    /// Publish the stream without the source's audio.
    #[arg(long, conflicts_with = "copy_audio")]
    drop_audio: bool,
    /// Take this quality of an HLS source, such as 720p, instead of the best one.
    #[arg(long, value_name = "NAME")]
    variant: Option<String>,
    /// A spare URL that is tried if those before it fail; - reads the next line of standard input. May be repeated.
    #[arg(long, value_name = "URL")]
    fallback: Vec<String>,
    /// File with the authorities for rtmps and https, in PEM. The job rule keeps the file's content.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Priority among the sources of the stream, from 1 (the main one) to 9.
    #[arg(long, value_name = "NUMBER", conflicts_with = "on_demand")]
    priority: Option<u64>,
    /// Allow a host that is not in jobs.hosts. The setting jobs.confirm_hosts can forbid that.
    #[arg(long)]
    confirm_host: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Transcode {
    /// Only convert audio that HLS cannot carry.
    #[arg(long)]
    audio_only: bool,
    /// Qualities instead of the default ones, such as 720:3M,low=360:800k.
    #[arg(long, value_name = "[NAME=]HEIGHT:BITRATE", value_delimiter = ',', value_parser = rung, conflicts_with = "audio_only")]
    ladder: Vec<NewRung>,
    /// The languages of the audio tracks, such as en,pt-BR.
    #[arg(long, value_name = "TAG", value_delimiter = ',')]
    languages: Vec<String>,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Fallback {
    /// Play this VOD file in a loop, such as vod/break [default: a neutral image].
    #[arg(long, value_name = "NAME", group = "content")]
    file: Option<String>,
    /// Show the PNG, JPEG or WebP file with this name in the server's folder jobs.images.
    #[arg(long, value_name = "NAME", group = "content")]
    image: Option<String>,
    /// Show the image that was uploaded for the stream's channel, or else the channel's poster.
    #[arg(long, group = "content")]
    picture: bool,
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
    const KIND: NewRuleKind;

    /// Reads the files and the lines of standard input that the arguments name.
    fn options(&self) -> Result<RuleOptions, Failure>;
}

/// Bytes of a key or a URL in a file.
const SECRET_MAX: u64 = 64 * 1024;

impl Arguments for Push {
    const KIND: NewRuleKind = NewRuleKind::Push;

    fn options(&self) -> Result<RuleOptions, Failure> {
        Ok(RuleOptions {
            key: read("--key-file", self.key_file.as_deref())?.map(SecretText::from),
            url: Some(url_of(&self.url)?),
            rendition: self.rendition.as_deref().map(Text::from),
            silence: self.no_silence.then_some(false),
            confirm_host: self.confirm_host,
            ca: read("--ca", self.ca.as_deref())?.map(Text),
            ..RuleOptions::default()
        })
    }
}

impl Arguments for Pull {
    const KIND: NewRuleKind = NewRuleKind::Pull;

    fn options(&self) -> Result<RuleOptions, Failure> {
        let url = url_of(&self.url)?;
        let fallback: Result<_, _> = self.fallback.iter().map(|it| url_of(it)).collect();
        Ok(RuleOptions {
            url: Some(url),
            on_demand: self.on_demand,
            copy_audio: self.copy_audio,
            drop_audio: self.drop_audio,
            variant: self.variant.as_deref().map(Text::from),
            fallback: fallback?,
            ca: read("--ca", self.ca.as_deref())?.map(Text),
            priority: self.priority.map(Number),
            confirm_host: self.confirm_host,
            ..RuleOptions::default()
        })
    }
}

impl Arguments for Transcode {
    const KIND: NewRuleKind = NewRuleKind::Renditions;

    fn options(&self) -> Result<RuleOptions, Failure> {
        Ok(RuleOptions {
            transcode: Some(match self.ladder.is_empty() {
                true => api::input::Transcode::Default(!self.audio_only),
                false => api::input::Transcode::Rungs(self.ladder.clone()),
            }),
            convert_audio: Some(true),
            languages: self.languages.iter().cloned().map(Text).collect(),
            ..RuleOptions::default()
        })
    }
}

/// Parses an entry of `--ladder`.
fn rung(text: &str) -> Result<NewRung, &'static str> {
    let (name, rest) = text.split_once('=').unwrap_or(("", text));
    let parts = rest.split_once(':');
    let parts = parts.and_then(|(height, bits)| Some((height.parse::<u16>().ok()?, bits)));
    let (height, bitrate) = parts.ok_or("expected a rendition such as 720:3M or low=360:800k")?;
    Ok(NewRung {
        name: Text::given(Some(name)),
        height: Number(height.into()),
        bitrate: Bitrate::Written(bitrate.to_owned()),
    })
}

impl Arguments for Fallback {
    const KIND: NewRuleKind = NewRuleKind::Fallback;

    fn options(&self) -> Result<RuleOptions, Failure> {
        Ok(RuleOptions {
            file: self.file.as_deref().map(Text::from),
            image: self.image.as_deref().map(Text::from),
            picture: self.picture,
            stream: self.stream.as_deref().map(Text::from),
            seconds: self.duration.map(Number),
            always: self.always,
            after_end: self.after_end,
            ..RuleOptions::default()
        })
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
    let kind = A::KIND.into();
    match command {
        Command::Add(Add {
            streams,
            own,
            name,
            admin,
        }) => {
            let rule = NewRule {
                kind: Choice(A::KIND),
                streams: streams.as_str().into(),
                name: name.as_deref().map(Text::from),
            };
            add(admin, rule, own.options())
        }
        Command::List(flags) => list(flags, Some(kind)),
        Command::Restart(named) => change(
            named,
            kind,
            RestartRule {
                name: named.name.clone(),
            },
        ),
        Command::Remove(named) => change(
            named,
            kind,
            RemoveRule {
                name: named.name.clone(),
            },
        ),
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
    let mut meant = admin.ask(ListJobs {}).await?.typed.rules;
    meant.retain(|it| {
        it.kind == RuleKind::Push && name.as_ref().is_none_or(|name| it.name == *name)
    });
    if let (Some(name), []) = (name, &meant[..]) {
        return Err(Failure::Refused(format!("there is no push {name}")));
    }
    let (mut started, mut lines) = (Vec::new(), String::new());
    for Rule { name, .. } in meant.into_iter().filter(|it| it.paused) {
        admin.ask(RestartRule { name: name.clone() }).await?;
        lines += &format!("started {}\n", text(&name));
        started.push(name);
    }
    admin.print(&json!({ "started": started }), &lines)
}

fn add(admin: &Admin, rule: NewRule, options: Result<RuleOptions, Failure>) -> ExitCode {
    exit::run(async {
        let body = (rule, options?);
        let added = admin.ask(AddRule { body }).await?;
        admin.print(&added.json, &format!("{}\n", text(&added.name)))
    })
}

fn change(
    Named { name, admin }: &Named,
    kind: RuleKind,
    route: impl Route<Response = Done>,
) -> ExitCode {
    exit::run(async {
        let all = admin.ask(ListJobs {}).await?;
        if let Some(other) = all
            .rules
            .iter()
            .find(|it| it.name == *name && it.kind != kind)
        {
            let (other, kind) = (text(other.kind.as_str()), kind.word());
            return Err(Failure::Refused(format!(
                "{name} is a rule of the kind {other}, not {kind}"
            )));
        }
        admin.print(&admin.ask(route).await?.json, "")
    })
}

/// Runs `selvage jobs`, or lists one kind.
pub(crate) fn list(flags: &Flags, kind: Option<RuleKind>) -> ExitCode {
    exit::run(async {
        let all = flags.admin.ask(ListJobs {}).await?;
        let mut rules = all.into_list("rules", |it| Listed::whole(it.rules)).items;
        rules.retain(|it| kind.is_none_or(|kind| it.kind == kind));
        let mut rows = vec![cells([
            "NAME", "KIND", "STREAM", "TARGET", "STATE", "EDGE", "MB", "FAILURES",
        ])];
        let mut errors = String::new();
        for rule in &rules {
            let (name, kind) = (text(&rule.name), text(rule.kind.as_str()));
            let target = optional(rule.target.as_ref());
            if rule.paused {
                errors += &format!(
                    "{name}: paused since a restore; `selvage push start {name}` starts it\n"
                );
            }
            if rule.jobs.is_empty() {
                let (streams, state) = (
                    text(&rule.streams),
                    if rule.paused { "paused" } else { "idle" },
                );
                rows.push(cells([
                    &name, &kind, &streams, &target, state, "-", "-", "-",
                ]));
            }
            for job in &rule.jobs {
                let stream = text(&job.stream);
                rows.push(cells([
                    &name,
                    &kind,
                    &stream,
                    &target,
                    &text(job.state.as_str()),
                    &optional(job.edge.as_ref()),
                    &(job.bytes / 1_000_000).to_string(),
                    &job.failures.to_string(),
                ]));
                let last = job.error.as_ref().map(|it| &it.message);
                if let Some(message) = last {
                    errors += &format!("{name} {stream}: last error: {}\n", text(message));
                }
                for problem in job.problems.0.iter().filter(|it| Some(&it.cause) != last) {
                    errors += &format!("{name} {stream}: {}\n", text(&problem.cause));
                }
            }
        }
        flags
            .admin
            .print(&json!({ "rules": rules }), &(table(&rows) + &errors))
    })
}

fn url_of(argument: &str) -> Result<SecretText, Failure> {
    match argument {
        "-" => {
            let mut line = String::new();
            std::io::stdin()
                .read_line(&mut line)
                .map_err(|error| Failure::Usage(format!("standard input: {error}")))?;
            Ok(line.trim_start_matches('\u{feff}').trim().to_owned().into())
        }
        url => Ok(url.to_owned().into()),
    }
}

/// The message does not repeat the path, which may be the key itself.
fn read(flag: &str, file: Option<&std::path::Path>) -> Result<Option<String>, Failure> {
    let Some(file) = file else { return Ok(None) };
    let text = node::text::read(file, SECRET_MAX)
        .map_err(|error| Failure::Usage(format!("{flag}: {error}")))?;
    Ok(Some(text.trim().to_owned()))
}
