//! Where a viewer of any protocol joins a live stream.

use edge_access::{Grant, Play};
use jobs::ladder::CONVERTED;
use media::View;
use model::Withdrawn;

/// The view of a viewer who joins at a key frame that is at most `join_ms` milliseconds old.
pub(crate) fn view(grant: &Grant<Play>, join_ms: u32) -> View {
    let view = View::join_within(join_ms);
    // The rendition with converted audio outlasts the publishes of its source, so its newest frames may be of a withdrawn one.
    let is_converted = || {
        grant
            .stream()
            .source()
            .rendition(CONVERTED)
            .is_ok_and(|key| key == *grant.stream())
    };
    let may_be_withdrawn = grant.stream().is_rendition()
        && is_converted()
        && grant.withdrawn() != Withdrawn::default();
    if grant.is_past_closed() || may_be_withdrawn {
        view.without_past()
    } else {
        view
    }
}
