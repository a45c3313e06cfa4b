//! What the fuzz target `playlist` does with its input, here so that ordinary tests replay its corpus.

use std::time::{Duration, Instant};

use super::file::{self, Content};
use super::{Action, Cursor, Fault, Response, Session, Source};

/// Steps after which a run ends. A live playlist would be reloaded for ever.
const STEPS_MAX: usize = 400;

/// The input is the bodies of responses, with a form feed between them. They answer the requests in turn, and an empty one is
/// an error. Returns the number of requests.
///
/// # Panics
/// A password goes to another server, or the source waits for nothing.
#[must_use]
pub fn run(input: &[u8], mut now: Instant) -> usize {
    let _ = (Content::of(input), file::media_before_index(input));
    let _ = file::moved_index(input.to_vec());
    let Ok((mut session, url)) = Session::new("https://user:SECRET@example.com/live/a.m3u8") else {
        return 0;
    };
    let mut bodies = input.split(|byte| *byte == 0xc).cycle();
    let body = bodies.next().unwrap_or_default().to_vec();
    let Ok(mut source) = Source::new(&Response { url, body }, "", Cursor::default(), now) else {
        return 0;
    };
    let has_secret = input.windows(6).any(|it| it == b"SECRET");
    let mut requests = 0;
    for _ in 0..STEPS_MAX {
        match source.poll(now) {
            Action::Fetch(request) => {
                requests += 1;
                let body = bodies.next().unwrap_or_default().to_vec();
                let response = session.hop(&request.url, |_| true).and_then(|hop| {
                    let is_own = hop.url.host_str() == Some("example.com");
                    assert_eq!(hop.url.scheme(), "https");
                    assert!(is_own || has_secret || hop.url.password() != Some("SECRET"));
                    assert!(request.range.as_ref().is_none_or(|it| !it.is_empty()));
                    let url = request.url;
                    let response = (!body.is_empty()).then_some(Response { url, body });
                    response.ok_or_else(|| Fault::of_status(404))
                });
                source.handle(request.id, response, now);
            }
            Action::Wait(until) => {
                assert!(until.is_some_and(|it| it > now));
                now = until.unwrap_or(now) + Duration::from_millis(1);
            }
            Action::End(_) => break,
            Action::Frame(_) | Action::Skipped(_) | Action::Notice(_) | Action::LeftOut(_) => {}
        }
    }
    requests
}
