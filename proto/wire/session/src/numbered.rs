//! Numbered calls between a `MultiConnection` and a script, which arrive once even if a connection is lost.
//!
//! The two ends are [`Roster`](crate::roster::Roster) at the origin and [`Calls`](crate::client::calls::Calls) in the client.
//! Edges pass these calls on like any others.
//!
//! | message | from | meaning |
//! |---|---|---|
//! | `connect({selvageSession, selvageCalls: true}, …)` | client | it knows numbered calls |
//! | `selvage.offer(isNeeded)` | origin | the script has accepted this connection; `isNeeded` if no other one carries its calls |
//! | `selvage.attach(instance, received)` | client | this connection carries the script's calls, from the one after `received` on. The result is an [`Attached`] |
//! | `METHOD(…, tag)` | both | a call with a [`Tag`] as its last argument; a repeated one is not carried out again |
//! | `selvage.answer(instance, request, isResult, value, tag)` | client | the response to a call of the script |
//! | `_error({…, selvageCause})` | edge | a call has failed; the [`Cause`] says whether it may be repeated |
//! | `onStatus({…, selvageCause: "dismissed"})` | edge | the script has disconnected the client; also in the `_error` of `connect` |

use amf::Value;
use model::SessionId;

pub use crate::cause::Cause;

/// The origin's call that offers a connection for numbered calls.
pub const OFFER: &str = "selvage.offer";

/// The client's call that chooses such a connection.
pub const ATTACH: &str = "selvage.attach";

/// The client's call that carries a response.
pub const ANSWER: &str = "selvage.answer";

/// The status after which a client's requests about objects have no numbers, so it must not repeat them in this session.
pub const SESSION_LOST: &str = "NetConnection.Connect.SessionLost";

/// The property of `NetConnection.Connect.Success` that identifies the cluster and the application instance. It is equal at all
/// edges that one `MultiConnection` may use.
pub const CLUSTER: &str = "selvageCluster";

const SESSION: &str = "selvageSession";
const ANNOUNCES: &str = "selvageCalls";
const POSITIONS: &str = "selvagePositions";
const NUMBER: &str = "selvageCall";

/// Numbers up to this one are exact in AMF.
pub const EXACT: u64 = 1 << 53;

/// The first argument of `connect` of a client that knows numbered calls and [positions](crate::object::Position).
#[must_use]
pub fn announcement(session: SessionId) -> Value {
    Value::object([
        (SESSION, Value::from(session.to_string())),
        (ANNOUNCES, true.into()),
        (POSITIONS, true.into()),
    ])
}

/// Whether a client with these arguments of `connect` asks for the positions of messages.
#[must_use]
pub fn asks_for_positions(args: &[Value]) -> bool {
    let asks = args.first().and_then(|first| first.get(POSITIONS));
    asks.and_then(Value::as_bool) == Some(true)
}

/// Takes the session out of the arguments of `connect`, if there is one. Returns whether its client knows numbered calls.
pub fn take_session(args: &mut Vec<Value>) -> Option<bool> {
    let first = args.first()?;
    crate::connect::session_id(first.get(SESSION)?.as_str()?)?;
    let is_numbered = first.get(ANNOUNCES).and_then(Value::as_bool) == Some(true);
    args.remove(0);
    Some(is_numbered)
}

/// The last argument of a numbered call. Fields that do not apply to its direction are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tag {
    /// A client counts its own calls. The script's calls to all clients have one sequence, so each client sees gaps.
    pub number: u64,
    /// The incarnation of the instance.
    pub instance: u64,
    /// From a client: its number in that incarnation.
    pub client: u64,
    /// From a client: its oldest call without a response.
    pub first: u64,
    /// From the script: identifies the response that it expects.
    pub request: u64,
}

impl Tag {
    /// The argument.
    #[must_use]
    pub fn value(self) -> Value {
        let fields = [
            (NUMBER, self.number),
            ("instance", self.instance),
            ("client", self.client),
            ("first", self.first),
            ("request", self.request),
        ];
        let fields = fields.into_iter().filter(|(_, value)| *value > 0);
        Value::object(fields.map(|(key, value)| (key, number(value))))
    }

    /// Takes the tag out of the arguments of a call, if there is one.
    pub fn take(args: &mut Vec<Value>) -> Option<Self> {
        let last = args.last()?;
        let field = |key| whole(last.get(key));
        let tag = Self {
            number: field(NUMBER),
            instance: field("instance"),
            client: field("client"),
            first: field("first"),
            request: field("request"),
        };
        args.pop_if(|_| tag.number > 0).map(|_| tag)
    }
}

/// The result of [`ATTACH`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attached {
    /// The incarnation of the instance.
    pub instance: u64,
    /// The number of the script's `Client` in it.
    pub client: u64,
    /// Some calls of the script are no longer kept, and do not arrive.
    pub has_missed: bool,
}

impl Attached {
    pub(crate) fn value(self) -> Value {
        Value::object([
            ("instance", number(self.instance)),
            ("client", number(self.client)),
            ("missed", self.has_missed.into()),
        ])
    }

    pub(crate) fn of(value: &Value) -> Option<Self> {
        Some(Self {
            instance: whole(value.get("instance")),
            client: whole(value.get("client")),
            has_missed: value.get("missed")?.as_bool()?,
        })
    }
}

#[expect(clippy::cast_precision_loss, reason = "numbers stay below EXACT")]
pub(crate) const fn number(value: u64) -> Value {
    Value::Number(value as f64)
}

/// A whole number that is exact, or else 0.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the range is checked"
)]
pub(crate) fn whole(value: Option<&Value>) -> u64 {
    let number = value.and_then(Value::as_f64);
    let number = number.filter(|it| it.fract() == 0.0 && *it > 0.0);
    number
        .map(|it| it as u64)
        .filter(|it| *it < EXACT)
        .unwrap_or(0)
}
