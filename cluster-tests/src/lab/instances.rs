//! A script that tells which incarnation of its instance has answered, and clients that keep calling it.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::raw::Raw;
use super::raw::amf::Amf;
use super::repeating::Repeating;

/// The name of the application.
pub const APP: &str = "probe";

const SCRIPT: &str = "var incarnation = Math.random() + ' ' + new Date().getTime();
Client.prototype.who = function () { return incarnation; };
";

const CALL_EVERY: Duration = Duration::from_millis(200);

/// Writes the application below `parent`, and returns its folder.
///
/// # Panics
/// The files cannot be written.
#[track_caller]
pub fn write_app(parent: &Path) -> PathBuf {
    let folder = parent.join(APP);
    std::fs::create_dir_all(&folder).expect("a folder for the application");
    std::fs::write(folder.join("main.asc"), SCRIPT).expect("a script");
    folder
}

/// One call.
#[derive(Clone, Debug)]
pub struct Call {
    /// Right before it was sent.
    pub asked: Instant,
    /// Right after it ended.
    pub ended: Instant,
    /// Its result.
    pub reply: Reply,
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// This incarnation has answered.
    From(String),
    /// The edge answered with `_error`.
    Failed,
    /// The connection failed, or could not be opened.
    Disconnected(String),
}

impl Call {
    /// Whether the script has answered it.
    #[must_use]
    pub const fn is_answered(&self) -> bool {
        matches!(self.reply, Reply::From(_))
    }
}

/// Calls an instance five times a second, one call at a time. It connects again when its connection fails.
#[must_use]
pub fn keep_calling(edge: SocketAddr, instance: &str) -> Repeating<Call> {
    let path = format!("{APP}/{instance}");
    let mut connection = None;
    Repeating::every(CALL_EVERY, move || {
        let asked = Instant::now();
        let raw = connection.take();
        let raw = raw.map_or_else(|| Raw::connect(edge, &path), Ok);
        let reply = raw.and_then(|mut raw| {
            let reply = call(&mut raw)?;
            connection = Some(raw);
            Ok(reply)
        });
        let reply = reply.unwrap_or_else(|error| Reply::Disconnected(error.to_string()));
        let ended = Instant::now();
        [Call {
            asked,
            ended,
            reply,
        }]
    })
}

fn call(raw: &mut Raw) -> io::Result<Reply> {
    match raw.call(0, "who", &[Amf::Null]) {
        Ok(values) => {
            let incarnation = values.last().and_then(Amf::as_text);
            Ok(incarnation.map_or(Reply::Failed, |it| Reply::From(it.to_owned())))
        }
        Err(error) if error.to_string().starts_with("_error") => Ok(Reply::Failed),
        Err(error) => Err(error),
    }
}

/// For how long two incarnations of one instance have certainly both been running, if any have.
///
/// An incarnation runs at least from its first answer until the last call that it answers is sent. Delays of the
/// network or of the test only shorten that interval, so they cannot cause a false report.
#[must_use]
pub fn overlap(calls: &[Call]) -> Option<Duration> {
    let mut intervals = BTreeMap::new();
    for call in calls {
        if let Reply::From(incarnation) = &call.reply {
            let (from, to) = intervals
                .entry(incarnation)
                .or_insert((call.ended, call.asked));
            (*from, *to) = (call.ended.min(*from), call.asked.max(*to));
        }
    }
    let intervals: Vec<(Instant, Instant)> = intervals.into_values().collect();
    let pairs = intervals.iter().enumerate();
    let pairs = pairs.flat_map(|(n, one)| intervals[..n].iter().map(move |other| (one, other)));
    pairs
        .filter(|(one, other)| one.0 < other.1 && other.0 < one.1)
        .map(|(one, other)| one.1.min(other.1).duration_since(one.0.max(other.0)))
        .max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_answer_is_no_overlap_but_an_answer_to_a_later_call_is() {
        let start = Instant::now();
        let call = |asked, ended, incarnation: &str| Call {
            asked: start + Duration::from_secs(asked),
            ended: start + Duration::from_secs(ended),
            reply: Reply::From(incarnation.to_owned()),
        };
        let mut calls = vec![
            call(0, 1, "old"),
            call(2, 9, "old"),
            call(3, 4, "new"),
            call(8, 9, "new"),
        ];
        assert_eq!(overlap(&calls), None);
        calls.push(call(6, 7, "old"));
        assert_eq!(overlap(&calls), Some(Duration::from_secs(2)));
    }
}
