//! Turns the publishes that this origin carries into stored segments.
//!
//! | step | modules |
//! |---|---|
//! | decide what is recorded | [`orders`], [`commands`], [`undecided`], [`broadcasts`]; the result is in [`registry`] |
//! | cut segments | [`reading`], and [`tails`] for the end of a publish |
//! | write them | [`storing`]; [`teller`] passes the results on |
//! | copy them | [`copying`] to other origins, [`uploading`] to the object store |
//! | report | [`progress`], [`gaps`], [`traces`] |

pub(crate) mod broadcasts;
pub(crate) mod commands;
pub(crate) mod copying;
pub(crate) mod gaps;
pub(crate) mod orders;
pub(crate) mod progress;
pub(crate) mod reading;
pub(crate) mod registry;
pub(crate) mod storing;
pub(crate) mod tails;
pub(crate) mod teller;
pub(crate) mod traces;
pub(crate) mod undecided;
pub(crate) mod uploading;
