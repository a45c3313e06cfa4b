//! Keeps the sequence of an object's messages without a gap, with edges that can deliver them from a position on.
//!
//! Servers on standby follow, too. If the next primary's messages do not reach back to the last reported one, it is asked again.

use model::ObjectName;
use session::object::Progress;

use super::{Machine, Notice};
use crate::multi::mirror::Folded;

impl Machine {
    /// A server says how far it has delivered an object's messages.
    pub(in crate::multi) fn progress(
        &mut self,
        server: usize,
        object: &ObjectName,
        progress: Progress,
    ) {
        let mirror = self.servers.get_mut(server);
        let mirror = mirror.and_then(|it| it.mirrors.get_mut(object));
        let (Some(mirror), Some(history)) = (mirror, self.objects.get_mut(object)) else {
            return;
        };
        let is_primary = self.primary == Some(server);
        match progress {
            Progress::Missed if is_primary => {
                let object = object.clone();
                self.notify(Notice::Missed { object, server });
            }
            Progress::Missed => mirror.from = None,
            Progress::Stalled | Progress::Continued => {
                mirror.is_stalled = progress == Progress::Stalled;
                self.report_stall(object);
            }
            // The position belongs to an earlier subscription.
            Progress::Passed(_) if !mirror.live => {}
            Progress::Passed(position) => {
                if mirror.advance(position, history.messages.last()) && is_primary {
                    history.messages.begin_at(position);
                    for payload in history.messages.pass(position) {
                        self.notify_send(object, payload);
                    }
                }
            }
        }
    }

    /// Notifies the program if the primary's `Mirror::is_stalled` differs from the state that the program last got for the object.
    pub(super) fn report_stall(&mut self, object: &ObjectName) {
        let Some(server) = self.primary else {
            return;
        };
        let mirror = self.servers.get(server);
        let mirror = mirror.and_then(|it| it.mirrors.get(object));
        if let (Some(mirror), Some(history)) = (mirror, self.objects.get_mut(object))
            && mirror.live
            && std::mem::replace(&mut history.is_stalled, mirror.is_stalled) != mirror.is_stalled
        {
            let (object, is_stalled) = (object.clone(), mirror.is_stalled);
            self.notify(Notice::Stalled {
                object,
                server,
                is_stalled,
            });
        }
    }

    /// Drops the messages of an update that would follow a gap.
    pub(super) fn keep_gapless(&mut self, server: usize, object: &ObjectName, folded: &mut Folded) {
        let mirror = self.servers.get_mut(server);
        let mirror = mirror.and_then(|it| it.mirrors.get_mut(object));
        let (Some(mirror), Some(history)) = (mirror, self.objects.get_mut(object)) else {
            return;
        };
        if !mirror.follows {
            return;
        }
        let last = history.messages.last();
        folded
            .sends
            .retain(|it| it.position.is_none_or(|at| mirror.advance(at, last)));
        let first = folded.sends.first().and_then(|it| it.position);
        if let Some(first) = first.filter(|_| self.primary == Some(server)) {
            history.messages.begin_at(first);
        }
    }

    /// Subscribes again, with the last reported position, if the primary's messages begin after it.
    pub(super) fn fill_gap(&mut self, server: usize, object: &ObjectName) {
        let mirror = self
            .servers
            .get(server)
            .and_then(|it| it.mirrors.get(object));
        if let (Some(mirror), Some(history)) = (mirror, self.objects.get(object))
            && mirror.live
            && !mirror.reaches(history.messages.last())
        {
            self.subscribe(server, object);
        }
    }

    /// Reports a gap to the program if the new primary cannot supply the messages that the previous primary has not delivered.
    pub(super) fn report_gap(&mut self, server: usize, object: &ObjectName) {
        let mirror = self
            .servers
            .get(server)
            .and_then(|it| it.mirrors.get(object));
        let (Some(mirror), Some(history)) = (mirror, self.objects.get(object)) else {
            return;
        };
        let can_follow = mirror.follows && history.messages.last().is_some();
        let was_on_standby = mirror.since.is_some_and(|it| Some(it) <= self.last_heard);
        if history.begun && !can_follow && !(was_on_standby && history.messages.overlaps(mirror)) {
            let object = object.clone();
            self.notify(Notice::Missed { object, server });
        }
    }
}
