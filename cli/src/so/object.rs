//! A subscribed object, and what happens to its connections meanwhile.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use client::{
    Change, MultiConnection, MultiEvent, MultiEvents, ServerState, SyncCode, SyncEvent, Target,
};
use node::clock::sleep_until;
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;

use super::{ConnectArgs, line, say};
use crate::json::show;
use crate::remote::warn;
use cli_exit::Failure;

/// When to print that the command is waiting.
const SILENCE: Duration = Duration::from_secs(2);

/// The status for an object that exists with the other kind (persistent or temporary).
const OTHER_KIND: &str = "SharedObject.BadPersistence";

/// The status for an object that cannot be opened, or is full.
const FAILED: &str = "SharedObject.ObjectCreationFailed";

/// A subscribed object.
pub(super) struct Object {
    pub(super) mc: MultiConnection,
    events: MultiEvents,
    name: String,
    urls: Vec<String>,
    json: bool,
    /// The setup has succeeded.
    is_connected: bool,
    /// The first sync event.
    first: Option<MultiEvent>,
    /// A server has sent the slots, so the failure of another one is not the end.
    is_open: bool,
    /// The last reason for each lost server, so that repeated attempts print it only once.
    lost: BTreeMap<usize, String>,
}

impl Object {
    /// Opens an object of either kind, or of the requested kind.
    pub(super) async fn open(
        urls: &[&str],
        name: &str,
        connect: &ConnectArgs,
        patience: Option<Duration>,
    ) -> Result<Self, Failure> {
        let mut object = Self::connect(urls, name, connect).await?;
        let opened = object.set_up(connect.persistent, patience).await?;
        if opened {
            return Ok(object);
        }
        if connect.persistent {
            let why = "exists and is not persistent; leave out --persistent";
            return Err(Failure::Refused(format!("{name} {why}")));
        }
        object.close().await?;
        // A facade can subscribe to an object with one kind only.
        let mut object = Self::connect(urls, name, connect).await?;
        match object.set_up(true, patience).await? {
            true => Ok(object),
            false => Err(Failure::Refused(format!("{name}: {OTHER_KIND}"))),
        }
    }

    /// Waits until the object is ready; false if it exists with the other kind.
    async fn set_up(
        &mut self,
        persistent: bool,
        patience: Option<Duration>,
    ) -> Result<bool, Failure> {
        let name = self.name.clone();
        self.mc
            .shared_object_setup(&name, persistent)
            .await
            .map_err(|error| Failure::Usage(format!("{name}: {error}")))?;
        let started = tokio::time::Instant::now();
        let mut hint = Some(started + SILENCE);
        let give_up = patience.map(|patience| started + patience);
        loop {
            let event = tokio::select! {
                event = self.next() => event?,
                () = sleep_until(hint), if hint.is_some() => {
                    hint = None;
                    warn(&format!("waiting for {name}: no origin has answered yet"));
                    continue;
                }
                () = sleep_until(give_up) => {
                    let why = "no origin has answered";
                    return Err(Failure::NoConnection(format!("{name}: {why}")));
                }
            };
            if let MultiEvent::SoStatus { code, .. } = &event
                && code == OTHER_KIND
            {
                return Ok(false);
            }
            if let MultiEvent::Sync { .. } = event {
                crate::mirror::claim(&self.mc).await;
                (self.first, self.is_open) = (Some(event), true);
                return Ok(true);
            }
        }
    }

    async fn connect(urls: &[&str], name: &str, connect: &ConnectArgs) -> Result<Self, Failure> {
        let targets: Vec<Target> = urls
            .iter()
            .map(|url| Target::connection(url))
            .collect::<Result<_, _>>()
            .map_err(client::Error::Url)?;
        let urls = targets.iter().map(Target::shown).collect();
        let (mc, events) = MultiConnection::with(connect.servers.options());
        mc.connect_to(targets).await?;
        let mut this = Self {
            mc,
            events,
            name: name.to_owned(),
            urls,
            json: connect.json,
            is_connected: false,
            first: None,
            is_open: false,
            lost: BTreeMap::new(),
        };
        loop {
            if let MultiEvent::OnStatus(status) = this.next().await? {
                this.is_connected = status.complete;
                return match status.complete {
                    true => Ok(this),
                    false => Err(Failure::NoConnection(status.to_string())),
                };
            }
        }
    }

    /// The next event. Changes of the connections are printed to standard error.
    pub(super) async fn next(&mut self) -> Result<MultiEvent, Failure> {
        if let Some(first) = self.first.take() {
            return Ok(first);
        }
        let event = self.events.next().await;
        let event = event.ok_or_else(|| Failure::Ended("the connections".to_owned()))?;
        match &event {
            MultiEvent::Server { server, state } => self.say_state(*server, state),
            MultiEvent::SoStatus { server, code, .. } => {
                if code == OTHER_KIND {
                    return Ok(event);
                }
                if code == "SharedObject.NoReadAccess" || code == FAILED && !self.is_open {
                    return Err(Failure::Refused(format!("{}: {code}", self.name)));
                }
                let why = match code.as_str() {
                    session::room::MISSED => ": some messages may be missing",
                    _ => "",
                };
                warn(&format!("{}: {code}{why}", self.url(*server)));
            }
            MultiEvent::NetStatus { status, .. } if status.is_dismissal() && self.is_connected => {
                return Err(Failure::NoConnection(status.description.clone()));
            }
            MultiEvent::NetStatus { server, status } if status.code.ends_with(".Unverified") => {
                warn(&format!("{}: {}", self.url(*server), status.description));
            }
            // The reason of a refusal.
            MultiEvent::NetStatus { status, .. } if status.code.starts_with("SharedObject.") => {
                warn(&status.description);
            }
            MultiEvent::OnStatus(_)
            | MultiEvent::Sync { .. }
            | MultiEvent::Message { .. }
            | MultiEvent::NsStatus { .. }
            | MultiEvent::NetStatus { .. }
            | MultiEvent::Call { .. } => {}
        }
        Ok(event)
    }

    /// The next finished task; handles events meanwhile.
    pub(super) async fn settle<T: 'static>(
        &mut self,
        tasks: &mut JoinSet<T>,
    ) -> Result<Option<T>, Failure> {
        let done = self.meanwhile(tasks.join_next()).await?;
        done.transpose()
            .map_err(|error| Failure::here("a task failed", io::Error::other(error)))
    }

    /// Handles events until `work` is done.
    pub(super) async fn meanwhile<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        tokio::pin!(work);
        loop {
            tokio::select! {
                // The reason for a refusal arrives before the refusal, and must be printed before the command ends.
                biased;
                event = self.next() => drop(event?),
                done = &mut work => return Ok(done),
            }
        }
    }

    /// Prints an event of the object.
    pub(super) fn print(&self, event: &MultiEvent) -> Result<(), Failure> {
        match event {
            MultiEvent::Sync { event, .. } => self.print_sync(event),
            MultiEvent::Message { handler, args, .. } => {
                let args: Json = args.iter().map(show).collect();
                if self.json {
                    let line = json!({ "code": "message", "method": handler, "args": args });
                    say(&line.to_string())
                } else {
                    say(&format!("- message {handler} {args}"))
                }
            }
            MultiEvent::OnStatus(_)
            | MultiEvent::Server { .. }
            | MultiEvent::SoStatus { .. }
            | MultiEvent::NsStatus { .. }
            | MultiEvent::NetStatus { .. }
            | MultiEvent::Call { .. } => Ok(()),
        }
    }

    fn print_sync(&self, event: &SyncEvent) -> Result<(), Failure> {
        for change in &event.list {
            say(&line(event.version, change, self.json))?;
        }
        Ok(())
    }

    pub(super) fn report(&self, slot: &str, version: u32) -> Result<(), Failure> {
        let change = Change {
            code: SyncCode::Success,
            name: slot.to_owned(),
            value: None,
            old_value: None,
        };
        say(&line(version, &change, self.json))
    }

    fn say_state(&mut self, server: usize, state: &ServerState) {
        let known = match state {
            ServerState::Lost(why) => self.lost.insert(server, why.clone()).as_ref() == Some(why),
            ServerState::Dialling => self.lost.contains_key(&server),
            ServerState::Standby
            | ServerState::Primary
            | ServerState::Unnumbered(_)
            | ServerState::Closed => {
                self.lost.remove(&server);
                false
            }
        };
        if known {
            return;
        }
        let url = self.url(server);
        match state {
            ServerState::Dialling => warn(&format!("{url}: connecting")),
            ServerState::Standby => warn(&format!("{url}: connected")),
            // With one server, "connected" was printed already.
            ServerState::Primary if self.urls.len() == 1 => {}
            ServerState::Primary => warn(&format!("{url}: writes go here")),
            ServerState::Lost(why) => warn(&format!("{url}: no connection, trying again: {why}")),
            ServerState::Unnumbered(why) => {
                warn(&format!("{url}: writes may be applied twice: {why}"));
            }
            ServerState::Closed => {}
        }
    }

    fn url(&self, server: usize) -> &str {
        let url = self.urls.get(server);
        url.map_or("?", |url| model::url::without_query(url))
    }

    pub(super) async fn close(self) -> Result<(), Failure> {
        Ok(self.mc.nc_close().await?)
    }
}
