//! The holders of all locks, as the origins applied them.

use std::collections::BTreeMap;
use std::time::Duration;

use ledger::{Answer, Applied, Effect, object};
use model::{ObjectKey, SessionId};

/// How much faster than simulated time a leader's clock may be, in percent.
const SLACK: u32 = 25;

/// All locks of a run.
#[derive(Debug, Default)]
pub(super) struct Locks {
    /// The session of each lock, if an answer names it.
    granted: BTreeMap<(ObjectKey, u64), Option<SessionId>>,
    held: BTreeMap<ObjectKey, Held>,
    /// The client that each lock was reported to.
    reported: BTreeMap<(ObjectKey, u64), String>,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    token: u64,
    by: Option<SessionId>,
    since: Duration,
    lease: Duration,
}

impl Locks {
    /// An entry was applied for the first time.
    ///
    /// # Errors
    /// A lock has two holders or expired too early, or another session changed a locked object.
    pub(super) fn handle_applied(
        &mut self,
        applied: &Applied,
        now: Duration,
    ) -> Result<(), String> {
        // If a lock ends by an entry without an answer, it has expired.
        let expired = matches!(
            applied.effects.first(),
            Some(Effect::Object(object::Effect::Unlocked { .. }))
        );
        let mut before: Option<&Effect> = None;
        for (place, effect) in applied.effects.iter().enumerate() {
            match effect {
                Effect::Object(object::Effect::Locked {
                    key,
                    token,
                    lease_ms,
                }) => {
                    // The answer comes directly before the effects of its request.
                    let by = match before {
                        Some(Effect::Answer {
                            session,
                            answer: Answer::Object(object::Answer::Locked { token: answered }),
                            ..
                        }) if answered == token => Some(*session),
                        _ => None,
                    };
                    let held = Held {
                        token: *token,
                        by,
                        since: now,
                        lease: Duration::from_millis(u64::from(*lease_ms)),
                    };
                    if let Some(other) = self.held.insert(key.clone(), held) {
                        return Err(format!("{key} is locked by {held:?} and by {other:?}"));
                    }
                    if self.granted.insert((key.clone(), *token), by).is_some() {
                        return Err(format!("lock {token} of {key} was granted twice"));
                    }
                }
                Effect::Object(object::Effect::Unlocked { key, token }) => {
                    let Some(held) = self.held.remove(key).filter(|held| held.token == *token)
                    else {
                        return Err(format!("lock {token} of {key} ends, and has no holder"));
                    };
                    let least = held.lease * (100 - SLACK) / 100;
                    if expired && place == 0 && now < held.since + least {
                        return Err(format!(
                            "lock {token} of {key} expires after {:?}: {held:?}",
                            now.saturating_sub(held.since)
                        ));
                    }
                }
                Effect::Object(object::Effect::Changed { key, by, .. }) => {
                    let holder = self.held.get(key).and_then(|held| held.by);
                    if let (Some(holder), Some((session, seq))) = (holder, by)
                        && holder != *session
                    {
                        return Err(format!(
                            "request {seq} of {session:?} changes {key}, which {holder:?} has locked"
                        ));
                    }
                }
                Effect::Answer { .. }
                | Effect::Claim(_)
                | Effect::Edge(_)
                | Effect::Access(_)
                | Effect::Tables(_)
                | Effect::Lease(_) => {}
            }
            before = Some(effect);
        }
        Ok(())
    }

    /// A client was told that it has a lock.
    ///
    /// # Errors
    /// The lock was never granted, or to another session.
    pub(super) fn handle_reported(
        &mut self,
        key: &ObjectKey,
        token: u64,
        session: Option<SessionId>,
        name: &str,
    ) -> Result<(), String> {
        let lock = (key.clone(), token);
        match (self.granted.get(&lock), session) {
            (None, _) => {
                return Err(format!(
                    "lock {token} of {key} was reported to {name}, and never granted"
                ));
            }
            (Some(Some(holder)), Some(session)) if *holder != session => {
                return Err(format!(
                    "lock {token} of {key} was reported to {name}, and {holder:?} has it"
                ));
            }
            (Some(_), _) => {}
        }
        let first = self.reported.entry(lock).or_insert_with(|| name.to_owned());
        if first != name {
            return Err(format!(
                "lock {token} of {key} was reported to {name} and to {first}"
            ));
        }
        Ok(())
    }
}
