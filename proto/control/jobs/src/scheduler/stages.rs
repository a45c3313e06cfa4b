//! Keeps a rehearsal from all destinations and a private channel from all but its own, and gives a stream that starts soon its fallback.

use std::collections::{BTreeMap, BTreeSet};

use super::Scheduler;
use crate::{About, Kind};

/// The beginning of the name of an exchange that feeds a group.
const INTO_GROUP: &str = "into-group-";

impl Scheduler {
    /// Sets the streams that are rehearsals, and those that start soon, each with the time of that request.
    pub fn set_stages(
        &mut self,
        rehearsed: BTreeSet<String>,
        starting_soon: BTreeMap<String, u64>,
    ) {
        (self.rehearsed, self.starting_soon) = (rehearsed, starting_soon);
    }

    /// Sets the streams of private channels.
    pub fn set_private(&mut self, private: BTreeSet<String>) {
        self.private = private;
    }

    /// Whether an operator has turned a rule off.
    #[must_use]
    pub fn is_off(&self, name: &str) -> bool {
        self.stored_rule(name)
            .is_some_and(|it| it.definition.is_off)
    }

    /// The edges that report a job which sends this stream to an audience that may not get it.
    pub fn senders<'a>(&'a self, stream: &'a str) -> impl Iterator<Item = &'a str> {
        let sends = move |rule: &str| {
            (self.about(rule)).is_some_and(|about| self.is_withheld(about, stream))
        };
        let edges = self.edges.values().map(|it| &it.report);
        edges
            .filter(move |it| {
                (it.jobs.iter()).any(|job| job.id.stream == stream && sends(&job.id.rule))
            })
            .map(|it| it.edge.as_str())
    }

    /// Whether the picture of a stream that starts soon is on air, or else why not, if a reason is known.
    ///
    /// # Errors
    /// The picture is not on air yet.
    pub fn check_starting_soon(&self, stream: &str) -> Result<(), Option<String>> {
        if self.catalog.on_fallback.contains(stream) && self.announced().any(|it| it == stream) {
            return Ok(());
        }
        let mut jobs = self.list().into_iter();
        let Some(job) = jobs.find(|it| it.id.stream == stream && self.is_of(Kind::Fallback, it.id))
        else {
            let why = "the channel has no fallback. The default fallback needs a worker with FFmpeg, and a camera that connects only for viewers allows none";
            return Err(Some(why.to_owned()));
        };
        let failure = job
            .status
            .and_then(|it| Some(it.error.as_ref()?.message.as_str()));
        Err(job.worker.err().or(failure).map(str::to_owned))
    }

    /// Whether a job of the rule would send out a rehearsal or a private channel. Only a stored push that names the stream has a
    /// switch, by which an operator can let it send a private channel.
    pub(super) fn is_withheld(&self, rule: &About, path: &str) -> bool {
        let source = || self.catalog.source_of(path).map(|(_, source, _)| source);
        let is_in = |all: &BTreeSet<String>| {
            !all.is_empty()
                && (all.contains(path) || source().is_some_and(|source| all.contains(source)))
        };
        let has_switch = || rule.streams.only().is_some() && self.stored_rule(&rule.name).is_some();
        sends_out(rule) && (is_in(&self.rehearsed) || is_in(&self.private) && !has_switch())
    }

    /// See [`Plan::starting_soon`](crate::wire::Plan::starting_soon).
    pub(super) fn starts(&self) -> BTreeMap<String, Option<u64>> {
        let ending = self.announced().map(|path| (path.to_owned(), None));
        let wanted = self.starting_soon.iter();
        ending
            .chain(wanted.map(|(path, at)| (path.clone(), Some(*at))))
            .collect()
    }

    /// The streams whose fallback says that it shows "starting soon".
    fn announced(&self) -> impl Iterator<Item = &str> {
        let edges = self.edges.values().filter(|it| !it.is_silent);
        let jobs = edges.flat_map(|it| &it.report.jobs);
        jobs.filter(|it| it.memo.is_some_and(|memo| memo.is_announcing))
            .map(|it| it.id.stream.as_str())
    }
}

fn sends_out(rule: &About) -> bool {
    rule.kind == Kind::Push || rule.kind == Kind::Exchange && rule.name.starts_with(INTO_GROUP)
}
