//! The requests below `/broadcasts`.

use recording::broadcast::Edit;
use recording::sessions::Which;

use super::invalid;
use crate::broadcasts::BroadcastRequest;
use crate::input::{BroadcastChange, BroadcastId, StreamQuery, TrimChange};
use crate::{Error, Request};

pub(crate) fn one(
    id: BroadcastId,
    query: &StreamQuery,
    request: impl FnOnce(Which) -> BroadcastRequest,
) -> Result<Request, Error> {
    Ok(Request::Broadcast(query.key()?, request(id.which())))
}

pub(crate) fn change(
    id: BroadcastId,
    query: &StreamQuery,
    change: BroadcastChange,
) -> Result<Request, Error> {
    if change.title.is_none() && change.visibility.is_none() {
        return Err(invalid("expected title, visibility, or both"));
    }
    let title = change.title.map(|it| it.parse()).transpose();
    let edit = Edit {
        title: title.map_err(Error::Invalid)?,
        ..change
            .visibility
            .map(|it| Edit::to(it.0))
            .unwrap_or_default()
    };
    one(id, query, |which| BroadcastRequest::Change(which, edit))
}

pub(crate) fn trim(
    id: BroadcastId,
    query: &StreamQuery,
    trim: &TrimChange,
) -> Result<Request, Error> {
    let (from_ms, to_ms) = (trim.from_ms.map_or(0, |it| it.0), trim.to_ms.map(|it| it.0));
    if to_ms.is_some_and(|it| it <= from_ms) {
        return Err(invalid("to_ms must be later than from_ms"));
    }
    one(id, query, |which| BroadcastRequest::Trim {
        which,
        from_ms,
        to_ms,
    })
}
