//! The startup message. The first start also creates a channel with a stream key.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::input::{NewChannel, NewKey, PageQuery, Rotation};
use api::routes::{CreateChannel, GetOpening, IssueKey, ListChannels, ListKeys, RotateKey};
use api::{ApiCall, ApiReply, Route};
use edge::Edge;
use node::address::reachable;
use node::certificate::write_private;
use node::process::Failure;
use node_admin::Api;
use serde::de::DeserializeOwned;
use settings::channel::Changes;
use tracing::warn;

use super::settings::Settings;

/// The first key, the first channel, and their stream.
const KEY: &str = "studio";
const CHANNEL: &str = "main";
const STREAM: &str = "live/main";

/// A file in the data folder that says that the first key was shown.
pub(crate) const SHOWN: &str = origin::config::SHOWN;

/// A new log needs a moment to elect its only member, and its disk may be full.
const AGAIN: Duration = Duration::from_millis(100);

/// How long a later start waits for a list of the API. The API itself waits up to 3 s for the log.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// The most channels that the startup message lists.
const PAGES_MAX: usize = 10;

/// How a running server is reached.
pub(super) struct Server {
    api: Api,
    data: PathBuf,
    rtmp: String,
    web: String,
    console: Option<String>,
    token_file: Option<PathBuf>,
    is_own_token: bool,
}

/// Makes the admin token, unless there is one, and keeps it private.
pub(super) fn make_token(path: &Path) -> Result<(), Failure> {
    if !path.exists() {
        node::secrets::generate(path).map_err(|why| format!("{}: {why}", path.display()))?;
    }
    node::private::restrict(path);
    Ok(())
}

impl Server {
    pub(super) fn of(edge: &Edge, settings: &Settings, api: Api) -> Self {
        let config = edge.config();
        let public = config
            .http
            .public_url
            .as_deref()
            .map(|url| url.trim_end_matches('/'));
        let named = public.and_then(|url| Some(url.parse::<http::Uri>().ok()?.host()?.to_owned()));
        let here = reachable(edge.rtmp_addr);
        let port = here.port();
        // Only a name can match the certificate.
        let secure = named.as_ref().zip(edge.public_rtmps_port());
        let secure = secure.map(|(host, port)| format!("rtmps://{host}:{port}/live"));
        let configured = config.publish.rtmp_url().map(|url| format!("{url}/live"));
        let authority = named.map_or_else(|| here.to_string(), |host| format!("{host}:{port}"));
        let web = public.map_or_else(|| format!("http://{authority}"), str::to_owned);
        let console = match config.admin.public {
            true => Some(format!("{web}/selvage/admin/")),
            false => edge
                .admin_addr
                .map(|addr| format!("http://{}/", reachable(addr))),
        };
        Self {
            api,
            data: settings.data(),
            rtmp: configured
                .or(secure)
                .unwrap_or_else(|| format!("rtmp://{authority}/live")),
            web,
            console,
            token_file: config.admin.token_file.clone(),
            is_own_token: settings.own_token().is_some(),
        }
    }

    /// Prints how to use the server. Secrets go to `file` if there is one. `without_tls` says why a domain has no certificate.
    pub(super) async fn greet(
        &self,
        file: Option<&Path>,
        without_tls: Option<&str>,
    ) -> Result<(), Failure> {
        if self.data.join(SHOWN).exists() {
            // Standard error may be a file on a full disk.
            let (pages, is_closed) = tokio::join!(self.pages(), self.is_closed());
            let _ = say(&self.text(None, &pages, without_tls, is_closed)?);
            return Ok(());
        }
        let key = self.first_key().await?;
        self.first_channel().await;
        let pages = [format!("/{STREAM}")];
        let text = self.text(Some(&key), &pages, without_tls, self.is_closed().await)?;
        match self.show_key(&text, file) {
            Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => {
                warn!(%error, "the disk is full, so the next start issues and shows the first key again");
                Ok(())
            }
            shown => Ok(shown?),
        }
    }

    fn show_key(&self, text: &str, file: Option<&Path>) -> io::Result<()> {
        match file {
            Some(path) => {
                write_private(path, text)?;
                let _ = say(&format!(
                    "The stream key and the console's token are in {}.\n",
                    path.display()
                ));
            }
            None => say(text)?,
        }
        // A start that ends before this has made a key that nobody may have seen. The next one replaces it.
        node::private::create(&self.data.join(SHOWN))?;
        File::open(&self.data)?.sync_all()
    }

    async fn first_key(&self) -> Result<String, Failure> {
        let body = NewKey {
            name: KEY.into(),
            public: Some(STREAM.into()),
            ..NewKey::default()
        };
        let reply = self.ask(IssueKey { body }.call()).await;
        let issued = match reply.status {
            409 => {
                let (name, body) = (KEY.to_owned(), Rotation::default());
                RotateKey::response(&self.ask(RotateKey { name, body }.call()).await)
            }
            _ => IssueKey::response(&reply),
        };
        Ok(issued
            .map_err(|why| format!("cannot issue the first key: {why}"))?
            .key)
    }

    /// Creates the channel, which adopts the first key. The key also works if this fails.
    async fn first_channel(&self) {
        let body = (
            NewChannel {
                name: CHANNEL.into(),
            },
            Changes::default(),
        );
        let reply = self.ask(CreateChannel { body }.call()).await;
        // An interrupted start may have created the channel already.
        if let (Err(why), false) = (reply.success(), reply.status == 409) {
            warn!("cannot make the channel {CHANNEL}: {why}");
        }
    }

    /// Repeats a call until the Raft log is available.
    async fn ask(&self, call: ApiCall) -> ApiReply {
        loop {
            let reply = (self.api)(call.clone()).await;
            if reply.status != 503 {
                return reply;
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// The paths at which viewers watch, each with a remark if it needs one. Streams that have a key stand in for channels.
    async fn pages(&self) -> Vec<String> {
        let query = PageQuery::default();
        let channels = self.list(ListChannels { query }).await.channels;
        let pages = channels.into_iter().map(|it| match it.settings.private {
            true => it.page + " (private: viewers need a share link)",
            false => it.page,
        });
        let mut pages: Vec<_> = pages.collect();
        if pages.is_empty() {
            let keys = self.list(ListKeys {}).await.keys;
            let streams = keys.into_iter().filter_map(|it| it.public);
            let streams: BTreeSet<_> = streams.collect();
            pages.extend(
                streams
                    .into_iter()
                    .map(|it| format!("/{}", it.escape_debug())),
            );
        }
        pages
    }

    /// The problems tell the same if the Raft log does not answer in time.
    async fn is_closed(&self) -> bool {
        let reply = tokio::time::timeout(LIST_TIMEOUT, self.ask(GetOpening {}.call())).await;
        let opening = reply
            .ok()
            .and_then(|reply| GetOpening::response(&reply).ok());
        opening.is_some_and(|opening| opening.review.is_some())
    }

    /// The first page of a list of the API. It is empty if the Raft log does not answer in time.
    async fn list<R: Route<Response: DeserializeOwned + Default>>(&self, route: R) -> R::Response {
        let reply = tokio::time::timeout(LIST_TIMEOUT, self.ask(route.call())).await;
        reply
            .ok()
            .and_then(|it| R::response(&it).ok())
            .unwrap_or_default()
    }

    fn text(
        &self,
        key: Option<&str>,
        pages: &[String],
        without_tls: Option<&str>,
        is_closed: bool,
    ) -> Result<String, Failure> {
        let Self { rtmp, web, .. } = self;
        let state = match without_tls {
            _ if is_closed => {
                "Selvage runs, but is closed. `selvage open` says why, and opens it.".to_owned()
            }
            None => "Selvage is ready.".to_owned(),
            Some(why) => format!(
                "Selvage runs, but the URLs with https and rtmps do not work yet.\n{}\nThe server keeps trying; `selvage doctor` shows the result.",
                why.replace(char::is_control, " ")
            ),
        };
        let mut text = format!("\n{state}\n\n  OBS server   {rtmp}\n");
        if let Some(key) = key {
            text += &format!("  Stream key   {key}\n");
        }
        for page in pages.iter().take(PAGES_MAX) {
            text += &format!("  Watch        {web}{page}\n");
        }
        if pages.len() > PAGES_MAX {
            text += "               and more: see the console\n";
        }
        if let (Some(console), Some(path)) = (&self.console, &self.token_file) {
            let token = match key.filter(|_| self.is_own_token) {
                Some(_) => node::admin::token(path)?.expose().to_owned(),
                None => format!("in {}", path.display()),
            };
            text += &format!("  Console      {console}\n  Token        {token}\n");
        }
        if key.is_some() {
            text += "\nThe stream key is not shown again. Keep the token on another disk: no backup can be restored without it.\n";
        }
        Ok(text)
    }
}

fn say(text: &str) -> io::Result<()> {
    io::stderr().write_all(format!("{text}\n").as_bytes())
}
