use std::time::{Duration, Instant};

use super::*;

const NAME: &str = "app chat";

/// A log, and one origin that applies it at once.
struct Lab {
    leases: Leases,
    observer: Observer,
    index: u64,
    now: Instant,
}

impl Lab {
    #[allow(
        clippy::disallowed_methods,
        reason = "some instant is needed to begin with"
    )]
    fn new() -> Self {
        Self {
            leases: Leases::default(),
            observer: Observer::default(),
            index: 0,
            now: Instant::now(),
        }
    }

    fn holder(&self, id: HolderId) -> Holder {
        let mut holder = Holder::new(id, format!("node-{id}"));
        holder.acquire(NAME, self.now);
        holder
    }

    fn entry(&mut self, holder: &mut Holder) -> Entry {
        let keep = holder.poll_request(self.now).expect("a request is due");
        self.observer.entry(0, keep, &self.leases, self.now)
    }

    fn commit(&mut self, entry: &Entry, holder: &mut Holder) -> Standing {
        self.index += 1;
        let Effect::Kept { reply, .. } = self.leases.apply(entry, LogIndex(self.index));
        self.observer.handle_leases(&self.leases, self.now);
        if let Some(reply) = reply {
            holder.handle_reply(entry.keep.seq, reply, self.now);
        }
        holder.standing(NAME)
    }

    fn exchange(&mut self, holder: &mut Holder) -> Standing {
        let entry = self.entry(holder);
        self.commit(&entry, holder)
    }
}

fn fence(standing: &Standing) -> Fence {
    let Standing::Held { epoch, .. } = standing else {
        panic!("{standing:?}");
    };
    let (name, epoch) = (NAME.to_owned(), *epoch);
    Fence { name, epoch }
}

#[test]
fn a_silent_holder_stops_before_the_next_one_starts_and_is_fenced() {
    let mut lab = Lab::new();
    let (mut old, mut new) = (lab.holder(1), lab.holder(2));
    let held = lab.exchange(&mut old);
    let Standing::Held { until, .. } = held else {
        panic!("{held:?}");
    };
    assert!(lab.leases.admits(&fence(&held)));
    while lab.exchange(&mut new) == Standing::Occupied {
        lab.now += Duration::from_millis(100);
    }
    assert!(until < lab.now);
    assert!(lab.leases.admits(&fence(&new.standing(NAME))));
    assert!(!lab.leases.admits(&fence(&held)));
    assert_eq!(lab.exchange(&mut old), Standing::Undecided);
}

#[test]
fn a_renewal_voids_a_report_that_the_holder_has_expired() {
    let mut lab = Lab::new();
    let (mut old, mut new) = (lab.holder(1), lab.holder(2));
    let before = fence(&lab.exchange(&mut old));
    lab.exchange(&mut new);
    lab.now += TERM;
    let takeover = lab.entry(&mut new);
    assert_eq!(takeover.expired.len(), 1);
    assert_eq!(fence(&lab.exchange(&mut old)), before);
    let node = "node-1".to_owned();
    assert_eq!(lab.commit(&takeover, &mut new), Standing::Taken { node });
}

#[test]
fn a_released_lease_is_free_at_once_and_a_late_request_takes_nothing_back() {
    let mut lab = Lab::new();
    let (mut old, mut new) = (lab.holder(1), lab.holder(2));
    old.acquire("other", lab.now);
    let first = lab.entry(&mut old);
    lab.commit(&first, &mut old);
    old.release(NAME, lab.now);
    lab.exchange(&mut old);
    lab.commit(&first, &mut old);
    let granted = fence(&lab.exchange(&mut new));
    assert!(lab.leases.admits(&granted));
}

#[test]
fn more_leases_than_fit_into_a_request_are_all_granted_and_given_back() {
    let mut lab = Lab::new();
    let mut holder = lab.holder(1);
    let names: Vec<String> = (0..1_000).map(|number| number.to_string()).collect();
    for name in &names {
        holder.acquire(name, lab.now);
    }
    while lab.leases.grants.len() <= names.len() {
        lab.exchange(&mut holder);
        lab.now = holder.deadline().unwrap();
    }
    for name in names.iter().map(String::as_str).chain([NAME]) {
        holder.release(name, lab.now);
    }
    while !holder.is_idle() {
        lab.exchange(&mut holder);
    }
    assert!(lab.leases.is_empty() && holder.deadline().is_none());
}

#[test]
fn a_resting_holder_sends_a_request_only_for_a_change_or_a_confirmation() {
    let mut lab = Lab::new();
    let mut holder = lab.holder(1);
    let first = fence(&lab.exchange(&mut holder));
    for _ in 0..1_000 {
        holder.rest_until(lab.now + TERM);
        lab.now += Duration::from_secs(1);
        assert_eq!(holder.poll_request(lab.now), None);
    }
    holder.confirm();
    lab.entry(&mut holder);
    holder.handle_failed();
    lab.now = holder.deadline().unwrap();
    holder.rest_until(lab.now + TERM);
    assert_eq!(fence(&lab.exchange(&mut holder)), first);
    assert_eq!(holder.deadline(), Some(lab.now + TERM));
    holder.release(NAME, lab.now);
    lab.exchange(&mut holder);
    assert!(holder.is_idle());
}

#[test]
fn a_holder_in_contact_keeps_its_lease_and_gets_a_term_after_a_pause_of_the_origin() {
    let mut lab = Lab::new();
    let (mut old, mut new) = (lab.holder(1), lab.holder(2));
    lab.exchange(&mut old);
    let mut second = |lab: &mut Lab, heard: &[HolderId]| {
        lab.now += Duration::from_secs(1);
        for id in heard {
            let node = format!("node-{id}");
            lab.observer.handle_contact(node, old.since(), lab.now);
        }
        lab.exchange(&mut new) == Standing::Occupied
    };
    assert!((0..300).all(|_| second(&mut lab, &[1, 2])));
    lab.now += Duration::from_secs(60);
    let is_occupied = [(); 4].map(|()| second(&mut lab, &[2]));
    assert_eq!(is_occupied, [true, true, true, false]);
}

#[test]
fn contacts_do_not_keep_a_lease_that_a_late_request_has_acquired() {
    let mut lab = Lab::new();
    let (mut old, mut new) = (lab.holder(1), lab.holder(2));
    let late = lab.entry(&mut old);
    old.release(NAME, lab.now);
    lab.now = old.deadline().unwrap();
    lab.exchange(&mut old);
    lab.commit(&late, &mut old);
    assert!(old.is_idle() && !lab.leases.is_empty());
    lab.now += TERM;
    let node = "node-1".to_owned();
    lab.observer.handle_contact(node, old.since(), lab.now);
    let granted = fence(&lab.exchange(&mut new));
    assert!(lab.leases.admits(&granted));
}
