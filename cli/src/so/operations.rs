//! `selvage so increment`, `append`, `remove-items` and `presence`.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{Error, Member, Value};
use serde_json::json;
use session::client::operations::UNDECIDED;

use super::{Object, ObjectArgs, SOON, WriteArgs, say, sleep_until};
use crate::json;
use crate::remote::seconds;
use cli_exit::{self as exit, Failure};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Append {
    #[command(flatten)]
    pub(super) write: WriteArgs,
    /// Drop the oldest items beyond this length. Ignored unless the client may write the object.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=4096))]
    max: u32,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Presence {
    #[command(flatten)]
    pub(super) object: ObjectArgs,
    /// Go on printing who comes and goes, also without a state.
    #[arg(long)]
    watch: bool,
    /// Stop after this many seconds.
    #[arg(long, value_name = "S", value_parser = seconds)]
    duration: Option<Duration>,
}

pub(super) async fn increment(flags: &WriteArgs) -> Result<(), Failure> {
    let words = flags.object.split(1..=2)?;
    let slot = words.rest.first().map_or("", String::as_str);
    let by = match words.rest.get(1) {
        Some(text) => (json::parse(text).map_err(Failure::Usage)?.as_f64())
            .ok_or_else(|| Failure::Usage(format!("'{text}' is not a number")))?,
        None => 1.0,
    };
    let object = flags.open(&words).await?;
    let (mc, path) = (object.mc.clone(), format!("{}.data.{slot}", words.name));
    finish(object, slot, mc.increment_so_value(&path, by)).await
}

pub(super) async fn append(flags: &Append) -> Result<(), Failure> {
    let words = flags.write.object.split(2..=2)?;
    let word = |at: usize| words.rest.get(at).map_or("", String::as_str);
    let (slot, item) = (word(0), json::parse(word(1)).map_err(Failure::Usage)?);
    let object = flags.write.open(&words).await?;
    let (mc, path) = (object.mc.clone(), format!("{}.data.{slot}", words.name));
    let length = async {
        mc.append_so_value(&path, item, flags.max)
            .await
            .map(f64::from)
    };
    finish(object, slot, length).await
}

pub(super) async fn remove_items(flags: &WriteArgs) -> Result<(), Failure> {
    let words = flags.object.split(2..=2)?;
    let word = |at: usize| words.rest.get(at).map_or("", String::as_str);
    let (slot, pattern) = (word(0), json::parse(word(1)).map_err(Failure::Usage)?);
    let object = flags.open(&words).await?;
    let (mc, path) = (object.mc.clone(), format!("{}.data.{slot}", words.name));
    let removed = async { mc.remove_so_items(&path, pattern).await.map(f64::from) };
    finish(object, slot, removed).await
}

/// Prints the result of an operation, which is a number and so also JSON.
async fn finish(
    mut object: Object,
    slot: &str,
    operation: impl Future<Output = Result<f64, Error>>,
) -> Result<(), Failure> {
    let result = object.meanwhile(operation).await?;
    object.close().await?;
    match result {
        Ok(number) => say(&json::show(&Value::from(number)).to_string()),
        Err(error) if error.code() == Some(UNDECIDED) => Err(super::undecided(slot)),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn presence(flags: &Presence) -> Result<(), Failure> {
    let words = flags.object.split(0..=1)?;
    let state = words.rest.first().map(|text| json::parse(text));
    let state = state.transpose().map_err(Failure::Usage)?;
    let mut object = Object::open(&words.urls, words.name, &flags.object.connect, SOON).await?;
    let (mc, is_json) = (object.mc.clone(), flags.object.connect.json);
    let until = flags.duration.map(|it| tokio::time::Instant::now() + it);
    let stays = flags.watch || state.is_some() || until.is_some();
    let print = async {
        let mut presence = mc.so_presence(words.name).await?;
        if let Some(state) = state {
            mc.set_so_presence(words.name, state).await?;
        }
        let mut known = BTreeMap::new();
        print_changes(&mut known, presence.members(), is_json)?;
        if stays {
            loop {
                print_changes(&mut known, presence.changed().await?, is_json)?;
            }
        }
        Ok(())
    };
    let done = tokio::select! {
        done = object.meanwhile(print) => done.flatten(),
        () = sleep_until(until) => Ok(()),
        interrupted = exit::interrupted() => interrupted,
    };
    object.close().await?;
    done
}

fn print_changes(
    known: &mut BTreeMap<String, Member>,
    members: Vec<Member>,
    is_json: bool,
) -> Result<(), Failure> {
    let members = members.into_iter().map(|it| (it.id.clone(), it));
    let mut before = std::mem::replace(known, members.collect());
    for member in known.values() {
        match before.remove(&member.id) {
            None => say(&line("present", member, is_json))?,
            Some(earlier) if earlier != *member => say(&line("changed", member, is_json))?,
            Some(_) => {}
        }
    }
    (before.values()).try_for_each(|member| say(&line("left", member, is_json)))
}

fn line(code: &str, member: &Member, is_json: bool) -> String {
    let (id, state) = (&member.id, json::show(&member.state));
    let (identity, by) = (json!(member.identity), &member.by);
    match is_json {
        true => json!({ "code": code, "id": id, "identity": identity, "by": by, "state": state })
            .to_string(),
        false => format!("{code} {id} {identity} {state}"),
    }
}
