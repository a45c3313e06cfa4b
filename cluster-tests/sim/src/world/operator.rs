//! The operator: adds, removes and replaces members, one step after the other. A member that lost its
//! disk is replaced under a new number.

use std::time::Duration;

use bytes::Bytes;
use consensus::{About, Change, Membership, Role};
use member::Restored;

use super::{Event, LedgerSimulation, Origin, Outcome, node};
use crate::clock::Clock;
use crate::disk::Disk;
use crate::net::Host;

/// The greatest number of voters.
const MEMBERS_MAX: usize = 5;

/// A change of the membership, by places of origins.
#[derive(Clone, Copy, Debug)]
pub(super) enum Task {
    Add(usize),
    Remove(usize),
    /// Adds the first and removes the second in one change.
    Exchange(usize, usize),
}

impl LedgerSimulation {
    /// Plans a change, if none is pending.
    pub(super) fn plan(&mut self) {
        if !self.tasks.is_empty() {
            return;
        }
        let present = self.present();
        let victim = present[self.dice.below(present.len())];
        match self.dice.below(3) {
            0 if present.len() < MEMBERS_MAX => {
                let new = self.newcomer();
                self.tasks.push_back(Task::Add(new));
            }
            1 if present.len() > 1 => self.tasks.push_back(Task::Remove(victim)),
            _ => {
                let new = self.newcomer();
                self.tasks.push_back(Task::Exchange(new, victim));
            }
        }
        let task = self.tasks.front().copied();
        self.trace(format_args!("planned: {task:?}"));
    }

    /// An origin loses its disk, if the others keep a majority.
    pub(super) fn lose_disk(&mut self, place: usize) {
        let Some(leader) = self.leader() else { return };
        let Some(membership) = self.membership_of(leader) else {
            return;
        };
        let whole = membership.voters.len() >= 3 && membership.learners.is_empty();
        if !self.tasks.is_empty() || !whole || !self.present().contains(&place) {
            return;
        }
        self.kill_origin(place);
        self.report.disks_lost += 1;
        self.trace(format_args!("o{place} has lost its disk"));
        let origin = &mut self.origins[place];
        origin.disk = Disk::new(Restored::default());
        origin.disk_lost = true;
        // It may be started again by mistake, with a new data folder.
        origin.stamp += 5000;
        if self.dice.in_thousand(500) {
            let soon = self.dice.between(Duration::ZERO, Duration::from_secs(2));
            let repair = super::Repair::Restart(Host::Origin(place));
            self.at(soon, Event::Repair(repair));
        }
        let new = self.newcomer();
        if self.dice.in_thousand(500) {
            self.tasks.push_back(Task::Exchange(new, place));
        } else {
            self.tasks.push_back(Task::Remove(place));
            self.tasks.push_back(Task::Add(new));
        }
    }

    /// Proposes the first task until it is done.
    pub(super) fn operate(&mut self) -> Outcome {
        self.at(Duration::from_millis(150), Event::Operate);
        let Some(&task) = self.tasks.front() else {
            return Ok(());
        };
        let Some(leader) = self.leader() else {
            return Ok(());
        };
        let Some(now) = self.membership_of(leader) else {
            return Ok(());
        };
        let (new, old) = match task {
            Task::Add(new) => (Some(new), None),
            Task::Remove(old) => (None, Some(old)),
            Task::Exchange(new, old) => (Some(new), Some(old)),
        };
        let came = new.is_none_or(|place| now.has(node(place)));
        let went = old.is_none_or(|place| now.removed.contains(&node(place)));
        if came && went {
            if !now.outgoing.is_empty() {
                return Ok(());
            }
            self.tasks.pop_front();
            self.report.memberships += 1;
            self.trace(format_args!("done: {task:?}"));
            if let Some(old) = old {
                self.kill_origin(old);
                self.origins[old].gone = true;
            }
            return Ok(());
        }
        let mut changes = Vec::new();
        changes.extend(new.map(|place| Change::AddLearner {
            id: node(place),
            about: About {
                stamp: self.origins[place].stamp,
                text: Bytes::new(),
            },
        }));
        changes.extend(old.map(|place| Change::Remove { id: node(place) }));
        if let Some(member) = &mut self.origins[leader].member {
            // It is refused during another change, and if no voter would remain.
            let proposed = member.propose_membership(&changes);
            if let Err(consensus::Error::Membership(consensus::Refusal::LastVoter)) = proposed {
                self.tasks.pop_front();
                if let Some(new) = new {
                    self.kill_origin(new);
                    self.origins[new].gone = true;
                }
            }
        }
        self.drain_origin(leader)
    }

    /// Checks that no task is pending, and that all members are voters.
    pub(super) fn check_settled(&self) -> Outcome {
        if let Some(task) = self.tasks.front() {
            return Err(format!("{task:?} is not done"));
        }
        let leader = self.leader().ok_or("there is no leader")?;
        let membership = self
            .membership_of(leader)
            .ok_or("the leader does not run")?;
        if !membership.learners.is_empty() || !membership.outgoing.is_empty() {
            return Err(format!("some members do not vote: {membership:?}"));
        }
        Ok(())
    }

    /// Whether a change of the membership is pending.
    pub(super) fn is_changing(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Origins that are or become members.
    pub(super) fn present(&self) -> Vec<usize> {
        let here = |place: &usize| !self.origins[*place].gone;
        (0..self.origins.len()).filter(here).collect()
    }

    /// The leader. If several origins believe to be it, the one with the newest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let role = |origin: &Origin| origin.member.as_ref().map(member::Member::role);
        self.origins
            .iter()
            .enumerate()
            .filter(|(_, origin)| origin.paused.is_none())
            .filter_map(|(place, origin)| Some((place, role(origin)?)))
            .filter(|(_, (role, ..))| *role == Role::Leader)
            .max_by_key(|(_, (_, term, _))| *term)
            .map(|(place, _)| place)
    }

    pub(super) fn membership_of(&self, place: usize) -> Option<Membership> {
        let member = self.origins[place].member.as_ref()?;
        Some(member.status().log.membership)
    }

    /// An origin with an empty disk, which waits to be added.
    fn newcomer(&mut self) -> usize {
        let place = self.origins.len();
        let clock = Clock::new(self.base, &mut self.dice);
        self.origins
            .push(Origin::new(place, Restored::default(), clock));
        self.start_origin(place);
        place
    }
}
