//! The flows by which clients join groups, and those that tell them of other members.
//!
//! A client opens a flow for each group and sends the group's ID. This end opens one that responds to
//! it, and sends the IDs of members.

use std::collections::BTreeMap;
use std::time::Instant;

use group::GroupId;
use rtmfp::crypto::identity::Fingerprint;
use rtmfp::endpoint::{Endpoint, SessionId};
use rtmfp::flow::{Options, Priority, ReceiveId, SendId};

use edge_config::limits::GROUPS_PER_CLIENT;

/// The metadata of these flows.
pub(super) use group::wire::SERVER_CHANNEL;

/// The groups that one client has joined, by flow. `None` until its ID has arrived.
#[derive(Debug, Default)]
pub(super) struct Joined(BTreeMap<ReceiveId, Option<GroupId>>);

impl Joined {
    /// The client opens a flow. Returns whether it may.
    pub(super) fn open(&mut self, flow: ReceiveId) -> bool {
        let has_room = self.0.len() < GROUPS_PER_CLIENT;
        if has_room {
            self.0.insert(flow, None);
        }
        has_room
    }

    /// Whether a flow belongs to a group.
    pub(super) fn has(&self, flow: ReceiveId) -> bool {
        self.0.contains_key(&flow)
    }

    /// A message arrived. Returns the group that the client joins by it; `None` if it is in it already.
    ///
    /// # Errors
    /// The message has no group.
    pub(super) fn handle_message(
        &mut self,
        flow: ReceiveId,
        message: &[u8],
    ) -> Result<Option<GroupId>, NoGroup> {
        match self.0.get_mut(&flow) {
            Some(group @ None) => {
                *group = Some(group::wire::read_join(message).ok_or(NoGroup)?);
                Ok(*group)
            }
            Some(Some(_)) | None => Ok(None),
        }
    }

    /// A flow has ended. Returns whether the client had joined by it.
    pub(super) fn close(&mut self, flow: ReceiveId) -> bool {
        self.0.remove(&flow).flatten().is_some()
    }

    /// Takes all flows.
    pub(super) fn take(&mut self) -> impl Iterator<Item = ReceiveId> + use<> {
        std::mem::take(&mut self.0).into_keys()
    }
}

/// The message does not name a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NoGroup;

/// The flows that tell the members at one shard of others. They are opened with the first message.
#[derive(Debug, Default)]
pub(super) struct Answers(BTreeMap<(SessionId, ReceiveId), Option<SendId>>);

impl Answers {
    /// A client joins by this flow.
    pub(super) fn open(&mut self, session: SessionId, flow: ReceiveId) {
        self.0.insert((session, flow), None);
    }

    /// It leaves.
    pub(super) fn close(
        &mut self,
        endpoint: &mut Endpoint,
        (session, flow): (SessionId, ReceiveId),
        now: Instant,
    ) {
        if let Some(Some(answer)) = self.0.remove(&(session, flow))
            && let Some(session) = endpoint.session_mut(session)
        {
            session.finish(answer, now);
        }
    }

    /// Tells a member of a peer.
    pub(super) fn tell(
        &mut self,
        endpoint: &mut Endpoint,
        (session, flow): (SessionId, ReceiveId),
        peer: &Fingerprint,
        now: Instant,
    ) {
        // It may have left meanwhile.
        let Some(answer) = self.0.get_mut(&(session, flow)) else {
            return;
        };
        let Some(session) = endpoint.session_mut(session) else {
            return;
        };
        let options = Options {
            association: Some(flow),
            time_critical: false,
        };
        if answer.is_none() {
            *answer = session.open_flow(SERVER_CHANNEL, options).ok();
        }
        if let Some(answer) = *answer {
            // A full queue is that of a client which does not read. Other members will find it.
            let message = group::wire::neighbour(peer);
            let _ = session.write(answer, message, Priority::Data, None, now);
        }
    }
}
