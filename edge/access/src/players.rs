//! The HTTP and WebRTC players at this edge that a webhook or a script has admitted.
//!
//! The viewers' page asks what its player shows. The webhook would count that request as a second viewer, so the request passes
//! if it has the address, the query and the credentials of such a player.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use access::Verb;
use access::ask::Question;
use access::issued::{Hash, hash};
use model::{StreamKey, url};
use parking_lot::Mutex;

/// Clones are the same.
#[derive(Clone, Debug, Default)]
pub(super) struct Players(Arc<Mutex<HashMap<Player, Admitted>>>);

/// What a player has asked for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Player {
    address: IpAddr,
    stream: StreamKey,
    link: Hash,
}

#[derive(Debug)]
struct Admitted {
    /// The webhook may have renamed the stream.
    stream: StreamKey,
    count: usize,
}

/// Lists a player until it is dropped.
pub(super) struct Listed(Players, Player);

impl Player {
    /// `None` for a publisher, and for a protocol that no page plays.
    pub(super) fn of(stream: StreamKey, question: &Question) -> Option<Self> {
        if question.verb != Verb::Play || !["http", "webrtc"].contains(&question.protocol) {
            return None;
        }
        // The page adds this parameter for its player only.
        let query = url::parameters(&question.query).filter(|it| !it.starts_with("rendition="));
        let link = (query.collect::<Vec<_>>(), &question.bearer, &question.login);
        Some(Self {
            address: question.address,
            stream,
            link: hash(&format!("{link:?}")),
        })
    }
}

impl Players {
    pub(super) fn add(&self, player: Player, stream: StreamKey) -> Listed {
        let mut all = self.0.lock();
        let count = all.get(&player).map_or(0, |it| it.count) + 1;
        all.insert(player.clone(), Admitted { stream, count });
        Listed(self.clone(), player)
    }

    /// The stream that such a player gets now.
    pub(super) fn stream_of(&self, player: &Player) -> Option<StreamKey> {
        self.0.lock().get(player).map(|it| it.stream.clone())
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut all = self.0.0.lock();
        match all.get_mut(&self.1) {
            Some(admitted) if admitted.count > 1 => admitted.count -= 1,
            Some(_) | None => drop(all.remove(&self.1)),
        }
    }
}
