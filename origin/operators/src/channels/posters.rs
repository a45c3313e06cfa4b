//! The poster of a channel. Its chunks are written before the row names them, and removed afterwards.

use access::channel::ChannelName;
use api::Error;
use api::channels::{Chunk, ChunkKey, Poster, Row, unknown};
use api::live::check_confirmed;
use api::response::{self, PosterFile};
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use parking_lot::Mutex;

use super::super::running::{CHANGE_TIMEOUT, Running, decided};
use super::now;

impl Running {
    pub(super) fn poster(&self, name: &ChannelName) -> Result<PosterFile, Error> {
        let tables = self.raft.tables();
        let poster = tables
            .get::<Row>(name.as_str())
            .row
            .and_then(|it| it.poster);
        let shown = poster.and_then(|it| it.show_with_file(&tables));
        shown.ok_or_else(|| Error::NotFound(format!("{name} has no poster")))
    }

    pub(super) async fn set_poster(
        &self,
        name: &ChannelName,
        file: Bytes,
    ) -> Result<response::Poster, Error> {
        let poster = Poster::inspect(&file, now(), node::random::nonzero() >> 32)?;
        let tables = self.raft.tables();
        let others = tables.rows::<Row>().filter(|(it, _)| *it != name.as_str());
        let used: usize = others.filter_map(|(_, it)| Some(it.poster?.bytes)).sum();
        if used + poster.bytes > Poster::TOTAL_BYTES_MAX {
            return Err(Error::Refused(format!(
                "all posters together have at most {} MiB: remove some, or use smaller files",
                Poster::TOTAL_BYTES_MAX >> 20
            )));
        }
        let chunks: Vec<_> = poster.chunks(&file).collect();
        let mut writes = Vec::new();
        for (key, chunk) in &chunks {
            writes.push(self.raft.update(key, move |_| Some(chunk.clone())));
        }
        decided(CHANGE_TIMEOUT, try_join_all(writes)).await?;
        self.replace_poster(name, Some(&poster)).await?;
        Ok(poster.show())
    }

    pub(super) async fn replace_poster(
        &self,
        name: &ChannelName,
        poster: Option<&Poster>,
    ) -> Result<(), Error> {
        let replaced = Mutex::new(None);
        let change = |row: Option<Row>| {
            replaced.lock().clone_from(&row);
            row.map(|row| Row {
                poster: poster.cloned(),
                ..row
            })
        };
        decided(CHANGE_TIMEOUT, self.raft.update(name.as_str(), change)).await?;
        let replaced = replaced.into_inner();
        let replaced = replaced.ok_or_else(|| unknown(name.as_str()))?.poster;
        let unconfirmed = self.new_revision(name).await?;
        self.remove_chunks(replaced.as_ref().filter(|it| Some(*it) != poster))
            .await;
        check_confirmed(&unconfirmed)
    }

    /// Removes the chunks of a poster that no row names any more. What a failure leaves is removed by a later call.
    pub(super) async fn remove_chunks(&self, poster: Option<&Poster>) {
        let mut keys = ChunkKey::abandoned(&self.raft.tables(), now());
        if let Some(poster) = poster {
            keys.extend(poster.keys());
        }
        let mut removals = Vec::new();
        for key in &keys {
            removals.push(self.raft.update(key, |_: Option<Chunk>| None));
        }
        join_all(removals).await;
    }
}
