//! Copies the files that deployed applications have written.
//!
//! An instance writes at the origin that runs it, so several origins may have a file of one name. The newest counts.

use std::collections::BTreeMap;

use api::input::FileQuery;
use api::routes::GetApplicationFile;
use archive::{Item, Name};

use super::Run;
use super::source::Error;
use cli_exit::Failure;

pub(super) async fn copy(run: &mut Run<'_>, origins: &[String]) -> Result<(), Failure> {
    let mut newest = BTreeMap::new();
    for origin in origins {
        match run.source.files(origin).await {
            Ok(all) => {
                for file in all {
                    let found = (file.changed_ms, origin);
                    let known = newest.entry(file.path).or_insert(found);
                    *known = found.max(*known);
                }
            }
            Err(Error::Status(503, _)) => run.note_silent(std::slice::from_ref(origin)),
            Err(Error::Status(409, why)) => run.report.missing.push(format!("{origin}: {why}")),
            Err(error) => return Err(error.into()),
        }
    }
    for (path, (_, origin)) in &newest {
        let mut folders = path.match_indices('/').map(|(at, _)| &path[..at]);
        match folders.find(|it| newest.contains_key(*it)) {
            Some(file) => run
                .report
                .missing
                .push(format!("file {path}: {file} is a file at another origin")),
            None => copy_one(run, origin, path).await?,
        }
    }
    Ok(())
}

async fn copy_one(run: &mut Run<'_>, origin: &str, path: &str) -> Result<(), Failure> {
    let mut parts = Vec::new();
    for part in 0.. {
        let query = FileQuery {
            origin: origin.into(),
            path: path.into(),
            part,
        };
        let read = match run.source.ask(GetApplicationFile { query }).await {
            Ok(read) => read,
            // Its script has removed it.
            Err(Error::Status(404, _)) => return Ok(()),
            Err(Error::Status(_, why)) => {
                run.report.missing.push(format!("file {path}: {why}"));
                return Ok(());
            }
            Err(Error::Fatal(failure)) => return Err(failure),
        };
        let name = Name::File {
            part: part.into(),
            path: path.to_owned(),
        };
        let extent = run.output.append(&name, &read.data.0).await?;
        parts.push(Item { name, extent });
        if read.last {
            break;
        }
    }
    for item in &parts {
        run.output.list(item).await?;
    }
    run.report.files += 1;
    Ok(())
}
