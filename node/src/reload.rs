//! Follows a configuration file while its node runs, and reports changes that are not in effect.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use problems::Code;
use tokio::sync::watch;

use crate::config::Digest;
use crate::failure::{Failure, chain};
use crate::limits::CONFIGURATION_FILE;
use crate::problems::{LastError, Problems};
use crate::text::{self, READ_EVERY};

/// An emptied file counts only after this time. `generator > FILE` empties it first, and no rules may mean no protection.
const EMPTY_FOR: Duration = Duration::from_secs(10);

/// Loads a configuration again.
pub type Load<T> = Arc<dyn Fn() -> Result<(T, Digest), Failure> + Send + Sync>;

/// A configuration file, and how to load it.
pub struct Followed<T> {
    /// The file. It need not exist at the start.
    pub path: PathBuf,
    /// The configuration that the node has started with.
    pub started: Digest,
    /// Loads the file together with the flags and variables.
    pub load: Load<T>,
}

impl<T: Send + Sync + 'static> Followed<T> {
    /// Loads the file after each change, until the receiver is dropped. The caller applies the keys in `reloaded`; a change of
    /// any other key is a problem, and so is a file that cannot be loaded.
    pub fn follow(
        self,
        reloaded: &'static [&'static str],
        problems: &Problems,
    ) -> watch::Receiver<Option<T>> {
        let (sender, receiver) = watch::channel(None);
        let (error, file) = (LastError::default(), self.path.display().to_string());
        problems.watch_error(Code::ConfigNotApplied, file.clone(), error.clone());
        crate::task::spawn(async move {
            let (mut before, mut emptied) = (None::<String>, None::<Instant>);
            while !sender.is_closed() {
                let path = self.path.clone();
                let read = move || text::read(&path, CONFIGURATION_FILE).map(Some);
                let read = text::read_settled(&before, read).await;
                let is_blank =
                    |text: &Option<String>| text.as_ref().is_none_or(|it| it.trim().is_empty());
                let is_emptied = read.as_ref().is_ok_and(is_blank) && !is_blank(&before);
                emptied = is_emptied.then(|| emptied.unwrap_or_else(Instant::now));
                match read {
                    Ok(_) if emptied.is_some_and(|at| at.elapsed() < EMPTY_FOR) => {}
                    Ok(text) if text == before && error.get().is_none() => {}
                    // An error may be due to a file that the configuration names, so it is tried again.
                    Ok(text) => {
                        let is_changed = std::mem::replace(&mut before, text) != before;
                        match self.load_again().await {
                            Ok((value, digest)) => {
                                let keys = self.started.differences(&digest, reloaded).join(", ");
                                let cause = format!("{file} has changed, and these keys need a restart: {keys}.");
                                error.set((!keys.is_empty()).then_some(cause));
                                if is_changed || sender.borrow().is_none() {
                                    sender.send_replace(Some(value));
                                }
                            }
                            Err(why) => {
                                tracing::debug!(why, "the changed configuration file is not used");
                                error.set(Some(format!("The changed configuration is not used: {why}")));
                            }
                        }
                    }
                    Err(why) if why.kind() == ErrorKind::NotFound && before.is_none() => {}
                    Err(why) => error.set(Some(format!(
                        "{file} cannot be read, so its last content stays in effect until a restart: {why}."
                    ))),
                }
                tokio::time::sleep(READ_EVERY).await;
            }
        });
        receiver
    }

    async fn load_again(&self) -> Result<(T, Digest), String> {
        let load = self.load.clone();
        let loaded = crate::task::spawn_blocking(move || load().map_err(|why| chain(&*why)));
        loaded.await.map_err(|why| why.to_string())?
    }
}
