//! `selvage doctor`: the problems of the cluster, with the exit codes of a monitoring plugin.

use std::process::ExitCode;

use http::Method;
use model::{MediaTime, url};
use serde_json::Value;

use crate::columns::text;
use crate::json::items;
use crate::operate::Admin;
use crate::progress::clock;
use cli_exit::{self as exit, Failure};

/// List what is wrong now, with causes and remedies.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Flags {
    /// Only the problems of this stream, such as live/a, and of its recording and its jobs. A channel's name stands for its stream.
    #[arg(value_parser = stream_of)]
    stream: Option<String>,
    #[command(flatten)]
    admin: Admin,
}

const HELP: &str = "Exit codes, as Nagios and Icinga expect them:
  0   all is well
  1   there are warnings
  2   there are critical problems, or the arguments are wrong
  3   unknown: the server does not answer or refuses the token, a node does not report, or STREAM is not live";

const UNKNOWN: u8 = 3;

#[expect(clippy::unnecessary_wraps, reason = "clap requires a result")]
fn stream_of(text: &str) -> Result<String, std::convert::Infallible> {
    let channel = text.parse::<api::channels::ChannelName>();
    Ok(channel.map_or_else(|_| text.to_owned(), |it| it.path()))
}

/// Runs `selvage doctor`.
pub(crate) fn main(flags: &Flags) -> ExitCode {
    let mut code = UNKNOWN;
    let printed = exit::run(async {
        let answer = ask(flags).await?;
        code = match answer["status"].as_str() {
            Some("ok") => 0,
            Some("warning") => 1,
            Some("critical") => 2,
            Some(_) | None => UNKNOWN,
        };
        flags.admin.print(
            &answer,
            &describe(&answer, node::clock::since_1970().as_secs()),
        )
    });
    ExitCode::from(if printed == ExitCode::SUCCESS {
        code
    } else {
        UNKNOWN
    })
}

async fn ask(flags: &Flags) -> Result<Value, Failure> {
    let filter = flags
        .stream
        .as_ref()
        .map(|it| format!("&stream={}", url::encode(it)));
    let target = format!("/problems?limit=1000{}", filter.unwrap_or_default());
    let answer = flags.admin.api(Method::GET, &target, None).await?;
    if let Some(stream) = flags.stream.as_ref().filter(|_| answer["status"] == "ok") {
        // A stream that nobody publishes has no problems either.
        flags
            .admin
            .api(
                Method::GET,
                &format!("/streams/{}", url::encode(stream)),
                None,
            )
            .await?;
    }
    Ok(answer)
}

/// The first line is the verdict, which monitoring systems show.
fn describe(answer: &Value, now: u64) -> String {
    let counts = format!(
        "{} critical, {} warning",
        answer["critical"], answer["warning"]
    );
    let draining = Vec::from_iter(items(&answer["draining"]).map(text)).join(", ");
    let mut lines = vec![match answer["status"].as_str() {
        Some("ok") if draining.is_empty() => "OK: all is well".to_owned(),
        Some("ok") => "OK: no warnings".to_owned(),
        Some("warning") => format!("WARNING: {counts}"),
        Some("critical") => format!("CRITICAL: {counts}"),
        Some(_) | None => "UNKNOWN: not every node reports".to_owned(),
    }];
    if !draining.is_empty() {
        lines[0].extend(["; draining: ", &draining]);
    }
    for it in items(&answer["problems"]) {
        let subject = &it["subject"];
        let stream = Some(&subject["stream"]).filter(|it| !it.is_null() && **it != subject["name"]);
        let stream = stream
            .map(|it| format!(" of {}", text(it)))
            .unwrap_or_default();
        let lasted = clock(MediaTime(
            now.saturating_sub(it["since"].as_u64().unwrap_or(now)) * 1_000,
        ));
        let [severity, code, kind, name] = [
            &it["severity"],
            &it["code"],
            &subject["kind"],
            &subject["name"],
        ]
        .map(text);
        lines.push(format!(
            "\n{severity} {code}: {kind} {name}{stream}, for {lasted}"
        ));
        lines.extend([&it["cause"], &it["remedy"]].map(|it| format!("  {}", text(it))));
    }
    if !answer["next"].is_null() {
        lines.push(format!(
            "\nThese are the most severe of {} problems.",
            answer["total"]
        ));
    }
    let unreported: Vec<_> = items(&answer["unreported"])
        .map(text)
        .map(|name| {
            if name.is_empty() {
                "an origin that has never run".to_owned()
            } else {
                name
            }
        })
        .collect();
    if !unreported.is_empty() {
        lines.push(format!(
            "\nNo report from: {}. They do not answer.",
            unreported.join(", ")
        ));
    }
    lines.join("\n") + "\n"
}
