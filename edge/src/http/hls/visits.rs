//! Players of HLS. They have no connection, only requests: one is there as long as it keeps asking.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use model::StreamKey;
use tokio::time::Instant;

use crate::http::admission::{Admission, Admitted, Asked};

/// Decides about each player once, and not for each of its requests. Clones are the same.
#[derive(Clone)]
pub(super) struct Visits {
    admission: Admission,
    by_player: Arc<Mutex<HashMap<Player, Vec<Arc<Visit>>>>>,
}

/// Identifies a player: those at one address with one link are the same, if they are on one page.
type Player = (IpAddr, StreamKey, String);

/// A player that may play.
pub(super) struct Guest {
    /// The stream that it gets.
    pub(super) key: StreamKey,
    /// Set if it is not known yet.
    new: Option<(Player, String, Admitted)>,
}

struct Visit {
    /// The stream, which a back end may have named.
    key: StreamKey,
    /// Scheme and host of the page that the player is on, or empty.
    page: String,
    asked: Mutex<Instant>,
    is_alive: Arc<AtomicBool>,
}

/// A player that has not asked for this long is gone.
const IDLE: Duration = Duration::from_secs(20);

/// Addresses and links at a time.
const PLAYERS_MAX: usize = 100_000;

/// Pages at one address with one link.
const PAGES_MAX: usize = 32;

impl Visits {
    pub(super) fn new(admission: Admission) -> Self {
        Self {
            admission,
            by_player: Arc::default(),
        }
    }

    /// How many players each stream has.
    pub(super) fn audience(&self) -> Vec<(StreamKey, usize)> {
        let mut audience = HashMap::new();
        for visit in lock(&self.by_player).values().flatten() {
            *audience.entry(visit.key.clone()).or_default() += 1;
        }
        audience.into_iter().collect()
    }

    /// Decides whether a player gets the stream. Its page is checked when it asks for a playlist: some browsers do not
    /// name it for segments.
    ///
    /// # Errors
    /// It may not play. The text is for people.
    pub(super) async fn admit(
        &self,
        asked: Asked,
        is_playlist: bool,
    ) -> Result<Guest, (StatusCode, String)> {
        let pairs = asked.query.split('&');
        let own: Vec<&str> = pairs.filter(|pair| !pair.starts_with("_HLS_")).collect();
        let player = (asked.client.ip(), asked.key.clone(), own.join("&"));
        let page = host_of(asked.page()).to_owned();
        let is_it = |visit: &&Arc<Visit>| !is_playlist || visit.page == page;
        let known = {
            let by_player = lock(&self.by_player);
            let visits = by_player.get(&player);
            visits.and_then(|visits| visits.iter().find(is_it).cloned())
        };
        if let Some(visit) = known {
            visit.is_alive.store(true, Ordering::Relaxed);
            *lock(&visit.asked) = Instant::now();
            let key = visit.key.clone();
            return Ok(Guest { key, new: None });
        }
        let admitted = self.admission.admit(asked).await;
        let admitted = admitted.map_err(|why| (StatusCode::FORBIDDEN, why))?;
        Ok(Guest {
            key: admitted.key.clone(),
            new: Some((player, page, admitted)),
        })
    }

    /// Remembers a player that has got something. Requests for streams that do not exist leave nothing behind.
    ///
    /// # Errors
    /// There are too many.
    pub(super) fn keep(&self, guest: Guest) -> Result<(), (StatusCode, String)> {
        let Some((player, page, admitted)) = guest.new else {
            return Ok(());
        };
        let visit = Arc::new(Visit {
            key: guest.key,
            page,
            asked: Mutex::new(Instant::now()),
            is_alive: admitted.sign_of_life(),
        });
        {
            let mut by_player = lock(&self.by_player);
            let visits = by_player.get(&player).map_or(&[][..], Vec::as_slice);
            if visits.iter().any(|it| it.page == visit.page) {
                // Another of its first requests was faster.
                return Ok(());
            }
            let pages = visits.len();
            if pages >= PAGES_MAX || pages == 0 && by_player.len() >= PLAYERS_MAX {
                let why = "too many players".to_owned();
                return Err((StatusCode::SERVICE_UNAVAILABLE, why));
            }
            let visits = by_player.entry(player.clone()).or_default();
            visits.push(visit.clone());
        }
        let by_player = self.by_player.clone();
        node::task::spawn(async move {
            tokio::select! {
                () = admitted.refused() => {}
                () = visit.until_idle() => {}
            }
            let mut by_player = lock(&by_player);
            if let Some(visits) = by_player.get_mut(&player) {
                visits.retain(|it| !Arc::ptr_eq(it, &visit));
                if visits.is_empty() {
                    by_player.remove(&player);
                }
            }
        });
        Ok(())
    }
}

/// Scheme and host of an address.
fn host_of(page: &str) -> &str {
    page.match_indices('/')
        .nth(2)
        .map_or(page, |(end, _)| &page[..end])
}

impl Visit {
    async fn until_idle(&self) {
        loop {
            let ends = *lock(&self.asked) + IDLE;
            if ends <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(ends).await;
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
