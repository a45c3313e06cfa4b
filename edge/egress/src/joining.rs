//! Where a viewer of any protocol joins a live stream.

use edge_access::{Grant, Past, Play};
use media::View;
use model::Epoch;

/// The view of a viewer who joins at a key frame that is at most `join_ms` milliseconds old.
pub(crate) fn view(grant: &Grant<Play>, join_ms: u32) -> View {
    let (view, withdrawn) = (View::join_within(join_ms), grant.withdrawn());
    // No viewer joins a publish that has ended. But a replay or a rendition ends some time after its source.
    let may_outlast = withdrawn.replays > Epoch(0)
        || withdrawn.publishes > Epoch(0) && grant.stream().is_rendition();
    if may_outlast {
        view.without_past()
    } else {
        view
    }
}

/// Keeps a new view from the closed frames of its stream. The view's owner calls [`follow_floor`] before each read.
pub(crate) fn above_floor(mut view: View, past: &Past) -> View {
    view.set_floor(past.floor());
    view
}

/// The first open frame may become known after a viewer has joined.
pub(crate) fn follow_floor(view: &mut View, past: impl FnOnce() -> Past) {
    if view.needs_floor() {
        view.set_floor(past().floor());
    }
}
