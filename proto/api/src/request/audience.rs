//! The requests below `/audience`, and `/history`.

use ::audience::limits::HISTORY_SECONDS;

use super::fields::Query;
use super::{invalid, required_stream, stream};
use crate::Error;
use crate::audience::AudienceRequest;

/// `id` is the rest of the path.
pub(super) fn parse(id: Option<&str>, query: &mut Query<'_>) -> Result<AudienceRequest, Error> {
    let is_csv = match query.text("format")?.as_deref() {
        None | Some("json") => false,
        Some("csv") => true,
        Some(_) => return Err(invalid("format: expected json or csv")),
    };
    let Some(id) = id else {
        return Ok(AudienceRequest::List {
            stream: query.text("stream")?.as_deref().map(stream).transpose()?,
            page: (!is_csv).then(|| query.page()).transpose()?,
        });
    };
    let id = (id != "latest").then(|| id.parse()).transpose();
    Ok(AudienceRequest::Broadcast {
        id: id.map_err(|_| invalid("expected latest, or an ID as /audience lists it"))?,
        stream: required_stream(query)?,
        is_csv,
    })
}

pub(super) fn history(query: &mut Query<'_>) -> Result<AudienceRequest, Error> {
    let seconds = query.text("seconds")?;
    let seconds = seconds.map_or(Some(3_600), |it| it.parse().ok());
    let seconds = seconds.filter(|it| (1..=HISTORY_SECONDS).contains(it));
    seconds.map(AudienceRequest::History).ok_or_else(|| {
        Error::Invalid(format!(
            "seconds: expected a number from 1 to {HISTORY_SECONDS}"
        ))
    })
}
