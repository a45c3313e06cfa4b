//! `selvage so`: shared objects from the command line.
//!
//! Several addresses are edges of one cluster: writes go through one of them, and after its loss
//! through another.

mod object;
mod operations;
mod trace;

use std::process::ExitCode;
use std::time::Duration;

use amf::Value;
use client::{Change, SoOutcome, code_name};
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;

use node::clock::sleep_until;

use self::object::Object;
use crate::json;
use crate::mirror::{self, say};
use crate::remote::{Servers, seconds, split_urls, warn};
use cli_exit::{self as exit, Failure};

/// The commands for shared objects.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Print every change of an object.
    #[command(after_help = exit::HELP, override_usage = "selvage so watch [OPTIONS] URL... NAME")]
    Watch(Watch),
    /// Print the slots of an object, or one of them.
    #[command(after_help = exit::HELP, override_usage = "selvage so get [OPTIONS] URL... NAME [SLOT]")]
    Get(ObjectArgs),
    /// Write slots of an object; null removes a slot. Each slot has its own result. Write integers above 2^53 as strings.
    #[command(after_help = exit::HELP, override_usage = "selvage so set [OPTIONS] URL... NAME SLOT=JSON...")]
    Set(WriteArgs),
    /// Call a method of all clients that use an object.
    #[command(after_help = exit::HELP, override_usage = "selvage so send [OPTIONS] URL... NAME METHOD [JSON...]")]
    Send(WriteArgs),
    /// Add to the number in a slot, and print the new number. Concurrent increments all count.
    #[command(after_help = exit::HELP, override_usage = "selvage so increment [OPTIONS] URL... NAME SLOT [BY]")]
    Increment(WriteArgs),
    /// Add an item to the list in a slot, and print the new length.
    #[command(after_help = exit::HELP, override_usage = "selvage so append [OPTIONS] URL... NAME SLOT JSON")]
    Append(operations::Append),
    /// Remove items from the list in a slot, and print how many.
    ///
    /// A JSON object such as '{"id":7}' matches the items that have all its properties. Any other value matches equal items.
    #[command(after_help = exit::HELP, override_usage = "selvage so remove-items [OPTIONS] URL... NAME SLOT JSON")]
    RemoveItems(WriteArgs),
    /// Print who is present in an object. With a state, join them and print who comes and goes.
    #[command(after_help = exit::HELP, override_usage = "selvage so presence [OPTIONS] URL... NAME [JSON]")]
    Presence(operations::Presence),
    /// Write the time to a slot every few seconds, and print every change.
    #[command(after_help = exit::HELP)]
    Trace(trace::Flags),
}

/// How to connect and print.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ConnectArgs {
    /// Use a persistent object, which outlives its clients [default: the kind that exists].
    #[arg(long)]
    persistent: bool,
    /// Print JSON, one object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    servers: Servers,
}

/// Addresses, the object's name, and further arguments.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ObjectArgs {
    /// Edges of one cluster (rtmp://HOST[:PORT]/APP), the name of the object, and the further arguments that the usage
    /// line shows.
    #[arg(
        value_name = "URL... NAME",
        required = true,
        allow_negative_numbers = true
    )]
    words: Vec<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The arguments of a write or a message.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct WriteArgs {
    #[command(flatten)]
    object: ObjectArgs,
    /// If the cluster has no majority, wait up to this many seconds (at most 540) to learn whether the request was applied.
    #[arg(long, value_name = "S", value_parser = seconds)]
    await_outcome: Option<Duration>,
}

/// Addresses and the object's name.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Watch {
    #[command(flatten)]
    words: ObjectArgs,
    /// Stop after this many seconds.
    #[arg(long, value_name = "S", value_parser = seconds)]
    duration: Option<Duration>,
}

pub(crate) fn main(command: &Command) -> ExitCode {
    exit::run_traced(async {
        if let Command::Presence(_) = command {
            // `so presence` handles the signal itself, to end its presence at once.
            return run_at_clusters(command).await;
        }
        tokio::select! {
            done = run_at_clusters(command) => done,
            interrupted = exit::interrupted() => interrupted,
        }
    })
}

async fn run_at_clusters(command: &Command) -> Result<(), Failure> {
    let mut own = command.clone();
    let (words, connect) = own.words();
    let Some(mut mode) = mirror::Mode::of(&connect.servers, connect.json) else {
        return run(command).await;
    };
    mode.is_first_only = matches!(command, Command::Get(_));
    let (urls, _) = split_urls(words)?;
    let at = |url: &str| {
        let mut command = command.clone();
        command.words().0.splice(..urls.len(), [url.to_owned()]);
        node::task::boxed(async move { run(&command).await })
    };
    mirror::each(&urls, mode, at).await
}

impl Command {
    /// The words that begin with the URLs, and how to connect.
    const fn words(&mut self) -> (&mut Vec<String>, &ConnectArgs) {
        let object = match self {
            Self::Watch(flags) => &mut flags.words,
            Self::Get(flags) => flags,
            Self::Set(flags)
            | Self::Send(flags)
            | Self::Increment(flags)
            | Self::RemoveItems(flags) => &mut flags.object,
            Self::Append(flags) => &mut flags.write.object,
            Self::Presence(flags) => &mut flags.object,
            Self::Trace(flags) => return (&mut flags.urls, &flags.connect),
        };
        (&mut object.words, &object.connect)
    }
}

async fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Watch(flags) => watch(flags).await,
        Command::Get(flags) => get(flags).await,
        Command::Set(flags) => set(flags).await,
        Command::Send(flags) => send(flags).await,
        Command::Increment(flags) => operations::increment(flags).await,
        Command::Append(flags) => operations::append(flags).await,
        Command::RemoveItems(flags) => operations::remove_items(flags).await,
        Command::Presence(flags) => operations::presence(flags).await,
        Command::Trace(flags) => trace::run(flags).await,
    }
}

async fn watch(flags: &Watch) -> Result<(), Failure> {
    let words = flags.words.split(0..=0)?;
    let mut object = Object::open(&words.urls, words.name, &flags.words.connect, None).await?;
    let until = flags
        .duration
        .map(|time| tokio::time::Instant::now() + time);
    loop {
        tokio::select! {
            () = sleep_until(until) => return object.close().await,
            event = object.next() => object.print(&event?)?,
        }
    }
}

async fn get(flags: &ObjectArgs) -> Result<(), Failure> {
    let words = flags.split(0..=1)?;
    let object = Object::open(&words.urls, words.name, &flags.connect, SOON).await?;
    let data = object.mc.so_data(words.name).await?;
    if let Some(slot) = words.rest.first() {
        let value = data
            .slots
            .get(slot)
            .ok_or_else(|| Failure::Refused(format!("{} has no slot {slot}", words.name)))?;
        say(&json::show(value).to_string())?;
    } else if flags.connect.json {
        let slots = data.slots.iter().map(|(k, v)| (k.clone(), json::show(v)));
        let slots = Json::Object(slots.collect());
        say(&json!({ "version": data.version, "slots": slots }).to_string())?;
    } else {
        for (slot, value) in &data.slots {
            say(&format!("{slot}={}", json::show(value)))?;
        }
    }
    object.close().await
}

async fn set(flags: &WriteArgs) -> Result<(), Failure> {
    let words = flags.object.split(1..=usize::MAX)?;
    let mut writes = Vec::new();
    for text in words.rest {
        let (slot, value) = text
            .split_once('=')
            .ok_or_else(|| Failure::Usage(format!("'{text}' is not of the form SLOT=JSON")))?;
        let value = json::parse(value).map_err(Failure::Usage)?;
        writes.push((slot.to_owned(), value));
    }
    let mut object = flags.open(&words).await?;
    let mut settled = JoinSet::new();
    for (slot, value) in writes {
        let mc = object.mc.clone();
        let path = format!("{}.data.{slot}", words.name);
        settled.spawn(node::task::boxed(async move {
            (slot, mc.set_so_value(&path, value).await)
        }));
    }
    let mut failed = None;
    while let Some((slot, outcome)) = object.settle(&mut settled).await? {
        match check(&slot, &outcome?) {
            Ok(version) => object.report(&slot, version)?,
            Err(failure) => {
                if let Some(earlier) = failed.replace(failure) {
                    warn(&earlier.to_string());
                }
            }
        }
    }
    object.close().await?;
    failed.map_or(Ok(()), Err)
}

async fn send(flags: &WriteArgs) -> Result<(), Failure> {
    let words = flags.object.split(1..=usize::MAX)?;
    let (handler, rest) = words
        .rest
        .split_first()
        .ok_or_else(|| Failure::Usage("which method?".to_owned()))?;
    let args: Vec<Value> = rest
        .iter()
        .map(|text| json::parse(text))
        .collect::<Result<_, _>>()
        .map_err(Failure::Usage)?;
    let mut object = flags.open(&words).await?;
    let mut settled = JoinSet::new();
    let (mc, name, method) = (object.mc.clone(), words.name.to_owned(), handler.clone());
    settled.spawn(node::task::boxed(async move {
        (method.clone(), mc.so_send(&name, &method, args).await)
    }));
    while let Some((method, outcome)) = object.settle(&mut settled).await? {
        check(&method, &outcome?)?;
    }
    object.close().await
}

/// The version after a write, or why it failed.
fn check(what: &str, outcome: &SoOutcome) -> Result<u32, Failure> {
    match outcome {
        SoOutcome::Success { version } => Ok(*version),
        SoOutcome::Reject { value } => {
            let now = value.as_ref().map(json::show).unwrap_or_default();
            Err(Failure::Refused(format!(
                "{what}: another client wrote first; the value is {now}"
            )))
        }
        SoOutcome::Refused { code } => Err(Failure::Refused(format!("{what}: {code}"))),
        SoOutcome::Undecided => Err(undecided(what)),
        SoOutcome::Unreachable => Err(Failure::NoConnection(format!("{what}: not applied"))),
        SoOutcome::Replaced => Err(Failure::Usage(format!("{what} is given twice"))),
    }
}

fn undecided(what: &str) -> Failure {
    Failure::Ended(format!(
        "{what}: it is not known whether it was applied, and it may still be; --await-outcome waits for the decision"
    ))
}

/// How long commands other than `watch` wait for an object: the election of a leader, or an edge
/// that connects to its origins, takes some seconds.
const SOON: Option<Duration> = Some(Duration::from_secs(30));

/// The parsed arguments.
struct Split<'a> {
    urls: Vec<&'a str>,
    name: &'a str,
    rest: &'a [String],
}

impl ObjectArgs {
    fn split(&self, rest: std::ops::RangeInclusive<usize>) -> Result<Split<'_>, Failure> {
        let (urls, words) = split_urls(&self.words)?;
        let usage = |text: &str| Failure::Usage(text.to_owned());
        let (name, words) = words
            .split_first()
            .ok_or_else(|| usage("the addresses must be followed by an object's name"))?;
        if words.len() < *rest.start() {
            return Err(usage("something must follow the object's name; see --help"));
        }
        if words.len() > *rest.end() {
            return Err(usage("too much follows the object's name; see --help"));
        }
        Ok(Split {
            urls,
            name,
            rest: words,
        })
    }
}

impl WriteArgs {
    async fn open(&self, words: &Split<'_>) -> Result<Object, Failure> {
        let object = Object::open(&words.urls, words.name, &self.object.connect, SOON).await?;
        if let Some(limit) = self.await_outcome {
            object.mc.await_outcomes(limit).await?;
        }
        Ok(object)
    }
}

/// A change as a line: version, code, slot, value, old value.
fn line(version: u32, change: &Change, as_json: bool) -> String {
    let shown = |value: &Option<Value>| value.as_ref().map(json::show);
    let (value, old) = (shown(&change.value), shown(&change.old_value));
    let code = code_name(change.code);
    if as_json {
        let slot = (!change.name.is_empty()).then_some(&change.name);
        return json!({
            "version": version, "code": code, "slot": slot, "value": value, "oldValue": old,
        })
        .to_string();
    }
    let mut line = format!("{version} {code}");
    if !change.name.is_empty() {
        line.push(' ');
        line.push_str(&change.name);
    }
    if let Some(value) = value {
        line.push_str(&format!(" {value}"));
    }
    if let Some(old) = old {
        line.push_str(&format!(" (was {old})"));
    }
    line
}

#[cfg(test)]
mod tests {
    use client::SyncCode;

    use super::*;

    fn words(words: &[&str]) -> ObjectArgs {
        use clap::Parser;
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            words: ObjectArgs,
        }
        Line::parse_from(std::iter::once(&"so").chain(words)).words
    }

    #[test]
    fn addresses_come_first_then_the_name() {
        let words = words(&["rtmp://a/x", "rtmp://b/x", "chat", "who=\"rtmp://c\""]);
        let split = words.split(1..=9).ok().unwrap();
        assert_eq!(split.urls, ["rtmp://a/x", "rtmp://b/x"]);
        assert_eq!((split.name, split.rest.len()), ("chat", 1));
    }

    #[test]
    fn invalid_arguments_are_refused_with_the_reason() {
        for (line, word) in [
            (&["chat"][..], "address"),
            (&["rtmp://a/x"][..], "name"),
            (&["rtmp://a/x", "chat"][..], "follow"),
            (&["rtmp://a/x", "chat", "a", "b"][..], "too much"),
        ] {
            let failure = words(line).split(1..=1).err().unwrap();
            assert!(failure.to_string().contains(word), "{failure}");
        }
    }

    #[test]
    fn a_change_is_one_line() {
        let change = Change {
            code: SyncCode::Change,
            name: "Object_7".to_owned(),
            value: Some(2.0.into()),
            old_value: Some(1.5.into()),
        };
        assert_eq!(line(12, &change, false), "12 change Object_7 2 (was 1.5)");
        let json: Json = serde_json::from_str(&line(12, &change, true)).unwrap();
        let expected = json!({
            "version": 12, "code": "change", "slot": "Object_7", "value": 2, "oldValue": 1.5,
        });
        assert_eq!(json, expected);
        let clear = Change {
            code: SyncCode::Clear,
            name: String::new(),
            value: None,
            old_value: None,
        };
        assert_eq!(line(1, &clear, false), "1 clear");
    }
}
