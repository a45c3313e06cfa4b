//! Makes the copy of the settings from what an origin of 0.4.0 has: keys and bans, and the card of each channel.
//!
//! Last needed for release 0.4.0.

use std::sync::Arc;
use std::time::Duration;

use fabric::v1::access_client::AccessClient;
use fabric::v1::operate_client::OperateClient;
use fabric::v1::{AccessKey, AccessState, AccessWatch, ApiCall};
use futures_util::{StreamExt as _, stream};
use model::LogIndex;
use node::metrics::Timed;
use settings::ban::Ban;
use settings::channel::ChannelName;
use settings::compat::OldOrigin;
use settings::key::{Key, SecretHash};
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::{Update, Updates};

/// How long a change waits for the texts of its channels. The rest of the change must not wait longer.
const CARDS_TIMEOUT: Duration = Duration::from_millis(500);

/// The pause before missing cards are fetched again.
const CARDS_AGAIN: Duration = Duration::from_millis(500);

/// Cards that are fetched at a time.
const CARD_FETCHES: usize = 32;

struct Follower {
    channel: Timed<Channel>,
    states: Streaming<AccessState>,
    origin: OldOrigin,
    is_behind: bool,
    is_read_only: bool,
}

pub(super) async fn follow(channel: Timed<Channel>) -> Result<Updates, Status> {
    let mut client =
        AccessClient::new(channel.clone()).max_decoding_message_size(fabric::GRPC_MESSAGE_MAX);
    let follower = Follower {
        channel,
        states: client.watch(AccessWatch { have: 0 }).await?.into_inner(),
        origin: OldOrigin::default(),
        is_behind: true,
        is_read_only: false,
    };
    let next = async |mut it: Follower| Ok(it.next().await?.map(|update| (update, it)));
    Ok(stream::try_unfold(follower, next).boxed())
}

impl Follower {
    async fn next(&mut self) -> Result<Option<Update>, Status> {
        let mut lacks_cards = !self.origin.missing_cards().is_empty();
        loop {
            tokio::select! {
                state = self.states.message() => {
                    let Some(state) = state? else { return Ok(None) };
                    if self.handle(state) {
                        break;
                    }
                    lacks_cards = false;
                }
                () = tokio::time::sleep(CARDS_AGAIN), if lacks_cards => break,
            }
        }
        let _ = tokio::time::timeout(CARDS_TIMEOUT, self.fetch_cards()).await;
        let tables = self.origin.tables();
        Ok(Some(Update {
            tables: Arc::new(tables.ok_or_else(|| Status::internal("a key is too large"))?),
            is_behind: self.is_behind,
            is_read_only: self.is_read_only,
            // The bans have the seconds that were left.
            now: 0,
        }))
    }

    /// Returns whether the change is complete.
    fn handle(&mut self, state: AccessState) -> bool {
        for name in &state.revoked {
            self.origin.keys.remove(name);
        }
        self.origin
            .keys
            .extend(state.keys.into_iter().filter_map(key));
        let bans = state.bans.into_iter().map(|it| {
            let ban = Ban {
                until: it.seconds,
                newcomers_only: it.newcomers_only,
                made_at: Some(it.at),
            };
            (it.whom, ban)
        });
        (self.origin.bans, self.origin.position) = (bans.collect(), LogIndex(state.changed));
        (self.is_behind, self.is_read_only) = (state.behind, state.read_only);
        !state.more
    }

    async fn fetch_cards(&mut self) {
        let fetches = Vec::from_iter(
            self.origin
                .missing_cards()
                .into_iter()
                .map(|name| node::task::boxed(fetch_card(self.channel.clone(), name))),
        );
        let mut cards = stream::iter(fetches).buffer_unordered(CARD_FETCHES);
        while let Some((name, json)) = cards.next().await {
            self.origin.handle_card(name, &json);
        }
    }
}

async fn fetch_card(channel: Timed<Channel>, name: ChannelName) -> (ChannelName, Vec<u8>) {
    let call = ApiCall {
        method: "GET".to_owned(),
        target: format!("/channels/{name}/card"),
        ..ApiCall::default()
    };
    let reply = OperateClient::new(channel).call(call).await;
    (
        name,
        reply
            .map(|it| it.into_inner().body.into())
            .unwrap_or_default(),
    )
}

fn key(wire: AccessKey) -> Option<(String, Key)> {
    let hash = |bytes: &[u8]| bytes.try_into().ok().map(SecretHash);
    let key = Key {
        hash: hash(&wire.hash)?,
        may: wire.may,
        on: wire.on,
        public: wire.public,
        issued: wire.issued,
        until: wire.until,
        former: hash(&wire.former).map(|it| (it, wire.former_until)),
        at_once: wire.at_once,
    };
    Some((wire.name, key))
}
