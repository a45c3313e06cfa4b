//! Health for orchestrators: `/livez`, `/readyz`, `/servingz`, `/startupz`.
//!
//! | path | 200 if | 503 with the reason means |
//! |---|---|---|
//! | `/livez` | the process answers | restart it |
//! | `/startupz` | [`Health::started`] was called | wait longer |
//! | `/readyz` | started, not draining, and each [`Condition`] holds | send it no clients |
//! | `/servingz` | as `/readyz`, but also during the drain of a process that is being terminated | the same |
//!
//! A draining process is not ready, but alive. `/servingz` is the readiness probe for Kubernetes, which sends no new
//! clients to a terminating pod in any case, but ends its UDP flows as soon as that probe fails.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::shutdown::Drain;

pub use crate::http::{ClientAddr, Server};

/// The state of this node's health. Clones are the same state.
#[derive(Debug, Clone)]
pub struct Health {
    inner: Arc<Inner>,
    drain: Drain,
}

#[derive(Debug)]
struct Inner {
    state: Mutex<State>,
    changes: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct State {
    started: bool,
    /// The reasons of conditions that do not hold, by name.
    conditions: BTreeMap<&'static str, Option<String>>,
}

/// A 200 or a 503, with its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The check passes.
    Ok,
    /// The check fails, for this reason.
    Not(String),
}

impl Health {
    /// A node that is alive, has not started, and will be not ready once `drain` starts.
    pub fn new(drain: Drain) -> Self {
        let inner = Inner {
            state: Mutex::default(),
            changes: watch::Sender::new(0),
        };
        Self {
            inner: Arc::new(inner),
            drain,
        }
    }

    /// Start-up is complete: all listeners are bound.
    pub fn started(&self) {
        self.change(|state| state.started = true);
    }

    /// Adds a condition of readiness, such as `origins reachable`. It does not hold until
    /// [`Condition::hold`] is called. Two handles of one name are the same condition.
    pub fn condition(&self, name: &'static str) -> Condition {
        self.change(|state| {
            state
                .conditions
                .entry(name)
                .or_insert_with(|| Some("not known yet".into()));
        });
        Condition {
            health: self.clone(),
            name,
        }
    }

    /// The answer to `/startupz`.
    pub fn startup(&self) -> Verdict {
        self.read(|state| {
            if state.started {
                Verdict::Ok
            } else {
                Verdict::Not("starting".into())
            }
        })
    }

    /// The answer to `/readyz`.
    pub fn ready(&self) -> Verdict {
        if self.drain.is_draining() {
            return Verdict::Not("draining".into());
        }
        self.conditions()
    }

    /// The answer to `/servingz`.
    pub fn serving(&self) -> Verdict {
        match self.drain.is_terminating() {
            true => self.conditions(),
            false => self.ready(),
        }
    }

    /// Whether the node has started and each [`Condition`] holds, draining or not.
    pub fn conditions(&self) -> Verdict {
        self.read(|state| {
            let unmet = state
                .conditions
                .iter()
                .filter_map(|(name, why)| Some(format!("{} (required: {name})", why.as_ref()?)));
            let starting = (!state.started).then(|| "starting".to_owned());
            let reasons: Vec<_> = starting.into_iter().chain(unmet).collect();
            if reasons.is_empty() {
                Verdict::Ok
            } else {
                Verdict::Not(reasons.join("; "))
            }
        })
    }

    /// Resolves when the node is ready.
    pub async fn until_ready(&self) {
        let mut changes = self.inner.changes.subscribe();
        while self.ready() != Verdict::Ok {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// The paths, to be merged into a router that serves more.
    pub fn router(&self) -> Router {
        let route = |ask: fn(&Self) -> Verdict| {
            let health = self.clone();
            get(move || std::future::ready(answer(&ask(&health))))
        };
        Router::new()
            .route("/livez", route(|_| Verdict::Ok))
            .route("/readyz", route(Self::ready))
            .route("/servingz", route(Self::serving))
            .route("/startupz", route(Self::startup))
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.inner.state.lock());
        self.inner.changes.send_modify(|version| *version += 1);
    }

    fn read<R>(&self, read: impl FnOnce(&State) -> R) -> R {
        read(&self.inner.state.lock())
    }
}

/// A condition of readiness.
#[derive(Debug, Clone)]
pub struct Condition {
    health: Health,
    name: &'static str,
}

impl Condition {
    /// The condition holds.
    pub fn hold(&self) {
        self.set(None);
    }

    /// The condition does not hold, for this reason.
    pub fn break_with(&self, reason: impl Into<String>) {
        self.set(Some(reason.into()));
    }

    fn set(&self, why: Option<String>) {
        self.health.change(|state| {
            state.conditions.insert(self.name, why);
        });
    }
}

fn answer(verdict: &Verdict) -> (StatusCode, String) {
    match verdict {
        Verdict::Ok => (StatusCode::OK, "ok\n".into()),
        Verdict::Not(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;

    async fn ask(addr: std::net::SocketAddr, path: &str) -> (u16, String) {
        let mut io = TcpStream::connect(addr).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
        io.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        io.read_to_string(&mut response).await.unwrap();
        let status = response.split(' ').nth(1).unwrap().parse().unwrap();
        (
            status,
            response.split_once("\r\n\r\n").unwrap().1.to_owned(),
        )
    }

    #[tokio::test]
    async fn a_node_starts_becomes_ready_and_drains_as_an_orchestrator_sees_it() {
        let drain = Drain::new();
        let health = Health::new(drain.clone());
        let origins = health.condition("origins reachable");
        let server = crate::http::Server::bind(([127, 0, 0, 1], 0).into(), health.router())
            .await
            .unwrap();
        let addr = server.addr();
        assert_ne!(addr.port(), 0);
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let serving = tokio::spawn(server.run(async { stopped.await.unwrap_or_default() }));

        assert_eq!(ask(addr, "/livez").await, (200, "ok\n".into()));
        assert_eq!(ask(addr, "/startupz").await, (503, "starting\n".into()));
        let unready = "starting; not known yet (required: origins reachable)\n";
        assert_eq!(ask(addr, "/readyz").await, (503, unready.into()));

        health.started();
        assert_eq!(ask(addr, "/startupz").await, (200, "ok\n".into()));
        origins.break_with("origin-0: connection refused");
        let unready = "origin-0: connection refused (required: origins reachable)\n";
        assert_eq!(ask(addr, "/readyz").await, (503, unready.into()));
        origins.hold();
        assert_eq!(ask(addr, "/readyz").await, (200, "ok\n".into()));

        drain.start();
        assert_eq!(ask(addr, "/readyz").await, (503, "draining\n".into()));
        assert_eq!(ask(addr, "/livez").await, (200, "ok\n".into()));
        assert_eq!(ask(addr, "/servingz").await, (503, "draining\n".into()));
        drain.start_terminating();
        assert_eq!(ask(addr, "/readyz").await, (503, "draining\n".into()));
        assert_eq!(ask(addr, "/servingz").await, (200, "ok\n".into()));

        assert_eq!(ask(addr, "/nonsense").await.0, 404);
        stop.send(()).unwrap();
        serving.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn waiting_for_readiness_names_the_last_condition() {
        let health = Health::new(Drain::new());
        let (a, b) = (health.condition("a"), health.condition("b"));
        let waiting = tokio::spawn({
            let health = health.clone();
            async move { health.until_ready().await }
        });
        b.hold();
        health.started();
        let unready = "not known yet (required: a)";
        assert_eq!(health.ready(), Verdict::Not(unready.into()));
        a.hold();
        waiting.await.unwrap();
    }
}
