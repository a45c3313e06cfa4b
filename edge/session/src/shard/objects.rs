//! Events of shared objects for the clients of a shard.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use ledger::replica::{Recipients, SubscriberId};
use model::object::ObjectUpdate;
use session::object::Position;

use super::Shard;
use crate::client::{Client, EncodedUpdate};
use edge_cluster::replica::ClientEvent;
use edge_observe::trace::DeliverySpan;
use edge_runtime::ids::shard_of;

impl Shard {
    pub(super) fn handle_object(&self, event: ClientEvent) {
        match event {
            ClientEvent::Updated {
                to,
                update,
                positions,
                span,
            } => self.update(&to, update, positions, span),
            ClientEvent::Marked {
                to,
                name,
                kind,
                progress,
            } => {
                for client in self.own_of(&to).filter_map(|one| self.client(one.0)) {
                    client.handle_mark(&name, kind, progress);
                    flush_later(client, &self.updated);
                }
            }
            ClientEvent::Operated {
                client,
                call,
                result,
            } => {
                if let Some(client) = self.client(client.0) {
                    client.handle_operated(call, result);
                    flush_later(client, &self.answered);
                }
            }
            ClientEvent::Limited {
                client,
                name,
                status,
                why,
            } => {
                if let Some(client) = self.client(client.0) {
                    client.explain_limit(&name, status, &why);
                }
            }
            ClientEvent::Called {
                client,
                call,
                result,
            } => {
                if let Some(client) = self.client(client.0) {
                    client.handle_call_result(call, result);
                }
            }
            ClientEvent::SessionLost(client) => {
                if let Some(client) = self.client(client.0) {
                    client.report_lost_session();
                }
            }
            ClientEvent::Dismiss(client) => {
                if let Some(client) = self.client(client.0) {
                    client.dismiss();
                }
            }
        }
    }

    /// Passes an update to the recipients on this shard. It is encoded once for all of them.
    fn update(
        &self,
        to: &Recipients,
        update: Arc<ObjectUpdate>,
        positions: Vec<Position>,
        span: Option<Arc<DeliverySpan>>,
    ) {
        let (mut count, mut bytes) = (0, 0);
        match to {
            Recipients::One(one) => {
                if let Some(client) = self.client(one.0) {
                    client.handle_response(&update, positions.first().copied().unwrap_or_default());
                    flush_later(client, &self.answered);
                    count = 1;
                }
            }
            Recipients::Many {
                subscribers,
                except,
            } => {
                let encoded = EncodedUpdate::new(update, positions);
                for one in self.own_of(subscribers).filter(|one| Some(*one) != *except) {
                    if let Some(client) = self.client(one.0) {
                        client.handle_update(&encoded);
                        flush_later(client, &self.updated);
                        count += 1;
                    }
                }
                bytes = count * encoded.bytes();
            }
        }
        if let Some(span) = span {
            span.add(count, bytes);
            self.deliveries.borrow_mut().push(span);
        }
    }

    /// The subscribers on this shard, of a list in ascending order.
    fn own_of<'a>(&self, all: &'a [SubscriberId]) -> impl Iterator<Item = SubscriberId> + use<'a> {
        let index = self.handle.index();
        let first = all.partition_point(|one| shard_of(one.0) < index);
        let rest = all[first..].iter().copied();
        rest.take_while(move |one| shard_of(one.0) == index)
    }

    /// Writes to each client with updates, once.
    pub(super) fn flush_updated(&self) {
        for client in self.answered.take().into_iter().chain(self.updated.take()) {
            client.flush_updates();
        }
        self.deliveries.borrow_mut().clear();
    }
}

fn flush_later(client: Rc<Client>, list: &RefCell<Vec<Rc<Client>>>) {
    if client.mark_updated() {
        list.borrow_mut().push(client);
    }
}
