//! Recordings and VOD files, for those who have a grant.

use std::sync::Arc;

use api::ApiReply;
use model::StreamKey;
use recording::{Format, Piece, Version};

use edge_access::{Delete, Grant, Play};
use edge_cluster::library::{Audience, Exported, Found, Library, Loaded, Missing};

/// The [`Library`] as sessions and HTTP routes see it. Clones are the same.
#[derive(Clone, Debug)]
pub struct Recordings(Library);

impl Recordings {
    pub const fn new(library: Library) -> Self {
        Self(library)
    }

    /// The grant of an operator with this ticket; `None` if the ticket is not valid for the stream.
    pub async fn admit_operator(
        &self,
        stream: StreamKey,
        ticket: &str,
    ) -> Result<Option<Grant<Play>>, Missing> {
        let is_valid = self.0.has_ticket(&stream, ticket).await?;
        Ok(is_valid.then(|| Grant::play_as_operator(stream)))
    }

    /// A viewer may know the name of a segment from before its session was hidden or deleted.
    async fn check(&self, grant: &Grant<Play>, piece: &Piece) -> Result<(), Missing> {
        match audience(grant) {
            Audience::Viewer => self.0.check_shown(grant.stream(), piece).await,
            Audience::Operator => Ok(()),
        }
    }

    /// See [`Library::find`].
    pub async fn find(&self, grant: &Grant<Play>) -> Found {
        self.0.find(grant.stream(), audience(grant)).await
    }

    /// See [`Library::find_newest`].
    pub async fn find_newest(&self, grant: &Grant<Play>) -> Found {
        self.0.find_newest(grant.stream(), audience(grant)).await
    }

    /// See [`Library::load`].
    pub async fn load(&self, grant: &Grant<Play>, piece: &Piece) -> Result<Loaded, Missing> {
        self.check(grant, piece).await?;
        self.0.load(grant.stream(), piece, grant.account()).await
    }

    /// See [`Library::load_part`].
    pub async fn load_part(&self, grant: &Grant<Play>, piece: &Piece) -> Result<Loaded, Missing> {
        self.check(grant, piece).await?;
        self.0
            .load_part(grant.stream(), piece, grant.account())
            .await
    }

    /// See [`Library::export`].
    pub async fn export(
        &self,
        grant: &Grant<Play>,
        format: Format,
        found: &Found,
    ) -> Result<Arc<Exported>, Missing> {
        self.0
            .export(grant.stream(), format, found, grant.account())
            .await
    }

    /// See [`Library::export_earlier`].
    pub async fn export_earlier(
        &self,
        grant: &Grant<Play>,
        (format, version): (Format, Version),
        found: &Found,
    ) -> Result<Arc<Exported>, Missing> {
        let key = grant.stream();
        self.0
            .export_earlier(key, (format, version), found, grant.account())
            .await
    }

    /// See [`Library::delete`].
    pub async fn delete(&self, grant: &Grant<Delete>) -> Option<ApiReply> {
        self.0.delete(grant.stream()).await
    }
}

fn audience(grant: &Grant<Play>) -> Audience {
    match grant.is_operator() {
        true => Audience::Operator,
        false => Audience::Viewer,
    }
}
