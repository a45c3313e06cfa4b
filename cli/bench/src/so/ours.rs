//! The cluster: three origins and two edges on this machine, with RTMP clients as writers and
//! subscribers.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use amf::Value;
use client::{NetConnection, ObjectEvent, Options, SharedObject, SharedObjectEvents, Target};
use model::ObjectKind;
use tempfile::TempDir;
use tokio::process::Child;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Sample, Window};
use crate::processes::{edge_in, listening, origin_in, spawn};
use cli_exit::Failure;

/// How long the cluster may take to start.
const PATIENCE: Duration = Duration::from_secs(30);

/// The five processes. They are killed on drop.
pub(crate) struct Selvage {
    processes: Vec<Child>,
    pub(crate) edges: Vec<SocketAddr>,
    _folder: TempDir,
}

/// The results of a fan-out.
pub(super) struct Fanout {
    /// From a write to its answer, microseconds.
    pub(super) committed: Vec<u64>,
    /// From a write until the last subscriber has received it, microseconds.
    pub(super) last: Vec<u64>,
    /// The CPU time of all processes.
    pub(super) cpu: Duration,
}

impl Selvage {
    /// Starts three origins, with their logs in a folder, and two edges.
    pub(crate) async fn start() -> Result<Self, Failure> {
        let folder = crate::processes::folder()?;
        let mut held = Vec::new();
        let mut origins = Vec::new();
        for _ in 0..3 {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
                .map_err(|source| Failure::here("no free port", source))?;
            origins.push(
                listener
                    .local_addr()
                    .map_err(|source| Failure::here("no free port", source))?
                    .to_string(),
            );
            held.push(listener);
        }
        drop(held);
        let peers: Vec<_> = origins
            .iter()
            .enumerate()
            .map(|(place, addr)| format!("{}={addr}", place + 1))
            .collect();
        let mut processes = Vec::new();
        for (place, addr) in origins.iter().enumerate() {
            let mut command = origin_in(folder.path())?;
            command
                .args(["--id", &format!("origin-{place}")])
                .args(["--listen", addr, "--http", "127.0.0.1:0"])
                .args(["--peers", &peers.join(",")])
                .arg("--data")
                .arg(folder.path().join(format!("origin-{place}")));
            processes.push(spawn(command)?);
        }
        let mut edges = Vec::new();
        for place in 0..2 {
            let mut command = edge_in(folder.path())?;
            command
                .args(["--id", &format!("edge-{place}")])
                .args(["--origins", &origins.join(",")])
                .args(["--rtmp", "127.0.0.1:0", "--http", "127.0.0.1:0"])
                .env("SELVAGE_LIMITS__CONNECTIONS_PER_ADDRESS", "20000");
            let mut edge = spawn(command)?;
            edges.push(listening(&mut edge, "rtmp").await?);
            processes.push(edge);
        }
        let ours = Self {
            processes,
            edges,
            _folder: folder,
        };
        ours.first_write().await?;
        Ok(ours)
    }

    async fn first_write(&self) -> Result<(), Failure> {
        let tried = async {
            for place in 0..self.edges.len() {
                loop {
                    let answered = async {
                        let nc = self.connect(place).await?;
                        let (object, mut events) = use_object(&nc, "first").await?;
                        object.set("a", Value::from("b")).await?;
                        answered(&mut events).await
                    };
                    match answered.await {
                        Ok(()) => break,
                        Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                    }
                }
            }
        };
        timeout(PATIENCE, tried).await.map_err(|_| {
            Failure::here(
                "the cluster takes no write",
                std::io::ErrorKind::TimedOut.into(),
            )
        })
    }

    /// The processes: the origins, and then the edges.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.iter().filter_map(Child::id).collect()
    }

    pub(crate) async fn connect(&self, turn: usize) -> Result<NetConnection, Failure> {
        let addr = self.edges[turn % self.edges.len()];
        let target: Target = format!("rtmp://{addr}/bench")
            .parse()
            .map_err(|error| Failure::Client(client::Error::Url(error)))?;
        let (nc, _) = NetConnection::connect(&target, &Options::player()).await?;
        Ok(nc)
    }

    /// Each writer has an object of its own, and waits for each answer before it writes again.
    pub(super) async fn write(
        &self,
        writers: usize,
        value: usize,
        seconds: Duration,
    ) -> Result<Sample, Failure> {
        let mut objects = Vec::new();
        for writer in 0..writers {
            let nc = self.connect(writer).await?;
            let object = use_object(&nc, &format!("writer-{writer}")).await?;
            objects.push((nc, object));
        }
        let window = Window::new(seconds);
        let mut tasks = JoinSet::new();
        for (nc, (object, mut events)) in objects {
            tasks.spawn(node::task::boxed(async move {
                let _open = nc;
                let mut sample = Sample::default();
                let mut turn = 0_u64;
                while Instant::now() < window.until {
                    turn += 1;
                    let text = super::text(value, turn);
                    let begun = Instant::now();
                    object.set("value", Value::from(text)).await?;
                    answered(&mut events).await?;
                    sample.note(begun, window);
                }
                Ok(sample)
            }));
        }
        Sample::collect(tasks, window, self.pids()).await
    }

    /// One writer, with subscribers on both edges.
    pub(super) async fn fan_out(
        &self,
        subscribers: usize,
        value: usize,
        writes: usize,
        every: Duration,
    ) -> Result<Fanout, Failure> {
        let (delivered, mut arrivals) = tokio::sync::mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        // Each run needs a new object: writing the value that a slot has is no change.
        let name = format!("fanout-{subscribers}");
        for subscriber in 0..subscribers {
            let nc = self.connect(subscriber).await?;
            let (object, mut events) = use_object(&nc, &name).await?;
            let delivered = delivered.clone();
            tasks.spawn(node::task::boxed(async move {
                let _open = (nc, object);
                while let Ok(event) = events.next().await {
                    if let ObjectEvent::Sync(sync) = event
                        && delivered.send((sync.version, Instant::now())).is_err()
                    {
                        return;
                    }
                }
            }));
        }
        let nc = self.connect(0).await?;
        let (object, mut events) = use_object(&nc, &name).await?;
        while arrivals.try_recv().is_ok() {}
        let before = super::cpu_of(&self.pids());
        let mut fanout = Fanout {
            committed: Vec::new(),
            last: Vec::new(),
            cpu: Duration::ZERO,
        };
        for turn in 0..writes {
            let begun = Instant::now();
            object
                .set("value", Value::from(super::text(value, turn as u64)))
                .await?;
            answered(&mut events).await?;
            let version = object.data().version;
            fanout.committed.push(micros(begun.elapsed()));
            let mut left = subscribers;
            while left > 0 {
                let next = timeout(PATIENCE, arrivals.recv()).await;
                let Ok(Some((delivered, at))) = next else {
                    return Err(Failure::Ended(format!(
                        "{left} subscribers did not receive a change"
                    )));
                };
                if delivered >= version {
                    left -= 1;
                    if left == 0 {
                        fanout.last.push(micros(at.duration_since(begun)));
                    }
                }
            }
            tokio::time::sleep(every.saturating_sub(begun.elapsed())).await;
        }
        fanout.cpu = super::cpu_of(&self.pids()).saturating_sub(before);
        Ok(fanout)
    }
}

async fn use_object(
    nc: &NetConnection,
    name: &str,
) -> Result<(SharedObject, SharedObjectEvents), Failure> {
    let (object, mut events) = SharedObject::connect(nc, name, ObjectKind::Persistent).await?;
    // The first event has the object's content.
    while !matches!(events.next().await?, ObjectEvent::Sync(_)) {}
    Ok((object, events))
}

/// Waits for the answer to a write.
async fn answered(events: &mut SharedObjectEvents) -> Result<(), Failure> {
    loop {
        match events.next().await? {
            ObjectEvent::Sync(sync) => {
                if sync
                    .list
                    .iter()
                    .any(|change| change.code == client::SyncCode::Success)
                {
                    return Ok(());
                }
                if sync
                    .list
                    .iter()
                    .any(|change| change.code == client::SyncCode::Reject)
                {
                    return Err(Failure::Ended("a write was refused".to_owned()));
                }
            }
            ObjectEvent::Status { code } => return Err(Failure::Ended(code)),
            ObjectEvent::Message { .. } => {}
        }
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
