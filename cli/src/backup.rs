//! `selvage backup`: writes an archive of a running server or cluster, through the admin API.
//!
//! Copying media may take hours, and the state must fit the media. So a backup copies the stored segments first, then takes
//! the state, and then lists the recordings again to add what is new. The index follows the second listing.

mod extents;
mod files;
pub(crate) mod location;
mod media;
mod output;
mod page;
pub(crate) mod seal;
mod source;
pub(crate) mod stored;

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::process::ExitCode;

use api::input::StateQuery;
use api::response::Snapshot;
use api::routes::{GetState, TakeSnapshot};
use archive::{Base, Id, Manifest, Name, Omissions};
use node::config::Secret;
use serde_json::{Value, json};

use self::extents::Extents;
use self::location::Location;
use self::media::Media;
use self::output::Output;
use self::source::Source;
use self::stored::{Bases, Stored};
use crate::columns::text;
use crate::operate::Admin;
use cli_exit::{self as exit, Failure};

/// Write an archive of a running server or cluster: keys, objects, job rules, applications and recordings.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Flags {
    /// A new file, s3://BUCKET/KEY, or - for standard output. In a folder or s3://BUCKET/PREFIX/, the file is named
    /// after the current time, and the newest backup there is used as --base.
    to: String,
    /// Leave out the media of recordings.
    #[arg(long, conflicts_with_all = ["base", "full"])]
    no_media: bool,
    /// An earlier backup. Its media is not copied again, so a restore needs it, too.
    #[arg(long, value_name = "BACKUP")]
    base: Option<String>,
    /// Copy all media, even if the folder has an earlier backup.
    #[arg(long, conflicts_with = "base")]
    full: bool,
    #[command(flatten)]
    admin: Admin,
}

const HELP: &str = "\
Everything but the media is encrypted with the admin token, so keep that token: a restore needs it. A bucket is reached with the AWS_ variables.
If media or a file is missing, or an origin does not answer, the archive has all the rest, and the exit code is 1.
The backup has every change and every frame that was stored before the command began, but no events and no logs of scripts.
A failed backup leaves no archive. In a bucket, add a lifecycle rule for incomplete multipart uploads.
An archive in a bucket has at most 1.7 TB.";

/// What a backup has found so far.
#[derive(Default)]
struct Report {
    /// The secret that seals the backup of a node without an admin token.
    new_token: Option<Secret>,
    recordings: u64,
    segments: u64,
    /// Segments that an earlier archive has.
    reused: u64,
    files: u64,
    missing: Omissions,
    /// Media that the server lacks, and that the backup has from its base.
    only_in_base: Omissions,
    silent: BTreeSet<String>,
    warnings: BTreeSet<String>,
}

/// A backup that is being made.
struct Run<'a> {
    source: Source<'a>,
    output: Output,
    report: Report,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(Box::pin(run(flags)))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let to = (flags.to != "-").then(|| Location::parse(&flags.to));
    let (folder, to) = match to.transpose()? {
        Some(folder) if folder.is_folder() => {
            folder.create_folder()?;
            let to = folder.new_backup();
            (Some(folder), Some(to))
        }
        to => (None, to),
    };
    let source = Source::connect(&flags.admin).await?;
    let (token, new_token) = match flags.admin.accepted_token() {
        Some(token) => (token.clone(), None),
        None => {
            let token = Secret::new(node::admin::new_key().map_err(Failure::Unhealthy)?);
            (token.clone(), Some(token))
        }
    };
    let id = Id(RandomState::new().hash_one(()));
    let mut interrupted = std::pin::pin!(async {
        let failed = exit::interrupted().await.err();
        failed.unwrap_or_else(|| Failure::Ended("the backup is not written".to_owned()))
    });
    // Signals are caught from before the file exists, so that it is removed.
    let output = tokio::select! {
        biased;
        failure = &mut interrupted => return Err(failure),
        output = Output::create(to.as_ref(), id, &token) => output?,
    };
    let mut run = Run {
        source,
        output,
        report: Report {
            new_token,
            ..Report::default()
        },
    };
    let written = tokio::select! {
        written = run.write(flags, folder.as_ref()) => written,
        failure = interrupted => Err(failure),
    };
    let (manifest, bytes) = match written {
        Ok(manifest) => (manifest, run.output.commit().await?),
        Err(failure) => {
            run.output.abort().await;
            return Err(failure);
        }
    };
    let name = to.as_ref().map_or_else(|| "-".into(), Location::to_string);
    let (answer, lines) = run.report.show(&name, &manifest, bytes);
    let printed = match to {
        Some(_) => flags.admin.print(&answer, &lines),
        None if flags.admin.json => writeln!(io::stderr(), "{answer}").map_err(Failure::Output),
        None => write!(io::stderr(), "{lines}").map_err(Failure::Output),
    };
    match run.report.flaw(&manifest) {
        None => printed,
        Some(why) => Err(Failure::Unhealthy(format!(
            "the backup is incomplete: {why}"
        ))),
    }
}

impl Run<'_> {
    /// Writes the whole archive. `folder` is where to look for a base.
    async fn write(
        &mut self,
        flags: &Flags,
        folder: Option<&Location>,
    ) -> Result<Manifest, Failure> {
        let (mut media, mut bases) = (Media::new(Extents::new(self.output.id())), Vec::new());
        if !flags.no_media {
            let base = match (&flags.base, folder.filter(|_| !flags.full)) {
                (Some(base), _) => Some(Stored::find(base).await?),
                (None, Some(folder)) => self.newest_with_media(folder).await?,
                (None, None) => None,
            };
            if let Some(base) = base {
                bases = self.reuse(base, &mut media).await?;
            }
            media.copy_stored(self).await?;
        }
        let snapshot = self.source.ask(TakeSnapshot {}).await?;
        let time = node::clock::since_1970().as_secs();
        self.copy_state(&snapshot).await?;
        if !flags.no_media {
            media.complete(self).await?;
        }
        files::copy(self, &snapshot.origins).await?;
        let mut manifest = Manifest {
            version: text(&snapshot.version),
            time,
            has_media: !flags.no_media,
            bases,
            missing: std::mem::take(&mut self.report.missing),
            silent: std::mem::take(&mut self.report.silent),
            ..Manifest::default()
        };
        self.output.finish(&mut manifest).await?;
        Ok(manifest)
    }

    async fn newest_with_media(&mut self, folder: &Location) -> Result<Option<Stored>, Failure> {
        for location in folder.backups().await?.into_iter().rev() {
            match Stored::open(location).await {
                Ok(stored) if stored.manifest.has_media => return Ok(Some(stored)),
                Ok(_) => {}
                Err(why) => self
                    .report
                    .warn(format!("not used as the base: {}", exit::message(&why))),
            }
        }
        Ok(None)
    }

    /// Notes the segments of a base, unless they are in an earlier archive that is gone. Returns the archives that have them.
    async fn reuse(&mut self, base: Stored, media: &mut Media) -> Result<Vec<Base>, Failure> {
        let earlier = Bases::find(&base, &[]).await?;
        for why in &earlier.absent {
            self.report
                .warn(format!("{why}; its media is copied again"));
        }
        let all: Vec<_> = earlier
            .found
            .values()
            .chain([&base])
            .map(Stored::as_base)
            .collect();
        media
            .extents
            .reuse(base, all.iter().map(|it| it.id).collect())
            .await?;
        Ok(all)
    }

    fn note_silent(&mut self, origins: &[String]) {
        for origin in origins {
            self.report.silent.insert(origin.clone());
            let lacking = "the newest segments and the files of applications that only it has are not backed up";
            self.report
                .warn(format!("{origin} does not answer: {lacking}"));
        }
    }

    async fn copy_state(&mut self, snapshot: &Snapshot) -> Result<(), Failure> {
        for part in 0.. {
            let (origin, id) = (snapshot.origin.as_str().into(), snapshot.id.as_str().into());
            let query = StateQuery { origin, id, part };
            let read = self.source.ask(GetState { query }).await?;
            self.output
                .add(Name::State(part.into()), &read.data.0)
                .await?;
            if read.last {
                break;
            }
        }
        Ok(())
    }
}

impl Report {
    fn warn(&mut self, warning: String) {
        if self.warnings.len() < Omissions::LISTED_MAX {
            self.warnings.insert(warning);
        }
    }

    /// Why the backup is not complete.
    fn flaw(&self, manifest: &Manifest) -> Option<String> {
        Some(match (manifest.missing.count, manifest.silent.first()) {
            (count @ 1.., _) => {
                format!("{count} of its recordings, segments or files cannot be read")
            }
            (0, Some(origin)) => format!("{} does not answer", text(origin)),
            (0, None) if self.only_in_base.count > 0 => {
                "the server lacks media of its catalog, which only earlier backups have".to_owned()
            }
            (0, None) => return None,
        })
    }

    /// As JSON, and for people.
    fn show(&self, name: &str, manifest: &Manifest, bytes: u64) -> (Value, String) {
        let bases: Vec<_> = manifest.bases.iter().map(|it| &it.name).collect();
        let new_token = self.new_token.as_ref().map(Secret::expose);
        let answer = json!({
            "backup": name,
            "new_token": new_token,
            "bytes": bytes,
            "time": manifest.time,
            "media": manifest.has_media,
            "recordings": self.recordings,
            "segments": self.segments,
            "reused_segments": self.reused,
            "files": self.files,
            "bases": bases,
            "complete": self.flaw(manifest).is_none(),
            "missing": manifest.missing.first,
            "only_in_base": self.only_in_base.first,
            "warnings": self.warnings,
        });
        let media = match manifest.has_media {
            true => format!(
                "{} recordings with {} segments, {} of them in earlier backups",
                self.recordings, self.segments, self.reused
            ),
            false => "without media".to_owned(),
        };
        let mut lines = format!("wrote {name}: {:.1} MB, {media}\n", bytes as f64 / 1e6);
        let keep = new_token.map_or("the admin token".to_owned(), |token| {
            format!("the token {token}")
        });
        lines += &format!(
            "keep: {keep}, on another disk. Without it, this backup cannot be restored.\n"
        );
        lines += &labelled("needs", bases);
        lines += &labelled("warning", &self.warnings);
        lines += &labelled("missing", &manifest.missing.first);
        lines += &labelled("only in earlier backups", &self.only_in_base.first);
        (answer, lines)
    }
}

/// A line for each text of a list.
pub(crate) fn labelled<'a>(label: &str, list: impl IntoIterator<Item = &'a String>) -> String {
    let lines = list
        .into_iter()
        .map(|it| format!("{label}: {}\n", text(it)));
    lines.collect()
}
