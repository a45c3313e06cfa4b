//! The end of a publish: refused, ended by the cluster, or by its client.

use std::rc::Rc;
use std::time::Instant;

use relay::publisher::{Action, Cause};
use relay::{Parting, Reason};
use rtmp::StreamId;
use session::{CloseReason, Refusal, Reply};
use tracing::info;

use super::Publish;
use crate::cluster::link::reason_name;
use crate::session::client::Client;
use crate::session::client::requests::FULL;
use crate::session::client::state::{Ending, Role, State};
use crate::transport::Transport;

impl State {
    pub(super) fn refuse_publish(
        &mut self,
        own: &Rc<Client>,
        stream: StreamId,
        cause: Cause,
        now: Instant,
    ) {
        let Some(Role::Publishing(publish)) = self.streams.remove(&stream) else {
            return;
        };
        let Publish {
            id, key, request, ..
        } = *publish;
        own.context.end_publish(id);
        let Some((request, mut phase)) = request else {
            return;
        };
        let (why, refusal) = match cause {
            Cause::Decided(reason) => {
                phase.set("error.type", reason_name(reason));
                phase.fail("the publish was refused");
                (explain(reason), refusal(reason))
            }
            Cause::NoOrigin | Cause::Silent => {
                phase.set("error.type", "timeout");
                phase.fail(UNDECIDED);
                let description = format!("The publish was not decided in time: {UNDECIDED}.");
                (UNDECIDED, Refusal::Failed { description })
            }
        };
        info!(client = own.number, peer = %own.peer, stream = %key, why, "publish refused");
        self.reply(request, Reply::Refuse(refusal), now);
        self.settle(own, now);
    }

    /// A publish is over, and not by its client.
    pub(super) fn terminate_publish(
        &mut self,
        own: &Rc<Client>,
        stream: StreamId,
        cause: Cause,
        now: Instant,
    ) {
        let Some(Role::Publishing(publish)) = self.streams.remove(&stream) else {
            return;
        };
        own.context.end_publish(publish.id);
        self.report_unpublish(own, publish.told.clone());
        let (word, why, notice) = match cause {
            Cause::Decided(reason) => {
                let notice = match reason {
                    Reason::InUse | Reason::Superseded => session::Notice::Superseded,
                    Reason::Unspecified | Reason::Limit | Reason::Invalid | Reason::Draining => {
                        session::Notice::Lost
                    }
                };
                (reason_name(reason), explain(reason), notice)
            }
            Cause::NoOrigin => {
                let why = "no origin has taken it for publish.keep";
                ("lost", why, session::Notice::Lost)
            }
            Cause::Silent => {
                let why = "another client wants the name, and the publisher does not answer";
                ("silent", why, session::Notice::Superseded)
            }
        };
        info!(client = own.number, stream = %publish.key, why, "publish ended");
        publish.end_span(word);
        self.session.handle_notice(stream, notice, now);
        match cause {
            Cause::Decided(_) => {
                self.dismiss_publisher(format!("The publish has ended: {why}."), now);
            }
            Cause::NoOrigin => {
                let keep = node::config::format_duration(own.context.settings.publish.keep);
                let why = format!("No origin has taken the stream for {keep}.");
                self.dismiss_publisher(why, now);
            }
            Cause::Silent => {
                // Its connection is dead.
                let description = "Another publisher has taken the name.".to_owned();
                self.session.close(Refusal::Failed { description }, now);
            }
        }
        self.settle(own, now);
    }

    /// Disconnects a client whose publish was ended, if it does nothing else here: encoders do not read
    /// while they stream, and would not notice. RTMFP clients do, and may need their session for their
    /// peers.
    fn dismiss_publisher(&mut self, why: String, now: Instant) {
        let is_idle = self.streams.is_empty() && !self.objects.are_used();
        if let Transport::Bytes(_) = self.transport
            && is_idle
        {
            let reason = Refusal::Failed { description: why };
            self.session.close(reason, now);
        }
    }

    /// The client ends a publish, or is gone.
    pub(in crate::session::client) fn end_publish(
        &mut self,
        own: &Rc<Client>,
        mut publish: Publish,
    ) {
        own.context.end_publish(publish.id);
        self.report_unpublish(own, publish.told.take());
        let (word, how) = match &self.ending {
            None => ("unpublished", Parting::Ended),
            Some(Ending::Session(_)) => ("session", Parting::Lost),
            Some(Ending::Broken(_)) => ("disconnected", Parting::Lost),
        };
        publish.publisher.end(how);
        while let Some(action) = publish.publisher.poll_output() {
            if let Action::ToPlacement(message) = action {
                own.context.streams.tell(publish.id, message);
            }
        }
        if let Some((_, mut phase)) = publish.request.take() {
            phase.set("error.type", "cancelled");
            phase.fail("the client left before the response");
            return;
        }
        let why = match &self.ending {
            None => "the client ended it",
            Some(Ending::Broken(why)) => why.as_str(),
            Some(Ending::Session(CloseReason::PingTimeout)) => "the client does not answer",
            Some(Ending::Session(
                CloseReason::Refused | CloseReason::Closed | CloseReason::ConnectTimeout,
            )) => "the connection was closed",
        };
        info!(client = own.number, stream = %publish.key, why, "publish ended");
        publish.end_span(word);
    }
}

const UNDECIDED: &str = "no origin answered, or the edge of the current publisher does not";

fn refusal(reason: Reason) -> Refusal {
    match reason {
        Reason::InUse | Reason::Superseded => Refusal::BadName,
        Reason::Limit => Refusal::Failed {
            description: FULL.into(),
        },
        Reason::Unspecified | Reason::Invalid | Reason::Draining => Refusal::Failed {
            description: "The server cannot take the stream.".into(),
        },
    }
}

/// Why a publish is refused or ended.
const fn explain(reason: Reason) -> &'static str {
    match reason {
        Reason::InUse => "another publisher holds the name, and is alive",
        Reason::Superseded => "another publisher has taken the name",
        Reason::Limit => "the cluster holds as many streams as it may",
        Reason::Draining => "the origin is shutting down",
        Reason::Invalid => "the origin cannot take it",
        Reason::Unspecified => "the origin gave no reason",
    }
}
