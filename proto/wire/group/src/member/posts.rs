//! Posts, which reach every member, and messages to single neighbours.
//!
//! A member offers the IDs of new posts to its neighbours, and each asks the first one that offers a post
//! for it. So every member gets a post about once, however many neighbours it has.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::traffic::Purpose;
use super::{Event, Member};
use crate::limits::{
    POST_ANSWER, POST_KEPT, POST_MAX, POSTS_BYTES_MAX, POSTS_KNOWN_MAX, POSTS_WANTED_MAX,
    TALK_IDS_MAX,
};
use crate::wire::own::{PostId, Talk};
use crate::{GroupAddress, PeerId};

/// Why a message is not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotSent {
    /// The groupspec does not allow it, or lacks the password.
    #[error("the groupspec does not allow it")]
    Forbidden,
    /// It is longer than [`POST_MAX`].
    #[error("a message has at most {POST_MAX} bytes")]
    TooLong,
    /// The same message was posted before.
    #[error("the same message was posted before")]
    Repeated,
    /// There is no such neighbour, or it does not understand such messages.
    #[error("there is no such neighbour")]
    NoNeighbor,
}

/// A neighbour on the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// `NetGroupSendMode.NEXT_INCREASING`.
    NextIncreasing,
    /// `NetGroupSendMode.NEXT_DECREASING`.
    NextDecreasing,
}

#[derive(Debug)]
struct Wanted {
    /// Neighbours that offer the post and were not asked.
    offered_by: VecDeque<PeerId>,
    asked: PeerId,
    until: Instant,
}

#[derive(Debug)]
struct Kept {
    /// How many neighbours have taken it.
    taken: usize,
    authorization: Bytes,
    message: Bytes,
    until: Instant,
}

/// The posts of a group.
#[derive(Debug, Default)]
pub(super) struct Posts {
    /// Every post that was seen, with the oldest first in `order`.
    known: BTreeSet<PostId>,
    order: VecDeque<PostId>,
    /// Recent posts, for neighbours that want them.
    kept: BTreeMap<PostId, Kept>,
    kept_bytes: usize,
    wanted: BTreeMap<PostId, Wanted>,
}

impl Posts {
    pub(super) fn deadline(&self) -> Option<Instant> {
        let wanted = self.wanted.values().map(|wanted| wanted.until);
        wanted
            .chain(self.kept.values().map(|kept| kept.until))
            .min()
    }

    /// Remembers a post. Returns whether it is new.
    fn learn(&mut self, id: PostId) -> bool {
        if !self.known.insert(id) {
            return false;
        }
        self.order.push_back(id);
        if self.order.len() > POSTS_KNOWN_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
        true
    }

    fn keep(&mut self, id: PostId, authorization: Bytes, message: Bytes, now: Instant) {
        let len = authorization.len() + message.len();
        if self.kept_bytes + len <= POSTS_BYTES_MAX {
            self.kept_bytes += len;
            let kept = Kept {
                taken: 0,
                authorization,
                message,
                until: now + POST_KEPT,
            };
            self.kept.insert(id, kept);
        }
    }
}

impl Member {
    /// Sends a message to all members (`NetGroup.post`). Returns its ID, the SHA-256 of the message. Equal
    /// messages are the same post: add a number to repeat one.
    ///
    /// # Errors
    /// The group does not allow posting, or the message is too long or repeated.
    pub fn post(&mut self, message: Bytes, now: Instant) -> Result<PostId, NotSent> {
        if !self.spec.may_post() || self.is_without_peers() {
            return Err(NotSent::Forbidden);
        }
        if message.len() > POST_MAX {
            return Err(NotSent::TooLong);
        }
        let id = Sha256::digest(&message).into();
        if !self.posts.learn(id) {
            return Err(NotSent::Repeated);
        }
        let authorization = self.spec.specifier().posting_authorization.clone();
        let authorization = authorization.unwrap_or_default().into();
        self.posts.keep(id, authorization, message, now);
        self.offer_post(id, &VecDeque::new());
        Ok(id)
    }

    /// How many neighbours have taken a post of the last [`POST_KEPT`]. They pass it on.
    #[must_use]
    pub fn post_taken(&self, id: &PostId) -> usize {
        self.posts.kept.get(id).map_or(0, |kept| kept.taken)
    }

    /// Sends a message to all neighbours, who do not pass it on (`NetGroup.sendToAllNeighbors`). Returns how
    /// many there are.
    ///
    /// # Errors
    /// The group does not allow it, the message is too long, or there is no neighbour.
    pub fn send_to_all_neighbors(&mut self, message: &Bytes) -> Result<usize, NotSent> {
        self.check_direct(message)?;
        let peers: Vec<_> = self.neighbors().collect();
        let sent = peers
            .iter()
            .filter(|peer| self.send_direct(peer, None, message));
        match sent.count() {
            0 => Err(NotSent::NoNeighbor),
            sent => Ok(sent),
        }
    }

    /// Sends a message to the next member on the ring (`NetGroup.sendToNeighbor`).
    ///
    /// # Errors
    /// As [`Self::send_to_all_neighbors`].
    pub fn send_to_neighbor(&mut self, side: Side, message: &Bytes) -> Result<PeerId, NotSent> {
        self.check_direct(message)?;
        let own = self.address;
        let next = self.neighbors().min_by_key(|peer| {
            let theirs = GroupAddress::of(peer);
            match side {
                Side::NextIncreasing => own.up_to(&theirs),
                Side::NextDecreasing => theirs.up_to(&own),
            }
        });
        let next = next.filter(|peer| self.send_direct(peer, None, message));
        next.ok_or(NotSent::NoNeighbor)
    }

    /// Sends a message one step towards an address: to the nearest neighbour, or to this member itself if
    /// none is nearer (`NetGroup.sendToNearest`). Who gets it can pass it on in the same way.
    ///
    /// # Errors
    /// As [`Self::send_to_all_neighbors`].
    pub fn send_to_nearest(
        &mut self,
        address: GroupAddress,
        message: &Bytes,
    ) -> Result<PeerId, NotSent> {
        self.check_direct(message)?;
        let own = (self.links.values().any(|link| link.is_own)).then_some(self.peer);
        let able = self.links.iter().filter(|(_, link)| link.talk.is_some());
        let able = able.map(|(peer, _)| *peer).chain(own);
        let nearest = able.min_by_key(|peer| GroupAddress::of(peer).distance(&address));
        match nearest {
            Some(nearest) if nearest != self.peer => {
                self.send_direct(&nearest, Some(address), message);
                Ok(nearest)
            }
            Some(_) => {
                self.event(Event::SentTo {
                    from: self.peer,
                    nearest: Some(address),
                    message: message.clone(),
                });
                Ok(self.peer)
            }
            None => Err(NotSent::NoNeighbor),
        }
    }

    fn check_direct(&self, message: &Bytes) -> Result<(), NotSent> {
        if !self.spec.specifier().routing || self.is_without_peers() {
            return Err(NotSent::Forbidden);
        }
        if message.len() > POST_MAX {
            return Err(NotSent::TooLong);
        }
        Ok(())
    }

    fn send_direct(
        &mut self,
        peer: &PeerId,
        nearest: Option<GroupAddress>,
        message: &Bytes,
    ) -> bool {
        let message = message.clone();
        self.talk(peer, &Talk::Direct { nearest, message })
    }

    pub(super) fn handle_talk(&mut self, peer: PeerId, message: &Bytes, now: Instant) {
        let talk = Talk::parse(message);
        if let Some(talk) = &talk {
            self.traffic.received(Purpose::of(talk), message.len());
        }
        match talk {
            Some(Talk::Have(ids)) => self.want_posts(peer, ids, now),
            Some(Talk::Want(ids)) => {
                for id in ids {
                    if let Some(kept) = self.posts.kept.get_mut(&id) {
                        kept.taken += 1;
                        let authorization = kept.authorization.clone();
                        let message = kept.message.clone();
                        self.talk(
                            &peer,
                            &Talk::Post {
                                authorization,
                                message,
                            },
                        );
                    }
                }
            }
            Some(Talk::Post {
                authorization,
                message,
            }) => self.handle_post(peer, authorization, message, now),
            Some(Talk::Direct { nearest, message })
                if self.spec.specifier().routing && message.len() <= POST_MAX =>
            {
                self.event(Event::SentTo {
                    from: peer,
                    nearest,
                    message,
                });
            }
            Some(Talk::Direct { .. }) | None => {}
        }
    }

    fn handle_post(&mut self, peer: PeerId, authorization: Bytes, message: Bytes, now: Instant) {
        let id: PostId = Sha256::digest(&message).into();
        // Only what was asked for is taken, so nobody can fill the list of known posts.
        let Some(wanted) = self.posts.wanted.remove(&id) else {
            return;
        };
        let needed = self.spec.specifier().posting_password.as_ref();
        let is_allowed = needed.is_none_or(|password| password.is(&authorization));
        if message.len() > POST_MAX || !is_allowed || !self.posts.learn(id) {
            return;
        }
        self.posts.keep(id, authorization, message.clone(), now);
        self.event(Event::Posted { id, message });
        let mut holders = wanted.offered_by;
        holders.extend([wanted.asked, peer]);
        self.offer_post(id, &holders);
    }

    fn want_posts(&mut self, peer: PeerId, ids: Vec<PostId>, now: Instant) {
        if !self.spec.specifier().posting {
            return;
        }
        let mut ask = Vec::new();
        for id in ids {
            if self.posts.known.contains(&id) {
                continue;
            }
            if let Some(wanted) = self.posts.wanted.get_mut(&id) {
                if wanted.offered_by.len() < crate::limits::LINKS_MAX {
                    wanted.offered_by.push_back(peer);
                }
            } else if self.posts.wanted.len() < POSTS_WANTED_MAX {
                let wanted = Wanted {
                    offered_by: VecDeque::new(),
                    asked: peer,
                    until: now + POST_ANSWER,
                };
                self.posts.wanted.insert(id, wanted);
                ask.push(id);
            }
        }
        if !ask.is_empty() {
            self.talk(&peer, &Talk::Want(ask));
        }
    }

    /// Offers a post to all neighbours but its `holders`.
    fn offer_post(&mut self, id: PostId, holders: &VecDeque<PeerId>) {
        let others = self.neighbors().filter(|peer| !holders.contains(peer));
        let peers: Vec<_> = others.collect();
        for peer in peers {
            self.talk(&peer, &Talk::Have(vec![id]));
        }
    }

    /// Offers recent posts to a new neighbour: it may come from a part of the group that was cut off.
    pub(super) fn offer_posts(&mut self, peer: PeerId) {
        let ids: Vec<_> = self.posts.kept.keys().copied().collect();
        for ids in ids.chunks(TALK_IDS_MAX) {
            self.talk(&peer, &Talk::Have(ids.to_vec()));
        }
    }

    /// A neighbour is gone.
    pub(super) fn leave_posts(&mut self, peer: &PeerId, now: Instant) {
        for wanted in self.posts.wanted.values_mut() {
            wanted.offered_by.retain(|other| other != peer);
            if wanted.asked == *peer {
                wanted.until = now;
            }
        }
    }

    /// Asks others for posts that did not come.
    pub(super) fn tend_posts(&mut self, now: Instant) {
        let late = self
            .posts
            .wanted
            .iter()
            .filter(|(_, wanted)| wanted.until <= now);
        for id in late.map(|(id, _)| *id).collect::<Vec<_>>() {
            let next = self.posts.wanted.get_mut(&id).and_then(|wanted| {
                let next = wanted.offered_by.pop_front()?;
                (wanted.asked, wanted.until) = (next, now + POST_ANSWER);
                Some(next)
            });
            match next {
                Some(peer) => {
                    self.talk(&peer, &Talk::Want(vec![id]));
                }
                // Whoever has it will offer it to later neighbours.
                None => {
                    self.posts.wanted.remove(&id);
                }
            }
        }
        let posts = &mut self.posts;
        posts.kept.retain(|_, kept| {
            let stays = kept.until > now;
            if !stays {
                posts.kept_bytes -= kept.authorization.len() + kept.message.len();
            }
            stays
        });
    }
}
