//! Values that an origin keeps beside the replicated state.

/// A cache or a counter. No snapshot has it, no result depends on it, and comparisons of states ignore it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Local<T>(pub(crate) T);

impl<T> PartialEq for Local<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Local<T> {}
