//! `selvage record export`: makes a file of a recording, or several if MP4 needs them.

use std::fs::Permissions;
use std::io::{BufWriter, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::Route as _;
use api::input::{BroadcastId, Number, PartQuery};
use api::response::Segments;
use api::routes::{GetSegment, ListBroadcastSegments, ListSegments};
use bytes::BytesMut;
use indicatif::ProgressBar;
use recording::sessions::Clip;
use recording::{Content, Entry, Exporter, File, Format, Segment, Timeline};
use serde_json::json;
use tempfile::NamedTempFile;

use crate::operate::{Admin, Answer};
use crate::progress::clock;
use cli_exit::{self as exit, Failure};

/// How long a part may take to arrive.
const PATIENCE: Duration = Duration::from_secs(30);

/// The part of a recording that is exported.
pub(super) struct Part {
    pub(super) broadcast: Option<BroadcastId>,
    /// Its times count from the beginning of the broadcast, if there is one.
    pub(super) clip: Option<Clip>,
}

/// Exports a recording. The files have their names only when all are whole.
pub(super) async fn export(
    stream: &str,
    part: &Part,
    path: &Path,
    admin: &Admin,
) -> Result<(), Failure> {
    let format = match path.extension().and_then(|it| it.to_str()) {
        Some("mp4") => Format::Mp4,
        Some("flv") => Format::Flv,
        Some(_) | None => {
            let why = "the name of the file must end with .mp4 or .flv";
            return Err(Failure::Usage(format!("{}: {why}", path.display())));
        }
    };
    // Reading a long recording takes a while, so a name that cannot be used is refused before.
    drop(create(path)?);
    let source = Source {
        stream,
        part,
        admin,
        format,
    };
    let exported = tokio::select! {
        exported = source.write_all(path) => exported?,
        interrupted = exit::interrupted() => {
            interrupted?;
            return Err(Failure::Ended("the file is not written".to_owned()));
        }
    };
    let files: Vec<_> = exported
        .paths
        .iter()
        .map(|it| it.to_string_lossy())
        .collect();
    let answer = json!({
        "stream": stream,
        "files": files,
        "seconds": exported.duration_ms / 1_000,
        "recording": exported.is_growing,
        "lost_segments": exported.missing,
        "missing": exported.loss,
    });
    admin.print(
        &answer,
        &format!("exported {stream}: {}\n", exported.text()),
    )?;
    match (exported.missing, exported.loss) {
        (0, None) => Ok(()),
        (0, Some(loss)) => Err(Failure::Unhealthy(format!(
            "the export may be incomplete: no store has {loss}"
        ))),
        (lost, _) => Err(Failure::Unhealthy(format!(
            "the recording is damaged: the export lacks {lost} of its segments, which no origin has whole"
        ))),
    }
}

/// The result of an export.
struct Exported {
    paths: Vec<PathBuf>,
    duration_ms: u64,
    is_growing: bool,
    /// Segments that no origin has.
    missing: usize,
    /// Describes the media that the catalog knows and no store has.
    loss: Option<String>,
}

impl Exported {
    fn text(&self) -> String {
        let mut text = clock(model::MediaTime(self.duration_ms));
        if self.is_growing {
            text += ", and it is still being recorded";
        }
        if self.missing > 0 {
            text += &format!("; {} parts are lost", self.missing);
        }
        if self.paths.len() > 1 {
            text += &format!(
                "; {} files, because the format of a track changes:",
                self.paths.len()
            );
            for path in &self.paths {
                text += &format!("\n{}", path.display());
            }
        }
        text
    }
}

fn failed(path: &Path) -> impl Fn(std::io::Error) -> Failure + Copy {
    move |source| Failure::file(path.display(), source)
}

/// A temporary file that can get the name `path`.
fn create(path: &Path) -> Result<NamedTempFile, Failure> {
    if path.try_exists().map_err(failed(path))? {
        return Err(Failure::Unusable {
            path: path.display().to_string(),
            why: "there is a file with this name".to_owned(),
        });
    }
    let folder = path.parent().filter(|folder| *folder != Path::new(""));
    let folder = folder.unwrap_or(Path::new("."));
    std::fs::metadata(folder).map_err(failed(path))?;
    tempfile::Builder::new()
        .prefix(".selvage-")
        .suffix(".part")
        // As for any file that is created.
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(folder)
        .map_err(failed(path))
}

/// The name of the file with this number: `a.mp4`, `a-2.mp4` and so on.
fn numbered(path: &Path, number: usize) -> PathBuf {
    if number == 1 {
        return path.to_owned();
    }
    let mut name = path.file_stem().unwrap_or_default().to_owned();
    name.push(format!("-{number}."));
    name.push(path.extension().unwrap_or_default());
    path.with_file_name(name)
}

#[allow(clippy::print_stderr, reason = "standard output is for programs")]
fn warn(line: &str) {
    eprintln!("selvage: warning: {line}");
}

/// Where the parts of a recording come from.
struct Source<'a> {
    stream: &'a str,
    part: &'a Part,
    admin: &'a Admin,
    format: Format,
}

impl Source<'_> {
    /// Reads the recording twice, because the index comes first.
    async fn write_all(&self, path: &Path) -> Result<Exported, Failure> {
        let listed = self.segments().await?;
        let timeline = self.timeline(&listed).await?;
        let progress = ProgressBar::new(2 * timeline.bytes());
        let mut exporter = Exporter::new(self.format);
        let mut missing = 0;
        for entry in timeline.entries() {
            match self.content(entry).await? {
                Some(content) => exporter.push(entry, &content),
                None => missing += 1,
            }
            progress.inc(entry.segment.bytes);
        }
        let export = exporter.finish();
        if export.files.is_empty() {
            let why = match export.omitted.is_empty() {
                true if missing > 0 => "all segments are lost".to_owned(),
                true => export.refusal(),
                false => format!("{}: export it as .flv", export.refusal()),
            };
            return Err(Failure::Refused(format!("{}: {why}", self.stream)));
        }
        let paths = (1..=export.files.len()).map(|number| numbered(path, number));
        let paths: Vec<PathBuf> = paths.collect();
        paths.iter().try_for_each(|path| create(path).map(drop))?;
        let mut written = Vec::new();
        for (file, path) in export.files.iter().zip(&paths) {
            let out = create(path)?;
            self.write(file, (out.as_file(), path), &progress).await?;
            written.push(out.into_temp_path());
        }
        for (out, path) in written.into_iter().zip(&paths) {
            let persisted = out.persist_noclobber(path);
            persisted.map_err(|error| failed(path)(error.error))?;
        }
        progress.finish_and_clear();
        if let Some(omitted) = export.omissions() {
            warn(&format!(
                "the MP4 export lacks {omitted}: export as .flv to keep everything"
            ));
        }
        Ok(Exported {
            paths,
            duration_ms: timeline.duration_ms(),
            is_growing: listed.recording,
            missing,
            loss: listed.missing,
        })
    }

    async fn write(
        &self,
        file: &File,
        (out, path): (&std::fs::File, &Path),
        progress: &ProgressBar,
    ) -> Result<(), Failure> {
        let (mut buffer, failed) = (BufWriter::new(out), failed(path));
        buffer.write_all(&file.head).map_err(failed)?;
        for reel in &file.reels {
            let content = self.content(&reel.entry).await?;
            let Some(body) = content.and_then(|content| file.body(reel, &content)) else {
                let why = "a part was removed meanwhile: try again";
                return Err(Failure::Refused(format!("{}: {why}", self.stream)));
            };
            for part in body.parts {
                buffer.write_all(&part).map_err(failed)?;
            }
            progress.inc(reel.entry.segment.bytes);
        }
        buffer.flush().map_err(failed)?;
        out.sync_all().map_err(failed)
    }

    async fn segments(&self) -> Result<Segments, Failure> {
        let range = self.part.clip.map(|it| it.range());
        let part = PartQuery {
            from_ms: range.as_ref().map(|it| Number(it.start)),
            to_ms: range.as_ref().map(|it| Number(it.end)),
        };
        let query = (self.stream.into(), part);
        let call = match self.part.broadcast {
            Some(id) => ListBroadcastSegments { id, query }.call(),
            None => ListSegments { query }.call(),
        };
        let reply = self.admin.call(PATIENCE, call).await?;
        let refused = |why| Failure::Refused(format!("{}: {why}", self.stream));
        Ok(Answer::read(reply.value().map_err(refused)?)?.typed)
    }

    async fn timeline(&self, listed: &Segments) -> Result<Timeline, Failure> {
        let segments = listed
            .segments
            .iter()
            .filter_map(|name| name.parse::<Segment>().ok());
        let timeline =
            Timeline::in_order(&segments.collect::<Vec<_>>()).starting_at(listed.offset_ms);
        let Some(clip) = self.part.clip else {
            return Ok(timeline);
        };
        let first = clip.first(&timeline);
        let first = first.map_err(|why| Failure::Usage(format!("{}: --{why}", self.stream)))?;
        let content = self.content(first).await?;
        Ok(clip.cut(&timeline, content.as_ref()))
    }

    /// The content of a part; `None` if no origin has it.
    async fn content(&self, entry: &Entry) -> Result<Option<Content>, Failure> {
        let (name, query) = (entry.segment.to_string(), self.stream.into());
        let reply = self
            .admin
            .call(PATIENCE, GetSegment { name, query }.call())
            .await?;
        match reply.status {
            200 => Ok(Content::read(&entry.segment, BytesMut::from(reply.body)).ok()),
            404 => Ok(None),
            _ => Err(Failure::Unhealthy(
                reply.success().err().unwrap_or_default(),
            )),
        }
    }
}
