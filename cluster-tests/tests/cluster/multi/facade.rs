//! A `MultiConnection` that keeps its events.

use std::sync::Arc;

use client::{
    MultiConnection, MultiEvent, MultiOptions, Need, NetConnection, ObjectKind, Options,
    ServerState, SharedObject, SharedObjectEvents, Target, Value,
};
use parking_lot::Mutex;
use selvage_cluster_tests::lab::{Finished, Process, SOON, until_async};

pub(super) struct Facade {
    pub(super) multi: MultiConnection,
    events: Arc<Mutex<Vec<MultiEvent>>>,
}

impl Facade {
    /// `name` is its argument of `connect`.
    pub(super) fn new(name: &str) -> Self {
        let (connect, need) = (Options::player().with_args([name.into()]), Need::One);
        let (multi, mut receiver) = MultiConnection::with(MultiOptions { connect, need });
        let events = Arc::<Mutex<Vec<_>>>::default();
        let kept = Arc::clone(&events);
        tokio::spawn(async move {
            while let Some(event) = receiver.next().await {
                kept.lock().push(event);
            }
        });
        Self { multi, events }
    }

    /// Connects, and waits for the content of the object `open/a`.
    pub(super) async fn open(name: &str, urls: &[String]) -> Self {
        let this = Self::new(name);
        this.connect(urls).await;
        this
    }

    pub(super) async fn connect(&self, urls: &[String]) {
        self.events.lock().clear();
        self.multi.connect(urls).await.unwrap();
        self.multi
            .shared_object_setup("open/a", true)
            .await
            .unwrap();
        self.until("the object", |it| matches!(it, MultiEvent::Sync { .. }))
            .await;
    }

    pub(super) fn events(&self) -> Vec<MultiEvent> {
        self.events.lock().clone()
    }

    pub(super) async fn until(&self, what: &str, is_it: impl Fn(&MultiEvent) -> bool) {
        until_async(what, SOON, || self.events.lock().iter().any(&is_it)).await;
    }

    pub(super) async fn until_server(&self, server: usize, state: ServerState) {
        let event = MultiEvent::Server { server, state };
        self.until(&format!("{event:?}"), |it| *it == event).await;
    }

    /// The first argument of each message, and the codes of the object's statuses.
    pub(super) fn heard(&self) -> Vec<Value> {
        let heard = |event| {
            if let MultiEvent::SoStatus { code, .. } = event {
                return Some(Value::from(code));
            }
            let MultiEvent::Message { args, .. } = event else {
                return None;
            };
            args.first().cloned()
        };
        self.events().into_iter().filter_map(heard).collect()
    }
}

pub(super) async fn connect_plain(url: &str) -> NetConnection {
    let (target, options) = (Target::connection(url).unwrap(), Options::player());
    NetConnection::connect(&target, &options).await.unwrap().0
}

pub(super) async fn open_plain(connection: &NetConnection) -> (SharedObject, SharedObjectEvents) {
    let opened = SharedObject::connect(connection, "open/a", ObjectKind::Persistent);
    opened.await.unwrap()
}

/// `selvage so`.
pub(super) fn so(words: &[&str]) -> Finished {
    Process::selvage("so", [&["so"], words].concat()).wait(SOON)
}
