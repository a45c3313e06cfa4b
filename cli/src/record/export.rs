//! `selvage record export`: makes a file of a recording.

use std::fs::Permissions;
use std::io::{BufWriter, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use http::Method;
use indicatif::ProgressBar;
use model::url::encode_path;
use recording::limits::FILE_BYTES_MAX;
use recording::{Content, Entry, Exporter, Format, Piece, Timeline};
use serde_json::Value;

use crate::exit::{self, Failure};
use crate::operate::Admin;
use crate::progress::clock;

/// How long a part may take to arrive.
const PATIENCE: Duration = Duration::from_secs(30);

/// Exports a recording. The file has its name only when it is whole.
pub(super) async fn export(stream: &str, path: &Path, admin: &Admin) -> Result<(), Failure> {
    let format = match path.extension().and_then(|it| it.to_str()) {
        Some("mp4") => Format::Mp4,
        Some("flv") => Format::Flv,
        Some(_) | None => {
            let why = "the name of the file must end with .mp4 or .flv";
            return Err(Failure::Usage(format!("{}: {why}", path.display())));
        }
    };
    let failed = |source| Failure::File {
        path: path.display().to_string(),
        source,
    };
    if path.try_exists().map_err(failed)? {
        return Err(Failure::Unusable {
            path: path.display().to_string(),
            why: "there is a file with this name".to_owned(),
        });
    }
    let folder = path.parent().filter(|folder| *folder != Path::new(""));
    let folder = folder.unwrap_or(Path::new("."));
    std::fs::metadata(folder).map_err(failed)?;
    let mut file = tempfile::Builder::new()
        .prefix(".selvage-")
        .suffix(".part")
        // As for any file that is created.
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(folder)
        .map_err(failed)?;
    let source = Source {
        stream,
        admin,
        format,
    };
    let written = tokio::select! {
        written = source.write(BufWriter::new(&mut file), path) => written?,
        interrupted = exit::interrupted() => {
            interrupted?;
            return Err(Failure::Ended("the file is not written".to_owned()));
        }
    };
    file.as_file().sync_all().map_err(failed)?;
    let persisted = file.persist_noclobber(path);
    persisted.map_err(|error| failed(error.error))?;
    exit::print(&format!("exported {stream}: {written}\n"))
}

/// Where the parts of a recording come from.
struct Source<'a> {
    stream: &'a str,
    admin: &'a Admin,
    format: Format,
}

impl Source<'_> {
    /// Reads the recording twice, because the index comes first. Returns what is in the file, in words.
    async fn write(&self, mut out: impl Write, path: &Path) -> Result<String, Failure> {
        let (timeline, is_growing) = self.timeline().await?;
        let progress = ProgressBar::new(2 * timeline.bytes());
        let mut exporter = Exporter::new(self.format);
        let mut missing = 0;
        for entry in timeline.entries() {
            match self.content(entry).await? {
                Some(content) => exporter.push(entry, &content),
                None => missing += 1,
            }
            progress.inc(entry.piece.bytes);
        }
        let Some(file) = exporter.finish() else {
            let why = "MP4 has no place for the codecs of this recording: export it as .flv";
            return Err(Failure::Refused(format!("{}: {why}", self.stream)));
        };
        let failed = |source| Failure::File {
            path: path.display().to_string(),
            source,
        };
        out.write_all(&file.head).map_err(failed)?;
        for reel in &file.reels {
            let Some(content) = self.content(&reel.entry).await? else {
                let why = "a part was removed meanwhile: try again";
                return Err(Failure::Refused(format!("{}: {why}", self.stream)));
            };
            for part in file.body(reel, &content) {
                out.write_all(&part).map_err(failed)?;
            }
            progress.inc(reel.entry.piece.bytes);
        }
        out.flush().map_err(failed)?;
        progress.finish_and_clear();
        let mut said = clock(model::MediaTime(timeline.duration_ms()));
        if is_growing {
            said += ", and it is still being recorded";
        }
        if missing > 0 {
            said += &format!("; {missing} parts are lost");
        }
        Ok(said)
    }

    async fn timeline(&self) -> Result<(Timeline, bool), Failure> {
        let path = format!("/recordings/{}", encode_path(self.stream));
        let answer = self.admin.send(Method::GET, &path, "").await;
        let answer = answer.map_err(|failure| {
            if let Failure::Unhealthy(why) = failure {
                Failure::Refused(format!("{}: {why}", self.stream))
            } else {
                failure
            }
        })?;
        let answer: Value = serde_json::from_str(&answer).unwrap_or_default();
        let names = answer["parts"].as_array().into_iter().flatten();
        let pieces = names.filter_map(|name| name.as_str()?.parse::<Piece>().ok());
        let is_growing = answer["recording"].as_bool().unwrap_or_default();
        Ok((Timeline::new(pieces), is_growing))
    }

    /// The content of a part; `None` if no origin has it.
    async fn content(&self, entry: &Entry) -> Result<Option<Content>, Failure> {
        let path = format!("/recordings/{}/{}", encode_path(self.stream), entry.piece);
        let most = usize::try_from(FILE_BYTES_MAX).unwrap_or(usize::MAX);
        let file = self.admin.load(PATIENCE, &path, most).await?;
        Ok(file.and_then(|file| Content::read(&entry.piece, BytesMut::from(file)).ok()))
    }
}
