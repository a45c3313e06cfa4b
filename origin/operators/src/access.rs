//! What operators decide at an origin for all edges: keys and bans.

use access::issued::Hash;
use api::live::{check_confirmed, refuse_ban};
use api::response::{Bans, IssuedKey, Keys};
use api::{ClientId, Error, KeyChange};
use fabric::v1::access_change::Change;
use fabric::v1::access_server::Access as _;
use fabric::v1::node_question::Kind;
use fabric::v1::{AccessBan, AccessChange};
use recording::sessions::Tickets;
use reports::Survey;
use settings::Draft;
use tonic::Request;

use super::log::Log;
use super::log::{CHANGE_TIMEOUT, decided};
use origin_service::reports::Reports;

#[derive(Clone)]
pub(super) struct Access {
    pub(super) log: Log,
    pub(super) reports: Reports,
    pub(super) service: origin_service::access::Service,
}

impl Access {
    /// Refuses clients for a time. Unless `newcomers_only`, all edges disconnect them.
    pub(super) async fn ban(
        &self,
        whom: String,
        seconds: u64,
        newcomers_only: bool,
    ) -> Result<(), Error> {
        let ban = AccessBan {
            whom,
            at: 0,
            seconds,
            newcomers_only,
        };
        let change = Some(Change::Ban(ban));
        check_confirmed(&self.change(AccessChange { change }).await?)
    }

    pub(super) async fn bans(&self) -> Result<Bans, Error> {
        let tables = self.log.settings().await?;
        Ok(api::state::bans(&tables, node::clock::now_ms() / 1_000))
    }

    /// A ban without a duration replaces the one before, and disconnects nobody.
    pub(super) async fn lift_ban(&self, whom: String) -> Result<(), Error> {
        let bans = self.bans().await?;
        // One network has many spellings.
        let network = |name: &str| name.parse::<access::Network>().ok();
        let is_meant = |name: &&str| {
            *name == whom || network(name).is_some_and(|it| Some(it) == network(&whom))
        };
        let name = bans.bans.iter().map(|ban| ban.name.as_str()).find(is_meant);
        let name = name.ok_or_else(|| Error::NotFound(format!("there is no ban of {whom}")))?;
        self.ban(name.to_owned(), 0, true).await
    }

    /// Ends one publish or play, and bans its address for a time.
    pub(super) async fn kick_client(&self, id: ClientId, seconds: u64) -> Result<(), Error> {
        if seconds > 0 {
            let view = self.reports.view(Survey::EDGES).await;
            let activity = view.nodes.get(&id.edge).and_then(|it| it.activity.as_ref());
            let mut publishes = activity.into_iter().flat_map(|it| &it.publishes);
            let publish = publishes.find(|it| it.number == id.number);
            if let Some(refusal) = publish.and_then(refuse_ban) {
                return Err(refusal);
            }
        }
        let close = Kind::CloseSession(id.number);
        let edges = self.reports.ask_edge(&id.edge, close).await;
        if edges.silent.contains(&id.edge) {
            return Err(Error::Unavailable(format!("{} does not answer", id.edge)));
        }
        let closed = edges
            .by_edge
            .get(&id.edge)
            .and_then(|it| it.sessions.first());
        let closed = closed.ok_or_else(|| Error::NotFound(format!("there is no client {id}")))?;
        if seconds > 0 {
            self.ban(closed.address.clone(), seconds, false).await?;
        }
        match edges.by_edge.get(&id.edge).is_some_and(|it| it.is_late) {
            true => Err(Error::Unavailable(format!(
                "{} has not disconnected {id} yet",
                id.edge
            ))),
            false => Ok(()),
        }
    }

    pub(super) async fn keys(&self) -> Result<Keys, Error> {
        let tables = self.log.settings().await?;
        Ok(api::keys::list(&tables))
    }

    /// Returns the new secret, unless the change is a revocation.
    pub(super) async fn change_key(&self, change: KeyChange) -> Result<Option<IssuedKey>, Error> {
        let revokes = matches!(change, KeyChange::Revoke(_));
        let prepared = change.prepare(node::admin::new_key)?;
        let unconfirmed = self.change(prepared.change).await?;
        // The response to any other change has the only copy of a secret.
        if revokes {
            check_confirmed(&unconfirmed)?;
        }
        Ok(prepared.issued)
    }

    /// Lets clients without a key use a path that a key has closed.
    pub(super) async fn open_path(&self, on: &str) -> Result<(), Error> {
        let open = |draft: &mut Draft<'_>| settings::guard::open(draft, on);
        self.log.transact(open).await?;
        self.confirmed().await
    }

    /// Ends the tickets and the previews whose secrets have these hashes.
    pub(super) async fn revoke_temporary(&self, hashes: &[Hash]) -> Result<(), Error> {
        let revoke = |draft: &mut Draft<'_>| {
            settings::link::revoke_previews(draft, hashes);
            let streams = Vec::from_iter(draft.peek().keys::<Tickets>("").map(str::to_owned));
            for stream in streams {
                let row = draft.peek().get::<Tickets>(&stream).row;
                if let Some(rest) = row.and_then(|tickets| tickets.without(hashes)) {
                    draft.put(&stream, Some(&rest));
                }
            }
            Ok(())
        };
        self.log.transact(revoke).await?;
        check_confirmed(&self.reports.unconfirmed_closing().await)
    }

    /// Waits until all edges have the settings of this origin.
    pub(super) async fn confirmed(&self) -> Result<(), Error> {
        check_confirmed(&self.reports.unconfirmed().await)
    }

    /// Returns the edges that have not confirmed the change.
    pub(super) async fn change(&self, asked: AccessChange) -> Result<Vec<String>, Error> {
        let change = self.service.change(Request::new(asked));
        let changed = decided(CHANGE_TIMEOUT + settings::lease::LAPSED_AFTER, change).await?;
        Ok(changed.into_inner().unconfirmed)
    }
}
