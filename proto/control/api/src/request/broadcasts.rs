//! The requests below `/broadcasts`.

use model::Epoch;
use recording::broadcast::Edit;
use recording::sessions::Selector;

use super::invalid;
use crate::broadcasts::{BroadcastRequest, Which};
use crate::input::{BroadcastChange, BroadcastId, SessionQuery, StreamQuery, TrimChange};
use crate::{Error, Request};

pub(crate) fn one(
    id: BroadcastId,
    (stream, query): &(StreamQuery, SessionQuery),
    request: impl FnOnce(Which) -> BroadcastRequest,
) -> Result<Request, Error> {
    let which = id.0.map(|id| Selector {
        id: Epoch(id),
        began: query.began.map(|it| it.0),
    });
    Ok(Request::Broadcast(stream.key()?, request(which)))
}

pub(crate) fn change(
    id: BroadcastId,
    query: &(StreamQuery, SessionQuery),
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
    query: &(StreamQuery, SessionQuery),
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
