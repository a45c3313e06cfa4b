//! Sessions: their numbered requests, each applied at most once, and the answers.

use std::collections::{BTreeMap, VecDeque};

use model::{EdgeLife, LogIndex, ObjectKey, SessionId};

use crate::codec::layout::Tagged as _;
use crate::codec::{Coded, Error, Reader, put_several};
use crate::effect::Answer;
use crate::limits::{ANSWER_BYTES_MAX, DETACHED_ENTRIES, EDGES_MAX, SESSIONS_MAX, WINDOW};
use crate::table::Table;
use crate::{claim, object, room};

/// All sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sessions {
    table: Table<SessionId, Session>,
    /// Sessions that may be forgotten, by their last request.
    idle: BTreeMap<LogIndex, SessionId>,
    /// Those of them without an edge, because it was lost.
    detached: BTreeMap<LogIndex, SessionId>,
    /// Bytes that all answers have on the heap.
    bytes: usize,
}

/// One session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    /// The newest request that was applied.
    pub(crate) last: u64,
    /// When it was applied.
    pub(crate) newest: LogIndex,
    /// The edge that the session last used, if that is still registered.
    pub(crate) edge: Option<EdgeLife>,
    pub(crate) durable: bool,
    /// Whether it is an edge's own session.
    pub(crate) own: bool,
    /// The answers to the newest requests, the newest last.
    pub(crate) answers: VecDeque<Kept>,
}

/// An answer as it is remembered: small, and without what can be found again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kept {
    /// The request waits for a lock and is not answered.
    Waits,
    Done,
    Full(&'static str),
    Nothing,
    /// It was answered, and there was no room to remember the answer.
    Forgotten,
    Object(object::Kept),
    Claim(claim::Answer),
    Room(Box<[room::Verdict]>),
}

// Each session has up to `WINDOW` of them.
const _: () = assert!(size_of::<Kept>() <= 24);

/// The place of a request in its session.
pub(crate) enum Place<'a> {
    /// It is the next.
    Next,
    /// It was applied, with this answer if it is remembered.
    Duplicate(Option<&'a Kept>),
    /// One before it is missing.
    Gap {
        /// The number that must come next.
        expected: u64,
    },
}

impl Sessions {
    pub(crate) fn get(&self, id: SessionId) -> Option<&Session> {
        self.table.get(&id)
    }

    /// All, in order.
    pub(crate) fn all(&self) -> &Table<SessionId, Session> {
        &self.table
    }

    /// The sessions of a snapshot.
    pub(crate) fn restored(table: Table<SessionId, Session>) -> Result<Self, Error> {
        let mut idle = BTreeMap::new();
        let mut detached = BTreeMap::new();
        let mut bytes = 0;
        for (id, session) in table.iter() {
            if !session.own && idle.insert(session.newest, *id).is_some() {
                return Err(Error::Contradiction("two sessions in one entry"));
            }
            if !session.own && session.edge.is_none() {
                detached.insert(session.newest, *id);
            }
            bytes += session.answers.iter().map(Kept::bytes).sum::<usize>();
        }
        Ok(Self {
            table,
            idle,
            detached,
            bytes,
        })
    }

    /// The place of a request.
    pub(crate) fn place(&self, id: SessionId, seq: u64) -> Place<'_> {
        let session = self.table.get(&id);
        let last = session.map_or(0, |session| session.last);
        if seq > last {
            return match last + 1 {
                next if next == seq => Place::Next,
                expected => Place::Gap { expected },
            };
        }
        Place::Duplicate(session.and_then(|session| {
            let back = usize::try_from(last - seq).ok()?;
            session.answers.iter().rev().nth(back)
        }))
    }

    /// The session's next request is applied; it has no answer yet.
    pub(crate) fn begin(
        &mut self,
        (id, seq): (SessionId, u64),
        edge: &EdgeLife,
        durable: bool,
        index: LogIndex,
    ) -> Moved {
        let mut moved = Moved::No;
        if !self.table.contains_key(&id) {
            moved = Moved::New;
            let new = Session {
                last: 0,
                newest: LogIndex(0),
                edge: Some(edge.clone()),
                durable,
                own: false,
                answers: VecDeque::new(),
            };
            self.table.insert(id, new);
        }
        let Some(session) = self.table.get_mut(&id) else {
            return moved;
        };
        if session.edge.as_ref() != Some(edge) {
            moved = Moved::From(session.edge.replace(edge.clone()));
        }
        session.last = seq;
        session.durable = durable;
        self.detached.remove(&session.newest);
        if !session.own {
            self.idle.remove(&session.newest);
            self.idle.insert(index, id);
        }
        session.newest = index;
        if session.answers.len() as u64 >= WINDOW
            && let Some(oldest) = session.answers.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
        session.answers.push_back(Kept::Waits);
        moved
    }

    /// The session uses this edge.
    pub(crate) fn move_to(&mut self, id: SessionId, edge: &EdgeLife) -> Moved {
        match self.table.get_mut(&id) {
            Some(session) if session.edge.as_ref() != Some(edge) => {
                self.detached.remove(&session.newest);
                Moved::From(session.edge.replace(edge.clone()))
            }
            Some(_) | None => Moved::No,
        }
    }

    /// The session's edge is lost.
    pub(crate) fn detach(&mut self, id: SessionId) {
        if let Some(session) = self.table.get_mut(&id) {
            session.edge = None;
            if !session.own {
                self.detached.insert(session.newest, id);
            }
        }
    }

    /// Remembers the answer to a request.
    pub(crate) fn answered(&mut self, id: SessionId, seq: u64, answer: Kept) {
        let Some(session) = self.table.get_mut(&id) else {
            return;
        };
        let back = usize::try_from(session.last.saturating_sub(seq)).unwrap_or(usize::MAX);
        if let Some(kept) = session.answers.iter_mut().rev().nth(back) {
            let others = self.bytes - kept.bytes();
            // Without room, only the fact that it was answered is remembered.
            let is_too_much = answer.bytes() > 0 && others + answer.bytes() > ANSWER_BYTES_MAX;
            *kept = if is_too_much { Kept::Forgotten } else { answer };
            self.bytes = others + kept.bytes();
        }
    }

    /// It is an edge's own session.
    pub(crate) fn set_own(&mut self, id: SessionId) {
        if let Some(session) = self.table.get_mut(&id) {
            session.own = true;
            self.idle.remove(&session.newest);
        }
    }

    /// Forgets a session.
    pub(crate) fn remove(&mut self, id: SessionId) -> Option<Session> {
        let session = self.table.remove(&id)?;
        self.bytes -= session.answers.iter().map(Kept::bytes).sum::<usize>();
        self.detached.remove(&session.newest);
        if !session.own {
            self.idle.remove(&session.newest);
        }
        Some(session)
    }

    /// The session to forget as of this entry: one that lost its edge so long ago that its
    /// client will not reconnect, or the most idle of too many.
    pub(crate) fn to_forget(&self, now: LogIndex) -> Option<SessionId> {
        let detached = self.detached.first_key_value();
        if let Some((_, id)) = detached.filter(|(at, _)| now.0 - at.0 > DETACHED_ENTRIES) {
            return Some(*id);
        }
        if self.table.len() <= SESSIONS_MAX {
            return None;
        }
        let idle = self.idle.first_key_value();
        detached.or(idle).map(|(_, id)| *id)
    }
}

// There is always a session that may be forgotten.
const _: () = assert!(EDGES_MAX < SESSIONS_MAX);

/// Whether a session changed its edge.
pub(crate) enum Moved {
    No,
    New,
    From(Option<EdgeLife>),
}

impl Kept {
    /// `opened` is the object that the request opens.
    pub(crate) fn of(answer: &Answer, opened: Option<&ObjectKey>) -> Self {
        match answer {
            Answer::Object(answer) => {
                object::Kept::of(answer, opened).map_or(Self::Done, Self::Object)
            }
            Answer::Claim(answer) => Self::Claim(*answer),
            Answer::Room(room::Answer::Operated(all)) => Self::Room(all.as_slice().into()),
            Answer::Full { limit } => Self::Full(limit),
            Answer::Nothing => Self::Nothing,
            // All but the first are about requests that were not applied.
            Answer::Done
            | Answer::OutOfOrder { .. }
            | Answer::Forgotten
            | Answer::UnknownEdge
            | Answer::Edge(_) => Self::Done,
        }
    }

    /// The answer again; `None` if there is none yet, or if it depends on an object's state.
    pub(crate) fn answer(&self) -> Option<Answer> {
        Some(match self {
            Self::Waits => return None,
            Self::Done => Answer::Done,
            Self::Full(limit) => Answer::Full { limit },
            Self::Nothing => Answer::Nothing,
            Self::Forgotten => Answer::Forgotten,
            Self::Object(kept) => kept.answer()?.into(),
            Self::Claim(answer) => (*answer).into(),
            Self::Room(all) => room::Answer::Operated(all.to_vec()).into(),
        })
    }

    /// Bytes that it has on the heap and that are limited.
    fn bytes(&self) -> usize {
        match self {
            Self::Object(kept) => kept.bytes(),
            // A fixed size, because all origins must count alike.
            Self::Room(all) => 24 * all.len(),
            Self::Waits
            | Self::Done
            | Self::Full(_)
            | Self::Nothing
            | Self::Forgotten
            | Self::Claim(_) => 0,
        }
    }
}

impl Coded for Session {
    fn put(&self, to: &mut Vec<u8>) {
        self.last.put(to);
        self.newest.put(to);
        self.edge.put(to);
        self.durable.put(to);
        self.own.put(to);
        put_several(to, self.answers.iter());
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        let window = usize::try_from(WINDOW).unwrap_or(usize::MAX);
        Ok(Self {
            last: Coded::take(from)?,
            newest: Coded::take(from)?,
            edge: Coded::take(from)?,
            durable: Coded::take(from)?,
            own: Coded::take(from)?,
            answers: VecDeque::from(from.several::<Kept>("answers", window)?),
        })
    }
}

/// 3 is followed by the answer itself; 1 and 2 are shorter forms for objects.
impl Coded for Kept {
    fn put(&self, to: &mut Vec<u8>) {
        match self {
            Self::Waits => to.push(0),
            Self::Forgotten => to.push(4),
            Self::Object(kept) => kept.put(to),
            Self::Done | Self::Full(_) | Self::Nothing | Self::Claim(_) | Self::Room(_) => {
                to.push(3);
                self.answer().unwrap_or(Answer::Done).put(to);
            }
        }
    }
    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(match from.u8()? {
            0 => Self::Waits,
            tag @ (1 | 2) => Self::Object(object::Kept::take_tagged(tag, from)?),
            3 => match Coded::take(from)? {
                Answer::Object(object::Answer::Opened(_) | object::Answer::Written { .. })
                | Answer::OutOfOrder { .. }
                | Answer::Forgotten
                | Answer::UnknownEdge
                | Answer::Edge(_) => {
                    return Err(Error::Contradiction("an answer that is not remembered"));
                }
                answer @ (Answer::Done
                | Answer::Full { .. }
                | Answer::Nothing
                | Answer::Object(_)
                | Answer::Claim(_)
                | Answer::Room(_)) => Self::of(&answer, None),
            },
            4 => Self::Forgotten,
            tag => return Err(Error::Tag { of: "Kept", tag }),
        })
    }
}

#[cfg(test)]
mod tests {
    use model::{EdgeId, Version};

    use super::*;

    #[test]
    fn a_window_of_answers_is_remembered_and_idle_sessions_are_forgotten_first() {
        let edge = EdgeLife {
            edge: EdgeId::new("edge-0").unwrap(),
            incarnation: 1,
        };
        let mut sessions = Sessions::default();
        let id = SessionId(0);
        for seq in 1..=WINDOW + 1 {
            assert!(matches!(sessions.place(id, seq), Place::Next));
            sessions.begin((id, seq), &edge, false, LogIndex(seq));
            sessions.answered(id, seq, Kept::Object(object::Kept::Locked(seq)));
        }
        assert!(matches!(sessions.place(id, 1), Place::Duplicate(None)));
        assert!(matches!(
            sessions.place(id, 2),
            Place::Duplicate(Some(Kept::Object(object::Kept::Locked(2))))
        ));
        assert!(
            matches!(sessions.place(id, WINDOW + 3), Place::Gap { expected } if expected == WINDOW + 2)
        );
        for number in 1..=SESSIONS_MAX as u64 {
            assert_eq!(sessions.to_forget(LogIndex(1000 + number)), None);
            let id = SessionId(number.into());
            sessions.begin((id, 1), &edge, false, LogIndex(1000 + number));
        }
        let now = LogIndex(1001 + SESSIONS_MAX as u64);
        assert_eq!(sessions.to_forget(now), Some(id));
        sessions.set_own(id);
        assert_eq!(sessions.to_forget(now), Some(SessionId(1)));
        // A session without an edge is forgotten before those with one.
        sessions.detach(SessionId(7));
        assert_eq!(sessions.to_forget(now), Some(SessionId(7)));
    }

    fn edge() -> EdgeLife {
        EdgeLife {
            edge: EdgeId::new("edge-0").unwrap(),
            incarnation: 1,
        }
    }

    #[test]
    fn a_session_whose_edge_was_lost_is_forgotten_when_enough_happened_since() {
        let mut sessions = Sessions::default();
        let (gone, back, here) = (SessionId(1), SessionId(2), SessionId(3));
        for (id, at) in [(gone, 1), (back, 2), (here, 3)] {
            sessions.begin((id, 1), &edge(), true, LogIndex(at));
        }
        sessions.detach(gone);
        sessions.detach(back);
        assert_eq!(sessions.to_forget(LogIndex(1 + DETACHED_ENTRIES)), None);
        let late = LogIndex(5 + DETACHED_ENTRIES);
        assert_eq!(sessions.to_forget(late), Some(gone));
        sessions.remove(gone);
        sessions.move_to(back, &edge());
        assert_eq!(sessions.to_forget(late), None, "it has an edge again");
        let again = Sessions::restored(sessions.table.clone());
        assert_eq!(again, Ok(sessions));
    }

    #[test]
    fn an_answer_without_room_is_remembered_without_its_refusals() {
        let mut sessions = Sessions::default();
        let written = |refused: &[u16]| {
            let (version, refused) = (Version(1), refused.to_vec());
            Kept::of(&object::Answer::Written { version, refused }.into(), None)
        };
        let large = || written(&[1023]);
        let each = large().bytes() * usize::try_from(WINDOW).unwrap();
        let mut index = 0;
        for id in 0..=(ANSWER_BYTES_MAX / each) as u128 {
            for seq in 1..=WINDOW {
                index += 1;
                sessions.begin((SessionId(id), seq), &edge(), true, LogIndex(index));
                sessions.answered(SessionId(id), seq, large());
            }
        }
        assert!(sessions.bytes <= ANSWER_BYTES_MAX);
        let last = |sessions: &Sessions, id: SessionId| match sessions.place(id, WINDOW) {
            Place::Duplicate(kept) => kept.and_then(Kept::answer),
            Place::Next | Place::Gap { .. } => None,
        };
        let newest = SessionId((ANSWER_BYTES_MAX / each) as u128);
        assert_eq!(last(&sessions, newest), Some(Answer::Forgotten));
        // An answer without refusals needs no room, and a session that ends makes some.
        sessions.answered(newest, WINDOW, written(&[]));
        assert!(matches!(
            last(&sessions, newest),
            Some(Answer::Object(object::Answer::Written { .. }))
        ));
        sessions.remove(SessionId(0));
        sessions.answered(newest, WINDOW, large());
        assert!(matches!(
            last(&sessions, newest),
            Some(Answer::Object(object::Answer::Written { .. }))
        ));
    }
}
