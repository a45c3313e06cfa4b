//! Follows a server's reconnect request (enhanced RTMP v2, "Reconnect Request") without a gap: the
//! new connection is opened before the old one is closed.

mod attempts;
pub(crate) mod play;
pub(crate) mod progress;
pub(crate) mod publish;
pub(crate) mod splice;

use std::hash::{BuildHasher as _, RandomState};
use std::pin::Pin;
use std::time::Instant;

use rtmp::StreamId;
use session::client::{Event, Status};

pub(crate) use self::attempts::Attempts;
use crate::{Connection, Error, Options, Target};

/// The connection that a reconnect request leads to.
pub(crate) enum Next {
    Opening(Pin<Box<dyn Future<Output = Opened> + Send>>),
    Open(Box<Opened>),
}

/// An open connection with the stream that is published or played on it.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) connection: Connection,
    pub(crate) stream: StreamId,
    /// For the next attempt, if this connection turns out to be useless.
    pub(crate) attempts: Attempts,
}

/// How a connection follows reconnect requests: its own address and options.
#[derive(Clone, Debug)]
pub(crate) struct Reconnect {
    pub(crate) target: Target,
    pub(crate) options: Options,
    /// The pauses between attempts.
    pub(crate) attempts: Attempts,
    /// Whether the server has said that it plays a recording.
    pub(crate) is_recorded: bool,
}

impl Reconnect {
    /// `None` for a connection that does not follow requests.
    pub(crate) fn of(target: &Target, options: &Options) -> Option<Box<Self>> {
        options.follow.then(|| {
            let (target, options) = (target.clone(), options.clone());
            let attempts = Attempts::default();
            Box::new(Self {
                target,
                options,
                attempts,
                is_recorded: false,
            })
        })
    }

    /// Tries the requested address, else the original one, else the others, again and again until
    /// `begin` succeeds.
    fn open<F, B>(&self, tc_url: Option<&str>, mut attempts: Attempts, begin: B) -> Next
    where
        F: Future<Output = Result<(Connection, StreamId), Error>> + Send + 'static,
        B: Fn(Target, Options) -> F + Send + Sync + 'static,
    {
        let asked = tc_url.and_then(|url| self.resolve(url));
        let others = self.options.others.iter().cloned();
        let others = others.map(|other| other.with_stream(&*self.target.stream));
        let targets: Vec<Target> = asked
            .into_iter()
            .chain([self.target.clone()])
            .chain(others)
            .collect();
        let mut options = self.options.clone();
        // They are tried here, one after the other.
        options.others.clear();
        Next::Opening(Box::pin(async move {
            loop {
                let pause = attempts.begin();
                if !pause.is_zero() {
                    let [random, ..] = RandomState::new().hash_one(()).to_le_bytes();
                    tokio::time::sleep(model::Backoff::jittered(pause, random)).await;
                }
                for target in &targets {
                    let begun = begin(target.clone(), options.clone()).await;
                    if let Ok((connection, stream)) = begun {
                        attempts.accepted(Instant::now());
                        return Opened {
                            connection,
                            stream,
                            attempts,
                        };
                    }
                }
            }
        }))
    }

    /// Resolves `tcUrl`, a whole address or an application of the same server. `None` if it is less
    /// secure than the original address: the stream's name is sent there with its query, which may
    /// hold secrets.
    fn resolve(&self, tc_url: &str) -> Option<Target> {
        let target = match tc_url.strip_prefix('/') {
            Some(app) if !app.is_empty() => self.target.clone().with_app(app),
            Some(_) => return None,
            None => Target::connection(tc_url).ok()?,
        };
        if target.scheme.security() < self.target.scheme.security() {
            return None;
        }
        Some(target.with_stream(&*self.target.stream))
    }
}

/// The address in a reconnect request, if the event is one and names an address.
pub(crate) fn request(event: &Event) -> Option<Option<String>> {
    let Event::Status { stream, status } = event else {
        return None;
    };
    (*stream == StreamId::CONNECTION && is_request(status)).then(|| {
        let tc_url = status.info.get("tcUrl").and_then(amf::Value::as_str);
        tc_url.filter(|url| !url.is_empty()).map(ToOwned::to_owned)
    })
}

/// Whether a status of the connection is a reconnect request.
pub(crate) fn is_request(status: &Status) -> bool {
    status.code == "NetConnection.Connect.ReconnectRequest"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reconnect() -> Reconnect {
        Reconnect {
            target: "rtmp://a.example/live/room?x=1".parse().unwrap(),
            options: Options::player(),
            attempts: Attempts::default(),
            is_recorded: false,
        }
    }

    #[test]
    fn a_request_may_not_name_a_less_secure_address() {
        const SCHEMES: [&str; 4] = ["rtmp", "rtmfp", "rtmfps", "rtmps"];
        for (at, given) in SCHEMES.iter().enumerate() {
            let reconnect = Reconnect {
                target: format!("{given}://a.example/live/room?token=x")
                    .parse()
                    .unwrap(),
                ..reconnect()
            };
            for (to, named) in SCHEMES.iter().enumerate() {
                let named = format!("{named}://b.example/live");
                let resolved = reconnect.resolve(&named);
                assert_eq!(resolved.is_some(), to >= at, "{given}:// to {named}");
            }
            let same = reconnect.resolve("/other").unwrap();
            assert_eq!(same.scheme, reconnect.target.scheme);
        }
    }

    #[test]
    fn a_request_may_name_another_server_or_another_application() {
        let reconnect = reconnect();
        let to = reconnect.resolve("rtmp://b.example:1936/live").unwrap();
        assert_eq!((&*to.host, to.port, &*to.app), ("b.example", 1936, "live"));
        assert_eq!(to.stream, reconnect.target.stream);
        let to = reconnect.resolve("/other").unwrap();
        assert_eq!((&*to.host, &*to.app), ("a.example", "other"));
        assert_eq!(reconnect.resolve("/"), None);
        assert_eq!(reconnect.resolve("nonsense"), None);
    }
}
