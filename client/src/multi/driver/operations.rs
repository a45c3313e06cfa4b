//! Connects the machine's operations to the program.

use std::time::Instant;

use model::ObjectName;
use session::client::operations::{Operation, Outcome, Refusal};
use session::object::{ObjectMessage, WireEvent};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::Driver;
use crate::Error;
use crate::limits::CLOSE_PATIENCE;
use crate::room::Presence;

impl Driver {
    pub(in crate::multi) fn operate(
        &mut self,
        object: &ObjectName,
        operation: Operation,
        answer: oneshot::Sender<Outcome>,
    ) -> Result<(), Error> {
        let ticket = self.next_ticket;
        (self.machine(object)?).operate(object, operation, ticket, Instant::now())?;
        self.operations.insert(ticket, answer);
        self.next_ticket += 1;
        Ok(())
    }

    pub(in crate::multi) fn presence(&mut self, object: &ObjectName) -> Result<Presence, Error> {
        if self.machine(object)?.lacks_rooms() {
            return Err(Refusal::unsupported().into());
        }
        Ok(self.members.entry(object.clone()).or_default().subscribe())
    }

    /// Releases the objects in which the client is present, before the connection ends. Otherwise the cluster would keep its presence for
    /// some seconds, in case the client reconnects at another edge.
    pub(super) fn leave_rooms(&self) -> Option<JoinHandle<()>> {
        let machine = self.machine.as_ref()?;
        let nc = self.nc(machine.primary()?).ok()?;
        let releases = machine.present_in().map(|(object, kind)| {
            let mut release = ObjectMessage::new(object.as_str(), kind, 0);
            release.events.push(WireEvent::Release);
            release
        });
        let releases = Some(Vec::from_iter(releases)).filter(|it| !it.is_empty())?;
        let leave = async move {
            for release in releases {
                nc.send_object(release).await?;
            }
            nc.close().await
        };
        Some(tokio::spawn(async move {
            let _ = tokio::time::timeout(CLOSE_PATIENCE, leave).await;
        }))
    }
}
