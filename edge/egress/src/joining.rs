//! Where a viewer of any protocol joins a live stream.

use edge_access::{Grant, Play};
use media::View;
use model::Epoch;

/// The view of a viewer who joins at a key frame that is at most `join_ms` milliseconds old.
pub(crate) fn view(grant: &Grant<Play>, join_ms: u32) -> View {
    let (view, withdrawn) = (View::join_within(join_ms), grant.withdrawn());
    // No viewer joins a publish that has ended. But a replay or a rendition ends some time after its source.
    let may_outlast = withdrawn.replays > Epoch(0)
        || withdrawn.publishes > Epoch(0) && grant.stream().is_rendition();
    if grant.is_past_closed() || may_outlast {
        view.without_past()
    } else {
        view
    }
}
