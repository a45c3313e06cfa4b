//! Long lists in pages.

use crate::input::{PAGE_DEFAULT, PageQuery};
use crate::response::Paging;

/// Which part of a list is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// `next` of the page before; empty for the first one.
    pub after: String,
    /// At least 1.
    pub limit: usize,
}

impl<const MAX: u64> From<PageQuery<MAX>> for Page {
    fn from(query: PageQuery<MAX>) -> Self {
        let limit = query.limit.map_or(PAGE_DEFAULT, |it| it.0);
        Self {
            after: query.after.unwrap_or_default(),
            limit: limit.try_into().unwrap_or(usize::MAX),
        }
    }
}

impl Page {
    /// This page of `all`, which have unique names and any order.
    pub(crate) fn of<T, U>(
        &self,
        all: impl Iterator<Item = (String, T)>,
        show: impl Fn(&str, &T) -> U,
    ) -> (Vec<U>, Paging) {
        let mut total = 0_usize;
        let later = all.inspect(|_| total += 1);
        let mut later: Vec<_> = later.filter(|(name, _)| *name > self.after).collect();
        later.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let has_more = later.len() > self.limit;
        later.truncate(self.limit);
        let last = later.last().filter(|_| has_more);
        let next = last.map(|(name, _)| name.clone());
        let shown = later.iter().map(|(name, it)| show(name, it));
        (shown.collect(), Paging { next, total })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_have_each_item_once() {
        for limit in 1..=6 {
            let (mut page, mut seen) = (
                Page {
                    after: String::new(),
                    limit,
                },
                Vec::new(),
            );
            loop {
                let all = ["d", "a", "e", "c", "b"].map(|name| (name.to_owned(), ()));
                let (names, paging) = page.of(all.into_iter(), |name, ()| name.to_owned());
                assert_eq!(paging.total, 5);
                seen.extend(names);
                let Some(next) = paging.next else {
                    break;
                };
                page.after = next;
            }
            assert_eq!(seen, ["a", "b", "c", "d", "e"], "{limit}");
        }
    }
}
