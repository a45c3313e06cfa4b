//! Drives the [`Watch`] of one origin: makes its probes, and holds calls while the origin is silent.

use std::sync::Arc;

use crate::clock::now;
use problems::silence::{Admission, Watch};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::debug;

use super::Shared;
use crate::link::{self, Address};

/// What a process knows about the origin at one address.
#[derive(Debug)]
pub(super) struct Silence {
    pub(super) shared: Arc<Shared>,
    pub(super) address: Address,
    /// Notifies when a silence begins or ends.
    watch: watch::Sender<Watch>,
}

impl Silence {
    pub(super) fn new(shared: Arc<Shared>, address: Address) -> Self {
        Self {
            watch: watch::Sender::new(Watch::new(shared.settings.connect_timeout)),
            shared,
            address,
        }
    }

    pub(super) fn is_silent(&self) -> bool {
        self.watch.borrow().is_silent()
    }

    pub(super) fn outages(&self) -> u64 {
        self.watch.borrow().outages()
    }

    /// Returns whether a call may be sent.
    pub(super) async fn admits(&self) -> bool {
        let mut admission = Admission::Refuse;
        self.change(|it| admission = it.admit(now()));
        let Admission::Hold(end) = admission else {
            return admission == Admission::Send;
        };
        let mut watch = self.watch.subscribe();
        let ended = tokio::time::timeout_at(end.into(), watch.wait_for(|it| !it.is_silent()));
        ended.await.is_ok()
    }

    pub(super) fn handle_answer(&self) {
        self.change(Watch::handle_answer);
    }

    pub(super) fn handle_slow_call(self: &Arc<Self>) {
        self.probe_after(Watch::handle_slow_call);
    }

    pub(super) fn handle_absence(self: &Arc<Self>) {
        self.probe_after(Watch::handle_absence);
    }

    /// Probes the origin for as long as the watch asks for it and a connection to the address is left.
    fn probe_after(self: &Arc<Self>, call: fn(&mut Watch)) {
        if !self.is_probe_due_after(call) {
            return;
        }
        let _runtime = self.shared.runtime.as_ref().map(Handle::enter);
        let weak = Arc::downgrade(self);
        crate::task::spawn(async move {
            while let Some(this) = weak.upgrade() {
                let Shared { settings, tls, .. } = &*this.shared;
                let dialled = link::dial(&this.address, settings, tls.as_ref()).await;
                if !this.is_probe_due_after(|it| it.handle_probe(dialled.is_ok(), now())) {
                    return;
                }
            }
        });
    }

    fn is_probe_due_after(&self, call: impl FnOnce(&mut Watch)) -> bool {
        let mut is_due = false;
        self.change(|watch| {
            call(watch);
            is_due = watch.poll_probe(now());
        });
        is_due
    }

    fn change(&self, call: impl FnOnce(&mut Watch)) {
        self.watch.send_if_modified(|watch| {
            let was_silent = watch.is_silent();
            call(watch);
            let is_silent = watch.is_silent();
            if is_silent != was_silent {
                debug!(address = %self.address, is_silent, "the state of an origin has changed");
            }
            is_silent != was_silent
        });
    }
}
