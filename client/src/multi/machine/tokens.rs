//! Dials a server again if it refuses an open object: the connection's token may have expired, or the program's service may have
//! issued a bad one.

use std::time::Instant;

use model::object::{ObjectEvent, ObjectStatus, ObjectUpdate};

use super::Machine;
use crate::multi::limits::REFRESHES_MAX;

impl Machine {
    /// From now on, each dial gets a fresh token.
    pub(in crate::multi) const fn use_tokens(&mut self) {
        self.has_tokens = true;
    }

    /// Returns whether the update is a refusal that has ended the server's connection. Such a refusal is not final.
    pub(super) fn redial_if_refused(
        &mut self,
        server: usize,
        update: &ObjectUpdate,
        now: Instant,
    ) -> bool {
        let Some(this) = self.servers.get_mut(server) else {
            return false;
        };
        if update.events.contains(&ObjectEvent::UseSuccess) {
            this.refreshes.remove(&update.name);
        }
        let is_refused = update.events == [ObjectEvent::Status(ObjectStatus::NoReadAccess)]
            && this.mirrors.get(&update.name).is_some_and(|it| !it.live);
        // An object that no token has opened is forbidden, and the program must learn that at once.
        let was_open = self.objects.get(&update.name).is_some_and(|it| it.begun);
        if !(self.has_tokens && is_refused && was_open) {
            return false;
        }
        let refreshes = this.refreshes.entry(update.name.clone()).or_default();
        if *refreshes >= REFRESHES_MAX {
            return false;
        }
        *refreshes += 1;
        let why = format!("it refuses the token for the object {}", update.name);
        self.give_up(server, &why, now);
        true
    }
}
