//! The requests below `/sessions` and `/segments`.

use model::Epoch;
use recording::Segment;
use recording::sessions::{Clip, Selector};

use super::invalid;
use crate::input::{PartQuery, PositionQuery, SessionChange, SessionId, SessionQuery, StreamQuery};
use crate::recordings::ImportPosition;
use crate::sessions::SessionRequest;
use crate::{Error, Request};

pub(crate) fn session(
    id: SessionId,
    (stream, query): &(StreamQuery, SessionQuery),
    request: impl FnOnce(Selector) -> SessionRequest,
) -> Result<Request, Error> {
    let (id, began) = (Epoch(id.0), query.began.map(|it| it.0));
    Ok(Request::Session(
        stream.key()?,
        request(Selector { id, began }),
    ))
}

pub(crate) fn get_session(
    id: SessionId,
    (stream, query, part): (StreamQuery, SessionQuery, PartQuery),
) -> Result<Request, Error> {
    session(id, &(stream, query), |it| {
        SessionRequest::Get(it, clip(part))
    })
}

pub(crate) fn clip(part: PartQuery) -> Option<Clip> {
    Clip::new(part.from_ms.map(|it| it.0), part.to_ms.map(|it| it.0))
}

pub(crate) fn change_session(
    id: SessionId,
    query: &(StreamQuery, SessionQuery),
    change: SessionChange,
) -> Result<Request, Error> {
    if change.title.is_none() && change.hidden.is_none() {
        return Err(invalid("expected title, hidden, or both"));
    }
    let title = change.title.map(|it| it.parse()).transpose();
    let (title, is_hidden) = (title.map_err(Error::Invalid)?, change.hidden);
    session(id, query, |selector| SessionRequest::Change {
        selector,
        title,
        is_hidden,
    })
}

pub(crate) fn store(
    name: &str,
    (stream, query): &(StreamQuery, PositionQuery),
) -> Result<Request, Error> {
    let position = ImportPosition::of(query.position.map(|it| it.0));
    Ok(Request::StoreSegment(
        stream.key()?,
        segment(name)?,
        position,
    ))
}

pub(crate) fn segment(name: &str) -> Result<Segment, Error> {
    let segment = name.parse();
    segment.map_err(|_| invalid("expected the name of a segment, as /segments lists it"))
}
