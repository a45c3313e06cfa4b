//! Why a link ended, as a gRPC status and back.
//!
//! The code says which side is at fault and whether a retry makes sense:
//!
//! | [`LinkError`] | code | try again |
//! |---|---|---|
//! | `Invalid` | `INVALID_ARGUMENT` | no: the same message will be refused again |
//! | `OutOfOrder` | `FAILED_PRECONDITION` | no |
//! | `LimitExceeded` | `RESOURCE_EXHAUSTED` | later |
//! | `Leaving` | `UNAVAILABLE` | at once, elsewhere |

use messages::LinkError;
use tonic::{Code, Status};

/// What the peer of an ended link may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// Open the link again, with increasing delays.
    Later,
    /// Ask another origin at once; this one later.
    Elsewhere,
    /// Not without a change: one of the two sides has a fault. A caller that has nothing
    /// else to do may still try again, at its longest delay.
    Never,
}

/// The status with which a link ends for this reason.
#[must_use]
pub fn of(error: &LinkError) -> Status {
    let code = match error {
        LinkError::Invalid(_) => Code::InvalidArgument,
        LinkError::OutOfOrder(_) => Code::FailedPrecondition,
        LinkError::LimitExceeded(_) => Code::ResourceExhausted,
        LinkError::Leaving => Code::Unavailable,
    };
    Status::new(code, error.to_string())
}

/// What to do about a link that ended with `status`.
#[must_use]
pub fn retry(status: &Status) -> Retry {
    match status.code() {
        Code::InvalidArgument
        | Code::FailedPrecondition
        | Code::Unimplemented
        | Code::Unauthenticated
        | Code::PermissionDenied
        | Code::OutOfRange
        | Code::NotFound
        | Code::AlreadyExists => Retry::Never,
        Code::Unavailable => Retry::Elsewhere,
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::ResourceExhausted
        | Code::Aborted
        | Code::Internal
        | Code::DataLoss => Retry::Later,
    }
}

#[cfg(test)]
mod tests {
    use messages::Invalid;

    use super::*;

    #[test]
    fn the_table_holds() {
        let table = [
            (
                LinkError::Invalid(Invalid::Missing {
                    field: "Publish.key",
                }),
                Code::InvalidArgument,
                "Publish.key is missing",
                Retry::Never,
            ),
            (
                LinkError::OutOfOrder("the first message must be Hello".into()),
                Code::FailedPrecondition,
                "the first message must be Hello",
                Retry::Never,
            ),
            (
                LinkError::LimitExceeded("publications of one link".into()),
                Code::ResourceExhausted,
                "limit exceeded: publications of one link",
                Retry::Later,
            ),
            (
                LinkError::Leaving,
                Code::Unavailable,
                "this origin is leaving",
                Retry::Elsewhere,
            ),
        ];
        for (error, code, text, then) in table {
            let status = of(&error);
            assert_eq!((status.code(), status.message()), (code, text));
            assert_eq!(retry(&status), then);
        }
    }
}
