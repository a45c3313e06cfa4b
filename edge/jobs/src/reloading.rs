//! Loads the rules of the configuration again when the configuration or one of its key files changes.

use std::sync::Arc;

use jobs::Rule;
use node::problems::LastError;
use node::text::{READ_EVERY, read_settled};
use tokio::sync::watch;
use tracing::info;

use edge_config::{Config, read_file};

/// The part of the configuration that a worker takes over while it runs.
#[derive(Clone, PartialEq, Eq)]
pub struct Configured {
    pub rules: Vec<Rule>,
    /// See [`edge_config::Jobs::hosts`].
    pub hosts: Vec<String>,
}

/// Keeps `rules` up to date with `config` and its files, until nobody reads them. Rules that cannot be loaded leave the earlier ones
/// in effect, and set `error`.
pub async fn follow(
    mut config: watch::Receiver<Arc<Config>>,
    rules: watch::Sender<Configured>,
    error: LastError,
) {
    let mut before = Vec::new();
    loop {
        let is_new = tokio::select! {
            Ok(()) = config.changed() => true,
            () = tokio::time::sleep(READ_EVERY), if !config.borrow().rule_files().is_empty() => false,
            () = rules.closed() => return,
        };
        let config = config.borrow_and_update().clone();
        let files = config.rule_files();
        let read = move || {
            Ok::<_, ()>(
                files
                    .iter()
                    .map(|it| read_file(it).ok())
                    .collect::<Vec<_>>(),
            )
        };
        let texts = read_settled(&before, read).await.unwrap_or_default();
        if !is_new && texts == before {
            continue;
        }
        before = texts;

        let hosts = config.jobs.hosts.clone();
        let load = move || {
            config
                .load_rules()
                .map_err(|why| node::failure::chain(&why))
        };
        match node::task::spawn_blocking(load)
            .await
            .unwrap_or_else(|why| Err(why.to_string()))
        {
            Ok(loaded) => {
                error.set(None);
                let now = Configured {
                    rules: loaded,
                    hosts,
                };
                if *rules.borrow() != now {
                    info!("the rules for jobs were read again");
                    rules.send_replace(now);
                }
            }
            Err(why) => error.set(Some(format!(
                "The earlier rules for jobs stay in effect: {why}"
            ))),
        }
    }
}
