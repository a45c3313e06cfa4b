//! Channels to the origins, for single calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use node::link::Address;
use node::metrics::{Calls, Timed};
use node::resolve::Addresses;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::transport::Channel;

/// How origins are reached.
#[derive(Clone)]
pub struct Dialling {
    pub settings: node::link::Settings,
    pub tls: Option<node::link::ClientTls>,
    pub calls: Calls,
}

/// One channel to each origin. It connects when it is first used, in the runtime of that call. Clones are the same.
#[derive(Clone)]
pub struct Channels {
    dialling: Dialling,
    addresses: watch::Receiver<Addresses>,
    open: Arc<Mutex<BTreeMap<Address, Timed<Channel>>>>,
}

impl Channels {
    pub fn new(dialling: Dialling, addresses: watch::Receiver<Addresses>) -> Self {
        let open = Arc::default();
        Self {
            dialling,
            addresses,
            open,
        }
    }

    /// Those to the origins that are known now. The links to origins report wrong addresses.
    pub fn all(&self) -> Vec<(Address, Timed<Channel>)> {
        let addresses = self.addresses.borrow().clone();
        let mut open = self.open.lock();
        open.retain(|address, _| addresses.contains(address));
        let Dialling {
            settings,
            tls,
            calls,
        } = &self.dialling;
        let channels = addresses.iter().filter_map(|address| {
            if !open.contains_key(address) {
                let channel = node::link::connect_tls(address, settings, tls.as_ref());
                open.insert(address.clone(), calls.timed(channel.ok()?));
            }
            Some((address.clone(), open.get(address)?.clone()))
        });
        channels.collect()
    }
}
