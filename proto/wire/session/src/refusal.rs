//! The status for each refusal, by the refused command.

use amf::Value;

use crate::event::Refusal;
use crate::status::{Code, Status};

/// A refusal that belongs to streams is sent as `InvalidApp`.
pub(crate) fn connect(refusal: Refusal, app: &str) -> Status {
    match refusal {
        Refusal::Rejected {
            description,
            application,
        } => {
            let status = Status::connection(Code::ConnectRejected).describe(description);
            if application == Value::Undefined {
                status
            } else {
                status.with("application", application)
            }
        }
        Refusal::Redirected { url, application } => {
            let ex = Value::object([("code", Value::Number(302.0)), ("redirect", url.into())]);
            let status = Status::connection(Code::ConnectRejected)
                .describe("[ Server.Reject ] : (redirected).")
                .with("ex", ex);
            match application == Value::Undefined {
                true => status,
                false => status.with("application", application),
            }
        }
        Refusal::AppShutdown => Status::connection(Code::ConnectAppShutdown),
        Refusal::Failed { description } => {
            Status::connection(Code::ConnectFailed).describe(description)
        }
        Refusal::InvalidApp | Refusal::BadName | Refusal::StreamNotFound => {
            Status::connection(Code::ConnectInvalidApp)
                .describe(Code::ConnectInvalidApp.description(app))
        }
    }
}

/// A refused publish is always `BadName`: encoders know no other refusal.
pub(crate) fn publish(name: &str, refusal: Refusal) -> Status {
    match refusal {
        Refusal::Failed { description } | Refusal::Rejected { description, .. } => {
            Status::stream(Code::PublishBadName, name).describe(description)
        }
        Refusal::Redirected { .. }
        | Refusal::InvalidApp
        | Refusal::AppShutdown
        | Refusal::BadName
        | Refusal::StreamNotFound => Status::stream(Code::PublishBadName, name),
    }
}

/// `BadName` is sent as `StreamNotFound`.
pub(crate) fn play(name: &str, refusal: Refusal) -> Status {
    match refusal {
        Refusal::StreamNotFound | Refusal::BadName => {
            Status::stream(Code::PlayStreamNotFound, name)
        }
        Refusal::Failed { description } | Refusal::Rejected { description, .. } => {
            Status::stream(Code::PlayFailed, name).describe(description)
        }
        Refusal::Redirected { .. } | Refusal::InvalidApp | Refusal::AppShutdown => {
            Status::stream(Code::PlayFailed, name)
        }
    }
}
