//! Claims: who publishes which stream.

mod claims;

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{EdgeLife, Epoch, LogIndex, OriginId, StreamKey};

use crate::codec::pieces::{PieceReader, PieceWriter};
use crate::codec::{Error, layout};
use crate::limits::{CONTENDERS_MAX, TOKEN_BYTES_MAX};
use crate::outcome::{Audience, Outcome};
pub(crate) use claims::Claims;
use claims::{Name, Publisher};

/// What an edge requests for its publishers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A publisher at this edge wants the name.
    Claim {
        /// The stream.
        key: StreamKey,
        /// The edge's number for the publication, unique in the life of the edge.
        publication: u64,
        /// The publisher's token, or empty. A publisher with the holder's token stands by instead
        /// of being refused. At most [`TOKEN_BYTES_MAX`](crate::limits::TOKEN_BYTES_MAX).
        token: Bytes,
        /// The newest epoch that the edge knows of: the granted one must be greater.
        above: Epoch,
    },
    /// The publisher that holds the name is alive: contenders are refused.
    Affirm {
        /// The stream.
        key: StreamKey,
        /// The publisher's epoch.
        epoch: Epoch,
    },
    /// A publication is over, whether it holds the name, stands by or waits.
    Release {
        /// The stream.
        key: StreamKey,
        /// The edge's number for the publication.
        publication: u64,
    },
    /// The media of the publish goes to this origin.
    Place {
        /// The stream.
        key: StreamKey,
        /// The publish.
        epoch: Epoch,
        /// The origin.
        origin: OriginId,
    },
}

/// Results that only these requests have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Claim: the publisher holds the name.
    Granted {
        /// The publish.
        epoch: Epoch,
    },
    /// Claim: another publisher holds the name, and its edge is asked whether it is alive. An
    /// [`Effect::Decided`] follows.
    Contending,
    /// Claim: another publisher with the same token holds the name. An [`Effect::Decided`]
    /// follows when the name is free.
    Standby,
    /// Claim: another publisher holds the name, and too many wait. Affirm, Place: the publish
    /// does not hold the name.
    NotHolder,
}

/// What happens to claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The state of a stream changed, for all that follow it.
    Stream {
        /// The stream.
        key: StreamKey,
        /// Its state.
        state: StreamState,
    },
    /// Another publisher wants the name: the holder's edge must answer with
    /// [`Request::Affirm`] or [`Request::Release`].
    Challenge {
        /// The holder's edge.
        to: EdgeLife,
        /// The stream.
        key: StreamKey,
        /// The publish that holds it.
        epoch: Epoch,
        /// The edge's number for the publication.
        publication: u64,
    },
    /// A claim that waited or stood by is decided, or a grant has ended.
    Decided {
        /// The publisher's edge.
        to: EdgeLife,
        /// The stream.
        key: StreamKey,
        /// The edge's number for the publication.
        publication: u64,
        /// The decision.
        decision: Decision,
    },
}

/// The later result of a claim that was not decided at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// It holds the name.
    Granted {
        /// The publish.
        epoch: Epoch,
        /// Whether it stood by for a publisher with the same token, whose viewers stay.
        takeover: bool,
    },
    /// The holder is alive.
    Refused,
    /// It no longer holds the name.
    Ended {
        /// The publish.
        epoch: Epoch,
    },
}

/// The state of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamState {
    /// The newest publish; 0 if there was none.
    pub epoch: Epoch,
    /// The edge of the publisher, if there is one.
    pub holder: Option<EdgeLife>,
    /// The origin that carries the media, if the publisher's edge has reported it.
    pub origin: Option<OriginId>,
}

impl Effect {
    pub(crate) fn audience(&self) -> Audience<'_> {
        match self {
            Self::Stream { key, .. } => Audience::Stream(key),
            Self::Challenge { to, .. } | Self::Decided { to, .. } => Audience::Edge(to),
        }
    }
}

impl Claims {
    /// Carries out a request of this edge, which is this entry of the log.
    pub(crate) fn apply(
        &mut self,
        request: &Request,
        edge: &EdgeLife,
        index: LogIndex,
        effects: &mut Vec<Effect>,
    ) -> Outcome<Answer> {
        match request {
            Request::Claim {
                key,
                publication,
                token,
                above,
            } => {
                let publisher = Publisher {
                    edge: edge.clone(),
                    publication: *publication,
                    token: token.clone(),
                };
                self.claim(key, publisher, *above, index, effects)
            }
            Request::Affirm { key, epoch } => self.affirm(key, edge, *epoch, effects),
            Request::Release { key, publication } => {
                self.release(key, edge, *publication, index, effects);
                Outcome::Done
            }
            Request::Place { key, epoch, origin } => self.place(key, edge, *epoch, origin, effects),
        }
    }

    pub(crate) fn save(&self) -> Saved {
        Saved {
            names: self.all().clone(),
            floor: self.floor(),
        }
    }
}

/// The claims as a snapshot holds them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Saved {
    names: BTreeMap<StreamKey, Name>,
    floor: Epoch,
}

impl Saved {
    pub(crate) fn write<E>(&self, out: &mut PieceWriter<'_, E>) -> Result<(), E> {
        out.rows(self.names.len(), self.names.iter())?;
        out.put(&self.floor)
    }

    pub(crate) fn read(from: &mut PieceReader<'_>) -> Result<Self, Error> {
        let mut read = Self::default();
        from.rows(|key, name| {
            read.names.insert(key, name);
        })?;
        read.floor = from.take()?;
        Ok(read)
    }
}

layout! {
    enum Request {
        4 => Claim { key, publication, token: bytes(TOKEN_BYTES_MAX), above },
        5 => Affirm { key, epoch },
        6 => Release { key, publication },
        7 => Place { key, epoch, origin },
    }
    enum Answer {
        8 => Granted { epoch },
        9 => Contending,
        10 => Standby,
        11 => NotHolder,
    }
    enum Effect {
        2 => Stream { key, state },
        3 => Challenge { to, key, epoch, publication },
        4 => Decided { to, key, publication, decision },
    }
    enum Decision {
        0 => Granted { epoch, takeover },
        1 => Refused,
        2 => Ended { epoch },
    }
    struct StreamState { epoch, holder, origin }
    struct Name {
        epoch,
        origin,
        holder,
        standbys: several(CONTENDERS_MAX),
        contenders: several(CONTENDERS_MAX),
        ended,
    }
    struct Publisher { edge, publication, token: bytes(TOKEN_BYTES_MAX) }
}
