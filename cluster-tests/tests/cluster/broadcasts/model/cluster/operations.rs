//! What the model makes of each route of the admin API that changes something.

use std::collections::BTreeSet;

use serde_json::Value;

/// Something that the operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    MakePrivate,
    MakePublic {
        opens_past: bool,
    },
    Rehearse,
    GoLive,
    /// Deletes the channel, keeps its recordings, and creates a channel with the same name.
    Recreate,
    ReplaceKey,
    /// Revokes the newest link, and issues another.
    RevokeLink,
    SwitchDestination,
    Kick,
    Hide,
    Unhide,
    Delete,
    DeleteRecording,
    End,
    StopRecording,
}

/// The routes that the model draws from.
const DRAWN: &[(&str, &[Act])] = &[
    (
        "changeChannel",
        &[
            Act::MakePrivate,
            Act::MakePublic { opens_past: false },
            Act::MakePublic { opens_past: true },
            Act::Rehearse,
            Act::GoLive,
        ],
    ),
    ("deleteChannel", &[Act::Recreate]),
    ("replaceChannelKey", &[Act::ReplaceKey]),
    ("revokeLink", &[Act::RevokeLink]),
    ("switchChannelDestination", &[Act::SwitchDestination]),
    ("kick", &[Act::Kick]),
    ("changeBroadcast", &[Act::Hide, Act::Unhide]),
    ("deleteBroadcast", &[Act::Delete]),
    ("deleteRecording", &[Act::DeleteRecording]),
    ("endBroadcast", &[Act::End]),
    ("stopRecording", &[Act::StopRecording]),
];

/// The other routes, by the reason for which the model does not draw them.
const NOT_DRAWN: &[(&str, &str)] = &[
    (
        "every sequence uses them to set up its outlets and audiences, or for its restore",
        "createChannel issueLink issuePreview addChannelDestination setChannelFallback addRule takeSnapshot",
    ),
    (
        "the model of `serve` has them, and judges single frames",
        "trimBroadcast record setChannelQualities issueTicket open",
    ),
    (
        "they only end an outlet or a source",
        "removeChannelDestination removeChannelCamera removeChannelQualities removeChannelFallback removeRule restartRule drain",
    ),
    (
        "it only ends an operator's ticket or preview",
        "revokeTemporary",
    ),
    ("they only add a source", "setChannelCamera storeSegment"),
    (
        "keys and bans open no channel; the access matrix has them",
        "issueKey revokeKey rotateKey liftBan openPath",
    ),
    (
        "they change no media",
        "traceFrames forgetLosses setChannelPoster removeChannelPoster setChannelPicture removeChannelPicture importObject",
    ),
    (
        "a script is an outlet, however it was installed",
        "deployApplication reloadApplication rollBackApplication forgetScript",
    ),
];

/// The acts of all routes in the server's table.
///
/// # Panics
/// The model does not know one of the routes.
pub(super) fn acts() -> Vec<Act> {
    let document = include_str!("../../../../../../proto/control/api/openapi.json");
    let document: Value = serde_json::from_str(document).unwrap();
    let methods = document["paths"]
        .as_object()
        .unwrap()
        .values()
        .flat_map(|path| path.as_object().unwrap());
    let changes = methods.filter(|(method, _)| *method != "get");
    let routes: BTreeSet<_> = changes
        .map(|(_, route)| route["operationId"].as_str().unwrap())
        .collect();
    let others = NOT_DRAWN.iter().flat_map(|(_, routes)| routes.split(' '));
    let known: BTreeSet<_> = DRAWN
        .iter()
        .map(|(route, _)| *route)
        .chain(others)
        .collect();
    let differing: Vec<_> = routes.symmetric_difference(&known).collect();
    assert!(
        differing.is_empty(),
        "the model and the table of routes differ in {differing:?}"
    );
    DRAWN.iter().flat_map(|(_, acts)| *acts).copied().collect()
}
