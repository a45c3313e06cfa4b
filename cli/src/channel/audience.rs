//! `selvage channel audience`: the viewers of broadcasts.

use std::time::Duration;

use api::input::{BroadcastId, BroadcastsQuery, Choice, Format, FormatQuery, PageQuery, Text};
use api::response::{Broadcast, BroadcastSamples};
use api::routes::{GetBroadcast, ListBroadcasts};
use api::{ApiCall, Route as _};

use crate::broadcast;
use crate::columns::{table, text};
use crate::inspect::cells;
use crate::operate::{Admin, Listed};
use cli_exit::{self as exit, Failure};

/// How long the server may take for a CSV file.
const CSV_TIMEOUT: Duration = Duration::from_secs(10);

/// Show the peak, the hours watched and the viewers over time of broadcasts.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
    Jobs, scripts, previews and players of a recording are not counted. Viewers behind a cache are counted only with http.cdn. \
    Time with a fallback counts as off air.")]
pub(crate) struct Flags {
    /// Channel, such as main, or stream, such as live/a. Without one, the broadcasts of all streams are listed.
    #[arg(value_name = "CHANNEL", value_parser = broadcast::stream_path)]
    stream: Option<String>,
    /// Show one broadcast by protocol, by quality and over time: an ID from the list, or latest.
    #[arg(long, value_name = "ID", value_parser = broadcast::id)]
    broadcast: Option<BroadcastId>,
    /// Print CSV for spreadsheets.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    admin: Admin,
}

/// Prints the audience of one stream, or of all.
pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let Flags {
        stream,
        broadcast,
        csv,
        admin,
    } = flags;
    let stream = stream.as_deref();
    let format = || FormatQuery {
        format: csv.then_some(Choice(Format::Csv)),
    };
    if let Some(id) = *broadcast {
        let why =
            "--broadcast needs a channel, as in: selvage channel audience main --broadcast latest";
        let stream = stream.ok_or_else(|| Failure::Usage(why.to_owned()))?;
        let route = GetBroadcast {
            id,
            query: (stream.into(), format()),
        };
        if *csv {
            return print_csv(route.call(), admin).await;
        }
        let broadcast = admin.ask(route).await?;
        return admin.print(&broadcast.json, &details(&broadcast));
    }
    let route = |page| {
        let stream = stream.map(Text::from);
        ListBroadcasts {
            query: (BroadcastsQuery { stream }, format(), page),
        }
    };
    if *csv {
        return print_csv(route(PageQuery::default()).call(), admin).await;
    }
    let all = admin.all_pages(
        |after| route(PageQuery::longest(after)),
        "broadcasts",
        |it| Listed::new(it.broadcasts, it.paging.next, Vec::new()),
    );
    let all = all.await?.items;
    let shown = totals(all.iter().map(|it| &it.typed));
    admin.print(&serde_json::json!({ "broadcasts": all }), &shown)
}

async fn print_csv(call: ApiCall, admin: &Admin) -> Result<(), Failure> {
    let reply = admin.call(CSV_TIMEOUT, call).await?;
    let table = reply.success().map_err(Failure::Unhealthy)?;
    exit::print(&String::from_utf8_lossy(table))
}

fn totals<'a>(broadcasts: impl IntoIterator<Item = &'a Broadcast>) -> String {
    let mut rows = vec![cells([
        "STREAM", "ID", "BEGAN", "TIME", "STATE", "PEAK", "AVERAGE", "HOURS",
    ])];
    rows.extend(broadcasts.into_iter().map(|it| {
        let (hours, minutes) = (it.seconds / 3_600, it.seconds / 60 % 60);
        let state = if it.live { "live" } else { "ended" };
        vec![
            text(&it.stream),
            it.id.to_string(),
            date(it.began),
            format!("{hours}:{minutes:02}:{:02}", it.seconds % 60),
            state.to_owned(),
            it.peak.to_string(),
            format!("{:.1}", it.average),
            format!("{:.2}", it.hours_watched),
        ]
    }));
    table(&rows)
}

fn details(
    BroadcastSamples {
        broadcast,
        samples,
        playback,
        ..
    }: &BroadcastSamples,
) -> String {
    let mut tables = vec![totals([broadcast])];
    for (shares, head) in [
        (&broadcast.by_protocol, "PROTOCOL"),
        (&broadcast.by_quality, "QUALITY"),
    ] {
        let mut rows = vec![cells([head, "PEAK", "HOURS"])];
        for (name, it) in &shares.0 {
            let hours = format!("{:.2}", it.hours_watched);
            rows.push(vec![text(name), it.peak.to_string(), hours]);
        }
        tables.extend((rows.len() > 1).then(|| table(&rows)));
    }
    tables.extend(playback.as_ref().map(|it| {
        let startup = it.startup_seconds.map(|it| format!("{it:.1} s"));
        let figures = vec![
            format!("{:.1}", it.stalls_per_hour),
            format!("{:.1} %", it.stalled_percent),
            startup.unwrap_or_else(|| "-".to_owned()),
        ];
        table(&[cells(["STALLS PER HOUR", "STALLED", "START"]), figures])
    }));
    let mut rows = vec![cells(["FROM", "VIEWERS", "PEAK"])];
    for it in samples {
        let viewers = format!("{:.1}", it.viewers);
        rows.push(vec![date(it.at), viewers, it.peak.to_string()]);
    }
    tables.push(table(&rows));
    tables.join("\n")
}

fn date(seconds: u64) -> String {
    model::date::rfc3339(Duration::from_secs(seconds)).replace(".000Z", "Z")
}
