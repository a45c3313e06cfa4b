//! Sends the lease requests of this edge to an origin.

use std::sync::Arc;

use fabric::v1::LeaseMessage;
use fabric::v1::leases_client::LeasesClient;
use ledger::lease::{Keep, Reply};
use node::origins::{Origin, OriginList};
use node_lease::Leases;
use parking_lot::Mutex;

struct Sender {
    origins: OriginList,
    /// The origin that was asked last, and whether it has answered. If it has not, the next one is asked.
    last: Mutex<Option<(String, bool)>>,
}

/// The leases of the edge with this name. Must be called in a tokio runtime.
pub fn start(name: String, origins: &OriginList) -> Leases {
    let sender = Arc::new(Sender {
        // A renewal must not wait for an upload through the admin API.
        origins: origins.with_own_connections(),
        last: Mutex::default(),
    });
    let id = u64::from_be_bytes(client::random_bytes());
    let send = move |keep| node::task::boxed(sender.clone().send(keep));
    Leases::start(id, name, Box::new(send))
}

impl Sender {
    async fn send(self: Arc<Self>, keep: Keep) -> Option<Reply> {
        let (origin, data) = (self.choose()?, keep.encode());
        let mut client = LeasesClient::new(origin.clone());
        let answer = client.keep(LeaseMessage { data }).await.ok()?;
        *self.last.lock() = Some((origin.name().to_owned(), true));
        Reply::decode(&answer.get_ref().data).ok()
    }

    fn choose(&self) -> Option<Origin> {
        let mut last = self.last.lock();
        let has_had_turn = |name: &str| match &*last {
            Some((last, true)) => name < last.as_str(),
            Some((last, false)) => name <= last.as_str(),
            None => false,
        };
        let all = self.origins.all();
        let origin =
            (all.iter()).min_by_key(|it| (it.is_silent(), has_had_turn(it.name()), it.name()))?;
        *last = Some((origin.name().to_owned(), false));
        Some(origin.clone())
    }
}
