//! `selvage serve --domain`: gets and renews the certificate by ACME (RFC 8555). [`Renewal`] decides when.

mod authority;
mod plain;
mod store;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use edge::Edge;
use node::config::format_duration;
use node::http::Server;
use node::problems::Problems;
use node::process::{Failure, chain};
use node::tls::Issued;
use problems::renewal::{Failed, Renewal, Validity};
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
        let plain = Plain::new(url, stored.is_some());
        let addr = config.acme.listen;
        let server = Server::bind(addr, plain.router()).await.map_err(|why| {
            format!(
                "cannot listen for HTTP on {addr}: {why}{}",
                advice(&why, addr)
            )
        })?;

        let (renewal, watched) = watch::channel(Renewal::new(domain.clone(), stored));
        let problems = edge.problems().clone();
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
            let started = now(&self.problems);
            if self.renewal.borrow().is_due(started) {
                self.renew().await;
            }
            tokio::time::sleep(TICK).await;
            self.store.flush().await;
        }
    }

    async fn renew(&mut self) {
        let (domain, directory) = (self.domain.clone(), self.authority.directory());
        info!(domain, directory, "ordering a certificate");
        let ordered = self.order().await;
        self.plain.set_challenge(None);
        let now = now(&self.problems);
        self.renewal.send_modify(|renewal| match ordered {
            Ok(validity) => {
                let (expires, _) =
                    model::date::date_and_time(Duration::from_secs(validity.not_after));
                info!(domain, expires, "certificate issued");
                renewal.handle_issued(validity, now);
            }
            Err(failed) => {
                let cause = failed.cause.clone();
                let retry_in = format_duration(renewal.handle_failed(failed, now));
                warn!(domain, cause, retry_in, "no certificate was issued");
            }
        });
    }

    async fn order(&mut self) -> Result<Validity, Failed> {
        let key = self
            .store
            .account_key()
            .await
            .map_err(|why| local_failure(format!("No account key can be made: {why}.")))?;
        let pem = self
            .authority
            .order(&key, &self.domain, &self.plain)
            .await?;
        let file = Path::new("the authority's answer");
        let used = self.certificate.replace(file, &pem, &self.domain);
        let validity =
            used.map_err(|why| local_failure(format!("Check acme.directory: {}.", chain(&why))))?;
        self.plain.begin_redirects();
        self.store.save_certificate(pem).await;
        Ok(validity)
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
