//! The entry points of the fuzz targets.

use crate::{ApiCall, Request};

/// The input is a target, a line feed, and a body.
///
/// # Panics
/// A request that readers may send would change something.
pub fn request(input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let target = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let body = parts.next().unwrap_or_default();
    for method in ["GET", "HEAD", "POST", "PUT", "DELETE"] {
        if let Ok(request) = Request::parse(&ApiCall::new(method, &target, body.to_vec())) {
            let is_change = matches!(
                request,
                Request::Kick(..)
                    | Request::LiftBan(_)
                    | Request::Open(_)
                    | Request::ChangeKey(_)
                    | Request::StoreSegment(..)
                    | Request::Deploy { .. }
                    | Request::Import(_)
                    | Request::Record(..)
                    | Request::DeleteRecording(_)
                    | Request::ForgetLosses(_)
                    | Request::Ticket(..)
                    | Request::RevokeTemporary(_)
                    | Request::OpenPath(_)
                    | Request::ForgetScript(_)
                    | Request::StopRecording(..)
                    | Request::ReloadApp(_)
                    | Request::AddRule(_)
                    | Request::RemoveRule(_)
                    | Request::RestartRule(_)
                    | Request::Backup(crate::Backup::Begin)
            ) || matches!(&request, Request::Broadcast(_, it) if !it.is_read())
                || matches!(&request, Request::Channel(_, it) if !it.is_read());
            assert_eq!(is_change, matches!(method, "POST" | "PUT" | "DELETE"));
        }
    }
}

/// The input is the file of a poster.
///
/// # Panics
/// A file is accepted that a browser could take for a document, or its chunks are not the file.
pub fn poster(input: &[u8]) {
    use ledger::tables::Schema as _;
    if let Ok(poster) = crate::channels::poster::inspect(input, 0, 0) {
        assert!(matches!(input[0], 0x89 | 0xff | b'R'));
        assert!((1..=4_096).contains(&poster.width) && (1..=4_096).contains(&poster.height));
        let file = bytes::Bytes::copy_from_slice(input);
        let chunks: Vec<_> = poster
            .upload()
            .chunks(&file)
            .map(|(_, it)| it.encode())
            .collect();
        assert_eq!(chunks.concat(), input);
        if let Ok(stripped) = crate::channels::poster::strip(input) {
            assert_eq!(stripped[0], input[0]);
        }
    }
}
