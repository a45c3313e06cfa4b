//! Finds the answers to requests in the updates of the primary.

use std::time::Instant;

use bytes::Bytes;
use model::object::{ObjectEvent, ObjectStatus, ObjectUpdate};
use model::{ObjectName, SlotName, SlotValue};
use session::limits::OBJECT_VALUE_BYTES_MAX;

use super::outcomes::{Reading, refusal_in};
use super::{Answered, Ask, Request, Requests, Settled, State, Ticket, is_of_nothing, slot_of};
use crate::multi::history::Verdict;
use crate::multi::limits::MERGED_PATIENCE;
use crate::multi::mirror::{Folded, Mirror, is_mark};

impl Requests {
    /// Looks for the answer to a request in an update of the primary.
    ///
    /// The answer to a numbered write has the mark. Others are recognised by what the server must do: a confirmation names
    /// a slot that only we changed; a refusal changes nothing, so the version stays the same;
    /// changes by others have a new version. An update that is neither (a refusal merged with the
    /// change behind it) counts as the answer if no other arrives.
    pub(in crate::multi::machine) fn answer(
        &mut self,
        update: &ObjectUpdate,
        folded: &Folded,
        now: Instant,
    ) -> Answered {
        if !folded.live && self.refuses_filler(update) {
            return Answered::default();
        }
        let Reading::Answer(status) = self.read_status(update, now) else {
            return Answered::default();
        };
        let found = self
            .rows
            .iter_mut()
            .find(|row| row.sent.is_some() && row.is_write_of(&update.name));
        if let Some(row) = found {
            let subscribed = update.events.contains(&ObjectEvent::UseSuccess);
            let mark = update.events.iter().position(is_mark);
            let answers: Vec<SlotAnswer<'_>> = row
                .ops()
                .iter()
                .filter_map(slot_of)
                .map(|(slot, wanted)| SlotAnswer::of(slot, wanted, update, mark))
                .collect();
            let all = answers.iter().all(|answer| answer.how != How::Nothing);
            let any = answers.iter().any(|answer| answer.how != How::Nothing);
            let grown = folded.grown;
            let accepted = answers.iter().any(|answer| answer.how == How::Accepted);
            let gone = answers
                .iter()
                .all(|answer| answer.wanted.is_none() && answer.how == How::Gone);
            let is_answer = match row.is_marked() {
                true => accepted || (mark.is_some() && (all || status.is_some())),
                false => {
                    accepted
                        || (status.is_some() && any)
                        || (!subscribed && all && (gone || !grown))
                }
            };
            if is_answer {
                let answered = verdicts(&answers, row, update, status);
                row.close(status);
                let seq = row.seq;
                self.applied(seq, status);
                return answered;
            }
            if all && !subscribed && !row.is_marked() {
                row.merged.get_or_insert(now + MERGED_PATIENCE);
            }
        }
        let failed = ObjectStatus::CreationFailed;
        match status {
            Some(_) if is_of_nothing(update) => Answered::default(),
            // This refusal overtakes the answer to a write, whose own refusal has the mark.
            Some(status @ ObjectStatus::NoWriteAccess)
                if !self.plain && self.has_open_send(&update.name) =>
            {
                self.refuse_oldest(&update.name, status, |ask| matches!(ask, Ask::Send(_)))
            }
            Some(status) => self.refuse_oldest(&update.name, status, |_| true),
            // This refusal overtakes the answers to earlier messages.
            None if update.events == [ObjectEvent::Status(failed)] => {
                let is_large =
                    |ask: &Ask| matches!(ask, Ask::Send(it) if it.len() > OBJECT_VALUE_BYTES_MAX);
                self.refuse_oldest(&update.name, failed, is_large)
            }
            None => Answered::default(),
        }
    }

    /// Whether the update refuses a request that was repeated only for its number. Until an edge has accepted the subscription,
    /// such a refusal names no slot, and only the order of the requests tells it from the refusal of a later one.
    fn refuses_filler(&mut self, update: &ObjectUpdate) -> bool {
        if refusal_in(update).is_none() {
            return false;
        }
        let is_bare = update.events.len() == 1;
        let of_object = self.rows.iter_mut().filter(|row| row.object == update.name);
        let earlier = of_object.take_while(|row| !(row.is_open() && row.sent.is_some()));
        for row in earlier.filter(|row| row.is_filler) {
            // A refusal with the mark is for a later request, so this one gets no refusal any more.
            row.is_filler = false;
            if is_bare {
                return true;
            }
        }
        false
    }

    fn has_open_send(&self, object: &ObjectName) -> bool {
        let mut open = self.rows.iter().filter(|row| row.is_open());
        open.any(|row| row.object == *object && matches!(row.ask, Ask::Send(_)))
    }

    /// A refusal without slots answers the oldest request for the object that it can mean.
    fn refuse_oldest(
        &mut self,
        object: &ObjectName,
        status: ObjectStatus,
        is_meant: fn(&Ask) -> bool,
    ) -> Answered {
        let refused = self.rows.iter_mut().find(|row| {
            row.is_open() && row.sent.is_some() && row.object == *object && is_meant(&row.ask)
        });
        let Some(row) = refused else {
            return Answered::default();
        };
        let settled = row.refused(status);
        let tickets = std::mem::take(&mut row.tickets);
        let settled = tickets
            .into_iter()
            .map(|(_, ticket)| (ticket, settled.clone()))
            .collect();
        let verdicts = row
            .ops()
            .iter()
            .filter_map(slot_of)
            .map(|(slot, wanted)| Verdict {
                slot: slot.clone(),
                wanted: wanted.cloned(),
                accepted: false,
            })
            .collect();
        row.close(Some(status));
        let seq = row.seq;
        self.applied(seq, Some(status));
        (verdicts, settled)
    }

    /// The objects whose latest change now counts as the answer.
    pub(in crate::multi::machine) fn merged(&mut self, now: Instant) -> Vec<ObjectName> {
        self.rows
            .iter()
            .filter(|row| row.is_open() && row.merged.is_some_and(|at| at <= now))
            .map(|row| row.object.clone())
            .collect()
    }

    /// Takes the current copy as the answer to a request, if that is due.
    pub(in crate::multi::machine) fn judge(
        &mut self,
        object: &ObjectName,
        mirror: &Mirror,
        now: Instant,
    ) -> Answered {
        let due = self
            .rows
            .iter_mut()
            .find(|row| row.is_write_of(object) && row.merged.is_some_and(|at| at <= now));
        let Some(row) = due else {
            return Answered::default();
        };
        let mut verdicts = Vec::new();
        let mut settled = Vec::new();
        let tickets = std::mem::take(&mut row.tickets);
        for (slot, wanted) in row.ops().iter().filter_map(slot_of) {
            let now = mirror.slots.get(slot);
            let accepted = now == wanted;
            verdicts.push(Verdict {
                slot: slot.clone(),
                wanted: wanted.cloned(),
                accepted,
            });
            let how = if accepted {
                Settled::Success(mirror.version)
            } else {
                Settled::Reject(now.cloned())
            };
            for (_, ticket) in tickets.iter().filter(|(of, _)| of.as_ref() == Some(slot)) {
                settled.push((*ticket, how.clone()));
            }
        }
        row.close(None);
        (verdicts, settled)
    }

    /// A message was delivered that equals one of ours. It may be another client's, so it only
    /// counts as the answer if the primary does not support numbers.
    pub(in crate::multi::machine) fn echoed(
        &mut self,
        object: &ObjectName,
        payload: &Bytes,
    ) -> Option<Ticket> {
        let plain = self.plain;
        let row = self.rows.iter_mut().find(|row| {
            row.is_open()
                && !row.delivered
                && row.object == *object
                && matches!(&row.ask, Ask::Send(ours) if ours == payload)
        })?;
        row.delivered = true;
        if !plain {
            return None;
        }
        let ticket = row.end();
        let seq = row.seq;
        self.applied(seq, None);
        ticket
    }

    /// The message with this number was delivered. Returns its ticket, and the message itself if it
    /// did not reach this client, because it was delivered before the subscription. Deliveries are
    /// only tracked until a request has its result.
    pub(in crate::multi::machine) fn sent(&mut self, seq: u64) -> (Option<Ticket>, Option<Bytes>) {
        let Some(row) = self.rows.iter_mut().find(|row| row.seq == seq) else {
            return (None, None);
        };
        let Ask::Send(payload) = &row.ask else {
            return (None, None);
        };
        let undelivered = (!row.delivered && row.is_open()).then(|| payload.clone());
        row.delivered = true;
        let ticket = match row.state {
            State::Open => row.end(),
            State::Done | State::Void => None,
        };
        self.applied(seq, None);
        (ticket, undelivered)
    }

    /// For a primary without numbered requests: delivered messages count as answered.
    pub(super) fn delivered(&mut self) -> Vec<(ObjectName, Ticket)> {
        let open = self.rows.iter_mut().filter(|row| row.is_open());
        open.filter(|row| row.delivered)
            .filter_map(|row| Some((row.object.clone(), row.end()?)))
            .collect()
    }
}

/// What an update contains about one slot of a request.
struct SlotAnswer<'a> {
    slot: &'a SlotName,
    wanted: Option<&'a SlotValue>,
    how: How,
    now: Option<&'a SlotValue>,
}

impl<'a> SlotAnswer<'a> {
    fn of(
        slot: &'a SlotName,
        wanted: Option<&'a SlotValue>,
        update: &'a ObjectUpdate,
        mark: Option<usize>,
    ) -> Self {
        let mut answer = Self {
            slot,
            wanted,
            how: How::Nothing,
            now: None,
        };
        let has_status = matches!(update.events.first(), Some(ObjectEvent::Status(_)));
        for (place, event) in update.events.iter().enumerate() {
            match event {
                ObjectEvent::Success { slot: of } if of == slot => answer.how = How::Accepted,
                ObjectEvent::Change { slot: of, value } if of == slot => {
                    // Another client's change may follow the confirmation in the same message.
                    if answer.how != How::Accepted {
                        answer.how = How::Changed;
                    }
                    answer.now = Some(value);
                }
                ObjectEvent::Remove { slot: of } if of == slot => {
                    if answer.how != How::Accepted {
                        answer.how = match mark {
                            Some(mark) if place < mark && wanted.is_none() && !has_status => {
                                How::Accepted
                            }
                            Some(_) | None => How::Gone,
                        };
                    }
                    answer.now = None;
                }
                ObjectEvent::Success { .. }
                | ObjectEvent::Change { .. }
                | ObjectEvent::Remove { .. }
                | ObjectEvent::UseSuccess
                | ObjectEvent::Clear
                | ObjectEvent::Send(_)
                | ObjectEvent::Sent { .. }
                | ObjectEvent::Status(_) => {}
            }
        }
        answer
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum How {
    Nothing,
    Accepted,
    Changed,
    Gone,
}

fn verdicts(
    answers: &[SlotAnswer<'_>],
    row: &Request,
    update: &ObjectUpdate,
    status: Option<ObjectStatus>,
) -> Answered {
    let mut verdicts = Vec::new();
    let mut settled = Vec::new();
    for answer in answers {
        let accepted = match answer.how {
            How::Accepted => true,
            // Another client has removed it first. That is a conflict only for an update.
            How::Gone => {
                answer.wanted.is_none() && status.is_none() && !(row.has_update && row.is_marked())
            }
            How::Changed | How::Nothing => false,
        };
        verdicts.push(Verdict {
            slot: answer.slot.clone(),
            wanted: answer.wanted.cloned(),
            accepted,
        });
        let how = match (accepted, status) {
            (true, _) => Settled::Success(update.version),
            (false, Some(status)) => row.refused(status),
            (false, None) => Settled::Reject(answer.now.cloned()),
        };
        let tickets = row.tickets.iter();
        for (_, ticket) in tickets.filter(|(of, _)| of.as_ref() == Some(answer.slot)) {
            settled.push((*ticket, how.clone()));
        }
    }
    (verdicts, settled)
}

impl Request {
    /// The result of a refusal.
    const fn refused(&self, status: ObjectStatus) -> Settled {
        match status {
            ObjectStatus::Undecided => Settled::Undecided,
            // An edge refuses a repetition by its own rules and limits, which says nothing about the first attempt.
            ObjectStatus::NoWriteAccess | ObjectStatus::CreationFailed if self.again => {
                Settled::Undecided
            }
            ObjectStatus::BadPersistence
            | ObjectStatus::NoReadAccess
            | ObjectStatus::NoWriteAccess
            | ObjectStatus::CreationFailed
            | ObjectStatus::Unavailable => Settled::Refused(status),
        }
    }
}
