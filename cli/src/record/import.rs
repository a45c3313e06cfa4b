//! `selvage record import`: makes a recording of a file.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use api::Route as _;
use api::input::{Choice, Position, PositionQuery};
use api::routes::StoreSegment;
use http::StatusCode;
use indicatif::ProgressBar;
use recording::{ImportQueue, Imported, Importer};
use serde_json::json;
use tempfile::NamedTempFile;

use crate::operate::Admin;
use crate::progress::{Progress, clock};
use crate::tags::Tags;
use cli_exit::Failure;

/// How long a part may take to be stored at two origins.
const PATIENCE: Duration = Duration::from_secs(30);

/// Imports an FLV file; `-` is standard input.
pub(super) async fn import(path: &Path, stream: &str, admin: &Admin) -> Result<(), Failure> {
    if path != Path::new("-") {
        return send(&mut Tags::open(path)?, stream, admin).await;
    }
    let file = spool().map_err(|source| {
        Failure::here("cannot keep standard input in a temporary file", source)
    })?;
    let name = file.path().display().to_string();
    let mut tags = Tags::open(file.path()).map_err(|mut failure| {
        if let Failure::Unusable { path, why } = &mut failure {
            "standard input".clone_into(path);
            *why = why.replace(&name, "FILE");
        }
        failure
    })?;
    send(&mut tags, stream, admin).await
}

/// Files are read twice.
fn spool() -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new()?;
    io::copy(&mut io::stdin().lock(), &mut file)?;
    Ok(file)
}

/// The duration that the recording will have. Timestamps do not tell it, because the importer closes their jumps.
fn recorded_ms(tags: &mut Tags) -> Result<u64, Failure> {
    let (mut importer, mut total) = (Importer::new(node::clock::now_ms()), 0);
    while let Some(tag) = tags.next()? {
        total += importer
            .push(tag)
            .map(|it| it.segment.duration_ms)
            .sum::<u64>();
    }
    Ok(total + importer.end().map_or(0, |it| it.segment.duration_ms))
}

async fn send(tags: &mut Tags, stream: &str, admin: &Admin) -> Result<(), Failure> {
    let duration = recorded_ms(tags)?;
    let reports = Progress::new(Instant::now(), false);
    while let Some(warning) = tags.next_warning() {
        reports.say(&warning);
    }
    drop(reports);
    tags.restart()?;

    // Its end is now: the next recording of this name follows it.
    let mut importer = Importer::new(node::clock::now_ms().saturating_sub(duration));
    let progress = ProgressBar::new(duration);
    let (mut queue, mut is_over) = (ImportQueue::default(), false);
    while !is_over {
        let parts: Vec<_> = match tags.next()? {
            Some(tag) => importer.push(tag).collect(),
            None => {
                is_over = true;
                importer.end().into_iter().collect()
            }
        };
        for segment in parts.into_iter().filter_map(|it| queue.push(it)) {
            progress.inc(segment.finished.segment.duration_ms);
            store(segment, stream, admin).await?;
        }
    }
    let nothing = || {
        Failure::Refused(format!(
            "{stream}: the file has nothing that can be recorded"
        ))
    };
    store(queue.end().ok_or_else(nothing)?, stream, admin).await?;
    progress.finish_and_clear();
    let answer = json!({"stream": stream, "seconds": duration / 1_000});
    let duration = clock(model::MediaTime(duration));
    admin.print(&answer, &format!("imported {stream}: {duration}\n"))
}

async fn store(segment: Imported, stream: &str, admin: &Admin) -> Result<(), Failure> {
    let position = match (segment.is_first, segment.is_last) {
        (true, true) => Position::Only,
        (true, false) => Position::First,
        (false, false) => Position::Middle,
        (false, true) => Position::Last,
    };
    let position = Some(Choice(position));
    let route = StoreSegment {
        name: segment.finished.segment.to_string(),
        query: (stream.into(), PositionQuery { position }),
        file: segment.finished.data.concat().into(),
    };
    let stored = admin.call(PATIENCE, route.call()).await?;
    let is_refused = segment.is_first && stored.status == StatusCode::CONFLICT.as_u16();
    stored.success().map(drop).map_err(|why| match is_refused {
        true => Failure::Refused(why),
        false => Failure::Unhealthy(why),
    })
}
