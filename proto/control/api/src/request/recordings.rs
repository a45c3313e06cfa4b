//! The requests for segments and tickets.

use model::Epoch;
use recording::Segment;
use recording::sessions::{Clip, TicketTerms};

use super::invalid;
use crate::input::{PartQuery, PositionQuery, StreamQuery, TicketQuery};
use crate::recordings::ImportPosition;
use crate::{Error, Request};

pub(crate) fn clip(part: PartQuery) -> Option<Clip> {
    Clip::new(part.from_ms.map(|it| it.0), part.to_ms.map(|it| it.0))
}

pub(crate) fn ticket((stream, query): &(StreamQuery, TicketQuery)) -> Result<Request, Error> {
    let terms = TicketTerms {
        broadcast: query.broadcast.map(|id| Epoch(id.0)),
        seconds: (query.seconds).map_or(TicketTerms::SECONDS_DEFAULT, |seconds| seconds.0),
    };
    Ok(Request::Ticket(stream.key()?, terms))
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
