//! The permits with which jobs run and start child processes.

use std::sync::Arc;

use jobs::memory::{self, Children, Price};
use jobs::wire::Failure;
use node::budget::{Budget, Need, Payer, Permit};
use parking_lot::{Mutex, MutexGuard};

/// A child's permit grows in steps of this many bytes.
const STEP: u64 = 4 << 20;

/// A permit for buffers grows in steps of this many bytes.
const BUFFER_STEP: usize = 512 << 10;

/// The budget as the jobs of one worker use it. Clones are the same.
#[derive(Clone)]
pub struct Permits {
    budget: Budget,
    children: Arc<Mutex<Children>>,
}

/// Proof that the worker can afford a child process.
pub(super) struct ChildPermit {
    permits: Permits,
    is_for_viewers: bool,
    /// Names the child in a refusal.
    what: String,
    price: Price,
    /// The usual price, and then each [`STEP`] that the child has grown by.
    parts: Vec<(u64, Permit)>,
}

/// Proof that the worker can afford the buffers of an attempt, as far as [`memory::ATTEMPT`] does not cover them.
pub(super) struct BufferPermit {
    permits: Permits,
    is_for_viewers: bool,
    parts: Vec<Permit>,
}

impl Permits {
    pub fn new(budget: Budget) -> Self {
        let children = Arc::default();
        Self { budget, children }
    }

    /// The permit for one attempt of a job.
    pub(super) fn attempt(&self, is_for_viewers: bool) -> Result<Permit, Failure> {
        let permit = self.take(memory::ATTEMPT, is_for_viewers);
        permit.ok_or_else(|| {
            memory::refusal("the job", memory::ATTEMPT, is_for_viewers, self.limit())
        })
    }

    /// The permit for a child process. `what` names the child in a refusal.
    pub(super) fn child(
        &self,
        what: String,
        price: Price,
        is_for_viewers: bool,
    ) -> Result<ChildPermit, Failure> {
        let mut permit = ChildPermit {
            permits: self.clone(),
            is_for_viewers,
            what,
            price,
            parts: Vec::new(),
        };
        // Its viewers are admitted already, and `Children` bounds all of them.
        permit.grow(price.usual)?;
        Ok(permit)
    }

    /// A permit for buffers, which covers nothing yet.
    pub(super) fn buffers(&self, is_for_viewers: bool) -> BufferPermit {
        BufferPermit {
            permits: self.clone(),
            is_for_viewers,
            parts: Vec::new(),
        }
    }

    fn take(&self, bytes: u64, is_for_viewers: bool) -> Option<Permit> {
        let payer = match is_for_viewers {
            true => Payer::Viewers,
            false => Payer::Operator,
        };
        self.budget.account(payer).take(bytes, Need::Running).ok()
    }

    fn limit(&self) -> u64 {
        self.budget.figures().limit
    }

    fn children(&self) -> MutexGuard<'_, Children> {
        self.children.lock()
    }
}

impl BufferPermit {
    /// Follows the bytes that the buffers hold. The permit of the attempt covers the first [`BUFFER_STEP`].
    ///
    /// # Errors
    /// The worker cannot afford that much, and the attempt must end.
    pub(super) fn cover(&mut self, held: usize) -> Result<(), Failure> {
        let (permits, is_for_viewers) = (&self.permits, self.is_for_viewers);
        let needed = held / BUFFER_STEP;
        // One part is spared, so that a buffer near a step does not ask the budget for each frame.
        self.parts.truncate(needed + 1);
        while self.parts.len() < needed {
            let part = permits.take(BUFFER_STEP as u64, is_for_viewers);
            let refusal =
                || memory::refusal("the job", held as u64, is_for_viewers, permits.limit());
            self.parts.push(part.ok_or_else(refusal)?);
        }
        Ok(())
    }
}

impl ChildPermit {
    /// See [`Price::ceiling`].
    pub(super) fn ceiling(&self) -> u64 {
        self.price.ceiling(self.permits.limit())
    }

    /// Follows the memory that the child uses.
    ///
    /// # Errors
    /// The worker cannot afford that much, and the child must end.
    pub(super) fn cover(&mut self, used: u64) -> Result<(), Failure> {
        while self.bytes() < used {
            self.grow(STEP)?;
        }
        while self.parts.len() > 1 && self.bytes() >= used + 2 * STEP {
            self.shrink();
        }
        Ok(())
    }

    fn bytes(&self) -> u64 {
        self.parts.iter().map(|(bytes, _)| bytes).sum()
    }

    fn grow(&mut self, bytes: u64) -> Result<(), Failure> {
        let (permits, is_for_viewers) = (&self.permits, self.is_for_viewers);
        let (limit, total) = (permits.limit(), self.bytes() + bytes);
        let permit = permits.take(bytes, is_for_viewers);
        let permit = permit.filter(|_| permits.children().take(bytes, is_for_viewers, limit));
        let refusal = || memory::refusal(&self.what, total, is_for_viewers, limit);
        self.parts.push((bytes, permit.ok_or_else(refusal)?));
        Ok(())
    }

    fn shrink(&mut self) {
        if let Some((bytes, _permit)) = self.parts.pop() {
            let mut children = self.permits.children();
            children.give_back(bytes, self.is_for_viewers);
        }
    }
}

impl Drop for ChildPermit {
    fn drop(&mut self) {
        while !self.parts.is_empty() {
            self.shrink();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn child(permits: &Permits) -> Result<ChildPermit, Failure> {
        permits.child("FFmpeg".to_owned(), Price::AUDIO, false)
    }

    #[test]
    fn the_permit_of_a_child_follows_its_memory_but_keeps_the_usual_price() {
        let mut permit = child(&Permits::new(Budget::new(1_000 * MIB))).unwrap();
        let usual = Price::AUDIO.usual;
        for (used, steps) in [
            (usual, 0),
            (usual + 1, 1),
            (usual + 5 * STEP, 5),
            (usual + 4 * STEP, 5),
            (usual + 3 * STEP, 4),
            (0, 0),
        ] {
            permit.cover(used).unwrap();
            assert_eq!(permit.bytes(), usual + steps * STEP, "{used}");
        }
    }

    #[test]
    fn a_child_that_outgrows_its_worker_is_refused_and_leaves_its_room_to_the_next() {
        let permits = Permits::new(Budget::new(1_000 * MIB));
        let mut greedy = child(&permits).unwrap();
        assert_eq!(
            greedy.cover(1_000 * MIB).unwrap_err().code,
            memory::NO_MEMORY
        );
        assert!(child(&permits).is_err());
        drop(greedy);
        assert!(child(&permits).is_ok());
    }

    #[test]
    fn a_buffer_near_a_step_keeps_its_part_of_the_budget() {
        let mut permit = Permits::new(Budget::new(1_000 * MIB)).buffers(false);
        for (held, parts) in [
            (BUFFER_STEP - 1, 0),
            (3 * BUFFER_STEP, 3),
            (3 * BUFFER_STEP - 1, 3),
            (0, 1),
        ] {
            permit.cover(held).unwrap();
            assert_eq!(permit.parts.len(), parts, "{held}");
        }
        assert_eq!(
            permit.cover(2_000 << 20).unwrap_err().code,
            memory::NO_MEMORY
        );
    }
}
