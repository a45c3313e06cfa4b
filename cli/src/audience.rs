//! `selvage audience`: the viewers of broadcasts.

use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use model::url;
use serde_json::Value;

use crate::columns::{table, text};
use crate::inspect::cells;
use crate::json::items;
use crate::operate::Admin;
use cli_exit::{self as exit, Failure};

/// How long the server may take for a CSV file.
const CSV_TIMEOUT: Duration = Duration::from_secs(10);

/// Show the peak, the hours watched and the viewers over time of broadcasts.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Flags {
    /// Only the broadcasts of this stream, such as live/a.
    stream: Option<String>,
    #[command(flatten)]
    options: Options,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// Show one broadcast by protocol, by quality and over time: an ID from the list, or latest.
    #[arg(long, value_name = "ID", value_parser = broadcast_id)]
    broadcast: Option<String>,
    /// Print CSV for spreadsheets.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    admin: Admin,
}

fn broadcast_id(text: &str) -> Result<String, &'static str> {
    let is_id = text == "latest" || text.parse::<u64>().is_ok();
    let id = is_id.then(|| text.to_owned());
    id.ok_or("expected latest, or an ID from the list")
}

/// Runs `selvage audience`.
pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(run(flags.stream.as_deref(), &flags.options))
}

/// Prints the audience of one stream, or of all.
pub(crate) async fn run(stream: Option<&str>, options: &Options) -> Result<(), Failure> {
    let Options {
        broadcast,
        csv,
        admin,
    } = options;
    let filter = stream.map(|it| format!("stream={}", url::encode(it)));
    let target = match (broadcast, filter) {
        (Some(id), Some(filter)) => format!("/audience/{id}?{filter}"),
        (None, filter) => format!("/audience?{}", filter.unwrap_or_default()),
        (Some(_), None) => {
            let why =
                "--broadcast needs a stream, as in: selvage audience live/a --broadcast latest";
            return Err(Failure::Usage(why.to_owned()));
        }
    };
    if *csv {
        let target = format!("{target}&format=csv");
        let reply = admin.call(CSV_TIMEOUT, Method::GET, &target, Bytes::new());
        let reply = reply.await?;
        if reply.status != 200 {
            reply.value().map_err(Failure::Unhealthy)?;
        }
        return exit::print(&String::from_utf8_lossy(&reply.body));
    }
    if broadcast.is_some() {
        let broadcast = admin.api(Method::GET, &target, None).await?;
        return admin.print(&broadcast, &details(&broadcast));
    }
    let (mut all, mut after) = (Vec::new(), Some(String::new()));
    while let Some(position) = after {
        let target = format!("{target}&limit=1000&after={}", url::encode(&position));
        let page = admin.api(Method::GET, &target, None).await?;
        all.extend(items(&page["broadcasts"]).cloned());
        after = page["next"].as_str().map(str::to_owned);
    }
    let shown = totals(&all);
    admin.print(&serde_json::json!({ "broadcasts": all }), &shown)
}

fn totals(broadcasts: &[Value]) -> String {
    let mut rows = vec![cells([
        "STREAM", "ID", "BEGAN", "TIME", "STATE", "PEAK", "AVERAGE", "HOURS",
    ])];
    rows.extend(broadcasts.iter().map(|it| {
        let seconds = it["seconds"].as_u64().unwrap_or_default();
        let state = if it["live"] == true { "live" } else { "ended" };
        vec![
            text(&it["stream"]),
            text(&it["id"]),
            date(&it["began"]),
            format!(
                "{}:{:02}:{:02}",
                seconds / 3_600,
                seconds / 60 % 60,
                seconds % 60
            ),
            state.to_owned(),
            text(&it["peak"]),
            decimal(&it["average"], 1),
            decimal(&it["hours_watched"], 2),
        ]
    }));
    table(&rows)
}

fn details(broadcast: &Value) -> String {
    let mut tables = vec![totals(std::slice::from_ref(broadcast))];
    for (field, head) in [("by_protocol", "PROTOCOL"), ("by_quality", "QUALITY")] {
        let mut rows = vec![cells([head, "PEAK", "HOURS"])];
        for (name, it) in broadcast[field].as_object().into_iter().flatten() {
            let name = text(&name.as_str().into());
            rows.push(vec![
                name,
                text(&it["peak"]),
                decimal(&it["hours_watched"], 2),
            ]);
        }
        tables.extend((rows.len() > 1).then(|| table(&rows)));
    }
    let mut rows = vec![cells(["FROM", "VIEWERS", "PEAK"])];
    let row = |it: &Value| {
        vec![
            date(&it["at"]),
            decimal(&it["viewers"], 1),
            text(&it["peak"]),
        ]
    };
    rows.extend(items(&broadcast["samples"]).map(row));
    tables.push(table(&rows));
    tables.join("\n")
}

fn date(seconds: &Value) -> String {
    let time = Duration::from_secs(seconds.as_u64().unwrap_or_default());
    model::date::rfc3339(time).replace(".000Z", "Z")
}

fn decimal(value: &Value, digits: usize) -> String {
    format!("{:.digits$}", value.as_f64().unwrap_or_default())
}
