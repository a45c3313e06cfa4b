//! What a worker makes of its configuration and of the offers in a plan. The worker's own [`Report`] has its settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::conversion;
use crate::wire::{Offer, Report};
use crate::{About, Kind, Rule};

/// How often an FFmpeg that cannot be used is checked again.
const FFMPEG_AGAIN: Duration = Duration::from_secs(5);

/// Former names of rules that are reported. See [`Report::replaced`].
const REPLACED_MAX: usize = 64;

impl Report {
    /// Brings [`Self::replaced`] up to date after a change of the configured rules.
    pub fn note_replaced(
        &mut self,
        before: &BTreeMap<String, About>,
        now: &BTreeMap<String, About>,
    ) {
        // The default name of a push depends on its key.
        let has_successor = |old: &&About| {
            let mut added = now.values().filter(|rule| !before.contains_key(&rule.name));
            added.any(|new| {
                (new.kind, &new.streams, &new.target) == (old.kind, &old.streams, &old.target)
            })
        };
        let gone = before.values().filter(|rule| !now.contains_key(&rule.name));
        self.replaced.retain(|name| !now.contains_key(name));
        self.replaced
            .extend(gone.filter(has_successor).map(|rule| rule.name.clone()));
        self.replaced
            .drain(..self.replaced.len().saturating_sub(REPLACED_MAX));
    }

    /// Whether the edge starts new jobs of this kind.
    #[must_use]
    pub const fn takes(&self, kind: Kind) -> bool {
        match kind {
            Kind::Exchange => !self.is_draining,
            Kind::Push | Kind::Pull | Kind::Renditions | Kind::Fallback | Kind::Conversion => {
                self.is_worker
            }
        }
    }

    /// The rule of an offer, if the edge may run it. The origin has checked the hosts, too, but this edge makes the connection.
    #[must_use]
    pub fn rule_of(&self, offer: &Offer, configured: &BTreeMap<String, Rule>) -> Option<Rule> {
        let Some(stored) = &offer.stored else {
            let configured = configured.get(&offer.id.rule).cloned();
            return configured.or_else(|| conversion::rule(&offer.id.rule));
        };
        let rule = Rule::new(stored.clone()).ok()?;
        let refused = rule.about.refused_host(&self.hosts, self.takes_confirmed);
        (refused.is_none() && stored.ca.is_none()).then_some(rule)
    }

    /// The hosts that the jobs of a rule may reach. `listed` is a copy of [`Self::hosts`] that all jobs share.
    #[must_use]
    pub fn hosts_for(&self, rule: &About, listed: &Arc<[String]>) -> Arc<[String]> {
        if rule.is_confirmed && self.takes_confirmed {
            // A confirmation covers the hosts that the rule names, and none that they redirect to.
            let named = rule.hosts.iter().map(|host| host.name.clone());
            listed.iter().cloned().chain(named).collect()
        } else {
            listed.clone()
        }
    }

    /// Whether a rule that needs FFmpeg causes a check of that program: once, and again for as long as it cannot be used.
    #[must_use]
    pub fn is_ffmpeg_check_due(&self, since_last: Option<Duration>) -> bool {
        self.is_worker
            && since_last.is_none_or(|since| self.lacks_ffmpeg.is_some() && since >= FFMPEG_AGAIN)
    }
}
