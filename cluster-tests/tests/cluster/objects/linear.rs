//! Many clients of one cluster, with all kinds of faults: shared objects must behave like single
//! objects on one server.
//!
//! Every origin and edge is a process on its own virtual host, with its own disk ([`Field`]). Thirty
//! clients, three of them facades of all edges, set, remove, clear, send, lock and unlock a few
//! objects. Meanwhile, a [`Nemesis`] kills and stops processes, partitions the network (two sides,
//! one way, only the leader, two sides with a bridge), delays and drops packets, and fills and slows
//! disks. After all faults have ended, the test checks:
//!
//! * each slot is linearizable, each lock a mutex (`selvage_cluster_tests::judge`);
//! * every request is answered exactly once, including those in flight during faults;
//! * no acknowledged write is lost: at the end, new clients read all objects at every edge;
//! * no version goes back on a connection, and equal versions have equal slots;
//! * all origins have the same digest;
//! * no process ended without being killed (on a full disk it may).
//!
//! Messages to all subscribers arrive once and in one order. A client that stays connected may miss
//! only those that `docs/guarantees.md` names: while its own edge was counted as lost or got the state
//! instead of the entries, as that edge's log says, and before the next edge of a facade had its
//! subscription. Their number is printed.
//!
//! A failure names the seed, the faults, and the file with the history, which `cargo run -p
//! selvage-cluster-tests --bin judge -- FILE` checks again. The output of all processes is in the same
//! folder.
//!
//! The long form has several runs with consecutive seeds:
//!
//! ```text
//! SELVAGE_LINEAR_SECONDS=60 SELVAGE_LINEAR_SEED=1 SELVAGE_LINEAR_RUNS=15 \
//!   cluster-tests/run --tier all objects::linear:: --no-capture
//! ```
//!
//! * `SELVAGE_LINEAR_SECONDS`: the duration of each run (short form: 12, with clients that
//!   pause longer between requests).
//! * `SELVAGE_LINEAR_SEED`: the first seed. It determines the faults, the clients' requests and the
//!   random behaviour of the network.
//! * `SELVAGE_LINEAR_RUNS`: the number of runs for each size of cluster.
//!
//! Needs the permissions for a netlab (see the documentation of `selvage-netlab`), and fails without
//! them.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use selvage_cluster_tests::judge::{self, History, Recorder, Verdict};
use selvage_cluster_tests::lab::crowd::{Crowd, Remaining, Size, object_name};
use selvage_cluster_tests::lab::field::{Field, Word};
use selvage_cluster_tests::lab::objects::{Member, with_exact_versions};
use selvage_cluster_tests::lab::{Cadence, SOON, gaps, until_async, until_costly};
use selvage_cluster_tests::nemesis::{Nemesis, Tempo};
use selvage_cluster_tests::target::target_dir;

const EDGES: usize = 3;

const SIZE: Size = Size {
    clients: 30,
    facades: 3,
    objects: 8,
    each: 2,
    think: 8,
};

/// The longest pause of a client in the short form, which shares the machine with other tests.
const SHORT_THINK: u64 = 250;

/// For the judge, the final readers are clients with numbers from here on.
const READERS_FROM: u32 = 1 << 30;

/// How long clients may take to finish their requests after all faults have ended.
const END: Duration = Duration::from_secs(50);

/// How long it may take until all clients have the same version and all origins have applied
/// it.
const LEVEL: Duration = SOON;

fn runs(origins: usize) {
    let number = |name: &str, usual: u64| match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name}={text:?}")),
        Err(_) => usual,
    };
    let first = number("SELVAGE_LINEAR_SEED", 1);
    let seconds = number("SELVAGE_LINEAR_SECONDS", 12);
    let time = Duration::from_secs(seconds);
    let mut sum = 0;
    for seed in first..first + number("SELVAGE_LINEAR_RUNS", 1) {
        sum += Run::of(origins, seed, time);
        println!("{origins} origins: {sum} requests so far, up to seed {seed}");
    }
}

/// A cluster under test.
struct Run {
    title: String,
    seed: u64,
    recorder: Recorder,
    nemesis: Nemesis,
    field: Field,
    saved_often: bool,
}

/// True for one of the two clusters of each seed, in turn.
fn saved_often(origins: usize, seed: u64) -> bool {
    (seed + u64::from(origins > 3)).is_multiple_of(2)
}

impl Run {
    /// Runs the test. Returns the number of requests.
    fn of(origins: usize, seed: u64, time: Duration) -> usize {
        let started = Instant::now();
        let title = format!("linear-{origins}");
        let tempo = Tempo {
            lasts: (300, 2_500),
            between: (300, 1_500),
        };
        let recorder = Recorder::new(&title, seed);
        let mut run = Self {
            nemesis: Nemesis::new(seed, origins, EDGES, time, tempo),
            field: Field::start(origins, EDGES, seed, saved_often(origins, seed)),
            saved_often: saved_often(origins, seed),
            title,
            seed,
            recorder,
        };
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap();
        let edges = run.field.edges.iter().map(|edge| edge.addr).collect();
        let crowd = {
            let _within = runtime.enter();
            let is_long = std::env::var_os("SELVAGE_LINEAR_SECONDS").is_some();
            let think = if is_long { SIZE.think } else { SHORT_THINK };
            Crowd::start(Size { think, ..SIZE }, edges, &run.recorder, seed)
        };
        let set_up = started.elapsed();
        let asked = runtime.block_on(run.go(crowd, time));
        println!(
            "{}: set up in {set_up:?}, altogether {:?}",
            run.title,
            started.elapsed()
        );
        asked
    }

    async fn go(&mut self, mut crowd: Crowd, time: Duration) -> usize {
        let made = &crowd.tally().made;
        until_async("the clients write", SOON, || {
            made.load(Ordering::Relaxed) >= 200
        })
        .await;
        tokio::task::block_in_place(|| self.nemesis.haunt(&mut self.field, time));
        if !self.nemesis.fallen.is_empty() {
            let fallen = self.nemesis.fallen.join("\n");
            self.fail(&format!("processes ended that nobody killed:\n{fallen}"));
        }
        self.nemesis.calm(&mut self.field);
        let calm = Instant::now();
        let ready = tokio::task::block_in_place(|| self.until_ready());
        if let Err(who) = ready {
            self.fail(&format!("not all are ready when everything is well: {who}"));
        }
        let remaining = match crowd.stop(END).await {
            Ok(remaining) => remaining,
            Err(why) => self.fail(&format!("{why}; {:?}", crowd.complaints())),
        };
        let complaints = crowd.complaints();
        if !complaints.is_empty() {
            self.fail(&format!("clients complain: {complaints:#?}"));
        }
        let ended = calm.elapsed();
        let readers = self.read_everywhere().await;
        self.level(&remaining, &readers).await;
        let word = self.until_digests_agree();
        let level = calm.elapsed();

        for facade in &remaining.facades {
            facade.record_failovers().await;
        }
        let verdict = judge::judge(&self.history());
        self.tell(&crowd, &verdict, &word, [ended, level]);
        if !verdict.holds() {
            self.fail(&format!("the history does not hold: {verdict}"));
        }
        let undecided = verdict.undecided.len();
        assert!(
            undecided * 20 <= verdict.searches,
            "{undecided} of {} searches were not decided in their time",
            verdict.searches
        );
        for facade in remaining.facades {
            facade.leave().await;
        }
        verdict.asks
    }

    /// Waits until all nodes are ready. An origin whose disk was full may still be about to end, and is started again.
    fn until_ready(&mut self) -> Result<(), String> {
        for _ in 0..self.field.origins.len() {
            match self.field.until_ready() {
                Err(how) if how.contains("the disk is full") => self.nemesis.calm(&mut self.field),
                ready => return ready,
            }
        }
        self.field.until_ready()
    }

    /// The history so far, with the gaps that the edges have logged.
    fn history(&self) -> History {
        let mut history = with_exact_versions(self.recorder.history());
        for edge in &self.field.edges {
            let (name, began) = (edge.addr.to_string(), self.recorder.began());
            let gaps = gaps::of_edge(&name, &edge.said(), began, self.saved_often);
            history.gaps.list.extend(gaps);
        }
        history
    }

    /// New clients read every object at every edge.
    async fn read_everywhere(&self) -> Vec<Member> {
        let mut readers = Vec::new();
        for (edge, number) in self.field.edges.iter().zip(0_u32..) {
            for object in 0..SIZE.objects {
                let client = READERS_FROM + number;
                let name = object_name(object);
                match Member::join_kept(edge.addr, &name, client, &self.recorder).await {
                    Ok(reader) => readers.push(reader),
                    Err(error) => self.fail(&format!(
                        "{name} cannot be read at {} although everything is well: {error}",
                        edge.id
                    )),
                }
            }
        }
        readers
    }

    /// Waits until all clients have the same version of each object.
    async fn level(&self, remaining: &Remaining, readers: &[Member]) {
        let started = Instant::now();
        let mut looks = Cadence::every(Duration::from_millis(50));
        loop {
            let mut behind = Vec::new();
            for object in (0..SIZE.objects).map(object_name) {
                let members = remaining.members.get(&object).into_iter().flatten();
                let here = readers.iter().filter(|reader| reader.object() == object);
                let members = members.chain(here);
                let mut versions: Vec<(String, u32)> = members
                    .filter(|member| member.over().is_none())
                    .map(|member| (format!("client {}", member.client()), member.version()))
                    .collect();
                for (number, facade) in remaining.facades.iter().enumerate() {
                    if facade.objects.contains(&object) {
                        let version = facade.version(&object).await.unwrap_or_default();
                        versions.push((format!("facade {number}"), version));
                        let slots = facade.slots(&object).await;
                        let found = readers.iter().find(|reader| reader.object() == object);
                        let found = found.map(|reader| reader.look(|seen| seen.slots.clone()));
                        if slots != found {
                            behind.push(format!("facade {number}: {slots:?} and not {found:?}"));
                        }
                        if let Some(back) = facade.went_back() {
                            self.fail(&format!("facade {number}: {back}"));
                        }
                    }
                }
                let newest = versions.iter().map(|(_, version)| *version).max();
                versions.retain(|(_, version)| Some(*version) != newest);
                if !versions.is_empty() {
                    behind.push(format!("{object} is at {newest:?}, but {versions:?}"));
                }
            }
            if behind.is_empty() {
                return;
            }
            if started.elapsed() > LEVEL {
                self.fail(&format!("some stay behind: {behind:#?}"));
            }
            looks.tick_async().await;
        }
    }

    /// Waits until all origins have applied the same log with the same result.
    fn until_digests_agree(&self) -> Word {
        let started = Instant::now();
        let agreed = tokio::task::block_in_place(|| {
            until_costly("digests", LEVEL * 2, || {
                let words: Vec<Option<Word>> = self
                    .field
                    .origins
                    .iter()
                    .map(|origin| origin.word())
                    .collect();
                let first = words.first().cloned().flatten();
                let same = |word: &Option<Word>| {
                    word.as_ref()
                        .zip(first.as_ref())
                        .is_some_and(|(word, first)| {
                            (word.applied, &word.digest) == (first.applied, &first.digest)
                        })
                };
                if words.iter().all(same) {
                    return Some(Ok(first));
                }
                (started.elapsed() > LEVEL).then_some(Err(words))
            })
        });
        match agreed {
            Ok(word) => word.unwrap_or_default(),
            Err(words) => self.fail(&format!("the origins come to different states: {words:#?}")),
        }
    }

    fn tell(&self, crowd: &Crowd, verdict: &Verdict, word: &Word, times: [Duration; 2]) {
        let tally = crowd.tally();
        let count = |counter: &AtomicUsize| counter.load(Ordering::Relaxed);
        println!(
            "{} with seed {}: {} requests: {} writes made, {} refused, {} messages, {} locks, {} \
             unavailable, {} undecided, {} of facades; {} reconnects; the last leader is of term \
             {}, the log of {} entries, digest {}; befallen by {:?}; all answered after {:?}, \
             level after {:?}",
            self.title,
            self.seed,
            verdict.asks,
            count(&tally.made),
            count(&tally.refused),
            count(&tally.sent),
            count(&tally.locked),
            count(&tally.unavailable),
            count(&tally.undecided),
            count(&tally.faced),
            count(&tally.reconnects),
            word.term,
            word.applied,
            word.digest,
            self.nemesis.counts,
            times[0],
            times[1],
        );
        let missed = verdict.missed_in_gaps;
        println!("{missed} deliveries fell into gaps; judged: {verdict}");
    }

    /// Stores everything that helps to find the cause, including the origins' data, and fails.
    fn fail(&self, why: &str) -> ! {
        let name = format!("{}-{}", self.title, self.seed);
        let folder: PathBuf = target_dir().join("judge");
        let path = folder.join(format!("{name}.jsonl"));
        let history = self.history();
        let kept = std::fs::create_dir_all(&folder).and_then(|()| history.write(&path));
        self.field.keep(&folder.join(&name));
        panic!(
            "{}, seed {}: {why}\nthe history: {} ({kept:?})\nwhat befell it:\n{}",
            self.title,
            self.seed,
            path.display(),
            self.nemesis.log.join("\n")
        );
    }
}

mod needs_system {
    use super::*;

    #[test]
    fn shared_objects_of_three_origins_are_linearizable_under_faults() {
        runs(3);
    }

    #[test]
    fn shared_objects_of_five_origins_are_linearizable_under_faults() {
        runs(5);
    }
}
