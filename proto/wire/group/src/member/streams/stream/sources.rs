//! Which neighbour pushes which class of fragments.

use std::time::Instant;

use super::{Act, CLASSES, Neighbour, Stream, class};
use crate::PeerId;
use crate::dice::Dice;
use crate::limits::CLASS_SILENT;
use crate::wire::media::Control;

impl Stream {
    /// Asks a neighbour for each class that comes from none, or from one that sends nothing new though there
    /// is something.
    pub(super) fn choose_sources(&mut self, acts: &mut Vec<Act>, dice: &mut Dice, now: Instant) {
        let shown = self.neighbours.values().map(|it| it.map.last).max();
        let newest = self.newest().max(shown.unwrap_or_default());
        for at in 0..CLASSES {
            let class = self.classes[at];
            let is_behind = newest > class.newest + CLASSES as u64;
            let is_stalled = is_behind && class.active + CLASS_SILENT <= now;
            if class.source.is_some() && !is_stalled {
                continue;
            }
            let Some(peer) = self.pick(class.source, dice) else {
                continue;
            };
            if let Some(before) = class.source {
                self.set_push(before, at, false, acts);
            }
            if let Some(probe) = class.probe.filter(|probe| *probe != peer) {
                self.set_push(probe, at, false, acts);
            }
            self.set_push(peer, at, true, acts);
            let class = &mut self.classes[at];
            (class.source, class.probe, class.active) = (Some(peer), None, now);
        }
    }

    /// Tries another neighbour for one class. One that was tried before and sent nothing is given up.
    pub(super) fn try_others(&mut self, acts: &mut Vec<Act>, dice: &mut Dice) {
        for at in 0..CLASSES {
            if let Some(probe) = self.classes[at].probe.take() {
                self.set_push(probe, at, false, acts);
            }
        }
        let at = dice.below(CLASSES);
        let source = self.classes[at].source;
        if let Some(peer) = source.and_then(|_| self.pick(source, dice)) {
            self.set_push(peer, at, true, acts);
            self.classes[at].probe = Some(peer);
        }
    }

    /// A fragment came from a neighbour. If two send the same class, the faster one stays.
    pub(super) fn compare_sources(
        &mut self,
        peer: PeerId,
        id: u64,
        is_new: bool,
        acts: &mut Vec<Act>,
        now: Instant,
    ) {
        let at = class(id);
        let class = &mut self.classes[at];
        let slower = if class.source == Some(peer) {
            None
        } else if class.probe == Some(peer) {
            class.probe = None;
            if is_new {
                class.source.replace(peer)
            } else {
                Some(peer)
            }
        } else {
            return;
        };
        if class.source == Some(peer) {
            class.active = now;
            class.newest = class.newest.max(id);
        }
        if let Some(slower) = slower {
            self.set_push(slower, at, false, acts);
        }
    }

    /// A neighbour that has fragments.
    fn pick(&self, but: Option<PeerId>, dice: &mut Dice) -> Option<PeerId> {
        let has_some = |it: &Neighbour| it.control.is_some() && it.map.last > 0;
        let able = self.neighbours.iter().filter(|(_, it)| has_some(it));
        let able = able
            .map(|(peer, _)| *peer)
            .filter(|peer| Some(*peer) != but);
        dice.pick(able)
    }

    pub(super) fn set_push(&mut self, peer: PeerId, class: usize, on: bool, acts: &mut Vec<Act>) {
        if let Some(neighbour) = self.neighbours.get_mut(&peer) {
            let bit = 1 << class;
            let mask = (neighbour.pushed_from & !bit) | if on { bit } else { 0 };
            if mask != neighbour.pushed_from {
                neighbour.pushed_from = mask;
                acts.push(Act::Control(peer, Control::Push(mask)));
            }
        }
    }
}
