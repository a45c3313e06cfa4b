//! Waits until the jobs of a channel follow its [stage](settings::stage).

use std::time::Duration;

use access::channel::ChannelName;
use settings::channel::Channel;
use tokio::time::{Instant, sleep};

use super::{COLLECT, END_TIMEOUT, Service};

/// How long a worker may take to fetch and encode a poster, and to put it on air.
const START_TIMEOUT: Duration = Duration::from_secs(12);

/// The same if something is known to stand in the way. The scheduler needs a moment to give the channel its fallback.
const OBSTACLE_TIMEOUT: Duration = Duration::from_secs(5);

impl Service {
    /// Waits until no job sends a rehearsal or a private channel to an audience that may not get it. Returns the edges that still report such a job.
    pub async fn until_withheld(&self, name: &ChannelName) -> Vec<String> {
        let (path, until) = (name.path(), Instant::now() + END_TIMEOUT);
        while self.has_channel(name, |row| row.settings.rehearsal || row.settings.private) {
            let senders = Vec::from_iter(self.state().scheduler.senders(&path).map(str::to_owned));
            if senders.is_empty() || Instant::now() >= until {
                return senders;
            }
            sleep(COLLECT).await;
        }
        Vec::new()
    }

    /// Waits until the poster of a channel is on air, or an encoder has made that needless.
    ///
    /// # Errors
    /// The reason why the poster is not on air.
    pub async fn until_starting_soon(&self, name: &ChannelName) -> Result<(), String> {
        let (path, began) = (name.path(), Instant::now());
        while self.has_channel(name, |it| it.settings.starting_soon) {
            let Err(why) = self.state().scheduler.check_starting_soon(&path) else {
                break;
            };
            if began.elapsed()
                >= if why.is_some() {
                    OBSTACLE_TIMEOUT
                } else {
                    START_TIMEOUT
                }
            {
                return Err(
                    why.unwrap_or_else(|| "its worker has not started it in time".to_owned())
                );
            }
            sleep(COLLECT).await;
        }
        Ok(())
    }

    fn has_channel(&self, name: &ChannelName, is_meant: fn(&Channel) -> bool) -> bool {
        let row = self.raft.tables().get::<Channel>(name.as_str()).row;
        row.as_ref().is_some_and(is_meant)
    }
}
