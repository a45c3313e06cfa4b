//! Recognizes a plain download.

use std::mem::MaybeUninit;

use axum::body::Bytes;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Request, Uri, header};
use httparse::Status;

use crate::http::host;
use crate::limits::HTTP_HEAD;

/// What bytes begin with.
pub(super) enum Parsed {
    /// Too few to tell.
    Partial,
    /// A `GET` of HTTP/1.1 without a body, which leaves the connection as it is, and its length.
    Download(Parts, usize),
    /// Anything else, valid or not.
    Other,
}

const BEGINNING: &[u8] = b"GET /";

/// Browsers send about 15.
const HEADERS_MAX: usize = 48;

pub(super) fn parse(bytes: &Bytes) -> Parsed {
    if bytes.len() < BEGINNING.len() && BEGINNING.starts_with(bytes) {
        return Parsed::Partial;
    }
    if !bytes.starts_with(BEGINNING) {
        return Parsed::Other;
    }
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut []);
    let is_short = |len: usize| len < HTTP_HEAD as usize;
    match request.parse_with_uninit_headers(bytes, &mut headers) {
        Ok(Status::Partial) if is_short(bytes.len()) => Parsed::Partial,
        Ok(Status::Complete(len)) if is_short(len) && request.version == Some(1) => {
            head(&request, bytes).map_or(Parsed::Other, |head| Parsed::Download(head, len))
        }
        Ok(_) | Err(_) => Parsed::Other,
    }
}

fn head(request: &httparse::Request<'_, '_>, bytes: &Bytes) -> Option<Parts> {
    let (mut head, ()) = Request::new(()).into_parts();
    head.uri = Uri::from_maybe_shared(bytes.slice_ref(request.path?.as_bytes())).ok()?;
    head.headers.reserve(request.headers.len());
    for line in request.headers.iter() {
        let name = HeaderName::from_bytes(line.name.as_bytes()).ok()?;
        let is_plain = match name {
            header::CONNECTION => line.value.eq_ignore_ascii_case(b"keep-alive"),
            header::CONTENT_LENGTH
            | header::TRANSFER_ENCODING
            | header::EXPECT
            | header::UPGRADE => false,
            _ => true,
        };
        let value = HeaderValue::from_maybe_shared(bytes.slice_ref(line.value));
        head.headers.append(name, value.ok().filter(|_| is_plain)?);
    }
    host::is_named(&head).then_some(head)
}
