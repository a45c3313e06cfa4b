//! Checks histories of shared objects: did clients see what a single object on one server would have
//! shown them?
//!
//! A test records the requests of its clients and the messages that they receive, with a
//! [`Recorder`] or, with its own clock, [`History::push`]. At the end it calls [`demand`]. The judge
//! only uses the history, not the cluster's internals:
//!
//! * every request is answered exactly once, even through faults;
//! * on a connection, versions never decrease, including the connection that continues it;
//! * equal versions of an object have equal slots, for all clients;
//! * acknowledged writes are never lost, and refused ones are never visible; no value is visible
//!   without a request, before it was written, or as a new one twice;
//! * a result that precedes another request has no greater version;
//! * each slot is a linearizable register with conditional writes (a search, [`Model`]s in
//!   `register`), and each lock a mutex;
//! * messages to all subscribers have one order, and each arrives once; only those in [`gaps`] may be missing.
//!
//! Values must be unique within a slot for a strict check: if two requests write the same value,
//! either of them explains it.
//!
//! [`Model`]: porcupine_rs::Model
//!
//! # When a check fails
//!
//! The history is written to `target/judge/<title>-<seed>.jsonl`, one [`Record`] per line. The
//! failure message contains the path and the seed. To check it again:
//! `cargo run -p selvage-cluster-tests --bin judge -- FILE`.
//!
//! [`playlist`] judges playlists of HLS, by rules of their own.

mod account;
mod delivery;
pub mod gaps;
pub mod history;
mod lock;
pub mod playlist;
mod register;
mod verdict;
mod views;

use std::time::{Duration, Instant};

pub use history::{
    Answer, Ask, Connection, Event, History, Object, Op, Record, Recorder, Slots, Why,
};
pub use verdict::{Verdict, Violation};

use account::Account;

/// The time limit of one search. A history that takes longer is [`Verdict::undecided`].
pub const SEARCH_TIME: Duration = Duration::from_secs(60);

/// Operations per search. The search is exponential in the number of concurrent operations; a
/// thousand sequential ones take milliseconds.
pub const WINDOW_OPS: usize = 1_000;

/// Checks a history.
#[must_use]
pub fn judge(history: &History) -> Verdict {
    let started = Instant::now();
    let mut verdict = Verdict::default();
    let account = Account::of(history, &mut verdict);
    views::judge(history, &account, &mut verdict);
    delivery::judge(history, &account, &mut verdict);
    account.judge_real_time(&mut verdict);
    lock::judge(&account, &mut verdict);
    register::judge(&account, &mut verdict);
    verdict.took = started.elapsed();
    verdict
}

/// Checks a history, and stores it in a file if it has violations.
///
/// # Panics
/// It has violations, or a search did not end in its time.
#[track_caller]
pub fn demand(history: &History) -> Verdict {
    let verdict = judge(history);
    if verdict.holds() && verdict.undecided.is_empty() {
        println!("{verdict}");
        return verdict;
    }
    let folder = crate::target::target_dir().join("judge");
    let path = folder.join(format!("{}-{}.jsonl", history.title, history.seed));
    let kept = std::fs::create_dir_all(&folder).and_then(|()| history.write(&path));
    let kept = match kept {
        Ok(()) => format!("kept in {}", path.display()),
        Err(error) => format!("not kept: {}: {error}", path.display()),
    };
    panic!(
        "the history of {:?} with seed {} does not hold ({kept})\n{verdict}",
        history.title, history.seed
    );
}

#[cfg(test)]
mod random;
#[cfg(test)]
mod tests;
