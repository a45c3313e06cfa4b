//! The requests below `/sessions`.

use model::Epoch;
use recording::sessions::Selector;

use super::fields::{Body, Query};
use super::invalid;
use crate::Error;
use crate::sessions::SessionRequest;

/// `name` is the last segment of the path, and `method` is one that the path has.
pub(super) fn parse(
    method: &str,
    name: &str,
    query: &mut Query<'_>,
    body: &[u8],
) -> Result<SessionRequest, Error> {
    if name == "stop" {
        return Body::read(body, |_| Ok(SessionRequest::Stop));
    }
    let id = name.parse().map(Epoch);
    let began = query.text("began")?.map(|it| it.parse()).transpose();
    let selector = Selector {
        id: id.map_err(|_| invalid("expected the ID of a session, as /recordings lists it"))?,
        began: began.map_err(|_| invalid("began: expected seconds since 1970"))?,
    };
    match method {
        "GET" => Ok(SessionRequest::Get(selector)),
        "DELETE" => Ok(SessionRequest::Delete(selector)),
        _ => match Body::read(body, |it| {
            Ok((it.title("title")?, it.given_flag("hidden")?))
        })? {
            (None, None) => Err(invalid("expected title, hidden, or both")),
            (title, is_hidden) => Ok(SessionRequest::Change {
                selector,
                title,
                is_hidden,
            }),
        },
    }
}
