//! Turns a stream ID into a request for the gate, and a refusal into SRT's reason.

use std::net::IpAddr;
use std::rc::Rc;

use access::Verb;
use access::ask::Question;
use model::{Secret, StreamKey, VhostName, url};
use srt::{Action, Reason, StreamId};

use super::state::Client;
use crate::neutral::Denial;
use edge_access::{Caller, Cause, Details, Grant, Refusal, Request, Rooms};

/// What a caller asks for. The stream's name may be a key.
pub(super) struct Wanted {
    pub(super) id: StreamId,
    stream: StreamKey,
}

impl Wanted {
    /// # Errors
    /// The reason for the caller, and a text without secrets for the log.
    pub(super) fn parse(text: &Secret) -> Result<Self, (Reason, String)> {
        let form = || StreamId::form(text.expose());
        let id = StreamId::parse(text.expose())
            .map_err(|bad| (bad.reason(), format!("{bad}; its form is \"{}\"", form())))?;
        let stream = StreamKey::at_path(VhostName::default_vhost(), id.path.expose()).map_err(|_| {
            let why = format!("the stream ID has no valid path: expected one such as live/a; its form is \"{}\"", form());
            (Reason::BAD_REQUEST, why)
        })?;
        Ok(Self { id, stream })
    }

    const fn verb(&self) -> Verb {
        match self.id.action {
            Action::Publish => Verb::Publish,
            Action::Play => Verb::Play,
        }
    }

    /// Asks the gate. `near` is the address that was called.
    ///
    /// # Errors
    /// The reason for the caller. The refusal is in the log and in the request's span.
    pub(super) async fn admit<V: 'static>(
        &self,
        client: &Rc<Client>,
        near: Option<IpAddr>,
        request: fn(Caller, StreamKey) -> Request<V>,
    ) -> Result<Grant<V>, Reason> {
        let mut caller = Caller::new(client.peer, "");
        caller.present_query(self.id.query.expose());
        match (&self.id.user, &self.id.secret) {
            (Some(user), Some(secret)) => {
                caller.present_login(user, secret.expose());
                // MediaMTX's form needs a user, also for a token.
                caller.present_bearer(secret.expose());
            }
            (None, Some(secret)) => caller.present_bearer(secret.expose()),
            (_, None) => {}
        }
        let decided = client
            .admit(request(caller, self.stream.clone()), || {
                self.details(client, near)
            })
            .await;
        decided.map_err(|refusal| {
            client.log_refusal(self.verb(), &refusal);
            self.reason(&refusal)
        })
    }

    fn details(&self, client: &Client, near: Option<IpAddr>) -> Details {
        let (query, secret) = (
            self.id.query.expose(),
            self.id.secret.as_ref().map(Secret::expose),
        );
        let host = match near.map(|it| it.to_canonical()) {
            Some(IpAddr::V4(address)) => address.to_string(),
            Some(IpAddr::V6(address)) => format!("[{address}]"),
            None => "localhost".to_owned(),
        };
        let login = self.id.user.clone().zip(secret.map(str::to_owned));
        let mark = if query.is_empty() { "" } else { "?" };
        Details {
            uri: format!(
                "srt://{host}/{}{mark}{query}",
                url::encode_path(&self.stream.path())
            ),
            slot: None,
            permission: None,
            rooms: Rooms::default(),
            question: Question {
                client: client.number,
                port: client.peer.address.port(),
                query: query.to_owned(),
                protocol: client.protocol.name(),
                tc_url: format!("srt://{host}/{}", self.stream.at.app),
                bearer: secret
                    .filter(|_| login.is_none())
                    .unwrap_or_default()
                    .to_owned(),
                login,
                ..Question::new(self.verb(), client.peer.ip())
            },
        }
    }

    fn reason(&self, refusal: &Refusal) -> Reason {
        let has_secret =
            self.id.secret.is_some() || url::parameters(self.id.query.expose()).any(Caller::reads);
        match refusal.cause {
            Cause::Denied | Cause::NoLogin | Cause::Challenge if !has_secret => {
                Reason::UNAUTHORIZED
            }
            Cause::Denied | Cause::NoLogin | Cause::Challenge | Cause::Banned => Reason::FORBIDDEN,
            Cause::TooOften | Cause::Quota => Reason::OVERLOAD,
            Cause::Unavailable if refusal.code == "limit" => Reason::OVERLOAD,
            Cause::Unavailable => Reason::UNAVAILABLE,
        }
    }
}

/// SRT's reason for a publish that the cluster denies.
pub(super) const fn reason_of(denial: Denial) -> Reason {
    match denial {
        Denial::InUse => Reason::CONFLICT,
        Denial::Full => Reason::OVERLOAD,
        Denial::Unable | Denial::ReadOnly | Denial::Undecided(_) => Reason::UNAVAILABLE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(id: &str, cause: Cause, code: &'static str) -> Reason {
        let wanted = Wanted::parse(&Secret::new(id)).unwrap();
        wanted.reason(&Refusal::new(cause, code, ""))
    }

    #[test]
    fn a_denied_caller_is_unauthorized_without_a_secret_and_forbidden_with_one() {
        for cause in [Cause::Denied, Cause::NoLogin, Cause::Challenge] {
            for id in ["live/a", "live/a?priority=2", "#!::r=live/a,u=user"] {
                assert_eq!(reason(id, cause, ""), Reason::UNAUTHORIZED, "{id}");
            }
            for id in ["live/a?key=k", "live/a?token=t", "#!::r=live/a,s=k"] {
                assert_eq!(reason(id, cause, ""), Reason::FORBIDDEN, "{id}");
            }
        }
        assert_eq!(reason("live/a", Cause::Banned, ""), Reason::FORBIDDEN);
    }

    #[test]
    fn a_caller_can_tell_a_limit_from_an_outage() {
        for (cause, code, expected) in [
            (Cause::TooOften, "", Reason::OVERLOAD),
            (Cause::Quota, "", Reason::OVERLOAD),
            (Cause::Unavailable, "limit", Reason::OVERLOAD),
            (Cause::Unavailable, "webhook_timeout", Reason::UNAVAILABLE),
        ] {
            assert_eq!(reason("live/a", cause, code), expected, "{cause:?} {code}");
        }
    }

    #[test]
    fn the_refusal_of_a_stream_id_does_not_repeat_its_key() {
        let (reason, why) = Wanted::parse(&Secret::new("#!::r=live/a,m=both,s=s3cret"))
            .err()
            .unwrap();
        assert_eq!(reason, Reason::BAD_MODE);
        assert!(!why.contains("s3cret"), "{why}");
    }

    #[test]
    fn a_publisher_learns_whether_its_name_is_taken_or_the_cluster_is_full_or_away() {
        use relay::Reason::{Draining, InUse, Limit, Superseded};
        use relay::publisher::Cause::{Decided, NoOrigin};

        for (cause, expected) in [
            (Decided(InUse), Reason::CONFLICT),
            (Decided(Superseded), Reason::CONFLICT),
            (Decided(Limit), Reason::OVERLOAD),
            (Decided(Draining), Reason::UNAVAILABLE),
            (NoOrigin, Reason::UNAVAILABLE),
        ] {
            assert_eq!(reason_of(cause.into()), expected, "{cause:?}");
        }
    }
}
