//! Message streams that go on with something else, without a pause: `play2`, and from a recording to the live stream.

use std::rc::Rc;
use std::time::Instant;

use rtmp::StreamId;
use session::{Notice, PlayStart, PlayWindow, Reply, RequestId};
use tracing::debug;

use super::super::Client;
use super::super::state::{Role, State};
use edge_access::{self as access, Grant};
use edge_egress::viewers::Play;

impl State {
    // ----- play2

    /// The client wants another stream from its next key frame on, and what it plays until then.
    pub(in crate::client) fn play_next(
        &mut self,
        own: &Rc<Client>,
        (request, id): (RequestId, StreamId),
        grant: Grant<access::Play>,
        window: PlayWindow,
        now: Instant,
    ) {
        let at_once = PlayWindow {
            is_transition: false,
            ..window
        };
        match (self.streams.get(&id), window.start) {
            (Some(Role::Playing(_)), PlayStart::Live | PlayStart::LiveOrRecorded) => {
                let Some(Role::Playing(before)) = self.streams.remove(&id) else {
                    return;
                };
                self.play_live(own, (request, id), grant, window, now);
                match self.streams.remove(&id) {
                    Some(Role::Playing(next)) => {
                        let next = next.behind(before);
                        self.streams.insert(id, Role::Playing(Box::new(next)));
                    }
                    // It was refused, and what is played goes on.
                    Some(Role::Recorded(_) | Role::Publishing(_)) | None => {
                        self.streams.insert(id, Role::Playing(before));
                    }
                }
            }
            (Some(Role::Recorded(_)), PlayStart::LiveOrRecorded | PlayStart::Recorded(_)) => {
                self.play_next_recording(own, (request, id), grant);
            }
            // There is nothing to go on with.
            _ => {
                self.play(own, (request, id), grant, at_once, now);
                self.session.handle_notice(id, Notice::Transitioned, now);
            }
        }
    }

    fn play_next_recording(
        &mut self,
        own: &Rc<Client>,
        (request, id): (RequestId, StreamId),
        grant: Grant<access::Play>,
    ) {
        grant.trace().set_recorded(true);
        self.searching.insert(request, id);
        own.look_up(&grant.clone(), move |own, state, found, now| {
            if state.searching.remove(&request).is_none() {
                // The client has withdrawn it.
                return;
            }
            if let Err(short) = state.charge_recording(&grant, &found) {
                return state.refuse_play(own, request, &grant, short.into(), now);
            }
            let reply = match state.streams.get_mut(&id) {
                Some(Role::Recorded(play)) if !found.timeline.entries().is_empty() => {
                    grant.trace().start_playing(|| None);
                    play.switch_to(grant, found);
                    Reply::AcceptRecorded
                }
                Some(_) | None => {
                    grant.trace().close(found.why_nothing(own.is_cut_off()));
                    Reply::Refuse(session::Refusal::StreamNotFound)
                }
            };
            state.reply(request, reply, now);
        });
    }

    /// The next stream has begun, and the one before is over.
    pub(in crate::client) fn end_transition(
        &mut self,
        own: &Rc<Client>,
        id: StreamId,
        before: Play,
    ) {
        self.leave_stream(own, before.stream());
        let now = Instant::now();
        self.session.handle_notice(id, Notice::Transitioned, now);
        self.settle(own, now);
    }

    // ----- from a recording to the live stream, and back

    /// The client has everything that is recorded: it gets the live stream, as soon as that has the last frame that it has.
    /// Returns whether it does.
    pub(in crate::client) fn catch_up(&mut self, own: &Rc<Client>, id: StreamId) -> bool {
        let Some(Role::Recorded(play)) = self.streams.get(&id) else {
            return false;
        };
        let Some(grant) = play.has_caught_up() else {
            return false;
        };
        let live = match play.live() {
            Some(live) => live.clone(),
            None => {
                let Ok(live) = own.context.viewers.open(grant, None) else {
                    return false;
                };
                if !self.is_playing(&live) {
                    live.add(own.clone());
                }
                live
            }
        };
        let Some(Role::Recorded(mut play)) = self.streams.remove(&id) else {
            return false;
        };
        play.await_live(Some(live.clone()));
        let (role, is_live) = match Play::catch_up(id, live, play) {
            Ok(play) => {
                debug!(client = own.number, stream = %play.stream().key(), "caught up with the live stream");
                (Role::Playing(Box::new(play)), true)
            }
            Err(play) => (Role::Recorded(play), false),
        };
        self.streams.insert(id, role);
        is_live
    }

    /// A client that has caught up gets the recording again.
    pub(in crate::client) fn leave_live(&mut self, own: &Rc<Client>, id: StreamId) {
        let Some(Role::Playing(play)) = self.streams.get_mut(&id) else {
            return;
        };
        let Some(recording) = play.take_recording() else {
            return;
        };
        if let Some(live) = self.streams.insert(id, Role::Recorded(recording)) {
            self.drop_role(own, live);
        }
    }
}
