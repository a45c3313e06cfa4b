//! The requests below `/audience`, and `/history`.

use super::{invalid, optional_stream};
use crate::audience::AudienceRequest;
use crate::input::{
    BroadcastId, BroadcastsQuery, Choice, Format, FormatQuery, HISTORY_DEFAULT, HistoryQuery,
    PageQuery, StreamQuery,
};
use crate::{Error, Request};

pub(crate) fn list(
    (filter, format, page): (BroadcastsQuery, FormatQuery, PageQuery),
) -> Result<Request, Error> {
    let page = match (is_csv(&format), &page.after, page.limit) {
        (false, ..) => Some(page.into()),
        (true, None, None) => None,
        (true, Some(_), _) => return Err(invalid("\"after\" is unknown here")),
        (true, _, Some(_)) => return Err(invalid("\"limit\" is unknown here")),
    };
    let stream = optional_stream(filter.stream)?;
    Ok(Request::Audience(AudienceRequest::List { stream, page }))
}

pub(crate) fn broadcast(
    id: BroadcastId,
    (stream, format): &(StreamQuery, FormatQuery),
) -> Result<Request, Error> {
    Ok(Request::Audience(AudienceRequest::Broadcast {
        stream: stream.key()?,
        id: id.0,
        is_csv: is_csv(format),
    }))
}

pub(crate) fn history(query: &HistoryQuery) -> Request {
    let seconds = query.seconds.map_or(HISTORY_DEFAULT, |it| it.0);
    Request::Audience(AudienceRequest::History(seconds))
}

const fn is_csv(query: &FormatQuery) -> bool {
    matches!(query.format, Some(Choice(Format::Csv)))
}
