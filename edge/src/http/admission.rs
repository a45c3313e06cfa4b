//! Whether an HTTP client may play a stream, and until when, and whether it may delete a recording.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use access::ask::Question;
use access::{Refused, Verb};
use axum::http::{HeaderMap, header};
use model::StreamKey;

use crate::access::{Allowance, InForce, News, Place, Rules, Terms};

/// Decides about HTTP clients. Clones are the same.
#[derive(Clone, Debug)]
pub(super) struct Admission {
    access: Rules,
    numbers: Arc<AtomicU64>,
}

/// A request for a stream.
pub(super) struct Asked {
    pub(super) client: SocketAddr,
    pub(super) headers: HeaderMap,
    pub(super) key: StreamKey,
    /// With keys and tokens.
    pub(super) query: String,
}

/// A client that may play.
pub(super) struct Admitted {
    /// The stream, which the back end may have named.
    pub(super) key: StreamKey,
    asked: Asked,
    access: Rules,
    left: Option<Duration>,
    allowance: Option<Allowance>,
    place: Option<Place>,
    /// Whether an issued key allows it, also if a back end decides about others.
    has_key: bool,
    /// Whether the client has taken something since it was last asked for a sign of life.
    is_alive: Arc<AtomicBool>,
}

/// The first client has this number for the back end that decides about access. Those of other protocols have
/// lower ones.
const FIRST_NUMBER: u64 = 1 << 63;

/// Why a client may not do anything.
const ADDRESS_REFUSED: &str = "Clients from this address are refused.";

/// Why nobody may delete a recording.
const NO_DELETION: &str =
    "No rule allows to delete this recording: [[access.allow]] with may = [\"delete\"] is missing.";

/// How long a client has to take something if another one wants its place.
const SIGN_OF_LIFE: Duration = Duration::from_secs(2);

impl Admission {
    pub(super) fn new(access: &Rules) -> Self {
        Self {
            access: access.clone(),
            numbers: Arc::new(AtomicU64::new(FIRST_NUMBER)),
        }
    }

    /// Decides about a request.
    ///
    /// # Errors
    /// The client may not play. The text is for people.
    pub(super) async fn admit(&self, asked: Asked) -> Result<Admitted, String> {
        let rules = self.access.now();
        let admitted = asked.admit(&rules);
        let has_key = admitted.is_ok() && !rules.governs(Verb::Play);
        let (key, terms, allowance) = match (admitted, rules.back_end(Verb::Play)) {
            (Ok(terms), _) => (asked.key.clone(), terms, None),
            (Err(why), None) => return Err(why),
            (Err(_), Some(back_end)) => {
                let number = self.numbers.fetch_add(1, Ordering::Relaxed);
                let question = asked.question(number);
                let (key, allowance) = back_end.ask(asked.key.clone(), question).await?;
                (key, Terms::default(), Some(allowance))
            }
        };
        let place = match &terms.at_once {
            Some(wanted) => Some(self.access.places().take_in_time(wanted).await?),
            None => None,
        };
        Ok(Admitted {
            key,
            asked,
            access: self.access.clone(),
            left: terms.left,
            allowance,
            place,
            has_key,
            is_alive: Arc::default(),
        })
    }

    /// Decides whether a client may delete the recording of a stream. No back end is asked.
    ///
    /// # Errors
    /// The client may not. The text is for people. If many from this address were refused, it takes longer.
    pub(super) async fn admit_deletion(&self, asked: &Asked) -> Result<(), String> {
        let Err(why) = asked.admit_deletion(&self.access.now()) else {
            return Ok(());
        };
        let delay = self.access.delay(asked.client.ip(), Instant::now());
        tokio::time::sleep(delay).await;
        Err(why)
    }
}

impl Admitted {
    /// To be set whenever the client takes something.
    pub(super) fn sign_of_life(&self) -> Arc<AtomicBool> {
        self.is_alive.clone()
    }

    /// Resolves when the client may not play any more.
    pub(super) async fn refused(mut self) {
        let check = self.allowance.as_ref().and_then(Allowance::check);
        let refused_again = async {
            match check {
                Some(check) => drop(check.refused(|| 0).await),
                None => std::future::pending().await,
            }
        };
        let place = self.place.take();
        let is_asked = self.allowance.is_some();
        let (asked, has_key) = (&self.asked, self.has_key);
        let refused = until_refused(self.access, self.left, |rules| match asked.admit(rules) {
            // A back end decides about newcomers.
            Err(_) if is_asked || !has_key && !rules.governs(Verb::Play) => {
                (!rules.refuses(asked.client.ip())).then_some(None)
            }
            admitted => admitted.ok().map(|terms| terms.left),
        });
        tokio::select! {
            () = refused => {}
            () = refused_again => {}
            () = displaced(place, &self.is_alive) => {}
        }
    }
}

/// Resolves when another client has the place.
async fn displaced(place: Option<Place>, is_alive: &AtomicBool) {
    let Some(mut place) = place else {
        return std::future::pending().await;
    };
    while place.news().await == News::Challenged {
        is_alive.store(false, Ordering::Relaxed);
        tokio::time::sleep(SIGN_OF_LIFE).await;
        if !is_alive.load(Ordering::Relaxed) {
            return;
        }
        place.affirm();
    }
}

/// Resolves after the time for which the client was allowed to play, or when other rules do not allow it. `admit`
/// returns the time again.
async fn until_refused(
    mut access: Rules,
    mut left: Option<Duration>,
    admit: impl Fn(&InForce) -> Option<Option<Duration>>,
) {
    loop {
        let end = async {
            match left {
                Some(left) => tokio::time::sleep(left).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = end => return,
            () = access.changed() => {}
        }
        match admit(&access.now()) {
            Some(next) => left = next,
            None => return,
        }
    }
}

impl Asked {
    /// Asks the access rules. A browser names its page in `Origin` or `Referer`.
    fn admit(&self, rules: &InForce) -> Result<Terms, String> {
        if rules.refuses(self.client.ip()) {
            return Err(ADDRESS_REFUSED.to_owned());
        }
        if rules.is_open(Verb::Play) {
            return Ok(Terms::default());
        }
        let admitted = rules.admit(Verb::Play, &self.key.path(), &self.presented(rules));
        let (_, terms) = admitted.map_err(|why| why.to_string())?;
        Ok(terms)
    }

    /// Asks the access rules whether the client may delete the recording.
    fn admit_deletion(&self, rules: &InForce) -> Result<(), String> {
        if rules.refuses(self.client.ip()) {
            return Err(ADDRESS_REFUSED.to_owned());
        }
        let answer = rules.may_delete(&self.key.path(), &self.presented(rules));
        answer.map_err(|why| match why {
            Refused::Name(_) => NO_DELETION.to_owned(),
            Refused::NoKey(_)
            | Refused::WrongKey(_)
            | Refused::User(_)
            | Refused::Token(_)
            | Refused::Address(_)
            | Refused::Page(_) => why.to_string(),
        })
    }

    /// The client, with its keys and tokens.
    fn presented(&self, rules: &InForce) -> access::Client<'_> {
        let query = std::iter::once(self.query.as_str());
        rules.client(self.client.ip(), self.page(), query)
    }

    /// The page that a browser names.
    pub(super) fn page(&self) -> &str {
        let origin = self.header(header::ORIGIN);
        let page = origin.or_else(|| self.header(header::REFERER));
        page.unwrap_or_default()
    }

    fn header(&self, name: header::HeaderName) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    fn question(&self, client: u64) -> Question {
        let text = |name| self.header(name).unwrap_or_default().to_owned();
        let (host, app) = (text(header::HOST), &self.key.at.app);
        Question {
            client,
            port: self.client.port(),
            query: self.query.clone(),
            protocol: "http",
            tc_url: format!("http://{host}/{app}"),
            page_url: self.page().to_owned(),
            flash_ver: text(header::USER_AGENT),
            ..Question::new(Verb::Play, self.client.ip())
        }
    }
}
