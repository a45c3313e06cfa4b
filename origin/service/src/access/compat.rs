//! `Access.Watch`, by which edges of 0.4.0 follow keys and bans.
//!
//! Last needed for release 0.4.0.

use fabric::limits::ACCESS_KEYS_MAX;
use fabric::v1::{AccessBan, AccessKey, AccessState};
use settings::Tables;
use settings::key::Named;

use crate::following::Flags;
use origin_raft::unix_seconds;

pub(super) fn states(sent: Option<&Tables>, now: &Tables, flags: Flags) -> Vec<AccessState> {
    let nothing = Tables::default();
    let (keys, revoked) = settings::compat::keys_for_old_edge(sent.unwrap_or(&nothing), now);
    let common = AccessState {
        changed: settings::position(now).unwrap_or_default().0,
        behind: flags.is_behind,
        read_only: flags.is_read_only,
        ..AccessState::default()
    };
    let with_keys = keys.chunks(ACCESS_KEYS_MAX).map(|keys| AccessState {
        keys: keys.iter().map(wire).collect(),
        more: true,
        ..common.clone()
    });
    let mut states: Vec<_> = with_keys.collect();
    let bans = settings::ban::all(now).into_iter();
    let bans = bans.map(|(entry, whom, ban)| AccessBan {
        whom: whom.to_owned(),
        at: entry.0,
        seconds: ban.until.saturating_sub(unix_seconds()),
        newcomers_only: ban.newcomers_only,
    });
    states.push(AccessState {
        revoked,
        bans: bans.collect(),
        ..common
    });
    states[0].whole = sent.is_none();
    states
}

fn wire(Named { name, key }: &Named) -> AccessKey {
    AccessKey {
        name: name.clone(),
        hash: key.hash.0.to_vec().into(),
        may: key.may,
        on: key.on.clone(),
        public: key.public.clone(),
        issued: key.issued,
        until: key.until,
        former: key
            .former
            .map(|it| it.0.0.to_vec())
            .unwrap_or_default()
            .into(),
        former_until: key.former.map_or(0, |it| it.1),
        at_once: key.at_once,
    }
}
