//! The tasks that a machine of the repair has yet to do, in their order.

use std::collections::VecDeque;

/// Decides one thing for the machine `M`. A task may put further tasks first, and may ask the driver for one step `S`. The next
/// task begins when that step is answered.
pub(super) type Task<M, S> = fn(&mut M) -> Option<S>;

/// What is to blame for a failed step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The folder of an origin. That origin reports it as a problem, and the repair of other recordings continues.
    Folder,
    /// The Raft log, the network or the object store. The work is tried again.
    Cluster,
}

/// What the failure of a step means for its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnFailure {
    /// The machine fails, and drops its other tasks.
    End,
    /// Like [`Self::Ignore`] for a fault of the folder, and like [`Self::End`] otherwise.
    IgnoreFolder,
    /// The machine does its other tasks, and then fails.
    FailLater,
    /// The next task finds the failure in [`Agenda::has_failed`].
    Ignore,
}

#[derive(Debug)]
pub(super) struct Agenda<M, S> {
    tasks: VecDeque<Task<M, S>>,
    /// The task that ran last.
    pub(super) current: Option<Task<M, S>>,
    on_failure: OnFailure,
    /// Whether the last step has failed.
    pub(super) has_failed: bool,
}

impl<M, S> Agenda<M, S> {
    pub(super) fn new(tasks: &[Task<M, S>]) -> Self {
        Self {
            tasks: tasks.iter().copied().collect(),
            current: None,
            on_failure: OnFailure::End,
            has_failed: false,
        }
    }

    /// Puts tasks before all that wait. Returns `None`, so that a task without a step can end with this call.
    pub(super) fn then(&mut self, tasks: &[Task<M, S>]) -> Option<S> {
        for task in tasks.iter().rev() {
            self.tasks.push_front(*task);
        }
        None
    }

    /// Asks for a step whose failure has another meaning than [`OnFailure::End`].
    pub(super) const fn attempt(&mut self, step: S, on_failure: OnFailure) -> Option<S> {
        self.on_failure = on_failure;
        Some(step)
    }

    pub(super) fn pop(&mut self) -> Option<Task<M, S>> {
        (self.current, self.on_failure) = (self.tasks.pop_front(), OnFailure::End);
        self.current
    }

    /// Returns whether the machine fails for this reason.
    pub(super) fn handle_failure(&mut self, fault: Fault) -> bool {
        self.has_failed = true;
        match (self.on_failure, fault) {
            (OnFailure::Ignore, _) | (OnFailure::IgnoreFolder, Fault::Folder) => false,
            (OnFailure::FailLater, _) => true,
            (OnFailure::End, _) | (OnFailure::IgnoreFolder, Fault::Cluster) => {
                self.tasks.clear();
                true
            }
        }
    }
}
