//! Places: how many streams one key, user, token or address has at a time, counted over all edges.
//!
//! A place is a name in the replicated log that one client claims, as publishers claim the names of streams. So it is
//! free again when its client has left or its edge is lost, and another client can find out whether its holder is alive.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use access::AtOnce;
use bytes::Bytes;
use ledger::replica::ClaimOutcome;
use model::{AppInstance, AppName, Epoch, InstanceName, StreamKey, StreamName, VhostName};
use parking_lot::{Mutex, MutexGuard};
use relay::PublicationId;
use relay::placement::ToLog;
use tokio::sync::mpsc;

use edge_cluster::replica::{Request, StreamEvent, WeakHandle};
use edge_runtime::ids::FIRST_PLACE;

/// See the [module](self). Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Places(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    replica: OnceLock<WeakHandle>,
    /// Who is told about each claim.
    claims: Mutex<HashMap<PublicationId, mpsc::UnboundedSender<StreamEvent>>>,
    last: AtomicU64,
}

/// No client can publish in this virtual host.
const VHOST: &str = "selvage-places";

/// Places that are claimed together. Whether a holder is alive takes a while to find out.
const TOGETHER: u32 = 8;

/// How long it may take to find a place. The lease of a lost edge ends before.
const DECIDED_IN: Duration = Duration::from_secs(7);

/// What the holder of a [`Place`] learns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum News {
    /// Another client wants the place. If this one is alive, call [`Place::affirm`], or else drop the place.
    Challenged,
    /// Another client has it.
    Lost,
}

/// A place that one stream of a client takes. It is free when this is dropped.
#[derive(Debug)]
pub struct Place {
    claim: Claim,
    events: mpsc::UnboundedReceiver<StreamEvent>,
}

/// A claim in the log, withdrawn when it is dropped.
#[derive(Debug)]
struct Claim {
    places: Places,
    id: PublicationId,
}

impl Places {
    /// Claims go to this replica of the log.
    pub fn connect(&self, replica: WeakHandle) {
        let _ = self.0.replica.set(replica);
    }

    /// Takes a place; `None` if all are taken by clients that are alive. While the log has no majority, this does not
    /// resolve.
    pub async fn take(&self, wanted: &AtOnce) -> Option<Place> {
        let mut numbers = (0..wanted.most).peekable();
        while numbers.peek().is_some() {
            let (sender, mut events) = mpsc::unbounded_channel();
            let together = numbers.by_ref().take(TOGETHER as usize);
            let claim = |number| self.claim(&wanted.what, number, sender.clone());
            let mut claims: Vec<Claim> = together.filter_map(claim).collect();
            while !claims.is_empty() {
                let StreamEvent::Claim {
                    publication,
                    outcome,
                } = events.recv().await?
                else {
                    continue;
                };
                let Some(index) = claims.iter().position(|claim| claim.id == publication) else {
                    continue;
                };
                match outcome {
                    ClaimOutcome::Granted { .. } => {
                        let claim = claims.swap_remove(index);
                        return Some(Place { claim, events });
                    }
                    ClaimOutcome::Refused | ClaimOutcome::Ended { .. } => {
                        claims.swap_remove(index);
                    }
                    ClaimOutcome::Standby | ClaimOutcome::Lost => {}
                }
            }
        }
        None
    }

    /// As [`Self::take`], within some seconds.
    ///
    /// # Errors
    /// There is no place, or it could not be found out. The text is for people.
    pub(crate) async fn take_in_time(&self, wanted: &AtOnce) -> Result<Place, String> {
        match tokio::time::timeout(DECIDED_IN, self.take(wanted)).await {
            Ok(Some(place)) => Ok(place),
            Ok(None) => {
                let most = wanted.most;
                Err(format!(
                    "This key, user or address has {most} streams already, and may not have more at a time."
                ))
            }
            Err(_) => {
                let why = "The servers could not count in time how many streams this key has.";
                Err(why.to_owned())
            }
        }
    }

    fn claim(
        &self,
        what: &str,
        number: u32,
        events: mpsc::UnboundedSender<StreamEvent>,
    ) -> Option<Claim> {
        let at = AppInstance {
            vhost: VhostName::new(VHOST).ok()?,
            app: AppName::new(what).ok()?,
            instance: InstanceName::default_instance(),
        };
        let name = StreamName::new(&number.to_string()).ok()?;
        let id = PublicationId(FIRST_PLACE | self.0.last.fetch_add(1, Ordering::Relaxed));
        self.0.claims().insert(id, events);
        self.0.send(ToLog::Claim {
            publication: id,
            key: StreamKey { at, name },
            token: Bytes::new(),
            above: Epoch::default(),
        });
        let places = self.clone();
        Some(Claim { places, id })
    }

    /// The log has decided about a claim, or another client challenges it.
    pub fn handle(&self, event: StreamEvent) {
        let (StreamEvent::Claim { publication, .. } | StreamEvent::Challenged { publication }) =
            event
        else {
            return;
        };
        let claims = self.0.claims();
        // One that was withdrawn is free in a moment.
        if let Some(claim) = claims.get(&publication) {
            let _ = claim.send(event);
        }
    }
}

impl Inner {
    fn claims(&self) -> MutexGuard<'_, HashMap<PublicationId, mpsc::UnboundedSender<StreamEvent>>> {
        self.claims.lock()
    }

    fn send(&self, message: ToLog) {
        if let Some(replica) = self.replica.get() {
            replica.send(Request::Streams(message, Bytes::new()));
        }
    }
}

impl Place {
    /// Waits for news. Cancel safe.
    pub(crate) async fn news(&mut self) -> News {
        while let Some(event) = self.events.recv().await {
            match event {
                StreamEvent::Challenged { publication } if publication == self.claim.id => {
                    return News::Challenged;
                }
                StreamEvent::Claim {
                    publication,
                    outcome: ClaimOutcome::Refused | ClaimOutcome::Ended { .. },
                } if publication == self.claim.id => return News::Lost,
                // A claim that the log has lost is made again.
                StreamEvent::Challenged { .. }
                | StreamEvent::Claim { .. }
                | StreamEvent::State { .. } => {}
            }
        }
        News::Lost
    }

    /// The client is alive, and keeps the place.
    pub(crate) fn affirm(&self) {
        self.claim.places.0.send(ToLog::Affirm(self.claim.id));
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.places.0.claims().remove(&self.id);
        self.places.0.send(ToLog::Release(self.id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use edge_cluster::replica;
    use edge_runtime::ids::is_place;

    fn of(request: Option<Request>) -> ToLog {
        match request {
            Some(Request::Streams(message, _)) => message,
            _ => panic!("nothing for the log"),
        }
    }

    fn wanted(most: u32) -> AtOnce {
        let what = "5eed".to_owned();
        AtOnce { most, what }
    }

    #[tokio::test]
    async fn one_of_the_free_places_is_kept_and_the_others_are_given_back() {
        let (replica, mut log) = replica::channel();
        let places = Places::default();
        places.connect(replica.downgrade());
        let wanted = wanted(2);
        let take = places.take(&wanted);
        let decide = async {
            let mut claimed = Vec::new();
            for _ in 0..2 {
                let ToLog::Claim {
                    publication, key, ..
                } = of(log.recv().await)
                else {
                    panic!("no claim");
                };
                claimed.push((publication, key));
            }
            assert_ne!(claimed[0].1, claimed[1].1);
            for (publication, _) in &claimed {
                assert!(is_place(publication.0));
                places.handle(StreamEvent::Claim {
                    publication: *publication,
                    outcome: ClaimOutcome::Granted {
                        epoch: Epoch(7),
                        takeover: false,
                    },
                });
            }
            claimed
        };
        let (place, claimed) = tokio::join!(take, decide);
        let mut place = place.unwrap();
        let ToLog::Release(other) = of(log.recv().await) else {
            panic!("both are kept");
        };
        assert_eq!(other, claimed[1].0);

        let publication = claimed[0].0;
        places.handle(StreamEvent::Challenged { publication });
        assert_eq!(place.news().await, News::Challenged);
        place.affirm();
        assert!(matches!(of(log.recv().await), ToLog::Affirm(it) if it == publication));
        let outcome = ClaimOutcome::Ended { epoch: Epoch(7) };
        places.handle(StreamEvent::Claim {
            publication,
            outcome,
        });
        assert_eq!(place.news().await, News::Lost);
        drop(place);
        assert!(matches!(of(log.recv().await), ToLog::Release(it) if it == publication));
        assert!(places.0.claims().is_empty());
    }

    #[tokio::test]
    async fn nobody_gets_a_place_if_all_holders_are_alive() {
        let (replica, mut log) = replica::channel();
        let places = Places::default();
        places.connect(replica.downgrade());
        let wanted = wanted(TOGETHER + 1);
        let refuse = async {
            for _ in 0..=TOGETHER {
                let publication = loop {
                    if let ToLog::Claim { publication, .. } = of(log.recv().await) {
                        break publication;
                    }
                };
                let outcome = ClaimOutcome::Refused;
                places.handle(StreamEvent::Claim {
                    publication,
                    outcome,
                });
            }
        };
        let (place, ()) = tokio::join!(places.take(&wanted), refuse);
        assert!(place.is_none());
    }
}
