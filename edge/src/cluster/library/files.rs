//! Recordings as single files.

use std::sync::Arc;

use model::StreamKey;
use recording::{Entry, Exporter, File, Format, Plan, Timeline};

use super::{Found, Library, Missing};
use crate::limits::INDEXED_MS_MAX;

impl Library {
    /// What there is of a recording, as a file. [`Missing::Gone`] also if the format has no place for its codecs.
    pub(crate) async fn file(
        &self,
        key: &StreamKey,
        format: Format,
        found: &Found,
    ) -> Result<Arc<File>, Missing> {
        let place = (key.clone(), format, found.newest.version());
        let make = async {
            let file = match found.newest.duration_ms() > INDEXED_MS_MAX {
                true => self.plan(key, format, &found.newest).await,
                false => self.index(key, format, found).await,
            };
            file.map(Arc::new)
        };
        let files = &self.0.files;
        files.get_or_insert_async(&place, make).await
    }

    /// A file whose index is made of the names of the pieces.
    async fn plan(
        &self,
        key: &StreamKey,
        format: Format,
        timeline: &Timeline,
    ) -> Result<File, Missing> {
        let first = timeline.entries().first().ok_or(Missing::Gone)?;
        let content = self.load_part(key, &first.piece).await?;
        let plan = Plan::of(format, first, &content);
        plan.and_then(|plan| plan.file(timeline, &content))
            .ok_or(Missing::Gone)
    }

    /// A file with an index of every frame. Everything is read once, and while the recording grows, only what is new.
    async fn index(&self, key: &StreamKey, format: Format, found: &Found) -> Result<File, Missing> {
        let _turn = self.0.indexing.acquire().await;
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
            .await?;
        // A piece that is lost leaves a gap, and may be found the next time.
        if found.is_growing && exporter.entries().len() == complete.len() {
            growing.insert(place, Arc::new(exporter.clone()));
        }
        self.add(key, newest, &mut exporter).await?;
        exporter.finish().ok_or(Missing::Gone)
    }

    async fn add(
        &self,
        key: &StreamKey,
        entries: impl IntoIterator<Item = &Entry>,
        exporter: &mut Exporter,
    ) -> Result<(), Missing> {
        for entry in entries {
            match self.load_part(key, &entry.piece).await {
                Ok(content) => exporter.push(entry, &content),
                Err(Missing::Gone | Missing::Origin) => {}
                // The store has it: the file must not have a gap instead.
                Err(Missing::Store) => return Err(Missing::Store),
            }
        }
        Ok(())
    }
}
