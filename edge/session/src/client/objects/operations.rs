//! A client's increments, appends and presence: access, rate, and the answers.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use access::operations::{Allowed, Identity, OPERATIONS, Wanted};
use access::{Rates, Verb};
use amf::Value;
use ledger::replica::{CallId, Operated};
use ledger::room::{self, Action};
use model::{ObjectKey, ObjectName, SessionId};
use session::object::second::public_name;
use session::room::{Call, Code, Operation, applied, presence_value};
use session::{Reply, RequestId};

use crate::client::Client;
use crate::client::state::State;
use edge_access::{Connect, Grant};
use edge_cluster::replica::Request;

/// Bytes of a name in a presence slot. A token's `sub` has no limit of its own.
const IDENTITY_BYTES_MAX: usize = 255;

const _: () = assert!(session::room::NUMBERS_MAX == ledger::limits::WINDOW);
const _: () = assert!(session::limits::OBJECT_VALUES_MAX == ledger::limits::LIST_VALUES_MAX);
const _: () = assert!(session::limits::OBJECT_VALUE_DEPTH_MAX == ledger::limits::LIST_DEPTH_MAX);

/// What the edge keeps about one client's operations.
#[derive(Default)]
pub(super) struct Operations {
    /// One bucket for each rule and its rate.
    rates: BTreeMap<(usize, u32), Rates<()>>,
    /// The objects in which the client may be present, and the name that it has there.
    pub(super) present: BTreeMap<ObjectName, Option<Identity>>,
    /// Results that wait for the updates before them. The session limits the number of open calls.
    results: Vec<(RequestId, Result<Value, Refusal>)>,
}

type Refusal = (Code, String);

impl State {
    /// Handles the call of an operation. Returns whether the method is one.
    pub(in crate::client) fn call_operation(
        &mut self,
        own: &Rc<Client>,
        request: Option<RequestId>,
        method: &str,
        args: &[Value],
        now: Instant,
    ) -> bool {
        let Some(call) = Call::parse(method, args) else {
            return false;
        };
        // Only calls with a response are limited in number, so an operation without one is not carried out.
        let Some(request) = request else {
            return true;
        };
        let phase = self.spans.begin_call(method);
        self.spans.await_result(request, phase);
        let call = call.map_err(|why| (Code::BadRequest, why));
        match call.and_then(|call| self.admit_operation(own, call, now)) {
            Ok(operation) => own.context.replica.send(Request::Operation {
                by: self.subscriber(own),
                call: CallId(request.0),
                operation: Box::new(operation),
            }),
            Err(refusal) => self.answer_operation(request, Err(refusal), now),
        }
        true
    }

    fn admit_operation(
        &mut self,
        own: &Client,
        mut call: Call,
        now: Instant,
    ) -> Result<room::Operation, Refusal> {
        if self.session.uses_both_kinds(&call.object) {
            let why = "The client uses a persistent and a temporary object of this name: close one of them.";
            return Err((Code::BadRequest, why.to_owned()));
        }
        call.object = self.session.object_in_use(call.object);
        let (Some(grant), Some(at), true) = (
            self.grants.connection().cloned(),
            self.objects.at.clone(),
            self.objects.uses.contains_key(&call.object),
        ) else {
            return Err(not_in_use());
        };
        let mut allow = |verb, slot, by| {
            let object = public_name(&call.object);
            let wanted = Wanted {
                verb,
                object,
                slot,
                by,
            };
            let allowed = grant.may_operate(wanted, &own.context.settings.objects.write);
            let allowed = allowed.map_err(|why| (Code::NoWriteAccess, why))?;
            self.objects.operations.count(allowed, now)
        };
        let action = match call.operation {
            Operation::Increment { slot, by } => {
                allow(Verb::Increment, Some(slot.as_str()), Some(by))?;
                let by = by.into();
                Action::Increment { slot, by }
            }
            Operation::Append { slot, item, max } => {
                let allowed = allow(Verb::Append, Some(slot.as_str()), None)?;
                // A short length or a large item would remove the items of others.
                let keep =
                    (!allowed.is_writer).then(|| allowed.keep.unwrap_or(session::room::LENGTH_MAX));
                session::room::check_share(&item, keep, allowed.item_bytes)
                    .map_err(|why| (Code::BadRequest, why))?;
                let max = keep.unwrap_or(max);
                Action::Append { slot, item, max }
            }
            // The right to append must not include the lines of others.
            Operation::Remove { slot, pattern } => {
                allow(Verb::Write, Some(slot.as_str()), None)?;
                Action::Remove { slot, pattern }
            }
            Operation::Presence(Some(state)) => {
                allow(Verb::Presence, None, None)?;
                let identity = grant.identity();
                let action = enter(identity.as_ref(), state)?;
                let present = &mut self.objects.operations.present;
                present.insert(call.object.clone(), identity);
                action
            }
            // Leaving causes an entry in the Raft log, so a client that was never present needs the permission for presence.
            Operation::Presence(None) => {
                let was_present = self
                    .objects
                    .operations
                    .present
                    .remove(&call.object)
                    .is_some();
                if !was_present {
                    let wanted = presence_in(&call.object);
                    let allowed = grant.may_operate(wanted, &own.context.settings.objects.write);
                    let allowed = allowed.map_err(|why| (Code::NoWriteAccess, why))?;
                    self.objects.operations.count(allowed, now)?;
                }
                Action::Leave
            }
        };
        let name = call.object;
        Ok(room::Operation {
            key: ObjectKey { name, at },
            client: public_id(self.objects.session),
            number: call.number,
            first: Some(call.first),
            session: None,
            action,
        })
    }

    /// Whether the client may do any operation in an object.
    pub(super) fn may_operate_in(&self, own: &Client, object: &ObjectName) -> bool {
        let (grant, unruled) = (
            self.grants.connection(),
            &own.context.settings.objects.write,
        );
        OPERATIONS.into_iter().any(|verb| {
            let wanted = Wanted {
                verb,
                ..presence_in(object)
            };
            grant.is_some_and(|it| it.may_operate(wanted, unruled).is_ok())
        })
    }

    /// Whether a changed grant still allows the client's presence, under the same name.
    pub(in crate::client) fn may_stay_present(&self, own: &Client, grant: &Grant<Connect>) -> bool {
        let unruled = &own.context.settings.objects.write;
        self.objects
            .operations
            .present
            .iter()
            .all(|(name, identity)| {
                grant.may_operate(presence_in(name), unruled).is_ok()
                    && (identity.is_none() || *identity == grant.identity())
            })
    }

    /// Sends the results that wait, unless updates do: a client has the change before it gets the result.
    pub(super) fn flush_results(&mut self) {
        if !self.objects.operations.results.is_empty() && self.objects.behind.is_empty() {
            for (request, result) in std::mem::take(&mut self.objects.operations.results) {
                self.answer_operation(request, result, Instant::now());
                self.write_messages();
            }
        }
    }

    fn answer_operation(
        &mut self,
        request: RequestId,
        result: Result<Value, Refusal>,
        now: Instant,
    ) {
        let error = result.as_ref().err().map(|(code, _)| code.as_str());
        self.spans.end_call(request, error);
        let value = result.map_or_else(|(code, why)| code.result(&why), applied);
        self.reply(request, Reply::Result(value), now);
    }
}

impl Client {
    /// Handles the result of an operation.
    pub(crate) fn handle_operated(self: &Rc<Self>, call: CallId, result: Operated) {
        let refused = |code, why: &str| Err((code, why.to_owned()));
        let mut state = self.state.borrow_mut();
        let result = match result {
            Operated::Number(number) => Ok(f64::from(number).into()),
            Operated::Done => Ok(public_id(state.objects.session).to_string().into()),
            Operated::WrongType => refused(
                Code::WrongType,
                "An increment needs a slot with a finite number, and an append or a removal a slot with a list that has no cycles.",
            ),
            Operated::NotSubscribed => Err(not_in_use()),
            Operated::Full(why) => Err((Code::Limit, why)),
            Operated::Unavailable => refused(
                Code::Unavailable,
                "No majority of the origins is reachable, or another client has locked the object.",
            ),
            Operated::Undecided => refused(
                Code::Undecided,
                "The operation was not decided in time, and may still take effect.",
            ),
        };
        let results = &mut state.objects.operations.results;
        results.push((RequestId(call.0), result));
        state.flush_results();
    }
}

impl Operations {
    /// Counts an operation against the rate of its rule.
    fn count(&mut self, allowed: Allowed, now: Instant) -> Result<Allowed, Refusal> {
        let Some(rate) = allowed.rate else {
            return Ok(allowed);
        };
        let bucket = self.rates.entry((allowed.rule, rate));
        match bucket.or_insert_with(|| Rates::new(rate, 1)).take((), now) {
            true => Ok(allowed),
            false => Err((
                Code::TooFast,
                format!("The access rule allows {rate} a second."),
            )),
        }
    }
}

fn enter(identity: Option<&Identity>, state: Value) -> Result<Action, Refusal> {
    if identity.is_some_and(|it| it.name.len() > IDENTITY_BYTES_MAX) {
        let why = format!("The client's name has more than {IDENTITY_BYTES_MAX} bytes.");
        return Err((Code::Limit, why));
    }
    let value = presence_value(identity.map(|it| (it.name.as_str(), it.by)), state);
    let value = session::object::encode_value(&value);
    let value = value.map_err(|error| (Code::BadRequest, error.to_string()))?;
    Ok(Action::Enter(value))
}

fn presence_in(object: &ObjectName) -> Wanted<'_> {
    Wanted {
        verb: Verb::Presence,
        object: public_name(object),
        slot: None,
        by: None,
    }
}

fn not_in_use() -> Refusal {
    let why = "The client does not use this object: connect it first.";
    (Code::BadRequest, why.to_owned())
}

/// The ID that other clients see. It is a hash, because anyone who knows a session's ID can resume that session.
fn public_id(session: SessionId) -> SessionId {
    let hash = access::issued::hash(&format!("selvage.presence {session}"));
    let first = hash.first_chunk().copied().unwrap_or_default();
    SessionId(u128::from_be_bytes(first))
}
