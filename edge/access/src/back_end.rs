//! Asks the operator's back end, again while a stream runs, and tells it when something ends that it has allowed.
//!
//! ```text
//!  ask ─▶ Allowance ─┬─ check ─▶ asks again, until the back end refuses or the time is over
//!                    └─ drop ──▶ notice of the end
//! ```
//!
//! Notices and repeated questions about a stream are sent one after the other. A question about the next publisher
//! waits for them, but not long.

mod handover;
mod lines;
mod memory;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use access::Verb;
use access::ask::{About, Answer, Question, Style};
use model::StreamKey;
use node::config::Secret;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::warn;

pub use self::handover::Permission;
use self::lines::{Line, Lines};
use self::memory::Memory;
use super::address::{Address, Failure};
use super::{AccessError, Cause, Refusal, unix_time};
use edge_config::{Ask, Method};

/// A back end. Clones are the same.
#[derive(Clone, Debug)]
pub(crate) struct BackEnd(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    addresses: Addresses,
    style: Style,
    method: Method,
    secret: Option<Secret>,
    timeout: Duration,
    /// How often it is asked again about what it has allowed.
    again: Option<Duration>,
    /// The number of the last question.
    epoch: AtomicU64,
    questions: Semaphore,
    notices: Arc<Semaphore>,
    lines: Lines,
    /// What it has said about viewers, if their answers count for others with the same link.
    memory: Option<Memory>,
    /// When the log said last that there is no answer.
    complained: Mutex<Option<Instant>>,
    /// When and why the last question had no usable answer; `None` after one that had.
    failed: Mutex<Option<(Instant, String)>>,
    /// Where notices are sent: the threads of clients may end earlier.
    runtime: Handle,
}

/// Where the back end is asked and told.
#[derive(Debug)]
struct Addresses {
    publish: Address,
    play: Option<Address>,
    again: Option<Address>,
    done: Option<Address>,
    play_done: Option<Address>,
    record_done: Option<Address>,
}

/// Something that the back end has allowed. It is told about the end when this is dropped.
pub(crate) struct Allowance {
    back_end: BackEnd,
    question: Arc<Question>,
    /// Whether the back end was asked about this client. If not, it is told nothing.
    is_own: bool,
    /// Whether it is recorded.
    is_recorded: bool,
    began: Instant,
    lasts: Option<Duration>,
}

/// Finds out when something is not allowed any more.
pub(crate) struct Check {
    back_end: BackEnd,
    question: Arc<Question>,
    began: Instant,
    lasts: Option<Duration>,
}

/// What the back end says about a question.
#[derive(Clone, Debug)]
enum Said {
    Yes {
        path: Option<String>,
        lasts: Option<Duration>,
    },
    No(String),
    /// Nothing that can be understood. The code of the refusal, and what newcomers are told.
    Nothing(&'static str, &'static str),
}

/// Questions at a time. Others wait, so that a slow back end is not flooded when many clients return.
const QUESTIONS_MAX: usize = 64;

/// Notices that wait to be taken. Others are dropped.
const NOTICES_MAX: u32 = 10_000;

/// How long a question waits for notices about the publisher before.
const NOTICES_WAIT: Duration = Duration::from_secs(1);

/// How long origins may take to write the end of a recording.
const RECORDED_AFTER: Duration = Duration::from_secs(2);

/// How often the log says that there is no answer.
const COMPLAIN_EVERY: Duration = Duration::from_secs(10);

/// What clients are told if the back end gives no answer.
const SILENT: &str = "The server that decides about access does not answer. Try again later.";

/// What clients are told if its answer cannot be understood.
const UNCLEAR: &str =
    "The server that decides about access gives no valid answer. Try again later.";

/// What clients are told when the time is over for which something was allowed.
const OVER: &str = "The time for which this was allowed is over.";

impl BackEnd {
    /// The back end at `url`. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// An address is none, or the file with authorities is unusable.
    pub(crate) fn new(url: &str, config: &Ask) -> Result<Self, AccessError> {
        let address = |key: &str, url: &str| Address::new(key, url, config.ca.as_deref());
        let other = |key: &str, url: &Option<Secret>| {
            let url = url.as_ref().map(Secret::expose);
            url.map(|url| address(key, url)).transpose()
        };
        Ok(Self(Arc::new(Inner {
            addresses: Addresses {
                publish: address("ask.url", url)?,
                play: other("ask.play_url", &config.play_url)?,
                again: other("ask.again_url", &config.again_url)?,
                done: other("ask.done_url", &config.done_url)?,
                play_done: other("ask.play_done_url", &config.play_done_url)?,
                record_done: other("ask.record_done_url", &config.record_done_url)?,
            },
            style: config.style.into(),
            method: config.method,
            secret: config.secret.clone(),
            timeout: config.timeout,
            again: config.again,
            epoch: AtomicU64::new(0),
            questions: Semaphore::new(QUESTIONS_MAX),
            notices: Arc::new(Semaphore::new(NOTICES_MAX as usize)),
            lines: Lines::default(),
            memory: config.remember.map(Memory::new),
            complained: Mutex::default(),
            failed: Mutex::default(),
            runtime: Handle::current(),
        })))
    }

    /// Asks about a stream. Returns the stream that the client is allowed, and what the caller keeps for as long as
    /// the client uses it.
    ///
    /// # Errors
    /// The back end refuses, or gives no answer in time. The text is for people.
    pub(crate) async fn ask(
        &self,
        key: StreamKey,
        question: Question,
    ) -> Result<(StreamKey, Allowance), Refusal> {
        let inner = &*self.0;
        let question = Question {
            epoch: inner.next_epoch(),
            path: key.path(),
            ..question
        };
        let line = Line::of(&question);
        if !inner.lines.is_idle(&line) {
            let (reached, turn) = oneshot::channel();
            inner.lines.add(&inner.runtime, line, async move {
                let _ = reached.send(());
            });
            let _ = timeout(NOTICES_WAIT, turn).await;
        }
        let asking = inner.put(&question, About::Begin);
        let (said, is_own) = match &inner.memory {
            Some(memory) if question.verb == Verb::Play => {
                memory.recall((question.link(), false), asking).await
            }
            Some(_) | None => (asking.await, true),
        };
        match said {
            Said::Yes { path, lasts } => {
                let permission = Permission {
                    client: question.client,
                    epoch: question.epoch,
                    renamed: path,
                    is_own,
                    lasts,
                };
                self.adopt(key, question, permission)
            }
            Said::No(why) => Err(Refusal::new(Cause::Denied, "webhook_denied", why)),
            Said::Nothing(code, why) => Err(Refusal::new(Cause::Unavailable, code, why)),
        }
    }

    /// Asks whether a client may go on.
    async fn ask_again(&self, question: &Arc<Question>, about: About) -> Said {
        let asking = self.ask_in_turn(question, about);
        match &self.0.memory {
            Some(memory) if question.verb == Verb::Play => {
                memory.recall((question.link(), true), asking).await.0
            }
            Some(_) | None => asking.await,
        }
    }

    /// Asks after everything that was said about the stream before.
    async fn ask_in_turn(&self, question: &Arc<Question>, about: About) -> Said {
        let inner = &self.0;
        let (answer, said) = oneshot::channel();
        let (asked, asking) = (question.clone(), inner.clone());
        let line = Line::of(question);
        inner.lines.add(&inner.runtime, line, async move {
            // The client may have left.
            if !answer.is_closed() {
                let _ = answer.send(asking.put(&asked, about).await);
            }
        });
        said.await
            .unwrap_or(Said::Nothing("webhook_unreachable", SILENT))
    }

    /// Why the last question had no usable answer, if it was asked within this time.
    pub(super) fn failure(&self, within: Duration) -> Option<String> {
        let failed = self.0.failed().clone();
        failed
            .filter(|(at, _)| at.elapsed() < within)
            .map(|(_, cause)| cause)
    }

    /// Resolves when the back end has taken all notices, or after its time for an answer.
    pub(crate) async fn told(&self) {
        let all = self.0.notices.acquire_many(NOTICES_MAX);
        let _ = timeout(self.0.timeout, all).await;
    }

    /// Tells it about an end.
    fn tell(&self, question: Arc<Question>, about: About) {
        let inner = self.0.clone();
        if inner.addresses.told(question.verb, about).is_none() {
            return;
        }
        let Ok(place) = inner.notices.clone().try_acquire_owned() else {
            warn!("the authorization webhook takes no notices, so a notice is dropped");
            return;
        };
        if about == About::Recorded {
            // The next publisher need not wait for it.
            self.0.runtime.spawn(node::task::boxed(async move {
                let _place = place;
                tokio::time::sleep(RECORDED_AFTER).await;
                inner.tell(&question, about).await;
            }));
            return;
        }
        let line = Line::of(&question);
        self.0.lines.add(&self.0.runtime, line, async move {
            let _place = place;
            inner.tell(&question, about).await;
        });
    }
}

impl Inner {
    /// A number that grows, also when the edge starts again, and, as far as clocks agree, from edge to edge.
    fn next_epoch(&self) -> u64 {
        let now = u64::try_from(unix_time().as_millis()).unwrap_or(u64::MAX);
        let next = |last: u64| now.max(last.saturating_add(1));
        let last = self
            .epoch
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |last| {
                Some(next(last))
            });
        last.map_or(now, next)
    }

    /// Puts a question. The time for an answer includes that for a place among the questions.
    async fn put(&self, question: &Question, about: About) -> Said {
        let address = self.addresses.asked(question.verb, about);
        let asking = async {
            let _place = self.questions.acquire().await?;
            self.send(address, question, about).await
        };
        let (code, location, body) = match timeout(self.timeout, asking).await {
            Ok(Ok(response)) => response,
            Ok(Err(failure)) => {
                self.complain(failure);
                return Said::Nothing("webhook_unreachable", SILENT);
            }
            Err(_) => {
                self.complain("no answer in time");
                return Said::Nothing("webhook_timeout", SILENT);
            }
        };
        let location = location.as_ref().and_then(|value| value.to_str().ok());
        *self.failed() = None;
        match self.style.answer(question, code, location, &body) {
            Answer::Allowed { path, lasts } => Said::Yes { path, lasts },
            Answer::Refused { why } => {
                let verb = question.verb;
                let no = || {
                    format!(
                        "The server that decides about access does not allow you to {verb} this."
                    )
                };
                Said::No(why.unwrap_or_else(no))
            }
            Answer::Unclear { expected } => {
                self.complain(format!("status {code}; expected {expected}"));
                Said::Nothing("webhook_invalid", UNCLEAR)
            }
        }
    }

    /// Sends a notice until it is taken.
    async fn tell(&self, question: &Question, about: About) {
        let Some(address) = self.addresses.told(question.verb, about) else {
            return;
        };
        let mut pauses = node::limits::NOTICE_RETRIES.iter();
        loop {
            let telling = self.send(address, question, about);
            let failure: Failure = match timeout(self.timeout, telling).await {
                Ok(Ok((..500, _, _))) => return,
                Ok(Ok((code, _, _))) => format!("status {code}").into(),
                Ok(Err(failure)) => failure,
                Err(_) => "no answer in time".into(),
            };
            let Some(pause) = pauses.next() else {
                let host = address.host();
                warn!(host, %failure, "the authorization webhook was not told about an end");
                return;
            };
            tokio::time::sleep(*pause).await;
        }
    }

    async fn send(
        &self,
        address: &Address,
        question: &Question,
        about: About,
    ) -> Result<super::address::Response, Failure> {
        let body = self.style.request(question, about, unix_time());
        if self.method == Method::Get {
            return address.get_form(&body).await;
        }
        let secret = self
            .secret
            .as_ref()
            .map(|secret| secret.expose().as_bytes());
        let signature = secret.and_then(|secret| self.style.signature(secret, &body));
        address.post(body, signature).await
    }

    fn failed(&self) -> parking_lot::MutexGuard<'_, Option<(Instant, String)>> {
        self.failed.lock()
    }

    /// Says in the log that there is no answer, but not for each of many questions.
    fn complain(&self, failure: impl Into<Failure>) {
        let (now, host, failure) = (
            Instant::now(),
            self.addresses.publish.host(),
            failure.into(),
        );
        let cause = format!(
            "The authorization webhook at {host} gives no usable answer, so clients are refused: {failure}."
        );
        *self.failed() = Some((now, cause));
        let mut last = self.complained.lock();
        if last.is_none_or(|last| now >= last + COMPLAIN_EVERY) {
            *last = Some(now);
            warn!(host, %failure, "the authorization webhook gives no answer");
        }
    }
}

impl Addresses {
    fn asked(&self, verb: Verb, about: About) -> &Address {
        let first = match verb {
            Verb::Play => self.play.as_ref(),
            Verb::Publish
            | Verb::Read
            | Verb::Write
            | Verb::Peer
            | Verb::Increment
            | Verb::Append
            | Verb::Presence => None,
        };
        let again = match about {
            About::Again { .. } => self.again.as_ref(),
            About::Begin | About::End | About::Recorded => None,
        };
        again.or(first).unwrap_or(&self.publish)
    }

    fn told(&self, verb: Verb, about: About) -> Option<&Address> {
        if about == About::Recorded {
            return self.record_done.as_ref();
        }
        let play = self.play_done.as_ref().filter(|_| verb == Verb::Play);
        play.or(self.done.as_ref())
    }
}

impl Allowance {
    /// The publish is recorded: the back end is told when that is complete.
    pub(crate) const fn note_recording(&mut self) {
        self.is_recorded = true;
    }

    /// What finds out when the client must stop; `None` if nothing but the client ends it.
    pub(crate) fn check(&self) -> Option<Check> {
        (self.lasts.is_some() || self.back_end.0.again.is_some()).then(|| Check {
            back_end: self.back_end.clone(),
            question: self.question.clone(),
            began: self.began,
            lasts: self.lasts,
        })
    }
}

impl Drop for Allowance {
    fn drop(&mut self) {
        if self.is_own {
            self.back_end.tell(self.question.clone(), About::End);
            if self.is_recorded {
                self.back_end.tell(self.question.clone(), About::Recorded);
            }
        }
    }
}

impl Check {
    /// Resolves when the client must stop, with the reason. `media_time` is the time of its media in milliseconds.
    pub(crate) async fn refused(self, media_time: impl Fn() -> u32) -> String {
        let Self {
            back_end,
            question,
            began,
            mut lasts,
        } = self;
        let every = back_end.0.again;
        let mut next = every.map(|every| began + every);
        loop {
            let end = lasts.map(|lasts| began + lasts);
            let Some(due) = end.into_iter().chain(next).min() else {
                return std::future::pending().await;
            };
            sleep_until(due).await;
            if end.is_some_and(|end| end <= due) {
                return OVER.to_owned();
            }
            let about = About::Again {
                after: began.elapsed(),
                media_time: media_time(),
            };
            match back_end.ask_again(&question, about).await {
                Said::Yes { lasts: now, .. } => lasts = now.or(lasts),
                Said::No(why) => return why,
                // A back end that is down ends nobody.
                Said::Nothing(..) => {}
            }
            next = every.map(|every| Instant::now() + every);
        }
    }
}
