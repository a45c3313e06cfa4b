//! `selvage streams`, `clients` and `nodes`: the whole cluster, as the admin API of any node shows it.

use std::process::ExitCode;

use http::Method;
use model::url;
use serde_json::Value;

use crate::columns::{table, text};
use crate::json::items;
use crate::operate::Admin;
use crate::progress::clock;
use cli_exit::{self as exit, Failure};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    pub(crate) admin: Admin,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Clients {
    /// Only the clients of this stream, such as live/a.
    stream: Option<String>,
    #[command(flatten)]
    flags: Flags,
}

/// Runs `selvage streams`.
pub(crate) fn streams(flags: &Flags) -> ExitCode {
    exit::run(async {
        let all = flags.admin.all_pages("streams", "limit=1000").await?;
        let mut rows = vec![cells([
            "STREAM", "TIME", "VIDEO", "AUDIO", "KBIT/S", "VIEWERS", "EDGE",
        ])];
        let mut notes = String::new();
        for it in items(&all["streams"]) {
            let (video, name) = (&it["video"], text(&it["name"]));
            let picture = match video["width"].is_null() {
                true => text(&video["codec"]),
                false => format!(
                    "{} {}x{}",
                    text(&video["codec"]),
                    video["width"],
                    video["height"]
                ),
            };
            for warning in items(&it["warnings"]) {
                notes += &format!("{name}: {}\n", text(&warning["message"]));
            }
            let others = items(&it["problems"]).filter(|it| it["subject"]["kind"] != "stream");
            for problem in others {
                notes += &format!(
                    "{name}: {}: {}\n",
                    text(&problem["code"]),
                    text(&problem["cause"])
                );
            }
            let kbits = text(&it["bitrate"].as_u64().map(|bits| bits / 1_000).into());
            let audio = text(&it["audio"]["codec"]);
            rows.push(vec![
                name,
                time(it),
                picture,
                audio,
                kbits,
                text(&it["viewers"]),
                text(&it["edge"]),
            ]);
        }
        flags.print(&all, &(table(&rows) + &notes))
    })
}

/// Runs `selvage clients`.
pub(crate) fn clients(Clients { stream, flags }: &Clients) -> ExitCode {
    exit::run(async {
        let filter = stream
            .as_ref()
            .map(|it| format!("&stream={}", url::encode(it)));
        let query = format!("limit=1000{}", filter.unwrap_or_default());
        let all = flags.admin.all_pages("clients", &query).await?;
        let fields = ["id", "role", "stream", "address", "protocol", "key"];
        let mut rows = vec![cells([
            "ID", "ROLE", "STREAM", "ADDRESS", "PROTOCOL", "KEY", "TIME", "SUB",
        ])];
        let row = |it: &Value| {
            fields
                .iter()
                .map(|field| text(&it[field]))
                .chain([time(it), text(&it["sub"])])
                .collect()
        };
        rows.extend(items(&all["clients"]).map(row));
        flags.print(&all, &table(&rows))
    })
}

/// Runs `selvage nodes`.
pub(crate) fn nodes(flags: &Flags) -> ExitCode {
    exit::run(async {
        let all = flags.admin.api(Method::GET, "/nodes", None).await?;
        let mut rows = vec![cells([
            "NODE",
            "ROLE",
            "STATE",
            "PUBLISHERS",
            "VIEWERS",
            "VERSION",
        ])];
        for it in items(&all["origins"]).chain(items(&all["edges"])) {
            let role = it["role"]
                .as_str()
                .map_or_else(|| "edge".to_owned(), |role| format!("origin, {role}"));
            let state = match (it["up"] == true, it["draining"] == true) {
                (true, true) => "draining",
                (true, false) => "up",
                (false, _) => "no answer",
            };
            rows.push(vec![
                text(&it["name"]),
                role,
                state.to_owned(),
                text(&it["publishers"]),
                text(&it["viewers"]),
                text(&it["version"]),
            ]);
        }
        flags.print(&all, &table(&rows))
    })
}

impl Flags {
    pub(crate) fn print(&self, answer: &Value, table: &str) -> Result<(), Failure> {
        let silent = items(&answer["silent"])
            .map(|edge| format!("{} does not answer: its clients are missing\n", text(edge)));
        self.admin.print(
            answer,
            &silent.fold(table.to_owned(), |all, line| all + &line),
        )
    }
}

pub(crate) fn cells<const N: usize>(texts: [&str; N]) -> Vec<String> {
    texts.map(str::to_owned).into()
}

fn time(it: &Value) -> String {
    let seconds = it["seconds"].as_u64();
    seconds.map_or_else(|| "-".to_owned(), |it| clock(model::MediaTime(it * 1_000)))
}
