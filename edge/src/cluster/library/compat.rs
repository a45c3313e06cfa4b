//! Reads segments for exports, and lists the stores, while the origins' API cannot.
//!
//! Last needed for release 0.3.0.

use std::collections::BTreeSet;

use api::Error;
use api::recordings::incomplete;
use bytes::{Bytes, BytesMut};
use fabric::v1::{RecordingNamesQuery, RecordingSummary};
use model::StreamKey;
use recording::{Content, Piece};
use serde_json::Value;

use super::{Library, Missing, client};

impl Library {
    /// Asks every origin about every recording.
    pub(crate) async fn scan(&self) -> Result<Vec<RecordingSummary>, Error> {
        let library = self.clone();
        let scan = async move {
            let mut keys = BTreeSet::new();
            for mut origin in library.0.channels.all().into_iter().map(client) {
                let mut messages = origin
                    .names(RecordingNamesQuery {})
                    .await
                    .ok()?
                    .into_inner();
                while let Some(names) = messages.message().await.ok()? {
                    keys.extend(
                        names
                            .keys
                            .into_iter()
                            .filter_map(|it| StreamKey::try_from(it).ok()),
                    );
                }
            }
            let mut all = Vec::new();
            for key in keys {
                let found = library.ask_all(&key, None, true, false).await.found;
                all.extend(api::recordings::summarize(
                    key.path(),
                    &found.timeline,
                    found.is_recorded,
                ));
            }
            Some(all)
        };
        self.run(scan).await.flatten().ok_or_else(incomplete)
    }

    pub(crate) async fn segments(&self, key: StreamKey) -> Result<Value, Error> {
        let library = self.clone();
        let listing = self.run(async move { library.ask_all(&key, None, true, false).await });
        let listing = listing.await.filter(|it| it.is_complete || !it.is_short);
        let found = listing.ok_or_else(incomplete)?.found;
        api::recordings::segments(&found.timeline, found.is_growing)
    }

    pub(crate) async fn segment(&self, key: StreamKey, piece: Piece) -> Result<Bytes, Error> {
        let library = self.clone();
        let whole =
            move |file: BytesMut| Content::read(&piece, file.clone()).map(|_| file.freeze());
        let file = self.run(async move { library.fetch(&key, &piece, whole).await });
        file.await
            .ok_or_else(incomplete)?
            .map_err(|missing| match missing {
                Missing::Gone => Error::NotFound("no origin has this part".into()),
                Missing::Origin | Missing::Store | Missing::Memory(_) => incomplete(),
            })
    }
}
