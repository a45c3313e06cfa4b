//! Sends the lease requests of this edge to an origin.

use std::collections::BTreeMap;
use std::sync::Arc;

use fabric::v1::LeaseMessage;
use fabric::v1::leases_client::LeasesClient;
use ledger::lease::{Keep, Reply};
use node::link::Address;
use node::resolve::Addresses;
use node_lease::Leases;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::transport::Channel;

use super::channels::Dialling;

struct Sender {
    dialling: Dialling,
    addresses: watch::Receiver<Addresses>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    channels: BTreeMap<Address, Channel>,
    /// The origin that was asked last, and whether it has answered. If it has not, the next one is asked.
    last: Option<(Address, bool)>,
}

/// The leases of the edge with this name. Must be called in a tokio runtime.
pub fn start(name: String, dialling: Dialling, addresses: watch::Receiver<Addresses>) -> Leases {
    let sender = Arc::new(Sender {
        dialling,
        addresses,
        state: Mutex::default(),
    });
    let id = u64::from_be_bytes(client::random_bytes());
    let send = move |keep| node::task::boxed(sender.clone().send(keep));
    Leases::start(id, name, Box::new(send))
}

impl Sender {
    async fn send(self: Arc<Self>, keep: Keep) -> Option<Reply> {
        let (address, channel) = self.choose()?;
        let mut origin = LeasesClient::new(self.dialling.calls.timed(channel));
        let data = keep.encode();
        let answer = origin.keep(LeaseMessage { data }).await.ok()?;
        let mut state = self.state.lock();
        state.last = Some((address, true));
        Reply::decode(&answer.get_ref().data).ok()
    }

    fn choose(&self) -> Option<(Address, Channel)> {
        let mut known: Vec<Address> = self.addresses.borrow().iter().cloned().collect();
        known.sort();
        let mut state = self.state.lock();
        state.channels.retain(|address, _| known.contains(address));
        let is_next = |address: &&Address| match &state.last {
            Some((last, has_answered)) => *address > last || *has_answered && *address == last,
            None => true,
        };
        let address = known.iter().find(is_next).or(known.first())?.clone();
        state.last = Some((address.clone(), false));
        if !state.channels.contains_key(&address) {
            let Dialling { settings, tls, .. } = &self.dialling;
            let channel = node::link::connect_tls(&address, settings, tls.as_ref()).ok()?;
            state.channels.insert(address.clone(), channel);
        }
        let channel = state.channels.get(&address)?.clone();
        Some((address, channel))
    }
}
