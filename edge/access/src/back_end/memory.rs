//! Answers about viewers that count for others with the same link.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::Said;

/// What a question is about: the digest of a link, and whether the viewer plays already.
pub(super) type Subject = ([u8; 32], bool);

/// Remembers a yes for some time. Others who ask meanwhile get the same answer, whatever it is.
#[derive(derive_more::Debug)]
#[debug("{} links", self.known().entries.len())]
pub(super) struct Memory {
    lasts: Duration,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    entries: BTreeMap<Subject, Arc<Entry>>,
    /// The oldest first. Some may not be in force any more.
    in_order: VecDeque<(Subject, Arc<Entry>)>,
}

/// What was said, and when.
type Entry = OnceCell<(Said, Instant)>;

/// Links that are remembered at a time. The oldest makes room.
const LINKS_MAX: usize = 10_000;

impl Memory {
    pub(super) fn new(lasts: Duration) -> Self {
        Self {
            lasts,
            known: Mutex::default(),
        }
    }

    /// Returns what is known about a subject, or asks. Also returns whether this caller has asked.
    pub(super) async fn recall(
        &self,
        subject: Subject,
        ask: impl Future<Output = Said>,
    ) -> (Said, bool) {
        let entry = self.entry(subject);
        let mut has_asked = false;
        let said = entry.get_or_init(|| async {
            has_asked = true;
            (ask.await, Instant::now())
        });
        let (said, _) = said.await.clone();
        (said, has_asked)
    }

    /// The entry in force for a subject, or a new one.
    fn entry(&self, subject: Subject) -> Arc<Entry> {
        let now = Instant::now();
        let mut known = self.known();
        let Known { entries, in_order } = &mut *known;
        if let Some(entry) = entries.get(&subject)
            && self.is_in_force(entry, now)
        {
            return entry.clone();
        }
        let entry = Arc::<Entry>::default();
        entries.insert(subject, entry.clone());
        in_order.push_back((subject, entry.clone()));
        while let Some((subject, oldest)) = in_order.front()
            && (in_order.len() > LINKS_MAX || !self.is_in_force(oldest, now))
        {
            if entries
                .get(subject)
                .is_some_and(|it| Arc::ptr_eq(it, oldest))
            {
                entries.remove(subject);
            }
            in_order.pop_front();
        }
        entry
    }

    /// Whether an answer is awaited, or is a yes that still counts.
    fn is_in_force(&self, entry: &Entry, now: Instant) -> bool {
        match entry.get() {
            Some((Said::Yes { .. }, at)) => now < *at + self.lasts,
            Some((Said::No(_) | Said::Nothing(..), _)) => false,
            None => true,
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const YES: Said = Said::Yes {
        path: None,
        lasts: None,
    };

    const FOR: Duration = Duration::from_secs(10);

    fn subject(number: usize) -> Subject {
        let mut link = [0; 32];
        link[..8].copy_from_slice(&number.to_be_bytes());
        (link, false)
    }

    #[tokio::test(start_paused = true)]
    async fn viewers_with_the_same_link_share_a_question() {
        let memory = Memory::new(FOR);
        let asked = Cell::new(0);
        let ask = |said: Said| {
            let asked = &asked;
            async move {
                asked.set(asked.get() + 1);
                tokio::time::sleep(Duration::from_millis(50)).await;
                said
            }
        };
        let (first, second, other) = tokio::join!(
            memory.recall(subject(1), ask(YES)),
            memory.recall(subject(1), ask(YES)),
            memory.recall(subject(2), ask(Said::No("No.".to_owned()))),
        );
        assert!(matches!(first, (Said::Yes { .. }, true)));
        assert!(matches!(second, (Said::Yes { .. }, false)));
        assert!(matches!(other, (Said::No(_), true)));
        assert_eq!(asked.get(), 2);
        // A yes is remembered for a time, a no is not.
        let (_, has_asked) = memory.recall(subject(1), ask(YES)).await;
        assert!(!has_asked);
        let (_, has_asked) = memory.recall(subject(2), ask(YES)).await;
        assert!(has_asked);
        tokio::time::advance(FOR).await;
        let (_, has_asked) = memory.recall(subject(1), ask(YES)).await;
        assert!(has_asked);
        assert_eq!(asked.get(), 4);
    }

    #[tokio::test(start_paused = true)]
    async fn a_viewer_who_leaves_does_not_take_the_answer_along() {
        let memory = Memory::new(FOR);
        let never = memory.recall(subject(1), std::future::pending());
        let left = tokio::time::timeout(Duration::from_secs(1), never).await;
        assert!(left.is_err());
        let (said, has_asked) = memory.recall(subject(1), async { YES }).await;
        assert!(has_asked && matches!(said, Said::Yes { .. }));
    }

    #[tokio::test(start_paused = true)]
    async fn the_memory_is_bounded() {
        let memory = Memory::new(FOR);
        for number in 0..LINKS_MAX + 5 {
            memory.recall(subject(number), async { YES }).await;
        }
        assert_eq!(memory.known().entries.len(), LINKS_MAX);
        assert_eq!(memory.known().in_order.len(), LINKS_MAX);
        let (_, has_asked) = memory.recall(subject(0), async { YES }).await;
        assert!(has_asked, "the oldest is forgotten");
        tokio::time::advance(FOR).await;
        memory.recall(subject(0), async { YES }).await;
        assert_eq!(memory.known().in_order.len(), 1);
    }
}
