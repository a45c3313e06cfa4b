//! Loads the access rules, and loads them again when something that they are made of changes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use access::keys_in;
use node::config::Invalid;
use node::problems::LastError;
use node::text::{READ_EVERY, read_settled};
use tokio::sync::watch;
use tracing::{info, warn};

use super::InForce;
use super::address::Address;
use super::back_end::BackEnd;
use super::key_set::KeySet;
use super::tokens::{Expected, Tokens};
use edge_config::{Access, KeyFileError, read_file};

/// Why the rules cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// A file with keys is missing or unreadable.
    #[error(transparent)]
    File(#[from] KeyFileError),
    /// The authorities of the back end are unusable.
    #[error(transparent)]
    Tls(#[from] node::tls::Error),
    /// A value makes no sense.
    #[error("access.{key}: expected {expected}", key = .0.key, expected = .0.expected)]
    Invalid(Invalid),
}

/// The text of each file.
type Files = BTreeMap<PathBuf, String>;

/// Other servers that the rules depend on.
#[derive(Clone)]
struct Servers {
    back_end: Option<BackEnd>,
    /// The keys for tokens.
    keys: Option<KeySet>,
}

/// Loads the rules, and keeps them up to date until the sender of their configuration is gone. Must be called within
/// a tokio runtime.
///
/// # Errors
/// They cannot be used as they are configured.
pub(super) fn follow(
    mut configured: watch::Receiver<Arc<Access>>,
    not_loaded: LastError,
) -> Result<watch::Receiver<Arc<InForce>>, AccessError> {
    let mut config = configured.borrow_and_update().clone();
    let mut files = read(&config)?;
    let mut servers = Servers::new(&config)?;
    let rules = in_force(&config, &files, &servers)?;
    let (sender, receiver) = watch::channel(Arc::new(rules));
    node::task::spawn(async move {
        let mut is_reported = false;
        loop {
            let has_files = configured.borrow().files().next().is_some();
            let mut has_new_keys = false;
            tokio::select! {
                () = tokio::time::sleep(READ_EVERY), if has_files => {}
                () = servers.keys_changed() => has_new_keys = true,
                changed = configured.changed() => match changed {
                    Ok(()) => is_reported = false,
                    Err(_) => return,
                }
            }
            let next = configured.borrow_and_update().clone();
            let reading = next.clone();
            let loaded = match read_settled(&files, move || read(&reading)).await {
                Ok(now) if now == files && next == config && !has_new_keys => {
                    not_loaded.set(None);
                    continue;
                }
                Ok(now) => load(&next, now, (&config, &servers)),
                Err(error) => Err(error.into()),
            };
            let cause = |error: &AccessError| {
                format!(
                    "The earlier access rules stay in effect: {}",
                    node::failure::chain(error)
                )
            };
            not_loaded.set(loaded.as_ref().err().map(cause));
            match loaded {
                Ok((rules, now)) => {
                    (config, (files, servers), is_reported) = (next, now, false);
                    info!("access rules were read again");
                    sender.send_replace(Arc::new(rules));
                }
                Err(error) if !is_reported => {
                    is_reported = true;
                    let error: &dyn std::error::Error = &error;
                    warn!(
                        error,
                        "the access rules that were read before stay in force"
                    );
                }
                Err(_) => {}
            }
        }
    });
    Ok(receiver)
}

/// Makes rules of a configuration and its files. Servers stay if their part of the configuration does.
fn load(
    config: &Access,
    files: Files,
    (before, servers): (&Access, &Servers),
) -> Result<(InForce, (Files, Servers)), AccessError> {
    let servers = match config.ask == before.ask && config.tokens == before.tokens {
        true => servers.clone(),
        false => Servers::new(config)?,
    };
    let rules = in_force(config, &files, &servers)?;
    Ok((rules, (files, servers)))
}

fn read(config: &Access) -> Result<Files, KeyFileError> {
    let read = |path: &Path| match read_file(path) {
        Ok(text) => Ok((path.to_owned(), text)),
        Err(error) if config.tokens.key_file.as_deref() == Some(path) => Err(error.with_der_hint()),
        Err(error) => Err(error),
    };
    let read = |path| read(path).map_err(|error| error.of(&config.setting_of(path)));
    config.files().map(read).collect()
}

fn in_force(config: &Access, files: &Files, servers: &Servers) -> Result<InForce, AccessError> {
    let text_of = |path: &Path| files.get(path).map_or("", String::as_str);
    let policy = config.policy(|path| keys_in(text_of(path)));
    let policy = policy.map_err(AccessError::Invalid)?;
    let claims = Expected {
        audience: config.tokens.audience.clone(),
        issuer: config.tokens.issuer.clone(),
        about: policy.tokens.clone(),
    };
    let tokens = match (&config.tokens.key_file, &servers.keys) {
        (Some(path), _) => {
            let invalid = |expected| Invalid::new("tokens.key_file", path.display(), expected);
            let tokens = Tokens::new(text_of(path), claims);
            Some(tokens.map_err(|expected| AccessError::Invalid(invalid(expected)))?)
        }
        (None, Some(keys)) => Some(Tokens::published(keys.clone(), claims)),
        (None, None) => None,
    };
    Ok(InForce {
        tokens,
        back_end: servers.back_end.clone(),
        policy: Arc::new(policy),
    })
}

impl Servers {
    fn new(config: &Access) -> Result<Self, AccessError> {
        let back_end = match &config.ask.url {
            Some(url) => Some(BackEnd::new(url.expose(), &config.ask)?),
            None => None,
        };
        let tokens = &config.tokens;
        let keys = match &tokens.key_url {
            Some(url) => {
                let address = Address::new("tokens.key_url", url.expose(), tokens.ca.as_deref())?;
                Some(KeySet::follow(address))
            }
            None => None,
        };
        Ok(Self { back_end, keys })
    }

    /// Resolves when the keys for tokens have changed.
    async fn keys_changed(&mut self) {
        match &mut self.keys {
            Some(keys) => keys.changed().await,
            None => std::future::pending().await,
        }
    }
}

impl InForce {
    /// See [`Tokens::lacks_key_for`].
    pub(super) fn lacks_key_for(&self, token: &str) -> bool {
        self.tokens
            .as_ref()
            .is_some_and(|it| it.lacks_key_for(token))
    }

    /// Fetches the key set of `tokens.key_url` again, at a limited rate. Resolves within a few seconds; these rules then
    /// verify tokens with the new keys, if there are any.
    pub(crate) async fn refresh_keys(&self) {
        if let Some(tokens) = &self.tokens {
            tokens.refresh_keys().await;
        }
    }
}
