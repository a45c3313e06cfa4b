//! Checks that the edge's name is unique in the cluster.
//!
//! The log, the metrics and the directory of peers identify edges by name; two edges with one name would
//! end each other's publishes and writes. So an edge that starts first asks the origins whether another
//! running process has its name.
//!
//! The answers also say how many origins are absent, so that the edge does not have to find that out by timeouts.

use std::collections::BTreeSet;
use std::time::Duration;

use fabric::limits::PEERS_SILENCE;
use fabric::v1::{Greeting, NameCheck, peers_client::PeersClient};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use node::failure::{Failure, chain};
use node::health::Condition;
use node::link::{Address, Settings};
use node::resolve::Addresses;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::LinkSetup;

/// How long an origin may take to answer: five round trips with TLS and the link secret.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// How long the other origins may take after the first answer. All origins know the same edges, unless
/// they have just started.
const OTHERS_TIME: Duration = Duration::from_millis(200);

/// The shortest pause between two rounds. Each edge adds its own jitter, so that two edges that start
/// together do not stay in step.
const PAUSE: Duration = Duration::from_millis(60);

/// The longest pause between two rounds while no origin answers.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// An edge whose name was taken gets it only from an origin that has been up for this long: all other
/// edges have connected to that origin by then.
const KNOWN_FOR: Duration = Duration::from_secs(2);

/// How long no origin may answer before that is a warning. Edges and origins often start together.
const QUIET_START: Duration = Duration::from_secs(1);

/// A list of the origins' addresses that is empty until the name is free, and the task that fills it.
/// `condition` says why it is empty. The edge's tasks run meanwhile, so that clients get responses.
pub fn once_free(
    setup: LinkSetup,
    mut addresses: watch::Receiver<Addresses>,
    condition: Condition,
) -> (watch::Receiver<Addresses>, impl Future<Output = ()>) {
    let (known, receiver) = watch::channel(Addresses::default());
    let task = async move {
        until_free(&setup, &addresses, &condition).await;
        condition.hold();
        loop {
            let now = addresses.borrow_and_update().clone();
            known.send_replace(now);
            if addresses.changed().await.is_err() {
                // A channel without a sender would wake its receivers for nothing.
                return known.closed().await;
            }
        }
    };
    (receiver, task)
}

/// What the origins answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    /// Another running process has the name.
    Taken,
    /// No other process has it. One of the origins has been up for this long.
    Free(Duration),
    /// No origin has answered.
    Unknown,
}

/// The origins that have missed a round.
#[derive(Default)]
struct Missing {
    unanswered: BTreeSet<Address>,
    /// How many origins are absent, as the others say. An edge may know them by other addresses, so only the number is compared.
    absent: u32,
}

impl Missing {
    /// Gives up on the addresses without an answer, unless one of them may lead to an origin that is only slow.
    fn skip(self, setup: &LinkSetup) {
        if self.unanswered.len() <= self.absent as usize {
            setup.origins.set_absent_at_start(self.unanswered.len());
            self.unanswered
                .iter()
                .for_each(|it| setup.client.presume_silent(it));
        }
    }
}

async fn until_free(
    setup: &LinkSetup,
    addresses: &watch::Receiver<Addresses>,
    condition: &Condition,
) {
    let backoff = model::Backoff {
        first: PAUSE + Duration::from_millis(setup.incarnation % 64),
        longest: PAUSE_MAX,
    };
    let mut unanswered = 0;
    let mut refused = None;
    let mut said = false;
    let quiet_until = Instant::now() + QUIET_START;
    loop {
        let mut missing = Missing::default();
        match ask_all(setup, addresses, quiet_until, &mut missing).await {
            Round::Free(known) if refused.is_none() || known >= KNOWN_FOR => {
                missing.skip(setup);
                break;
            }
            Round::Taken => {
                unanswered = 0;
                let since = *refused.get_or_insert_with(Instant::now);
                // Origins forget a killed process only after a while.
                if !said && since.elapsed() > PEERS_SILENCE * 2 {
                    said = true;
                    condition.break_with("another running edge has its name");
                    warn!(
                        edge = %setup.edge,
                        "another running edge has this name: this edge waits and serves no clients. \
                         Give each edge an id of its own (--id, SELVAGE_ID)"
                    );
                }
            }
            Round::Free(_) => unanswered = 0,
            Round::Unknown => unanswered += 1,
        }
        let more = if said { PEERS_SILENCE } else { Duration::ZERO };
        tokio::time::sleep(backoff.after(unanswered + 1) + more).await;
    }
    if said {
        info!(edge = %setup.edge, "the name is free now");
    }
}

async fn ask_all(
    setup: &LinkSetup,
    addresses: &watch::Receiver<Addresses>,
    quiet_until: Instant,
    missing: &mut Missing,
) -> Round {
    let addresses = addresses.borrow().clone();
    missing.unanswered.clone_from(&addresses);
    let mut asked: FuturesUnordered<_> = addresses
        .iter()
        .map(|address| async move {
            let asked = tokio::time::timeout(ANSWER_TIME, ask(setup, address)).await;
            let failed = match asked {
                Ok(Ok(answer)) => {
                    setup.origins.set_problem(address, None);
                    return Some((address, answer));
                }
                Ok(Err(error)) => {
                    node::link::warn_if_refused(address, &*error);
                    node::link::refusal(&*error).unwrap_or_else(|| chain(&*error))
                }
                Err(_) => "no answer in time".to_owned(),
            };
            if Instant::now() >= quiet_until {
                node::link::warn_unreachable(address, &failed);
            }
            debug!(origin = %address, error = failed, "cannot ask whether the name is free");
            setup.origins.set_problem(address, Some(failed));
            None
        })
        .collect();
    let mut round = Round::Unknown;
    // Without any answer, each request ends by its own timeout and reports that.
    let late = tokio::time::sleep(ANSWER_TIME * 2);
    tokio::pin!(late);
    loop {
        let answer = tokio::select! {
            answer = asked.next() => answer,
            () = &mut late => return round,
        };
        match answer {
            None => return round,
            Some(None) => {}
            Some(Some((_, NameCheck { taken: true, .. }))) => return Round::Taken,
            Some(Some((address, answer))) => {
                missing.unanswered.remove(address);
                missing.absent = missing.absent.max(answer.absent_origins);
                let known = Duration::from_millis(answer.known_millis);
                round = match round {
                    Round::Free(longer) => Round::Free(longer.max(known)),
                    Round::Unknown | Round::Taken => {
                        late.as_mut().reset(Instant::now() + OTHERS_TIME);
                        Round::Free(known)
                    }
                };
            }
        }
    }
}

async fn ask(setup: &LinkSetup, address: &Address) -> Result<NameCheck, Failure> {
    let settings = Settings {
        connect_timeout: ANSWER_TIME,
        ..setup.client.settings().clone()
    };
    let channel = setup.client.dial_with(address, &settings).await?;
    let greeting = Greeting {
        edge: setup.edge.to_string(),
        incarnation: setup.incarnation,
    };
    let asked = PeersClient::new(channel).check_name(greeting).await;
    Ok(asked?.into_inner())
}
