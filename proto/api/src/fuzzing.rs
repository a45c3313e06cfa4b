//! The entry point of the fuzz target.

use crate::Request;
use crate::sessions::SessionRequest;

/// The input is a target, a line feed, and a body.
///
/// # Panics
/// A request that readers may send would change something.
pub fn request(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let target = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let body = parts.next().unwrap_or_default();
    for method in ["GET", "HEAD", "POST", "PUT", "DELETE"] {
        if let Ok(request) = Request::parse(method, &target, body) {
            let is_change = matches!(
                request,
                Request::Kick(..)
                    | Request::LiftBan(_)
                    | Request::ChangeKey(_)
                    | Request::StoreSegment(..)
                    | Request::Deploy { .. }
                    | Request::Record(..)
                    | Request::DeleteRecording(_)
                    | Request::ReloadApp(_)
                    | Request::AddRule(_)
                    | Request::RemoveRule(_)
                    | Request::RestartRule(_)
                    | Request::Backup(crate::Backup::Begin)
            ) || matches!(&request, Request::Session(_, it) if !matches!(it, SessionRequest::Get(_)));
            assert_eq!(is_change, matches!(method, "POST" | "PUT" | "DELETE"));
        }
    }
}
