//! Messages of directories: from and to the types of the book.

use ::group::GroupId;
use fabric::Invalid;
use fabric::limits::GROUP_NEWS_MAX;
use fabric::peers::{group, id, observed, reported};
use fabric::v1::{self, FromDirectory, from_directory, outcome, to_directory, verdict};
use rtmfp::crypto::identity::Fingerprint;

use super::book::{Answer, Initiator, Presence, Verdict};
use super::groups::GroupChange;

/// A message of a directory.
pub(super) enum Received {
    /// An initiator at another edge looks for a peer of this edge.
    Lookup {
        id: u64,
        peer: Fingerprint,
        initiator: Initiator,
    },
    /// The response to a lookup.
    Response { id: u64, answer: Answer },
    /// The origin introduces members of groups.
    Groups,
    /// Members of this edge have new neighbours.
    Neighbours(Vec<Neighbour>),
}

/// The new neighbour of a member of a group.
pub(super) struct Neighbour {
    pub(super) group: GroupId,
    pub(super) member: Fingerprint,
    pub(super) neighbour: Fingerprint,
    /// The neighbour's stay.
    pub(super) stay: u64,
}

/// Parses a message. `None` if its type is unknown.
pub(super) fn parse(message: FromDirectory) -> Result<Option<Received>, Invalid> {
    Ok(match message.body {
        Some(from_directory::Body::Introduction(asked)) => {
            let initiator = fabric::peers::initiator(asked.initiator)?;
            Some(Received::Lookup {
                id: asked.id,
                peer: id(&asked.peer)?,
                initiator: Initiator {
                    observed: observed(initiator.observed.as_ref())?,
                    reported: reported(&initiator.reported)?,
                    app: initiator.app,
                    tag: initiator.tag.to_vec(),
                },
            })
        }
        Some(from_directory::Body::Outcome(outcome)) => {
            let answer = match outcome.state() {
                outcome::State::Found => Answer::Found {
                    observed: observed(outcome.observed.as_ref())?,
                    reported: reported(&outcome.reported)?,
                },
                outcome::State::Refused => Answer::Refused,
                outcome::State::Unknown => Answer::Unknown,
                outcome::State::Busy | outcome::State::Unspecified => Answer::Busy,
            };
            let id = outcome.id;
            Some(Received::Response { id, answer })
        }
        Some(from_directory::Body::Groups(v1::GroupService {})) => Some(Received::Groups),
        Some(from_directory::Body::Neighbours(all)) => {
            let all = all.neighbours.iter().take(GROUP_NEWS_MAX);
            let all = all.map(|it| {
                Ok(Neighbour {
                    group: GroupId(group(&it.group)?),
                    member: id(&it.member)?,
                    neighbour: id(&it.neighbour)?,
                    stay: it.stay,
                })
            });
            Some(Received::Neighbours(all.collect::<Result<_, Invalid>>()?))
        }
        None => None,
    })
}

/// Looks up a peer.
pub(super) fn seek(id: u64, peer: &Fingerprint, initiator: Initiator) -> to_directory::Body {
    let reported = initiator.reported.into_iter();
    to_directory::Body::Seek(v1::Seek {
        id,
        peer: peer.to_vec().into(),
        initiator: Some(v1::Initiator {
            observed: Some(initiator.observed.into()),
            reported: reported.map(Into::into).collect(),
            app: initiator.app,
            tag: initiator.tag.into(),
        }),
    })
}

/// Responds to a lookup.
pub(super) fn verdict(id: u64, verdict: Verdict) -> to_directory::Body {
    let state = match verdict {
        Verdict::Forwarded => verdict::State::Forwarded,
        Verdict::Refused => verdict::State::Refused,
        Verdict::Gone => verdict::State::Gone,
    };
    to_directory::Body::Verdict(v1::Verdict {
        id,
        state: state.into(),
    })
}

/// Reports connected and disconnected peers.
pub(super) fn update(news: Vec<(Fingerprint, Option<Presence>)>) -> to_directory::Body {
    let peers = news.into_iter().map(|(peer, presence)| {
        let mut wire = v1::PeerPresence {
            peer: peer.to_vec().into(),
            ..v1::PeerPresence::default()
        };
        if let Some(presence) = presence {
            wire.observed = Some(presence.observed.into());
            wire.reported = presence.reported.into_iter().map(Into::into).collect();
            wire.age_millis = u64::try_from(presence.age.as_millis()).unwrap_or(u64::MAX);
        }
        wire
    });
    to_directory::Body::News(v1::PeerNews {
        peers: peers.collect(),
    })
}

/// Reports members that have joined and left groups.
pub(super) fn group_update(changes: Vec<GroupChange>) -> to_directory::Body {
    let members = changes.into_iter().map(|(group, peer, stay)| {
        let (stay, age) = stay.unwrap_or_default();
        v1::GroupMember {
            group: group.0.to_vec().into(),
            peer: peer.to_vec().into(),
            stay,
            age_millis: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
        }
    });
    to_directory::Body::Groups(v1::GroupNews {
        members: members.collect(),
    })
}
