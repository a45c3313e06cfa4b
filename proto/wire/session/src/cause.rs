//! Why a call to a script has failed, or a client was rejected.

use amf::Value;
use bytes::Bytes;

/// The cause of a failure. Nodes and clients decide by its [code](Self::code), never by a description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The edge reaches no origin that runs the application. The call was not passed on.
    Unreachable,
    /// The instance, or the edge's link to it, was lost. The call may have been carried out.
    Lost,
    /// The instance does not have the connection. The call was not passed on.
    UnknownClient,
    /// There was no room on the way to the script. This attempt was not passed on.
    Overloaded,
    /// The origin cannot tell whether the call has taken effect.
    Undecided,
    /// The application has refused or failed, or has no such method.
    Application,
    /// The script has rejected, redirected or disconnected the client. A `MultiConnection` does not dial again.
    Dismissed,
}

impl Cause {
    /// The property of a status that has the code.
    pub(crate) const PROPERTY: &str = "selvageCause";

    /// All causes.
    pub const ALL: [Self; 7] = [
        Self::Unreachable,
        Self::Lost,
        Self::UnknownClient,
        Self::Overloaded,
        Self::Undecided,
        Self::Application,
        Self::Dismissed,
    ];

    /// The code on the wire.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Lost => "lost",
            Self::UnknownClient => "unknown_client",
            Self::Overloaded => "overloaded",
            Self::Undecided => "undecided",
            Self::Application => "application",
            Self::Dismissed => "dismissed",
        }
    }

    /// The description for people.
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::Unreachable => "The application cannot be reached now.",
            Self::Lost => {
                "The server of the application was lost. The call may have been carried out."
            }
            Self::UnknownClient => "The application does not know this client.",
            Self::Overloaded => "The application is overloaded. Try again later.",
            Self::Undecided => "It is not known whether the call has taken effect.",
            Self::Application => "The call failed.",
            Self::Dismissed => "The application has closed the connection.",
        }
    }

    /// Parses a code. The code of a later release counts as [`Self::Application`], after which nothing is repeated.
    #[must_use]
    pub fn from_code(code: &str) -> Self {
        let known = Self::ALL.into_iter().find(|cause| cause.code() == code);
        known.unwrap_or(Self::Application)
    }

    /// The cause of a failed call, from the info object of its status.
    #[must_use]
    pub fn of(info: &Value) -> Option<Self> {
        let code = info.get(Self::PROPERTY).and_then(Value::as_str);
        code.map(Self::from_code)
    }

    /// The value of a failed call on its way to the edge's client, with the usual description.
    #[must_use]
    pub fn failure(self) -> Bytes {
        self.described_failure(self.description())
    }

    /// The value of a failed call: two AMF0 strings, the description and the code.
    #[must_use]
    pub fn described_failure(self, description: &str) -> Bytes {
        amf::amf0::write_all(&[description.into(), self.code().into()]).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_and_the_sentences_that_released_clients_compare_never_change() {
        let released = [
            ("unreachable", "The application cannot be reached now."),
            (
                "lost",
                "The server of the application was lost. The call may have been carried out.",
            ),
            (
                "unknown_client",
                "The application does not know this client.",
            ),
            (
                "overloaded",
                "The application is overloaded. Try again later.",
            ),
            (
                "undecided",
                "It is not known whether the call has taken effect.",
            ),
        ];
        for (code, sentence) in released {
            let cause = Cause::from_code(code);
            assert_eq!((cause.code(), cause.description()), (code, sentence));
            // A released edge reads only the first value.
            let values = amf::amf0::read_all(&cause.failure()).unwrap();
            assert_eq!(values, [Value::from(sentence), Value::from(code)]);
        }
        assert_eq!(Cause::from_code("of_a_later_release"), Cause::Application);
    }
}
