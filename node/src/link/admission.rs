//! Admits the connections of a listener: TLS, then the shared secret or the [`Policy`].

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsAcceptor;

use super::handshake::{self, GREETING, PREFACE};
use super::policy::{Policy, Refusal};
use super::{Io, SecretFile, Settings, refusals};

/// Who may connect to a listener. Clones share their counts.
#[derive(Clone, Debug)]
pub struct Admission {
    policy: Policy,
    secret: Option<SecretFile>,
    timeout: Duration,
    /// Each connection without a secret holds a clone of the inner `Arc`, whose count is then
    /// independent of the clones of this value.
    #[allow(clippy::redundant_allocation, reason = "the two counts differ")]
    without_secret: Arc<Arc<()>>,
}

/// Why a connection is not admitted.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the TLS handshake failed: {0}")]
    Tls(io::Error),
    #[error("the handshake timed out")]
    Timeout,
    #[error(
        "the peer does not speak the link protocol; check that link.tls is set at both nodes or at neither"
    )]
    Protocol,
    #[error("the peer has a link secret, and this origin has no link.secret_file")]
    NoSecretHere,
    #[error(transparent)]
    Handshake(#[from] handshake::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The result of a handshake.
enum Verdict {
    Admit(Io),
    Refuse(Io, Refusal),
}

impl Admission {
    /// Admits peers as `settings` say.
    pub fn new(settings: &Settings) -> Self {
        Self {
            policy: settings.policy(),
            secret: settings.secret_file.clone(),
            timeout: settings.connect_timeout,
            without_secret: Arc::default(),
        }
    }

    /// Which peers need no secret.
    pub const fn policy(&self) -> Policy {
        self.policy
    }

    /// The number of open connections whose peers have proved no secret.
    pub fn without_secret(&self) -> usize {
        Arc::strong_count(&*self.without_secret) - 1
    }

    /// Runs the handshakes of an accepted connection, and returns the connection if it is admitted.
    /// `ends` are the peer's address and the local one of a TCP connection.
    pub(super) async fn admit(
        &self,
        io: Io,
        tls: Option<TlsAcceptor>,
        ends: Option<(SocketAddr, SocketAddr)>,
    ) -> Option<Io> {
        let deadline = Instant::now() + self.timeout;
        let peer = ends.map(|(peer, _)| peer);
        let ends = ends.map(|(peer, local)| (peer.ip(), local.ip()));
        let verdict = timeout_at(deadline, self.handshake(io, tls, ends)).await;
        match verdict.unwrap_or(Err(Failure::Timeout)) {
            Ok(Verdict::Admit(io)) => return Some(io),
            Ok(Verdict::Refuse(mut io, refusal)) => {
                let message = refusal.to_string();
                refusals::log(peer, &message);
                let _ = timeout_at(deadline, handshake::refuse_call(&mut io, &message)).await;
            }
            // Health checks connect and close, and so do clients that no longer need a connection.
            Err(Failure::Io(error) | Failure::Handshake(handshake::Error::Io(error))) => {
                tracing::debug!(?peer, %error, "a link was closed during its handshake");
            }
            Err(failure) => refusals::log(peer, &failure.to_string()),
        }
        None
    }

    async fn handshake(
        &self,
        io: Io,
        tls: Option<TlsAcceptor>,
        ends: Option<(IpAddr, IpAddr)>,
    ) -> Result<Verdict, Failure> {
        let mut io = match tls {
            Some(tls) => io.accept_tls(&tls).await.map_err(Failure::Tls)?,
            None => io,
        };
        match (&handshake::receive(&mut io).await?, &self.secret) {
            (PREFACE, _) => Ok(match self.policy.check(ends) {
                Ok(()) => Verdict::Admit(io.without_secret(PREFACE, &self.without_secret)),
                Err(refusal) => Verdict::Refuse(io, refusal),
            }),
            (GREETING, Some(file)) => {
                handshake::as_server(&mut io, &file.current().await?).await?;
                Ok(Verdict::Admit(io))
            }
            (GREETING, None) => {
                handshake::decline(&mut io).await?;
                Err(Failure::NoSecretHere)
            }
            _ => Err(Failure::Protocol),
        }
    }
}
