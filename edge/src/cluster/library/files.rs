//! Recordings as single files.

use std::sync::Arc;

use model::StreamKey;
use recording::{Entry, Exporter, File, Format, Plan, Timeline};

use super::{Found, Library};
use crate::limits::INDEXED_MS_MAX;

impl Library {
    /// What there is of a recording, as a file. `None` if it cannot be read, or the format has no place for its codecs.
    pub(crate) async fn file(
        &self,
        key: &StreamKey,
        format: Format,
        found: &Found,
    ) -> Option<Arc<File>> {
        let place = (key.clone(), format, found.newest.bytes());
        let make = async {
            let file = match found.newest.duration_ms() > INDEXED_MS_MAX {
                true => self.plan(key, format, &found.newest).await,
                false => self.index(key, format, found).await,
            };
            file.map(Arc::new).ok_or(())
        };
        let files = &self.0.files;
        files.get_or_insert_async(&place, make).await.ok()
    }

    /// A file whose index is made of the names of the pieces.
    async fn plan(&self, key: &StreamKey, format: Format, timeline: &Timeline) -> Option<File> {
        let first = timeline.entries().first()?;
        let content = self.load_part(key, &first.piece).await?;
        let plan = Plan::of(format, first, &content)?;
        plan.file(timeline, &content)
    }

    /// A file with an index of every frame. Everything is read once, and while the recording grows, only what is new.
    async fn index(&self, key: &StreamKey, format: Format, found: &Found) -> Option<File> {
        let _turn = self.0.indexing.acquire().await.ok()?;
        let place = (key.clone(), format);
        let growing = &self.0.growing;
        let complete = found.timeline.entries();
        let mut exporter = Exporter::new(format);
        if let Some(before) = growing.get(&place) {
            let known = before.entries().len();
            let last = before.entries().next_back();
            if complete.iter().take(known).eq(before.entries()) {
                exporter = (*before).clone();
            } else if complete
                .iter()
                .any(|it| Some(&it.piece) == last.map(|it| &it.piece))
            {
                // Its oldest pieces are removed while it grows: it begins with another one each time.
                return self.plan(key, format, &found.newest).await;
            }
        }
        let all = found.newest.entries();
        let (complete, newest) = all.split_at(complete.len().min(all.len()));
        let known = exporter.entries().len();
        self.add(key, complete.iter().skip(known), &mut exporter)
            .await;
        // A piece that is lost leaves a gap, and may be found the next time.
        if found.is_growing && exporter.entries().len() == complete.len() {
            growing.insert(place, Arc::new(exporter.clone()));
        }
        self.add(key, newest, &mut exporter).await;
        exporter.finish()
    }

    async fn add(
        &self,
        key: &StreamKey,
        entries: impl IntoIterator<Item = &Entry>,
        exporter: &mut Exporter,
    ) {
        for entry in entries {
            if let Some(content) = self.load_part(key, &entry.piece).await {
                exporter.push(entry, &content);
            }
        }
    }
}
