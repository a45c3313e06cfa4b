//! Which addresses an edge links to: the configured ones, and those of the cluster's other members.
//!
//! Origins report the members with their advertised addresses. Such an address may be unreachable from
//! an edge, lead to another process there, or be a second address of a linked origin. So it is used only
//! if no configured address leads to that member, and only after a probe has found the member there.
//!
//! After each `handle_` method, read [`Members::addresses`]. Drain [`Members::poll_probe`] at
//! [`Members::deadline`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::OriginId;

use crate::placement::DISCOVERY;

/// Time between two probes of a member. It is longer than a probe takes.
pub const PROBE_EVERY: Duration = Duration::from_secs(5);

/// The members, as one origin reports them. `A` is an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report<A> {
    /// The cluster's ID.
    pub cluster: u64,
    /// An index of the Raft log at which these were the members.
    pub index: u64,
    /// Their advertised addresses.
    pub members: BTreeMap<OriginId, A>,
}

/// A request to check that a member answers at an address. Report success with
/// [`Members::handle_found`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe<A> {
    /// The cluster's ID.
    pub cluster: u64,
    /// The member.
    pub name: OriginId,
    /// Its advertised address.
    pub address: A,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Members<A> {
    configured: BTreeSet<A>,
    /// The origin that answered last at each address in use, and whether that link is up.
    links: BTreeMap<A, (OriginId, bool)>,
    report: Option<Report<A>>,
    /// Members that a probe has found.
    learned: BTreeMap<OriginId, A>,
    /// When the other members are probed.
    probes: BTreeMap<OriginId, Instant>,
}

impl<A> Default for Members<A> {
    fn default() -> Self {
        Self {
            configured: BTreeSet::new(),
            links: BTreeMap::new(),
            report: None,
            learned: BTreeMap::new(),
            probes: BTreeMap::new(),
        }
    }
}

impl<A: Clone + Ord> Members<A> {
    /// The configured addresses, with names resolved.
    pub fn handle_configured(&mut self, addresses: BTreeSet<A>, now: Instant) {
        self.configured = addresses;
        self.update(now);
    }

    /// An origin has greeted on the media link to this address.
    pub fn handle_link_up(&mut self, address: A, name: OriginId, now: Instant) {
        self.links.insert(address, (name, true));
        self.update(now);
    }

    /// The media link to this address is down.
    pub fn handle_link_down(&mut self, address: &A, now: Instant) {
        if let Some((_, is_up)) = self.links.get_mut(address) {
            *is_up = false;
        }
        self.update(now);
    }

    /// An origin reports the members. One that is cut off from the others may report former ones.
    pub fn handle_report(&mut self, report: Report<A>, now: Instant) {
        let is_newer =
            |known: &Report<A>| known.cluster == report.cluster && known.index > report.index;
        if !self.report.as_ref().is_some_and(is_newer) {
            self.report = Some(report);
            self.update(now);
        }
    }

    /// The edge follows another Raft log, whose indexes are not comparable with those of the last report.
    pub fn handle_other_log(&mut self) {
        if let Some(report) = &mut self.report {
            report.index = 0;
        }
    }

    /// A probe has found its member.
    pub fn handle_found(&mut self, probe: Probe<A>, now: Instant) {
        if self.unlisted().get(&probe.name) == Some(&probe.address) {
            self.learned.insert(probe.name, probe.address);
            self.update(now);
        }
    }

    /// When [`Self::poll_probe`] has something.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.probes.values().min().copied()
    }

    /// The next probe that is due.
    pub fn poll_probe(&mut self, now: Instant) -> Option<Probe<A>> {
        let (name, due) = self.probes.iter_mut().find(|(_, due)| **due <= now)?;
        *due = now + PROBE_EVERY;
        let report = self.report.as_ref()?;
        Some(Probe {
            cluster: report.cluster,
            name: name.clone(),
            address: report.members.get(name)?.clone(),
        })
    }

    /// The addresses to link to.
    #[must_use]
    pub fn addresses(&self) -> BTreeSet<A> {
        let all = self.configured.iter().chain(self.learned.values());
        all.cloned().collect()
    }

    /// Whether an address is in use only because a member advertises it.
    #[must_use]
    pub fn is_learned(&self, address: &A) -> bool {
        self.learned.values().any(|learned| learned == address)
    }

    /// The origin that is expected at an address.
    #[must_use]
    pub fn name_at(&self, address: &A) -> Option<&OriginId> {
        let mut members = self.report.iter().flat_map(|report| &report.members);
        let advertised = members.find_map(|(name, at)| (at == address).then_some(name));
        advertised.or_else(|| self.links.get(address).map(|(name, _)| name))
    }

    /// The media links that are up.
    pub fn linked(&self) -> impl Iterator<Item = (&A, &OriginId)> {
        let links = self.links.iter();
        links.filter_map(|(address, (name, is_up))| is_up.then_some((address, name)))
    }

    /// Every origin that the edge knows of, and whether a media link to it is up. Until the members are known, an address at
    /// which no origin has answered stands for its origin.
    #[must_use]
    pub fn origins(&self) -> BTreeMap<String, bool>
    where
        A: std::fmt::Display,
    {
        let members = self.report.iter().flat_map(|it| it.members.keys());
        let names = members.chain(self.links.values().map(|(name, _)| name));
        let mut origins: BTreeMap<_, _> = names.map(|it| (it.to_string(), false)).collect();
        origins.extend(self.linked().map(|(_, name)| (name.to_string(), true)));
        if self.report.is_none() {
            let unknown = self
                .configured
                .iter()
                .filter(|at| !self.links.contains_key(at));
            origins.extend(unknown.map(|at| (at.to_string(), false)));
        }
        origins
    }

    /// The members that no configured address leads to.
    fn unlisted(&self) -> BTreeMap<OriginId, A> {
        let listed = self.linked().filter(|(at, _)| self.configured.contains(at));
        let listed: BTreeSet<&OriginId> = listed.map(|(_, name)| name).collect();
        let members = self.report.iter().flat_map(|report| &report.members);
        members
            .filter(|(name, at)| !listed.contains(name) && !self.configured.contains(at))
            .map(|(name, at)| (name.clone(), at.clone()))
            .collect()
    }

    fn update(&mut self, now: Instant) {
        let unlisted = self.unlisted();
        self.learned
            .retain(|name, at| unlisted.get(name) == Some(at));
        let used = self.addresses();
        self.links
            .retain(|at, (_, is_up)| *is_up || used.contains(at));
        // A configured address that has not answered may lead to any of the members.
        let is_up = |at| self.links.get(at).is_some_and(|(_, is_up)| *is_up);
        let first = match self.configured.iter().all(is_up) {
            true => now,
            false => now + DISCOVERY,
        };
        let missing = unlisted.into_keys();
        let missing = missing.filter(|name| !self.learned.contains_key(name));
        let due = |name: &OriginId| self.probes.get(name).map_or(first, |due| first.min(*due));
        self.probes = missing.map(|name| (name.clone(), due(&name))).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: u8) -> OriginId {
        OriginId::new(&format!("origin-{number}")).unwrap()
    }

    /// Origin `n` advertises the address `n`.
    fn report(index: u64, members: &[u8]) -> Report<u8> {
        let members = members.iter().map(|n| (name(*n), *n)).collect();
        Report {
            cluster: 1,
            index,
            members,
        }
    }

    /// An edge with these addresses, the first of which leads to origin 0 of three.
    #[expect(
        clippy::disallowed_methods,
        reason = "a test needs one instant to begin with"
    )]
    fn edge(configured: &[u8]) -> (Members<u8>, Instant) {
        let (mut members, now) = (Members::default(), Instant::now());
        members.handle_configured(configured.iter().copied().collect(), now);
        members.handle_link_up(configured[0], name(0), now);
        members.handle_report(report(5, &[0, 1, 2]), now);
        (members, now)
    }

    fn probes(members: &mut Members<u8>, now: Instant) -> Vec<Probe<u8>> {
        std::iter::from_fn(|| members.poll_probe(now)).collect()
    }

    #[test]
    fn an_origin_without_a_link_is_still_known() {
        let (mut members, now) = edge(&[10, 11]);
        members.handle_link_up(11, name(1), now);
        members.handle_link_down(&11, now);
        let expected = [("origin-0", true), ("origin-1", false), ("origin-2", false)];
        assert_eq!(
            members.origins(),
            expected
                .map(|(name, is_up)| (name.to_owned(), is_up))
                .into()
        );

        let mut starting = Members::default();
        starting.handle_configured([10].into(), now);
        assert_eq!(starting.origins(), [("10".to_owned(), false)].into());
    }

    #[test]
    fn a_member_is_used_from_a_successful_probe_until_its_removal() {
        let (mut members, now) = edge(&[10]);
        let [one, two] = probes(&mut members, now).try_into().unwrap();
        assert_eq!((one.address, two.address), (1, 2));
        assert_eq!(members.deadline(), Some(now + PROBE_EVERY));
        members.handle_found(one, now);
        assert_eq!(members.addresses(), [1, 10].into());
        members.handle_report(report(4, &[0]), now);
        assert_eq!(members.addresses(), [1, 10].into(), "an older report");
        members.handle_report(report(9, &[0]), now);
        members.handle_found(two, now);
        assert_eq!(members.addresses(), [10].into());
        assert_eq!(members.deadline(), None);
    }

    #[test]
    fn a_configured_address_is_preferred_to_the_advertised_one() {
        let (mut members, now) = edge(&[10, 11, 2]);
        assert_eq!(probes(&mut members, now), []);
        let later = now + DISCOVERY;
        let [one] = probes(&mut members, later).try_into().unwrap();
        members.handle_found(one, later);
        assert_eq!(members.addresses(), [1, 2, 10, 11].into());
        members.handle_link_up(11, name(1), later);
        assert_eq!(members.addresses(), [2, 10, 11].into());
    }
}
