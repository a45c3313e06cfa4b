//! Why a link ended, as a gRPC status.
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
            ),
            (
                LinkError::OutOfOrder("the first message must be Hello".into()),
                Code::FailedPrecondition,
                "the first message must be Hello",
            ),
            (
                LinkError::LimitExceeded("publications of one link".into()),
                Code::ResourceExhausted,
                "limit exceeded: publications of one link",
            ),
            (
                LinkError::Leaving,
                Code::Unavailable,
                "this origin is leaving",
            ),
        ];
        for (error, code, text) in table {
            let status = of(&error);
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }
}
