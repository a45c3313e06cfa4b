//! `selvage serve --domain`: gets and renews the certificate by ACME (RFC 8555). [`Renewal`] decides when.
//!
//! Only `selvage serve` has an ACME client, because in a cluster a challenge could reach any edge. An order and its key are stored
//! before the challenge, so that the next attempt continues that order.

mod authority;
mod plain;
mod store;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use edge::Edge;
use instant_acme::CertificateIdentifier;
use model::certificate::Certificate;
use node::config::format_duration;
use node::http::Server;
use node::problems::Problems;
use node::process::{Failure, chain};
use node::tls::Issued;
use problems::renewal::{Answer, Failed, Renewal, Validity};
use problems::{Code, Now};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{info, warn};

use self::authority::Authority;
pub(super) use self::authority::trust;
use self::plain::Plain;
pub(super) use self::store::FOLDER;
use self::store::Store;

/// How often the clock is compared with the certificate, and unsaved files are written again.
const TICK: Duration = Duration::from_secs(1);

/// How long the startup message waits for the first certificate order.
const FIRST_ORDER_WAIT: Duration = Duration::from_secs(20);

/// The listener for plain HTTP, and the renewal of the certificate. Both end when this value is dropped.
pub(super) struct Acme {
    pub(super) addr: std::net::SocketAddr,
    renewal: watch::Receiver<Renewal>,
    problems: Problems,
    _tasks: JoinSet<()>,
}

/// Orders certificates when they are due.
struct Renewer {
    domain: String,
    authority: Authority,
    store: Store,
    certificate: Arc<Issued>,
    plain: Plain,
    renewal: watch::Sender<Renewal>,
    problems: Problems,
}

impl Acme {
    /// Starts with the stored certificate, if there is one. `None` if the server has no domain.
    pub(super) async fn start(edge: &Edge, data: &Path) -> Result<Option<Self>, Failure> {
        let config = edge.config();
        let (Some(domain), Some(certificate), Some(url)) = (
            config.domain_name(),
            edge.issued_certificate(),
            &config.http.public_url,
        ) else {
            return Ok(None);
        };
        let authority = Authority::new(&config.acme)?;
        let store = Store::open(data, &config.acme.directory, &domain);
        let stored = store.certificate().and_then(|pem| {
            let used = certificate.replace(store.certificate_file(), &pem, &domain);
            used.inspect_err(|why| warn!("a new certificate is needed: {}", chain(why)))
                .ok()
        });
        let plain = Plain::new(&domain, url, stored.is_some());
        let addr = config.acme.listen;
        let server = Server::bind(addr, plain.router()).await.map_err(|why| {
            format!(
                "cannot listen for HTTP on {addr}: {why}{}",
                advice(&why, addr)
            )
        })?;

        let problems = edge.problems().clone();
        let (mut renewal, orders) = (Renewal::new(domain.clone(), stored), store.orders());
        let has_order = orders.unfinished.is_some();
        renewal.restore(orders.history.clone(), has_order, now(&problems));
        let (renewal, watched) = watch::channel(renewal);
        let inspected = watched.clone();
        problems.watch(move |inspection| inspected.borrow().inspect(inspection));
        problems.watch_error(Code::DiskUnwritable, FOLDER.to_owned(), store.error());
        let renewer = Renewer {
            domain,
            authority,
            store,
            certificate,
            plain,
            renewal,
            problems: problems.clone(),
        };
        let (addr, mut tasks) = (server.addr(), JoinSet::new());
        tasks.spawn(node::task::boxed(async move {
            if let Err(error) = server.run(std::future::pending()).await {
                warn!(%error, "the listener for plain HTTP failed");
            }
        }));
        tasks.spawn(node::task::boxed(renewer.run()));
        Ok(Some(Self {
            addr,
            renewal: watched,
            problems,
            _tasks: tasks,
        }))
    }

    /// Waits for the result of the first order, if one is needed. Returns why TLS does not work, if it does not.
    pub(super) async fn why_missing(&self) -> Option<String> {
        let mut renewal = self.renewal.clone();
        let is_settled =
            |it: &Renewal| it.has_failed() || it.why_missing(now(&self.problems)).is_none();
        let _ = tokio::time::timeout(FIRST_ORDER_WAIT, renewal.wait_for(is_settled)).await;
        let now = now(&self.problems);
        self.renewal.borrow().why_missing(now)
    }
}

impl Renewer {
    async fn run(mut self) {
        loop {
            if self.plain.take_visit() {
                let now = now(&self.problems);
                self.renewal.send_modify(|it| it.handle_visit(now));
            }
            let started = now(&self.problems);
            if self.renewal.borrow().wants_window(started) {
                self.ask_for_window().await;
            }
            if self.renewal.borrow().is_due(started) {
                self.renew().await;
            }
            tokio::time::sleep(TICK).await;
            self.store.flush().await;
        }
    }

    async fn ask_for_window(&self) {
        let (domain, id) = (&self.domain, self.certificate_id());
        let (answer, explanation) = match &id {
            Some(id) => self.authority.window(id).await.unwrap_or_else(|why| {
                info!(domain, cause = chain(&*why), "no renewal information");
                (Answer::Failed, None)
            }),
            None => (Answer::Unsupported, None),
        };
        // Serial numbers are random, and a restart selects the same time again.
        let mut seed = DefaultHasher::new();
        id.map(|it| it.serial).hash(&mut seed);
        let now = now(&self.problems);
        self.renewal.send_modify(|renewal| {
            if let Some(time) = renewal.handle_window(answer, seed.finish(), now) {
                let at = model::date::rfc3339(Duration::from_secs(time));
                info!(
                    domain,
                    at, explanation, "the certificate authority suggests a renewal"
                );
            }
        });
    }

    /// The authority's name for the certificate in use.
    fn certificate_id(&self) -> Option<CertificateIdentifier<'static>> {
        let der = self.certificate.certificate()?;
        let certificate = Certificate::parse(&der)?;
        let key = certificate.authority_key()?;
        Some(CertificateIdentifier::new(
            key.into(),
            certificate.serial().into(),
        ))
    }

    async fn renew(&mut self) {
        let (domain, directory) = (self.domain.clone(), self.authority.directory());
        info!(domain, directory, "ordering a certificate");
        let is_resumed = self.store.orders().unfinished.is_some();
        let ordered = self.order().await;
        // The authority may still validate an unfinished order.
        if self.store.orders().unfinished.is_none() {
            self.plain.set_challenge(None);
        }
        // Only a visit after the failure is a sign that something has changed.
        self.plain.take_visit();
        let (now, mut renewal) = (now(&self.problems), self.renewal.borrow().clone());
        let outcome = match ordered {
            Ok(validity) => {
                match is_resumed {
                    true => renewal.handle_recovered(validity, now),
                    false => renewal.handle_issued(validity, now),
                }
                Ok(model::date::date_and_time(Duration::from_secs(validity.not_after)).0)
            }
            Err(failed) => Err((failed.cause.clone(), renewal.handle_failed(failed, now))),
        };
        // An operator who sees the failure may restart at once, so the failure is stored first.
        let history = renewal.history(now);
        self.store.change_orders(|it| it.history = history).await;
        match outcome {
            Ok(expires) => info!(domain, expires, "certificate issued"),
            Err((cause, pause)) => warn!(
                domain,
                cause,
                retry_in = format_duration(pause),
                "no certificate was issued"
            ),
        }
        self.renewal.send_replace(renewal);
    }

    async fn order(&mut self) -> Result<Validity, Failed> {
        let replaces = self.certificate_id();
        let ordered = self
            .authority
            .order(&mut self.store, &self.domain, replaces, &self.plain);
        let pem = ordered.await?;
        let file = Path::new("the authority's answer");
        let used = self.certificate.replace(file, &pem, &self.domain);
        if used.is_ok() {
            self.plain.begin_redirects();
            self.store.save_certificate(pem).await;
        }
        self.store.change_orders(|it| it.unfinished = None).await;
        used.map_err(|why| local_failure(format!("Check acme.directory: {}.", chain(&why))))
    }
}

/// A failure that a quick retry would not repair.
const fn local_failure(cause: String) -> Failed {
    Failed {
        cause,
        is_counted: true,
        retry_after: Duration::ZERO,
    }
}

fn now(problems: &Problems) -> Now {
    problems.with(|_, now| now)
}

/// What to do about a port of a public site that cannot be bound, as the end of the error's text.
pub(super) fn advice(error: &std::io::Error, addr: std::net::SocketAddr) -> String {
    let (kind, port) = (error.kind(), addr.port());
    if kind == std::io::ErrorKind::PermissionDenied {
        format!(
            ". Port {port} needs a privilege: use sudo or the systemd service, or run `sudo setcap cap_net_bind_service=+ep` on this program"
        )
    } else if kind == std::io::ErrorKind::AddrInUse {
        format!(
            ". Another program has port {port}, and `sudo ss -ltnp` names it: stop it, or use it as a reverse proxy and leave out the domain"
        )
    } else {
        String::new()
    }
}
