//! The parameters and bodies of requests. The commands write them, and the server reads them.
//!
//! * The doc comment of a field is a description in the OpenAPI document.
//! * Reading is strict. An unknown field is refused, because it may be misspelt. `null` is refused unless the field is marked `nullable`.
//! * Types such as [`Text`] and [`Number`] check their value when they are read, and state their limits in the document. Writing
//!   checks nothing, so the server's message reaches the operator.
//! * A tuple stands for one object with the fields of all its members. `#[serde(flatten)]` would lose the name of an invalid field.
#![allow(missing_docs, reason = "an obvious field needs no description")]

mod bodies;
pub(crate) mod fields;
mod paths;
mod queries;
mod rules;
mod values;

pub use self::bodies::*;
pub use self::paths::*;
pub use self::queries::*;
pub use self::rules::*;
pub use self::values::*;
