//! `selvage restore`: makes the data folder of a server, or of the first origin of a new cluster, from a backup.
//!
//! Files wait in hidden folders until the whole backup is verified. No origin starts with the folder before the last step.

mod folders;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use archive::{Item, Name, Omissions, Seal};
use bytes::Bytes;
use indicatif::{HumanBytes, ProgressBar};
use node::config::Secret;
use origin::backup::State;
use serde_json::json;

use self::folders::Folders;
use crate::backup::labelled;
use crate::backup::seal::Key;
use crate::backup::stored::{self, Bases, Stored};
use crate::columns::{optional, text};
use crate::operate::{self, Setting};
use crate::serve::{DATA, TOKEN};
use cli_exit::{self as exit, Failure};

/// Make the data folder of a server, or of the first origin of a new cluster, from a backup.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Flags {
    /// A file or s3://BUCKET/KEY. A folder or s3://BUCKET/PREFIX/ stands for its newest backup.
    from: String,
    /// The data folder for selvage serve.
    #[arg(long, value_name = "DIR", default_value = DATA)]
    data: PathBuf,
    /// Make the data folder of an origin instead. Other origins join it with empty folders.
    #[arg(long, value_name = "DIR", conflicts_with = "data")]
    origin_data: Option<PathBuf>,
    /// The folder for recordings, if record.folder is set.
    #[arg(long, value_name = "DIR", conflicts_with = "no_media")]
    recordings: Option<PathBuf>,
    /// File with the admin token that the server had when the backup was made [default: admin.token in the folder of --data, or
    /// the token of a node on this machine].
    #[arg(
        long,
        value_name = "FILE",
        env = "SELVAGE_ADMIN__TOKEN_FILE",
        hide_env_values = true,
        value_parser = operate::optional::<String>
    )]
    token_file: Option<Setting<String>>,
    /// An earlier backup that this one needs, if it has another name or folder; may be repeated.
    #[arg(long, value_name = "BACKUP")]
    base: Vec<String>,
    /// Leave out the media of recordings.
    #[arg(long)]
    no_media: bool,
    /// Restore the rest even if segments or files are missing or damaged.
    #[arg(long)]
    partial: bool,
    /// Only verify the backup, with its media in earlier backups.
    #[arg(long, conflicts_with_all = ["data", "origin_data", "recordings", "partial"])]
    check: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

const HELP: &str = "\
No server needs to run. No data is replaced: the folder must be new or empty.
A bucket is reached with the AWS_ variables.
The restored server admits only operators until `selvage open`. Its restreams then stay paused until `selvage push start`.
A backup of one server can become a cluster, and the reverse.
Recordings that are newer than the backup are kept if the bucket or the folder `recordings` still has them.";

const PARTIAL: &str = "--partial restores the rest";

/// A backup that is being read.
struct Run<'a> {
    flags: &'a Flags,
    backup: &'a Stored,
    bases: Bases,
    /// `None` if the backup is only verified.
    folders: Option<Folders>,
    state: Vec<Bytes>,
    /// `None` if the backup is not sealed.
    key: Option<Key>,
    /// The admin token for the restored server.
    token: Option<Bytes>,
    segments: u64,
    files: u64,
    /// The file of which a part is missing. Its other parts are left out.
    broken_file: Option<String>,
    missing: Omissions,
}

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(async {
        tokio::select! {
            // Signals are caught from before the folders exist, so that they are removed.
            biased;
            interrupted = exit::interrupted() => {
                interrupted.and(Err(Failure::Ended("nothing is restored".to_owned())))
            }
            done = Box::pin(run(flags)) => done,
        }
    })
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    let backup = Stored::find(&flags.from).await?;
    let unsealed = backup
        .manifest
        .seal
        .as_ref()
        .map(|seal| unseal(flags, &backup, seal));
    let (key, token) = unsealed.transpose()?.unzip();
    let bases = match flags.no_media {
        true => Bases::default(),
        false => Bases::find(&backup, &flags.base).await?,
    };
    let missing = backup.manifest.missing.clone();
    if !flags.partial {
        if let Some(why) = bases.absent.first() {
            let hint = format!("--base names its file, and {PARTIAL}");
            return Err(backup.location.unusable(format!("{why}; {hint}")));
        }
        if missing.count > 0 {
            let (count, first) = (missing.count, optional(missing.first.first()));
            return Err(backup.location.unusable(format!(
                "the backup is incomplete: {count} of its recordings, segments or files could not be read, such as {first}; {PARTIAL}"
            )));
        }
    }
    let folders = match (flags.check, &flags.origin_data) {
        (true, _) => None,
        (false, Some(data)) => Some(Folders::of_origin(data, flags.recordings.as_deref())?),
        (false, None) => Some(Folders::of_server(
            &flags.data,
            flags.recordings.as_deref(),
        )?),
    };
    let mut run = Run {
        flags,
        backup: &backup,
        bases,
        folders,
        state: Vec::new(),
        key,
        token: token.map(|token| token.expose().to_owned().into()),
        segments: 0,
        files: 0,
        broken_file: None,
        missing,
    };
    let (progress, mut bytes) = (ProgressBar::new_spinner(), 0_u64);
    for part in &backup.manifest.index {
        for item in backup.items(part).await? {
            bytes = bytes.saturating_add(item.extent.bytes);
            run.take(item).await?;
            progress.set_message(HumanBytes(bytes).to_string());
            // Files are read without waiting, so this lets a signal through.
            tokio::task::yield_now().await;
        }
    }
    progress.finish_and_clear();
    run.finish()
}

/// Finds the token that has sealed a backup.
fn unseal(flags: &Flags, backup: &Stored, seal: &Seal) -> Result<(Key, Secret), Failure> {
    let given = operate::path_of("--token-file", flags.token_file.as_ref());
    let tokens = match given.map_err(Failure::Usage)? {
        Some(path) => {
            let token = node::admin::token(&path);
            vec![token.map_err(|why| Failure::Usage(node::process::chain(&why)))?]
        }
        None => {
            let own = node::admin::token(&flags.data.join(TOKEN)).ok();
            own.into_iter().chain(operate::default_tokens()).collect()
        }
    };
    let mut tokens = tokens.into_iter();
    let found = tokens.find_map(|token| Some((Key::of(seal, &token)?, token)));
    found.ok_or_else(|| {
        let date = stored::date(backup.manifest.time);
        backup.location.unusable(format!(
            "it is encrypted with the admin token that the server had at {date}: give --token-file a file with that token"
        ))
    })
}

impl Run<'_> {
    async fn take(&mut self, item: Item) -> Result<(), Failure> {
        match &item.name {
            Name::Token => self.token = Some(self.content(&item).await?),
            Name::State(_) => {
                let part = self.content(&item).await?;
                self.state.push(part);
            }
            Name::Segment(..) if self.flags.no_media => {}
            Name::Segment(key, segment) => {
                let read = self.content(&item).await.and_then(|file| {
                    let checked = api::recordings::check_segment(segment, &file);
                    let invalid = |_| self.backup.location.unusable("its file is invalid");
                    checked.map(|()| file).map_err(invalid)
                });
                if let Some(file) = self.tolerate(read, || stored::describe(key, segment))? {
                    self.segments += 1;
                    if let Some(folders) = &mut self.folders {
                        let path = Path::new(&key.to_string()).join(segment.to_string());
                        folders.recordings.write(&path, &file, true)?;
                    }
                }
            }
            Name::File { path, .. } if self.broken_file.as_ref() == Some(path) => {}
            Name::File { part, path } => {
                let read = self.content(&item).await;
                let data = self.tolerate(read, || format!("file {path}"))?;
                match (&data, part) {
                    (Some(_), 0) => self.files += 1,
                    (None, 1..) => self.files = self.files.saturating_sub(1),
                    (Some(_), 1..) | (None, 0) => {}
                }
                self.broken_file = data.is_none().then(|| path.clone());
                match (&mut self.folders, data) {
                    (Some(folders), Some(data)) => {
                        folders.apps.write(path.as_ref(), &data, *part == 0)?;
                    }
                    (Some(folders), None) => folders.apps.discard(path.as_ref())?,
                    (None, _) => {}
                }
            }
        }
        Ok(())
    }

    async fn content(&self, Item { name, extent }: &Item) -> Result<Bytes, Failure> {
        let own = Some(self.backup).filter(|it| it.manifest.id == extent.archive);
        let archive = own.or_else(|| self.bases.found.get(&extent.archive));
        let absent = || self.backup.location.unusable("it is in an earlier backup");
        let content = archive.ok_or_else(absent)?.content(extent).await?;
        let Some(key) = self.key.as_ref().filter(|_| name.is_secret()) else {
            return Ok(content);
        };
        let changed = || {
            self.backup
                .location
                .unusable("an encrypted entry was changed")
        };
        key.open(name, &content)
            .map(Bytes::from)
            .ok_or_else(changed)
    }

    /// With `--partial`, notes what cannot be read instead of failing.
    fn tolerate(
        &mut self,
        read: Result<Bytes, Failure>,
        what: impl FnOnce() -> String,
    ) -> Result<Option<Bytes>, Failure> {
        match read {
            Err(why) if stored::is_lasting(&why) => {
                let why = format!("{}: {}", what(), exit::message(&why));
                if !self.flags.partial {
                    let why = text(&why);
                    return Err(Failure::Unhealthy(format!("{why}; {PARTIAL}")));
                }
                self.missing.push(why);
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    fn finish(self) -> Result<(), Failure> {
        let Stored {
            location, manifest, ..
        } = self.backup;
        let state = State::read(self.state).ok_or_else(|| {
            let version = text(&manifest.version);
            location.unusable(format!(
                "this release cannot read its state, which is from release {version}"
            ))
        })?;
        let mut warnings = self.bases.absent;
        let unanswered =
            |origin| format!("{origin} did not answer, so the backup may lack its files");
        warnings.extend(manifest.silent.iter().map(unanswered));
        let data = self
            .folders
            .as_ref()
            .map(|it| it.data().display().to_string());
        if let Some(folders) = self.folders {
            warnings.extend(folders.commit(state, self.token.as_deref())?);
        }
        let has_media = manifest.has_media && !self.flags.no_media;
        let answer = json!({
            "backup": location.to_string(),
            "time": manifest.time,
            "version": manifest.version,
            "data": data,
            "media": has_media,
            "segments": self.segments,
            "files": self.files,
            "complete": self.missing.count == 0 && manifest.silent.is_empty(),
            "missing": self.missing.first,
            "warnings": warnings,
        });
        let media = match has_media {
            true => format!("with {} segments", self.segments),
            false => "without media".to_owned(),
        };
        let what = format!("{location} of {}, {media}", stored::date(manifest.time));
        let mut lines = match data {
            Some(data) => format!(
                "restored {what}, to {data}\nStart the server with its configuration file. It admits only operators until you run `selvage open`.\n"
            ),
            None => format!("verified {what}\n"),
        };
        lines += &labelled("warning", &warnings);
        lines += &labelled("missing", &self.missing.first);
        exit::print_as(self.flags.json, &answer, &lines)
    }
}
