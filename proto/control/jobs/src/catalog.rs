//! The rules of the cluster, as every edge knows them.

use std::collections::{BTreeMap, BTreeSet};

use crate::ladder::{CONVERTED, Renditions};
use crate::via::Via;
use crate::{About, Kind};

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    /// Identifies the cluster; 0 until the leader has said so.
    pub cluster: u64,
    /// In the order of their names.
    pub rules: Vec<About>,
    /// Streams whose renditions no worker makes.
    pub unserved: BTreeSet<String>,
    /// Streams whose pull fails, with the code of the error.
    pub failing: BTreeMap<String, String>,
    /// See [`Plan::unconverted`](crate::wire::Plan::unconverted).
    pub unconverted: Vec<(crate::wire::JobId, String)>,
    /// See [`Plan::converted`](crate::wire::Plan::converted).
    pub converted: BTreeSet<String>,
    /// Streams whose fallback is on air.
    pub on_fallback: BTreeSet<String>,
    /// See [`Plan::starting_soon`](crate::wire::Plan::starting_soon).
    pub starting_soon: BTreeMap<String, Option<u64>>,
    /// See [`Plan::served`](crate::wire::Plan::served).
    pub served: BTreeSet<String>,
}

impl Catalog {
    /// The rule that pulls a stream or makes its renditions. If several match, it is the one with the longest `streams`.
    #[must_use]
    pub fn rule_for(&self, kind: Kind, path: &str) -> Option<&About> {
        let matching = self
            .rules
            .iter()
            .filter(|it| it.kind == kind && it.streams.has(path));
        matching.max_by_key(|it| it.streams.precedence())
    }

    /// [`Self::rule_for`] of every stream that a rule names without a pattern, in one pass over the rules.
    #[must_use]
    pub fn named_streams(&self) -> BTreeMap<(Kind, &str), &About> {
        let rules = self.rules.iter();
        let named = rules.filter_map(|it| Some(((it.kind, it.streams.only()?), it)));
        named.collect()
    }

    /// Whether viewers of a stream start a pull. A pattern does not pull a name that the source could read as another
    /// one, because the viewer was not authorized for that other name.
    #[must_use]
    pub fn is_on_demand(&self, path: &str) -> bool {
        self.rule_for(Kind::Pull, path)
            .filter(|it| it.streams.only().is_some() || access::spelling::is_unambiguous(path))
            .is_some_and(|it| it.on_demand)
    }

    /// The renditions of a stream. A publish that is a rendition of another one has none.
    #[must_use]
    pub fn renditions(&self, path: &str) -> Option<&Renditions> {
        let rule = self.rule_for(Kind::Renditions, path)?;
        self.source_of(path).is_none().then_some(&rule.renditions)
    }

    /// Whether a stream may have a rendition with this name.
    #[must_use]
    pub fn has_rendition(&self, path: &str, name: &str) -> bool {
        name == CONVERTED && self.converted.contains(path)
            || self.renditions(path).is_some_and(|it| it.has(name))
    }

    /// Whether the audio of a stream may be [converted for browsers](crate::conversion::FOR_BROWSERS). The conversion would replace
    /// the qualities of a rule.
    #[must_use]
    pub fn may_convert(&self, path: &str) -> bool {
        (self.renditions(path)).is_none_or(|it| !it.is_transcoded() && it.suffixes.is_empty())
    }

    /// The rule and the source of a publish that is a rendition, and its suffix.
    #[must_use]
    pub fn source_of<'a>(&self, path: &'a str) -> Option<(&About, &'a str, &'a str)> {
        self.rules.iter().find_map(|rule| {
            let mut sources = rule
                .renditions
                .suffixes
                .iter()
                .filter_map(|it| path.strip_suffix(it.as_str()));
            let is_own = |source: &&str| {
                self.rule_for(Kind::Renditions, source)
                    .is_some_and(|it| it.name == rule.name)
            };
            let source = sources.find(is_own)?;
            Some((rule, source, &path[source.len()..]))
        })
    }

    /// The publishes that are renditions of other streams, for the gate.
    #[must_use]
    pub fn suffixes(rules: &[About]) -> Vec<access::channel::Suffixes> {
        let rules = rules.iter().filter(|it| !it.renditions.suffixes.is_empty());
        let suffixes = rules.filter_map(|it| {
            Some(access::channel::Suffixes {
                of: it.streams.as_str().parse().ok()?,
                suffixes: it.renditions.suffixes.clone(),
            })
        });
        suffixes.collect()
    }

    /// The rule that would run again if a job with this history published a stream ([`Kind::Push`]) or played it
    /// ([`Kind::Pull`]).
    #[must_use]
    pub fn closes_loop(&self, kind: Kind, path: &str, via: &Via) -> Option<&About> {
        let is_again = |it: &&About| {
            it.kind == kind && it.streams.has(path) && via.has(self.cluster, &it.name)
        };
        self.rules.iter().find(is_again)
    }
}
