//! `selvage bench room`: many clients of one shared object, who count reactions and get chat messages.

mod client;
mod socket;
mod tally;

use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use ::client::{ObjectKind, SharedObject};
use amf::Value;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::client::{Client, Plan};
use self::socket::RARELY;
use self::tally::{Histogram, Tally};
use super::so::cpu_of;
use super::so::ours::Selvage;
use super::{SETTLE, usage};
use cli_exit::{self as exit, Failure};

/// Measure one shared object with many clients, increments and chat messages.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Flags {
    /// Clients, half of them at each edge.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=30_000))]
    clients: u32,
    /// Increments of one slot per second, by all clients in turn.
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(0..=100_000))]
    increments: u32,
    /// Chat messages per second.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    messages: u32,
    /// Duration of the measurement, in seconds.
    #[arg(long, value_name = "S", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// Measure only this many clients, spread over all. The others read every 2 s, which saves most of the load's CPU time
    /// and none of the edges' [default: all].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..))]
    closely: Option<u32>,
    /// Connect like a NetConnection [default: like a MultiConnection, which gets the position of each message].
    #[arg(long)]
    plain: bool,
}

const HELP: &str = "\
Three origins and two edges run as processes on this machine. All clients run on one thread of this process.
A message's time runs from the moment at which it is due to be sent until a client has read it, so it includes
delays of the load itself. The exit status is not 0 if a message is missing or the count is not exact.";

const OBJECT: &str = "room";
const SLOT: &str = "likes";
const HANDLER: &str = "chat";
const TEXT: &str = "A chat message of about the usual length, with a greeting.";

/// Clients that connect at the same time.
const JOINING_MAX: usize = 64;

/// How long a client may take to join, and all clients to get the last message and the final count.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How often the load checks whether its own timers are late.
const PROBE_EVERY: Duration = Duration::from_millis(10);

pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(LocalSet::new().run_until(run(flags)))
}

async fn run(flags: &Flags) -> Result<(), Failure> {
    exit::print(&format!(
        "{} clients at 2 edges, {} increments and {} messages a second, {} s\nload of this machine before: {}\n",
        flags.clients,
        flags.increments,
        flags.messages,
        flags.seconds,
        usage::load().as_deref().unwrap_or("unknown"),
    ))?;
    let cluster = Selvage::start().await?;
    let mut senders = Vec::new();
    for edge in 0..cluster.edges.len() {
        let connection = cluster.connect(edge).await?;
        senders.push(
            SharedObject::connect(&connection, OBJECT, ObjectKind::Persistent)
                .await?
                .0,
        );
    }
    let clients = join(&cluster, flags).await?;
    let length = Duration::from_secs(flags.seconds.into());
    let messages = flags.messages * flags.seconds;
    let every = Duration::from_secs(1) / flags.messages;
    let tally = Rc::new(Tally::new(
        Instant::now() + SETTLE,
        every,
        messages,
        flags.clients,
    ));
    let spacing = flags.closely.map_or(1, |it| flags.clients.div_ceil(it));
    for (index, mut client) in (0..).zip(clients) {
        let turn = (flags.increments > 0).then(|| Duration::from_secs(1) / flags.increments);
        let plan = turn.map(|turn| Plan {
            first: tally.start + turn * index,
            every: turn * flags.clients,
            until: tally.start + length,
        });
        // Neighbours are at different edges, so clients are measured in pairs.
        if (index / 2) % spacing != 0 {
            let rare = client.read_rarely(tally.start + RARELY * index / flags.clients);
            client = rare.map_err(|why| Failure::Ended(why.to_string()))?;
        }
        node::task::spawn_local(client.run(index, plan, Rc::clone(&tally)));
    }
    let chat = async {
        for (number, sender) in (0..messages).zip(senders.iter().cycle()) {
            sleep_until(tally.due(number)).await;
            sender
                .send(HANDLER, [f64::from(number).into(), TEXT.into()])
                .await?;
        }
        Ok::<_, Failure>(())
    };
    let (sent, cost) = tokio::join!(chat, measure(&cluster, tally.start, length));
    sent?;
    let count = || {
        senders
            .first()
            .and_then(|it| it.get(SLOT))
            .as_ref()
            .and_then(Value::as_f64)
    };
    let drained = async {
        while !tally.is_complete(count().unwrap_or_default()) {
            sleep(PROBE_EVERY * 10).await;
        }
    };
    let is_complete = timeout(TIMEOUT, drained).await.is_ok();
    exit::print(&tally.report(count().unwrap_or_default()))?;
    exit::print(&cost.report())?;
    match is_complete {
        true => Ok(()),
        false => Err(Failure::Ended(
            "messages are missing, or the count is not exact".to_owned(),
        )),
    }
}

async fn join(cluster: &Selvage, flags: &Flags) -> Result<Vec<Client>, Failure> {
    let (mut joining, mut clients) = (tokio::task::JoinSet::new(), Vec::new());
    let mut places = (0..flags.clients).zip(cluster.edges.iter().cycle());
    loop {
        for (index, edge) in places.by_ref().take(JOINING_MAX - joining.len()) {
            joining.spawn_local(timeout(TIMEOUT, Client::join(*edge, index, flags.plain)));
        }
        let why = match joining.join_next().await {
            None => return Ok(clients),
            Some(Ok(Ok(Ok(client)))) => {
                clients.push(client);
                continue;
            }
            Some(Ok(Ok(Err(why)))) => why.to_string(),
            Some(Ok(Err(_)) | Err(_)) => "no answer in time".to_owned(),
        };
        return Err(Failure::NoConnection(format!(
            "after {} clients: {why}",
            clients.len()
        )));
    }
}

/// What the measurement has cost, in percent of one core.
struct Cost {
    load: f64,
    origins: f64,
    edges: Vec<f64>,
    /// How late the timers of the load's thread were.
    lag: Histogram,
}

async fn measure(cluster: &Selvage, start: Instant, length: Duration) -> Cost {
    let pids = cluster.pids();
    let (origins, edges) = pids.split_at(pids.len() - cluster.edges.len());
    let load = [std::process::id()];
    let groups = Vec::from_iter([&load[..], origins].into_iter().chain(edges.chunks(1)));
    sleep_until(start).await;
    let (began, before) = (
        Instant::now(),
        Vec::from_iter(groups.iter().map(|it| cpu_of(it))),
    );
    let mut lag = Histogram::default();
    while Instant::now() < start + length {
        let due = Instant::now() + PROBE_EVERY;
        sleep_until(due).await;
        lag.add(due.elapsed());
    }
    let mut shares = groups.iter().zip(before).map(|(group, before)| {
        cpu_of(group).saturating_sub(before).as_secs_f64() * 100.0 / began.elapsed().as_secs_f64()
    });
    Cost {
        load: shares.next().unwrap_or_default(),
        origins: shares.next().unwrap_or_default(),
        edges: shares.collect(),
        lag,
    }
}

impl Cost {
    fn report(&self) -> String {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let edges = Vec::from_iter(self.edges.iter().map(|it| format!("{it:.0} %")));
        format!(
            "CPU, of one core: load {:.0} % (one thread), edges {}, origins together {:.0} %; in all {:.0} % of {} %\n\
             lateness of the load's own timers: {}\n",
            self.load,
            edges.join(" and "),
            self.origins,
            self.load + self.origins + self.edges.iter().sum::<f64>(),
            cores * 100,
            self.lag,
        )
    }
}
