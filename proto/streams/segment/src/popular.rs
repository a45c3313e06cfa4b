//! Which segments and parts many players ask for.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// Requests within [`FILES_MAX`] other files that make a file popular. Joining its slices costs about as much as three of them.
const REQUESTS: u32 = 8;

/// More than a playlist has of segments and parts.
const FILES_MAX: usize = 64;

/// The files of one stream that were asked for last. A popular one has a `T`, for as long as the caller keeps that.
#[derive(Debug)]
pub struct Popular<T>(VecDeque<Asked<T>>);

#[derive(Debug)]
struct Asked<T> {
    name: String,
    /// Since it last became popular.
    requests: u32,
    kept: Weak<T>,
}

impl<T> Default for Popular<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T> Popular<T> {
    /// What is kept for a file.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Arc<T>> {
        self.0.iter().rfind(|it| it.name == name)?.kept.upgrade()
    }

    /// Counts a request, and returns what is kept for the file. `keep` makes that when the file becomes popular. A name never
    /// has another content.
    pub fn ask(&mut self, name: &str, keep: impl FnOnce() -> Arc<T>) -> Option<Arc<T>> {
        let index = self
            .0
            .iter()
            .rposition(|it| it.name == name)
            .unwrap_or_else(|| {
                self.0.drain(..(self.0.len() + 1).saturating_sub(FILES_MAX));
                self.0.push_back(Asked {
                    name: name.to_owned(),
                    requests: 0,
                    kept: Weak::new(),
                });
                self.0.len() - 1
            });
        let asked = &mut self.0[index];
        if let Some(kept) = asked.kept.upgrade() {
            return Some(kept);
        }
        asked.requests = (asked.requests + 1) % REQUESTS;
        let kept = (asked.requests == 0).then(keep)?;
        asked.kept = Arc::downgrade(&kept);
        Some(kept)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many requests make the file popular, and what is kept then.
    fn until_popular(popular: &mut Popular<()>, name: &str) -> (u32, Arc<()>) {
        (1..)
            .find_map(|count| Some((count, popular.ask(name, Arc::default)?)))
            .unwrap()
    }

    #[test]
    fn a_file_is_popular_until_it_is_released_and_then_counts_anew() {
        let mut popular = Popular::default();
        let (count, kept) = until_popular(&mut popular, "a");
        assert_eq!(count, REQUESTS);
        assert!(Arc::ptr_eq(&kept, &until_popular(&mut popular, "a").1));
        assert!(popular.get("a").is_some() && popular.get("b").is_none());
        drop(kept);
        assert!(popular.get("a").is_none());
        assert_eq!(until_popular(&mut popular, "a").0, REQUESTS);
    }

    #[test]
    fn requests_are_forgotten_after_many_other_files() {
        for (others, missing) in [(FILES_MAX - 1, REQUESTS - 1), (FILES_MAX, REQUESTS)] {
            let mut popular = Popular::default();
            for number in 0..=others {
                assert!(popular.ask(&number.to_string(), Arc::default).is_none());
            }
            assert_eq!(until_popular(&mut popular, "0").0, missing);
        }
    }
}
