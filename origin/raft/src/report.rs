//! The status of a member, for operators and other origins.

use consensus::Membership;
use fabric::v1;
use member::{Member, about};
use model::NodeId;

/// The status of the member `node`, to which `attached` edges are attached. The caller adds its
/// name and data folder.
pub(super) fn status(member: &Member, node: NodeId, attached: usize) -> v1::ClusterStatus {
    let status = member.status();
    let mut members = members(&status.log.membership);
    for member in &mut members {
        let peer = |peer: &&consensus::Peer| peer.id.0.get() == member.node;
        if let Some(peer) = status.log.peers.iter().find(peer) {
            member.matched = peer.matched.0;
            member.active = peer.active;
        } else if member.node == node.0.get() {
            member.matched = status.log.last.0;
            member.active = true;
        }
    }
    v1::ClusterStatus {
        node: node.0.get(),
        leader: status.log.leader.map_or(0, |leader| leader.0.get()),
        term: status.log.term,
        last: status.log.last.0,
        committed: status.log.commit.0,
        applied: status.log.applied.0,
        members,
        departed: departed(&status.log.membership),
        counts: Some(counts(member.ledger().counts())),
        queued: status.waiting as u64,
        attached: attached as u64,
        known: ledger::command::KNOWN,
        log: member.ledger().name().0,
        ..v1::ClusterStatus::default()
    }
}

/// The members with their names and addresses.
pub(super) fn members(membership: &Membership) -> Vec<v1::Member> {
    let members = membership.about.iter();
    members
        .map(|(id, about)| {
            let (name, address) = about::read(&about.text);
            v1::Member {
                node: id.0.get(),
                address: address.to_owned(),
                name: name.to_owned(),
                voter: membership.is_voter(*id),
                stamp: about.stamp,
                ..v1::Member::default()
            }
        })
        .collect()
}

/// The removed members, which learn of their removal from this list.
fn departed(membership: &Membership) -> Vec<v1::Member> {
    let departed = membership.departed.iter();
    departed
        // Their votes count until the change is complete.
        .filter(|(id, _)| !membership.has(**id))
        .map(|(id, about)| v1::Member {
            node: id.0.get(),
            name: about::read(&about.text).0.to_owned(),
            stamp: about.stamp,
            ..v1::Member::default()
        })
        .collect()
}

fn counts(counts: ledger::Counts) -> v1::Counts {
    v1::Counts {
        edges: counts.edges as u64,
        sessions: counts.sessions as u64,
        objects: counts.objects as u64,
        object_bytes: counts.object_bytes as u64,
        streams: counts.streams as u64,
        // The ledger has no instances yet.
        instances: 0,
    }
}
