//! `selvage doctor`: the problems of the cluster, with the exit codes of a monitoring plugin.

use std::process::ExitCode;

use api::input::{PageQuery, ProblemsQuery, Text};
use api::response::{Health, ProblemPage};
use api::routes::{GetStream, ListProblems};
use model::MediaTime;

use crate::columns::text;
use crate::operate::{Admin, Answer};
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
fn stream_of(text: &str) -> Result<String, !> {
    let channel = text.parse::<api::channels::ChannelName>();
    Ok(channel.map_or_else(|_| text.to_owned(), |it| it.path()))
}

/// Runs `selvage doctor`.
pub(crate) fn main(flags: &Flags) -> ExitCode {
    let mut code = UNKNOWN;
    let printed = exit::run(async {
        let answer = ask(flags).await?;
        code = match answer.verdict.status.known() {
            Some(Health::Ok) => 0,
            Some(Health::Warning) => 1,
            Some(Health::Critical) => 2,
            Some(Health::Unknown) | None => UNKNOWN,
        };
        flags.admin.print(
            &answer.json,
            &describe(&answer, node::clock::since_1970().as_secs()),
        )
    });
    ExitCode::from(if printed == ExitCode::SUCCESS {
        code
    } else {
        UNKNOWN
    })
}

async fn ask(flags: &Flags) -> Result<Answer<ProblemPage>, Failure> {
    let stream = flags.stream.as_deref().map(Text::from);
    let query = (ProblemsQuery { stream }, PageQuery::longest(None));
    let answer = flags.admin.ask(ListProblems { query }).await?;
    if let (Some(stream), true) = (&flags.stream, answer.verdict.status == Health::Ok) {
        // A stream that nobody publishes has no problems either.
        let stream = stream.as_str().into();
        flags.admin.ask(GetStream { stream }).await?;
    }
    Ok(answer)
}

/// The first line is the verdict, which monitoring systems show.
fn describe(answer: &ProblemPage, now: u64) -> String {
    let counts = format!(
        "{} critical, {} warning",
        answer.verdict.critical, answer.verdict.warning
    );
    let away = [
        ("draining", &answer.verdict.draining),
        ("stopped", &answer.verdict.stopped),
    ];
    let away = away.into_iter().filter(|(_, names)| !names.is_empty());
    let away = away.map(|(state, names)| {
        let names = Vec::from_iter(names.iter().map(|it| text(it)));
        format!("; {state}: {}", names.join(", "))
    });
    let away: String = away.collect();
    let mut lines = vec![match answer.verdict.status.known() {
        Some(Health::Ok) if away.is_empty() => "OK: all is well".to_owned(),
        Some(Health::Ok) => "OK: no warnings".to_owned(),
        Some(Health::Warning) => format!("WARNING: {counts}"),
        Some(Health::Critical) => format!("CRITICAL: {counts}"),
        Some(Health::Unknown) | None => "UNKNOWN: not every node reports".to_owned(),
    }];
    lines[0].push_str(&away);
    for it in &answer.problems.0 {
        let subject = &it.subject;
        let stream = subject.stream.as_ref().filter(|it| **it != subject.name);
        let stream = stream
            .map(|it| format!(" of {}", text(it)))
            .unwrap_or_default();
        let lasted = clock(MediaTime(now.saturating_sub(it.since) * 1_000));
        let [severity, code, kind, name] =
            [it.severity.as_str(), &it.code, &subject.kind, &subject.name].map(text);
        lines.push(format!(
            "\n{severity} {code}: {kind} {name}{stream}, for {lasted}"
        ));
        lines.extend([&it.cause, &it.remedy].map(|it| format!("  {}", text(it))));
    }
    if answer.paging.next.is_some() {
        lines.push(format!(
            "\nThese are the most severe of {} problems.",
            answer.paging.total
        ));
    }
    let unreported: Vec<_> = answer
        .verdict
        .unreported
        .iter()
        .map(|it| text(it))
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
